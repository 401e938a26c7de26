//! Exponential backoff before a child process or hook is restarted. It reads no clock.

use std::time::Duration;

use raft_driver_mio::driver::Instant;

/// The initial delay, which doubles after each failure.
const INITIAL_DELAY: Duration = Duration::from_secs(1);
/// The maximum delay. A run that lasts this long resets the backoff.
const MAX_DELAY: Duration = Duration::from_secs(60);
/// How long a failing start may take on another host, relative to this one.
#[cfg(target_os = "linux")]
const TURN_PERCENT: u32 = 150;

#[derive(Clone, Debug, Default)]
pub(crate) struct Backoff {
    last: Option<Duration>,
    until: Option<Instant>,
}

impl Backoff {
    /// Starts a delay after a run that lasted for `ran`, and returns the delay.
    pub(crate) fn begin(&mut self, now: Instant, ran: Duration) -> Duration {
        let delay = match self.last {
            Some(last) if ran < MAX_DELAY => (last * 2).min(MAX_DELAY),
            Some(_) | None => INITIAL_DELAY,
        };
        self.last = Some(delay);
        self.until = Some(now + delay);
        delay
    }

    /// The same after a run that never passed its health check. With a long start period, the usual
    /// delay ends while the next host is still trying, so two broken hosts would take turns for
    /// ever. A repeated failure therefore waits until the last other voter has had its turn.
    #[cfg(target_os = "linux")]
    pub(crate) fn begin_after_failed_start(
        &mut self,
        now: Instant,
        ran: Duration,
        voters: usize,
    ) -> Duration {
        let turns = if self.last.is_some() {
            voters.saturating_sub(2)
        } else {
            0
        };
        let delay = self
            .begin(now, Duration::ZERO)
            .max(ran * turns as u32 * TURN_PERCENT / 100);
        self.until = Some(now + delay);
        delay
    }

    /// Whether a delay has started and `finish` has not cleared it yet.
    pub(crate) fn waiting(&self) -> bool {
        self.until.is_some()
    }

    /// Whether any delay has begun.
    pub(crate) fn has_failed(&self) -> bool {
        self.last.is_some()
    }

    /// The end of the delay.
    pub(crate) fn until(&self) -> Option<Instant> {
        self.until
    }

    /// Clears the delay if it has expired, and returns whether it did.
    pub(crate) fn finish(&mut self, now: Instant) -> bool {
        let over = self.until.is_some_and(|until| until <= now);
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
    #[cfg(target_os = "linux")]
    fn a_start_that_fails_again_outwaits_the_other_hosts() {
        let now = Instant::at(Duration::ZERO);
        for (voters, expected) in [(1, [1, 2]), (3, [1, 105]), (5, [1, 315])] {
            let mut backoff = Backoff::default();
            let ran = Duration::from_secs(70);
            assert_eq!(
                [(); 2].map(|()| backoff.begin_after_failed_start(now, ran, voters).as_secs()),
                expected
            );
        }
    }

    #[test]
    fn delays_double_up_to_a_minute_and_a_long_run_resets_them() {
        let mut backoff = Backoff::default();
        let now = Instant::at(Duration::ZERO);
        let delays = [(); 8].map(|()| backoff.begin(now, Duration::ZERO).as_secs());
        assert_eq!(delays, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert!(backoff.waiting() && !backoff.finish(now));
        assert_eq!(backoff.begin(now, MAX_DELAY), INITIAL_DELAY);
    }
}
