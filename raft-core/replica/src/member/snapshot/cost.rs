//! How long a snapshot or an export takes, and therefore how long a member pauses before one that
//! may be useless.
//!
//! An attempt that has waited for a hanging disk says nothing about the next one. If it set the
//! pause, a hang of a minute would keep a full follower waiting for ten more. So the cost is the
//! shorter of the latest two attempts, and the first one counts as free.

use crate::member::times;
use std::time::Duration;

#[derive(Default)]
pub(super) struct Cost {
    latest: Duration,
    earlier: Duration,
}

impl Cost {
    pub(super) fn record(&mut self, took: Duration) {
        self.earlier = std::mem::replace(&mut self.latest, took);
    }

    pub(super) fn usual(&self) -> Duration {
        self.latest.min(self.earlier)
    }

    /// The pause before an attempt that is unlikely to help.
    pub(super) fn speculative_pause(&self) -> Duration {
        times::SPECULATIVE_PAUSE.max(times::COST_FACTOR * self.usual())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_slow_attempts_in_a_row_prolong_the_pause() {
        let mut cost = Cost::default();
        for (took, pause) in [(60, 3), (0, 3), (60, 3), (20, 200), (30, 200), (1, 10)] {
            cost.record(Duration::from_secs(took));
            assert_eq!(cost.speculative_pause(), Duration::from_secs(pause));
        }
    }
}
