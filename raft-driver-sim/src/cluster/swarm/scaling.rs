//! Automatic scaling: an orchestrator starts and stops spare machines, and tells the cluster
//! nothing.
//!
//! The other checks treat a running extra node like any voter. But the leader may remove it after
//! any fault, so no majority may depend on it: see
//! [`Operator::can_spare`](super::operator::Operator::can_spare).

use raft_core::NodeId;

use super::operator::Change;
use super::run::Run;
use crate::cluster::{Crash, Failure, Promise};

impl Run<'_> {
    pub(super) fn is_extra(&self, node: NodeId) -> bool {
        self.plan.scales
            && node.0 >= self.plan.initial_members as u64
            && !self.learners_since.contains_key(&node)
    }

    /// A stopped node may still hold its place, so the new one may have to wait.
    pub(super) fn may_scale_up(&self, node: NodeId) -> bool {
        let operator = &self.operator;
        self.plan.scales
            && (operator.spares.contains(&node) || operator.gone.contains(&node))
            && operator.voters.len() + 1 < 2 * self.plan.initial_members
    }

    /// Starts a machine with whatever its disk holds.
    pub(super) fn scale_up(&mut self, node: NodeId) {
        self.operator.spares.retain(|id| *id != node);
        self.operator.gone.retain(|id| *id != node);
        self.operator.voters.push(node);
        self.enable_healing(node);
        self.repair(node);
    }

    /// A node that is still a member is only reached at the address that it had.
    pub(super) fn may_scale_up_elsewhere(&self, node: NodeId) -> bool {
        let leader = self.cluster.leader().and_then(|id| self.cluster.member(id));
        let has_left = leader
            .map(|running| running.member())
            .is_some_and(|member| {
                member.is_former_member(node)
                    && member.state().membership().since() <= member.state().commit()
            });
        self.plan.real_transport && !self.plan.has_names && self.may_scale_up(node) && has_left
    }

    /// The operator corrects the peer lists that name the node. The other members must learn its
    /// address from the node itself.
    pub(super) fn scale_up_elsewhere(&mut self, node: NodeId) {
        self.scale_up(node);
        self.move_host(node, u64::MAX);
    }

    /// All extra nodes may go at once, unless the majority also misses a disk or a database.
    pub(super) fn may_scale_down(&self, node: NodeId) -> bool {
        let mut missing = [&self.victims[..], &self.databases.lost].concat();
        let is_complete = missing.is_empty();
        missing.push(node);
        self.is_extra(node)
            && self.operator.voters.contains(&node)
            && self.operator.change != Some(Change::Remove(node))
            && !self.victims.contains(&node)
            && !self.databases.lost.contains(&node)
            && !self.is_majority_at_risk
            && (is_complete || self.operator.can_spare(&missing))
    }

    pub(super) fn scale_down(&mut self, node: NodeId, crash: Crash) -> Result<(), Failure> {
        self.clients.abandon(&mut self.cluster, node)?;
        self.cluster.crash(node, crash);
        // Nothing else repairs a machine that is not a member.
        self.cluster.heal(node);
        self.operator.voters.retain(|id| *id != node);
        self.operator.gone.push(node);
        Ok(())
    }

    /// The extra nodes are never a majority of the voters, except for the survivor of a recovery. A
    /// node that the operator has removed never joins.
    pub(super) fn check_scaling(&self, node: NodeId) -> Result<(), Failure> {
        let member = self.cluster.member(node).filter(|_| self.plan.scales);
        let Some(state) = member.map(|running| running.member().state()) else {
            return Ok(());
        };
        let members = state.membership();
        let extra = members.voters().filter(|id| self.is_extra(*id)).count();
        let has_returned = |(id, since): &&(NodeId, _)| {
            members.slot_of(*id).is_some()
                && *since < members.since()
                && members.since() <= state.commit()
        };
        let is_majority = extra > 1 && 2 * extra > members.voters().count();
        let text = if is_majority || extra >= self.plan.initial_members {
            format!("node {node} has {extra} extra voters")
        } else if let Some((id, _)) = self.operator.banned.iter().find(has_returned) {
            format!("node {id} has joined although the operator has removed it")
        } else {
            return Ok(());
        };
        Err(self.cluster.broken(Promise::ChangesMembers, text))
    }
}
