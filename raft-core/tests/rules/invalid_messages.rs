//! Messages that no correct node sends, and timers that were replaced. They change nothing, and
//! messages are reported.

use crate::common::*;

// Without it: a node of another cluster raises terms and elects leaders. A node may also receive
// its own vote from the network, and must not win with it.
#[test]
fn a_message_of_an_unknown_node_or_of_the_node_itself_is_dropped() {
    for mut node in in_each_role(3, 4) {
        for message in one_of_each(4).into_iter().chain(one_of_each(9)) {
            for sender in [0, 1, 4, u64::MAX] {
                node.assert_drops(sender, message, DropReason::UnknownSender);
            }
        }
    }
}

#[test]
fn the_report_of_a_dropped_message_names_its_sender_and_kind() {
    for message in one_of_each(3) {
        let report = Report::Dropped {
            from: NodeId(9),
            kind: message.kind(),
            reason: DropReason::UnknownSender,
        };
        assert_eq!(reports(&Node::new(1, 3).receive(9, message)), [report]);
    }
    assert_eq!(
        request_vote(1).kind(),
        raft_core::message::MessageKind::RequestVote
    );
}

// Without it: half of the cluster follows one leader of the term, and half another.
#[test]
fn a_second_leader_in_a_term_is_dropped() {
    let follower = Node::new(1, 3).following(2);
    let leader = Node::new(1, 3).leader();
    let mut stepped_down = leader.clone();
    let _ = stepped_down.fire(Election);
    for mut node in [follower.clone(), follower.part_two(), leader, stepped_down] {
        node.assert_drops(3, heartbeat(1, 9), DropReason::Impossible);
    }
}

// Without it: one datagram makes a new node store a vote in term 0, and no restore accepts that
// hard state.
#[test]
fn there_is_no_election_in_term_0() {
    let node = Node::new(1, 3);
    for mut node in [node.clone(), node.clone().part_two(), node.pre_candidate()] {
        let requests = [request_vote(0), request_vote_of_target(0)];
        for message in requests
            .into_iter()
            .chain([heartbeat(0, 1), timeout_now(0, false)])
        {
            node.assert_drops(2, message, DropReason::Impossible);
        }
    }
}

#[test]
fn a_heartbeat_without_a_round_is_dropped() {
    for term in [4, 9] {
        Node::at_term(1, 3, 4).assert_drops(2, heartbeat(term, 0), DropReason::Impossible);
    }
}

#[test]
fn a_response_without_a_request_is_dropped() {
    let mut node = Node::at_term(1, 3, 4).part_two();
    node.assert_drops(2, grant(4), DropReason::Impossible);
    for response in [deny(4), ack(4, 1), nack(4, 1), pre_vote(4, 0, true)] {
        node.assert_drops(2, response, DropReason::Stale);
    }
}

#[test]
fn the_largest_numbers_do_not_overflow() {
    for mut node in in_each_role(3, 4) {
        for message in one_of_each(u64::MAX) {
            let _ = node.receive(2, message);
        }
        let _ = node.receive(3, heartbeat(u64::MAX, u64::MAX));
        let _ = node.receive(3, pre_grant(&node));
        let _ = node.receive(3, timeout_now(u64::MAX, false));
        assert_eq!(node.term(), u64::MAX);
        let _ = node.with_log(log(u64::MAX, u64::MAX));
    }
}

// A timer may fire late or twice, or after it was replaced or cancelled.
#[test]
fn a_timer_with_any_number_but_the_latest_has_no_effect() {
    for mut node in in_each_role(3, 4) {
        let before = node.raft.state().clone();
        for timer in Timer::ALL {
            let latest = node.raft.armed(timer);
            for number in (0..=10).chain([u64::MAX]).filter(|n| Some(*n) != latest) {
                assert!(node.step(Event::TimerFired { timer, number }).is_empty());
            }
            assert_eq!(node.raft.armed(timer), latest);
        }
        assert_eq!(node.raft.state(), &before);
    }
}

// Without it: a replaced timer fires late, and the follower gives up on a leader whose heartbeat it
// has just received.
#[test]
fn each_timer_has_its_own_number_and_fires_once() {
    let mut follower = Node::new(1, 3).following(2);
    let replaced = follower.raft.armed(Election).unwrap();
    let _ = follower.receive(2, heartbeat(1, 2));
    let latest = follower.raft.armed(Election).unwrap();
    for (number, has_effect) in [(replaced, false), (latest, true), (latest, false)] {
        let timer = Election;
        let actions = follower.step(Event::TimerFired { timer, number });
        assert_eq!(!actions.is_empty(), has_effect);
    }
    assert_eq!(follower.role(), Follower);
}
