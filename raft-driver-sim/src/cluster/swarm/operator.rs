//! A simulated operator who starts nodes and changes the membership, one change at a time.

use raft_core::{LogIndex, NodeId};
use raft_replica::member::{Admin, ChangePlan, Reply, Start, Token};

use super::dice::Dice;
use super::run::Run;
use super::step::Step;
use crate::cluster::any_ledger::AnyLedger;
use crate::cluster::{Cluster, Hosts};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Add(NodeId),
    AddLearner(NodeId),
    Promote(NodeId),
    Remove(NodeId),
}

impl Change {
    fn plan(self, hosts: &Hosts<'_>) -> ChangePlan {
        match self {
            Change::Add(id) => ChangePlan::add_voter(id, hosts.address_of(id)),
            Change::AddLearner(id) => ChangePlan::add_read_replica(id, hosts.address_of(id)),
            Change::Promote(id) => ChangePlan::promote(id),
            Change::Remove(id) => ChangePlan::remove(id),
        }
    }

    pub(super) fn request(self, hosts: &Hosts<'_>) -> Admin {
        Admin::Change(self.plan(hosts))
    }
}

pub(super) struct Operator {
    /// The voters and the read replicas before the pending change.
    pub(super) voters: Vec<NodeId>,
    pub(super) learners: Vec<NodeId>,
    pub(super) change: Option<Change>,
    /// The removed nodes that may not know it yet.
    pub(super) removed: Vec<NodeId>,
    pub(super) finished: u64,
    pub(super) spares: Vec<NodeId>,
    /// With automatic scaling, the number of initial members.
    permanent: Option<usize>,
    /// The extra nodes that were stopped, and may still be voters.
    pub(super) gone: Vec<NodeId>,
    /// The removed nodes that keep asking to join, each with an entry that follows its removal.
    pub(super) banned: Vec<(NodeId, LogIndex)>,
    /// The node that the pending addition replaces.
    pub(super) replaces: Option<NodeId>,
    asked: Option<Token>,
    /// What the latest reply has left of the plan.
    rest: Option<ChangePlan>,
}

impl Operator {
    pub(super) fn new(cluster: &Cluster<'_, AnyLedger>) -> Self {
        let (voters, spares) = cluster
            .node_ids()
            .take(cluster.setup.founders + cluster.setup.spares)
            .partition(|id| cluster.view(*id).is_some());
        Operator {
            voters,
            learners: Vec::new(),
            change: None,
            removed: Vec::new(),
            finished: 0,
            spares,
            permanent: cluster.setup.auto_scale.map(|_| cluster.setup.founders),
            gone: Vec::new(),
            banned: Vec::new(),
            replaces: None,
            asked: None,
            rest: None,
        }
    }

    /// The voters and the read replicas.
    pub(super) fn established(&self) -> Vec<NodeId> {
        [&self.voters[..], &self.learners].concat()
    }

    /// The same, and a node that is being added.
    pub(super) fn members(&self) -> Vec<NodeId> {
        let mut members = self.established();
        if let Some(Change::Add(id) | Change::AddLearner(id)) = self.change {
            members.push(id);
        }
        members
    }

    fn next_voters(&self) -> Vec<NodeId> {
        let mut voters = self.voters.clone();
        match self.change {
            Some(Change::Add(id) | Change::Promote(id)) => voters.push(id),
            Some(Change::Remove(id)) => voters.retain(|voter| *voter != id),
            Some(Change::AddLearner(_)) | None => {}
        }
        voters
    }

    /// Whether the others are a majority, before and after the pending change. With automatic
    /// scaling, that must hold whichever extra nodes are voters.
    pub(super) fn can_spare(&self, faulty: &[NodeId]) -> bool {
        if let Some(permanent) = self.permanent {
            let voters = self.voters.iter().filter(|id| faulty.contains(id));
            return 2 * (voters.count() + self.gone.len()) < permanent;
        }
        is_minority(faulty, &self.voters) && is_minority(faulty, &self.next_voters())
    }

    /// Whether a majority without the `faulty` nodes remains.
    pub(super) fn can_remove(&self, node: NodeId, faulty: &[NodeId]) -> bool {
        let mut rest = self.voters.clone();
        rest.retain(|id| *id != node);
        self.established().contains(&node) && self.can_spare(faulty) && is_minority(faulty, &rest)
    }

    pub(super) fn can_promote(&self, node: NodeId, faulty: &[NodeId]) -> bool {
        let voters = [&self.voters[..], &[node]].concat();
        self.learners.contains(&node) && self.can_spare(faulty) && is_minority(faulty, &voters)
    }

    /// Starts a spare node, and begins this change for it.
    pub(super) fn add(
        &mut self,
        cluster: &mut Cluster<'_, AnyLedger>,
        dice: &mut Dice,
        change: fn(NodeId) -> Change,
    ) {
        if let Some(id) = self.spares.pop() {
            self.change = Some(change(id));
            if self.permanent.is_some() {
                cluster.settings_mut(id).learners.insert(id);
            }
            self.start(cluster, dice, id);
        }
    }

    pub(super) fn cancel_change(&mut self) -> Option<Change> {
        self.asked = None;
        self.rest = None;
        self.replaces = None;
        self.change.take()
    }

    /// Checks the latest reply. Returns the node that a replacement would remove next.
    pub(super) fn follow(&mut self, cluster: &mut Cluster<'_, AnyLedger>) -> Option<NodeId> {
        let Reply::Change(Ok(rest)) = cluster.reply(self.asked.take()?)? else {
            return None;
        };
        let replaced = self.replaces.take_if(|_| rest.only_removes());
        if rest.is_done() || replaced.is_some() {
            self.voters = self.next_voters();
            self.finished += 1;
            match self.change.take() {
                Some(Change::AddLearner(id)) => self.learners.push(id),
                Some(Change::Remove(id)) => self.removed.push(id),
                _ => {}
            }
            self.learners
                .retain(|id| !self.voters.contains(id) && !self.removed.contains(id));
        }
        self.rest = Some(rest).filter(|plan| !plan.is_done());
        replaced
    }

    /// Lets this node take the next step of the pending change.
    pub(super) fn ask(&mut self, cluster: &mut Cluster<'_, AnyLedger>, node: NodeId) {
        let Some(change) = self.change else {
            return;
        };
        let plan = match (self.rest.clone(), change, self.replaces) {
            (Some(rest), Change::Remove(_), _) | (Some(rest), _, Some(_)) => rest,
            (Some(rest), Change::Promote(_), _) if !rest.only_removes() => rest,
            (_, Change::Add(new), Some(old)) => {
                ChangePlan::replace(old, new, cluster.address_of(new))
            }
            _ => change.plan(cluster),
        };
        self.asked = Some(cluster.admin(node, Admin::Change(plan)));
    }

    /// Starts a node, often with a corrected list of peers.
    pub(super) fn start(
        &self,
        cluster: &mut Cluster<'_, AnyLedger>,
        dice: &mut Dice,
        node: NodeId,
    ) {
        if cluster.view(node).is_some() {
            return;
        }
        let start = cluster.settings_mut(node).start;
        if start == Start::Join
            || start != Start::Auto && !self.removed.contains(&node) && dice.one_in(2)
        {
            let peers = self.voters.iter().filter(|id| **id != node);
            let peers = peers.map(|id| (*id, cluster.address_of(*id))).collect();
            cluster.settings_mut(node).peers = peers;
        }
        cluster.start(node);
    }
}

impl Run<'_> {
    pub(super) fn request_change(&mut self, node: NodeId) {
        // The operator interrupts a replacement whose removal has become too risky.
        match self.operator.follow(&mut self.cluster) {
            Some(old) if self.may_begin_change(Step::RemoveMember(old)) => {
                self.operator.change = Some(Change::Remove(old))
            }
            Some(_) => _ = self.operator.cancel_change(),
            None => {}
        }
        self.operator.ask(&mut self.cluster, node);
    }
}

fn is_minority(nodes: &[NodeId], voters: &[NodeId]) -> bool {
    2 * voters.iter().filter(|id| nodes.contains(id)).count() < voters.len()
}
