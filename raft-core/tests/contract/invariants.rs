//! `State::check` finds broken states. The interface cannot create them, so the tests write them as
//! text (feature `serde`).

use raft_core::Options;
use raft_core::state::{State, Violation};
use serde_json::{Value, json};

use crate::common::{Node, ack, plain};

/// The result of the check after these changes of the state.
fn broken(node: &Node, changes: &[(&str, Value)]) -> Result<(), Violation> {
    let mut text = serde_json::to_value(node.raft.state()).unwrap();
    for (place, value) in changes {
        let place = text.pointer_mut(place);
        *place.unwrap_or_else(|| panic!("the state has no such field: {value}")) = value.clone();
    }
    let state: State = serde_json::from_value(text).unwrap();
    state.check(node.raft.config())
}

/// A field, its broken value, and the violation.
type Case = (&'static str, Value, Violation);

fn assert_found(node: &Node, cases: &[Case]) {
    assert_eq!(broken(node, &[]), Ok(()));
    for (place, value, violation) in cases {
        let found = broken(node, &[(place, value.clone())]);
        assert_eq!(found, Err(*violation), "{place}: {value}");
        assert_eq!(violation.to_string(), format!("{violation:?}"));
    }
}

#[test]
fn the_check_finds_a_broken_follower() {
    let short = json!({ "secs": 0, "nanos": 1 });
    let promise = "/hard/election_timeout";
    let fresh = Node::at_term(1, 3, 4);
    let cases = [
        ("/round", json!(1), Violation::RoundWithoutLeader),
        (promise, short.clone(), Violation::PromiseTooShort),
    ];
    assert_found(&fresh, &cases);
    let voted = [
        ("/hard/current_term", json!(0)),
        ("/hard/voted_for", json!(2)),
    ];
    assert_eq!(broken(&fresh, &voted), Err(Violation::ActiveInTermZero));
    let led = [("/leader", json!(1)), ("/round", json!(1))];
    assert_eq!(broken(&fresh, &led), Err(Violation::Leader));
    let cases = [
        ("/hard/current_term", json!(0), Violation::ActiveInTermZero),
        ("/round", json!(0), Violation::RoundWithoutLeader),
    ];
    assert_found(&Node::new(1, 3).following(2), &cases);
    let cases = [(promise, short, Violation::PromiseInPlainRaft)];
    assert_found(&Node::with(1, 3, plain()), &cases);
}

#[test]
fn the_check_finds_a_broken_pre_candidate_or_candidate() {
    let granted = "/role/PreCandidate/granted";
    let cases = [
        (granted, json!(0b0010), Violation::Votes),
        (granted, json!(0b1001), Violation::Votes),
        (granted, json!(0b0011), Violation::Votes),
        ("/paused", json!(true), Violation::CampaignsPaused),
    ];
    assert_found(&Node::at_term(1, 3, 4).pre_candidate(), &cases);
    let granted = "/role/Candidate/granted";
    let candidate = Node::new(1, 5).candidate();
    let cases = [
        ("/hard/voted_for", json!(2), Violation::NoVoteForItself),
        (granted, json!(0b00111), Violation::Votes),
        (granted, json!(0b00110), Violation::Votes),
    ];
    assert_found(&candidate, &cases);
    let led = [("/leader", json!(2)), ("/round", json!(1))];
    assert_eq!(broken(&candidate, &led), Err(Violation::Leader));
}

#[test]
fn the_check_finds_a_broken_leader() {
    let answered = "/role/Leader/answered";
    let cases = [
        ("/hard/voted_for", json!(null), Violation::NoVoteForItself),
        ("/leader", json!(2), Violation::Leader),
        (answered, json!([1, 2, 0]), Violation::Rounds),
        (answered, json!([0, 0, 0]), Violation::Rounds),
        (answered, json!([1, 0]), Violation::Rounds),
        ("/role/Leader/confirmed", json!(1), Violation::Rounds),
        ("/role/Leader/armed_at", json!(2), Violation::Rounds),
    ];
    assert_found(&Node::new(1, 3).leader(), &cases);
}

#[test]
fn the_check_finds_a_promise_or_a_confirmed_round_in_plain_raft() {
    let follower = Node::with(1, 3, plain());
    let part = [("/role/Follower/part", json!("LeaderAlive"))];
    assert_eq!(broken(&follower, &part), Err(Violation::PromiseInPlainRaft));
    let mut leader = Node::with(1, 3, plain()).leader();
    let _ = leader.receive(2, ack(1, 1));
    let confirmed = [("/role/Leader/confirmed", json!(1))];
    assert_eq!(
        broken(&leader, &confirmed),
        Err(Violation::PromiseInPlainRaft)
    );
}

#[test]
fn the_check_finds_a_broken_log() {
    let cases = [
        ("/log/commit", json!(2), Violation::Log),
        ("/log/verified", json!(0), Violation::Log),
        ("/log/leader_commit", json!(0), Violation::Log),
        ("/log/last/index", json!(0), Violation::Log),
        ("/log/last/term", json!(2), Violation::Log),
        ("/log/runs", json!([]), Violation::Log),
        ("/log/runs/0/first", json!(0), Violation::Log),
        ("/log/has_base", json!(false), Violation::Log),
    ];
    let leader = Node::with_own_log(1, 1, Options::default()).leader();
    assert_found(&leader, &cases);
    let members = serde_json::to_value(leader.raft.state().membership()).unwrap();
    let never_changed = [("/log/earlier", json!([members]))];
    assert_eq!(broken(&leader, &never_changed), Err(Violation::Log));
}

#[test]
fn the_check_finds_a_leader_that_is_wrong_about_its_followers() {
    let progress = "/role/Leader/replication/progress";
    let own = "/role/Leader/replication/progress/0/matched";
    let matched = "/role/Leader/replication/progress/1/matched";
    let next = "/role/Leader/replication/progress/1/next";
    let cases = [
        (
            "/role/Leader/replication",
            json!(null),
            Violation::Replication,
        ),
        (progress, json!([]), Violation::Replication),
        (own, json!(0), Violation::Replication),
        (matched, json!(1), Violation::Replication),
        (next, json!(0), Violation::Replication),
        (next, json!(3), Violation::Replication),
    ];
    assert_found(
        &Node::with_own_log(1, 3, Options::default()).leader(),
        &cases,
    );
}
