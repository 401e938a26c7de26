//! When each peer last sent a message, and how it responds to this leader's heartbeats.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raft_core::{Membership, Message, NodeId, Round, Term};

use crate::member::invariants::{Violation, ensure};
use crate::member::report::timings::Timings;

/// How many rounds back a response can be timed. A round trip may span many heartbeat intervals.
const MAX_ROUNDS: usize = 1_024;

/// The responses of a peer. Times are readings of the driver's clock.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Contact {
    /// When its latest message arrived.
    pub heard: Duration,
    /// When it last acknowledged a heartbeat of this member.
    pub acknowledged: Option<Duration>,
    /// The round-trip times of these heartbeats.
    pub round_trips: Timings,
    /// Whether it has reported to this leader that it would not campaign.
    pub(crate) is_unwilling: bool,
    /// The latest of them.
    round_trip: Duration,
    /// The latest round whose response was timed.
    timed: Option<(Term, Round)>,
}

#[derive(Debug, Default)]
pub(crate) struct Contacts {
    by_id: BTreeMap<NodeId, Contact>,
    /// The latest round of our heartbeats.
    round: Option<(Term, Round)>,
    /// When that round began, followed by the earlier ones of its term.
    began: VecDeque<Duration>,
}

impl Contacts {
    pub(super) fn check(&self) -> Result<(), Violation> {
        ensure(
            self.began.len() <= MAX_ROUNDS && self.began.front() >= self.began.back(),
            "the latest rounds are timed, the newest first",
        )
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<&Contact> {
        self.by_id.get(&id)
    }

    /// The latest round-trip time of a heartbeat. Zero if there was none.
    pub(super) fn round_trip(&self, id: NodeId) -> Duration {
        self.get(id).map_or(Duration::ZERO, |it| it.round_trip)
    }

    pub(crate) fn round_began(&mut self, term: Term, round: Round, now: Duration) {
        if self
            .round
            .replace((term, round))
            .is_some_and(|it| it.0 != term)
        {
            self.began.clear();
        }
        self.began.truncate(MAX_ROUNDS - 1);
        self.began.push_front(now);
    }

    /// Called when a leadership begins, because responses to an earlier one are outdated.
    pub(crate) fn forget_responses(&mut self) {
        self.by_id
            .values_mut()
            .for_each(|contact| contact.is_unwilling = false);
    }

    pub(crate) fn retain_members(&mut self, members: &Membership) {
        self.by_id.retain(|id, _| members.slot_of(*id).is_some());
    }

    /// Records a message that the core has accepted. Returns the round-trip time if it is the first response to a heartbeat.
    pub(crate) fn note(
        &mut self,
        from: NodeId,
        message: &Message,
        now: Duration,
    ) -> Option<Duration> {
        let contact = self.by_id.entry(from).or_default();
        contact.heard = now;
        let (Message::HeartbeatResponse(response), Some((term, round))) = (message, self.round)
        else {
            return None;
        };
        if !response.success || response.term != term {
            return None;
        }
        contact.acknowledged = Some(now);
        contact.is_unwilling = !response.can_campaign;
        if contact.timed >= Some((term, response.round)) {
            return None;
        }
        let later_rounds = usize::try_from(round.0.checked_sub(response.round.0)?).ok()?;
        contact.round_trip = now.saturating_sub(*self.began.get(later_rounds)?);
        contact.round_trips.add(contact.round_trip);
        contact.timed = Some((term, response.round));
        Some(contact.round_trip)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::HeartbeatResponse;

    use super::*;

    #[test]
    fn the_first_response_to_each_heartbeat_is_timed() {
        let (mut contacts, at) = (Contacts::default(), Duration::from_millis);
        contacts.round_began(Term(7), Round(2), at(0));
        contacts.round_began(Term(7), Round(3), at(2));
        // The term, round, success and time of a response; then how many were timed, and when the last valid one arrived.
        for (term, round, success, time, count, last_ack) in [
            (6, 3, true, 2, 0, None),
            (7, 3, false, 3, 0, None),
            (7, 2, true, 4, 1, Some(4)),
            (7, 3, true, 5, 2, Some(5)),
            (7, 3, true, 6, 2, Some(6)),
        ] {
            let response = HeartbeatResponse {
                term: Term(term),
                success,
                round: Round(round),
                can_campaign: true,
                commit: raft_core::LogIndex(0),
            };
            contacts.note(NodeId(2), &Message::HeartbeatResponse(response), at(time));
            let peer = contacts.get(NodeId(2)).expect("a peer");
            assert_eq!(
                (peer.round_trips.count, peer.acknowledged),
                (count, last_ack.map(at))
            );
        }
        let timings = contacts.get(NodeId(2)).expect("a peer").round_trips;
        assert_eq!((timings.max, timings.last), (0.004, 0.003));
    }
}
