//! What is known about the state of each member, for the rules that keep a differing state from spreading.
//!
//! A follower takes snapshots only from its leader. If a differing member led, each node that heals would copy its state, until the last
//! correct copy was the one that differs. So a member of the *minority* leaves the leadership to the other voters.
//!
//! This member knows the results of the comparisons that it has seen. In addition, each peer states its own standing in its handshakes,
//! because only the peer knows whose snapshot it has received.

use raft_core::NodeId;

use super::Context;
use crate::member::wire::handshake::Standing;

impl Context {
    pub(crate) fn standing(&self, id: NodeId) -> Standing {
        if self.differences.minority.contains(&id) {
            return Standing::Minority;
        }
        let found = match self.differences.differing.contains(&id) {
            true => Standing::Differs,
            false => Standing::Clear,
        };
        let process = self
            .handshakes
            .get(&id)
            .and_then(|it| it.0.process.as_ref());
        let stated = process.map(|it| it.findings.standing);
        stated
            .filter(|it| *it > found && !self.is_excluded(id))
            .unwrap_or(found)
    }

    /// The voters that may still have the majority's state. If none is left, there is nothing to protect, and no rule applies.
    pub(crate) fn trusted_voters(&self) -> impl Iterator<Item = NodeId> {
        let voters = self.state().membership().voters();
        voters.filter(|id| self.standing(*id) != Standing::Minority && !self.is_excluded(*id))
    }

    /// Whether a member leads only if no other voter can.
    pub(crate) fn should_not_lead(&self, id: NodeId) -> bool {
        self.standing(id) == Standing::Minority && self.trusted_voters().next().is_some()
    }
}
