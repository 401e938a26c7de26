//! Quiets a removed node that no leader can tell of its removal, because it does not know the leader or has a higher term.
//!
//! Such a node would ask for pre-votes many times a second, forever. It cannot be sure that it was removed, so it only asks less often once
//! the others have kept rejecting it. A node that gets no responses at all keeps asking, so that a cluster recovers quickly from a partition.

use crate::message::{RequestPreVote, RequestPreVoteResponse};
use crate::role::RoleKind;
use crate::types::LogPosition;

/// A rejection silences a node that has made this many attempts in a row. Each takes one or two election timeouts.
const PATIENT_ATTEMPTS: u32 = 8;

/// It then skips this many attempts.
const SILENT_ATTEMPTS: u32 = 64;

#[derive(Default)]
pub(super) struct Rejections {
    /// How often the node has become a pre-candidate since it last had another role.
    attempts: u32,
    /// The attempt with which it asks again.
    silent_until: u32,
}

impl Rejections {
    pub(super) fn on_transition(&mut self, role: RoleKind) {
        if role == RoleKind::PreCandidate {
            self.attempts = self.attempts.saturating_add(1);
        } else {
            *self = Rejections::default();
        }
    }

    pub(super) fn on_response(&mut self, response: &RequestPreVoteResponse) {
        if !response.vote_granted && self.attempts >= PATIENT_ATTEMPTS {
            self.silent_until = self.attempts.saturating_add(SILENT_ATTEMPTS);
        }
    }

    /// This node refuses a rival with an older log, so it may be the only one that can win.
    pub(super) fn on_rival(&mut self, request: &RequestPreVote, own_log: LogPosition) {
        if request.last_log < own_log {
            self.silent_until = 0;
        }
    }

    pub(super) fn silence_pre_votes(&self) -> bool {
        self.attempts < self.silent_until
    }
}
