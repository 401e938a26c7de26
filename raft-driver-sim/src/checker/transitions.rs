//! Checks a single step: its state transition must have a legitimate cause, and its actions must be
//! in a safe order.

use raft_core::config::Protocol;
use raft_core::state::RoleKind;
use raft_core::{Action, Event, Leadership, Message, Options, Term, Timer};

use super::step::{Broken, Step, ensure};
use super::timers::{
    check_postponing, check_timers, contact, heard, leader_responds, leased_in, may_yield,
    receives_new_round, yields,
};
use super::{Checker, Invariant, NodeRecord, logs, rounds, transfer};
use crate::time::{LocalTime, Time};

/// Checks a step, and updates what the checker remembers about the node.
pub(crate) fn stepped(checker: &mut Checker, time: Time, index: usize, step: &Step<'_>) {
    let before = checker.seen[index];
    let state = step.state;
    let after = NodeRecord {
        term: state.current_term(),
        voted_for: state.voted_for(),
        kind: state.role().kind(),
        in_part_one: state.in_part_one(),
        paused: state.paused(),
        contact: contact(&before, step),
        heard: heard(&before, step),
        leased_in: leased_in(&before, step),
        may_yield: may_yield(&before, step),
        owes_response: before.owes_response || responds_to_heartbeat(step),
        ..before
    };
    checker.seen[index] = after;
    if (before.kind, after.kind) != (RoleKind::Leader, RoleKind::Leader)
        && after.kind == RoleKind::Leader
    {
        logs::leader_completeness(checker, time, index, state);
    }
    if let Err(broken) = check_step(checker, index, &before, &after, step) {
        let Broken(invariant, what) = broken;
        checker.violate(time, index, invariant, || {
            format!(
                "{what}: {:?} in term {} with vote {:?} becomes {:?} in term {} with vote {:?} by {:?}, which leads to {:?}",
                before.kind, before.term, before.voted_for, after.kind, after.term, after.voted_for,
                step.event, step.actions
            )
        });
    }
    rounds::quorum_renewed(checker, time, index, step);
    transfer::transfer_begun(checker, time, index, step);
}

fn check_step(
    checker: &Checker,
    index: usize,
    before: &NodeRecord,
    after: &NodeRecord,
    step: &Step<'_>,
) -> Result<(), Broken> {
    ensure(
        after.term >= before.term,
        Invariant::TermMonotone,
        "the term falls",
    )?;
    let vote_stands = after.term > before.term
        || before.voted_for.is_none()
        || after.voted_for == before.voted_for;
    ensure(vote_stands, Invariant::VoteImmutable, "the vote changes")?;
    ensure(
        step.state.check(step.config).is_ok(),
        Invariant::State,
        "the core's own check fails",
    )?;
    let me = step.state.membership().slot_of(step.config.id());
    let votes = me.is_some_and(|slot| step.state.membership().is_voter(slot));
    ensure(
        votes || after.kind == RoleKind::Follower,
        Invariant::Transitions,
        "it campaigns or leads, and is no voter",
    )?;
    let unmoved =
        (before.term, before.voted_for, before.kind) == (after.term, after.voted_for, after.kind);
    ensure(
        unmoved || may_change(before, after, step),
        Invariant::Transitions,
        "the change has no cause",
    )?;
    check_order(step.actions)?;
    check_message(checker, index, before, step, unmoved)?;
    check_postponing(before, after, step)?;
    check_timers(&checker.options[index], step)
}

fn responds_to_heartbeat(step: &Step<'_>) -> bool {
    let is_response = |action: &Action| {
        matches!(
            action,
            Action::Send {
                message: Message::HeartbeatResponse(_),
                ..
            }
        )
    };
    matches!(step.message(), Some((_, Message::Heartbeat(_))))
        && step.actions.iter().any(is_response)
}

/// Whether this transition is allowed by Figure 4 of the paper, extended with a pre-vote phase
/// before candidacy.
fn may_change(before: &NodeRecord, after: &NodeRecord, step: &Step<'_>) -> bool {
    use RoleKind::{Candidate, Follower, Leader, PreCandidate};
    let plain = step.config.protocol() == Protocol::Plain;
    let alone = step.state.membership().voters().count() == 1;
    let timed_out = step.fired(Timer::Election);
    let message = step.message().map(|(_, message)| message);
    if after.term > before.term {
        let next = before.term.next() == Some(after.term);
        return match (before.kind, after.kind) {
            // A node adopts any higher term that it sees, except that of a pre-vote request, which
            // no node has entered yet.
            (_, Follower) => match (message, step.event) {
                (Some(Message::RequestPreVote(_)), _) => false,
                (Some(message), _) => message.term() == after.term,
                (None, Event::SnapshotReceived { position, .. }) => position.term == after.term,
                (None, Event::RaiseTerm { at_least }) => *at_least == after.term,
                (None, Event::LearnCommit { term, .. }) => *term == Some(after.term),
                (None, _) => false,
            },
            (_, Candidate) => match message {
                Some(Message::TimeoutNow(request)) => request.term.next() == Some(after.term),
                Some(Message::RequestPreVoteResponse(response)) => {
                    before.kind == PreCandidate && response.vote_granted && next
                }
                Some(_) => false,
                None => plain && before.kind != Leader && timed_out && next,
            },
            (Follower | Candidate, Leader) => alone && timed_out && next,
            (_, Leader | PreCandidate) => false,
        };
    }
    let of_this_term = message.is_some_and(|message| message.term() == after.term);
    let heartbeat = of_this_term && step.leaders_round().is_some();
    let snapshot = matches!(step.event, Event::SnapshotReceived { .. });
    let first_vote =
        of_this_term && matches!(message, Some(Message::RequestVote(_))) && step.grants_a_vote();
    match (before.kind, after.kind) {
        (Follower, Follower) => first_vote,
        (PreCandidate, Follower) => {
            heartbeat
                || first_vote
                || leader_responds(before, step)
                || step.handles(&Event::Pause)
                || snapshot
                || gives_up(step)
        }
        (Candidate, Follower) => {
            heartbeat || step.handles(&Event::Pause) || snapshot || gives_up(step)
        }
        (Leader, Follower) => timed_out || step.finds_log_stalled(),
        (Follower | Candidate, PreCandidate) => timed_out && !plain,
        (Candidate, Leader) => matches!(
            message,
            Some(Message::RequestVoteResponse(response)) if response.vote_granted && of_this_term
        ),
        (PreCandidate | Leader, PreCandidate)
        | (_, Candidate)
        | (Follower | PreCandidate | Leader, Leader) => false,
    }
}

/// Whether a node abandons its campaign because it has reached the highest possible term.
fn gives_up(step: &Step<'_>) -> bool {
    step.fired(Timer::Election) && step.state.current_term() == Term::MAX
}

/// Checks that a node sends messages and acts as leader only after the step's `Persist`, and gives
/// up leadership before it.
fn check_order(actions: &[Action]) -> Result<(), Broken> {
    let is_persist = |action: &Action| matches!(action, Action::Persist(_));
    let Some(persist) = actions.iter().position(is_persist) else {
        return Ok(());
    };
    let (before, after) = actions.split_at(persist);
    let gives_up = |action: &Action| matches!(action, Action::Leadership(Leadership::Lost { .. }));
    let takes = |action: &Action| {
        matches!(action, Action::Leadership(_) | Action::Send { .. }) && !gives_up(action)
    };
    ensure(
        !before.iter().any(takes) && !after.iter().any(gives_up),
        Invariant::LeadershipOrder,
        "an action is on the wrong side of the Persist",
    )
}

fn check_message(
    checker: &Checker,
    index: usize,
    before: &NodeRecord,
    step: &Step<'_>,
    unmoved: bool,
) -> Result<(), Broken> {
    let Some((from, message)) = step.message() else {
        return Ok(());
    };
    let options = &checker.options[index];
    match message {
        Message::RequestPreVote(request) => {
            ensure(
                unmoved && (!step.sets_election_timer() || yields(before, step)),
                Invariant::PreVotePure,
                "a pre-vote has an effect",
            )?;
            let granted = step.grants_a_pre_vote();
            ensure(
                !granted || request.last_log >= step.state.last_log(),
                Invariant::UpToDateGrant,
                "the candidate's log is behind",
            )?;
            let sticks = before.kind == RoleKind::Leader
                || must_refuse_votes(before, options, step.local)
                || request.prospective_term <= before.term;
            ensure(
                !granted || !sticks,
                Invariant::Stickiness,
                "a pre-vote that would be no vote",
            )
        }
        Message::RequestVote(request) => {
            let granted = step.grants_a_vote();
            let up_to_date = request.last_log >= step.state.last_log();
            ensure(
                !granted || up_to_date,
                Invariant::UpToDateGrant,
                "the candidate's log is behind",
            )?;
            let repeated = before.voted_for == Some(from) && before.term == request.term;
            let for_transfer = request.leadership_transfer
                && (before.kind != RoleKind::Leader
                    || transfer::started_transfer(checker, before.term, request.term));
            let sticks = options.protocol == Protocol::Standard
                && !for_transfer
                && !repeated
                && (before.kind == RoleKind::Leader
                    || must_refuse_votes(before, options, step.local));
            ensure(
                !sticks || (unmoved && !granted),
                Invariant::Stickiness,
                "the leader may be alive",
            )
        }
        Message::Heartbeat(_) | Message::AppendEntries(_) => {
            ensure(
                before.kind != RoleKind::Leader || message.term() != before.term,
                Invariant::OneLeaderPerTerm,
                "a leader hears another leader of its term",
            )?;
            ensure(
                unmoved || receives_new_round(before, step),
                Invariant::Timers,
                "an old heartbeat has an effect",
            )
        }
        Message::RequestVoteResponse(_)
        | Message::HeartbeatResponse(_)
        | Message::AppendEntriesResponse(_)
        | Message::RequestPreVoteResponse(_)
        | Message::TimeoutNow(_) => Ok(()),
    }
}

/// Whether the node must still refuse votes, according to either its own state or its clock.
fn must_refuse_votes(before: &NodeRecord, options: &Options, local: LocalTime) -> bool {
    before.in_part_one
        || before
            .contact
            .is_some_and(|contact| local.since(contact) < options.election_timeout)
}
