//! Plain Raft has no pre-vote, no leader stickiness, no check-quorum and no leases: each would
//! break without the others.

use core::time::Duration;

use crate::common::*;

#[test]
fn plain_raft_has_no_stickiness() {
    let mut leader = Node::with(1, 3, plain()).leader();
    assert_eq!(
        vote_response(&leader.receive(2, request_vote(2))),
        (2, true)
    );
    assert_eq!(leader.role(), Follower);
    let mut follower = Node::with(1, 3, plain());
    let _ = follower.receive(2, heartbeat_with_lease(1, 1, Duration::ZERO));
    assert!(!follower.in_part_one());
    assert_eq!(
        pre_vote_response(&follower.receive(3, request_pre_vote(2))),
        (1, true)
    );
    assert_eq!(
        vote_response(&follower.receive(3, request_vote(2))),
        (2, true)
    );
}

#[test]
fn plain_raft_has_no_check_quorum() {
    let leader = Node::with(1, 3, plain()).leader();
    assert_eq!(leader.raft.armed(Election), None);
    let mut cluster = Cluster::with(3, |_| plain());
    cluster.campaign(1);
    cluster.isolate(1);
    cluster.run(20 * T);
    assert!(cluster.leading().contains(&1));
}

// Without it: a leader takes a lease although its followers promise nothing.
#[test]
fn plain_raft_confirms_no_round_and_has_no_lease() {
    let mut leader = Node::with(1, 3, plain()).leader();
    for round in 1..10 {
        for voter in [2, 3] {
            assert_eq!(confirmed(&leader.receive(voter, ack(1, round))), None);
        }
        let _ = leader.fire(Heartbeat);
    }
    assert_eq!(leader.confirmed(), Some(0));
    assert_eq!(leader.raft.config().lease(), None);
    let actions = Node::with(1, 1, plain()).fire(Election);
    assert_eq!(
        (gained(&actions), confirmed(&actions)),
        (Some((1, false)), None)
    );
}

#[test]
fn plain_raft_stores_no_election_timeout() {
    let node = Node::with(1, 3, plain());
    assert_eq!(persisted(&node.booted), None);
    let mut node = node.candidate();
    assert!(node.disk.election_timeout.is_zero());
    let _ = node.receive(2, request_vote(4));
    assert!(node.disk.election_timeout.is_zero());
}

#[test]
fn a_plain_follower_does_not_acknowledge_a_leader_with_leases() {
    let mut follower = Node::with(1, 3, plain());
    assert_eq!(sends(&follower.receive(2, heartbeat(1, 1))), []);
    let without_lease = heartbeat_with_lease(1, 2, Duration::ZERO);
    assert_eq!(
        heartbeat_response(&follower.receive(2, without_lease)),
        (1, true)
    );
}

// The weakness that pre-vote removes: a node with a short log cannot win, but deposes the leader
// when it returns.
#[test]
fn in_plain_raft_a_returning_candidate_deposes_the_leader() {
    let node = |id| Node::with(id, 3, plain()).with_log(log(1, if id == 3 { 1 } else { 2 }));
    let mut cluster = Cluster::of((1..=3).map(node).collect());
    cluster.cut(1, 3);
    cluster.campaign(1);
    assert_eq!(cluster.leading(), [1]);
    cluster.isolate(3);
    for _ in 0..5 {
        cluster.campaign(3);
    }
    cluster.heal();
    cluster.campaign(3);
    assert!(cluster.leading().is_empty());
    assert!(cluster.highest_term() >= 6);
}
