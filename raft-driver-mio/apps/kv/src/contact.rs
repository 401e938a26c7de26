//! Detects that a member is partitioned from the cluster.
//!
//! A partitioned member receives no changes, but neither does a member of an idle cluster. A
//! periodic linearizable read distinguishes the two, so that a client that waits for changes does
//! not wait on a partitioned member forever.

use std::time::Duration;

use raft_replica::Refusal;

/// Clients are guaranteed an error within 30 seconds. The remaining 5 seconds allow for the
/// intervals between the driver's calls.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(25);

/// Tracks whether a member still receives all changes. A driver polls it once a second while any
/// client [needs contact](super::Connection::needs_contact). All times come from one monotonic
/// clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Contact {
    asked: Option<Duration>,
    refusal: Option<Refusal>,
}

impl Contact {
    /// Returns whether to start a read, as for [`Next::Read`](super::Next::Read). Pass its outcome
    /// to [`answer`](Contact::answer).
    pub fn ask(&mut self, now: Duration) -> bool {
        let is_new = self.asked.is_none();
        self.asked.get_or_insert(now);
        is_new
    }

    /// Reports the outcome of the read: the member has caught up, or has failed to.
    pub fn answer(&mut self, outcome: Result<(), Refusal>) {
        self.asked = None;
        self.refusal = outcome.err();
    }

    /// Returns the reason to [cut off](super::Connection::cut_off) the clients, if contact has been
    /// lost.
    pub fn lost(&self, now: Duration) -> Option<Refusal> {
        let is_late = self
            .asked
            .is_some_and(|asked| now >= asked + CONTACT_TIMEOUT);
        self.refusal.or(is_late.then_some(Refusal::NoLeader))
    }
}
