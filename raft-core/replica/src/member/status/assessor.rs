//! Decides on which voters a leader can count, and keeps that [`Assessment`] on its followers.
//!
//! A voter may run and respond to an operator, yet be of no use in a majority: its disk hangs or is full, its state machine is stuck, it cannot
//! store a vote, or it does not hear another voter. Only the leader sees all of that. The voters without a doubt store entries and hear each other, so any
//! majority of them elects a leader and commits.

use std::time::Duration;

use raft_core::{Message, NodeId, Round, Term};

use crate::member::context::Context;
use crate::member::invariants::{Violation, ensure};
use crate::member::report::stats::LogStatus;
use crate::member::times;
use crate::member::wire::assessment::{Assessment, Doubt};
use crate::member::wire::cause::Cause;
use crate::member::wire::trailer::{Handicaps, Trailer};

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

fn bit(cx: &Context, id: NodeId) -> u64 {
    (cx.state().membership().slot_of(id)).map_or(0, |slot| 1 << slot)
}

/// The voters from which this member gets no handshakes, or no timely responses, with a bit for each slot. A hung member sends no
/// handshakes, although its transport runs.
fn unheard_voters(cx: &Context) -> u64 {
    let is_heard = |id: NodeId| {
        cx.peer(id).recent_handshake().is_some()
            && !cx.peer(id).is_excluded()
            && !cx.late_followers.contains(&id)
            && !cx.unmeasured_voters.contains(&id)
    };
    let voters = cx.state().membership().voters();
    // Without a cluster id, a member may run 0.1.0, which sends no handshakes.
    let unheard =
        voters.filter(|id| cx.gate.cluster_id().is_some() && *id != cx.id && !is_heard(*id));
    unheard.map(|id| bit(cx, id)).sum()
}

pub(crate) fn own_handicaps(cx: &Context) -> Handicaps {
    Handicaps {
        unheard: unheard_voters(cx),
        cannot_vote: cx.peer(cx.id).cannot_vote(),
    }
}

/// What a leader holds against a voter, apart from its part in an election.
pub(super) fn doubt(
    cx: &Context,
    id: NodeId,
    trouble: Option<Cause>,
    is_caught_up: Option<bool>,
) -> Option<Doubt> {
    match trouble {
        Some(Cause::DiskFull) => Some(Doubt::DiskFull),
        Some(_) => Some(Doubt::Other),
        None if !cx.peer(id).responds() => Some(Doubt::Unresponsive),
        None => (is_caught_up == Some(false)).then_some(Doubt::Behind),
    }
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
            !cx.late_followers.contains(&cx.id),
            "only a peer is reported as responding late",
        )?;
        ensure(
            !cx.unmeasured_voters.contains(&cx.id),
            "only the path to a peer is reported as not measured",
        )?;
        ensure(
            (self.latest).is_none_or(|it| it.round.0 <= cx.state().current_term()),
            "an assessment of the voters is from a term that has begun",
        )
    }

    /// Adds the doubts about voters that would be of no help in electing a successor.
    pub(super) fn doubt_electors(&self, cx: &Context, doubts: &mut Doubts) {
        let reported = |id: &NodeId| cx.peer(*id).record().log.handicaps;
        for (id, doubt) in doubts.iter_mut() {
            let is_unable = cx.peer(*id).cannot_vote();
            *doubt = doubt.or(is_unable.then_some(Doubt::CannotVote));
            let is_late = cx.late_followers.contains(id);
            *doubt = doubt.or(is_late.then_some(Doubt::MissesVoters));
        }
        let working = doubts.iter().filter(|(_, doubt)| doubt.is_none());
        let working: u64 = working.map(|(id, _)| bit(cx, *id)).sum();
        for (id, doubt) in doubts {
            if reported(id).unheard & working != 0 && *id != cx.id {
                doubt.get_or_insert(Doubt::MissesVoters);
            }
        }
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
