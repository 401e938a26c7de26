//! Replaces a leader whose exports hang or keep failing while a member waits for one. A follower accepts snapshots only from its leader.
//!
//! The successor may be no better, or the exports may only be slow to begin. So the leadership moves through all voters in turn, and a
//! member that has transferred it waits twice as long each time. In the end, one of them stays long enough to finish.

use std::time::Duration;

use raft_core::{NodeId, SendMode};
use tracing::warn;

use super::Exports;
use crate::member::context::Context;
use crate::member::leadership::LeadershipState;
use crate::member::markers::Marker;
use crate::member::space::Space;

/// The bounds of the wait before a member's second and later transfers.
const MIN_PATIENCE: Duration = Duration::from_secs(10);
const MAX_PATIENCE: Duration = Duration::from_secs(24 * 3_600);

#[derive(Default)]
pub(super) struct Blocked {
    /// For how long this leader has been unable to serve a member.
    lasted: Duration,
    patience: Duration,
}

impl Blocked {
    /// Called once per election timeout.
    pub(super) fn tick(&mut self, cx: &Context, is_blocked: bool) {
        self.lasted = match is_blocked && cx.leads() {
            true => self.lasted + cx.election_timeout(),
            false => Duration::ZERO,
        };
    }
}

/// The next voter after this one that keeps up with the log.
fn successor(cx: &Context, space: &Space) -> Option<NodeId> {
    let is_fit = |id: &NodeId| {
        let progress = cx.progress(*id);
        let keeps_up = progress.is_some_and(|it| it.can_campaign && it.mode == SendMode::Stream);
        *id != cx.id && keeps_up && cx.is_in_touch(*id) && !space.peers.is_full(*id)
    };
    let voters = cx.state().membership().voters().filter(is_fit);
    voters.min_by_key(|id| (*id < cx.id, *id))
}

impl Exports {
    pub(crate) fn transfer_leadership_if_blocked(
        &mut self,
        cx: &mut Context,
        leadership: &mut LeadershipState,
        space: &Space,
    ) {
        let Blocked { lasted, patience } = self.blocked;
        if lasted > patience
            && !cx.settings.keep_slow_leader
            && let Some(to) = successor(cx, space)
            && leadership.transfer(cx, Some(to)).is_ok()
        {
            cx.mark(Marker::BlockedExporterTransfers);
            self.blocked = Blocked {
                lasted: Duration::ZERO,
                patience: (2 * patience).clamp(MIN_PATIENCE, MAX_PATIENCE),
            };
            let reason = "it cannot export its database, and another member waits for that";
            warn!(event = "slow_leader", node = cx.id.0, to = to.0, reason);
        }
    }
}
