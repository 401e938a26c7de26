//! The voter's side of elections: section 5.2, the restriction of section 5.4.1, and pre-vote
//! (thesis section 9.6).

use rand_core::Rng;

use crate::action::Actions;
use crate::config::Protocol;
use crate::event::Timer;
use crate::message::{
    Message, RequestPreVote, RequestPreVoteResponse, RequestVote, RequestVoteResponse,
};
use crate::raft::Raft;
use crate::report::{DropReason, RefusalReason, Report, TransitionReason};
use crate::role::{Part, Role};
use crate::succession;
use crate::types::{LogPosition, NodeId, Term};

/// Figure 2, RequestVote, receiver: "1. Reply false if term < currentTerm. 2. If votedFor is null
/// or candidateId, and candidate's log is at least as up-to-date as receiver's log, grant vote."
///
/// Before it, leader stickiness (thesis section 4.2.3): "if a server receives a RequestVote request
/// within the minimum election timeout of hearing from a current leader, it does not update its
/// term or grant its vote".
pub(crate) fn on_request_vote(
    raft: &mut Raft<impl Rng>,
    from: NodeId,
    request: RequestVote,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    let refusal = match sticks_to_leader(raft, from, &request)? {
        Some(reason) => Some(reason),
        None => {
            let refusal = vote_refusal(raft, from, &request);
            if request.term > raft.state.hard.current_term {
                match refusal {
                    None => vote_for(raft, from, request.term, actions),
                    Some(_) => learn_term_of_refused(raft, from, &request, actions),
                }
            } else if refusal.is_none() && raft.state.hard.voted_for.is_none() {
                vote_for(raft, from, request.term, actions);
            }
            refusal
        }
    };
    if let Some(reason) = refusal {
        refuse(raft, from, request.term, false, reason, actions);
    }
    let response = RequestVoteResponse {
        term: raft.state.hard.current_term,
        vote_granted: refusal.is_none(),
    };
    actions.send(from, Message::RequestVoteResponse(response));
    Ok(())
}

/// Enters the higher term of a candidate that gets no vote.
///
/// The flag of a transfer proves that the leader of the previous term has given up its lease. Its
/// successor lags and may lose, so a voter must not keep waiting for that leader. A request
/// of the current term proves nothing: it may be a duplicate that arrives after the election.
fn learn_term_of_refused(
    raft: &mut Raft<impl Rng>,
    candidate: NodeId,
    request: &RequestVote,
    actions: &mut Actions,
) {
    let is_released = request.leadership_transfer && raft.state.in_part_one();
    let lost = raft.state.leader;
    raft.learn_term(request.term, actions);
    if is_released {
        succession::await_turn(raft, lost, Some(candidate), actions);
    }
}

/// The reason to refuse without learning the term: there may be a leader.
fn sticks_to_leader(
    raft: &Raft<impl Rng>,
    from: NodeId,
    request: &RequestVote,
) -> Result<Option<RefusalReason>, DropReason> {
    let hard = &raft.state.hard;
    if request.term == Term(0) {
        return Err(DropReason::Impossible);
    }
    if request.term < hard.current_term {
        return Ok(Some(RefusalReason::StaleTerm));
    }
    match &raft.state.role {
        // Plain Raft has no stickiness. A leader refuses candidates of its term because it voted
        // for itself.
        Role::Leader(_) if raft.config.protocol == Protocol::Plain => Ok(None),
        Role::Leader(leader) if request.leadership_transfer => {
            // Only the successor that this leader asked may depose it.
            if leader.transfer.is_some() && hard.current_term.next() == Some(request.term) {
                Ok(None)
            } else {
                Err(DropReason::Impossible)
            }
        }
        Role::Leader(_) => Ok(Some(RefusalReason::Leading)),
        Role::Follower(follower) => {
            let again = request.term == hard.current_term && hard.voted_for == Some(from);
            let sticks =
                follower.part == Part::LeaderAlive && !request.leadership_transfer && !again;
            Ok(sticks.then_some(RefusalReason::LeaderAlive))
        }
        Role::PreCandidate(_) | Role::Candidate(_) => Ok(None),
    }
}

/// The reason to refuse this node's vote in `request.term`, which is not below the current term.
fn vote_refusal(
    raft: &Raft<impl Rng>,
    from: NodeId,
    request: &RequestVote,
) -> Option<RefusalReason> {
    let state = &raft.state;
    let same_term = request.term == state.hard.current_term;
    let is_another = |id: NodeId| same_term && id != from;
    if state.leader.is_some_and(is_another) {
        Some(RefusalReason::LeaderKnown)
    } else if state.hard.voted_for.is_some_and(is_another) {
        Some(RefusalReason::AlreadyVoted)
    } else {
        log_refusal(raft, request.last_log)
    }
}

/// Section 5.4.1: "the voter denies its vote if its own log is more up-to-date than that of the
/// candidate."
fn log_refusal(raft: &Raft<impl Rng>, last_log: LogPosition) -> Option<RefusalReason> {
    (last_log < raft.state.last_log()).then_some(RefusalReason::LogBehind)
}

/// Grants this term's vote for the first time, which restarts the election timeout. Granting it
/// again to the same candidate does not.
fn vote_for(raft: &mut Raft<impl Rng>, candidate: NodeId, term: Term, actions: &mut Actions) {
    if term > raft.state.hard.current_term {
        raft.enter_term(term, Some(candidate), actions);
    } else {
        raft.state.hard.voted_for = Some(candidate);
        actions.persist(raft.state.hard);
    }
    raft.become_follower(Part::LeaderAlive, actions);
    actions.report(Report::VoteGranted { candidate, term });
    raft.transition(TransitionReason::VoteGranted, actions);
}

/// Thesis section 9.6. A pre-vote is not binding and changes nothing, not even the term. The only
/// exception is that a node that grants one may postpone its own campaign in favour of that rival.
pub(crate) fn on_request_pre_vote(
    raft: &mut Raft<impl Rng>,
    from: NodeId,
    request: RequestPreVote,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    let refusal = match &raft.state.role {
        Role::Leader(_) => Some(RefusalReason::Leading),
        Role::Follower(follower) if follower.part == Part::LeaderAlive => {
            Some(RefusalReason::LeaderAlive)
        }
        Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
            if request.prospective_term <= raft.state.hard.current_term {
                Some(RefusalReason::StaleTerm)
            } else {
                log_refusal(raft, request.last_log)
            }
        }
    };
    match refusal {
        Some(reason) => refuse(raft, from, request.prospective_term, true, reason, actions),
        None if raft.awaits_turn => succession::yield_turn(raft, actions),
        None => stand_back(raft, from, actions),
    }
    // The current term, so that a node with an old term catches up instead of asking forever.
    let response = RequestPreVoteResponse {
        term: raft.state.hard.current_term,
        nonce: request.nonce,
        vote_granted: refusal.is_none(),
        leading: matches!(&raft.state.role, Role::Leader(leader) if leader.transfer.is_none()),
    };
    actions.send(from, Message::RequestPreVoteResponse(response));
    let leads = refusal == Some(RefusalReason::Leading) && raft.state.log.is_some();
    if leads && raft.state.membership.slot_of(from).is_none() {
        // The sender does not know that it was removed. Its response to this heartbeat shows how
        // much of the log it needs.
        actions.send(from, Message::Heartbeat(raft.heartbeat()));
    }
    Ok(())
}

/// Two pre-candidates would grant each other's pre-votes, campaign in the same term and split the
/// vote, which costs a whole election timeout. So a pre-candidate that grants a rival's request
/// discards its own pre-votes, and retries after a random time in [0, T). By then the rival has
/// usually won. A node backs off at most once per pre-candidacy, because the rival may be unable to
/// win.
fn stand_back(raft: &mut Raft<impl Rng>, rival: NodeId, actions: &mut Actions) {
    let Role::PreCandidate(pre_candidate) = &mut raft.state.role else {
        return;
    };
    if core::mem::replace(&mut pre_candidate.stood_back, true) {
        return;
    }
    pre_candidate.granted = raft.state.membership.only(raft.config.id);
    raft.state.pre_vote_nonce = raft.state.pre_vote_nonce.wrapping_add(1);
    let after = raft.draw();
    raft.timers.set(Timer::Repeat, after, actions);
    raft.awaits_turn = true;
    actions.report(Report::StoodBack { rival });
}

fn refuse(
    raft: &mut Raft<impl Rng>,
    candidate: NodeId,
    term: Term,
    pre_vote: bool,
    reason: RefusalReason,
    actions: &mut Actions,
) {
    let log = raft.state.log.as_mut();
    if let Some(log) = log.filter(|_| reason == RefusalReason::LogBehind) {
        // The candidate may have no majority without this node's vote, and only this node can
        // supply the missing entries. So even a witness or paused node must campaign.
        log.stands_in = raft.config.witness | raft.state.paused;
    }
    actions.report(Report::VoteRefused {
        candidate,
        term,
        pre_vote,
        reason,
    });
}
