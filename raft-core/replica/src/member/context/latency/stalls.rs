//! Tells a follower's disk that stutters from one that has had a hiccup.
//!
//! A disk that stalls for most of each second completes hundreds of fast syncs for each slow one,
//! so the latest few [samples](super::samples) rarely show it. Stalls are therefore weighed by
//! their time. A single one never counts, and the others count only briefly, so that a disk that
//! has recovered is soon trusted again.

use std::time::Duration;

use crate::member::times;

/// A stall is remembered for this many times its length. That covers a disk that stalls for a
/// fifth of the time, whereas a leader gives way only at two thirds. So the leadership does not
/// move back and forth near either threshold.
const MEMORY_FACTOR: u32 = 4;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stalls {
    /// A stall that begins before this time is a repetition.
    remembered_until: Duration,
    recurring_until: Duration,
}

impl Stalls {
    /// A stall of this length has just ended. Even a hang is remembered no longer than a preferred
    /// voter must respond steadily after it.
    pub(super) fn add(&mut self, now: Duration, length: Duration, election_timeout: Duration) {
        let limit = times::PREFERRED_TIMEOUTS * election_timeout;
        let until = now + (MEMORY_FACTOR * length).min(limit);
        if now.saturating_sub(length) < self.remembered_until {
            self.recurring_until = self.recurring_until.max(until);
        }
        self.remembered_until = self.remembered_until.max(until);
    }

    pub(super) fn are_recurring(&self, now: Duration) -> bool {
        now < self.recurring_until
    }
}
