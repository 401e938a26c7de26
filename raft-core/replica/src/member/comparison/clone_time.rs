//! Measures how long a clone of the state delays commands, so that a leader skips a comparison that
//! nobody has asked for.
//!
//! All members clone their states at the same entry, so a slow clone stops the whole cluster. A
//! leader that has no current measurement therefore first clones its own state alone, which costs
//! no more than the beginning of a snapshot.

use std::time::Duration;

use crate::member::times;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cost {
    Unknown,
    Low,
    High(Duration),
}

#[derive(Default)]
pub(crate) struct CloneTime {
    running: Option<Running>,
    /// When the latest clone ended, and how long it took.
    latest: Option<(Duration, Duration)>,
}

/// The job may wait behind a backlog of entries, which must not count. So this is the longest time
/// in which the state machine finished no job. The time since the previous job would not do,
/// because a driver may report both together.
struct Running {
    progressed: Duration,
    longest_gap: Duration,
}

impl CloneTime {
    pub(super) fn begin(&mut self, now: Duration) {
        self.running.get_or_insert(Running {
            progressed: now,
            longest_gap: Duration::ZERO,
        });
    }

    pub(crate) fn entries_applied(&mut self, now: Duration) {
        if let Some(running) = &mut self.running {
            running.longest_gap = running
                .longest_gap
                .max(now.saturating_sub(running.progressed));
            running.progressed = now;
        }
    }

    pub(super) fn end(&mut self, now: Duration) {
        self.entries_applied(now);
        self.latest = self
            .running
            .take()
            .map(|running| (now, running.longest_gap))
            .or(self.latest);
    }

    pub(super) fn cost(&self, now: Duration) -> Cost {
        let Some((at, took)) = self.latest else {
            return Cost::Unknown;
        };
        let (cost, lifetime) = if took < times::SLOW_CLONE {
            (Cost::Low, times::FAST_CLONE_LIFETIME)
        } else {
            (
                Cost::High(took),
                took.saturating_mul(times::SLOW_CLONE_FACTOR),
            )
        };
        if now.saturating_sub(at) < lifetime {
            cost
        } else {
            Cost::Unknown
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cost_of_clone(earlier_jobs: &[u64], end: u64) -> Cost {
        let mut time = CloneTime::default();
        let ms = Duration::from_millis;
        time.begin(ms(0));
        earlier_jobs
            .iter()
            .for_each(|at| time.entries_applied(ms(*at)));
        time.end(ms(end));
        time.cost(ms(end))
    }

    #[test]
    fn a_hiccup_does_not_end_the_comparisons_for_good() {
        let mut time = CloneTime::default();
        let seconds = Duration::from_secs;
        time.begin(seconds(0));
        time.end(seconds(1));
        assert_eq!(time.cost(seconds(10_000)), Cost::High(seconds(1)));
        assert_eq!(time.cost(seconds(10_001)), Cost::Unknown);
    }

    #[test]
    fn a_backlog_does_not_count_and_a_late_report_hides_nothing() {
        assert_eq!(cost_of_clone(&[150, 300, 450], 500), Cost::Low);
        assert_eq!(
            cost_of_clone(&[500], 500),
            Cost::High(Duration::from_millis(500))
        );
    }
}
