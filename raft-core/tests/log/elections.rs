//! Elections among nodes with a log: section 5.4.

use raft_core::log::Change;
use raft_core::message::RequestVote;
use raft_core::{Event, Message, NodeId, Options, Term, Timer};

use super::replicas::Replicas;
use super::steps::*;

/// Whether node `voter` votes for this candidate, whose log ends at `index`.
fn votes(replicas: &mut Replicas, voter: u64, candidate: u64, index: u64) -> bool {
    replicas.fire(voter, Timer::Election);
    let message = Message::RequestVote(RequestVote {
        term: Term(9),
        last_log: at(1, index),
        leadership_transfer: false,
    });
    let from = NodeId(candidate);
    let actions = replicas.step(voter, Event::Receive { from, message });
    actions.iter().any(|action| {
        matches!(action, raft_core::Action::Send { message: Message::RequestVoteResponse(response), .. }
            if response.vote_granted)
    })
}

// Without it: entries of earlier terms are not committed before a client brings a new one.
#[test]
fn a_new_leader_commits_earlier_entries_with_an_entry_of_its_own() {
    let mut replicas = Replicas::with_logs(&[&[1, 1][..]; 3], Options::default());
    replicas.elect(1);
    replicas.round(1);
    assert_eq!([1, 2, 3].map(|id| replicas.commit_of(id)), [3; 3]);
}

#[test]
fn a_snapshot_counts_as_a_log() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.install(2, at(1, 5));
    assert!(!votes(&mut replicas, 2, 1, 4));
    assert!(votes(&mut replicas, 2, 3, 5));
}

// Without it: a learner that was promoted but does not know it yet blocks the election.
#[test]
fn a_node_that_has_not_joined_votes() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.start(4, None);
    assert!(votes(&mut replicas, 4, 1, 5));
}

// Leader 1 adds voter 4 and dies before node 3 receives the change. Without it: node 3 ignores the
// vote requests of node 4, and {2, 3, 4} elect nobody.
#[test]
fn a_node_votes_for_a_candidate_that_it_does_not_know() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    replicas.cut = vec![3];
    replicas.join(4);
    replicas.change(1, Change::Promote(NodeId(4)));
    replicas.deliver_all();
    replicas.cut = vec![1];
    replicas.elect(4);
}
