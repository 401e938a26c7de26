//! `Node` minimizes messages: it merges pending ones, and piggybacks the commit index on the next
//! entries.

use std::assert_matches;

use raft_core::log::{Change, LogAction};
use raft_core::message::{AppendEntriesResponse, Round};
use raft_core::{Action, Event, LogIndex, Message, NodeId, Options, Term};

use super::driver::{Driver, commits};
use super::steps::*;

/// Delivers an acknowledgement to the leader, without executing the resulting actions.
fn respond(leader: &mut Driver, from: u64, through: u64) {
    let response = AppendEntriesResponse {
        term: Term(1),
        round: Round(1),
        result: matched(through),
    };
    leader
        .node
        .receive(NodeId(from), Message::AppendEntriesResponse(response), 0);
}

/// Executes all actions, with a quick disk.
fn settle(leader: &mut Driver) -> Vec<Action> {
    [leader.carry_out(), leader.synced()].concat()
}

/// A leader of three whose followers have its first entry.
fn leader() -> Driver {
    let mut leader = Driver::leader(3);
    leader.confirm();
    respond(&mut leader, 2, 1);
    respond(&mut leader, 3, 1);
    settle(&mut leader);
    leader
}

/// For each message to a follower: the previous index, the number of entries, and the commit index.
fn told(id: u64, actions: &[Action]) -> Vec<(u64, u32, u64)> {
    let sent = sent_to(id, actions).into_iter();
    sent.map(|append| {
        (
            append.prev_log.index.0,
            append.entries.count,
            append.leader_commit.0,
        )
    })
    .collect()
}

fn propose(leader: &mut Driver, count: u32) -> Vec<Action> {
    leader.node.propose(count).unwrap();
    settle(leader)
}

fn commit(leader: &mut Driver, through: u64) -> Vec<Action> {
    respond(leader, 2, through);
    settle(leader)
}

fn change(leader: &mut Driver, change: Change) {
    leader.node.step(Event::ChangeMembers {
        change,
        since: None,
    });
}

#[test]
fn proposals_in_a_row_share_a_write_and_a_message() {
    let mut leader = leader();
    for index in 2..66 {
        assert_eq!(leader.node.propose(1), Ok(at(1, index)));
    }
    let actions = settle(&mut leader);
    assert_matches!(
        log_actions(&actions)[..],
        [LogAction::Append(append)] if append.entries.count == 64
    );
    assert_eq!([2, 3].map(|id| told(id, &actions)), [[(1, 64, 1)]; 2]);
}

#[test]
fn proposals_in_a_row_keep_the_limits_and_the_state_of_single_proposals() {
    let mut leader = leader();
    propose(&mut leader, 1_000);
    let mut bare = leader.node.raft().clone();
    for _ in 0..70 {
        let _ = leader.node.propose(1_000);
        let _ = bare.step(Event::Propose { count: 1_000 });
        assert_eq!(leader.node.raft().state(), bare.state());
    }
    let remaining = Options::default().window - 1_000;
    assert_eq!(told(2, &settle(&mut leader)), [(1_001, remaining, 1)]);
}

#[test]
fn a_commit_index_is_piggybacked_on_the_next_entries() {
    let mut leader = leader();
    propose(&mut leader, 1);
    respond(&mut leader, 2, 2);
    assert_eq!(told(3, &propose(&mut leader, 1)), [(2, 1, 2)]);
}

#[test]
fn messages_that_have_waited_for_a_sync_leave_as_one() {
    let mut leader = leader();
    leader.node.propose(1).unwrap();
    leader.carry_out();
    respond(&mut leader, 2, 2);
    for _ in 0..3 {
        leader.node.propose(1).unwrap();
        assert_eq!(told(2, &leader.carry_out()), []);
    }
    let actions = leader.synced();
    assert_eq!([2, 3].map(|id| told(id, &actions)), [[(2, 3, 2)]; 2]);
}

#[test]
fn a_membership_change_is_sent_alone() {
    let mut leader = leader();
    leader.node.propose(1).unwrap();
    change(&mut leader, Change::AddLearner(NodeId(4)));
    assert_eq!(
        told(2, &propose(&mut leader, 1)),
        [(1, 1, 1), (2, 1, 1), (3, 1, 1)]
    );
}

#[test]
fn only_the_last_commit_of_a_burst_has_a_notice() {
    let mut leader = leader();
    propose(&mut leader, 2);
    assert_eq!(told(3, &commit(&mut leader, 2)), []);
    assert_eq!(told(3, &commit(&mut leader, 3)), [(3, 0, 3)]);
}

#[test]
fn on_request_only_a_follower_that_waits_gets_a_notice_before_the_next_round() {
    let mut leader = leader();
    leader.node.tell_commits_on_request();
    propose(&mut leader, 2);
    leader.node.tell_commit(NodeId(3), LogIndex(2));
    assert_eq!(settle(&mut leader), []);
    let actions = commit(&mut leader, 2);
    assert_eq!(told(2, &actions), []);
    assert_eq!(told(3, &actions), [(3, 0, 2)]);
    assert_eq!(told(3, &commit(&mut leader, 3)), []);
    for expected in [&[(3, 0, 3)][..], &[]] {
        leader.node.tell_commit(NodeId(3), LogIndex(3));
        assert_eq!(told(3, &settle(&mut leader)), expected);
    }
    leader.now += Options::default().heartbeat_interval;
    assert_eq!(told(2, &settle(&mut leader)), [(3, 0, 3)]);
}

#[test]
fn the_first_commit_and_a_membership_change_are_announced_without_a_request() {
    let mut leader = Driver::leader(3);
    leader.node.tell_commits_on_request();
    leader.confirm();
    assert_eq!(told(2, &commit(&mut leader, 1)), [(1, 0, 1)]);
    change(&mut leader, Change::AddLearner(NodeId(4)));
    settle(&mut leader);
    assert_eq!(told(2, &commit(&mut leader, 2)), [(2, 0, 2)]);
}

#[test]
fn a_member_that_returns_waits_for_nothing() {
    let mut leader = leader();
    leader.node.tell_commits_on_request();
    leader.node.tell_commit(NodeId(3), LogIndex(99));
    for (index, step) in [
        (2, Change::Remove(NodeId(3))),
        (3, Change::AddLearner(NodeId(3))),
    ] {
        change(&mut leader, step);
        commit(&mut leader, index);
    }
    respond(&mut leader, 3, 3);
    assert_eq!(told(3, &propose(&mut leader, 1)), [(3, 1, 3)]);
    assert_eq!(told(3, &commit(&mut leader, 4)), []);
}

// Without it: a piggybacked commit index takes effect one sync later than a separate commit notice
// would.
#[test]
fn a_commit_passes_the_write_of_later_entries_unless_they_change_the_members() {
    for change in [None, Some(Change::Remove(NodeId(3)))] {
        let mut follower = Driver::new(3);
        follower.receive(2, Message::AppendEntries(entries(1, at(0, 0), 1, 1)));
        follower.synced();
        let mut next = committed(entries(1, at(1, 1), 1, 1), 1);
        next.change = change;
        let actions = follower.receive(2, Message::AppendEntries(next));
        assert_eq!(
            (commits(&actions), result(&actions)),
            (change.is_none(), None)
        );
    }
}
