//! The steps of a run, as data.
//!
//! Every sequence of steps must be a fair test, so that the shrinker can drop any of them. A step
//! whose precondition does not hold is skipped, and a liveness check first ends the faults that
//! would excuse the cluster.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{Lane, Work};

use super::aim::Window;
use crate::cluster::Crash;
use crate::cluster::database::ExportError;
use crate::cluster::versions::Binary;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait(Duration),
    /// Waits at most this long until a member enters the window, and then for this many more turns.
    WaitFor(Window, u32, Duration),
    Load(Load),
    Fault(Target, Fault),
    Network(Network),
    /// A disk loss in a self-healing cluster. Only a minority loses disks, until
    /// [`Step::RiskMajority`].
    Loss(NodeId, Loss),
    /// Takes a copy of a node's data directory, and puts another one on the
    /// [shelf](crate::cluster::shelf).
    CopyDirectory(NodeId),
    /// Restarts a node from that copy, if a peer can tell that it is old. That peer is cut off for
    /// this long.
    OldCopy(NodeId, Duration),
    /// The same, but the copy is cut off until it has stopped waiting for handshakes, and then
    /// reaches only that peer.
    LateOldCopy(NodeId),
    /// The same with copied files, which must wait for that peer although it is cut off for long.
    /// The copy restarts once meanwhile.
    OldFiles(NodeId),
    /// Restarts a node on a current copy of its files. After this time, the operator confirms the
    /// copy.
    MoveFiles(NodeId, Duration),
    Host(NodeId, HostFault),
    Mistake(NodeId, Mistake),
    /// Recovers a copy of a node's directory at a site that nobody reaches, and puts the resulting
    /// directories on the shelf.
    RecoverCopy(NodeId, Recovering),
    /// Runs a node for a while on the directory with this number on the shelf.
    ///
    /// That can be any data directory that the run has had: a copy from any moment, a wiped or
    /// replaced disk, one from a former cluster, any node of a rehearsal, or an interrupted
    /// recovery. The host often runs alone at first, and the leader may restart beside it. It then
    /// gets its own directory back.
    Attach(NodeId, u64),
    /// Switches the replaced hosts and the other strays on.
    PowerOnStrays,
    /// Cuts the links between the machines in this bit set and the rest.
    Split(u64),
    /// The nodes in this bit set list only a majority of the voters, until the cluster is complete
    /// again.
    ShortenLists(u64),
    /// All listed nodes get empty disks, which ends the run. One of them starts long before the
    /// others if this is true. In that case, the disks that are left may also be damaged.
    Rebuild(bool),
    Database(NodeId, DatabaseFault),
    /// Restarts a node with self-healing, if it has begun without.
    EnableHealing(NodeId),
    /// Restarts a node with this binary of the application.
    /// That is the old one, the new one, or the new one with a limit. A version limit stands in for
    /// the old binary. Neither binary can decode the other's results.
    Install(NodeId, Binary),
    /// The twin's disk replaces that of this node, and the twin is switched off.
    KeepTwin(NodeId),
    /// From this step on, all voters but the first may lose their disks, so no progress is expected
    /// until [`Step::Recover`]. Acknowledged commands may then be lost, so the checks forget the
    /// earlier history at that recovery.
    RiskMajority,
    /// Ends the faults of one node, and starts it.
    Repair(NodeId),
    /// The operator adds, promotes, removes and replaces members through the same plans as an
    /// application.
    AddMember,
    AddLearner,
    Promote(NodeId),
    /// The operator mistakenly asks the second node to add this read replica as a voter.
    AddAgain(NodeId, NodeId),
    RemoveMember(NodeId),
    /// A spare node takes the place of this voter.
    ReplaceMember(NodeId),
    /// The operator adds a removed node again. It keeps its directory, and its process if that
    /// still runs.
    Readmit(NodeId),
    /// With automatic scaling, starts a spare machine, or stops it again.
    /// A machine keeps its disk.
    ScaleUp(NodeId),
    ScaleDown(NodeId, Crash),
    /// Starts an extra node that has left, at a new IP address.
    ScaleUpElsewhere(NodeId),
    /// The operator repeats the pending membership change at this node.
    RequestChange(NodeId),
    /// Stops as many voters as any member's verdict allows, expects the rest to commit, and starts
    /// them again. A run takes this step after a whole fault phase, or after only a few faults. The
    /// reports for a verdict are read directly from the peers that are reachable.
    Verdict(Trial),
    /// Runs the program of `raft exec`, stops all members in a random order and at most this far
    /// apart, and starts them again.
    StopAll(Duration),
    /// Begins the recovery phase.
    EndFaults,
    /// A fault that a minority keeps throughout the recovery phase.
    Lasting(NodeId, Lasting),
    Expect(Check),
    /// Cuts the power of all machines, and runs `recover` on the longest log. Its first attempt
    /// dies after this many file calls.
    ///
    /// An interrupted recovery is repeated. That member must then serve alone, with every applied
    /// command unless [`Step::RiskMajority`] came before. The other nodes must rejoin if
    /// self-healing is enabled.
    Recover(u64, OtherHosts),
    /// A new cluster is bootstrapped from the database of this node alone, which ends the run.
    Salvage(NodeId, Restoring),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mistake {
    /// A copy of the node's disk is recovered at another address, with the same key, and a second
    /// node joins it.
    Rehearse,
    /// The disk of this removed node is recovered, and runs at its configured address.
    RecoverRemoved,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recovering {
    AsRehearsal,
    Undeclared,
    /// The command dies after this many file calls.
    Interrupted(u64),
}

/// The circumstances in which the members are asked for their verdicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trial {
    /// All faults stay, and this load follows one command.
    AsItIs(Load),
    /// The same without load. The disk of this node fills up after that command, so it does not
    /// lag.
    BesideFullDisk(NodeId),
    /// All faults end, and this voter cannot write a snapshot. No member may call that healthy.
    BesideFailingSnapshots(NodeId),
    /// The same, but its driver reports a shortage of memory.
    BesideMemoryShortage(NodeId),
}

/// The initial members of the new cluster that get the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restoring {
    All,
    AllBut(NodeId),
}

/// What becomes of the hosts beside the survivor of a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OtherHosts {
    Wiped,
    /// They keep running, and their nodes get new hosts. They reach the survivor when these have
    /// joined.
    Unreachable,
    /// The same, but they reach it at once.
    Returning,
}

/// These faults need the real transport. The numbers are bit sets of the nodes that learn a new
/// address at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostFault {
    /// The node restarts with its disk at a new address.
    Move(Stopping, u64),
    /// The node gets an empty disk at a new address. The old host is switched off, and keeps both.
    Replace(u64),
    /// A copy of the host starts at another address.
    Clone,
    /// The same with an empty disk.
    CopySettings,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stopping {
    Orderly,
    Killed,
}

/// Naming the leader by its role keeps a step meaningful when the shrinker changes who wins an
/// election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Leader,
    Node(NodeId),
}

/// The commands of the clients. They read as often as they write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    None,
    /// Commands that store nothing, one in about this many election timeouts.
    Light(u32),
    Busy,
    /// The same, but the clients also delete everything now and then, as those of a queue do.
    Queue,
}

/// The names of the variants of this and the next enums are keys in the JSON report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// A kill or a power cut.
    Crash(Crash),
    /// After this many file calls.
    CrashInJob(Crash, Lane, u64),
    /// The first crash ends the running process, and the second one interrupts the next start.
    CrashInStart(Crash, Crash, u64),
    CrashAfterSend(Crash, u64),
    /// A process dies in a job and restarts from the page cache. The power fails this much later.
    KillThenPowerCut(Lane, u64, Duration),
    PowerCutOfAll,
    Restart(Crash),
    /// The process is suspended.
    Pause,
    /// The clock rate in percent. A random run chooses 99, 100 or 101.
    Drift(u32),
    Partition(NodeId),
    OneWayCut(NodeId),
    /// Packets to that node take this much longer, in percent of the election timeout.
    OneWayDelay(NodeId, u32),
    /// Breaks the connection to that node.
    Disconnect(NodeId),
    /// A frame of more than this many bytes breaks its connection.
    PacketLimit(u64),
    /// Restores all links, and leaves the other faults.
    Reconnect,
    /// The disk hangs.
    DiskStall,
    /// Appending to the log works, but the jobs that replace a file hang.
    RenameStall,
    LaneStall(Lane),
    /// Each job of that lane takes up to an election timeout. That can simulate a slow state
    /// machine.
    SlowLane(Lane),
    /// Syncs take up to four election timeouts, on this node or on all.
    SlowSyncs(Syncs),
    SlowSyncsOfAll(Syncs),
    /// The round trips grow by this percentage of the election timeout.
    LongRoundTrips(u32),
    LongRoundTripsOfAll(u32),
    /// The process runs for a quarter of each period of this length.
    Starve(Duration),
    /// Another process takes all but this many bytes of free space.
    DiskFull(u64),
    /// Only this many bytes of a quota, or this many inodes, are left. The disk still reports free
    /// space.
    QuotaUsedUp(u64),
    InodesUsedUp(u64),
    /// After this many file calls.
    DiskError(u64),
    /// The exports of the node's database fail.
    ExportError(ExportError),
    ExportHang,
    /// A bit of a snapshot flips.
    SnapshotDamage,
    /// A bit of that file flips.
    FileDamage(File),
    /// A transfer of leadership.
    HandOver(Transfer, Option<NodeId>),
    /// `None` aborts.
    ShutDown(Option<Work>),
    NoCampaigns,
    LargeWrite,
    /// Small commands whose results exceed a progress record.
    LargeResults,
    DeleteAll,
    ClientsLeave,
    /// For an election timeout, some clients abandon their commands and send new ones, while the
    /// others keep waiting.
    ClientsTimeOut,
    /// The application asks the member to compact its log.
    Compact,
    /// The operator asks for a comparison.
    Compare,
    /// A command that has another effect on this node than on the others.
    /// Members are compared in all runs, on schedule and on request.
    Diverge,
    /// Commands in separate requests that are in flight together. The first is large and the last
    /// is a deletion, if this is true.
    Pipeline(bool),
}

/// The duration of each sync, in percent of the election timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syncs {
    /// Within a tenth of this.
    About(u32),
    /// From a millisecond to this.
    UpTo(u32),
}

/// The part of a leader that is slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Slowness {
    /// Each sync takes about this percentage of the election timeout.
    Disk(u32),
    /// Its disk is fast, but completes nothing for most of the time.
    Stutter,
    StuckStateMachine,
    /// Its round trips grow by this percentage of the election timeout.
    Link(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Network {
    /// The percentages of lost, duplicated and late datagrams.
    BadNetwork(u32, u32, u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// The data directory is emptied.
    Wipe,
    DamageAndRestart(File),
    /// A second machine with an empty disk starts under the same node id. The senders in this bit
    /// set reach it.
    Twin(u64),
    /// Like `Twin`, but an existing twin keeps its disk.
    Reroute(u64),
    CrashInHealing(Crash, Lane, u64),
}

/// All but `Copy` restart the node. Only a minority loses its data.
///
/// Any database may also report damage. In a recovery phase, a follower that lags must catch up
/// although the leader's database is damaged, whether or not the leader has noticed that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DatabaseFault {
    Copy,
    RestoreCopy,
    Delete,
    /// The same, and the first export that the node then gets is damaged.
    DeleteAndReject,
    /// The same, and the data directory is emptied too.
    WipeAndReject,
    /// The database has the progress of this other node, and rows that do not belong to this
    /// cluster.
    Foreign(NodeId),
    /// The data directory is emptied. The node keeps its database if it is named here, and gets a
    /// foreign one otherwise.
    WipeDirectory(NodeId),
    /// The database has rows and no progress, and says that it holds data.
    Unreplicated,
    /// The data directory is emptied, and the node gets such a database, or one of another cluster.
    WipeBesideUnreplicated,
    WipeBesideOtherCluster,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lasting {
    Down(Crash),
    Suspended,
    Isolated,
    Deaf,
    Mute,
    HangingDisk,
    FilledDisk(u64),
    /// The node is down at first. It returns over a link that carries the load barely, or not at
    /// all.
    SlowLink(Crash),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transfer {
    /// An operator asks for it.
    Requested,
    /// The application on the leader asks it to step down.
    Voluntary(Work),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum File {
    Log,
    Snapshot,
    State,
    Bootstrap,
    DiskRecord,
}

impl File {
    pub(super) fn prefix(self) -> &'static str {
        match self {
            File::Log => "log/",
            File::Snapshot => "snapshots/",
            File::State => "state",
            File::Bootstrap => "founding",
            File::DiskRecord => "disk",
        }
    }
}

/// A liveness check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    /// A leader is elected, and the healthy members catch up under this load.
    CatchUp(Load),
    Responses,
    /// The pending membership change completes through this node.
    Change(NodeId),
    /// This removed node restarts and learns of its removal.
    Removal(NodeId),
    /// No election happens during this many periods of load, in which slow links carry this
    /// percentage of it, nor in the idle time after them.
    StableLeader(Load, u32, u32, Duration),
    FreeSpace,
    /// A write on this member that fits on no disk ends, and moves the leadership at most once for
    /// each voter.
    OversizedWrite(NodeId),
    /// This member compacts its log on demand.
    Compaction(NodeId),
    /// While all disks are slow, the cluster responds under this load, also after its leader has
    /// restarted.
    SlowDisks(Syncs, Load),
    /// While only the leader is slow, the latency on a follower returns to normal, and stays so.
    SlowLeader(Slowness),
    /// While all round trips are longer by this percentage of the election timeout, the leader
    /// stays, and the status names a timeout.
    SlowLinks(u32),
    /// This node restarts in order at a new address, and finds the leader before its name resolves
    /// there.
    MovedPod(NodeId),
    /// This follower catches up although the leader's exports fail or are damaged, or else hang.
    BlockedExport(NodeId, Option<ExportError>),
    /// The leader loses its database, and gets a copy from this follower, which has just lost
    /// power. The third voter is down.
    LastDatabase(NodeId),
    /// This follower keeps its vote while its host runs on an empty disk that is too small for an
    /// import.
    SmallReplacement(NodeId),
    /// The members warn if an export would not fit on their disks, and not if these are unlimited.
    ExportWarnings,
    /// This member diverges, and is reported until it is equal again.
    Divergence(NodeId),
    /// Another program slowly fills the disks of all members. They still serve reads and a
    /// deletion, also after an election.
    FilledDisks,
    /// This voter leads and runs a program, and another program fills its disk. The first one saves
    /// its progress while it is stopped.
    LastSave(NodeId),
    /// Without load, the members release their results, and activate a version that nobody holds
    /// back.
    Idle,
}
