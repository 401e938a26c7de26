//! Keeps a data directory that was copied file by file out of elections, until it is known to be
//! current.
//!
//! After an ordinary [restart](super::restart), a voter waits only briefly for the handshakes that
//! would show an old copy, because a voter may be down for good. But if the [birth
//! time](crate::files::disk_record) of its files proves that they were copied, they may be a
//! backup, and the silent voter may be the only one that has the later writes. So such a member
//! neither votes nor campaigns until
//!
//! - it has a handshake from every other voter, none of which has [seen a later
//!   disk](super::rollback);
//! - it has caught up with a leader: it has applied a read index that it has asked for itself, and
//!   so has every entry that was committed when it started; or
//! - the operator declares that the copy is current.
//!
//! The disk record stores the wait and its end, so a restart changes neither.

use raft_core::{Message, NodeId};
use tracing::info;

use super::Admission;
use super::rules::may_belong_to;
use crate::member::context::Context;

impl Admission {
    /// Whether this member stays out of elections because its directory is a copy.
    pub(crate) fn is_waiting_copy(&self) -> bool {
        self.rollback.is_copy() && self.disk_identity.is_admitted()
    }

    /// A voter that such a member has yet to hear. Neither an empty disk nor a directory of another
    /// cluster counts, because the right one may return, as after a failed mount.
    pub(super) fn awaited_voter(&self, cx: &Context) -> Option<NodeId> {
        let is_heard = |id: &NodeId| {
            let theirs = cx
                .handshakes
                .get(id)
                .map(|(handshake, _)| &handshake.disk_identity);
            theirs.is_some_and(|identity| {
                identity.is_admitted() && may_belong_to(identity, &self.disk_identity)
            })
        };
        let mut voters = cx.state().membership().voters();
        voters.find(|id| *id != cx.id && !is_heard(id))
    }

    /// Ends the wait if the peers have shown that the copy is current. A node without a log does
    /// not know the voters yet.
    pub(crate) fn check_copy(&mut self, cx: &Context, is_caught_up: impl FnOnce() -> bool) {
        if !self.is_waiting_copy() || cx.is_joining() {
            return;
        }
        if self.awaited_voter(cx).is_none() {
            self.accept_copy(cx, "it has heard from every voter");
        } else if is_caught_up() {
            self.accept_copy(cx, "it has caught up with a leader");
        }
    }

    pub(crate) fn confirm_copy(&mut self, cx: &Context) {
        if self.is_waiting_copy() {
            self.accept_copy(cx, "the operator has confirmed it");
        }
    }

    fn accept_copy(&mut self, cx: &Context, reason: &str) {
        info!(event = "copy_accepted", node = cx.id.0, reason);
        self.rollback.copy_is_current();
        self.wake();
    }

    /// Whether a message is dropped because of this wait, or that of a restart. A copy does not
    /// even help with a leadership transfer, because it may have forgotten a vote in that term.
    pub(crate) fn holds_back(&mut self, cx: &Context, message: &Message) -> bool {
        let is_election = matches!(
            message,
            Message::RequestPreVote(_) | Message::RequestVote(_) | Message::TimeoutNow(_)
        );
        is_election && self.is_waiting_copy() || self.restart.holds_back(cx, message)
    }
}
