//! Rate limits.

use std::time::Duration;

/// A fixed-window rate limiter. It holds the start of the current window and the number of events
/// in it.
#[derive(Debug, Default)]
pub(crate) struct RateLimit(Option<(Duration, u32)>);

impl RateLimit {
    /// Counts an event. Returns false if the current window already had `max` events.
    pub(crate) fn allows(&mut self, max: u32, period: Duration, now: Duration) -> bool {
        let (start, count) = match self.0 {
            Some((start, count)) if now.saturating_sub(start) < period => (start, count),
            Some(_) | None => (now, 0),
        };
        self.0 = Some((start, count.saturating_add(1)));
        count < max
    }
}
