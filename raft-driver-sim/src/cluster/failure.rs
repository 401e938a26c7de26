//! The invariants that the simulator checks, and the error for a violation.

use core::fmt;

use crate::time::Time;

/// An invariant of a cluster. `raft-core/docs/internals/campaign.md` gives the time and size bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
#[doc(alias = "Invariant")]
pub enum Promise {
    /// No term has two leaders, and no two members hold a lease or run the program of `raft exec` at once.
    OneLeader,
    /// A restarted member still has its term, its vote and the entries that it acknowledged. Only a leader commits entries.
    Durable,
    /// All members have the same state, members and incarnations after the same entry.
    EqualStates,
    /// A command is applied at most once, and never if it was rejected.
    ExactlyOnce,
    /// A command or read observes every command that was applied before it started.
    Linearizable,
    /// A member neither panics nor loops forever. It starts and keeps running, unless its disk has a fault.
    Runs,
    /// A connected majority elects a leader.
    Elects,
    /// A connected majority responds to commands and reads.
    Answers,
    /// A reachable member catches up.
    CatchesUp,
    /// A membership change completes.
    ChangesMembers,
    /// A removed member learns that it was removed.
    LearnsRemoval,
    /// There is no election without a fault.
    KeepsLeader,
    /// A member does not receive snapshots repeatedly.
    FewSnapshots,
    /// A member's memory is bounded.
    BoundedMemory,
    /// A member's files are bounded.
    BoundedDisk,
    /// Disk use shrinks when the state does.
    FreesSpace,
    /// A key in the store never expires early. It expires late by at most the time without a leader, plus half a second per new leader.
    Expires,
    /// A self-healing cluster bootstraps, and regains all its voters. An intact disk is replaced only if a second disk uses its node id.
    Heals,
    /// A member that says it is ready has applied what was committed a bounded time ago, and one that is healthy and has caught up says so.
    /// No member reports a lag that does not exist, or fails to report a missing voter or a second cluster.
    ReportsHealth,
    /// If only the leader is slow, the latency of commands on the other members returns to normal.
    Latency,
    /// A command that gets its result was applied before all later commands of the same process, unless it allows any order.
    Ordered,
    /// A read replica becomes a voter only if the operator promotes it.
    StaysLearner,
    /// A host at an address that nobody has configured neither leads nor takes the place of a member.
    StaysOut,
    /// The members of a cluster exit soon after they can reach the cluster that was recovered from it.
    StopsPredecessor,
    /// On steady links without foreign traffic, the cluster's own traffic never costs the leader its lease. Neither does a TCP
    /// proxy that is down for less than a quarter of the lease, nor the orderly stop of voters while the program of `raft exec` runs.
    KeepsLease,
    /// Members report states that differ, until they are equal again, and never report equal ones.
    ReportsDivergence,
    /// A rehearsed recovery, the recovery of a removed node, a wrong data directory and a foreign database neither stop another member nor
    /// destroy a state.
    SurvivesMistakes,
    /// The version of the state machine never rises past a committed limit, and does rise once no member holds it back.
    HoldsVersion,
    /// The session of an idle member holds no results.
    ReleasesResults,
    /// The cluster's time never advances faster than the fastest clock of a member.
    KeepsTime,
    /// If a member says that the cluster tolerates a number of failures, the other voters commit after that many have stopped.
    ToleratesFailures,
}

/// A violated invariant.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The invariant.
    pub promise: Promise,
    /// How it was violated.
    pub explanation: String,
    /// When it was violated.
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
