//! `XREAD`: the stream of changes.

use std::task::Poll;
use std::time::Duration;

use crate::budget::{STEPS_PER_SLICE, VISIT_STEPS, too_large};
use crate::bytes::Bytes;
use crate::call::{Call, Parsed};
use crate::interest::{Interest, Name, Topic};
use crate::limits::MAX_REPLY_BYTES;
use crate::reply::Reply;
use crate::request::integer;
use crate::store::{Change, ChangeId, Event, Store};

/// The prefix of a stream name. The rest of the name is the prefix of the keys to follow.
const STREAM_PREFIX: &[u8] = b"changes:";

/// An upper bound for the size of one change in a reply, excluding its key.
const CHANGE_REPLY_BYTES: usize = 96;

/// An `XREAD` in progress.
#[derive(Debug)]
pub(super) struct Follow {
    /// Each stream, with the last change that the client has seen. `None` stands for `$`, the
    /// latest change.
    streams: Vec<(Bytes, Option<ChangeId>)>,
    count: usize,
    block: Option<Duration>,
    /// When the command times out. Set when it first runs.
    pub(super) until: Option<Duration>,
    /// Whether the service has yet to ask for the interests of this command.
    pub(super) is_new: bool,
    pass: Option<Box<Pass>>,
}

/// One pass over all streams. It can pause to let other clients run.
#[derive(Debug, Default)]
struct Pass {
    /// The last change that this pass includes.
    last: ChangeId,
    /// The index of the current stream. `changes` holds what has been found in it so far.
    stream: usize,
    changes: Vec<(ChangeId, Change)>,
    /// The finished streams that have changes.
    found: Vec<(Bytes, Vec<(ChangeId, Change)>)>,
    size: usize,
}

impl Follow {
    pub(super) fn parse(call: &Call) -> Parsed<Follow> {
        let syntax = Reply::error("ERR syntax error");
        let mut count = usize::MAX;
        let mut block = None;
        let mut position = 1;
        loop {
            match call.word(position).as_str() {
                "COUNT" => {
                    let wanted = usize::try_from(call.integer(position + 1)?).ok();
                    count = wanted.filter(|count| *count > 0).unwrap_or(usize::MAX);
                }
                "BLOCK" => {
                    let millis = call.integer(position + 1)?;
                    let millis = u64::try_from(millis);
                    let millis = millis.map_err(|_| Reply::error("ERR timeout is negative"))?;
                    block = Some(Duration::from_millis(millis));
                }
                "STREAMS" => break,
                _ => return Err(syntax),
            }
            position += 2;
        }
        let names = call.arguments.len() - position - 1;
        if names == 0 || !names.is_multiple_of(2) {
            return Err(Reply::error(
                "ERR Unbalanced 'xread' list of streams: for each stream key an ID or '$' must be specified.",
            ));
        }
        let names = position + 1..position + 1 + names / 2;
        let streams = names.clone().map(|position| {
            let name = call.bytes(position);
            if !name.starts_with(STREAM_PREFIX) {
                return Err(Reply::error(
                    "ERR the only streams are changes:PREFIX, with the changes of all keys that begin with PREFIX",
                ));
            }
            Ok((name, parse_id(call.arguments.at(position + names.len()))?))
        });
        Ok(Follow {
            streams: streams.collect::<Result<_, _>>()?,
            count,
            block,
            until: None,
            is_new: true,
            pass: None,
        })
    }

    pub(super) fn has_paused(&self) -> bool {
        self.pass.is_some()
    }

    pub(super) fn memory(&self) -> usize {
        self.pass.as_ref().map_or(0, |pass| pass.size)
    }

    pub(super) fn interests(&self) -> Vec<Interest> {
        let names = self.streams.iter();
        let prefixes = names.map(|(name, _)| Name::Prefix(&name[STREAM_PREFIX.len()..]));
        Interest::list(Topic::Key, prefixes)
    }

    /// The last change that has been examined for all streams.
    pub(super) fn seen(&self) -> Option<ChangeId> {
        self.streams.iter().filter_map(|(_, seen)| *seen).min()
    }

    /// Skips the changes up to `id`, unless a pass has yet to examine earlier ones.
    pub(super) fn skip_to(&mut self, id: ChangeId) {
        if self.pass.is_none() {
            for (_, seen) in &mut self.streams {
                *seen = Some(id).max(*seen);
            }
        }
    }

    /// Continues the command. Returns `Pending` if it pauses or waits for a change. A client that
    /// uses `BLOCK` calls again anyway, so its reply is cut off at `share` bytes.
    pub(super) fn resume(
        &mut self,
        store: &Store,
        now: Duration,
        share: usize,
        version: u8,
    ) -> Poll<Reply> {
        let last = store.changes().last();
        let new = || {
            Box::new(Pass {
                last,
                ..Pass::default()
            })
        };
        self.until = self.until.or(self.block.map(|block| {
            if block.is_zero() {
                Duration::MAX
            } else {
                now.saturating_add(block)
            }
        }));
        let mut pass = self.pass.take().unwrap_or_else(new);
        match self.collect(&mut pass, store, share) {
            Err(error) => return Poll::Ready(error),
            Ok(false) => self.pass = Some(pass),
            Ok(true) if !pass.found.is_empty() => {
                return Poll::Ready(to_reply(pass.found, version));
            }
            Ok(true) if self.until.is_none_or(|until| until <= now) => {
                return Poll::Ready(Reply::Aborted);
            }
            Ok(true) => self.pass = (pass.last != last).then(new),
        }
        Poll::Pending
    }

    /// Returns whether the pass is complete.
    fn collect(&mut self, pass: &mut Pass, store: &Store, share: usize) -> Result<bool, Reply> {
        let mut steps = 0;
        let mut is_full = false;
        while !is_full && let Some((name, known)) = self.streams.get_mut(pass.stream) {
            let seen = known.get_or_insert(pass.last);
            let prefix = &name[STREAM_PREFIX.len()..];
            let changes = store.changes().after(*seen).ok_or_else(|| {
                let last = store.changes().last();
                let text = format!("ERR the changes after {seen} are unknown: read all keys, then continue from {last}");
                Reply::Error(text.into())
            })?;
            steps += VISIT_STEPS;
            for change in changes.take_while(|change| change.id <= pass.last) {
                if steps > STEPS_PER_SLICE {
                    return Ok(false);
                }
                steps += 4 + prefix.len().min(change.key.len()) as u64 / 64;
                *seen = change.id;
                let is_wanted = match change.event() {
                    Event::Message(_) => false,
                    Event::Flushed => true,
                    _ => change.key.starts_with(prefix),
                };
                if !is_wanted {
                    continue;
                }
                let head = if pass.changes.is_empty() {
                    name.len() + 32
                } else {
                    0
                };
                let size = pass.size + head + CHANGE_REPLY_BYTES + change.key.len();
                if self.block.is_none() && size > MAX_REPLY_BYTES {
                    return Err(too_large());
                }
                is_full = self.block.is_some() && pass.size > 0 && size > share;
                if !is_full {
                    pass.size = size;
                    pass.changes.push((change.id, change.to_change()));
                }
                if is_full || pass.changes.len() == self.count {
                    break;
                }
            }
            if !pass.changes.is_empty() {
                pass.found
                    .push((name.clone(), std::mem::take(&mut pass.changes)));
            }
            pass.stream += 1;
        }
        Ok(true)
    }
}

fn to_reply(found: Vec<(Bytes, Vec<(ChangeId, Change)>)>, version: u8) -> Reply {
    let [event, key] = ["event", "key"].map(Reply::text);
    let entry = |(id, change): (ChangeId, Change)| {
        let fields = vec![
            event.clone(),
            Reply::text(change.event.name()),
            key.clone(),
            Reply::Bytes(change.key),
        ];
        Reply::Array(vec![Reply::text(&id.to_string()), Reply::Array(fields)])
    };
    let streams = found.into_iter().map(|(name, changes)| {
        (
            Reply::Bytes(name),
            Reply::Array(changes.into_iter().map(entry).collect()),
        )
    });
    match version {
        3.. => Reply::Map(streams.collect()),
        _ => Reply::Array(
            streams
                .map(|(name, reply)| Reply::Array(vec![name, reply]))
                .collect(),
        ),
    }
}

/// Parses the id of a change. Returns `None` for `$`.
fn parse_id(id: &[u8]) -> Parsed<Option<ChangeId>> {
    if id == b"$" {
        return Ok(None);
    }
    let mut parts = id.splitn(2, |byte| *byte == b'-').map(integer);
    let part = |number: Option<i64>| number.and_then(|number| u64::try_from(number).ok());
    let index = parts.next().and_then(part);
    let number = parts.next().map_or(Some(0), part);
    let id = index
        .zip(number)
        .map(|(index, number)| ChangeId(index, number));
    id.map(Some).ok_or(Reply::error(
        "ERR Invalid stream ID specified as stream command argument",
    ))
}
