//! Read replicas, which must never vote unless the operator promotes them.
//!
//! The other checks treat a read replica like any member: it must catch up, respond, heal and
//! become ready. It is never part of the majority that they rely on, so any number of read replicas
//! may have lasting faults while the voters must make progress.

use std::collections::BTreeMap;

use raft_core::{LogIndex, NodeId};

use super::operator::Change;
use super::run::Run;
use crate::cluster::{Failure, Promise};

/// The nodes that have ever been added as read replicas, each with the commit index at that time.
/// It may have voted before that entry.
pub(super) type LearnersSince = BTreeMap<NodeId, LogIndex>;

impl Run<'_> {
    pub(super) fn add_learner(&mut self) {
        self.operator
            .add(&mut self.cluster, &mut self.dice, Change::AddLearner);
        if let Some(Change::AddLearner(id)) = self.operator.change {
            self.learners_since
                .insert(id, self.cluster.agreement.commit());
        }
    }

    /// Whether the pending change needs a response from this node.
    pub(super) fn change_needs(&self, node: NodeId) -> bool {
        match self.operator.change {
            // The first read replica waits until every member has shown its release.
            Some(Change::AddLearner(_)) => self.operator.learners.is_empty(),
            change => change == Some(Change::Promote(node)),
        }
    }

    pub(super) fn check_learners(&self, node: NodeId) -> Result<(), Failure> {
        let Some(state) = self
            .cluster
            .member(node)
            .map(|running| running.member().state())
        else {
            return Ok(());
        };
        let members = state.membership();
        let operator = &self.operator;
        let must_not_vote = |id: &NodeId| match operator.change {
            Some(Change::AddLearner(added)) if added == *id => true,
            change => operator.learners.contains(id) && change != Some(Change::Promote(*id)),
        };
        let is_current = |id: &NodeId| {
            self.learners_since[id] < members.since() && members.since() <= state.commit()
        };
        match members.voters().filter(must_not_vote).find(is_current) {
            Some(id) => {
                let text = format!("the read replica {id} is a voter on node {node}");
                Err(self.cluster.broken(Promise::StaysLearner, text))
            }
            None => Ok(()),
        }
    }
}
