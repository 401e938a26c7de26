//! The promises that a cluster can break.

use core::fmt;

use crate::time::Time;

/// A promise of a cluster. `docs/campaign.md` states the limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Promise {
    /// No term has two leaders, and no two members hold a lease at once.
    OneLeader,
    /// A member that restarts has its term, its vote and the entries that it has acknowledged. Only a leader commits entries.
    Durable,
    /// All members have the same state, members and incarnations after the same entry.
    EqualStates,
    /// A command runs once at most, and never after it was refused.
    ExactlyOnce,
    /// A command or a read sees all commands that ran before it began.
    Linearizable,
    /// A member does not panic or spin. It starts and keeps running, unless its disk has a fault.
    Runs,
    /// A connected majority elects a leader.
    Elects,
    /// A connected majority answers commands and reads.
    Answers,
    /// A reachable member catches up.
    CatchesUp,
    /// A change of members ends.
    ChangesMembers,
    /// A removed member learns that it was removed.
    LearnsRemoval,
    /// There is no election without a fault.
    KeepsLeader,
    /// A member does not fetch snapshots over and over.
    FewSnapshots,
    /// A member's memory is bounded.
    BoundedMemory,
    /// A member's files are bounded.
    BoundedDisk,
    /// The files shrink with the state.
    FreesSpace,
    /// A key of the store never expires early. It is late by at most the time without a leader, and half a second for each new one.
    Expires,
    /// A cluster that heals is founded, and gets all its voters back. No intact disk loses its place without a rival.
    Heals,
}

/// A broken promise.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The promise.
    pub promise: Promise,
    /// How it was broken.
    pub explanation: String,
    /// When it was broken.
    pub time: Time,
    /// The seed of the run.
    pub seed: u64,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure {
            promise,
            explanation,
            time,
            seed,
        } = self;
        write!(
            f,
            "{promise:?} is broken at {time} s: {explanation} (seed {seed})"
        )
    }
}

// `unwrap` prints with `Debug`.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Failure {}
