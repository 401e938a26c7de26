//! The time of day, which the driver reports now and then. Neither Raft nor the leases depend on
//! it.

use std::time::Duration;

#[derive(Default)]
pub(crate) struct WallClock {
    /// The driver's latest reading, and the monotonic time of that reading.
    reading: Option<(Duration, Duration)>,
    /// Whether it was known in time for the first term.
    pub(crate) was_set_in_term_0: bool,
}

impl WallClock {
    pub(super) fn set(&mut self, unix: Duration, at: Duration) {
        self.reading = Some((unix, at));
    }

    /// The time since the Unix epoch. `None` if the driver does not supply it.
    pub(crate) fn read(&self, now: Duration) -> Option<Duration> {
        let (unix, at) = self.reading?;
        Some(unix.saturating_add(now.saturating_sub(at)))
    }

    pub(crate) fn millis(&self, now: Duration) -> Option<u64> {
        self.read(now)?.as_millis().try_into().ok()
    }
}
