//! Sums up on which voters a leader can [count](crate::member::peers::reliability), and keeps that
//! [`Assessment`] on its followers.

use std::time::Duration;

use raft_core::message::Round;
use raft_core::{Message, NodeId, Term};

use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::status::report::stats::LogStatus;
use crate::member::times;
use crate::member::wire::assessment::{Assessment, Impairment};
use crate::member::wire::trailer::Trailer;

#[derive(Default)]
pub(crate) struct Assessor {
    /// The latest round of heartbeats that this member has sent or received.
    latest: Option<Dated>,
}

#[derive(Clone, Copy)]
struct Dated {
    term: Term,
    round: Round,
    at: Duration,
    /// `None` if the heartbeat had none.
    assessment: Option<Assessment>,
}

/// Each voter, and why the leader does not count on it.
pub(super) type Impairments = Vec<(NodeId, Option<Impairment>)>;

fn summarize(cx: &Context, impairments: &Impairments) -> Assessment {
    let members = cx.state().membership();
    let counted = impairments
        .iter()
        .filter(|(_, impairment)| impairment.is_none())
        .count();
    let mut named = impairments
        .iter()
        .filter_map(|(id, impairment)| Some((members.slot_of(*id)? as u8, (*impairment)?)));
    Assessment {
        spare: counted.saturating_sub(members.majority()) as u8,
        impairments: std::array::from_fn(|_| named.next()),
    }
}

impl Assessor {
    pub(super) fn check(&self, cx: &Context) -> Result<(), Violation> {
        ensure(
            self.latest
                .is_none_or(|latest| latest.term <= cx.state().current_term()),
            "an assessment of the voters is from a term that has begun",
        )
    }

    /// The assessment for the heartbeats of the present round, if one was made.
    pub(super) fn of_round(&self, cx: &Context) -> Option<Assessment> {
        let round = (cx.state().current_term(), cx.state().round());
        self.latest
            .filter(|latest| (latest.term, latest.round) == round)?
            .assessment
    }

    pub(super) fn begin_round(&mut self, cx: &Context, impairments: &Impairments) -> Assessment {
        let assessment = summarize(cx, impairments);
        self.latest = Some(Dated {
            term: cx.state().current_term(),
            round: cx.state().round(),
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
        if let Message::Heartbeat(heartbeat) = message
            && heartbeat.term == cx.state().current_term()
            && cx.state().leader() == Some(from)
            && self
                .latest
                .is_none_or(|old| (old.term, old.round) <= (heartbeat.term, heartbeat.round))
        {
            self.latest = Some(Dated {
                term: heartbeat.term,
                round: heartbeat.round,
                at: cx.now,
                assessment: trailer.and_then(Trailer::assessment),
            });
        }
    }

    /// Adds the leader's assessment to a status. On the leader, `impairments` are its present ones.
    pub(super) fn complete(
        &self,
        cx: &Context,
        impairments: Option<Impairments>,
        status: &mut LogStatus,
    ) {
        let is_present = |latest: &Dated| {
            latest.term == cx.state().current_term()
                && cx.since(latest.at) <= times::SILENCE_TIMEOUTS * cx.election_timeout()
        };
        let heartbeat = self
            .latest
            .filter(is_present)
            .map(|latest| latest.assessment);
        let (spare, impairments) = match (impairments, heartbeat) {
            (Some(impairments), _) => (Some(summarize(cx, &impairments).spare), impairments),
            (None, _) if cx.known_leader().is_none() => return,
            // While a write of the vote or of a snapshot hangs, this member reads no heartbeats,
            // and does not notice that they are missing. It may know its leader only from the
            // entries that have come before.
            (None, None) => (None, vec![(cx.id, Some(Impairment::Unresponsive))]),
            (None, Some(None)) => return,
            (None, Some(Some(assessment))) => {
                let members = cx.state().membership();
                let impairment = |id| {
                    let mut named = assessment.impairments.into_iter().flatten();
                    named.find(|(slot, _)| members.slot_of(id) == Some(usize::from(*slot)))
                };
                let impairments = members
                    .voters()
                    .map(|id| (id, impairment(id).map(|ranked| ranked.1)));
                (Some(assessment.spare), impairments.collect())
            }
        };
        status.spare_voters = spare.map(usize::from);
        for member in &mut status.members {
            member.doubt = impairments
                .iter()
                .find(|impaired| impaired.0 == member.id)
                .and_then(|impaired| impaired.1);
        }
    }
}
