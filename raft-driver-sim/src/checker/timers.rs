//! Checks that timers have the right durations, and that only the permitted events reset the
//! election timer.
//!
//! A follower's election timeout has two parts. During part one, which lasts T, it assumes that its
//! leader is alive and refuses votes. Part two ends with a campaign. Leases are safe only if part
//! one is never cut short while one depends on it.

use core::time::Duration;

use raft_core::config::Protocol;
use raft_core::message::Round;
use raft_core::state::{Part, Role, RoleKind};
use raft_core::{Action, Event, Message, Options, Report, Term, Timer, TimerAction};

use super::step::{Broken, Step, ensure};
use super::{Invariant, NodeRecord};
use crate::time::LocalTime;

/// Whether the step receives a new round from the current leader. The checker tracks rounds itself,
/// because a faulty node could forget them.
pub(super) fn receives_new_round(before: &NodeRecord, step: &Step<'_>) -> bool {
    step.leaders_round().is_some_and(|(from, term, round)| {
        step.state.current_term() == term
            && step.state.leader() == Some(from)
            && (before.term, before.heard) < (term, round)
    })
}

/// The newest round that the node has received in its current term.
pub(super) fn heard(before: &NodeRecord, step: &Step<'_>) -> Round {
    let term = step.state.current_term();
    let heard = if before.term == term {
        before.heard
    } else {
        Round(0)
    };
    match step.leaders_round() {
        Some((_, of_term, round)) if of_term == term => heard.max(round),
        _ => heard,
    }
}

/// Whether the node accepts a pre-vote response in which the leader of its term says that it is
/// still leading.
pub(super) fn leader_responds(before: &NodeRecord, step: &Step<'_>) -> bool {
    let Some((from, Message::RequestPreVoteResponse(response))) = step.message() else {
        return false;
    };
    response.leading
        && response.term == before.term
        && step.state.leader() == Some(from)
        && !step.drops_message()
}

/// Whether the step may end part one before its time, because no lease can depend on it any longer.
fn may_be_released(before: &NodeRecord, step: &Step<'_>) -> bool {
    match (step.event, step.message()) {
        // The leader of the previous term has given up its lease.
        (_, Some((_, Message::RequestVote(request)))) => {
            request.leadership_transfer && request.term > before.term
        }
        (Event::Suspect { peer }, _) => {
            step.config.lease().is_none()
                && step.state.leader() == Some(*peer)
                && before.leased_in < before.term
        }
        _ => false,
    }
}

/// The latest term in which the node has received a round with a lease.
pub(super) fn leased_in(before: &NodeRecord, step: &Step<'_>) -> Term {
    let (term, lease) = match step.message() {
        Some((_, Message::Heartbeat(request))) => (request.term, request.lease),
        Some((_, Message::AppendEntries(request))) => (request.term, request.lease),
        _ => return before.leased_in,
    };
    if lease.is_zero() || step.drops_message() {
        return before.leased_in;
    }
    before.leased_in.max(term)
}

/// Whether a follower is in a part two that it may still give up for a rival.
pub(super) fn may_yield(before: &NodeRecord, step: &Step<'_>) -> bool {
    if step.sets_election_timer() {
        before.in_part_one && !step.state.in_part_one()
    } else {
        before.may_yield
    }
}

/// Whether a follower may postpone its campaign, because it grants a rival's pre-vote.
pub(super) fn yields(before: &NodeRecord, step: &Step<'_>) -> bool {
    before.kind == RoleKind::Follower && before.may_yield && step.grants_a_pre_vote()
}

fn grants_first_vote(before: &NodeRecord, step: &Step<'_>) -> bool {
    match step.message() {
        Some((from, Message::RequestVote(request))) => {
            step.grants_a_vote() && (before.term, before.voted_for) != (request.term, Some(from))
        }
        _ => false,
    }
}

/// Whether the step starts part one of the election timeout. That happens on a heartbeat, on the
/// leader's response to a pre-vote, on the first vote granted in a term, and when a leader steps
/// down because of a higher term or a stalled log.
fn starts_part_one(before: &NodeRecord, step: &Step<'_>) -> bool {
    let was_leader = before.kind == RoleKind::Leader && step.state.current_term() > before.term;
    was_leader
        || (before.kind == RoleKind::Leader && step.finds_log_stalled())
        || receives_new_round(before, step)
        || grants_first_vote(before, step)
        || (leader_responds(before, step) && step.state.in_part_one())
}

/// When a follower last began to refuse votes. `None` for the other roles.
pub(super) fn contact(before: &NodeRecord, step: &Step<'_>) -> Option<LocalTime> {
    match step.state.role() {
        Role::Follower(_) if starts_part_one(before, step) => Some(step.local),
        Role::Follower(_) if may_be_released(before, step) && !step.state.in_part_one() => None,
        Role::Follower(_) => before.contact,
        Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => None,
    }
}

/// Checks the rule for followers in Figure 2: only a heartbeat from the current leader or granting
/// a vote postpones an election. Apart from that, a node that keeps its role sets its election
/// timer only after the timer has fired, when it is released from part one, and once for a rival.
pub(super) fn check_postponing(
    before: &NodeRecord,
    after: &NodeRecord,
    step: &Step<'_>,
) -> Result<(), Broken> {
    use RoleKind::{Candidate, Follower, Leader, PreCandidate};
    let sets = step.sets_election_timer();
    let begins_part_one = after.kind == Follower && starts_part_one(before, step);
    let timed_out = step.fired(Timer::Election);
    let may_set = begins_part_one
        || match (before.kind, after.kind) {
            (Follower, Follower) => {
                let resumes = step.handles(&Event::Resume) && before.paused;
                if before.in_part_one {
                    timed_out || may_be_released(before, step)
                } else {
                    resumes || yields(before, step) || (timed_out && may_campaign_later(step))
                }
            }
            (PreCandidate, PreCandidate) => timed_out,
            (Candidate, Candidate) => after.term > before.term,
            // Role changes and check-quorum have their own checks.
            (Leader, _) | (_, Leader) => true,
            (Follower | Candidate, PreCandidate)
            | (Follower | PreCandidate, Candidate)
            | (PreCandidate | Candidate, Follower) => true,
        };
    ensure(
        !sets || may_set,
        Invariant::Timers,
        "an election is postponed without a reason",
    )?;
    ensure(
        sets || !begins_part_one,
        Invariant::Timers,
        "a heartbeat or a granted vote does not postpone the election",
    )?;
    let right_part = !sets
        || after.kind != Follower
        || step.config.protocol() == Protocol::Plain
        || after.in_part_one == begins_part_one;
    ensure(
        right_part,
        Invariant::Timers,
        "an election timeout begins with the wrong part",
    )
}

/// Whether a node with a log declines to campaign for now. A witness or paused node campaigns later
/// if no other node can, and a learner may have become a voter by then.
fn may_campaign_later(step: &Step<'_>) -> bool {
    let refuses = |action: &Action| matches!(action, Action::Report(Report::NoCampaign { .. }));
    step.state.log().is_some() && step.actions.iter().any(refuses)
}

/// Whether the step starts a leadership transfer while the application may still be running under
/// the lease.
fn transfers_unstopped(step: &Step<'_>) -> bool {
    let takes_lease = matches!(step.state.role(), Role::Leader(leader) if leader.takes_lease);
    let unstopped = step
        .begins_transfer()
        .is_some_and(|transfer| !transfer.stopped);
    unstopped && takes_lease && step.config.lease().is_some()
}

/// Whether the step may reset the check-quorum timer, because it confirms a round, wins an election
/// or starts a transfer.
fn renews_quorum(step: &Step<'_>) -> bool {
    if matches!(step.state.role(), Role::Leader(leader) if !leader.takes_lease) {
        return true;
    }
    step.actions.iter().any(|action| {
        matches!(
            action,
            Action::Leadership(_) | Action::Report(Report::TransferStarted { .. })
        )
    })
}

/// Checks the durations of the timers that the step sets.
pub(super) fn check_timers(options: &Options, step: &Step<'_>) -> Result<(), Broken> {
    let t = options.election_timeout;
    let heartbeat = options.heartbeat_interval;
    // A step that changes the role twice sets a timer twice. Only the last setting takes effect.
    let mut newest = [None; 3];
    for action in step.actions {
        if let Action::Timer(TimerAction::Set { timer, after, .. }) = *action {
            newest[timer.index()] = Some(after);
        }
    }
    for timer in Timer::ALL {
        let Some(runs) = newest[timer.index()] else {
            continue;
        };
        let random_part = |least| runs >= least && runs < least + t;
        let right = match (timer, step.state.role()) {
            (Timer::Heartbeat, _) => runs == heartbeat,
            // The application gets T minus the lease to stop, as it would if the lease expired.
            (Timer::Repeat, Role::Leader(_)) if transfers_unstopped(step) => {
                runs == t.saturating_sub(step.config.lease().unwrap_or(t))
            }
            // A pre-candidate that grants a pre-vote backs off in favour of that rival.
            (Timer::Repeat, Role::PreCandidate(_)) if step.grants_a_pre_vote() => {
                random_part(Duration::ZERO)
            }
            // A follower probes a leader that has been silent for T/2.
            (Timer::Repeat, Role::Follower(_)) if !step.fired(Timer::Repeat) => runs == t / 2,
            (Timer::Repeat, _) => runs == heartbeat / 2,
            (Timer::Election, Role::Leader(leader)) => {
                renews_quorum(step)
                    && runs
                        == if leader.transfer.is_some() {
                            t
                        } else {
                            t * 2 + heartbeat / 2
                        }
            }
            (Timer::Election, Role::Follower(follower)) => match follower.part {
                Part::LeaderAlive => runs == step.state.hard_state().election_timeout,
                Part::LeaderLost if may_campaign_later(step) && runs == t => true,
                Part::LeaderLost if options.protocol == Protocol::Plain => random_part(t),
                Part::LeaderLost => random_part(Duration::ZERO),
            },
            (Timer::Election, Role::PreCandidate(_) | Role::Candidate(_)) => random_part(t),
        };
        ensure(
            right,
            Invariant::Timers,
            "a timer runs too long or too short",
        )?;
    }
    Ok(())
}
