//! Compaction and snapshots: section 7.

use raft_core::log::{Change, Entries, LogAction, LogError, StoredLog};
use raft_core::{Config, Event, HardState, Membership, NodeId, Options, Raft, Timer};

use super::replicas::{Parcel, Replicas};
use super::steps::*;
use crate::common::split_mix::SplitMix64;

fn initial_members() -> Membership {
    Membership::new(&[1, 2, 3].map(NodeId)).unwrap()
}

/// Node 3 lags by five entries, which the leader has compacted.
fn left_behind() -> Replicas {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    replicas.cut.push(3);
    replicas.propose(1, 5);
    replicas.deliver_all();
    replicas.compact(1, 0);
    replicas.cut.clear();
    replicas
}

#[test]
fn a_snapshot_keeps_the_entries_after_it() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(entries(1, at(0, 0), 1, 3));
    let actions = replicas.install(2, at(1, 2));
    let through = at(1, 2);
    assert_eq!(log_actions(&actions), [LogAction::Commit { through }]);
    assert_eq!((replicas.commit_of(2), replicas.last(2)), (2, 3));
    // An older snapshot changes nothing.
    assert_eq!(replicas.install(2, at(1, 1)), []);
}

// Without it: stale entries after the snapshot, which no leader has, are kept forever.
#[test]
fn a_snapshot_replaces_a_log_that_differs() {
    let mut replicas = Replicas::with_logs(&[&[], &[1, 1, 1, 1], &[2]], Options::default());
    let position = at(2, 3);
    let actions = replicas.install(2, position);
    assert_eq!(
        log_actions(&actions),
        [LogAction::InstallSnapshot { position }]
    );
    assert_eq!(replicas.raft(2).state().last_log(), position);
}

// Without it: node 2 keeps a change that was never committed, and two majorities have no voter in
// common.
#[test]
fn a_snapshot_brings_its_members() {
    let mut replicas = Replicas::new(3, Options::default());
    let mut change = entries(1, at(0, 0), 1, 1);
    change.change = Some(Change::Remove(NodeId(3)));
    replicas.follow(change);
    assert_ne!(*replicas.raft(2).state().membership(), initial_members());
    replicas.install(2, at(2, 1));
    assert_eq!(*replicas.raft(2).state().membership(), initial_members());
}

#[test]
fn a_snapshot_is_taken_with_the_members_as_of_its_end() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    replicas.change(1, Change::Remove(NodeId(3)));
    let state = replicas.raft(1).state();
    assert_eq!(state.members_at(at(1, 1).index), Some(&initial_members()));
    assert_eq!(state.members_at(at(1, 2).index), Some(state.membership()));
    assert_eq!(state.membership().voters().count(), 2);
    assert_eq!(state.members_at(at(1, 3).index), None);
}

#[test]
fn only_committed_entries_are_compacted() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(committed(entries(1, at(0, 0), 1, 3), 2));
    for (through, base) in [(3, 0), (9, 0), (2, 2), (1, 2)] {
        let through = at(0, through).index;
        replicas.step(2, Event::Compacted { through });
        let log = replicas.raft(2).state().log().unwrap();
        assert_eq!(log.base().index.0, base, "{through}");
    }
}

// The driver deletes the entries later, perhaps on another thread. Without it: the core asks it to
// send entries that are gone.
#[test]
fn the_core_asks_for_no_entry_that_is_about_to_be_deleted() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    replicas.cut.push(3);
    replicas.propose(1, 5);
    replicas.deliver_all();
    let through = at(1, 6).index;
    replicas.step(1, Event::Compacted { through });
    replicas.cut.clear();
    replicas.entries_sent = 0;
    replicas.round(1);
    replicas.round(1);
    assert_eq!(replicas.entries_sent, 0);
}

#[test]
fn a_follower_that_needs_deleted_entries_gets_a_snapshot() {
    let mut replicas = left_behind();
    replicas.round(1);
    replicas.round(1);
    assert_eq!((replicas.commit_of(3), replicas.last(3)), (6, 6));
    assert_eq!(replicas.raft(3).state().log().unwrap().base().index.0, 6);
}

// Without it: the tail of the log is sent with each round, while a snapshot takes minutes.
#[test]
fn a_follower_that_loads_a_snapshot_gets_no_entries() {
    let mut replicas = left_behind();
    replicas.fire(1, Timer::Heartbeat);
    replicas.deliver_if(|parcel| !matches!(parcel, Parcel::Snapshot(..)));
    replicas.cut.push(2);
    replicas.entries_sent = 0;
    replicas.propose(1, 5);
    for _ in 0..5 {
        replicas.fire(1, Timer::Heartbeat);
        replicas.deliver_if(|parcel| !matches!(parcel, Parcel::Snapshot(..)));
    }
    assert_eq!(replicas.entries_sent, 5, "only node 2 gets them");
    replicas.round(1);
    replicas.round(1);
    assert_eq!(replicas.last(3), 11);
}

// Without it: a follower with a newer snapshot than the one that it was offered waits forever.
#[test]
fn any_snapshot_lets_a_follower_continue() {
    let mut replicas = left_behind();
    replicas.fire(1, Timer::Heartbeat);
    replicas.deliver_if(|parcel| !matches!(parcel, Parcel::Snapshot(..)));
    replicas.propose(1, 1);
    replicas.deliver_all();
    replicas.install(3, at(1, 7));
    replicas.propose(1, 1);
    replicas.round(1);
    assert_eq!(replicas.last(3), 8);
}

#[test]
fn a_crash_around_the_installation_loses_nothing() {
    for first in 0..4 {
        let mut replicas = left_behind();
        replicas.fire(1, Timer::Heartbeat);
        while let Some((from, to, parcel)) = replicas.queue.pop_front() {
            let installs = matches!(parcel, Parcel::Snapshot(..));
            replicas.deliver(from, to, parcel, if installs { first } else { usize::MAX });
        }
        replicas.round(1);
        replicas.round(1);
        assert_eq!((replicas.commit_of(3), replicas.last(3)), (6, 6));
    }
}

// Without it: the log is ahead of the stored term, and the node cannot start again.
#[test]
fn a_node_learns_the_term_of_its_snapshot() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(entries(1, at(0, 0), 1, 3));
    replicas.install(2, at(4, 9));
    replicas.restart(2);
    assert_eq!(replicas.raft(2).state().current_term(), at(4, 9).term);
}

// Its votes were counted for a different membership.
#[test]
fn a_candidate_that_receives_a_snapshot_becomes_a_follower() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(probe(1, at(0, 0)));
    replicas.fire(2, Timer::Election);
    replicas.fire(2, Timer::Election);
    replicas.install(2, at(1, 5));
    let kind = replicas.raft(2).state().role().kind();
    assert_eq!(kind, raft_core::state::RoleKind::Follower);
}

#[test]
fn a_restarted_node_commits_from_its_snapshot_on() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    replicas.propose(1, 5);
    replicas.deliver_all();
    // The log keeps entries 3 to 6, and the snapshot ends at 6.
    replicas.compact(2, 4);
    replicas.restart(2);
    assert_eq!((replicas.commit_of(2), replicas.last(2)), (6, 6));
    assert_eq!(replicas.raft(2).state().log().unwrap().base().index.0, 2);
}

// Without it: entries 6 to 9 are in neither of them, and the state machine continues without having
// applied them.
#[test]
fn a_snapshot_that_ends_before_the_log_begins_is_refused() {
    let log = || StoredLog::behind(at(1, 9), initial_members());
    let snapshot = at(1, 5);
    let base = at(1, 9);
    let refused = log().with_snapshot(snapshot, initial_members());
    assert_eq!(refused.err(), Some(LogError::Gap { snapshot, base }));
    assert!(log().with_snapshot(base, initial_members()).is_ok());
}

// Without it: the node waits for a leader to commit what its state machine has.
#[test]
fn a_node_is_restored_from_its_snapshot_and_its_log() {
    let restore = |position| {
        let mut log = StoredLog::new(initial_members());
        let entries = Entries {
            term: at(1, 0).term,
            count: 5,
        };
        log.append(entries, None).unwrap();
        let log = log.with_snapshot(position, initial_members()).unwrap();
        let config = Config::new(NodeId(1), Options::default()).unwrap();
        let state = HardState {
            current_term: at(1, 0).term,
            ..HardState::first_boot()
        };
        let (raft, actions) = Raft::restore_with_log(config, state, log, SplitMix64(1)).unwrap();
        let state = raft.state();
        (state.commit().0, state.last_log(), log_actions(&actions))
    };
    let through = at(1, 3);
    assert_eq!(
        restore(through),
        (3, at(1, 5), vec![LogAction::Commit { through }])
    );
    let position = at(1, 7);
    let installs = LogAction::InstallSnapshot { position };
    assert_eq!(restore(position), (7, position, vec![installs]));
}

#[test]
fn a_stored_commit_is_repeated_only_if_the_log_holds_its_entry() {
    for (through, is_held) in [(at(1, 3), true), (at(2, 3), false), (at(1, 6), false)] {
        let mut log = StoredLog::new(initial_members());
        let term = at(1, 0).term;
        log.append(Entries { term, count: 5 }, None).unwrap();
        let config = Config::new(NodeId(1), Options::default()).unwrap();
        let state = HardState {
            current_term: through.term,
            ..HardState::first_boot()
        };
        let restored =
            Raft::restore_with_log(config, state, log.with_commit(through), SplitMix64(1));
        let expected = Vec::from_iter(is_held.then_some(LogAction::Commit { through }));
        assert_eq!(log_actions(&restored.unwrap().1), expected);
    }
}
