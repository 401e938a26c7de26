//! Peer lists that name only a majority of the voters, and the loss of all listed hosts at once.
//!
//! The listed nodes bootstrap when all of them are empty. So the others must never be able to
//! commit without them.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{NodeId, Term};
use raft_replica::member::{Admin, LogStatus};

use super::plan::Disks;
use super::run::{Phase, Run};
use super::step::File;
use super::step::Load;
use crate::cluster::{Crash, Failure, Promise};
use raft_replica::member::Start;

/// Within how many election timeouts a node that runs is heard by another one, and empty nodes have
/// bootstrapped.
const CONTACT_TIMEOUTS: u32 = 16;

pub(super) struct ShortList {
    listed: BTreeSet<NodeId>,
    /// The nodes to which the operator has rolled it out.
    owners: Vec<NodeId>,
    /// The term and the voters of each leader after its latest turn.
    leaders: BTreeMap<NodeId, (Term, BTreeSet<NodeId>)>,
}

impl Run<'_> {
    /// An unlisted node is reached at its address in the log, which the operator must not have left
    /// behind.
    pub(super) fn may_shorten_lists(&self) -> bool {
        self.plan.heals()
            && self.phase == Phase::Recovered
            && self.minority.faulty.is_empty()
            && self.operator.change.is_none()
            && self.operator.removed.is_empty()
            && (self.plan.has_names || self.cluster.wires.addresses.moves == 0)
    }

    /// Gives the nodes in the bit set `owners` a list of just a majority. With scaling, it names
    /// the permanent voters: the initial members, and a read replica that a recovery has made a
    /// voter.
    pub(super) fn shorten_lists(&mut self, owners: u64) -> Result<(), Failure> {
        let voters = &self.operator.voters;
        let listed: BTreeSet<_> = if self.plan.scales {
            self.node_ids()
                .take(self.plan.initial_members)
                .chain(voters.iter().copied().filter(|id| !self.is_extra(*id)))
                .collect()
        } else {
            voters.iter().copied().take(voters.len() / 2 + 1).collect()
        };
        let mut members = self.operator.established();
        members.retain(|id| owners >> id.0 & 1 == 1);
        for &node in &members {
            self.set_peers(node, listed.iter().copied());
        }
        // A leader can respect only the lists that have reached it.
        self.pass(2 * self.plan.timeout())?;
        members.retain(|id| listed.contains(id));
        self.short_list = Some(ShortList {
            listed,
            owners: members,
            leaders: BTreeMap::new(),
        });
        Ok(())
    }

    pub(super) fn list_all_peers(&mut self, node: NodeId) {
        self.set_peers(node, self.node_ids());
    }

    pub(super) fn restore_lists(&mut self) {
        if self.short_list.take().is_some() {
            self.node_ids().for_each(|node| self.list_all_peers(node));
        }
    }

    fn set_peers(&mut self, node: NodeId, ids: impl Iterator<Item = NodeId>) {
        let others = ids.filter(|id| *id != node);
        let peers: BTreeMap<_, _> = others.map(|id| (id, self.cluster.address_of(id))).collect();
        self.cluster.settings_mut(node).peers.clone_from(&peers);
        self.cluster.admin(node, Admin::SetAddresses(peers));
    }

    /// No leader gives the majority to voters that a list omits, if it has heard from a node with
    /// that list.
    pub(super) fn check_lists(&mut self, node: NodeId) -> Result<(), Failure> {
        let (Some(list), Some(member)) = (&mut self.short_list, self.cluster.member(node)) else {
            return Ok(());
        };
        let member = member.member();
        let Some(tenure) = member.view().tenure else {
            return Ok(());
        };
        let voters: BTreeSet<_> = member.state().membership().voters().collect();
        let before = list.leaders.insert(node, (tenure.term, voters.clone()));
        let omits = |voters: &BTreeSet<NodeId>| 2 * (voters - &list.listed).len() > voters.len();
        let is_known = |id: &NodeId| *id == node || member.contact(*id).is_some();
        if before.is_some_and(|(term, voters)| term == tenure.term && !omits(&voters))
            && omits(&voters)
            && list.owners.iter().any(is_known)
        {
            let listed = &list.listed;
            let text = format!("the voters {voters:?} can commit without the listed {listed:?}");
            return Err(self.cluster.broken(Promise::ChangesMembers, text));
        }
        Ok(())
    }

    /// A leader's status names every permanent voter that has lost its vote. `raft members` calls
    /// the cluster healthy otherwise.
    pub(super) fn check_missing_voters(&self) -> Result<(), Failure> {
        let leader = self
            .cluster
            .leader()
            .filter(|_| self.operator.change.is_none());
        let Some((leader, log)) = leader.and_then(|id| Some((id, self.status(id)?))) else {
            return Ok(());
        };
        let is_reported = |id: &NodeId| {
            log.members
                .iter()
                .any(|status| status.id == *id && status.votes)
                || log.missing.contains(id)
        };
        let mut voters = self.operator.voters.iter();
        match voters
            .find(|id| self.disks.contains_key(id) && !self.is_extra(**id) && !is_reported(id))
        {
            Some(id) if log.term_committed => {
                let text = format!("node {leader} does not report that voter {id} is missing");
                Err(self.cluster.broken(Promise::ReportsHealth, text))
            }
            _ => Ok(()),
        }
    }

    fn status(&self, node: NodeId) -> Option<LogStatus> {
        self.cluster.member(node)?.member().stats().log
    }

    pub(super) fn cluster_id(&self, node: NodeId) -> Option<u64> {
        self.cluster.member(node)?.member().identity()
    }

    pub(super) fn may_rebuild(&self) -> bool {
        self.plan.disks == Disks::Ample
            && self.short_list.as_ref().is_some_and(|list| {
                list.owners.len() == list.listed.len()
                    && list.listed.len() > 1
                    && self.survivors(&list.listed).next().is_some()
            })
    }

    fn survivors<'a>(&'a self, listed: &'a BTreeSet<NodeId>) -> impl Iterator<Item = NodeId> + 'a {
        let members = self.operator.established().into_iter();
        members.filter(|id| {
            !listed.contains(id) && !self.victims.contains(id) && self.applied(*id).0 > 0
        })
    }

    /// The operator empties all listed hosts, while others keep their data. That ends the run,
    /// because it may start a second history.
    ///
    /// If one of the empty nodes `listens` before the rest start, it prevents their bootstrap until
    /// it is restarted.
    pub(super) fn rebuild(&mut self, listens: bool) -> Result<(), Failure> {
        let listed = self.short_list.take().map(|list| list.listed);
        let listed = listed.expect("the step needs a short list");
        let survivors: Vec<_> = self.survivors(&listed).collect();
        let first = *listed.first().expect("a list");
        let wait = self.plan.timeout() * CONTACT_TIMEOUTS;
        self.has_ended = true;
        self.set_load(Load::None);
        self.switch_strays_off();
        self.repair_all();
        self.cluster.waive(Promise::EqualStates);
        self.cluster.waive(Promise::Durable);
        for node in self.node_ids() {
            self.remove_twin(node, false);
            if !survivors.contains(&node) {
                self.wipe(node);
            }
        }
        // A recovery may have made a read replica a voter. It takes part in no bootstrap until the
        // operator has corrected its settings.
        for node in &listed {
            self.cluster.settings_mut(*node).learners.remove(node);
        }
        // A leader that has lost its majority steps down meanwhile. The new cluster may reuse its
        // term.
        self.cluster.run_for(3 * self.plan.timeout())?;
        self.cluster.safety = Default::default();
        if listens {
            self.damage_survivors(&survivors, first);
            self.cluster.start(first);
            self.cluster.run_for(wait)?;
            for &node in &survivors {
                self.cluster.crash(node, Crash::Kill);
            }
            // Their last packets must not reach the other empty nodes, which would then wait for a
            // restart too.
            self.cluster.run_for(wait)?;
            listed.iter().for_each(|id| self.cluster.start(*id));
            self.cluster.run_for(wait)?;
            if let Some(node) = listed.iter().find(|id| self.cluster_id(**id).is_some()) {
                let text =
                    format!("node {node} has bootstrapped, but node {first} has heard of data");
                return Err(self.cluster.broken(Promise::Heals, text));
            }
            self.cluster.crash(first, Crash::Kill);
        }
        listed.iter().for_each(|id| self.cluster.start(*id));
        self.cluster.run_for(wait)?;
        if listens && self.cluster_id(first).is_none() {
            let text = format!("node {first} does not bootstrap after its restart");
            return Err(self.cluster.broken(Promise::Heals, text));
        }
        survivors.iter().for_each(|id| self.cluster.start(*id));
        self.cluster.run_for(wait)?;
        self.check_second_cluster_is_reported(&listed, &survivors)
    }

    /// The disaster may also have damaged the disks that are left. They may still hold the only
    /// copy of the data.
    fn damage_survivors(&mut self, survivors: &[NodeId], listener: NodeId) {
        let address = self.cluster.address_of(listener);
        for &node in survivors {
            // Without its log, a node knows only the addresses in its settings.
            let settings = self.cluster.settings_mut(node);
            let can_call =
                settings.start == Start::Auto && settings.peers.get(&listener) == Some(&address);
            if can_call && !self.dice.one_in(3) {
                self.cluster.crash(node, Crash::Kill);
                let file = self.dice.pick(&[File::Log, File::Snapshot]);
                self.corrupt(node, file);
                self.cluster.start(node);
            }
        }
    }

    fn check_second_cluster_is_reported(
        &self,
        listed: &BTreeSet<NodeId>,
        survivors: &[NodeId],
    ) -> Result<(), Failure> {
        let runs = |id: &NodeId| self.cluster_id(*id).is_some();
        let is_silent = |id: &&NodeId| {
            self.status(**id)
                .is_some_and(|log| log.other_cluster.is_none())
        };
        let mut nodes = listed.iter().chain(survivors).filter(|id| runs(id));
        match nodes.find(is_silent) {
            Some(node) if listed.iter().all(runs) && survivors.iter().any(runs) => {
                let text = format!("node {node} does not report the second cluster");
                Err(self.cluster.broken(Promise::ReportsHealth, text))
            }
            _ => Ok(()),
        }
    }
}
