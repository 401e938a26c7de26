//! Filters for the actions of a step.

use core::time::Duration;

use raft_core::report::{DropReason, LostReason, RefusalReason};
use raft_core::{
    Action, HardState, Leadership, Message, Report, Timer, TimerAction, TransitionReason,
};

/// The messages and their receivers, in order.
pub(crate) fn sends(actions: &[Action]) -> Vec<(u64, Message)> {
    let send = |action: &Action| match *action {
        Action::Send { to, message } => Some((to.0, message)),
        _ => None,
    };
    actions.iter().filter_map(send).collect()
}

/// The receivers of the messages, in order.
pub(crate) fn receivers(actions: &[Action]) -> Vec<u64> {
    sends(actions).into_iter().map(|(to, _)| to).collect()
}

/// The only message, and its receiver.
pub(crate) fn only_send(actions: &[Action]) -> (u64, Message) {
    let sent = sends(actions);
    assert_eq!(sent.len(), 1, "{actions:?}");
    sent[0]
}

/// The hard state to persist. A step persists at most once.
pub(crate) fn persisted(actions: &[Action]) -> Option<HardState> {
    let persist = |action: &Action| match *action {
        Action::Persist(state) => Some(state),
        _ => None,
    };
    let all: Vec<HardState> = actions.iter().filter_map(persist).collect();
    assert!(all.len() <= 1, "{actions:?}");
    all.first().copied()
}

/// The duration for which the step sets a timer.
pub(crate) fn set_for(actions: &[Action], wanted: Timer) -> Option<Duration> {
    let set = |action: &Action| match *action {
        Action::Timer(TimerAction::Set { timer, after, .. }) if timer == wanted => Some(after),
        _ => None,
    };
    actions.iter().filter_map(set).next_back()
}

pub(crate) fn reports(actions: &[Action]) -> Vec<Report> {
    let report = |action: &Action| match *action {
        Action::Report(report) => Some(report),
        _ => None,
    };
    actions.iter().filter_map(report).collect()
}

/// The reason for refusing a vote or pre-vote.
pub(crate) fn refused(actions: &[Action]) -> Option<RefusalReason> {
    reports(actions).iter().find_map(|report| match *report {
        Report::VoteRefused { reason, .. } => Some(reason),
        _ => None,
    })
}

/// The reasons for changes of role, term or leader, in order.
pub(crate) fn transitions(actions: &[Action]) -> Vec<TransitionReason> {
    let reason = |report: Report| match report {
        Report::Transition { reason, .. } => Some(reason),
        _ => None,
    };
    reports(actions).into_iter().filter_map(reason).collect()
}

/// The reason for dropping the message, if the step did nothing else.
pub(crate) fn dropped(actions: &[Action]) -> Option<DropReason> {
    match *actions {
        [Action::Report(Report::Dropped { reason, .. })] => Some(reason),
        _ => None,
    }
}

fn leadership<T>(actions: &[Action], pick: impl Fn(Leadership) -> Option<T>) -> Option<T> {
    actions.iter().find_map(|action| match *action {
        Action::Leadership(change) => pick(change),
        _ => None,
    })
}

/// The term of the gained leadership, and whether the predecessor had stopped.
pub(crate) fn gained(actions: &[Action]) -> Option<(u64, bool)> {
    leadership(actions, |change| match change {
        Leadership::Gained {
            term,
            predecessor_stopped,
        } => Some((term.0, predecessor_stopped)),
        _ => None,
    })
}

/// The term of the lost leadership, and the reason.
pub(crate) fn lost(actions: &[Action]) -> Option<(u64, LostReason)> {
    leadership(actions, |change| match change {
        Leadership::Lost { term, reason } => Some((term.0, reason)),
        _ => None,
    })
}

/// The confirmed round.
pub(crate) fn confirmed(actions: &[Action]) -> Option<u64> {
    leadership(actions, |change| match change {
        Leadership::Confirmed { round, .. } => Some(round.0),
        _ => None,
    })
}

/// The started round.
pub(crate) fn started(actions: &[Action]) -> Option<u64> {
    leadership(actions, |change| match change {
        Leadership::RoundStarted { round, .. } => Some(round.0),
        _ => None,
    })
}

/// The response to a vote request: the voter's term, and whether it grants the vote.
pub(crate) fn vote_response(actions: &[Action]) -> (u64, bool) {
    match only_send(actions).1 {
        Message::RequestVoteResponse(m) => (m.term.0, m.vote_granted),
        other => panic!("not a response to a vote request: {other:?}"),
    }
}

/// The response to a pre-vote request: the voter's term, and whether it grants the pre-vote.
pub(crate) fn pre_vote_response(actions: &[Action]) -> (u64, bool) {
    match only_send(actions).1 {
        Message::RequestPreVoteResponse(m) => (m.term.0, m.vote_granted),
        other => panic!("not a response to a pre-vote request: {other:?}"),
    }
}

/// The response to a heartbeat: the follower's term, and whether it follows.
pub(crate) fn heartbeat_response(actions: &[Action]) -> (u64, bool) {
    match only_send(actions).1 {
        Message::HeartbeatResponse(m) => (m.term.0, m.success),
        other => panic!("not a response to a heartbeat: {other:?}"),
    }
}

/// Asserts that actions of these kinds occur, the first of each kind in this order.
#[track_caller]
pub(crate) fn assert_order(actions: &[Action], kinds: &[&str]) {
    let kind = |action: &Action| match action {
        Action::Persist(_) => "persist",
        Action::Send { .. } => "send",
        Action::Timer(TimerAction::Set { .. }) => "set",
        Action::Timer(TimerAction::Cancel(_)) => "cancel",
        Action::Leadership(Leadership::Gained { .. }) => "gained",
        Action::Leadership(Leadership::RoundStarted { .. }) => "started",
        Action::Leadership(Leadership::Confirmed { .. }) => "confirmed",
        Action::Leadership(Leadership::Lost { .. }) => "lost",
        Action::Log(_) => "log",
        Action::Report(_) => "report",
    };
    let place = |wanted: &&str| actions.iter().position(|action| kind(action) == *wanted);
    let places: Vec<_> = kinds.iter().map(place).collect();
    let in_order = places.iter().all(Option::is_some) && places.is_sorted();
    assert!(in_order, "expected {kinds:?} in {actions:?}");
}
