//! Commits that a driver has learned of without a Raft message.

use std::assert_matches;

use raft_core::log::{Change, LogAction};
use raft_core::message::AppendEntries;
use raft_core::state::RoleKind;
use raft_core::{Action, Event, LogIndex, LogPosition, Message, NodeId, Term};

use super::driver::Driver;
use super::steps::*;

/// Node 1 as a follower in term 2. It has synced three entries of term 1, and does not know that
/// any is committed.
fn follower() -> Driver {
    let mut driver = Driver::new(3);
    driver.receive(2, Message::AppendEntries(entries(2, at(0, 0), 1, 3)));
    driver.synced();
    driver
}

/// That node as the leader of term 3, whose first entry is the fourth.
fn leader() -> Driver {
    let mut driver = follower();
    driver.elect();
    driver.synced();
    driver
}

fn learn(driver: &mut Driver, position: LogPosition, term: u64) -> Vec<Action> {
    let term = Some(Term(term));
    driver.node.step(Event::LearnCommit { position, term });
    driver.carry_out()
}

fn commit(through: LogPosition) -> Action {
    Action::Log(LogAction::Commit { through })
}

fn without_term(position: LogPosition) -> Event {
    let term = None;
    Event::LearnCommit { position, term }
}

fn role(driver: &Driver) -> RoleKind {
    driver.node.raft().state().role().kind()
}

#[test]
fn a_follower_commits_an_entry_that_it_learns_is_committed() {
    let mut follower = follower();
    assert_eq!(learn(&mut follower, at(1, 2), 2), [commit(at(1, 2))]);
    assert_eq!(learn(&mut follower, at(1, 1), 9), []);
    assert_eq!(follower.node.raft().state().commit(), LogIndex(2));
}

// Without it: the node applies a dead leader's entry in place of the committed one.
#[test]
fn a_learned_commit_of_an_entry_that_is_not_in_the_log_changes_nothing() {
    for mut driver in [follower(), leader()] {
        for position in [at(2, 2), at(1, 9)] {
            assert_eq!(learn(&mut driver, position, 9), []);
            assert_eq!(driver.node.step(without_term(position)), []);
        }
    }
}

// Without it: the leader of term 4, which may not have the entry, contradicts the committed log of
// its follower.
#[test]
fn the_term_of_a_learned_commit_is_durable_before_the_commit() {
    for mut driver in [follower(), leader()] {
        let actions = learn(&mut driver, at(1, 3), 5);
        let persists = |action: &Action| matches!(action, Action::Persist(action) if action.current_term == Term(5));
        assert!(place(&actions, persists) < place(&actions, |action| *action == commit(at(1, 3))));
        assert_eq!(role(&driver), RoleKind::Follower);
    }
}

#[test]
fn a_node_that_learns_a_commit_of_its_term_keeps_campaigning() {
    let mut driver = follower();
    while role(&driver) == RoleKind::Follower {
        driver.now = driver.node.deadlines().earliest().unwrap();
        driver.carry_out();
    }
    assert_eq!(learn(&mut driver, at(1, 3), 2), [commit(at(1, 3))]);
    assert_eq!(role(&driver), RoleKind::PreCandidate);
}

#[test]
fn only_a_leader_learns_a_commit_without_its_term() {
    assert_eq!(follower().node.step(without_term(at(1, 3))), []);
    assert_eq!(
        leader().node.step(without_term(at(1, 3))),
        [commit(at(1, 3))]
    );
}

#[test]
fn a_leader_learns_no_commit_of_its_own_term() {
    let mut leader = leader();
    assert_eq!(leader.node.raft().state().last_log(), at(3, 4));
    assert_eq!(leader.node.step(without_term(at(3, 4))), []);
    assert_eq!(learn(&mut leader, at(3, 4), 3), []);
}

// Without it: the removed member never gets the entry, and requests votes forever.
#[test]
fn a_leader_that_learns_that_a_removal_is_committed_tells_the_removed_member() {
    let change = Some(Change::Remove(NodeId(3)));
    let removal = AppendEntries {
        change,
        ..entries(2, at(1, 3), 2, 1)
    };
    let mut driver = follower();
    driver.receive(2, Message::AppendEntries(removal));
    driver.synced();
    driver.elect();
    assert_eq!(driver.node.step(without_term(at(1, 3))), [commit(at(1, 3))]);
    let sent = sent_to(3, driver.node.step(without_term(at(2, 4))));
    assert_matches!(sent[..], [request] if request.change == change);
}
