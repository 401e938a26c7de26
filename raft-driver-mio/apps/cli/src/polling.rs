//! Paces a wait for something that sends no notification, such as the progress of the log or the
//! exit of a child.

use std::time::{Duration, Instant};

/// A pause is this fraction of the time waited so far, so a result is noticed at most that much
/// later.
const FRACTION: u32 = 8;
const MIN_PAUSE: Duration = Duration::from_micros(500);
/// A long wait costs the node 20 requests per second.
const MAX_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct Polling {
    began: Instant,
}

impl Polling {
    pub(crate) fn begin() -> Polling {
        let began = Instant::now();
        Polling { began }
    }

    /// The time until the next attempt.
    pub(crate) fn pause(&self) -> Duration {
        (self.began.elapsed() / FRACTION).clamp(MIN_PAUSE, MAX_PAUSE)
    }

    pub(crate) fn sleep(&self) {
        std::thread::sleep(self.pause());
    }
}
