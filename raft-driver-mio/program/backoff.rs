//! Exponential backoff before a child process or hook is restarted.

use std::time::{Duration, Instant};

/// The initial delay, which doubles after each failure.
const INITIAL_DELAY: Duration = Duration::from_secs(1);
/// The maximum delay. A run that lasts this long resets the backoff.
const MAX_DELAY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Backoff {
    last: Option<Duration>,
    until: Option<Instant>,
}

impl Backoff {
    /// Starts a delay after a run that lasted for `ran`, and returns the delay.
    pub(crate) fn begin(&mut self, ran: Duration) -> Duration {
        let delay = match self.last {
            Some(last) if ran < MAX_DELAY => (last * 2).min(MAX_DELAY),
            Some(_) | None => INITIAL_DELAY,
        };
        self.last = Some(delay);
        self.until = Some(Instant::now() + delay);
        delay
    }

    /// Whether a delay has started and `finish` has not cleared it yet.
    pub(crate) fn waiting(&self) -> bool {
        self.until.is_some()
    }

    /// The end of the delay.
    pub(crate) fn until(&self) -> Option<Instant> {
        self.until
    }

    /// Clears the delay if it has expired, and returns whether it did.
    pub(crate) fn finish(&mut self) -> bool {
        let over = self.until.is_some_and(|until| until <= Instant::now());
        if over {
            self.until = None;
        }
        over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_a_minute_and_a_long_run_resets_them() {
        let mut backoff = Backoff::default();
        let delays = [(); 8].map(|()| backoff.begin(Duration::ZERO).as_secs());
        assert_eq!(delays, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert!(backoff.waiting() && !backoff.finish());
        assert_eq!(backoff.begin(MAX_DELAY), INITIAL_DELAY);
    }
}
