//! Lost disks, twins and upgrades in a self-healing cluster.
//!
//! A *victim* is a node that may have lost its disk since the cluster was last complete. A *twin*
//! is a second machine that runs under a victim's node id with another disk.

use raft_core::NodeId;
use raft_replica::member::Start;

use super::operator::Change;
use super::plan::{Disks, Healing, TWINS};
use super::run::Run;
use super::step::Loss;
use crate::cluster::exemptions::Exemption;
use crate::cluster::{Crash, Failure, Moment, Promise, SimDir};

/// The time limit for self-healing, in election timeouts. The leader's wait doubles with each
/// earlier disk replacement.
const HEALING_TIMEOUTS: u32 = 2_000;
/// The cluster must stay complete for this many election timeouts, within which delayed packets
/// arrive.
const STABLE_TIMEOUTS: u32 = 5;
/// How many election timeouts the operator waits before each intervention in a cluster with small
/// disks.
const INTERVENTION_TIMEOUTS: u32 = 50;

impl Run<'_> {
    pub(super) fn may_lose_disk(&self, node: NodeId) -> bool {
        let is_spared = || {
            self.operator.established().contains(&node)
                && self
                    .operator
                    .can_spare(&[&self.victims[..], &[node]].concat())
        };
        self.plan.heals() && (self.victims.contains(&node) || is_spared())
    }

    pub(super) fn add_victim(&mut self, node: NodeId) {
        if !self.victims.contains(&node) {
            self.victims.push(node);
        }
    }

    pub(super) fn risk_majority(&mut self) {
        self.is_majority_at_risk = true;
        self.restore_lists();
        for node in self.operator.voters.clone().into_iter().skip(1) {
            self.add_victim(node);
        }
    }

    pub(super) fn may_be_bootstrapping(&self) -> bool {
        match self.plan.healing {
            Healing::FromBootstrap => self.disks.is_empty(),
            Healing::AfterInit => false,
            Healing::Off => self.plan.is_new && self.cluster.leaders().is_empty(),
        }
    }

    pub(super) fn lose_disk(&mut self, node: NodeId, loss: Loss) {
        self.add_victim(node);
        self.enable_healing(node);
        let mut twin_machines = self
            .cluster
            .node_ids()
            .skip(self.node_ids().count())
            .take(TWINS);
        let existing = self.twin_of(node);
        let twin = existing.or_else(|| twin_machines.find(|id| !self.twins.contains(id)));
        match (loss, twin) {
            (Loss::Twin(senders) | Loss::Reroute(senders), Some(twin)) => {
                if matches!(loss, Loss::Twin(_)) || existing.is_none() {
                    self.cluster.make_twin(twin, node);
                    self.cloned.push(node);
                    self.plan.limit(self.cluster.disk(twin), node);
                    self.twins.extend(existing.is_none().then_some(twin));
                }
                self.repair(twin);
                for sender in self.cluster.node_ids() {
                    let reaches_twin = senders >> sender.0 & 1 == 1;
                    self.cluster
                        .route(sender, if reaches_twin { twin } else { node });
                }
            }
            (Loss::DamageAndRestart(file), _) => {
                self.cluster.crash(node, Crash::Kill);
                self.corrupt(node, file);
            }
            (Loss::CrashInHealing(crash, lane, calls), _) => {
                self.cluster
                    .crash_at(node, Moment::InJob(lane, calls), crash)
            }
            _ => _ = self.wipe(node),
        }
        self.start(node);
    }

    /// A removed node can return with its directory if it knows the cluster id. Otherwise it may be
    /// the survivor of another cluster, and waits for an operator. With scaling, the operator adds
    /// no voters.
    pub(super) fn may_readmit(&self, node: NodeId) -> bool {
        self.disks.contains_key(&node)
            && !self.plan.scales
            && self.operator.change.is_none()
            && self.operator.removed.contains(&node)
            && !self.victims.contains(&node)
            && !self.minority.faulty.contains(&node)
    }

    pub(super) fn readmit(&mut self, node: NodeId) {
        self.operator.removed.retain(|id| *id != node);
        self.operator.change = Some(Change::Add(node));
        // It returns as a new disk.
        self.disks.remove(&node);
        self.cluster.disk(node).undo_damage();
        self.start(node);
    }

    /// Gives a machine an empty disk of the same size, and returns the former one.
    pub(super) fn wipe(&mut self, node: NodeId) -> SimDir {
        let former = self.cluster.wipe(node);
        self.plan.limit(self.cluster.disk(node), node);
        former
    }

    pub(super) fn twin_of(&self, node: NodeId) -> Option<NodeId> {
        let mut twins = self.twins.iter().copied();
        twins.find(|twin| self.cluster.wires.names.node_id(*twin) == node)
    }

    /// Switches a node's twin off, if it has one. One of their two disks stays with the node.
    pub(super) fn remove_twin(&mut self, node: NodeId, keeps_its_disk: bool) {
        let Some(twin) = self.twin_of(node) else {
            return;
        };
        self.twins.retain(|other| *other != twin);
        let disk = self.wipe(twin);
        if keeps_its_disk {
            self.cluster.swap_disk(node, disk);
        }
        for sender in self.cluster.node_ids() {
            self.cluster.route(sender, node);
        }
    }

    pub(super) fn may_enable_healing(&self, node: NodeId) -> bool {
        self.plan.healing == Healing::AfterInit
            && self.cluster.host(node).settings.start != Start::Auto
    }

    /// Restarts a node with self-healing, if it has begun without.
    pub(super) fn enable_healing(&mut self, node: NodeId) {
        if self.may_enable_healing(node) {
            let was_up = self.cluster.view(node).is_some();
            // Without a cluster id, no peer may have recorded the disk that its database names.
            if self.cluster_id(node).is_none() {
                let disk = self.cluster.disk(node);
                disk.with_database(|stored| stored.allow_refusal());
            }
            self.cluster.crash(node, Crash::Kill);
            self.cluster.settings_mut(node).start = Start::Auto;
            self.list_all_peers(node);
            if was_up {
                self.start(node);
            }
        }
    }

    /// The ids of all machines except those reserved for twins and strays.
    pub(super) fn node_ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        self.cluster
            .node_ids()
            .take(self.plan.initial_members + self.plan.spares)
    }

    /// Ends all faults and switches the twins off. The cluster must then get all its members back
    /// by itself.
    pub(super) fn expect_healing(&mut self) -> Result<(), Failure> {
        // A disk that was replaced before it learned the cluster id waits for an operator.
        let had_no_id = self.plan.healing == Healing::AfterInit && self.disks.is_empty();
        for node in self.node_ids() {
            self.remove_twin(node, had_no_id);
            // A corrupt directory never bootstraps, so in a cluster that has never run the operator
            // empties it.
            let is_corrupt =
                self.cluster.leaders().is_empty() && self.cluster.disk(node).is_damaged();
            if self
                .cluster
                .exempts(Exemption::EmptiesBeforeBootstrap, is_corrupt)
            {
                self.wipe(node);
            }
        }
        self.node_ids().for_each(|node| self.enable_healing(node));
        self.wait_until_complete()?;
        if had_no_id {
            self.victims
                .iter()
                .for_each(|victim| self.delete_files_aside(*victim));
        }
        self.settle_hosts()?;
        let were_lists_short =
            self.short_list.take().is_some() || self.may_be_bootstrapping() && self.plan.spares > 0;
        for node in self.node_ids() {
            self.cluster.disk(node).undo_damage();
            self.list_all_peers(node);
        }
        let members = self.operator.established().into_iter();
        let disks = members.map(|id| (id, self.cluster.host(id).disk)).collect();
        for (node, before) in std::mem::replace(&mut self.disks, disks) {
            // An extra node returns as a new disk after any long silence.
            if self.disks.get(&node).is_some_and(|disk| *disk != before) && !self.is_extra(node) {
                self.healed += 1;
                if !self.victims.contains(&node) {
                    let text = format!("node {node} has given up an intact disk");
                    return Err(self.cluster.broken(Promise::Heals, text));
                }
            }
        }
        self.victims.clear();
        let operator = &mut self.operator;
        operator.spares.append(&mut operator.gone);
        if were_lists_short {
            // A leader validates a change against the peer lists that it last received, so every
            // node must send its new list before the next fault.
            self.pass(self.plan.timeout())?;
        }
        Ok(())
    }

    fn wait_until_complete(&mut self) -> Result<(), Failure> {
        self.repair_all();
        let began = self.cluster.now();
        let mut in_a_row = 0;
        for timeouts in 0.. {
            if timeouts > 0 && timeouts % HEALING_TIMEOUTS == 0 {
                let text = format!("{:?} are not the voters of one cluster", self.healthy());
                self.enlarge_disks_or_fail(self.cluster.broken(Promise::Heals, text))?;
            }
            if self.plan.disks != Disks::Ample
                && timeouts > 0
                && timeouts % INTERVENTION_TIMEOUTS == 0
            {
                self.delete_former_databases();
                self.delete_files_without_cluster_id();
                if self.plan.disks == Disks::TooSmall {
                    self.make_space(timeouts > INTERVENTION_TIMEOUTS)?;
                } else if self.majority_awaits_export() == Some(true) {
                    self.make_space_for_exports();
                }
            }
            if timeouts == STABLE_TIMEOUTS && self.cluster.leaders().is_empty() {
                self.stop_waiting_nodes();
            }
            self.pass(self.plan.timeout())?;
            for node in self.operator.members() {
                self.revive(node);
            }
            in_a_row = if self.is_complete() == Some(true) {
                in_a_row + 1
            } else {
                0
            };
            if in_a_row == STABLE_TIMEOUTS {
                break;
            }
        }
        self.was_checked(Promise::Heals, began);
        self.stalls.end();
        Ok(())
    }

    /// Such files do not count as free space, so a small disk may not be admitted with them, and
    /// then never moves them aside.
    fn delete_files_without_cluster_id(&mut self) {
        let had_no_id = self.plan.healing == Healing::AfterInit && self.disks.is_empty();
        for node in self.victims.clone() {
            let waits =
                self.cluster.view(node).is_some() && self.log_status(node).members.is_empty();
            let has_files = !self.cluster.disk(node).files("snapshots/").is_empty();
            if self
                .cluster
                .exempts(Exemption::DeletesAside, had_no_id && waits && has_files)
            {
                self.wipe(node);
            }
        }
    }

    /// An empty node that has heard a corrupt directory waits for a restart. That helps only after
    /// its last packets have arrived.
    fn stop_waiting_nodes(&mut self) {
        for node in self.operator.members() {
            let reason = self.log_status(node).waits_for;
            let waits =
                reason.is_some_and(|reason| reason.contains(&format!("when node {node} heard it")));
            if self.cluster.exempts(Exemption::RestartsEmptyNode, waits) {
                self.cluster.crash(node, Crash::Kill);
            }
        }
    }

    fn is_complete(&self) -> Option<bool> {
        let leader = self.cluster.member(self.leader()?)?.member();
        let members = leader.state().membership();
        let gone = &self.operator.gone;
        let is_settled = gone.is_empty() || members.since() <= leader.state().commit();
        if !is_settled || members.iter().any(|id| gone.contains(&id)) {
            return Some(false);
        }
        let is_ready = |id: &NodeId| {
            let member = self.cluster.member(*id)?.member();
            let has_its_role = members.voters().any(|voter| voter == *id)
                || self.operator.learners.contains(id) && members.slot_of(*id).is_some();
            if !has_its_role && self.operator.change == Some(Change::Remove(*id)) {
                return Some(true);
            }
            Some(
                has_its_role
                    && member.view().leader.is_some()
                    && member.identity()? == leader.identity()?
                    && member.stats().log?.waits_for.is_none(),
            )
        };
        Some(
            self.operator
                .established()
                .iter()
                .all(|id| is_ready(id) == Some(true)),
        )
    }
}
