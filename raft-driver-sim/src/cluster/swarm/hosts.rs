//! What operators do to hosts and addresses, including what the documentation advises against. It
//! needs the real transport.
//!
//! A stray host keeps running through the recovery phase, in which the member with its node id may
//! be down for long.

use core::time::Duration;
use std::collections::BTreeSet;

use raft_core::NodeId;
use raft_replica::member::{Member, Work};

use super::run::Run;
use super::step::{HostFault, Stopping};
use super::stops::Stop;
use crate::cluster::placement::Placement;
use crate::cluster::{Crash, Failure, Promise};

/// How many election timeouts an orchestrator waits for an orderly stop before it kills the
/// process.
const GRACE_TIMEOUTS: u32 = 12;
/// Within how many election timeouts a moved pod is ready. That is 10 s with the default timing.
const POD_TIMEOUTS: u32 = 20;
/// Within how many election timeouts a host of a former cluster exits, once it reaches the
/// survivor.
const RETIREMENT_TIMEOUTS: u32 = 12;

/// The bytes per second of the responses to stale frames, at their rate limit.
const STALE_RESPONSE_RATE: u64 = 10 * 104;

#[derive(Default)]
pub(super) struct Sites {
    /// The stray machines that the operator has switched on.
    pub(super) strays: BTreeSet<NodeId>,
    /// The nodes that have stopped in order since the cluster was last complete. A clone of one may
    /// look like a moved pod.
    pub(super) stopped: BTreeSet<NodeId>,
    /// Whether some nodes may still have an old address of another.
    pub(super) has_stale_addresses: bool,
    /// The survivor of a recovery beside a site that has not been seen to stop.
    pub(super) survivor: Option<NodeId>,
}

impl Run<'_> {
    pub(super) fn may_change_host(&self, node: NodeId, fault: HostFault) -> bool {
        let has_all_addresses = self.disks.contains_key(&node) && self.short_list.is_none();
        let may_move = self.twin_of(node).is_none()
            && (self.plan.has_names || has_all_addresses)
            && !self.may_be_bootstrapping();
        self.plan.real_transport
            && self.sites.survivor.is_none()
            && self.operator.established().contains(&node)
            && match fault {
                HostFault::Move(..) => may_move,
                HostFault::Replace(_) => may_move && has_all_addresses && self.may_lose_disk(node),
                // A node that has a stale address may hear nothing from the original.
                HostFault::Clone => !self.sites.stopped.contains(&node),
                HostFault::CopySettings => {
                    has_all_addresses && !self.cluster.host(node).settings.peers.is_empty()
                }
            }
    }

    pub(super) fn change_host(&mut self, node: NodeId, fault: HostFault) -> Result<(), Failure> {
        match fault {
            HostFault::Move(stopping, informed) => {
                if stopping == Stopping::Orderly {
                    self.stop_in_order(node)?;
                }
                self.move_host(node, informed);
            }
            HostFault::Replace(informed) => {
                self.add_victim(node);
                let Some(machine) = self.free_machine() else {
                    return Ok(());
                };
                self.cluster
                    .set_host_aside(node, machine, Placement::Replaced);
                self.plan.limit(self.cluster.disk(node), node);
                self.move_host(node, informed);
            }
            HostFault::Clone | HostFault::CopySettings => {
                let Some(machine) = self.free_machine() else {
                    return Ok(());
                };
                match fault {
                    HostFault::Clone => self.cluster.clone_host(node, machine),
                    _ => self.cluster.copy_settings(node, machine),
                }
                self.power_on(machine);
            }
        }
        Ok(())
    }

    /// A replaced host must be kept until no node has its address, because it may hold a part of
    /// the majority's log.
    fn free_machine(&mut self) -> Option<NodeId> {
        let mut machines: Vec<_> = self.cluster.stray_machines().collect();
        machines.retain(|id| self.cluster.host(*id).placement != Placement::Replaced);
        let unused = machines.iter().find(|id| !self.sites.strays.contains(id));
        let any = || (!machines.is_empty()).then(|| self.dice.pick(&machines));
        let machine = unused.copied().or_else(any)?;
        self.sites.strays.insert(machine);
        Some(machine)
    }

    /// The responses to a stray go to the real host of its node id, and use up this much of that
    /// link.
    pub(super) fn traffic_caused_by_strays(&self, node: NodeId) -> u64 {
        let has_its_id =
            |machine: &NodeId| self.cluster.host(*machine).settings.config.id() == node;
        STALE_RESPONSE_RATE * u64::from(self.sites.strays.iter().any(has_its_id))
    }

    pub(super) fn power_on_strays(&mut self) {
        for machine in self.sites.strays.clone() {
            self.cluster.heal(machine);
            self.power_on(machine);
        }
    }

    /// The copy of a cluster's only voter needs nobody, so nothing can stop it.
    fn power_on(&mut self, machine: NodeId) {
        self.cluster.start(machine);
        let member = self.cluster.member(machine).map(|running| running.member());
        let is_alone = |member: &Member| {
            member.state().membership().voters().count() == 1
                || member.identity().is_none() && member.settings().peers.is_empty()
        };
        if member.is_some_and(is_alone) {
            self.cluster.crash(machine, Crash::Kill);
            self.sites.strays.remove(&machine);
        }
    }

    fn stop_in_order(&mut self, node: NodeId) -> Result<(), Failure> {
        self.sites.stopped.insert(node);
        let cluster = &mut self.cluster;
        let work = Some(Work::Ended);
        Stop::request(self.clients.stop(cluster, node), cluster, node, work);
        for _ in 0..4 * GRACE_TIMEOUTS {
            if self.cluster.view(node).is_some() {
                self.pass(self.plan.timeout() / 4)?;
            }
        }
        Ok(())
    }

    /// Restarts a node at a new address. Only the nodes in the bit set `informed` learn it at once,
    /// from DNS or from the operator.
    pub(super) fn move_host(&mut self, node: NodeId, informed: u64) {
        let dice = &mut self.dice;
        let longest = self.plan.timeout() * 60;
        let mut is_informed = (0..).map(|machine| informed >> machine & 1 == 1);
        self.cluster.move_host(node, || match is_informed.next() {
            Some(true) => Duration::ZERO,
            _ => dice.up_to(longest),
        });
        self.sites.has_stale_addresses = true;
        for other in self.node_ids().filter(|id| informed >> id.0 & 1 == 1) {
            let reload = self.cluster.update_addresses(other);
            self.cluster.admin(other, reload);
        }
        self.start(node);
    }

    /// The DNS caches expire, and the operator finishes all rollouts of addresses.
    pub(super) fn update_addresses(&mut self) {
        self.cluster.wires.addresses.flush();
        if !self.plan.has_names && self.sites.has_stale_addresses {
            for node in self.node_ids() {
                let reload = self.cluster.update_addresses(node);
                self.cluster.admin(node, reload);
            }
        }
    }

    /// The cluster is complete, so every member has the current addresses, and has seen the current
    /// processes.
    pub(super) fn settle_hosts(&mut self) -> Result<(), Failure> {
        self.end_rehearsal()?;
        for machine in self.cluster.stray_machines() {
            let host = self.cluster.host_mut(machine);
            if host.placement == Placement::Replaced {
                host.placement = Placement::Stray { disk: host.disk };
            }
        }
        self.sites.stopped.clear();
        self.sites.has_stale_addresses = false;
        let Some(survivor) = self.sites.survivor.take() else {
            return Ok(());
        };
        self.cluster.wires.addresses.unreachable.clear();
        let began = self.cluster.now();
        self.pass(self.plan.timeout() * RETIREMENT_TIMEOUTS)?;
        self.was_checked(Promise::StopsPredecessor, began);
        // A host sends nothing to a node that has left its cluster, and so never reaches the new
        // one.
        let knows_survivor = |machine: &NodeId| {
            let member = self
                .cluster
                .member(*machine)
                .map(|running| running.member());
            member.is_some_and(|member| member.state().membership().slot_of(survivor).is_some())
        };
        match self.cluster.former_hosts().find(knows_survivor) {
            Some(machine) => {
                let text = format!("machine {machine} still runs the cluster that was recovered");
                Err(self.cluster.broken(Promise::StopsPredecessor, text))
            }
            None => Ok(()),
        }
    }

    /// Before a recovery, the operator finds all strays and switches them off.
    pub(super) fn switch_strays_off(&mut self) {
        self.update_addresses();
        self.sites.strays.clear();
        self.sites.survivor = None;
        for machine in self.cluster.stray_machines() {
            self.cluster.wipe(machine);
            self.cluster.host_mut(machine).placement = Placement::Stray { disk: 0 };
        }
    }

    /// The hosts beside the survivor of a recovery were only unreachable. They keep running, and
    /// their nodes get new hosts.
    pub(super) fn lose_site(&mut self, survivor: NodeId) {
        let mut nodes: Vec<_> = self.node_ids().filter(|id| *id != survivor).collect();
        nodes.sort_by_key(|id| !self.operator.voters.contains(id));
        self.cluster.lose_site(&nodes);
        for node in nodes {
            self.plan.limit(self.cluster.disk(node), node);
        }
        self.sites.survivor = Some(survivor);
        self.sites.has_stale_addresses = true;
        self.update_addresses();
        for machine in self.cluster.stray_machines() {
            if self.cluster.host(machine).placement == Placement::FormerSite {
                self.cluster.start(machine);
                let member = self.cluster.member(machine);
                if member.is_none_or(|running| running.member().identity().is_none()) {
                    self.cluster.crash(machine, Crash::Kill);
                }
            }
        }
    }

    /// A pod that restarts in order with a new IP address is ready soon, although no name resolves
    /// to it. So is its successor, if the detour of two minutes outlasts both restarts.
    pub(super) fn expect_moved_pod(&mut self, node: NodeId) -> Result<(), Failure> {
        self.settle()?;
        self.move_pod(node)?;
        if 3 * POD_TIMEOUTS * self.plan.timeout() <= Duration::from_secs(120) {
            self.pass(POD_TIMEOUTS * self.plan.timeout())?;
            // A refused host also hears the leader for a moment, so only a lasting contact shows
            // that the detour was accepted.
            if self
                .cluster
                .view(node)
                .is_none_or(|view| view.leader.is_none())
            {
                let text = format!("node {node} has lost its detour");
                return Err(self.cluster.broken(Promise::CatchesUp, text));
            }
            self.move_pod(node)?;
        }
        Ok(())
    }

    fn move_pod(&mut self, node: NodeId) -> Result<(), Failure> {
        self.stop_in_order(node)?;
        let timeout = self.plan.timeout();
        self.cluster.move_host(node, || 4 * POD_TIMEOUTS * timeout);
        self.sites.has_stale_addresses = true;
        self.cluster.disk(node).undo_damage();
        self.start(node);
        for _ in 0..POD_TIMEOUTS {
            self.pass(timeout)?;
            let member = self.cluster.member(node).map(|running| running.member());
            if member.and_then(|member| member.view().leader).is_some() {
                return Ok(());
            }
        }
        let text = format!("node {node} waits for DNS after an orderly restart");
        Err(self.cluster.broken(Promise::CatchesUp, text))
    }
}
