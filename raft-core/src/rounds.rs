//! Rounds of heartbeats, and their confirmation by a majority.

use rand_core::Rng;

use crate::action::{Action, Actions, Leadership};
use crate::config::{Config, Protocol};
use crate::event::Timer;
use crate::message::{Heartbeat, HeartbeatResponse, Message, MessageKind};
use crate::raft::Raft;
use crate::report::{DropReason, Report, TransitionReason};
use crate::role::{Part, Role, RoleKind, SendMode};
use crate::types::{NodeId, Round, Term};
use crate::{commit, replication, transfer};

/// Figure 2, leaders: "send initial empty AppendEntries RPCs (heartbeat) to each server; repeat during
/// idle periods to prevent election timeouts (section 5.2)."
pub(crate) fn begin_round(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    if commit::log_stalled(raft) {
        commit::step_down_stalled(raft, actions);
        return;
    }
    let config = &raft.config;
    let Role::Leader(leader) = &mut raft.state.role else {
        return;
    };
    let round = Round(raft.state.round.0.saturating_add(1));
    raft.state.round = round;
    if let Some(own) = leader.answered.get_mut(usize::from(leader.own)) {
        *own = round;
    }
    let term = raft.state.hard.current_term;
    actions.push(Action::Leadership(Leadership::RoundStarted { term, round }));
    let peers = raft.state.membership.peers_of(config.id);
    actions.send_to(peers, Message::Heartbeat(raft.heartbeat()));
    raft.timers
        .set(Timer::Heartbeat, config.heartbeat_interval, actions);
    confirm_rounds(raft, actions);
    if raft.state.log.is_some() {
        replication::repair(raft, actions);
        round_begun(raft, actions);
    }
}

/// Takes a heartbeat of the leader that this node already follows.
///
/// Only a new round counts. A repeated or replayed heartbeat must not keep the followers of a dead leader from
/// campaigning.
#[inline(always)]
pub(crate) fn on_heartbeat(
    raft: &mut Raft<impl Rng>,
    from: NodeId,
    request: &Heartbeat,
    actions: &mut Actions,
) {
    if request.round <= raft.state.round {
        if let Err(reason) = on_old_heartbeat(raft, from, request, actions) {
            actions.drop_message(from, MessageKind::Heartbeat, reason);
        }
        return;
    }
    raft.state.round = request.round;
    let after = raft.state.hard.election_timeout;
    raft.timers.set(Timer::Election, after, actions);
    follow(raft, from, request, actions);
}

/// A message with entries may have shown this round or a later one before. The heartbeat is answered all the same, because
/// the answer about the log may wait for a slow disk.
#[cold]
fn on_old_heartbeat(
    raft: &mut Raft<impl Rng>,
    from: NodeId,
    request: &Heartbeat,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    if raft.state.log.is_none() || raft.state.role.kind() != RoleKind::Follower {
        return Err(DropReason::Stale);
    }
    follow(raft, from, request, actions);
    Ok(())
}

/// Figure 2, AppendEntries, receiver: "1. Reply false if term < currentTerm."
pub(crate) fn on_first_heartbeat(
    raft: &mut Raft<impl Rng>,
    from: NodeId,
    request: &Heartbeat,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    if request.term < raft.state.hard.current_term {
        // The sender learns the current term from this answer and steps down.
        respond_to_heartbeat(raft, from, request.round, false, actions);
    } else if accept_leader(raft, from, request.term, request.round, actions)? {
        follow(raft, from, request, actions);
    } else {
        on_old_heartbeat(raft, from, request, actions)?;
    }
    Ok(())
}

/// Section 5.2: "If the leader's term is at least as large as the candidate's current term, then the candidate
/// recognizes the leader as legitimate and returns to follower state."
///
/// Returns whether the round is new. An old round changes nothing. `term` is not below the current term.
pub(crate) fn accept_leader(
    raft: &mut Raft<impl Rng>,
    from: NodeId,
    term: Term,
    round: Round,
    actions: &mut Actions,
) -> Result<bool, DropReason> {
    let current_term = raft.state.hard.current_term;
    if round == Round(0) {
        return Err(DropReason::Impossible);
    }
    if term == current_term {
        let second = raft.state.leader.is_some_and(|leader| leader != from);
        if second || current_term == Term(0) {
            return Err(DropReason::Impossible);
        }
        // The newest round belongs to the term, not to the role.
        if round <= raft.state.round {
            return Ok(false);
        }
    } else {
        raft.enter_term(term, None, actions);
    }
    // Plain Raft has no part one.
    let follows_already = raft.state.leader == Some(from)
        && raft.state.role.kind() == RoleKind::Follower
        && (raft.config.protocol == Protocol::Plain || raft.state.in_part_one());
    raft.state.leader = Some(from);
    raft.state.round = round;
    raft.become_follower(Part::LeaderAlive, actions);
    if !follows_already {
        raft.transition(TransitionReason::Heartbeat, actions);
    }
    Ok(true)
}

/// Answers a leader. An answer is a promise, so there is none if the lease would outlast it.
#[inline(always)]
fn follow(raft: &Raft<impl Rng>, leader: NodeId, request: &Heartbeat, actions: &mut Actions) {
    if raft.config.honours(request.lease) {
        respond_to_heartbeat(raft, leader, request.round, true, actions);
    } else {
        actions.report(Report::LeaseTooLong { leader });
    }
}

#[inline]
fn respond_to_heartbeat(
    raft: &Raft<impl Rng>,
    leader: NodeId,
    round: Round,
    success: bool,
    actions: &mut Actions,
) {
    let response = HeartbeatResponse {
        term: raft.state.hard.current_term,
        success,
        round,
        // `|` instead of `||` saves a jump, which is three instructions in each heartbeat.
        can_campaign: !(raft.config.witness | raft.state.paused),
        commit: raft.state.commit(),
    };
    actions.send(leader, Message::HeartbeatResponse(response));
}

/// A response tells the leader that this voter followed it at one round, and no more. So an old response cannot
/// pretend a quorum.
#[inline]
pub(crate) fn on_heartbeat_response(
    raft: &mut Raft<impl Rng>,
    voter: usize,
    response: HeartbeatResponse,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    let current_term = raft.state.hard.current_term;
    if response.term > current_term {
        raft.learn_term(response.term, actions);
        return Ok(());
    }
    let Role::Leader(leader) = &mut raft.state.role else {
        return Err(DropReason::Stale);
    };
    if response.term < current_term {
        return Err(DropReason::Stale);
    }
    if !response.success {
        // A voter of the current term refused a heartbeat of an earlier term.
        return Err(DropReason::Stale);
    }
    if response.round > raft.state.round {
        return Err(DropReason::Impossible);
    }
    match leader.answered.get_mut(voter) {
        Some(answered) if *answered < response.round => *answered = response.round,
        _ => return Err(DropReason::Stale),
    }
    if let (Some(replication), Some(log)) = (&mut leader.replication, &raft.state.log) {
        let Some(progress) = replication.progress.get_mut(voter) else {
            return Err(DropReason::Stale);
        };
        // A restarted follower must hear of the commit index again.
        progress.knows_commit = response.commit >= log.commit;
        progress.can_campaign = response.can_campaign;
        if progress.mode == SendMode::Snapshot {
            // It has nothing to say about its log while it loads a snapshot.
            replication.heard = replication.heard.with(voter);
        }
    } else if response.can_campaign {
        leader.last_to_answer = u8::try_from(voter).ok();
    } else if leader.last_to_answer.map(usize::from) == Some(voter) {
        leader.last_to_answer = None;
    }
    confirm_rounds(raft, actions);
    Ok(())
}

/// Reports the newest round that a majority has answered. Plain Raft confirms no round, because its voters make no
/// promise. A leader that gave up its lease for a transfer confirms none either.
fn confirm_rounds(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let config = &raft.config;
    let Role::Leader(leader) = &mut raft.state.role else {
        return;
    };
    if config.protocol == Protocol::Plain || leader.transfer.is_some() {
        return;
    }
    let answered = |slot: usize| leader.answered.get(slot).copied().unwrap_or_default();
    let members = &raft.state.membership;
    let round = members.reached_above(leader.confirmed, answered);
    if round == leader.confirmed {
        return;
    }
    leader.confirmed = round;
    let term = raft.state.hard.current_term;
    if leader.takes_lease {
        actions.push(Action::Leadership(Leadership::Confirmed { term, round }));
    }
    // A round that started after check-quorum was last armed is recent. An older round must not keep this leader.
    if round > leader.armed_at {
        leader.armed_at = raft.state.round;
        let window = config.quorum_window();
        raft.timers.set(Timer::Election, window, actions);
    }
}

/// What a leader does for its log with each round, beside the repair.
fn round_begun(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let round = raft.state.round;
    let Config {
        rounds_in_timeout, ..
    } = raft.config;
    let replication = raft.state.role.replication_mut();
    if let (Some(log), Some(replication)) = (&raft.state.log, replication) {
        let due = replication
            .marked_at
            .0
            .saturating_add(rounds_in_timeout.into());
        if round.0 >= due {
            replication.marks = [replication.marks[1], log.last().index];
            replication.marked_at = round;
        }
    }
    transfer::continue_transfer(raft, actions);
    transfer::end_stand_in(raft, actions);
}
