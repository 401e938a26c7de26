//! The network. It delays, loses, duplicates and reorders messages, and each link can be cut in one
//! direction.

use core::time::Duration;

use raft_core::Message;

use crate::random::Random;
use crate::settings::Conditions;
use crate::time::nanos;

/// All links. Each has one direction.
#[derive(Clone, Debug)]
pub(crate) struct Network {
    pub(crate) requests: Conditions,
    pub(crate) responses: Conditions,
    nodes: usize,
    links: Vec<Link>,
    random: Random,
}

#[derive(Clone, Copy, Debug, Default)]
struct Link {
    is_cut: bool,
    conditions: Option<Conditions>,
    /// Added to every delay that the conditions choose.
    extra_delay: Duration,
}

/// The delays of the copies that arrive: none, one or two.
pub(crate) type Copies = [Option<Duration>; 2];

impl Network {
    pub(crate) fn new(
        nodes: usize,
        requests: Conditions,
        responses: Conditions,
        random: Random,
    ) -> Self {
        Network {
            requests,
            responses,
            nodes,
            links: vec![Link::default(); nodes * nodes],
            random,
        }
    }

    fn link(&mut self, from: usize, to: usize) -> &mut Link {
        &mut self.links[from * self.nodes + to]
    }

    pub(crate) fn set_cut(&mut self, from: usize, to: usize, is_cut: bool) {
        self.link(from, to).is_cut = is_cut;
    }

    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.links[from * self.nodes + to].is_cut
    }

    pub(crate) fn set_conditions(
        &mut self,
        from: usize,
        to: usize,
        conditions: Option<Conditions>,
    ) {
        self.link(from, to).conditions = conditions;
    }

    pub(crate) fn set_extra_delay(&mut self, from: usize, to: usize, delay: Duration) {
        self.link(from, to).extra_delay = delay;
    }

    /// Chooses the delay of data on an ordered stream. A lost packet is retransmitted, which adds
    /// one round trip.
    pub(crate) fn stream_delay(&mut self, from: usize, to: usize) -> Duration {
        let conditions = self.link(from, to).conditions.unwrap_or(self.requests);
        let trips = if self.random.chance(conditions.loss) {
            3
        } else {
            1
        };
        let least = nanos(conditions.delay_min);
        let most = nanos(conditions.delay_max);
        let delay = Duration::from_nanos(self.random.between(least, most));
        (delay + self.link(from, to).extra_delay) * trips
    }

    /// Chooses the delays of the copies of a message when it is sent. Cutting the link later does
    /// not affect messages in flight.
    #[inline]
    pub(crate) fn copies(&mut self, from: usize, to: usize, message: &Message) -> Copies {
        self.copies_of(from, to, message.kind().is_request())
    }

    #[inline]
    pub(crate) fn copies_of(&mut self, from: usize, to: usize, is_request: bool) -> Copies {
        let link = *self.link(from, to);
        let conditions = link.conditions.unwrap_or(if is_request {
            self.requests
        } else {
            self.responses
        });
        self.draw(link, conditions)
    }

    /// The same for a datagram of the real transport. A copy with more than the returned delay is a
    /// straggler.
    #[cfg(feature = "wire")]
    pub(crate) fn datagram_copies(&mut self, from: usize, to: usize) -> (Copies, Duration) {
        let link = *self.link(from, to);
        let conditions = link.conditions.unwrap_or(self.requests);
        (
            self.draw(link, conditions),
            conditions.delay_max + link.extra_delay,
        )
    }

    #[inline]
    fn draw(&mut self, link: Link, conditions: Conditions) -> Copies {
        if link.is_cut || self.random.chance(conditions.loss) {
            return [None, None];
        }
        let second = self.random.chance(conditions.duplication);
        let first = draw_delay(&conditions, &mut self.random) + link.extra_delay;
        [
            Some(first),
            second.then(|| draw_delay(&conditions, &mut self.random) + link.extra_delay),
        ]
    }
}

/// Draws the delay of a message.
fn draw_delay(conditions: &Conditions, random: &mut Random) -> Duration {
    let (from, to) = if random.chance(conditions.straggling) {
        let least = conditions.straggler_delay_min.max(conditions.delay_max);
        (least, conditions.straggler_delay_max)
    } else {
        (conditions.delay_min, conditions.delay_max)
    };
    Duration::from_nanos(random.between(nanos(from), nanos(to)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::{Chance, Stream};
    use raft_core::Term;
    use raft_core::message::TimeoutNow;

    fn fates(conditions: Conditions, count: usize) -> Vec<Copies> {
        let random = Random::new(3, Stream::Network);
        let mut network = Network::new(2, conditions, conditions, random);
        let message = Message::TimeoutNow(TimeoutNow {
            term: Term(1),
            stopped: false,
        });
        (0..count).map(|_| network.copies(0, 1, &message)).collect()
    }

    #[test]
    fn a_cut_link_loses_all_messages_in_one_direction() {
        let random = Random::new(3, Stream::Network);
        let mut network = Network::new(2, Conditions::default(), Conditions::default(), random);
        network.set_cut(0, 1, true);
        let message = Message::TimeoutNow(TimeoutNow {
            term: Term(1),
            stopped: false,
        });
        assert_eq!(network.copies(0, 1, &message), [None, None]);
        assert!(network.copies(1, 0, &message)[0].is_some());
    }

    #[test]
    fn faults_have_their_frequency_and_delays_their_range() {
        let ms = Duration::from_millis;
        let conditions = Conditions::delay(ms(1)..=ms(2))
            .with_loss(Chance::percent(20))
            .with_duplication(Chance::percent(50))
            .with_stragglers(Chance::percent(10), ms(100));
        let fates = fates(conditions, 10_000);
        let lost = fates.iter().filter(|copies| copies[0].is_none()).count();
        let twice = fates.iter().filter(|copies| copies[1].is_some()).count();
        let delays: Vec<Duration> = fates.iter().flatten().flatten().copied().collect();
        let late = delays.iter().filter(|delay| **delay > ms(2)).count();
        assert!((1_800..2_200).contains(&lost), "{lost}");
        assert!((3_700..4_300).contains(&twice), "{twice}");
        assert!((1_000..1_450).contains(&late), "{late}");
        assert!(delays.iter().all(|delay| (ms(1)..=ms(100)).contains(delay)));
    }
}
