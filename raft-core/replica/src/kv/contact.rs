//! A member that is cut off hears of no changes, and neither does one of a quiet cluster. Only a question tells them apart.

use std::time::Duration;

use crate::Refusal;

/// Clients are promised an error within 30 seconds. The rest is for the pauses between the calls of a driver.
const PATIENCE: Duration = Duration::from_secs(25);

/// Whether a member still learns of all changes. A driver uses it once a second while clients
/// [need the cluster](super::Connection::needs_contact). All times are those of one monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Contact {
    asked: Option<Duration>,
    refusal: Option<Refusal>,
}

impl Contact {
    /// Whether to begin a read as for [`Next::Read`](super::Next::Read). Its outcome is the [answer](Contact::answer).
    pub fn ask(&mut self, now: Duration) -> bool {
        let is_new = self.asked.is_none();
        self.asked.get_or_insert(now);
        is_new
    }

    /// The member has caught up, or cannot.
    pub fn answer(&mut self, outcome: Result<(), Refusal>) {
        (self.asked, self.refusal) = (None, outcome.err());
    }

    /// The reason to [cut off](super::Connection::cut_off) the clients, if there is one.
    pub fn lost(&self, now: Duration) -> Option<Refusal> {
        let is_late = self.asked.is_some_and(|asked| now >= asked + PATIENCE);
        self.refusal.or(is_late.then_some(Refusal::NoLeader))
    }
}
