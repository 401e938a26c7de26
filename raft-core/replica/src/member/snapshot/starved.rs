//! Reports a follower that cannot catch up because the leader's disk is too small.
//!
//! A transfer needs its snapshot and all entries that are written meanwhile. If those do not fit,
//! writes win: [`retention`](super::retention) deletes the entries, and the follower starts over.
//! That may repeat for as long as the load lasts.
//!
//! If writes take the fraction f of the follower's link, the policy implies that the disk must hold
//! the state 2 + 4f / (1 − f) times, plus the reserve. That is an estimate, so prefer the
//! reference's sizing rule, which has been tested.

use raft_core::NodeId;
use raft_core::state::SendMode;
use tracing::warn;

use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::markers::Marker;
use crate::member::node_map::NodeMap;
use crate::member::wire::cause::Cause;

/// The first attempt may have begun with an old snapshot, so only a second loss shows that the
/// space does not suffice.
const LOSSES_BEFORE_REPORT: u32 = 2;

#[derive(Default)]
pub(crate) struct Starved {
    /// How often each follower has lost the entries that it needed, since it last had all.
    losses: NodeMap<u32>,
}

impl Starved {
    pub(super) fn check(&self, cx: &Context) -> Result<(), Violation> {
        ensure(
            self.losses
                .keys()
                .all(|id| self.cause(*id).is_none() || cx.peer(*id).progress().is_some()),
            "only its leader reports a starved follower",
        )
    }

    /// Entries that this follower needs were deleted for lack of space.
    pub(super) fn entries_lost(&mut self, cx: &Context, follower: NodeId) {
        let losses = self.losses.get_or_default(follower);
        *losses = losses.saturating_add(1);
        if *losses == LOSSES_BEFORE_REPORT {
            cx.mark(Marker::FollowerStarved);
            let node = cx.id.0;
            let peer = follower.0;
            let cause = Cause::LeaderDiskTooSmall;
            warn!(event = "disk_too_small", node, peer, %cause, remedy = cause.remedy());
        }
    }

    /// Forgets the followers that have caught up or are gone, and all if this member does not lead.
    pub(super) fn poll(&mut self, cx: &Context) {
        self.losses.retain(|id, _| {
            let progress = cx
                .peer(*id)
                .progress()
                .filter(|_| cx.peer(*id).is_in_touch());
            progress.is_some_and(|progress| {
                progress.mode != SendMode::Stream || progress.matched < cx.state().commit()
            })
        });
    }

    pub(crate) fn cause(&self, follower: NodeId) -> Option<Cause> {
        let losses = self.losses.get(&follower)?;
        (*losses >= LOSSES_BEFORE_REPORT).then_some(Cause::LeaderDiskTooSmall)
    }
}
