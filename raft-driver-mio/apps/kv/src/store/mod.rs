//! The state machine: keys and their values, held in memory.
//!
//! Replaying a log entry must always have the effect that it had when it was committed, so entries
//! of store version 1 are still applied by the rules of that version. From version 2 on:
//!
//! - a transaction that exceeds a limit is rolled back;
//! - the work of a command is limited;
//! - no command sees an expired key, even if it has not been removed yet;
//! - the stored replies of `RAFT ONCE` have their own memory limit;
//! - a key that `MSET` lists twice counts only once towards the memory limit;
//! - fencing tokens rise with the term after a recovery or a restore.

mod block;
mod capacities;
mod change;
mod changes;
mod data;
mod image;
mod info;
mod keys;
mod pattern;
mod read;
mod replies;
mod run;
mod tokens;

pub(crate) use block::ChangeRef;
use capacities::Capacities;
pub(crate) use change::{Change, ChangeId, Event};
use changes::Changes;
use data::{ApplyContext, Data};
use image::{Checked, Image, Loaded};
pub(crate) use info::{REDIS_VERSION, SECTIONS};
pub(crate) use keys::{Garbage, KEY_OVERHEAD, Keys};
pub(crate) use pattern::{Token, escape, matches, tokens};
use raft_replica::custom_encoding::{Images, PlainCommands};
use raft_replica::{At, StateMachine};
use read::Reader;
use replies::StoredReplies;
use tokens::Tokens;
pub(crate) use tokens::{LAST_TERM, LEAP};

use std::io::{BufWriter, Write};
use std::time::Duration;

use raft_core::{NodeId, Term};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::encoding::encode_to;

use super::budget::Budget;
use super::bytes::{Bytes, Key, Reuse};
use super::command::{Command, Read};
use super::pressure::{Shortage, Shortages};
use super::reply::Reply;
use super::restore::MAX_MARK_BYTES;

/// While any key has an expiry, the driver of a bare replica appends an entry at least this often,
/// in microseconds. Its next leader resumes cluster time from the last entry, so a failover delays
/// expiry by up to this interval, plus the transit time of an entry that was lost.
const TIME_ENTRY_INTERVAL: u64 = 250_000;

/// The key/value state machine that every member replicates. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Store {
    data: Data,
    replies: StoredReplies,
    tokens: Tokens,
    capacities: Capacities,
    shortages: Shortages,
    /// The cluster time of the last entry, in microseconds.
    time: u64,
}

impl StateMachine for Store {
    type Command = Command;
    type Answer = Vec<Reply>;

    const VERSION: u32 = 2;

    /// Version 1 issues tokens that ignore the term, and so repeat those of a lost cluster.
    const MIN_VERSION: u32 = 2;

    fn apply(&mut self, command: Command, at: &At) -> Vec<Reply> {
        let index = at.index.0;
        let is_version_1 = at.version < 2;
        self.time = micros(at.time);
        if !is_version_1 {
            self.tokens.advance(at.term.0, index);
        }
        self.capacities.record(&command);
        self.shortages.record(&command, at.time);
        let context = ApplyContext {
            index,
            token: self.tokens.of(index),
            now: self.time,
            memory: command.memory,
            value: command.value,
            other_memory: 0,
            is_version_1,
            reuse: match self.shortage(at.time) {
                Some(_) => Reuse::Always,
                None => Reuse::IfSimilar,
            },
        };
        if command.answers() == 0 {
            self.data.reclaim();
        }
        self.data.begin(&context);
        self.replies.expire(self.time);
        let replies = self.run(command.writes.into_iter(), &context);
        self.data.end(&context);
        replies
    }

    fn needs(command: &Command) -> u32 {
        command
            .writes
            .iter()
            .map(|write| write.needs())
            .fold(1, u32::max)
    }

    fn least_term(&self) -> Term {
        Term(self.tokens.least_term())
    }

    fn images() -> Option<Images<Self>> {
        Some(Images {
            take: |store| {
                let image = store.to_image();
                Box::new(move |to| {
                    let mut to = BufWriter::new(to);
                    encode_to(&mut to, &image)?;
                    to.flush()
                })
            },
            pin: |store, hashing| {
                // Equal members can differ in the changes that they keep, and in the capacities,
                // which older releases drop.
                let data = Data::new(store.keys().clone(), Changes::default());
                let image = Image::new(&data, &store.replies, store.tokens, &Capacities::default());
                Box::new(move || hashing.fingerprint(&image))
            },
            read: |image| Loaded::read(image).map(Store::from_image),
            check: |image| Checked::read(image).map(drop),
            empty: Store::default,
        })
    }

    fn plain_commands() -> Option<PlainCommands<Self>> {
        Some(PlainCommands::new(Command::size))
    }

    fn shrinks(command: &Command) -> bool {
        command.shrinks()
    }

    fn alarm(&self) -> Option<(Duration, Command)> {
        let keys = self.keys().expiring.iter().next().map(|(due, ..)| due);
        let due = keys.into_iter().chain(self.replies.next_expiry()).min()?;
        Some((Duration::from_micros(due), Command::default()))
    }

    fn size_hint(&self) -> Option<u64> {
        Some(self.keys().memory + self.replies.memory())
    }
}

impl Serialize for Store {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_image().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Store {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Loaded::deserialize(deserializer).map(Store::from_image)
    }
}

impl Store {
    /// The cluster time at which the leader should propose [`Command::default`] if nothing else is
    /// proposed, either to expire a key or to record the elapsed time for the next leader. A
    /// [member](raft_replica::member) needs no such help, and writes far fewer entries.
    pub fn next_expiry(&self) -> Option<Duration> {
        let (due, ..) = self.keys().expiring.iter().next()?;
        Some(Duration::from_micros(
            due.min(self.time + TIME_ENTRY_INTERVAL),
        ))
    }

    /// The command that member `node` must propose so that the others know its
    /// [capacity](super::MemoryPlan::capacity), or `None` if they know enough. Each
    /// [`Service`](super::Service) then refuses writes at the smallest capacity of all members.
    ///
    /// Call this about once a second on every member, also on one without clients. A member without
    /// a limit passes `None`, which withdraws what it announced before it was restarted.
    pub fn announcement(&self, node: NodeId, capacity: Option<u64>) -> Option<Command> {
        self.capacities
            .announcement(node, capacity, self.keys().memory)
    }

    /// The command that frees some of the keys that `FLUSHALL` has removed, or `None` if this
    /// member has none left. Other writes free them too, so propose it on every member that should
    /// return their memory while the store is idle.
    pub fn cleanup(&self) -> Option<Command> {
        self.data.has_flushed_keys().then(Command::default)
    }

    /// Whether the keys take more memory than members that enforce `capacity` would have accepted.
    pub fn exceeds(&self, capacity: u64) -> bool {
        // A restore may have added its mark to a full store, and another key in the place of an
        // earlier mark.
        self.keys().memory > capacity.saturating_add(2 * MAX_MARK_BYTES)
    }

    /// Whether a snapshot, a backup or a scan retains the values that are overwritten meanwhile.
    pub fn retains_old_values(&self) -> bool {
        self.keys().has_clones()
    }

    /// The smallest capacity that a node for which `is_member` holds has announced.
    pub(crate) fn capacity(&self, is_member: impl Fn(NodeId) -> bool) -> u64 {
        self.capacities.smallest(is_member)
    }

    /// The shortage of memory that a member has at this cluster time.
    pub(crate) fn shortage(&self, time: Duration) -> Option<Shortage> {
        self.shortages.at(time)
    }

    /// Whether `RAFT ONCE` has stored a reply for this id.
    pub(crate) fn has_reply(&self, id: &Key) -> bool {
        self.replies.get(id).is_some()
    }

    pub(crate) fn keys(&self) -> &Keys {
        &self.data.keys
    }

    pub(crate) fn value(&self, key: &Key) -> Option<&Bytes> {
        self.keys().get(key).map(|entry| &entry.value)
    }

    pub(crate) fn changes(&self) -> &Changes {
        &self.data.changes
    }

    /// The memory of the keys, and that of the stored replies of `RAFT ONCE`.
    pub(crate) fn memory(&self) -> (u64, u64) {
        (self.keys().memory, self.replies.memory())
    }

    /// The term of the latest command, or zero in version 1.
    pub(crate) fn term(&self) -> Term {
        Term(self.tokens.term)
    }

    /// The term at which a new cluster would issue fencing tokens as high as this cluster's.
    pub(crate) fn fencing_term(&self) -> u64 {
        self.tokens.covering_term(self.changes().last().0)
    }

    /// Runs a read at time `now`, in microseconds of cluster time.
    pub(crate) fn read(&self, read: &Read, now: u64, budget: &mut Budget) -> Reply {
        let reader = Reader {
            keys: self.keys(),
            last: self.changes().last(),
            once: self.replies.memory(),
        };
        reader.read(read, now, budget)
    }

    /// The reply to `INFO`, with the `local` fields of this member.
    pub(crate) fn info(&self, sections: &[String], local: &[(&str, &str, u64)]) -> Reply {
        info::info(self.keys(), self.replies.memory(), sections, local)
    }

    fn from_image(image: Loaded) -> Store {
        let (data, replies, tokens, capacities) = image.into_parts();
        Store {
            data,
            replies,
            tokens,
            capacities,
            shortages: Shortages::default(),
            time: 0,
        }
    }

    fn to_image(&self) -> impl Serialize + Send + use<> {
        Image::new(&self.data, &self.replies, self.tokens, &self.capacities)
    }
}

pub(crate) fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}
