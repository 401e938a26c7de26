//! The clock of a simulated machine, which can drift, jump forward and stop.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::time::{LocalTime, Time};

/// The rate of a clock in millionths: 1,010,000 is 1 % fast, 0 is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClockRate(u32);

impl ClockRate {
    /// The rate of an accurate clock.
    pub const TRUE: ClockRate = ClockRate(1_000_000);
    /// The rate of a stopped clock.
    pub const STOPPED: ClockRate = ClockRate(0);

    /// A rate in millionths.
    pub const fn millionths(millionths: u32) -> Self {
        ClockRate(millionths)
    }

    /// The rate in millionths.
    pub const fn as_millionths(self) -> u32 {
        self.0
    }

    /// Whether the drift is at most 1 %, which is what leases tolerate.
    pub const fn is_within_lease_drift(self) -> bool {
        self.0 >= 990_000 && self.0 <= 1_010_000
    }
}

/// A clock, with its reading at the last change of its rate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    rate: ClockRate,
    changed: Time,
    shown: LocalTime,
}

impl Clock {
    /// An accurate clock that reads `shown` at time 0.
    pub(crate) fn new(shown: LocalTime) -> Self {
        Clock {
            rate: ClockRate::TRUE,
            changed: Time::default(),
            shown,
        }
    }

    /// Reads the clock.
    #[inline]
    pub(crate) fn read(&self, now: Time) -> LocalTime {
        let passed = now.as_nanos() - self.changed.as_nanos();
        let shown = if self.rate == ClockRate::TRUE {
            passed
        } else {
            (u128::from(passed) * u128::from(self.rate.0) / 1_000_000) as u64
        };
        LocalTime::from_nanos(self.shown.as_nanos().saturating_add(shown))
    }

    /// The first moment at which the clock shows `deadline` or more. `None` if a stopped clock
    /// never does.
    #[inline]
    pub(crate) fn when_it_shows(&self, deadline: LocalTime) -> Option<Time> {
        let wait = u128::from(deadline.as_nanos().saturating_sub(self.shown.as_nanos()));
        let passed = match self.rate {
            _ if wait == 0 => 0,
            ClockRate::TRUE => wait,
            ClockRate::STOPPED => return None,
            ClockRate(rate) => (wait * 1_000_000).div_ceil(u128::from(rate)),
        };
        let passed = u64::try_from(passed).unwrap_or(u64::MAX);
        Some(self.changed + Duration::from_nanos(passed))
    }

    pub(crate) fn leap(&mut self, by: Duration, now: Time) {
        self.set_rate(self.rate, now);
        self.shown += by;
    }

    pub(crate) fn set_rate(&mut self, rate: ClockRate, now: Time) {
        self.shown = self.read(now);
        self.changed = now;
        self.rate = rate;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(nanos: u64) -> Time {
        Time::from_nanos(nanos)
    }

    fn shows(nanos: u64) -> LocalTime {
        LocalTime::from_nanos(nanos)
    }

    #[test]
    fn a_changed_rate_counts_from_the_change_on() {
        let mut clock = Clock::new(shows(5));
        clock.set_rate(ClockRate::millionths(3_000_000), at(1_000));
        assert_eq!(clock.read(at(1_100)), shows(1_305));
    }

    #[test]
    fn no_deadline_is_early_at_any_rate() {
        for rate in [1, 250_000, 989_999, 1_000_000, 1_000_001, 3_333_333] {
            let mut clock = Clock::new(shows(17));
            clock.set_rate(ClockRate::millionths(rate), at(1_000));
            for deadline in [900, 1_017, 1_018, 2_000, 123_456] {
                let due = clock
                    .when_it_shows(shows(deadline))
                    .expect("the clock runs");
                assert!(clock.read(due) >= shows(deadline), "{rate} {deadline}");
                let before = at(due.as_nanos().max(1_001) - 1);
                assert!(
                    due <= at(1_000) || clock.read(before) < shows(deadline),
                    "{rate} {deadline}"
                );
            }
        }
    }

    #[test]
    fn a_stopped_clock_does_not_change() {
        let mut clock = Clock::new(shows(0));
        clock.set_rate(ClockRate::STOPPED, at(70));
        assert_eq!(clock.read(at(1_000_000)), shows(70));
        assert_eq!(clock.when_it_shows(shows(71)), None);
        assert!(clock.when_it_shows(shows(70)).is_some());
    }
}
