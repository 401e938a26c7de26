//! The one way in which a wait grows while attempts fail.
//!
//! No fixed time suits every disk and link. A timeout that doubles outgrows whatever it waits for,
//! and a pause that doubles makes a useless attempt ever rarer.

use std::time::Duration;

/// How often a wait has doubled. The default limit only prevents an overflow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Backoff<const MAX_DOUBLINGS: u32 = 16>(u32);

impl<const MAX_DOUBLINGS: u32> Backoff<MAX_DOUBLINGS> {
    /// The present length of a wait that began as `first`.
    pub(crate) fn of(self, first: Duration) -> Duration {
        first.saturating_mul(1 << self.0)
    }

    pub(crate) fn double(&mut self) {
        self.0 = MAX_DOUBLINGS.min(self.0 + 1);
    }

    pub(crate) fn reset(&mut self) {
        self.0 = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_doubles_up_to_its_limit_until_it_is_reset() {
        let mut backoff = Backoff::<2>::default();
        let second = Duration::from_secs(1);
        for seconds in [1, 2, 4, 4] {
            assert_eq!(backoff.of(second), seconds * second);
            backoff.double();
        }
        assert_eq!(backoff.of(Duration::MAX), Duration::MAX);
        backoff.reset();
        assert_eq!(backoff.of(second), second);
    }
}
