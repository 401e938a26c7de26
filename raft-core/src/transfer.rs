//! Leadership transfer (thesis section 3.10).
//!
//! The target's vote requests bypass leader stickiness, on which leases depend. So the leader gives
//! up its lease for the rest of the term before it sends `TimeoutNow`.

use rand_core::Rng;

use crate::action::Actions;
use crate::event::Timer;
use crate::message::{Message, TimeoutNow};
use crate::raft::Raft;
use crate::report::{LostReason, Report, TransferRefusal};
use crate::role::{Role, Transfer};
use crate::types::{NodeId, Round};

/// A target counts as silent after this many election timeouts. That outlasts any round trip with
/// which a leader stays in office.
const SILENT_TIMEOUTS: u64 = 2;

/// Gives up the lease, then sends `TimeoutNow` to the target. This node never acts as the leader of
/// this term again, even if the transfer fails, so a delayed `TimeoutNow` is harmless.
///
/// If the leader's work may still be running, it waits for T - L before it sends `TimeoutNow`. That
/// is the usual gap between the expiry of a lease and the earliest next election, so the work has
/// as much time to stop as it normally does.
///
/// A leader with a log first brings the target up to date, and remains the leader meanwhile. It
/// waits for T, or longer on slow disks.
///
/// The leader stops sending heartbeats, so that the followers time out and elect another node if
/// the target is dead.
pub(crate) fn transfer_leadership(
    raft: &mut Raft<impl Rng>,
    to: Option<NodeId>,
    stopped: bool,
    actions: &mut Actions,
) {
    let to = match transfer_target(raft, to) {
        Ok(to) => to,
        Err(reason) => {
            actions.report(Report::TransferRefused { reason });
            return;
        }
    };
    let transfer = Transfer { to, stopped };
    if lags(raft, to) {
        let until = Round(raft.state.round.0 + raft.catch_up_rounds());
        if let Some(replication) = raft.state.role.replication_mut() {
            replication.pending_transfer = Some((transfer, until));
        }
        return;
    }
    begin_transfer(raft, transfer, actions);
}

/// Whether this voter is missing entries of the leader's log, which could cost it the election.
fn lags(raft: &mut Raft<impl Rng>, id: NodeId) -> bool {
    let slot = raft.state.membership.slot_of(id);
    let replication = raft.state.role.replication_mut();
    let (Some(log), Some(replication)) = (&raft.state.log, replication) else {
        return false;
    };
    let progress = slot.and_then(|slot| replication.progress.get(slot));
    progress
        .is_some_and(|progress| !progress.has_intact_log() || progress.matched < log.last().index)
}

/// Starts a pending transfer once its target has the whole log, or abandons it at its deadline.
pub(crate) fn continue_transfer(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    hurry_if_target_is_silent(raft);
    let Some((transfer, until)) = pending_transfer(raft) else {
        return;
    };
    if !lags(raft, transfer.to) {
        begin_transfer(raft, transfer, actions);
    } else if raft.state.round < until {
        return;
    } else {
        let reason = TransferRefusal::Behind;
        actions.report(Report::TransferRefused { reason });
    }
    if let Some(replication) = raft.state.role.replication_mut() {
        replication.pending_transfer = None;
    }
}

/// The allowance for slow disks and links is for a target that responds. A dead one would block
/// proposals for all of that time.
fn hurry_if_target_is_silent(raft: &mut Raft<impl Rng>) {
    let round = raft.state.round.0;
    let timeout = u64::from(raft.config.rounds_in_timeout);
    let Role::Leader(leader) = &mut raft.state.role else {
        return;
    };
    let pending = leader.replication.as_mut();
    let Some((transfer, until)) =
        pending.and_then(|replication| replication.pending_transfer.as_mut())
    else {
        return;
    };
    let slot = raft.state.membership.slot_of(transfer.to);
    let answered = slot.and_then(|slot| leader.answered.get(slot));
    if answered.map_or(0, |round| round.0) + SILENT_TIMEOUTS * timeout < round {
        *until = Round(until.0.min(round + timeout));
    }
}

fn pending_transfer(raft: &mut Raft<impl Rng>) -> Option<(Transfer, Round)> {
    raft.state.role.replication_mut()?.pending_transfer
}

fn begin_transfer(raft: &mut Raft<impl Rng>, transfer: Transfer, actions: &mut Actions) {
    let Transfer { to, stopped } = transfer;
    raft.lose_leadership(LostReason::Transfer, actions);
    let mut may_work = !stopped;
    if let Role::Leader(leader) = &mut raft.state.role {
        leader.transfer = Some(transfer);
        // A leader that never had a lease has no work to stop.
        may_work &= leader.takes_lease;
    }
    actions.report(Report::TransferStarted { to });
    raft.timers.cancel(Timer::Heartbeat, actions);
    let at_the_latest = raft.config.election_timeout;
    raft.timers.set(Timer::Election, at_the_latest, actions);
    match raft.config.lease() {
        Some(lease) if may_work => {
            let time_to_stop = at_the_latest.saturating_sub(lease);
            raft.timers.set(Timer::Repeat, time_to_stop, actions);
        }
        Some(_) | None => ask_successor(raft, actions),
    }
}

/// Validates the requested target, or chooses one.
pub(crate) fn transfer_target(
    raft: &Raft<impl Rng>,
    to: Option<NodeId>,
) -> Result<NodeId, TransferRefusal> {
    let config = &raft.config;
    let Role::Leader(leader) = &raft.state.role else {
        return Err(TransferRefusal::NotLeader);
    };
    if leader.is_transferring() {
        return Err(TransferRefusal::AlreadyStarted);
    }
    if raft.state.hard.current_term.next().is_none() {
        return Err(TransferRefusal::LastTerm);
    }
    let members = &raft.state.membership;
    match (to, &leader.replication) {
        (Some(to), _) if to != config.id && !members.only(to).is_empty() => Ok(to),
        (Some(_), _) => Err(TransferRefusal::UnknownTarget),
        (None, None) => {
            let last = leader.last_to_answer;
            let last = last.and_then(|slot| members.in_slot(slot.into()));
            last.ok_or(TransferRefusal::NobodyAnswered)
        }
        (None, Some(replication)) => {
            let voters = members.voters().filter(|id| *id != config.id);
            let known = |id| {
                let slot = members.slot_of(id)?;
                Some((replication.progress.get(slot)?, leader.answered.get(slot)?))
            };
            let able = voters.filter(|id| {
                known(*id)
                    .is_some_and(|(progress, _)| progress.can_campaign && progress.has_intact_log())
            });
            // Break ties by the latest acknowledged round, because in an idle cluster a dead voter
            // may also have the whole log.
            let best =
                able.max_by_key(|id| known(*id).map(|(progress, round)| (progress.matched, round)));
            best.ok_or(TransferRefusal::NobodyAnswered)
        }
    }
}

/// Sends `TimeoutNow` to the target, and schedules a retry after half a heartbeat interval.
pub(crate) fn ask_successor(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let Role::Leader(leader) = &raft.state.role else {
        return;
    };
    let Some(Transfer { to, stopped }) = leader.transfer else {
        return;
    };
    let term = raft.state.hard.current_term;
    let request = TimeoutNow { term, stopped };
    actions.send(to, Message::TimeoutNow(request));
    let half = raft.config.heartbeat_interval / 2;
    raft.timers.set(Timer::Repeat, half, actions);
}

/// Makes a witness or paused leader transfer leadership once another voter has caught up. Starting
/// earlier would only block proposals while the target catches up.
pub(crate) fn end_stand_in(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let Role::Leader(leader) = &raft.state.role else {
        return;
    };
    if leader.takes_lease {
        return;
    }
    let to = transfer_target(raft, None).ok();
    let slot = |id| raft.state.membership.slot_of(id);
    let to = to.filter(|to| leader.has_caught_up(slot(*to), raft.recent_round()));
    if to.is_some() {
        // An earlier leader's work may still be running, so `stopped` is false.
        transfer_leadership(raft, to, false, actions);
    }
}
