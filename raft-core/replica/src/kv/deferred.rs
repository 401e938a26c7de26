//! Decodes a log entry for applying it, and leaves its plain `SET`s in the entry until just before they run.
//!
//! Decoding a large batch at once allocates all its values, which have left the CPU cache again by the time they are stored. The whole entry
//! is still validated first, so a member never applies a part of an entry that it does not understand. Serde decodes the other writes of a
//! batch, and every entry whose envelope has an unusual form.

use std::ops::Range;

use raft_core::LogIndex;
use rmp::Marker;

use super::bytes::Bytes;
use super::command::{Command, Expiry, Set, When, Write};
use super::cursor::Cursor;
use crate::outcome::SessionId;
use crate::request::{Request, Sender};
use crate::stamp::Stamp;
use crate::value::read_strictly;

/// The length of the shortest encoded `SET`, which bounds how many an entry can have.
const MIN_SET_BYTES: usize = 12;

/// A `SET` without a condition, whose key and value are ranges of its log entry.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct DeferredSet {
    /// Its position among all writes of its command.
    position: usize,
    key: Range<usize>,
    value: Range<usize>,
    expiry: Expiry,
}

/// Decodes an entry of an open session. `None` leaves the entry to serde, which alone reports errors.
pub(super) fn read_entry(entry: &[u8]) -> Option<(Stamp, Request<Command>)> {
    let mut cursor = Cursor(entry);
    let stamp = Stamp::read(&mut cursor.0).ok()?;
    let session = cursor.after(b"\x84\xa4from\x81\xa7Session")?.number()?;
    let answered = cursor.after(b"\xa8answered")?.number()?;
    let mut commands = Vec::new();
    for _ in 0..cursor.after(b"\xa6strict\x90\xa8commands")?.list()? {
        let number = cursor.after(b"\x92")?.number()?;
        commands.push((number, read_command(&mut cursor, entry)?));
    }
    let request = Request {
        from: Sender::Session(SessionId(LogIndex(session))),
        answered,
        strict: Some(Vec::new()),
        commands,
    };
    cursor.0.is_empty().then_some((stamp, request))
}

fn read_command(cursor: &mut Cursor<'_>, entry: &[u8]) -> Option<Command> {
    let mut command = Command {
        memory: cursor.after(b"\x83\xa1m")?.number()?,
        value: cursor.after(b"\xa1v")?.number()?,
        ..Command::default()
    };
    let count = cursor.after(b"\xa1w")?.list()?;
    (command.deferred).reserve(count.min(cursor.0.len() / MIN_SET_BYTES));
    for position in 0..count {
        let start = *cursor;
        match read_set(cursor, entry, position) {
            Some(set) => command.deferred.push(set),
            None => {
                *cursor = start;
                command.writes.push(read_strictly(cursor.value()?)?);
            }
        }
    }
    Some(command)
}

#[inline(always)]
fn read_set(cursor: &mut Cursor<'_>, entry: &[u8], position: usize) -> Option<DeferredSet> {
    let range = |cursor: &mut Cursor<'_>| {
        let length = cursor.bytes()?.len();
        let end = entry.len() - cursor.0.len();
        Some(end - length..end)
    };
    let fields = cursor.after(b"\x81\xa1S")?.marker()?;
    Some(DeferredSet {
        position,
        key: range(cursor.after(b"\xa1k")?)?,
        value: range(cursor.after(b"\xa1v")?)?,
        expiry: match fields {
            Marker::FixMap(2) => Expiry::Never,
            Marker::FixMap(3) => Expiry::In {
                millis: cursor.after(b"\xa1e\x81\xa1I\x82\xa1m")?.number()?,
                unix: cursor.after(b"\xa1u")?.number()?,
            },
            _ => return None,
        },
    })
}

/// All writes of a command in their order. `entry` is the one from which the command was [read](read_entry).
pub(super) fn writes(command: Command, entry: &[u8]) -> impl ExactSizeIterator<Item = Write> {
    let count = command.answers();
    let mut sets = command.deferred.into_iter().peekable();
    let mut others = command.writes.into_iter();
    (0..count).map(move |at| match sets.next_if(|set| set.position == at) {
        Some(set) => Write::Set(Set {
            key: Bytes::from(&entry[set.key]).into(),
            value: entry[set.value].into(),
            expiry: set.expiry,
            when: When::Always,
            get: false,
        }),
        None => others.next().expect("each position has a write"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::encode;
    use crate::kv::Store;
    use crate::request;

    fn mixed_entry() -> Vec<u8> {
        let set = |value: &str, expiry, when| {
            Write::Set(Set {
                key: Bytes::from("key").into(),
                value: value.into(),
                expiry,
                when,
                get: false,
            })
        };
        let (millis, unix) = (300, u64::MAX);
        let writes = vec![
            Write::Flush,
            set("a", Expiry::Never, When::Always),
            set("b", Expiry::Never, When::Missing),
            set("c", Expiry::Keep, When::Always),
            set("d", Expiry::In { millis, unix }, When::Always),
            Write::Raise(7),
        ];
        let command = encode(&Command {
            writes,
            ..Command::default()
        });
        let request = Request::<()> {
            from: Sender::Session(SessionId(LogIndex(200))),
            answered: 70_000,
            strict: Some(Vec::new()),
            commands: Vec::new(),
        };
        Stamp::default().entry(&request.with_commands(&[(1, &command), (2, &command)]))
    }

    #[test]
    fn the_plain_sets_of_a_mixed_batch_are_deferred() {
        let (_, request) = read_entry(&mixed_entry()).unwrap();
        let positions = request.commands[1].1.deferred.iter().map(|it| it.position);
        assert_eq!(Vec::from_iter(positions), [1, 4]);
    }

    #[test]
    fn serde_reads_the_same_from_each_entry_that_is_accepted() {
        let original = mixed_entry();
        for (at, bit) in (0..original.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let mut entry = original.clone();
            entry[at] ^= 1 << bit;
            let Some((stamp, mut ours)) = read_entry(&entry) else {
                continue;
            };
            for (_, command) in &mut ours.commands {
                command.writes = writes(command.clone(), &entry).collect();
            }
            let mut rest = &entry[..];
            assert_eq!(Stamp::read(&mut rest).ok(), Some(stamp));
            let serdes = request::read::<Store>(rest).ok();
            assert_eq!(serdes.as_ref().map(encode), Some(encode(&ours)));
        }
    }
}
