//! The latest few measurements of one kind of wait.

use std::time::Duration;

/// Enough to tell a pattern from a hiccup, and few enough to follow a change within moments.
const KEPT: usize = 8;

/// When each wait ended, and how long it took. The newest is first.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Samples([Option<(Duration, Duration)>; KEPT]);

impl Samples {
    pub(super) fn add(&mut self, now: Duration, took: Duration) {
        self.0.rotate_right(1);
        self.0[0] = Some((now, took));
    }

    /// The waits that ended at `start` or later, the newest first.
    fn since(&self, start: Duration) -> impl Iterator<Item = Duration> {
        let samples = self.0.iter().flatten();
        samples
            .filter(move |(at, _)| *at >= start)
            .map(|(_, took)| *took)
    }

    pub(super) fn latest(&self, start: Duration) -> Option<Duration> {
        self.since(start).next()
    }

    pub(super) fn longest(&self, start: Duration) -> Duration {
        self.since(start).max().unwrap_or_default()
    }

    /// The part of the latest wait that lies after `start`.
    pub(super) fn latest_part_after(&self, start: Duration) -> Duration {
        self.0[0].map_or(Duration::ZERO, |(at, took)| {
            took.min(at.saturating_sub(start))
        })
    }

    /// The second longest wait since `start`. A single hiccup does not raise it, but a disk that is
    /// often slow does.
    pub(super) fn usual(&self, start: Duration) -> Duration {
        let mut longest = Duration::ZERO;
        let mut second = Duration::ZERO;
        for took in self.since(start) {
            second = second.max(took.min(longest));
            longest = longest.max(took);
        }
        second
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_wait_ignores_one_hiccup_and_old_samples() {
        let mut samples = Samples::default();
        let ms = Duration::from_millis;
        for (at, took, usual) in [
            (1, 2, 0),
            (2, 900, 2),
            (3, 1, 2),
            (4, 700, 700),
            (5, 3, 700),
        ] {
            samples.add(ms(at), ms(took));
            assert_eq!(samples.usual(ms(0)), ms(usual), "at {at}");
        }
        assert_eq!(
            (samples.usual(ms(3)), samples.latest(ms(3))),
            (ms(3), Some(ms(3)))
        );
        assert_eq!(samples.latest(ms(6)), None);
        (0..KEPT).for_each(|_| samples.add(ms(7), ms(4)));
        assert_eq!(samples.usual(ms(0)), ms(4));
    }
}
