//! Sums up on which voters a leader can [count](crate::member::peers::health), and keeps that [`Assessment`] on its followers.

use std::time::Duration;

use raft_core::{Message, NodeId, Round, Term};

use crate::member::context::Context;
use crate::member::invariants::{Violation, ensure};
use crate::member::report::stats::LogStatus;
use crate::member::times;
use crate::member::wire::assessment::{Assessment, Doubt};
use crate::member::wire::trailer::Trailer;

#[derive(Default)]
pub(crate) struct Assessor {
    /// The latest round of heartbeats that this member has sent or received.
    latest: Option<Dated>,
}

#[derive(Clone, Copy)]
struct Dated {
    round: (Term, Round),
    at: Duration,
    /// `None` from a leader of 0.1.4 or earlier.
    assessment: Option<Assessment>,
}

/// Each voter, and why the leader does not count on it.
pub(super) type Doubts = Vec<(NodeId, Option<Doubt>)>;

fn summarize(cx: &Context, doubts: &Doubts) -> Assessment {
    let members = cx.state().membership();
    let counted = doubts.iter().filter(|(_, doubt)| doubt.is_none()).count();
    let mut named =
        (doubts.iter()).filter_map(|(id, doubt)| Some((members.slot_of(*id)? as u8, (*doubt)?)));
    Assessment {
        spare: counted.saturating_sub(members.majority()) as u8,
        doubts: std::array::from_fn(|_| named.next()),
    }
}

impl Assessor {
    pub(super) fn check(&self, cx: &Context) -> Result<(), Violation> {
        ensure(
            (self.latest).is_none_or(|it| it.round.0 <= cx.state().current_term()),
            "an assessment of the voters is from a term that has begun",
        )
    }

    /// The assessment for the heartbeats of the present round, if one was made.
    pub(super) fn of_round(&self, cx: &Context) -> Option<Assessment> {
        let round = (cx.state().current_term(), cx.state().round());
        self.latest.filter(|it| it.round == round)?.assessment
    }

    pub(super) fn begin_round(&mut self, cx: &Context, doubts: &Doubts) -> Assessment {
        let assessment = summarize(cx, doubts);
        self.latest = Some(Dated {
            round: (cx.state().current_term(), cx.state().round()),
            at: cx.now,
            assessment: Some(assessment),
        });
        assessment
    }

    pub(crate) fn received(
        &mut self,
        cx: &Context,
        from: NodeId,
        message: &Message,
        trailer: Option<Trailer>,
    ) {
        if let Message::Heartbeat(it) = message
            && it.term == cx.state().current_term()
            && cx.state().leader() == Some(from)
            && self
                .latest
                .is_none_or(|old| old.round <= (it.term, it.round))
        {
            self.latest = Some(Dated {
                round: (it.term, it.round),
                at: cx.now,
                assessment: trailer.and_then(Trailer::assessment),
            });
        }
    }

    /// Adds the leader's assessment to a status. On the leader, `doubts` are its present ones.
    pub(super) fn complete(&self, cx: &Context, doubts: Option<Doubts>, status: &mut LogStatus) {
        let is_present = |it: &Dated| {
            it.round.0 == cx.state().current_term()
                && cx.since(it.at) <= times::SILENCE_TIMEOUTS * cx.election_timeout()
        };
        let heartbeat = self.latest.filter(is_present).map(|it| it.assessment);
        let (spare, doubts) = match (doubts, heartbeat) {
            (Some(doubts), _) => (Some(summarize(cx, &doubts).spare), doubts),
            (None, _) if cx.known_leader().is_none() => return,
            // While a write of the vote or of a snapshot hangs, this member reads no heartbeats, and does not notice that they are missing.
            // It may know its leader only from the entries that have come before.
            (None, None) => (None, vec![(cx.id, Some(Doubt::Unresponsive))]),
            (None, Some(None)) => return,
            (None, Some(Some(assessment))) => {
                let members = cx.state().membership();
                let doubt = |id| {
                    let mut named = assessment.doubts.into_iter().flatten();
                    named.find(|(slot, _)| members.slot_of(id) == Some(usize::from(*slot)))
                };
                let doubts = members.voters().map(|id| (id, doubt(id).map(|it| it.1)));
                (Some(assessment.spare), doubts.collect())
            }
        };
        status.spare_voters = spare.map(usize::from);
        for member in &mut status.members {
            member.doubt = doubts
                .iter()
                .find(|it| it.0 == member.id)
                .and_then(|it| it.1);
        }
    }
}
