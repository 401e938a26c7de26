//! A simulated operator who starts nodes and changes the membership, one change at a time.

use raft_core::NodeId;
use raft_replica::member::{Admin, MemberChange, Reply, Start, Step, Token};

use super::dice::Dice;
use crate::cluster::any_ledger::AnyLedger;
use crate::cluster::{Cluster, address};

pub(super) struct Operator {
    /// The voters before the pending change.
    pub(super) voters: Vec<NodeId>,
    pub(super) change: Option<MemberChange>,
    /// The removed nodes that may not know it yet.
    pub(super) removed: Vec<NodeId>,
    pub(super) finished: u64,
    pub(super) spares: Vec<NodeId>,
    asked: Option<Token>,
}

impl Operator {
    pub(super) fn new(cluster: &Cluster<'_, AnyLedger>) -> Self {
        let (voters, spares) = cluster
            .node_ids()
            .take(cluster.setup.founders + cluster.setup.spares)
            .partition(|id| cluster.view(*id).is_some());
        Operator {
            voters,
            change: None,
            removed: Vec::new(),
            finished: 0,
            spares,
            asked: None,
        }
    }

    /// The voters, and a node that is being added.
    pub(super) fn members(&self) -> Vec<NodeId> {
        let mut members = self.voters.clone();
        if let Some(MemberChange::Add(id, _)) = self.change {
            members.push(id);
        }
        members
    }

    fn next_voters(&self) -> Vec<NodeId> {
        let mut voters = self.members();
        voters.retain(|id| self.change != Some(MemberChange::Remove(*id)));
        voters
    }

    /// Whether the others are a majority, before and after the pending change.
    pub(super) fn can_spare(&self, faulty: &[NodeId]) -> bool {
        is_minority(faulty, &self.voters) && is_minority(faulty, &self.next_voters())
    }

    /// Whether a majority without the `faulty` nodes remains.
    pub(super) fn can_remove(&self, node: NodeId, faulty: &[NodeId]) -> bool {
        let mut rest = self.voters.clone();
        rest.retain(|id| *id != node);
        self.voters.contains(&node) && self.can_spare(faulty) && is_minority(faulty, &rest)
    }

    pub(super) fn add(&mut self, cluster: &mut Cluster<'_, AnyLedger>, dice: &mut Dice) {
        if let Some(id) = self.spares.pop() {
            self.change = Some(MemberChange::Add(id, address(id)));
            self.start(cluster, dice, id);
        }
    }

    pub(super) fn remove(&mut self, node: NodeId) {
        self.change = Some(MemberChange::Remove(node));
    }

    pub(super) fn cancel_change(&mut self) -> Option<MemberChange> {
        self.asked = None;
        self.change.take()
    }

    /// Checks the latest reply, and retries the pending change at this node.
    pub(super) fn ask(&mut self, cluster: &mut Cluster<'_, AnyLedger>, node: NodeId) {
        if self.asked.and_then(|token| cluster.reply(token)) == Some(Reply::Step(Step::Done)) {
            self.voters = self.next_voters();
            self.finished += 1;
            if let Some(MemberChange::Remove(id)) = self.change.take() {
                self.removed.push(id);
            }
        }
        self.asked = self
            .change
            .clone()
            .map(|change| cluster.admin(node, Admin::ChangeMembers(change)));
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
        let settings = cluster.settings_mut(node);
        if settings.start == Start::Join
            || settings.start != Start::Auto && !self.removed.contains(&node) && dice.one_in(2)
        {
            let peers = self.voters.iter().filter(|id| **id != node);
            settings.peers = peers.map(|id| (*id, address(*id))).collect();
        }
        cluster.start(node);
    }
}

fn is_minority(nodes: &[NodeId], voters: &[NodeId]) -> bool {
    2 * voters.iter().filter(|id| nodes.contains(id)).count() < voters.len()
}
