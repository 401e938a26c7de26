//! The state: keys with their values, in memory.
//!
//! An entry keeps the meaning that it had when it was committed, so the rules of version 1 stay. From version 2 on:
//!
//! - a transaction that reaches a limit is undone;
//! - the work of a command is limited;
//! - no command sees a key whose time has passed, even if it is not removed yet;
//! - the answers of `RAFT ONCE` have a limit of their own;
//! - a key that `MSET` names twice counts once towards the memory.

mod answers;
mod changes;
mod image;
mod info;
mod keys;
mod pattern;
mod read;
mod run;
mod write;

use answers::Answers;
use changes::Changes;
pub(crate) use changes::{Change, Event, Place};
pub(crate) use info::{REDIS_VERSION, SECTIONS};
use keys::Entry;
pub(crate) use keys::{Garbage, Keys};
pub(crate) use pattern::matches;

use std::time::Duration;

use crate::{At, StateMachine};

use super::bytes::{Bytes, Key};
use super::command::Command;
use super::reply::Reply;

/// How many keys a command removes at most before it runs, because they have expired or were flushed. So no command waits for a million
/// of them.
const REMOVED_AT_ONCE: usize = 1_000;

/// More keys than the largest command can add.
const FREED_AT_MOST: usize = 400_000;

/// The memory of a key beside its name and its value.
const ENTRY: u64 = 170;

/// While keys expire, the log has an entry at least this often, in microseconds. A new leader knows the time of the last entry only, so
/// keys expire later by this, and by the way of an entry that got lost.
const STAMPED: u64 = 250_000;

/// The expiry of keys without one.
const NEVER: u64 = u64::MAX;

/// The keys that are missing share this many numbers: see [`Version`].
const MISSING: usize = 1024;

/// An error instead of an answer. The command did nothing.
type Refused = Reply;

/// The key/value store that every member keeps. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub struct Store {
    pub(crate) keys: Keys,
    /// The cluster's time at the last entry, in microseconds.
    time: u64,
    pub(crate) changes: Changes,
    answers: Answers,
    /// The keys that `FLUSHALL` has removed, and that still take memory.
    flushed: Vec<Garbage>,
    /// The memory of the keys that the present command has written.
    written: usize,
}

impl StateMachine for Store {
    type Command = Command;
    type Answer = Vec<Reply>;

    const VERSION: u32 = 2;

    fn apply(&mut self, command: Command, at: &At) -> Vec<Reply> {
        let is_old = at.version < 2;
        self.time = micros(at.time);
        if !is_old {
            self.keys.advance(self.time.saturating_add(1));
        }
        self.changes.advance(self.time);
        self.changes.ends_at_flush = !is_old;
        self.expire_some(at.index.0);
        self.answers.expire(self.time);
        let answers = self.run(command, at.index.0, is_old);
        // Garbage must go at least as fast as new keys come, and its leaves may be half empty.
        let written = std::mem::take(&mut self.written) / ENTRY as usize;
        Garbage::free(
            &mut self.flushed,
            REMOVED_AT_ONCE + 2 * written.min(FREED_AT_MOST),
        );
        answers
    }

    fn shrinks(command: &Command) -> bool {
        command.shrinks()
    }

    fn alarm(&self) -> Option<(Duration, Command)> {
        let answers = self.answers.next_expiry().map(Duration::from_micros);
        Some((
            self.next_expiry().into_iter().chain(answers).min()?,
            Command::default(),
        ))
    }

    fn size_hint(&self) -> Option<u64> {
        Some(self.keys.memory + self.answers.memory())
    }
}

impl Store {
    /// The cluster's time at which the leader proposes [`Command::default`], if nobody proposes anything else: a key expires, or the log
    /// must tell the next leader how much time has passed. A [member](crate::member) does that by itself.
    pub fn next_expiry(&self) -> Option<Duration> {
        let ((due, _), _) = self.keys.expiring.iter().next()?;
        Some(Duration::from_micros(*due.min(&(self.time + STAMPED))))
    }

    /// Only the time in the log makes a key expire. So all members agree on it, and no reader looks at a clock.
    fn expire_some(&mut self, index: u64) {
        for _ in 0..REMOVED_AT_ONCE {
            match self.keys.expiring.iter().next() {
                Some(((due, key), _)) if *due <= self.time => self.expire(&key.clone(), index),
                _ => return,
            };
        }
    }

    fn expire(&mut self, key: &Key, index: u64) {
        self.keys.remove(key);
        self.changes.add(index, Event::Expired, key.name());
    }

    fn flush(&mut self, index: u64) {
        if self.keys.entries.len() > 0 {
            self.flushed.push(self.keys.clear());
        }
        self.changes.add(index, Event::Flushed, &Bytes::default());
    }
}

pub(crate) fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}
