//! The shortest recent round trip to one peer.
//!
//! A queue, a pause or a slow write of the vote only ever lengthens a round trip. The minimum
//! therefore describes the link itself, and the cluster's own traffic does not make a leader look
//! distant.

use crate::member::times;
use std::collections::VecDeque;
use std::time::Duration;

/// Round trips that end within this fraction of a period share one entry, which bounds the memory.
const SLOTS_PER_PERIOD: u32 = 2;

/// When each slot began, and its shortest round trip. The oldest is first.
#[derive(Debug, Default)]
pub(super) struct Window(VecDeque<(Duration, Duration)>);

impl Window {
    pub(super) fn add(&mut self, now: Duration, period: Duration, round_trip: Duration) {
        self.0
            .retain(|(at, _)| now <= *at + times::QUORUM_RTT_PERIODS * period);
        match self.0.back_mut() {
            Some((at, shortest)) if now < *at + period / SLOTS_PER_PERIOD => {
                *shortest = round_trip.min(*shortest);
            }
            _ => self.0.push_back((now, round_trip)),
        }
    }

    /// `None` unless two slots have a round trip, because the responses that waited during a pause
    /// all arrive at once.
    pub(super) fn shortest(&self, now: Duration, period: Duration) -> Option<Duration> {
        let recent = self
            .0
            .iter()
            .filter(|(at, _)| now <= *at + times::QUORUM_RTT_PERIODS * period);
        recent.clone().nth(1)?;
        recent.map(|(_, shortest)| *shortest).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minimum_needs_two_slots_and_expires() {
        let mut window = Window::default();
        let ms = Duration::from_millis;
        for (now, round_trip, shortest) in [
            (0, 900, None),
            (100, 5, None),
            (1_000, 300, Some(5)),
            (3_000, 400, Some(5)),
            (3_100, 350, Some(300)),
            (9_000, 7, None),
        ] {
            window.add(ms(now), ms(1_000), ms(round_trip));
            assert_eq!(window.shortest(ms(now), ms(1_000)), shortest.map(ms));
        }
    }
}
