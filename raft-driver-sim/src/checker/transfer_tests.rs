//! Tests of the checks of leadership transfers.

use raft_core::message::{RequestVote, Round, TimeoutNow};
use raft_core::report::LostReason;
use raft_core::{Event, HardState, LogPosition, Message, NodeId, Term};

use super::step_tests::{leader, take, watching};
use super::tests::{NOW, at, broken, vote};
use super::{Checker, Invariant, Step, history, leases, rounds, transitions};

/// Node 0 leads term 1. Its round of 0 ms is confirmed, and it begins a transfer to node 1 at
/// 20 ms.
fn start_transfer(stopped: bool) -> Checker {
    let mut raft = leader();
    let mut checker = watching(&raft, at(0));
    checker.leaders.insert(Term(1), 0);
    checker.seen[0].leading = Some(Term(1));
    rounds::round_started(&mut checker, NOW, 0, Term(1), Round(1), at(0));
    checker.seen[2].acknowledged = (Term(1), Round(1));
    leases::confirmed(
        &mut checker,
        NOW,
        0,
        (Term(1), Round(1)),
        Some(at(400)),
        |_| at(10),
    );
    let to = Some(NodeId(1));
    let (event, actions) = take(&mut raft, Event::TransferLeadership { to, stopped });
    let step = Step {
        event: &event,
        actions: &actions,
        state: raft.state(),
        config: raft.config(),
        local: at(20),
    };
    transitions::stepped(&mut checker, NOW, 0, &step);
    history::lost(&mut checker, NOW, 0, Term(1), LostReason::Transfer, at(20));
    for seen in &mut checker.seen {
        seen.term = Term(2);
    }
    assert_eq!(checker.violation(), None);
    checker
}

fn disk(vote: u64) -> HardState {
    HardState {
        current_term: Term(2),
        voted_for: Some(NodeId(vote)),
        ..HardState::first_boot()
    }
}

fn send_timeout_now(checker: &mut Checker, to: u64, stopped: bool) {
    let term = Term(1);
    let request = Message::TimeoutNow(TimeoutNow { term, stopped });
    history::sent(checker, NOW, 0, NodeId(to), &request, &disk(0));
}

fn campaign(checker: &mut Checker, node: usize) {
    let request = Message::RequestVote(RequestVote {
        term: Term(2),
        last_log: LogPosition::default(),
        leadership_transfer: true,
    });
    history::sent(checker, NOW, node, NodeId(2), &request, &disk(node as u64));
}

/// Node 1 gains term 2 when the clock of node 0 shows `now` milliseconds.
fn take_over(mut checker: Checker, predecessor_stopped: bool, now: u64) -> Option<Invariant> {
    campaign(&mut checker, 1);
    history::sent(&mut checker, NOW, 2, NodeId(1), &vote(2), &disk(1));
    let clocks = |_| at(now);
    history::gained(
        &mut checker,
        NOW,
        1,
        Term(2),
        predecessor_stopped,
        &disk(1),
        clocks,
    );
    broken(&checker)
}

#[test]
fn finds_a_successor_before_the_old_leaders_work_can_stop() {
    let mut stopped = start_transfer(true);
    send_timeout_now(&mut stopped, 1, true);
    assert_eq!(take_over(stopped, true, 21), None);
    let mut unstopped = start_transfer(false);
    send_timeout_now(&mut unstopped, 1, false);
    let early = take_over(unstopped.clone(), false, 119);
    assert_eq!(early, Some(Invariant::OneLease));
    assert_eq!(take_over(unstopped, false, 120), None);
}

#[test]
fn finds_a_successor_that_assumes_wrongly_that_work_has_stopped() {
    let mut checker = start_transfer(false);
    send_timeout_now(&mut checker, 1, false);
    assert_eq!(take_over(checker, true, 120), Some(Invariant::OneLease));
}

#[test]
fn finds_a_timeout_now_with_a_wrong_target_or_flag() {
    for (to, stopped) in [(2, false), (1, true)] {
        let mut checker = start_transfer(false);
        send_timeout_now(&mut checker, to, stopped);
        assert_eq!(broken(&checker), Some(Invariant::Stickiness));
    }
}

#[test]
fn finds_a_vote_request_that_overrides_stickiness_without_a_transfer() {
    let mut no_transfer = start_transfer(true);
    campaign(&mut no_transfer, 1);
    assert_eq!(broken(&no_transfer), Some(Invariant::Stickiness));
    let mut to_another = start_transfer(true);
    send_timeout_now(&mut to_another, 1, true);
    campaign(&mut to_another, 2);
    assert_eq!(broken(&to_another), Some(Invariant::Stickiness));
}

#[test]
fn finds_a_vote_request_that_overrides_stickiness_in_a_later_term() {
    let mut checker = start_transfer(true);
    send_timeout_now(&mut checker, 1, true);
    campaign(&mut checker, 1);
    assert_eq!(broken(&checker), None);
    checker.seen[1].term = Term(3);
    let request = Message::RequestVote(RequestVote {
        term: Term(3),
        last_log: LogPosition::default(),
        leadership_transfer: true,
    });
    let durable = HardState {
        current_term: Term(3),
        ..disk(1)
    };
    history::sent(&mut checker, NOW, 1, NodeId(2), &request, &durable);
    assert_eq!(broken(&checker), Some(Invariant::Stickiness));
}
