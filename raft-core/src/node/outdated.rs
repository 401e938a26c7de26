//! Quiets a removed node that no leader can tell of its removal, because it does not know the
//! leader or has a higher term.
//!
//! Such a node would ask for pre-votes many times a second, forever. So a member that it asks names
//! a committed entry that it lacks. No node can win an election without every committed entry, so
//! its silence cannot keep the cluster from electing a leader. Mere refusals would prove nothing:
//! the node may be the only one that can win later.

use super::packet::Body;
use super::{Node, Time};
use crate::message::RequestPreVote;
use crate::role::RoleKind;
use crate::types::{LogPosition, NodeId};

/// The node keeps asking for this many election timeouts, so that a leader that it can reach still
/// tells it of its removal.
const PATIENT_ATTEMPTS: u32 = 4;

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Outdated {
    /// How often the node has become a pre-candidate since it last had another role.
    attempts: u32,
    /// The latest committed entry that a member has named.
    committed: LogPosition,
}

impl Outdated {
    pub(super) fn on_transition(&mut self, role: RoleKind) {
        if role == RoleKind::PreCandidate {
            self.attempts = self.attempts.saturating_add(1);
        } else {
            *self = Outdated::default();
        }
    }

    pub(super) fn on_committed(&mut self, position: LogPosition) {
        self.committed = position;
    }

    pub(super) fn silences(&self, request: &RequestPreVote) -> bool {
        self.attempts > PATIENT_ATTEMPTS && request.last_log < self.committed
    }
}

impl<T, I: Time> Node<T, I> {
    pub(super) fn tell_if_outdated(&mut self, from: NodeId, request: &RequestPreVote) {
        if request.last_log < self.applied && self.state().membership().slot_of(from).is_none() {
            self.send(from, Body::Committed(self.applied));
        }
    }
}
