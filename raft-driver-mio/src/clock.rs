//! The clock for timers and leases. Where the operating system supports it, the clock keeps running
//! while the machine is suspended, so that a lease expires during a suspend.

use std::ops::Add;
use std::time::Duration;

/// A reading of this machine's monotonic clock, which includes time spent suspended. It is
/// independent of the time of day, and readings from different processes on one machine are
/// comparable, except on Windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(Duration);

impl Instant {
    /// Reads the clock.
    pub fn now() -> Instant {
        Instant(crate::system::now())
    }

    /// Reconstructs an instant from its [`since_start`](Instant::since_start), for example in
    /// another process.
    pub fn at(since_start: Duration) -> Instant {
        Instant(since_start)
    }

    /// The time since the clock's origin, which is roughly when the machine booted. On Windows, it
    /// is the first reading in this process.
    pub fn since_start(self) -> Duration {
        self.0
    }

    /// The time from `earlier` to this instant; zero if `earlier` is later.
    pub fn saturating_duration_since(self, earlier: Instant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// The current time, in the form that the member and the endpoint expect.
pub(crate) fn now() -> Duration {
    Instant::now().since_start()
}

impl Add<Duration> for Instant {
    type Output = Instant;

    /// Saturates on overflow.
    fn add(self, after: Duration) -> Instant {
        Instant(self.0.saturating_add(after))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_does_not_run_backwards() {
        let first = Instant::now();
        let second = Instant::now();
        assert!(second >= first);
        assert_eq!(
            first.saturating_duration_since(first + Duration::from_secs(1)),
            Duration::ZERO
        );
    }

    #[test]
    fn an_instant_never_overflows() {
        let last = Instant::now() + Duration::MAX;
        assert_eq!(last + Duration::from_secs(1), last);
    }
}
