//! The invariants that the simulator checks, and the error for a violation.

use core::fmt;

use crate::time::Time;

/// An invariant of a cluster.
///
/// The bounds are those of the swarm of members, and T is the election timeout. Unless a variant
/// says otherwise, its deadlines apply in the recovery phase, in which only a minority of the
/// voters has faults.
///
/// Some deadlines are extended by 3 s: those for electing a leader, catching up, storing counters,
/// responding, becoming ready, changing the membership and learning of a removal. They are also
/// extended while an election runs or a member receives what it has missed, up to 600 T in total.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
#[doc(alias = "Invariant")]
pub enum Promise {
    /// No term has two leaders, and no two members hold a lease or run the program of `raft exec`
    /// at once.
    OneLeader,
    /// A restarted member still has its term, its vote and the entries that it acknowledged. Only a
    /// leader commits entries.
    ///
    /// Each disk announces a rising counter, by which its peers detect an old copy of it. No
    /// checkpoint, export or announced counter claims more than was synced. Only a restored copy is
    /// taken for an old one, and no member reports lost writes. A peer that knows a later counter
    /// accepts no message from a copy. In the recovery phase, each voter stores the new value of a
    /// peer's counter within 4 T.
    ///
    /// A directory whose files were copied neither votes nor campaigns until it has a handshake
    /// from every voter, has caught up with a leader, or is confirmed by the operator. No other
    /// directory waits for that.
    Durable,
    /// All members have the same state, members and incarnations after the same entry.
    ///
    /// No leader lacks a committed entry. At each start, a copy of the files is also replayed to a
    /// random entry, and must have the state, the time and the version that the members had there.
    EqualStates,
    /// A command is applied at most once, and never if it was rejected.
    ExactlyOnce,
    /// A command or read observes every command that was applied before it started.
    Linearizable,
    /// A member neither panics nor loops forever. It starts and keeps running, unless its disk has
    /// a fault.
    ///
    /// An exit is allowed only if its error names an injected fault. A member that is told to stop
    /// exits within 60 T once its faults have ended.
    Runs,
    /// A connected majority elects a leader.
    ///
    /// A healthy leader is elected within 30 T.
    Elects,
    /// A connected majority responds to commands and reads.
    ///
    /// At all times, an orderly stop leaves no command or store request in doubt, unless it has
    /// waited for 10 T. In the recovery phase:
    ///
    /// - Each healthy member completes its earlier commands within 148 T, and then a new command
    ///   and a read within 20 T.
    /// - Full disks accept a deletion. Without quotas or databases, that includes disks that
    ///   another program has slowly filled.
    /// - Without quotas, a write that fits on no disk ends within 500 T.
    /// - While all syncs take up to 4 T, overload starves no member. After it, each completes a
    ///   command and a read within 20 T plus 80 syncs, or twice that after the leader has
    ///   restarted.
    Answers,
    /// A reachable member catches up.
    ///
    /// Each healthy member has applied the earlier entries within 8 T. After an orderly restart at
    /// a new address, a node finds the leader within 20 T, without DNS.
    CatchesUp,
    /// A membership change completes.
    ///
    /// It has 40 T for that. At no time does a leader give the majority to voters that a peer list
    /// omits, if it has heard from a node with that list.
    ChangesMembers,
    /// A removed member learns that it was removed.
    ///
    /// It has 12 T for that, if it has the address of a healthy member.
    LearnsRemoval,
    /// There is no election without a fault.
    ///
    /// Steadily slow disks cause no election either, and the leader stays while all round trips are
    /// too long for the lease. Each voter transfers leadership at most once for a write that fits
    /// on no disk. A leader that was replaced because it alone was slow does not lead again.
    KeepsLeader,
    /// A member does not receive snapshots repeatedly.
    ///
    /// A follower whose disk is not full needs at most 3 snapshots from one leader, even with only
    /// 15 % of bandwidth to spare beyond the load and the heartbeats.
    FewSnapshots,
    /// A member's memory is bounded.
    ///
    /// The bound is 2 L + Q. L is the snapshot threshold, `Limits::log_after`. Q allows for the
    /// queues: four times `Limits::backlog`, twice `Limits::uncommitted`, and six requests.
    BoundedMemory,
    /// A member's files are bounded.
    ///
    /// The bound is 4/3 (3.5 L + Q), plus a segment, plus one snapshot more than there are members,
    /// or two more in a run with databases. L and Q are as for
    /// [`BoundedMemory`](Promise::BoundedMemory).
    BoundedDisk,
    /// Disk use shrinks when the state does.
    ///
    /// At most two segments, a snapshot and the spare files remain 10 s after all data was deleted,
    /// or 50 T later beside a faulty follower. A member compacts its log on demand within 20 T.
    FreesSpace,
    /// A key in the store never expires early. It expires late by at most the time without a
    /// leader, plus half a second per new leader.
    Expires,
    /// A self-healing cluster bootstraps, and regains all its voters. An intact disk is replaced
    /// only if a second disk uses its node id.
    ///
    /// All members are back within 2,000 T. That is so long because the leader waits twice as long
    /// before each further replacement of a disk. Once an empty node has heard of a node with data,
    /// the empty nodes do not bootstrap until it is restarted.
    Heals,
    /// A member that says it is ready has applied what was committed a bounded time ago, and one
    /// that is healthy and has caught up says so. No member reports a lag that does not exist, or
    /// fails to report a missing voter or a second cluster.
    ///
    /// With the default heartbeat, that time is 6 s + 8 T. No member reports a greater lag than the
    /// lagging member has had under this leader. A leader reports each missing voter, and two
    /// clusters that hear each other both say so.
    ///
    /// In the recovery phase, each healthy member with free space says that it is ready within 8 T
    /// after it has responded. While all round trips are too long for the lease, each healthy
    /// member names a longer timeout within 20 T.
    ReportsHealth,
    /// If only the leader is slow, the latency of commands on the other members returns to normal.
    ///
    /// While only the leader's disk or link is slow, or its state machine is stuck, no command on a
    /// follower takes 20 T. After 20 T, their median is normal.
    Latency,
    /// A command that gets its result was applied before all later commands of the same process,
    /// unless it allows any order.
    ///
    /// While calls time out, later commands may also overtake it. An abandoned command never runs
    /// after one that its process has accepted since.
    Ordered,
    /// A read replica becomes a voter only if the operator promotes it.
    ///
    /// A recovery of the cluster from that replica also makes it a voter.
    StaysLearner,
    /// A host at an address that nobody has configured neither leads nor takes the place of a
    /// member.
    StaysOut,
    /// The members of a cluster exit soon after they can reach the cluster that was recovered from
    /// it.
    ///
    /// They have 12 T for that.
    StopsPredecessor,
    /// On steady links without foreign traffic, the cluster's own traffic never costs the leader
    /// its lease. Neither does a TCP proxy that is down for less than a quarter of the lease, nor
    /// the orderly stop of voters while the program of `raft exec` runs.
    ///
    /// The first two are checked on the real transport, under load and with a large write. For the
    /// last, all members are stopped in a random order, and no voter that a running program needs
    /// may exit within 3 T while it knows the leader.
    KeepsLease,
    /// Members report states that differ, until they are equal again, and never report equal ones.
    ///
    /// In the recovery phase, every healthy member reports a planted divergence until it is
    /// removed, and a member that differs from a majority does not stay the leader.
    ReportsDivergence,
    /// A rehearsed recovery, the recovery of a removed node, a wrong data directory and a foreign
    /// database neither stop another member nor destroy a state.
    ///
    /// No other member gives up its disk either. In a cluster that has recovered from its faults, a
    /// majority keeps committing beside a wrong directory. A database of another origin never
    /// changes.
    SurvivesMistakes,
    /// The version of the state machine never rises past a committed limit, and does rise once no
    /// member holds it back.
    ///
    /// A limit counts once a member's status has shown it as committed. Without load, a version
    /// that nobody holds back is active after 40 T.
    HoldsVersion,
    /// The session of an idle member holds no results.
    ///
    /// Without load, each healthy member has released them after 150 T.
    ReleasesResults,
    /// The cluster's time never advances faster than the fastest clock of a member.
    ///
    /// This holds between any two entries.
    KeepsTime,
    /// If a member says that the cluster tolerates a number of failures, the other voters commit
    /// after that many have stopped.
    ///
    /// The run injects its faults, sends a command, and gives the members 16 T to notice. It then
    /// asks them for their verdicts, and stops that many voters. A majority of the voters must
    /// apply a new command within 300 T.
    ///
    /// A verdict cannot foresee a fault that takes effect only later, so it is excused if a member
    /// then exits, gives up its disk or runs out of space. It is also excused if the leader's state
    /// machine hangs, and `keep_slow_leader` forbids the transfer.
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
