//! The candidate's side of elections: section 5.2, and pre-vote (thesis section 9.6).
//!
//! With pre-vote, a node increments its term only after a majority has indicated that it would win,
//! or when the leader transfers leadership to it. So a node that cannot win does not depose a
//! healthy leader.

use rand_core::Rng;

use crate::action::{Action, Actions, Leadership};
use crate::config::Protocol;
use crate::event::Timer;
use crate::membership::MemberSet;
use crate::message::{
    Message, RequestPreVote, RequestPreVoteResponse, RequestVote, RequestVoteResponse, TimeoutNow,
};
use crate::raft::Raft;
use crate::report::{DropReason, NoCampaignReason, Report, TransitionReason};
use crate::role::{Candidate, Cause, Leader, Part, PreCandidate, Role};
use crate::types::{NodeId, Round, Term};
use crate::{replication, rounds};

/// Figure 2, followers: "If election timeout elapses without receiving AppendEntries RPC from
/// current leader or granting vote to candidate: convert to candidate." With pre-vote, the node
/// first becomes a pre-candidate.
///
/// After a failed election the node returns to pre-vote, so that its term does not keep growing
/// while it is partitioned.
pub(crate) fn campaign(raft: &mut Raft<impl Rng>, reason: TransitionReason, actions: &mut Actions) {
    raft.awaits_turn = false;
    if let Some(reason) = no_campaign(raft, raft.state.hard.current_term) {
        actions.report(Report::NoCampaign { reason });
        if let Some(log) = &mut raft.state.log {
            // The other voters get 2T to elect a leader. If they have not succeeded by the next
            // timeout, a witness or paused node must campaign itself.
            log.stands_in = raft.config.witness | raft.state.paused;
            // Check again after T. A learner may also have been promoted by then.
            let after = raft.config.election_timeout;
            raft.timers.set(Timer::Election, after, actions);
        }
        match raft.state.role {
            Role::PreCandidate(_) | Role::Candidate(_) => {
                raft.become_follower(Part::LeaderLost, actions);
                raft.transition(TransitionReason::NoMajority, actions);
            }
            Role::Follower(_) | Role::Leader(_) => {}
        }
        return;
    }
    match raft.config.protocol {
        Protocol::Standard => become_pre_candidate(raft, reason, actions),
        Protocol::Plain => become_candidate(raft, Cause::Timeout, reason, actions),
    }
}

/// The reason why this node may not campaign in the term after `term`, if there is one.
fn no_campaign(raft: &Raft<impl Rng>, term: Term) -> Option<NoCampaignReason> {
    let stands_in = raft.state.stands_in();
    if raft.config.witness && !stands_in {
        Some(NoCampaignReason::Witness)
    } else if raft.state.paused && !stands_in {
        Some(NoCampaignReason::Paused)
    } else if raft.state.membership.only(raft.config.id).is_empty() {
        Some(NoCampaignReason::NotAVoter)
    } else if term.next().is_none() {
        Some(NoCampaignReason::LastTerm)
    } else {
        None
    }
}

fn become_pre_candidate(
    raft: &mut Raft<impl Rng>,
    reason: TransitionReason,
    actions: &mut Actions,
) {
    raft.state.pre_vote_nonce = raft.state.pre_vote_nonce.wrapping_add(1);
    let granted = raft.state.membership.only(raft.config.id);
    raft.state.role = Role::PreCandidate(PreCandidate {
        granted,
        stood_back: false,
    });
    raft.transition(reason, actions);
    if raft.state.membership.is_majority(granted) {
        become_candidate(raft, Cause::Timeout, TransitionReason::PreVoteWon, actions);
    } else {
        begin_candidacy(raft, actions);
    }
}

/// Figure 2, candidates: "On conversion to candidate, start election: increment currentTerm, vote
/// for self, reset election timer, send RequestVote RPCs to all other servers."
fn become_candidate(
    raft: &mut Raft<impl Rng>,
    cause: Cause,
    reason: TransitionReason,
    actions: &mut Actions,
) {
    let Some(term) = raft.state.hard.current_term.next() else {
        return;
    };
    raft.enter_term(term, Some(raft.config.id), actions);
    let granted = raft.state.membership.only(raft.config.id);
    raft.state.role = Role::Candidate(Candidate { granted, cause });
    raft.transition(reason, actions);
    if raft.state.membership.is_majority(granted) {
        become_leader(raft, cause, actions);
    } else {
        begin_candidacy(raft, actions);
    }
}

/// Starts a candidacy or pre-candidacy, each with a new random timeout in [T, 2T).
fn begin_candidacy(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let after = raft.config.election_timeout + raft.draw();
    raft.timers.set(Timer::Election, after, actions);
    request_votes(raft, actions);
}

/// Sends the request to all voters that have not granted it yet, and schedules a retry. Without
/// retries, one lost datagram, or a voter whose timeout expires a few milliseconds later, could
/// make the election fail.
pub(crate) fn request_votes(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    raft.awaits_turn = false;
    let term = raft.state.hard.current_term;
    let last_log = raft.state.last_log();
    let (granted, message) = match &raft.state.role {
        Role::PreCandidate(pre_candidate) => {
            let Some(prospective_term) = term.next() else {
                return;
            };
            let request = RequestPreVote {
                prospective_term,
                last_log,
                nonce: raft.state.pre_vote_nonce,
            };
            (pre_candidate.granted, Message::RequestPreVote(request))
        }
        Role::Candidate(candidate) => {
            let request = RequestVote {
                term,
                last_log,
                leadership_transfer: candidate.cause != Cause::Timeout,
            };
            (candidate.granted, Message::RequestVote(request))
        }
        Role::Follower(_) | Role::Leader(_) => return,
    };
    let members = &raft.state.membership;
    for slot in (0..members.slots()).filter(|slot| members.is_voter(*slot)) {
        if let Some(voter) = members.in_slot(slot).filter(|_| !granted.contains(slot)) {
            actions.send(voter, message);
        }
    }
    let half = raft.config.heartbeat_interval / 2;
    raft.timers.set(Timer::Repeat, half, actions);
}

/// Figure 2, candidates: "If votes received from majority of servers: become leader." Leaders:
/// "Upon election: send initial empty AppendEntries RPCs (heartbeat) to each server."
fn become_leader(raft: &mut Raft<impl Rng>, cause: Cause, actions: &mut Actions) {
    let config = &raft.config;
    let own = raft.state.membership.slot_of(config.id).unwrap_or_default();
    raft.state.leader = Some(config.id);
    raft.state.role = Role::Leader(Leader {
        answered: (0..raft.state.membership.slots())
            .map(|_| Round(0))
            .collect(),
        confirmed: Round(0),
        armed_at: Round(0),
        last_to_answer: None,
        own: u8::try_from(own).unwrap_or_default(),
        takes_lease: !(config.witness | raft.state.paused),
        transfer: None,
        replication: None,
    });
    raft.timers.cancel(Timer::Repeat, actions);
    actions.push(Action::Leadership(Leadership::Gained {
        term: raft.state.hard.current_term,
        predecessor_stopped: cause == Cause::Transfer { stopped: true },
    }));
    raft.transition(TransitionReason::ElectionWon, actions);
    match config.protocol {
        Protocol::Standard => {
            let window = config.quorum_window();
            raft.timers.set(Timer::Election, window, actions);
        }
        Protocol::Plain => raft.timers.cancel(Timer::Election, actions),
    }
    rounds::begin_round(raft, actions);
    replication::begin_replication(raft, actions);
}

pub(crate) fn on_request_vote_response(
    raft: &mut Raft<impl Rng>,
    voter: usize,
    response: RequestVoteResponse,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    let hard = &raft.state.hard;
    if response.term > hard.current_term {
        raft.learn_term(response.term, actions);
        return Ok(());
    }
    if response.term < hard.current_term {
        return Err(DropReason::Stale);
    }
    let Role::Candidate(candidate) = &mut raft.state.role else {
        // A late rejection carries the voter's term, in which this node need not have campaigned. A
        // granted vote always belongs to a term in which it did.
        let asked = hard.voted_for == Some(raft.config.id);
        return Err(if asked || !response.vote_granted {
            DropReason::Stale
        } else {
            DropReason::Impossible
        });
    };
    if response.vote_granted {
        candidate.granted = candidate.granted.with(voter);
        let Candidate { granted, cause } = *candidate;
        if raft.state.membership.is_majority(granted) {
            become_leader(raft, cause, actions);
        }
    }
    Ok(())
}

pub(crate) fn on_request_pre_vote_response(
    raft: &mut Raft<impl Rng>,
    from: NodeId,
    voter: usize,
    response: RequestPreVoteResponse,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    if response.term > raft.state.hard.current_term {
        raft.learn_term(response.term, actions);
        return Ok(());
    }
    if response.nonce != raft.state.pre_vote_nonce {
        return Err(DropReason::Stale);
    }
    // Some heartbeats were lost, but the leader is alive and its messages arrive.
    if response.leading
        && response.term == raft.state.hard.current_term
        && raft.state.leader == Some(from)
    {
        // A duplicate of this response must not postpone the election again.
        raft.state.pre_vote_nonce = raft.state.pre_vote_nonce.wrapping_add(1);
        let follows_already = raft.state.in_part_one();
        raft.become_follower(Part::LeaderAlive, actions);
        if !follows_already {
            raft.transition(TransitionReason::LeaderAnswered, actions);
        }
        return Ok(());
    }
    let Role::PreCandidate(pre_candidate) = &mut raft.state.role else {
        return Err(DropReason::Stale);
    };
    if response.vote_granted {
        pre_candidate.granted = pre_candidate.granted.with(voter);
        let granted: MemberSet = pre_candidate.granted;
        if raft.state.membership.is_majority(granted) {
            become_candidate(raft, Cause::Timeout, TransitionReason::PreVoteWon, actions);
        }
    }
    Ok(())
}

pub(crate) fn pause(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    raft.state.paused = true;
    match raft.state.role {
        Role::PreCandidate(_) | Role::Candidate(_) => {
            raft.become_follower(Part::LeaderLost, actions);
            raft.transition(TransitionReason::Paused, actions);
        }
        Role::Follower(_) | Role::Leader(_) => {}
    }
}

pub(crate) fn resume(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let was_paused = core::mem::take(&mut raft.state.paused);
    if let (Role::Leader(leader), false) = (&mut raft.state.role, raft.config.witness) {
        let took_lease = core::mem::replace(&mut leader.takes_lease, true);
        if !took_lease && raft.config.protocol == Protocol::Standard {
            // Earlier rounds announced no lease, so their acknowledgements must not establish one.
            leader.confirmed = raft.state.round;
        }
    }
    let Role::Follower(follower) = &raft.state.role else {
        return;
    };
    // The election timer may have expired during the pause. Restart it, or the node would never
    // campaign.
    if was_paused && follower.part == Part::LeaderLost {
        raft.become_follower(Part::LeaderLost, actions);
    }
}

/// Thesis section 3.10: "This has the same effect as the target server's election timer firing: the
/// target server starts a new election", without pre-vote, in exactly the next term.
pub(crate) fn on_timeout_now(
    raft: &mut Raft<impl Rng>,
    from: NodeId,
    request: TimeoutNow,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    let current_term = raft.state.hard.current_term;
    if request.term < current_term {
        return Err(DropReason::Stale);
    }
    if request.term == Term(0) {
        return Err(DropReason::Impossible);
    }
    if request.term > current_term {
        raft.learn_term(request.term, actions);
    } else if raft.state.leader.is_some_and(|leader| leader != from) {
        return Err(DropReason::Impossible);
    }
    if let Some(reason) = no_campaign(raft, request.term) {
        actions.report(Report::TimeoutNowRefused { from, reason });
        return Ok(());
    }
    let stopped = request.stopped;
    become_candidate(
        raft,
        Cause::Transfer { stopped },
        TransitionReason::TimeoutNow,
        actions,
    );
    Ok(())
}
