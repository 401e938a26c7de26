//! Tests of the checks that depend on the history of a run.

use core::time::Duration;

use raft_core::message::{Heartbeat, HeartbeatResponse, RequestVoteResponse, Round};
use raft_core::report::LostReason;
use raft_core::state::State;
use raft_core::{
    Config, HardState, Leadership, LogIndex, LogPosition, Membership, Message, NodeId, Options,
    Raft, Term,
};

use super::{Checker, Invariant, history, leases, rounds};
use crate::random::{Random, Stream};
use crate::settings::Settings;
use crate::time::{LocalTime, Time};

pub(super) const NOW: Time = Time::from_nanos(0);

pub(super) fn checker() -> Checker {
    Checker::new(&Settings::default(), 1)
}

pub(super) fn broken(checker: &Checker) -> Option<Invariant> {
    checker.violation().map(|violation| violation.invariant)
}

fn disk(term: u64, vote: Option<u64>) -> HardState {
    HardState {
        current_term: Term(term),
        voted_for: vote.map(NodeId),
        election_timeout: Options::default().election_timeout,
    }
}

fn reach(checker: &mut Checker, term: u64) {
    for seen in &mut checker.seen {
        seen.term = Term(term);
    }
}

pub(super) fn vote(term: u64) -> Message {
    Message::RequestVoteResponse(RequestVoteResponse {
        term: Term(term),
        vote_granted: true,
    })
}

pub(super) fn heartbeat(term: u64, round: u64) -> Heartbeat {
    Heartbeat {
        term: Term(term),
        round: Round(round),
        lease: Duration::from_millis(400),
    }
}

pub(super) fn at(milliseconds: u64) -> LocalTime {
    LocalTime::from_nanos(milliseconds * 1_000_000)
}

fn gains(checker: &mut Checker, index: usize, term: u64, now: LocalTime) {
    let disk = disk(term, Some(index as u64));
    history::gained(checker, NOW, index, Term(term), false, &disk, |_| now);
}

/// Node 1 votes for node 0 in `term`, and node 0 leads.
fn elect(checker: &mut Checker, term: u64) {
    reach(checker, term);
    history::sent(
        checker,
        NOW,
        1,
        NodeId(0),
        &vote(term),
        &disk(term, Some(0)),
    );
    gains(checker, 0, term, at(0));
}

fn fresh_state() -> State {
    let members = Membership::new(&[0, 1, 2].map(NodeId)).expect("three voters");
    let config = Config::new(NodeId(0), Options::default()).expect("valid");
    let random = Random::new(1, Stream::Script);
    let last_log = LogPosition::default();
    let (raft, _) =
        Raft::restore(config, members, HardState::first_boot(), last_log, random).expect("fresh");
    raft.state().clone()
}

#[test]
fn accepts_an_election() {
    let mut checker = checker();
    elect(&mut checker, 1);
    rounds::round_started(&mut checker, NOW, 0, Term(1), Round(1), at(0));
    let message = Message::Heartbeat(heartbeat(1, 1));
    history::sent(&mut checker, NOW, 0, NodeId(1), &message, &disk(1, Some(0)));
    history::lost(&mut checker, NOW, 0, Term(1), LostReason::Transfer, at(0));
    assert_eq!(checker.violation(), None);
}

#[test]
fn finds_two_leaders_of_a_term_at_different_times() {
    let mut checker = checker();
    elect(&mut checker, 1);
    history::lost(&mut checker, NOW, 0, Term(1), LostReason::Transfer, at(0));
    gains(&mut checker, 2, 1, at(0));
    assert_eq!(broken(&checker), Some(Invariant::OneLeaderPerTerm));
}

#[test]
fn finds_a_heartbeat_without_an_election() {
    let mut checker = checker();
    elect(&mut checker, 1);
    let message = Message::Heartbeat(heartbeat(1, 1));
    history::sent(&mut checker, NOW, 2, NodeId(1), &message, &disk(1, Some(2)));
    assert_eq!(broken(&checker), Some(Invariant::OneLeaderPerTerm));
}

#[test]
fn finds_a_second_vote_in_a_term() {
    let mut checker = checker();
    reach(&mut checker, 1);
    history::sent(&mut checker, NOW, 1, NodeId(0), &vote(1), &disk(1, Some(0)));
    history::sent(&mut checker, NOW, 1, NodeId(0), &vote(1), &disk(1, Some(0)));
    assert_eq!(broken(&checker), None);
    history::sent(&mut checker, NOW, 1, NodeId(2), &vote(1), &disk(1, Some(2)));
    assert_eq!(broken(&checker), Some(Invariant::VoteOncePerTerm));
}

#[test]
fn finds_a_leader_without_a_majority() {
    let members = Membership::new(&[0, 1, 2].map(NodeId)).expect("three voters");
    let gained = Leadership::Gained {
        term: Term(1),
        predecessor_stopped: false,
    };
    let mut alone = checker();
    let mut elected = alone.clone();
    rounds::majority(&mut alone, NOW, 0, &members, &gained);
    assert_eq!(broken(&alone), Some(Invariant::QuorumBacked));
    elect(&mut elected, 1);
    rounds::majority(&mut elected, NOW, 0, &members, &gained);
    assert_eq!(broken(&elected), None);
}

#[test]
fn finds_a_vote_that_is_not_on_the_disk() {
    for durable in [disk(0, None), disk(1, None), disk(1, Some(2))] {
        let mut checker = checker();
        reach(&mut checker, 1);
        history::sent(&mut checker, NOW, 1, NodeId(0), &vote(1), &durable);
        assert_eq!(broken(&checker), Some(Invariant::Durability), "{durable:?}");
    }
}

#[test]
fn finds_a_falling_term_and_a_changed_vote_on_a_disk() {
    for (before, after, invariant) in [
        (disk(2, None), disk(1, None), Invariant::TermMonotone),
        (disk(2, Some(0)), disk(2, None), Invariant::VoteImmutable),
        (disk(2, Some(0)), disk(2, Some(1)), Invariant::VoteImmutable),
    ] {
        let mut checker = checker();
        history::persists(&mut checker, NOW, 0, &before, &after);
        assert_eq!(broken(&checker), Some(invariant));
    }
}

#[test]
fn finds_leadership_that_is_gained_or_lost_twice() {
    let mut checker = checker();
    elect(&mut checker, 1);
    let mut gained_twice = checker.clone();
    elect(&mut gained_twice, 2);
    assert_eq!(broken(&gained_twice), Some(Invariant::LeadershipOrder));
    history::lost(&mut checker, NOW, 0, Term(1), LostReason::Transfer, at(0));
    history::lost(&mut checker, NOW, 0, Term(1), LostReason::Transfer, at(0));
    assert_eq!(broken(&checker), Some(Invariant::LeadershipOrder));
}

#[test]
fn finds_a_round_without_a_start_time() {
    let mut checker = checker();
    elect(&mut checker, 1);
    let message = Message::Heartbeat(heartbeat(1, 1));
    history::sent(&mut checker, NOW, 0, NodeId(1), &message, &disk(1, Some(0)));
    assert_eq!(broken(&checker), Some(Invariant::OneLease));
}

/// Node 0 leads in term 1, and a majority confirms its first round, which began at 0 ms.
fn confirm(checker: &mut Checker, ends: LocalTime) {
    elect(checker, 1);
    rounds::round_started(checker, NOW, 0, Term(1), Round(1), at(0));
    checker.seen[2].acknowledged = (Term(1), Round(1));
    leases::confirmed(checker, NOW, 0, (Term(1), Round(1)), Some(ends), |_| at(10));
}

/// Node 1 gains term 2 with the vote of node 2, when the clock of node 0 shows `now`.
fn successor(mut checker: Checker, now: LocalTime) -> Option<Invariant> {
    reach(&mut checker, 2);
    history::sent(&mut checker, NOW, 2, NodeId(1), &vote(2), &disk(2, Some(1)));
    gains(&mut checker, 1, 2, now);
    broken(&checker)
}

#[test]
fn finds_two_leases_on_different_clocks() {
    let clocks = |now: u64| move |node: usize| at(now + 1_000 * node as u64);
    let mut checker = checker();
    confirm(&mut checker, at(400));
    checker.seen[1].leading = Some(Term(2));
    checker.seen[2].acknowledged = (Term(2), Round(1));
    rounds::round_started(&mut checker, NOW, 1, Term(2), Round(1), at(1_390));
    let confirmed = (Term(2), Round(1));
    let mut early = checker.clone();
    leases::confirmed(&mut early, NOW, 1, confirmed, Some(at(1_790)), clocks(399));
    assert_eq!(broken(&early), Some(Invariant::OneLease));
    leases::confirmed(
        &mut checker,
        NOW,
        1,
        confirmed,
        Some(at(1_790)),
        clocks(491),
    );
    assert_eq!(broken(&checker), None);
}

#[test]
fn finds_an_early_successor_also_after_a_crash() {
    let mut checker = checker();
    confirm(&mut checker, at(400));
    assert_eq!(
        successor(checker.clone(), at(490)),
        Some(Invariant::OneLease)
    );
    assert_eq!(successor(checker.clone(), at(491)), None);
    checker.restored(NOW, 0, at(20), &fresh_state(), &disk(0, None));
    assert_eq!(
        successor(checker.clone(), at(490)),
        Some(Invariant::OneLease)
    );
    assert_eq!(successor(checker, at(491)), None);
}

#[test]
fn finds_an_early_successor_of_a_leader_that_learnt_a_higher_term() {
    let mut checker = checker();
    confirm(&mut checker, at(400));
    history::lost(
        &mut checker,
        NOW,
        0,
        Term(1),
        LostReason::HigherTerm,
        at(20),
    );
    assert_eq!(
        successor(checker.clone(), at(490)),
        Some(Invariant::OneLease)
    );
    assert_eq!(successor(checker, at(491)), None);
}

#[test]
fn finds_a_lease_that_is_too_long() {
    for (ends, verdict) in [(400, None), (401, Some(Invariant::OneLease))] {
        let mut checker = checker();
        confirm(&mut checker, at(ends));
        assert_eq!(broken(&checker), verdict);
    }
}

#[test]
fn finds_a_round_that_half_of_the_voters_confirm() {
    let settings = Settings {
        nodes: 12,
        ..Settings::default()
    };
    let mut checker = Checker::new(&settings, 1);
    reach(&mut checker, 1);
    for voter in 1..=6 {
        history::sent(
            &mut checker,
            NOW,
            voter,
            NodeId(0),
            &vote(1),
            &disk(1, Some(0)),
        );
    }
    gains(&mut checker, 0, 1, at(0));
    rounds::round_started(&mut checker, NOW, 0, Term(1), Round(1), at(0));
    let response = Message::HeartbeatResponse(HeartbeatResponse {
        term: Term(1),
        success: true,
        round: Round(1),
        can_campaign: true,
        commit: LogIndex(0),
    });
    for voter in 1..=5 {
        history::sent(
            &mut checker,
            NOW,
            voter,
            NodeId(0),
            &response,
            &disk(1, Some(0)),
        );
    }
    let mut half = checker.clone();
    let members: Vec<NodeId> = (0..12).map(NodeId).collect();
    let members = Membership::new(&members).expect("few voters");
    let confirmed = Leadership::Confirmed {
        term: Term(1),
        round: Round(1),
    };
    rounds::majority(&mut half, NOW, 0, &members, &confirmed);
    assert_eq!(broken(&half), Some(Invariant::QuorumBacked));
    history::sent(
        &mut checker,
        NOW,
        6,
        NodeId(0),
        &response,
        &disk(1, Some(0)),
    );
    rounds::majority(&mut checker, NOW, 0, &members, &confirmed);
    assert_eq!(broken(&checker), None);
}

#[test]
fn finds_a_heartbeat_with_a_wrong_lease() {
    let mut checker = checker();
    elect(&mut checker, 1);
    rounds::round_started(&mut checker, NOW, 0, Term(1), Round(1), at(0));
    let message = Message::Heartbeat(Heartbeat {
        lease: Duration::from_millis(399),
        ..heartbeat(1, 1)
    });
    history::sent(&mut checker, NOW, 0, NodeId(1), &message, &disk(1, Some(0)));
    assert_eq!(broken(&checker), Some(Invariant::OneLease));
}

#[test]
fn finds_a_round_after_the_end_of_a_leadership() {
    let mut checker = checker();
    confirm(&mut checker, at(400));
    history::lost(&mut checker, NOW, 0, Term(1), LostReason::Transfer, at(20));
    let mut begins = checker.clone();
    rounds::round_started(&mut begins, NOW, 0, Term(1), Round(2), at(30));
    assert_eq!(broken(&begins), Some(Invariant::LeadershipOrder));
    leases::confirmed(&mut checker, NOW, 0, (Term(1), Round(1)), None, |_| at(30));
    assert_eq!(broken(&checker), Some(Invariant::LeadershipOrder));
}

#[test]
fn finds_a_restart_without_the_state_of_the_disk() {
    let mut checker = checker();
    let state = fresh_state();
    checker.restored(NOW, 0, at(0), &state, &disk(3, Some(1)));
    assert_eq!(broken(&checker), Some(Invariant::Durability));
}

#[test]
fn finds_a_leader_that_stays_without_a_majority() {
    let mut checker = checker();
    checker.seen[0].kind = raft_core::state::RoleKind::Leader;
    rounds::election_timer_set(&mut checker, 0, at(100));
    // 2T, and half a heartbeat interval.
    rounds::turn_ended(&mut checker, NOW, 0, at(1_125));
    assert_eq!(broken(&checker), None);
    rounds::turn_ended(&mut checker, NOW, 0, at(1_126));
    assert_eq!(broken(&checker), Some(Invariant::CheckQuorum));
}
