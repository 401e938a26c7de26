//! A caller's requests in flight: how many there may be, and how they are [numbered](crate::sequence) to keep their order.

use super::results::ResultLimit;
use crate::request::Submission;
use crate::sequence::Sequence;
use crate::session::{Sent, Session};
use crate::{StateMachine, Ticket};

/// The maximum number of requests in flight. While the window is full, new commands are batched into the next request.
const MAX_IN_FLIGHT: usize = 4;

/// A request that follows another one has at least one in this many pending commands. Each request may cost a sync on every member, and a
/// burst would otherwise fill the window with single commands while the bulk of it waits.
const MIN_SHARE_OF_PENDING: usize = 3;
/// For a database each request also costs a commit. Two halves still overlap the sync of one with the commit of the other.
const MIN_SHARE_FOR_DATABASE: usize = 2;

#[derive(Clone)]
pub(super) struct Window {
    in_flight: Vec<InFlight>,
    /// The number of the latest request that has one.
    number: u64,
    /// If so, the minimum share also applies to commands in any order.
    is_for_database: bool,
    pub(super) results: ResultLimit,
}

#[derive(Clone)]
struct InFlight {
    sent: Sent,
    is_numbered: bool,
    bytes: usize,
}

impl Window {
    /// `nonce` must be random.
    pub(super) fn new(nonce: u64, is_for_database: bool) -> Window {
        Window {
            in_flight: Vec::new(),
            number: nonce,
            is_for_database,
            results: ResultLimit::default(),
        }
    }

    /// Call this together with [`Session::repeat`].
    pub(super) fn clear(&mut self) {
        self.in_flight.clear();
    }

    /// Takes the session's next request, if it may be sent now. `pipelines` says whether the leader checks the numbers.
    pub(super) fn next<S: StateMachine>(
        &mut self,
        session: &mut Session<S>,
        pipelines: bool,
    ) -> Option<Submission> {
        self.in_flight.retain_mut(|it| session.awaits(&mut it.sent));
        // Either all of these are numbered, or there is only one.
        let ordered = self.in_flight.iter().find(|it| it.sent.keeps_order);
        // Without that check, a request would overtake an earlier one that is lost.
        let must_wait = ordered.is_some_and(|it| !pipelines || !it.is_numbered);
        let (follows, (pending, unsent)) = (ordered.is_some(), session.counts());
        let (flying, limit) = (
            pending - unsent,
            self.results.commands(self.is_for_database),
        );
        let room = limit.saturating_sub(flying);
        let needs_share = follows || self.is_for_database && !self.in_flight.is_empty();
        let share = match self.is_for_database {
            true => MIN_SHARE_FOR_DATABASE,
            false => MIN_SHARE_OF_PENDING,
        };
        let is_small = needs_share && unsent.min(room) * share < pending.min(limit);
        if must_wait || is_small || self.in_flight.len() >= MAX_IN_FLIGHT {
            return None;
        }
        let (bytes, sent) = session.next_request(room)?;
        self.results.sent(pending - session.counts().1);
        let is_numbered = pipelines && !sent.is_empty() && (follows || sent.keeps_order);
        self.number = self.number.wrapping_add(is_numbered.into());
        let number = self.number;
        let submission = Submission {
            bytes: bytes.into(),
            is_checked: !sent.needs_check,
            sequence: is_numbered.then_some(Sequence { number, follows }),
        };
        self.in_flight.push(InFlight {
            sent,
            is_numbered,
            bytes: submission.bytes.len(),
        });
        Some(submission)
    }

    /// The commands of the oldest request in flight that has this size.
    pub(super) fn find(&self, bytes: usize) -> Option<&Sent> {
        let request = self.in_flight.iter().find(|it| it.bytes == bytes);
        request.map(|it| &it.sent)
    }

    pub(super) fn results_arrived<S: StateMachine>(
        &mut self,
        session: &Session<S>,
        tickets: &[Ticket],
    ) {
        let sizes = tickets.iter().filter_map(|it| session.result_size(*it));
        self.results.received(sizes, session.oldest().is_none());
    }

    /// Call this after a command was abandoned. Returns whether that has emptied a numbered request while others are in flight.
    pub(super) fn has_gap<S: StateMachine>(&mut self, session: &Session<S>) -> bool {
        let is_emptied = |it: &mut InFlight| it.is_numbered && !session.awaits(&mut it.sent);
        self.in_flight.len() > 1 && self.in_flight.iter_mut().any(is_emptied)
    }
}
