//! A leader's entries on their way to the followers.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft_core::{
    AppendEntries, AppendEntriesResponse, AppendResult, Entries, Entry, LogIndex, LogPosition,
    Message, NodeId,
};

use super::frames::{Frame, MAX_ENTRIES};
use super::links::Links;
use super::log::Log;
use super::recent::{Piece, size};
use crate::member::context::{Contents, Context};
use crate::member::packet::{Channel, Packet};

/// How many messages may wait for a follower. They hold positions only. Raft repairs the loss of further ones.
const MAX_WAITING: usize = 64;

#[derive(Default)]
pub(crate) struct SendQueues(BTreeMap<NodeId, SendQueue>);

#[derive(Default)]
struct SendQueue {
    waiting: VecDeque<AppendEntries>,
    /// Entries that only the disk still had.
    old: Piece,
    is_reading: bool,
}

impl SendQueues {
    pub(crate) fn send(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        log: &mut Log,
        to: NodeId,
        message: AppendEntries,
    ) {
        let feed = self.0.entry(to).or_default();
        feed.push(message);
        feed.serve(cx, links, log, to);
    }

    pub(crate) fn serve(&mut self, cx: &mut Context, links: &mut Links, log: &mut Log) {
        for (to, feed) in &mut self.0 {
            feed.serve(cx, links, log, *to);
        }
    }

    /// The disk has read old entries for a follower.
    pub(crate) fn read(&mut self, follower: NodeId, piece: Piece) {
        if let Some(feed) = self.0.get_mut(&follower) {
            if piece.entries.is_empty() {
                feed.waiting.clear();
            }
            (feed.old, feed.is_reading) = (piece, false);
        }
    }

    pub(crate) fn memory(&self) -> usize {
        self.0.values().map(|feed| feed.old.bytes()).sum()
    }

    pub(crate) fn retain(&mut self, is_peer: impl Fn(NodeId) -> bool) {
        self.0.retain(|id, _| is_peer(*id));
    }

    /// A member that no longer leads sends no entries under its old term.
    pub(crate) fn clear(&mut self, cx: &mut Context, links: &mut Links) {
        for follower in std::mem::take(&mut self.0).into_keys() {
            links.reset(cx, follower);
        }
    }
}

/// A leader gives up if no majority answers about its log. A follower that still receives a large entry, or makes room for it, gives
/// the answer that is always true and promises nothing: both logs are equal up to entry 0.
pub(crate) fn show_life(cx: &mut Context, leader: NodeId) {
    if cx.state().leader() == Some(leader) && !cx.is_joining() && !cx.node.is_stalled(cx.now) {
        let (term, round) = (cx.state().current_term(), cx.state().round());
        let response = AppendEntriesResponse {
            term,
            round,
            result: AppendResult::Matched {
                through: LogIndex(0),
            },
        };
        cx.send(
            leader,
            Packet::Message(Message::AppendEntriesResponse(response)),
        );
    }
}

fn end(message: &AppendEntries) -> u64 {
    message.prev_log.index.0 + u64::from(message.entries.count)
}

impl SendQueue {
    fn push(&mut self, message: AppendEntries) {
        // After a repair, the core repeats entries that still wait.
        let first = message.prev_log.index.0;
        while message.entries.count > 0
            && let Some(last) = self.waiting.back_mut()
            && end(last) > first
        {
            match first.saturating_sub(last.prev_log.index.0) {
                0 => _ = self.waiting.pop_back(),
                kept => last.entries.count = kept as u32,
            }
        }
        // A newer message asks and tells all that an older one without entries does.
        if self
            .waiting
            .back()
            .is_some_and(|last| last.entries.count == 0)
        {
            self.waiting.pop_back();
        }
        if let Some(last) = self.waiting.back_mut()
            && (end(last), last.entries.term, last.change, message.change)
                == (first, message.entries.term, None, None)
            && let Some(count) = last.entries.count.checked_add(message.entries.count)
        {
            *last = AppendEntries {
                prev_log: last.prev_log,
                entries: Entries {
                    count,
                    ..last.entries
                },
                ..message
            };
        } else if self.waiting.len() < MAX_WAITING {
            self.waiting.push_back(message);
        }
    }

    /// Sends as much as the channel takes, in pieces, so that the follower writes while it receives.
    fn serve(&mut self, cx: &mut Context, links: &mut Links, log: &mut Log, to: NodeId) {
        while let Some(&message) = self.waiting.front()
            && links.request_credit(cx, to, Channel::Ordered)
        {
            let next = LogIndex(message.prev_log.index.0 + 1);
            let is_on_disk = next <= log.entries().after()
                && cx.state().log().is_some_and(|it| next > it.base().index);
            if message.entries.count > 0 && is_on_disk && self.entry(log, next.0).is_none() {
                if !std::mem::replace(&mut self.is_reading, true) {
                    log.read(cx, Some(to), next, log.entries().after());
                }
                return;
            }
            self.waiting.pop_front();
            let Some(contents) = self.piece(log, &message, cx.settings.limits.packet) else {
                continue;
            };
            let (term, count) = (message.entries.term, contents.len() as u32);
            let first = AppendEntries {
                entries: Entries { term, count },
                ..message
            };
            if count < message.entries.count {
                let prev_log = LogPosition {
                    term,
                    index: LogIndex(end(&first)),
                };
                let entries = Entries {
                    term,
                    count: message.entries.count - count,
                };
                self.waiting.push_front(AppendEntries {
                    prev_log,
                    entries,
                    ..message
                });
            }
            links.send_frame(cx, to, &Frame::Entries(first, contents));
        }
        if self.waiting.is_empty() {
            self.old = Default::default();
        }
    }

    fn entry<'a>(&'a self, log: &'a Log, index: u64) -> Option<&'a Entry<Bytes>> {
        let old = || self.old.entry(LogIndex(index));
        log.entries().entry(LogIndex(index)).or_else(old)
    }

    /// The contents of the first entries of a message. `None` if the log has other entries by now.
    fn piece(&self, log: &Log, message: &AppendEntries, limit: usize) -> Option<Contents> {
        let (mut contents, mut bytes) = (Vec::new(), 0);
        let entry = |index| {
            self.entry(log, index)
                .filter(|entry| entry.term == message.entries.term)
        };
        for entry in (message.prev_log.index.0 + 1..=end(message))
            .take(MAX_ENTRIES)
            .map_while(entry)
        {
            bytes += size(entry);
            if bytes > limit && !contents.is_empty() {
                break;
            }
            contents.push(entry.command.clone());
        }
        (message.entries.count == 0 || !contents.is_empty()).then_some(contents)
    }
}
