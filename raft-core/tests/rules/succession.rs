//! The rules that shorten the time without a leader, and the limits that keep leases safe.

use core::time::Duration;

use raft_core::config::Turn;
use raft_core::message::{MessageKind, RequestVote};

use crate::common::*;

const FIRST_TURN: Duration = Duration::from_millis(5);
const TURN: Duration = Duration::from_millis(100);

/// How long part two lasts on a voter that has lost this leader.
fn wait_after_loss(node: Node, leader: u64) -> Duration {
    let actions = node.following(leader).fire(Election);
    set_for(&actions, Election).unwrap()
}

#[test]
fn followers_take_turns_in_the_order_of_their_ids_after_the_lost_leader() {
    for (leader, order) in [(1, [2, 3, 4, 5]), (3, [4, 5, 1, 2]), (5, [1, 2, 3, 4])] {
        let waits = order.map(|id| wait_after_loss(Node::new(id, 5), leader));
        assert_eq!(waits, [0, 1, 2, 3].map(|rank| FIRST_TURN + TURN * rank));
    }
}

#[test]
fn further_voters_share_the_last_turn() {
    let waits = [6, 7, 8, 9].map(|id| wait_after_loss(Node::new(id, 9), 1));
    assert!(waits.iter().all(|wait| (TURN * 4..T).contains(wait)));
    assert_ne!(waits[0], waits[1]);
}

#[test]
fn a_priority_takes_precedence_over_the_turn() {
    let options = Options {
        turn: Turn { index: 1, of: 2 },
        ..Options::default()
    };
    assert!(wait_after_loss(Node::with(2, 3, options), 1) >= T / 2);
}

/// Without it, a voter on a slow network campaigns before its rival has won, and splits the vote.
#[test]
fn a_follower_gives_up_its_turn_for_a_rival_but_only_once() {
    let mut node = Node::new(3, 3).following(1).part_two();
    let first = node.receive(2, request_pre_vote(2));
    assert!((T / 2..T).contains(&set_for(&first, Election).unwrap()));
    assert!(!node.in_part_one());
    let second = node.receive(2, request_pre_vote(2));
    assert_eq!(pre_vote_response(&second), (1, true));
    assert_eq!(set_for(&second, Election), None);
}

/// Without it, two pre-candidates that have backed off for each other often resume together.
#[test]
fn a_pre_candidate_that_has_backed_off_gives_up_its_turn_once_too() {
    let mut node = Node::new(3, 5).pre_candidate();
    let waits = [(); 3].map(|()| set_for(&node.receive(2, request_pre_vote(1)), Repeat));
    assert!(waits[0].is_some());
    assert!((T / 2..T).contains(&waits[1].unwrap()));
    assert_eq!(waits[2], None);
}

#[test]
fn a_follower_keeps_its_turn_if_it_refuses_the_rival() {
    let node = Node::new(3, 3).with_log(log(1, 1));
    let mut node = node.following(1).part_two();
    let actions = node.receive(2, request_pre_vote(2));
    assert_eq!(set_for(&actions, Election), None);
}

/// Without it, the earlier campaigns would depose more leaders whose heartbeats were merely lost.
#[test]
fn a_follower_probes_a_silent_leader_whose_response_postpones_the_election_once() {
    let mut node = Node::new(2, 3).following(1);
    let actions = node.receive(1, heartbeat(1, 2));
    assert_eq!(set_for(&actions, Repeat), Some(T / 2));
    let actions = node.fire(Repeat);
    let (to, probe) = only_send(&actions);
    assert_eq!((to, probe.kind()), (1, MessageKind::RequestPreVote));
    assert_eq!(set_for(&actions, Repeat), Some(HEARTBEAT / 2));
    let response = pre_deny_of_leader(&node, 1);
    let actions = node.receive(1, response);
    assert_eq!(set_for(&actions, Election), Some(T));
    assert_eq!(transitions(&actions), []);
    node.assert_drops(1, response, DropReason::Stale);
}

#[test]
fn a_follower_stops_probing_when_it_gives_up_its_leader() {
    let follower = Node::new(2, 3).following(1);
    assert_eq!(follower.clone().part_two().raft.armed(Repeat), None);
    let mut in_next_term = follower;
    let _ = in_next_term.receive(3, deny(2));
    assert_eq!(in_next_term.raft.armed(Repeat), None);
    let plain = Node::with(2, 3, plain()).following(1);
    assert_eq!(plain.raft.armed(Repeat), None);
}

#[test]
fn only_a_node_in_term_0_starts_without_a_sticky_period() {
    assert!(!Node::new(1, 3).in_part_one());
    assert!(Node::at_term(1, 3, 1).in_part_one());
}

#[test]
fn only_a_leader_prepares_a_transfer_and_only_for_its_own_term() {
    let [.., leader] = in_each_role(3, 4);
    let prepared = leader.raft.prepare_transfer(Some(NodeId(3)), true);
    assert_eq!(prepared, Ok((NodeId(3), timeout_now(4, true))));
    for node in &in_each_role(3, 4)[..4] {
        assert!(node.raft.prepare_transfer(Some(NodeId(3)), true).is_err());
    }
}

/// Without it, a successor that lags by one entry costs a whole election timeout.
#[test]
fn a_voter_that_refuses_a_transfer_takes_the_first_turn() {
    let mut node = Node::new(3, 3).with_log(log(1, 1)).following(1);
    let actions = node.receive(2, request_vote_of_target(2));
    assert_eq!(vote_response(&actions), (2, false));
    assert!(!node.in_part_one());
    assert_eq!(set_for(&actions, Election), Some(FIRST_TURN));
}

/// Without it, a late duplicate cancels the promise to the leader that has won that term.
#[test]
fn a_refused_transfer_of_the_current_term_releases_nobody() {
    let mut node = Node::at_term(3, 3, 2).following(1);
    let request = RequestVote {
        term: Term(2),
        last_log: log(0, 0),
        leadership_transfer: true,
    };
    let actions = node.receive(2, Message::RequestVote(request));
    assert_eq!(vote_response(&actions), (2, false));
    assert!(node.in_part_one());
}

fn without_lease() -> Options {
    Options {
        lease: Some(Duration::ZERO),
        ..Options::default()
    }
}

fn unleased(term: u64, round: u64) -> Message {
    heartbeat_with_lease(term, round, Duration::ZERO)
}

/// Whether the node ends its sticky period on a hint about this peer.
fn heeds(node: &Node, peer: u64) -> bool {
    let mut node = node.clone();
    assert!(node.in_part_one());
    let peer = NodeId(peer);
    let _ = node.step(Event::Suspect { peer });
    !node.in_part_one()
}

#[test]
fn a_hint_counts_only_if_it_names_the_leader_and_neither_node_takes_a_lease() {
    let mut node = Node::with(2, 3, without_lease());
    let _ = node.receive(1, unleased(1, 1));
    assert!(heeds(&node, 1));
    assert!(!heeds(&node, 3));
    let mut with_lease = Node::new(2, 3);
    let _ = with_lease.receive(1, unleased(1, 1));
    assert!(!heeds(&with_lease, 1));
}

/// A leader that stands in announces no lease at first, and such a heartbeat may arrive late.
#[test]
fn a_node_that_may_have_acknowledged_a_lease_ignores_hints_until_the_next_term() {
    let mut leased = Node::with(2, 3, without_lease());
    let _ = leased.receive(1, heartbeat(1, 2));
    assert!(!heeds(&leased, 1));
    let mut restarted = leased.restarted();
    let _ = restarted.receive(1, unleased(1, 1));
    assert!(!heeds(&restarted, 1));
    for mut node in [leased, restarted] {
        let _ = node.receive(3, unleased(2, 1));
        assert!(heeds(&node, 3));
    }
}
