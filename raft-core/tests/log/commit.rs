//! When entries are committed: sections 5.3 and 5.4 of the paper.

use raft_core::log::{Change, LogAction};
use raft_core::{Action, LogIndex, Message, NodeId, Options};

use super::replicas::Replicas;
use super::steps::*;

// Figure 8: another leader may still replace the entry of term 2, although a majority has it.
#[test]
fn an_entry_of_an_earlier_term_is_not_committed_by_counting() {
    let mut replicas = Replicas::with_logs(&[&[1, 2], &[1], &[1]], Options::default());
    replicas.win(1);
    replicas.respond(2, matched(2));
    assert_eq!(replicas.commit_of(1), 0);
    replicas.respond(2, matched(3));
    assert_eq!(replicas.commit_of(1), 3);
}

// Without it: node 2 applies entries of a dead leader.
#[test]
fn a_follower_commits_only_what_it_has_checked() {
    let mut replicas = Replicas::with_logs(&[&[], &[1, 1, 1], &[]], Options::default());
    replicas.follow(committed(probe(2, at(1, 1)), 3));
    assert_eq!(replicas.commit_of(2), 1);
}

// Without it: the same, if an earlier leader had checked these entries.
#[test]
fn a_check_counts_only_in_its_term() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(entries(1, at(0, 0), 1, 3));
    replicas.follow(committed(probe(2, at(1, 1)), 3));
    assert_eq!(replicas.commit_of(2), 1);
}

#[test]
fn the_commit_index_never_falls() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(committed(entries(1, at(0, 0), 1, 3), 3));
    let again = replicas.follow(committed(entries(1, at(0, 0), 1, 1), 1));
    assert_eq!(replicas.commit_of(2), 3);
    assert_eq!(log_actions(&again), []);
}

// Without it: an idle cluster never applies the last entry.
#[test]
fn a_commit_index_may_come_before_its_entries() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.follow(committed(probe(1, at(0, 0)), 3));
    assert_eq!(replicas.commit_of(2), 0);
    replicas.follow(entries(1, at(0, 0), 1, 3));
    assert_eq!(replicas.commit_of(2), 3);
}

#[test]
fn a_follower_stores_entries_before_it_commits_and_acknowledges_them() {
    let mut replicas = Replicas::new(3, Options::default());
    let actions = replicas.follow(committed(entries(1, at(0, 0), 1, 3), 3));
    let order = [
        place(&actions, |action| matches!(action, Action::Persist(_))),
        place(&actions, |action| {
            matches!(action, Action::Log(LogAction::Append(_)))
        }),
        place(&actions, |action| {
            matches!(action, Action::Log(LogAction::Commit { .. }))
        }),
        place(&actions, |action| matches!(action, Action::Send { .. })),
    ];
    assert!(order.is_sorted(), "{actions:?}");
}

#[test]
fn a_learner_does_not_count() {
    let mut replicas = Replicas::new(2, Options::default());
    replicas.elect(1);
    replicas.join(3);
    replicas.cut.push(2);
    let before = replicas.commit_of(1);
    replicas.propose(1, 1);
    replicas.deliver_all();
    assert_eq!(replicas.last(3), before + 1);
    assert_eq!(replicas.commit_of(1), before);
}

// Without it: the entry is committed with the next one, but no message is due.
#[test]
fn the_removal_of_a_voter_can_commit_entries() {
    let mut replicas = Replicas::new(4, Options::default());
    replicas.elect(1);
    replicas.cut.extend([3, 4]);
    replicas.propose(1, 1);
    replicas.deliver_all();
    assert_eq!(replicas.commit_of(1), 1);
    replicas.change(1, Change::Remove(NodeId(4)));
    assert_eq!(replicas.commit_of(1), 2);
}

#[test]
fn followers_are_notified_of_a_commit_immediately() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    replicas.propose(1, 1);
    replicas.deliver_all();
    assert_eq!([1, 2, 3].map(|id| replicas.commit_of(id)), [2; 3]);
}

// Without it: a follower shows an entry that the leader's own readers do not see yet.
#[test]
fn a_leader_commits_before_it_notifies_its_followers() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    replicas.propose(1, 1);
    let actions = replicas.respond(2, matched(2));
    let commit = place(&actions, |action| {
        matches!(action, Action::Log(LogAction::Commit { .. }))
    });
    let told = place(&actions, |action| {
        matches!(action, Action::Send { message: Message::AppendEntries(request), .. }
            if request.leader_commit == LogIndex(2))
    });
    assert!(commit < told, "{actions:?}");
}

// Without it: a follower that restarts in an idle cluster never applies the end of its log.
#[test]
fn a_restarted_follower_is_sent_the_commit_index_again() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    replicas.propose(1, 3);
    replicas.deliver_all();
    replicas.round(1);
    replicas.restart(2);
    assert_eq!(replicas.commit_of(2), 0);
    replicas.round(1);
    replicas.round(1);
    assert_eq!(replicas.commit_of(2), 4);
}
