//! Attaches any data directory that the run has ever had to any one host.
//!
//! No other member may exit or give up its disk because of it, and a connected majority of the
//! others keeps committing. The host runs with its own settings, and gets its own directory back
//! afterwards. Only three kinds of directories are not started, because the members cannot tell
//! them from real ones. `raft-driver-mio/docs/reference/troubleshooting.md` lists them.

use raft_core::NodeId;
use raft_replica::files::has_seen_later_disk;
use raft_replica::member::Member;

use super::run::{Phase, Run};
use super::step::Load;
use crate::cluster::exemptions::Exemption;
use crate::cluster::placement::Placement;
use crate::cluster::{Crash, Failure, Promise, SimDir};

/// Within this many election timeouts, the copy of an only voter has elected itself and committed
/// an entry.
const ISOLATION_TIMEOUTS: u32 = 4;
/// Within this many election timeouts, the members have heard the host, and its last packets have
/// arrived.
const CONTACT_TIMEOUTS: u32 = 4;

/// The directory that a host has at the moment.
pub(super) struct Attached {
    /// `None` if the directory was empty, because the cluster would admit it with the same disk id.
    disk: Option<u64>,
    /// The id of the real cluster.
    cluster_id: u64,
}

impl Run<'_> {
    /// The cluster id, once every member that runs with a disk has learned it.
    pub(super) fn cluster_id_of_all(&self) -> Option<u64> {
        let members = self.operator.established().into_iter();
        let running = members.filter(|id| self.cluster.view(*id).is_some());
        let mut ids = running
            .filter(|id| !self.victims.contains(id))
            .map(|id| self.cluster_id(id));
        let first = ids.next()??;
        ids.all(|id| id == Some(first)).then_some(first)
    }

    /// A host that a second machine stands in for, or that some nodes look for elsewhere, is a case
    /// of [`hosts`](super::hosts).
    pub(super) fn may_attach(&self, node: NodeId, number: u64) -> bool {
        let operator = &self.operator;
        let is_host = if operator.removed.contains(&node) {
            !self.plan.scales
        } else {
            operator.established().contains(&node)
                && (!self.plan.heals() || self.may_lose_disk(node))
        };
        is_host
            && number < self.cluster.kept().len() as u64
            && operator.established().iter().any(|id| *id != node)
            && self.cluster_id_of_all().is_some()
            && self.twins.is_empty()
            && self.sites.survivor.is_none()
            && !self.is_majority_at_risk
            && (!self.plan.heals() || !self.disks.is_empty() && !self.sites.has_stale_addresses)
    }

    pub(super) fn attach(&mut self, node: NodeId, number: u64) -> Result<(), Failure> {
        let cluster_id = self
            .cluster_id_of_all()
            .expect("the step needs a cluster id");
        let kept = &self.cluster.kept()[number as usize];
        let dir = kept.dir.copy();
        let is_undeclared = kept.is_undeclared;
        let own_disk = self.cluster.host(node).disk;
        let starts = self.cluster.host(node).settings.start;
        self.clients.abandon(&mut self.cluster, node)?;
        self.cluster.host_mut(node).placement = Placement::WrongDirectory;
        let own = self.cluster.swap_disk(node, dir);
        if self.plan.heals() && !self.operator.removed.contains(&node) {
            self.add_victim(node);
        }
        self.cluster.heal(node);
        self.cluster.start(node);
        let member = self.cluster.member(node).map(|running| running.member());
        let has_data = |member: &&Member| member.identity().is_some() || member.view().term.0 > 0;
        let disk = member.filter(has_data).and_then(Member::disk);
        self.attached = Some(Attached { disk, cluster_id });
        match self.excuse_of_directory(node, own_disk, is_undeclared) {
            Some(cause) => _ = self.cluster.exempts(cause, true),
            None => self.run_beside(node)?,
        }
        self.attached = None;
        self.cluster.swap_disk(node, own);
        let host = self.cluster.host_mut(node);
        host.placement = Placement::Configured;
        host.disk = own_disk;
        host.error = None;
        host.settings.start = starts;
        self.phase = Phase::Faults;
        self.minority = Default::default();
        // A removed node may have run on a copy that was as recent as its own directory, which is
        // then the old one.
        if self.operator.removed.contains(&node) {
            self.dispose_of_removed(node);
        } else {
            self.start(node);
        }
        Ok(())
    }

    /// Why the members could not tell the directory with which this process has started from a real
    /// one.
    fn excuse_of_directory(
        &self,
        node: NodeId,
        own_disk: u64,
        is_undeclared: bool,
    ) -> Option<Exemption> {
        let member = self.cluster.member(node)?.member();
        let real = self.attached.as_ref()?.cluster_id;
        let mut others = self.operator.members();
        others.retain(|id| *id != node);
        if member.identity().is_some_and(|id| id != real) {
            let has_no_disk =
                |id: &NodeId| self.victims.contains(id) || self.cluster_id(*id).is_none();
            let may_join = self.plan.heals()
                && (others.iter().any(has_no_disk) || !self.operator.banned.is_empty());
            return match (is_undeclared, may_join) {
                (true, _) => Some(Exemption::UndeclaredRehearsal),
                (_, true) => Some(Exemption::RecoveryBesideEmptyNode),
                _ => None,
            };
        }
        let copy = self.cluster.disk(node);
        let knows_better = |id: &NodeId| {
            let is_replaced =
                member.disk() != Some(own_disk) && self.has_stored_disk(*id, node, own_disk);
            !self.victims.contains(id)
                && (is_replaced
                    || self.has_stored_later(*id, node, copy)
                    || self.knows_removal(*id, node))
        };
        (!others.iter().all(knows_better)).then_some(Exemption::UndetectedCopy)
    }

    fn has_stored_disk(&self, peer: NodeId, node: NodeId, disk: u64) -> bool {
        let stored = self.cluster.stored_counter(peer, Some(node));
        stored.is_some_and(|stored| stored.0 == disk)
    }

    fn has_stored_later(&self, peer: NodeId, node: NodeId, copy: &SimDir) -> bool {
        has_seen_later_disk(&self.cluster.disk(peer).copy(), node, copy)
    }

    fn knows_removal(&self, peer: NodeId, node: NodeId) -> bool {
        let member = self.cluster.member(peer).map(|running| running.member());
        self.operator.removed.contains(&node)
            && member.is_some_and(|member| member.is_former_member(node))
    }

    /// Lets the host run, often alone at first, and restarts another member beside it. The faults
    /// of the others continue.
    fn run_beside(&mut self, node: NodeId) -> Result<(), Failure> {
        let timeout = self.plan.timeout();
        let mut others = self.operator.established();
        others.retain(|id| *id != node && !self.victims.contains(id) && !self.is_extra(*id));
        let disks: Vec<_> = others
            .iter()
            .map(|id| self.cluster.host(*id).disk)
            .collect();
        *self.faults.entry("Attach".to_owned()).or_default() += 1;
        // These machines have old memberships, in which they and a copy may be a majority.
        for removed in self
            .operator
            .removed
            .clone()
            .into_iter()
            .filter(|id| *id != node)
        {
            self.cluster.crash(removed, Crash::Kill);
        }
        self.avoided.push(node);
        if !self.dice.one_in(4) {
            self.isolate(node);
            self.pass(timeout * ISOLATION_TIMEOUTS)?;
            self.reconnect(node);
        }
        self.pass(timeout * CONTACT_TIMEOUTS)?;
        let leader = self.cluster.leader().filter(|id| others.contains(id));
        if let Some(leader) =
            leader.filter(|id| !self.minority.faulty.contains(id) && self.dice.one_in(2))
        {
            self.cluster.crash(leader, Crash::Kill);
            self.revive(leader);
            self.pass(timeout * CONTACT_TIMEOUTS)?;
        }
        self.expect_majority_commits(node)?;
        self.cluster.crash(node, Crash::Kill);
        self.pass(timeout * CONTACT_TIMEOUTS)?;
        self.avoided.retain(|id| *id != node);
        let has_left = |(id, disk): &(&NodeId, u64)| {
            let is_removed = self.cluster.view(**id).is_some_and(|view| view.removed);
            self.operator.change.is_none() && (is_removed || self.cluster.host(**id).disk != *disk)
        };
        match others.iter().zip(disks).find(has_left) {
            Some((id, _)) => {
                let text = format!("node {id} has left because of the directory of node {node}");
                Err(self.cluster.broken(Promise::SurvivesMistakes, text))
            }
            None => Ok(()),
        }
    }

    /// Restores the links of a host, except to the members that are meant to be cut off.
    fn reconnect(&mut self, node: NodeId) {
        for peer in self.cluster.node_ids() {
            if !self.minority.faulty.contains(&peer) {
                self.cluster.set_cut(node, peer, false);
                self.cluster.set_cut(peer, node, false);
            }
        }
    }

    fn expect_majority_commits(&mut self, node: NodeId) -> Result<(), Failure> {
        let faulty = [&self.minority.faulty[..], &[node]].concat();
        let has_majority = self.operator.can_spare(&faulty) && self.operator.change.is_none();
        if self.phase != Phase::Recovered || !has_majority {
            return Ok(());
        }
        self.minority.faulty = faulty;
        self.set_load(Load::Light(4));
        self.elect()?;
        self.expect_responses()
    }

    /// A directory that the cluster has admitted as a new disk is not a wrong one any more, so the
    /// operator stops it.
    pub(super) fn stop_healed_directory(&mut self, node: NodeId) {
        let (Some(attached), Some(member)) = (&self.attached, self.cluster.member(node)) else {
            return;
        };
        if self.cluster.host(node).placement == Placement::WrongDirectory
            && member.member().identity() == Some(attached.cluster_id)
            && member.member().disk() != attached.disk
        {
            self.cluster.crash(node, Crash::Kill);
        }
    }
}
