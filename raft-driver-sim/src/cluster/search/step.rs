//! The actions of which scenarios consist. `script.rs` runs them.

use raft_core::NodeId;

use super::outages::Outage;
use crate::cluster::database::Origin;
use crate::cluster::versions::Binary;

/// An action of a client or an operator. The next step begins when this one is done.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Sends a command of about this size to a node, and waits for the response. If there is none,
    /// the leader gets another command.
    Write(NodeId, usize),
    /// Sends a command of about this size, and waits only until the node has accepted it.
    Submit(NodeId, usize),
    /// Sends this many small commands, one after the other, without waiting for their results.
    Rush(NodeId, usize),
    /// Abandons the commands that wait on a node. In a scenario with this step, most commands yield
    /// to newer ones.
    TimeOut(NodeId),
    /// Makes a leader append this many entries, for which nobody waits.
    Burst(NodeId, usize),
    /// Writes commands of this size until the leader has deleted an entry that was committed during
    /// this step.
    Compact(usize),
    /// Asks a node to compact its log, until it has done so.
    CompactNow(NodeId),
    /// Transfers leadership to this node.
    Lead(NodeId),
    /// Starts a spare node, and makes it a voter.
    Add(NodeId),
    /// Starts a spare node, and makes it a read replica.
    AddLearner(NodeId),
    /// Makes a read replica a voter.
    Promote(NodeId),
    /// Removes a node, and then turns it off.
    Remove(NodeId),
    /// Starts a spare node, and waits until it has become a voter by itself.
    ScaleUp(NodeId),
    /// Turns it off as soon as the cluster can survive that, and waits until the leader has removed
    /// it.
    ScaleDown(NodeId),
    /// Shuts a node down gracefully. It stays [`Down`](Outage::Down).
    Stop(NodeId),
    /// From now on, a killed leader leaves a prepared transfer.
    PrepareTransfers,
    /// Makes the running processes act as `raft exec`.
    RunPrograms,
    /// Sends SIGTERM to such a process, without waiting for its exit.
    Terminate(NodeId),
    /// Waits until those processes have exited. No node restarts before that.
    AwaitExits,
    /// Restarts a node with an empty disk, as soon as the cluster can survive that.
    Wipe(NodeId),
    /// Takes a copy of a node's data directory.
    CopyDirectory(NodeId),
    /// Stops a node, and replaces its data directory with that copy.
    RestoreCopy(NodeId),
    /// Stops a node, and replaces its files with copies that have new birth times.
    CopyFiles(NodeId),
    /// Restarts a node without its database, as soon as the cluster can survive that.
    DeleteDatabase(NodeId),
    /// The same without its data directory. It keeps its database, or gets one with data that the
    /// cluster has never had.
    WipeDirectory(NodeId, Origin),
    /// Limits the disk of a node to this many bytes, until the scenario ends.
    Shrink(NodeId, u64),
    /// Cuts the power of all nodes, recovers the one with the longest log, and gives the others
    /// empty disks.
    Recover,
    /// The same, but the other hosts keep running out of reach, and their nodes get new hosts.
    RecoverBesideSite,
    /// Makes those hosts reachable, and waits until they have exited.
    SiteReturns,
    /// Starts a copy of a node's host on the machine `D`, at an address that nobody has configured.
    CloneHost(NodeId),
    /// Recovers a copy of a node's disk on the machine `D`, and adds the next machine to that
    /// cluster.
    Rehearse(NodeId),
    /// Restarts a node on the survivor's directory of a declared rehearsal, which was made from its
    /// own.
    AttachRehearsal(NodeId),
    /// Gives it its own directory back.
    ReturnDirectory(NodeId),
    /// Restarts a node with this binary of the application.
    Install(NodeId, Binary),
    Begin(Outage),
    End(Outage),
    /// Waits for this many election timeouts.
    Wait(u32),
    /// Waits until all members have their roles and have applied the whole log, and all commands
    /// and reads have their responses.
    Settle,
    /// Ends all faults and outages.
    Repair,
    /// Cuts the power of all nodes.
    Blackout,
}
