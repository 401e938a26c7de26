//! Mistakes of a careful operator, which start a second cluster that has the key and the addresses
//! of the first.
//!
//! No member may exit because of them, which [`exits`](crate::cluster::exits) checks.
//! [`databases`](super::databases) has the mistake of starting a node with a foreign database.

use raft_core::NodeId;
use raft_replica::member::{Reply, Step};

use super::run::Run;
use super::step::Mistake;
use crate::cluster::placement::Placement;
use crate::cluster::{Crash, Failure, Promise};

/// For how many election timeouts the operator tries to grow a rehearsal, and lets a removed node
/// run.
const MISTAKE_TIMEOUTS: u32 = 16;
/// Within how many election timeouts a cluster reports a rehearsal that reaches it.
const REPORT_TIMEOUTS: u32 = 12;

impl Run<'_> {
    pub(super) fn may_make_mistake(&self, node: NodeId, mistake: Mistake) -> bool {
        let has_cluster_id = self.plan.heals() && !self.disks.is_empty();
        has_cluster_id
            && self.sites.survivor.is_none()
            && match mistake {
                Mistake::Rehearse => {
                    self.operator.established().contains(&node)
                        && self.rehearsal_machines().is_some()
                }
                Mistake::RecoverRemoved => self.may_recover_removed(node),
            }
    }

    pub(super) fn make_mistake(&mut self, node: NodeId, mistake: Mistake) -> Result<(), Failure> {
        match mistake {
            Mistake::Rehearse => self.rehearse(node),
            Mistake::RecoverRemoved => self.recover_removed(node),
        }
    }

    fn rehearsal_machines(&self) -> Option<[NodeId; 2]> {
        let is_free = |id: &NodeId| self.cluster.host(*id).placement != Placement::Replaced;
        let mut machines = self.cluster.stray_machines().filter(is_free);
        Some([machines.next()?, machines.next()?])
    }

    /// Recovers a copy of a node's disk at another address, and adds a node with a new id. It runs
    /// until the cluster is complete again.
    fn rehearse(&mut self, node: NodeId) -> Result<(), Failure> {
        let [first, second] = self.rehearsal_machines().expect("the step needs machines");
        self.sites.strays.retain(|id| ![first, second].contains(id));
        let add = self.cluster.set_up_rehearsal(node, [first, second]);
        if !self.start_recovered(first) {
            return Ok(());
        }
        self.cluster.start(second);
        for _ in 0..MISTAKE_TIMEOUTS {
            let token = self.cluster.admin(first, add.clone());
            self.pass(self.plan.timeout())?;
            if self.cluster.reply(token) == Some(Reply::Step(Step::Done)) {
                break;
            }
        }
        Ok(())
    }

    /// Returns false if the disk cannot be recovered.
    fn start_recovered(&mut self, machine: NodeId) -> bool {
        self.cluster.crash(machine, Crash::Kill);
        self.cluster.heal(machine);
        self.cluster.disk(machine).undo_damage();
        self.cluster.disk(machine).set_capacity(u64::MAX);
        let is_recovered = self.run_recover(machine, true).is_ok();
        if is_recovered {
            self.cluster.start(machine);
        }
        is_recovered
    }

    /// Switches a rehearsal off. If it knows the name of a member, that member must have reported
    /// it.
    pub(super) fn end_rehearsal(&mut self) -> Result<(), Failure> {
        let is_mistaken = |id: &NodeId| self.cluster.host(*id).placement == Placement::Mistaken;
        let machines: Vec<_> = self.cluster.stray_machines().filter(is_mistaken).collect();
        for machine in machines {
            let own = self.cluster.host(machine).settings.config.id();
            let mut reached = self.log_status(machine).missing;
            reached.retain(|id| *id != own && self.healthy().contains(id));
            reached.retain(|id| self.cluster.host(machine).peers.contains(id));
            if self.plan.has_names && !reached.is_empty() {
                self.wait(Promise::ReportsHealth, REPORT_TIMEOUTS, &mut |run| {
                    let reports = |id: &NodeId| run.log_status(*id).other_cluster.is_some();
                    (!reached.iter().any(reports))
                        .then(|| format!("none of {reached:?} reports the rehearsal"))
                })?;
            }
            self.cluster.wipe(machine);
            self.cluster.host_mut(machine).placement = Placement::Stray { disk: 0 };
        }
        Ok(())
    }

    /// To a member that does not know of the removal, and to an empty node that hears only the
    /// removed one, this looks exactly like a real recovery. So there must be neither.
    fn may_recover_removed(&self, node: NodeId) -> bool {
        let knows_removal = |id: NodeId| {
            let state = self.cluster.member(id)?.member().state();
            Some(state.members_at(state.commit())?.slot_of(node).is_none())
        };
        let mut members = self.operator.established().into_iter();
        self.operator.removed.contains(&node)
            && self.operator.change.is_none()
            && self.operator.banned.is_empty()
            && self.operator.gone.is_empty()
            && self.victims.is_empty()
            && members.all(|id| knows_removal(id) == Some(true) && self.applied(id).0 > 0)
    }

    /// Recovers the disk of a removed node, and runs it at its configured address for a while.
    fn recover_removed(&mut self, node: NodeId) -> Result<(), Failure> {
        for &removed in &self.operator.removed {
            self.cluster.crash(removed, Crash::Kill);
        }
        self.cluster.host_mut(node).placement = Placement::Mistaken;
        if self.start_recovered(node) {
            self.pass(self.plan.timeout() * MISTAKE_TIMEOUTS)?;
        }
        self.wipe(node);
        self.cluster.host_mut(node).placement = Placement::Configured;
        self.dispose_of_removed(node);
        Ok(())
    }
}
