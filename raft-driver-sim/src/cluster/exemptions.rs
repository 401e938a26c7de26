//! Every case in which a check accepts what it would otherwise report.
//!
//! A clean campaign proves nothing about what its checks let pass. So a check may do that only
//! through [`Hosts::exempts`], which counts it for the campaign's report. An exemption names a
//! cause that makes the invariant impossible to keep. It covers only the node, command or error
//! that this cause affects, and the caller decides from the present state whether the cause still
//! exists.
//!
//! For example, a member must stop if its disk fails. Other situations need an operator, who
//! deletes data or enlarges a disk. A disk counts as full only if the simulated disk agrees with
//! its member, and an enlarged disk shrinks again once the data is deleted.
//!
//! On small disks, a write that fits is at most half the reserve, because a larger one can leave no
//! space for a snapshot. If the state outgrows the disks, members catch up only under a light load.

use std::cell::Cell;
use std::collections::BTreeMap;

use super::hosts::Hosts;

macro_rules! exemptions {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Exemption {
            $($(#[$doc])* $name,)*
        }

        const NAMES: &[&str] = &[$(stringify!($name),)*];
    };
}

exemptions! {
    // `Runs`: each of these allows one exit, or one failed start.
    /// The error is the one that the simulated disk has returned.
    InjectedError,
    /// A vote or a start finds no space, because another process takes every byte that is freed.
    FilledDisk,
    /// A node without a log has no space for its first files.
    NoSpaceToBegin,
    /// The error reports the corruption of a file that has a flipped bit. A self-healing node may
    /// exit only while it runs and needs that snapshot or entry.
    FlippedBit,
    /// A host that nobody has configured finds that it must not use its directory.
    StrayRefused,
    /// The node was given a database that is not its own, and refuses it. The operator deletes
    /// that.
    ForeignDatabase,
    /// The new binary lacks a stored field, and refuses to lose it. The operator then declares the
    /// loss.
    LostField,
    /// The error has the text that a test or a step has announced.
    ExpectedExit,

    // Checks that run at all times.
    /// A test has switched the invariant off, or the operator has started a second cluster, which
    /// ends a run.
    Waived,
    /// `ReportsHealth`: two running machines have this node id, so its peers cannot tell whose
    /// progress they see. `ReleasesResults`: a twin may have opened a later session, which the node
    /// cannot tell from that of a running process.
    SharedNodeId,
    /// `ReportsHealth`: this member or its leader has just resumed, and cannot tell the age of the
    /// packets that have waited.
    Suspension,
    /// `BoundedMemory`, `BoundedDisk`: this member has lost its database, and has not compacted its
    /// log with a new one yet.
    MissingDatabase,
    /// `BoundedDisk`: the snapshots of this member hang, or have hung since it was last within the
    /// bound, so it cannot compact its log.
    HangingSnapshot,
    /// `Ordered`: this command waits for a version, which lets later ones pass.
    AwaitsVersion,
    /// `Ordered`: this command yields to newer ones, and a client of its member has timed out.
    NewestFirst,
    /// `ExactlyOnce`: the state machine submits commands of its own, so more may run than clients
    /// have sent.
    AlarmCommands,
    /// `ToleratesFailures`: a fault that nothing had touched has struck just before the verdict or
    /// after it, so that a member has exited, given up its disk, run out of space, or sent a packet
    /// that is too large for its link.
    LateFault,
    /// `ToleratesFailures`: the leader's state machine hangs, and the operator has told it to keep
    /// the leadership when it is slow.
    KeptSlowLeader,

    // `SurvivesMistakes`: each of these directories is not started, because nothing tells it from a
    // real one.
    /// It is the survivor's own directory from a recovery that was not declared a rehearsal.
    UndeclaredRehearsal,
    /// It is a copy of a member, and another member has stored no later counter or disk for that
    /// node.
    UndetectedCopy,
    /// It belongs to a recovered cluster, which a member without its disk would join.
    RecoveryBesideEmptyNode,

    // Deadlines of the recovery phase.
    /// The clock stands while a member receives the entries that it had missed when the wait began,
    /// or the awaited command.
    Transfer,
    /// `Elects`: a leader takes a hang for a long job, as long as it remembers that all disks were
    /// slow.
    RecentSlowDisks,
    /// `Answers`, `ReportsHealth`, `Durable`, `FewSnapshots`: a small disk is full, so writes wait,
    /// it is not ready, and it stores neither a counter nor entries.
    FullDisk,
    /// `Answers`: this follower cannot hold or get the state, so its commands wait, and a deletion
    /// goes to the leader.
    StuckFollower,
    /// `Answers`: after an overload of slow disks, the pending commands may wait for 128 T until
    /// their next retry.
    RetryBackoff,
    /// `Answers`, `KeepsLeader`: on slow disks a snapshot takes dozens of syncs, and its receiver
    /// is silent while it installs it.
    SnapshotOnSlowDisks,
    /// `KeepsLeader`: until the members have measured a slow sync, a job with many of them looks
    /// like a hang.
    UnmeasuredDisks,
    /// `KeepsLeader`: with erratic disks, the followers can happen to be much faster than the
    /// leader.
    ErraticDisks,
    /// `KeepsLeader`: the preferred voter does not lead yet, so the leadership may go to it, and
    /// back if it cannot keep it.
    PreferredLeader,
    /// `KeepsLeader`: the states differ, so a comparison may end the leadership at any time.
    DifferingLeader,
    /// `Answers`, `ReportsDivergence`, `ChangesMembers`: all healthy voters are reported, and a
    /// faulty one or the leader may have the only correct state. The operator repairs the voters if
    /// nobody serves, or if the leader needs a successor.
    NoTrustedVoter,
    /// `KeepsLease`: a large write overflows a short queue, as any loss-based sender must, and two
    /// lost heartbeats end the lease.
    ShortQueue,
    /// `FewSnapshots`: the state is too small to even out the bursts of the load, or the disk too
    /// small to keep entries.
    UnevenLoad,
    /// `FreesSpace`: a snapshot on demand does not fit on a small disk.
    NoSpaceForSnapshot,
    /// `FreesSpace`: without a `size_hint`, a member cannot tell that its database has shrunk.
    NoSizeHint,
    /// `LearnsRemoval`: the removed node has the address of no healthy member, or knows each of
    /// them only as a former one.
    NoKnownPeer,

    // Steps that are skipped, because they would fail.
    /// The states may differ, and the step needs a certain leader or successor. A differing member
    /// refuses to be that, and a node behind a slow link must lead if it has the only correct
    /// state.
    NoChoiceOfLeader,
    /// Another program does not fill the disks, because the reserve would not protect them: a
    /// database shares the free space, and under a quota the first failed write releases the whole
    /// reserve.
    UnprotectedReserve,
    /// A promoted node is not replaced, because a member that lags may still take it for a read
    /// replica, and add the new one in that role.
    FormerReadReplica,
    /// No oversized write is sent, because a leader cannot tell that it exceeds a quota which it
    /// has not found yet.
    UnknownQuota,
    /// A node does not move, because a full disk cannot record its stop, or because the leader may
    /// remove an extra node meanwhile.
    UnprovenMove,

    // What an operator must do, because the cluster cannot.
    /// Repairs a corrupt file, because this node does not start with it.
    RepairsFile,
    /// Empties a directory that is corrupt before the cluster has bootstrapped.
    EmptiesBeforeBootstrap,
    /// Restarts an empty node that has heard such a directory, and therefore does not bootstrap.
    RestartsEmptyNode,
    /// Reduces the load, because the leader reports that its disk is too small for a follower to
    /// catch up.
    PausesWrites,
    /// Deletes data, because a replacement disk cannot hold the state.
    DeletesData,
    /// Deletes the former database of a replacement disk, beside which no import fits.
    DeletesFormerDatabase,
    /// Empties `aside/` on a small disk, because its files are older than the cluster's id: from
    /// before an upgrade or a recovery.
    DeletesAside,
    /// Enlarges a full disk that is smaller than the state needs, because full and lost disks
    /// together leave no majority for a deletion. It shrinks again afterwards.
    EnlargesFullDisk,
    /// Enlarges a disk of which the database takes more than half, because a member needs an
    /// export. It shrinks again afterwards.
    EnlargesForExport,
    /// Kills a faulty node that has become the leader, because the later deadlines assume a healthy
    /// one.
    KillsFaultyLeader,
}

/// How often each exemption was used.
pub(super) struct Uses([Cell<u64>; NAMES.len()]);

impl Default for Uses {
    fn default() -> Uses {
        Uses(std::array::from_fn(|_| Cell::new(0)))
    }
}

impl Uses {
    pub(super) fn by_name(&self) -> BTreeMap<&'static str, u64> {
        let counts = self.0.iter().map(Cell::get);
        NAMES.iter().copied().zip(counts).collect()
    }
}

impl Hosts<'_> {
    /// Returns `applies`, and counts the exemption if it does. Where possible, ask only after the
    /// check has failed.
    pub(super) fn exempts(&self, cause: Exemption, applies: bool) -> bool {
        self.exemptions.0[cause as usize].update(|uses| uses + u64::from(applies));
        applies
    }
}
