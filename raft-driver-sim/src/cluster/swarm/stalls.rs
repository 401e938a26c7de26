//! Tells a stall that an operator can end from one that is a bug.
//!
//! On disks that are nearly full, a cluster can reach states in which nothing fits. A rule for each
//! of them would cost more than it is worth, provided that the status names the full disk and that
//! more space ends the stall. So such a stall is only counted.
//!
//! If a deadline passes while a healthy member reports a full disk, and the simulated disk agrees,
//! the swarm enlarges all disks, and waits once more. A disk also counts as full if it has no space
//! for an export that the majority needs, or for its own admission. If the cluster then continues,
//! the run counts a *stall* and goes on, because the status has named a remedy that works. Any
//! other missed deadline is a failure. A campaign fails if it counts more than two stalls per 1,000
//! runs, rounded up, and the report names their seeds. The scripts in the default tests may count
//! none.

use raft_core::NodeId;
use raft_replica::member::Cause;

use super::plan::Disks;
use super::run::Run;
use super::step::Load;
use crate::cluster::Failure;
use crate::cluster::exemptions::Exemption;

#[derive(Default)]
pub(super) struct Stalls {
    /// The stalls that have ended after the disks were enlarged.
    pub(super) count: u64,
    /// Whether the disks were enlarged for the present wait.
    pub(super) is_pending: bool,
}

impl Stalls {
    /// The awaited condition holds.
    pub(super) fn end(&mut self) {
        self.count += u64::from(std::mem::take(&mut self.is_pending));
    }
}

impl Run<'_> {
    /// The operator follows the remedy for a follower that the leader's small disk starves.
    pub(super) fn pause_writes_if_advised(&mut self) {
        if self.plan.disks == Disks::Ample || !matches!(self.load, Load::Busy | Load::Queue) {
            return;
        }
        let leader = self
            .leader()
            .filter(|id| !self.cluster.disk(*id).is_unlimited());
        let members = leader.map(|id| self.log_status(id).members);
        let mut troubles = members.into_iter().flatten().map(|status| status.trouble);
        let is_advised = troubles.any(|cause| cause == Some(Cause::LeaderDiskTooSmall));
        if self.cluster.exempts(Exemption::PausesWrites, is_advised) {
            self.set_load(Load::Light(4));
        }
    }

    /// A deadline has passed. If a member reports a disk that is full, or too full for an export
    /// that the majority needs, and that is true, this enlarges all disks, and the caller waits
    /// once more.
    pub(super) fn enlarge_disks_or_fail(&mut self, mut failure: Failure) -> Result<(), Failure> {
        if self.stalls.is_pending {
            failure.explanation += ", although the disks were enlarged";
            return Err(failure);
        }
        let is_any_full = self
            .operator
            .members()
            .iter()
            .any(|id| self.lacks_space(*id, 0));
        let awaits_export = self.majority_awaits_export() == Some(true);
        let reports_full_disk = |id: &NodeId| {
            self.is_full_for_now(*id)
                || self.is_too_small_to_rejoin(*id)
                || awaits_export && self.log_status(*id).cannot_export.is_some()
                || is_any_full && self.log_status(*id).cannot_commit == Some(Cause::DiskFull)
        };
        if !self.healthy().iter().any(reports_full_disk) {
            return Err(failure);
        }
        self.note_members();
        self.note(format!("the disks are enlarged: {}", failure.explanation));
        self.stalls.is_pending = true;
        for node in self.operator.members() {
            self.cluster.disk(node).set_capacity(u64::MAX);
        }
        // The disk that the status names may also be one that another program fills.
        let leader = self.cluster.leader();
        if let Some(leader) = leader.filter(|id| self.cluster.disk(*id).is_filled()) {
            self.cluster.disk(leader).end_faults();
            self.minority.faulty.retain(|id| *id != leader);
        }
        Ok(())
    }

    /// Whether a node says that it needs space to be admitted, and its old files leave too little
    /// for an export and the database.
    fn is_too_small_to_rejoin(&self, node: NodeId) -> bool {
        let reason = self.log_status(node).waits_for;
        let members = self.operator.members().into_iter();
        let state = members.map(|id| self.state_size(id)).max().unwrap_or(0);
        reason.is_some_and(|reason| reason.contains("space for the state"))
            && self.plan.has_database(node)
            && self.cluster.disk(node).available() < 2 * state
    }
}
