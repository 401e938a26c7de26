//! Ends the leadership of a member whose state [differs](crate::member::context::standing) from the majority's.
//!
//! It has either learned that while it led, or was elected because no other voter could be, for example with the longest log.

use std::time::Duration;

use raft_core::NodeId;
use tracing::warn;

use super::contacts::Contacts;
use super::slow::Fitness;
use crate::member::context::Context;
use crate::member::markers::Marker;

/// A successor that reaches this leader may still be unable to win, and each attempt interrupts the writes. So the pause after a transfer
/// doubles from this many election timeouts, until another member has led.
const FIRST_PAUSE_TIMEOUTS: u32 = 4;
const MAX_DOUBLINGS: u32 = 6;

#[derive(Debug, Default)]
pub(super) struct DifferingLeader {
    attempts: u32,
    next_attempt: Duration,
}

impl DifferingLeader {
    /// Called once per election timeout. Returns the equal voter that should take over from this member, if it leads.
    pub(super) fn successor(
        &mut self,
        cx: &Context,
        fitness: &impl Fitness,
        contacts: &Contacts,
    ) -> Option<NodeId> {
        if cx.known_leader().is_some_and(|id| id != cx.id) {
            *self = DifferingLeader::default();
        }
        if !cx.should_not_lead(cx.id) || cx.now < self.next_attempt {
            return None;
        }
        let rank = |id| {
            let progress = cx.progress(id).filter(|it| it.can_campaign)?;
            let is_fit = fitness.has_space(id) && fitness.is_caught_up(cx, id)?;
            // In an idle cluster, a dead voter may also have the whole log.
            is_fit.then_some((progress.matched, contacts.get(id)?.heard, id))
        };
        let (.., id) = cx.trusted_voters().filter_map(rank).max()?;
        Some(id)
    }

    pub(super) fn transfer_began(&mut self, cx: &Context, to: NodeId) {
        let pause = FIRST_PAUSE_TIMEOUTS << self.attempts;
        self.next_attempt = cx.now + pause * cx.election_timeout();
        self.attempts = MAX_DOUBLINGS.min(self.attempts + 1);
        cx.mark(Marker::DifferingLeaderTransfers);
        warn!(event = "differing_leader", node = cx.id.0, to = to.0);
    }
}
