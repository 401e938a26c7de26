//! Heartbeats, check-quorum and lease renewal.
//!
//! The leader numbers each broadcast of heartbeats (a round), and responses echo the number. A
//! response therefore proves that the follower recognized the leader at some time after that round
//! started, however long the network delayed it. Leases, check-quorum and linearizable reads all
//! depend on this.

use rand_core::Rng;

use crate::action::{Action, Actions, Leadership};
use crate::config::Protocol;
use crate::event::Timer;
use crate::message::{Heartbeat, HeartbeatResponse, Message, MessageKind};
use crate::raft::Raft;
use crate::report::{DropReason, Report, TransitionReason};
use crate::role::{Part, Role, RoleKind, SendMode};
use crate::types::{NodeId, Round, Term};
use crate::{commit, replication, succession, transfer};

/// Figure 2, leaders: "send initial empty AppendEntries RPCs (heartbeat) to each server; repeat
/// during idle periods to prevent election timeouts (section 5.2)."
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

/// Handles a heartbeat from the leader that this node already follows.
///
/// Only a new round restarts the election timeout. Otherwise duplicated or replayed heartbeats
/// could keep the followers of a dead leader from campaigning.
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
    succession::expect_heartbeat(raft, actions);
    raft.timers.set(Timer::Election, after, actions);
    follow(raft, from, request, actions);
}

/// Handles a heartbeat whose round is not new. With a log, an `AppendEntries` of this round or a
/// later one may have overtaken it. The heartbeat still gets a response, because the response to
/// the entries may be waiting for a slow disk.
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
        // The sender learns the current term from this response and steps down.
        respond_to_heartbeat(raft, from, request.round, false, actions);
    } else if accept_leader(raft, from, request.term, request.round, actions)? {
        follow(raft, from, request, actions);
    } else {
        on_old_heartbeat(raft, from, request, actions)?;
    }
    Ok(())
}

/// Section 5.2: "If the leader's term is at least as large as the candidate's current term, then
/// the candidate recognizes the leader as legitimate and returns to follower state."
///
/// Returns whether the round is new. An old round changes nothing. `term` is not below the current
/// term.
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
        // The newest round is tracked per term, so a change of role does not make an old heartbeat
        // valid again.
        if round <= raft.state.round {
            return Ok(false);
        }
    } else {
        raft.enter_term(term, None, actions);
    }
    // A follower in plain Raft is never in `Part::LeaderAlive`.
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

/// Acknowledges a heartbeat. This is a promise not to vote for T, so the node stays silent if the
/// leader's lease would outlast that.
#[inline(always)]
fn follow(raft: &mut Raft<impl Rng>, leader: NodeId, request: &Heartbeat, actions: &mut Actions) {
    if raft.promise(request.lease) {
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
        // `|` instead of `||` avoids a branch, which saves three instructions per heartbeat.
        can_campaign: !(raft.config.witness | raft.state.paused),
        commit: raft.state.commit(),
    };
    actions.send(leader, Message::HeartbeatResponse(response));
}

/// A response counts only for the round that it echoes, so delayed responses cannot make an
/// isolated leader believe that it still has a quorum.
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
        // Recomputed on every response, because a follower may forget its commit index when it
        // restarts.
        progress.knows_commit = response.commit >= log.commit;
        progress.can_campaign = response.can_campaign;
        if progress.mode == SendMode::Snapshot {
            // A follower acknowledges no entries while it receives a snapshot, so its heartbeat
            // responses count for stall detection.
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

/// Reports the newest round that a majority has acknowledged, which renews the lease. Plain Raft
/// confirms no rounds, because its followers do not promise to withhold their votes. Nor does a
/// leader that has given up its lease for a transfer.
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
    // Only a round that started after the check-quorum timer was last restarted proves recent
    // contact. Late responses to older rounds must not keep this leader in office.
    if round > leader.armed_at {
        leader.armed_at = raft.state.round;
        let window = config.quorum_window();
        raft.timers.set(Timer::Election, window, actions);
    }
}

/// Samples the end of the log for the catch-up check, and advances leadership transfers that are
/// waiting for their target.
fn round_begun(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let round = raft.state.round;
    let catch_up_rounds = raft.catch_up_rounds();
    let replication = raft.state.role.replication_mut();
    if let (Some(log), Some(replication)) = (&raft.state.log, replication) {
        let due = replication.marked_at.0.saturating_add(catch_up_rounds);
        if round.0 >= due {
            replication.marks = [replication.marks[1], log.last().index];
            replication.marked_at = round;
        }
    }
    transfer::continue_transfer(raft, actions);
    transfer::end_stand_in(raft, actions);
}
