//! What a follower writes and acknowledges: Figure 2, AppendEntries, receiver.

use std::assert_matches;

use raft_core::log::LogAction;
use raft_core::message::{Heartbeat, Round};
use raft_core::report::DropReason;
use raft_core::state::Role;
use raft_core::{Action, Event, Message, NodeId, Options, Report, Term, Timer};

use super::replicas::Replicas;
use super::steps::*;

fn dropped(actions: &[Action]) -> Option<DropReason> {
    reports(actions).iter().find_map(|report| match report {
        Report::Dropped { reason, .. } => Some(*reason),
        _ => None,
    })
}

// Without it: entry 2 is gone, although it was acknowledged.
#[test]
fn a_late_message_deletes_no_entries() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(entries(1, at(0, 0), 1, 2));
    let late = replicas.follow(entries(1, at(0, 0), 1, 1));
    assert_eq!(log_actions(&late), []);
    assert_eq!(result(&late), Some(matched(2)));
}

#[test]
fn entries_that_differ_are_replaced() {
    let mut replicas = Replicas::with_logs(&[&[], &[1, 2, 2, 3], &[]], Options::default());
    replicas.follow(entries(4, at(1, 1), 4, 1));
    let log = replicas.raft(2).state().log().unwrap();
    assert_eq!(log.last(), at(4, 2));
    let terms = [1, 2, 3].map(|index| log.term_at(at(0, index).index));
    assert_eq!(terms, [Some(at(1, 1).term), Some(at(4, 2).term), None]);
}

#[test]
fn a_committed_entry_is_never_deleted() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(committed(entries(1, at(0, 0), 1, 2), 2));
    let actions = replicas.follow(entries(2, at(1, 1), 2, 1));
    assert_eq!(dropped(&actions), Some(DropReason::CommittedConflict));
    assert_eq!(replicas.raft(2).state().last_log(), at(1, 2));
}

// Without it: a leader that has lost committed entries goes unnoticed by a node that has compacted
// them.
#[test]
fn a_conflict_with_a_compacted_entry_is_reported() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(committed(entries(1, at(0, 0), 1, 4), 4));
    replicas.compact(2, 0);
    for request in [entries(2, at(1, 1), 2, 1), entries(3, at(2, 2), 3, 1)] {
        let actions = replicas.follow(request);
        assert_eq!(dropped(&actions), Some(DropReason::CommittedConflict));
    }
}

// No leader replaces its own entries. Without it, the node acknowledges entries that it has
// deleted.
#[test]
fn an_acknowledged_entry_is_not_replaced_in_the_same_term() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(entries(3, at(0, 0), 1, 3));
    let actions = replicas.follow(entries(3, at(1, 1), 2, 1));
    assert_eq!(dropped(&actions), Some(DropReason::Impossible));
    assert_eq!(replicas.raft(2).state().last_log(), at(1, 3));
}

// Without it: the leader commits entry 3, which only node 2 has.
#[test]
fn a_follower_acknowledges_only_verified_entries() {
    let mut replicas = Replicas::with_logs(&[&[], &[1, 1, 1], &[]], Options::default());
    let actions = replicas.follow(probe(2, at(1, 1)));
    assert_eq!(result(&actions), Some(matched(1)));
}

// Without it: the response shows no progress, and the leader resends the same entries forever.
#[test]
fn entries_that_the_follower_has_are_acknowledged() {
    let mut replicas = Replicas::with_logs(&[&[], &[1, 1, 1, 2, 2], &[]], Options::default());
    let actions = replicas.follow(entries(3, at(0, 0), 1, 2));
    assert_eq!(log_actions(&actions), []);
    assert_eq!(result(&actions), Some(matched(2)));
}

// Without it: the node mistakes the compacted entry for a conflict, and deletes its log.
#[test]
fn an_entry_that_was_compacted_is_no_conflict() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(committed(entries(1, at(0, 0), 1, 5), 4));
    replicas.compact(2, 0);
    let known = replicas.follow(entries(1, at(1, 1), 1, 2));
    assert_eq!(
        (log_actions(&known), result(&known)),
        (vec![], Some(matched(5)))
    );
    let more = replicas.follow(entries(1, at(1, 2), 1, 5));
    assert_eq!(result(&more), Some(matched(7)));
}

#[test]
fn the_term_of_the_last_compacted_entry_is_known() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(committed(entries(2, at(0, 0), 2, 3), 3));
    replicas.compact(2, 0);
    assert_eq!(replicas.raft(2).state().last_log(), at(2, 3));
    for count in [1, 2] {
        let actions = replicas.follow(entries(2, at(2, 3), 2, count));
        assert_eq!(result(&actions), Some(matched(3 + u64::from(count))));
    }
}

// Without it: the leader believes that node 2 has entries which it refuses forever.
#[test]
fn a_candidate_keeps_its_log() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(entries(1, at(0, 0), 1, 3));
    replicas.win(2);
    replicas.follow(probe(5, at(1, 1)));
    assert_matches!(replicas.raft(2).state().role(), Role::Follower(_));
    assert_eq!(replicas.last(2), 4);
}

// The leader counts an acknowledgement towards its majority. Without it: that majority includes a
// voter that may vote for another node before the lease expires.
#[test]
fn a_voter_that_does_not_honour_the_lease_acknowledges_nothing() {
    let mut replicas = Replicas::new(3, Options::default());
    let mut request = entries(1, at(0, 0), 1, 1);
    request.lease *= 2;
    let actions = replicas.follow(request);
    assert_eq!((log_actions(&actions), result(&actions)), (vec![], None));
}

// Without it: after two membership changes, voters that have seen a round only in `AppendEntries`
// do not protect the lease.
#[test]
fn entries_of_a_new_round_postpone_the_election() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(probe(1, at(0, 0)));
    replicas.fire(2, Timer::Election);
    let old = replicas.follow(entries(1, at(0, 0), 1, 1));
    assert_matches!(log_actions(&old)[..], [LogAction::Append(_)]);
    assert!(!replicas.raft(2).state().in_part_one());
    let mut request = entries(1, at(1, 1), 1, 1);
    request.round.0 = 2;
    replicas.follow(request);
    assert!(replicas.raft(2).state().in_part_one());
}

// Without it: a leader steps down whose entries are faster than its heartbeats by more than the
// time between two rounds.
#[test]
fn a_heartbeat_is_acknowledged_after_entries_of_a_later_round() {
    let mut replicas = Replicas::new(3, Options::default());
    let mut later = entries(1, at(0, 0), 1, 1);
    later.round = Round(3);
    replicas.follow(later);
    let heartbeat = Heartbeat {
        term: Term(1),
        round: Round(2),
        lease: later.lease,
    };
    let from = NodeId(1);
    let message = Message::Heartbeat(heartbeat);
    let actions = replicas.step(2, Event::Receive { from, message });
    let response = |action: &Action| match action {
        Action::Send {
            message: Message::HeartbeatResponse(response),
            ..
        } => Some(response.round),
        _ => None,
    };
    assert_eq!(actions.iter().find_map(response), Some(Round(2)));
}
