//! The list of a step's actions: its order, and the reports in it. A node gives up leadership
//! before it writes to the disk, and takes leadership after.

use std::assert_matches;

use crate::common::*;

// Without it: the node waits for a slow disk with a valid lease, while another node leads already.
#[test]
fn leadership_lost_is_the_first_action() {
    let leader = Node::new(1, 3).leader();
    let asked = pre_deny(&leader, 9);
    for message in [
        heartbeat(9, 1),
        deny(9),
        nack(9, 1),
        asked,
        timeout_now(9, false),
    ] {
        let mut leader = leader.clone();
        let actions = leader.receive(2, message);
        assert_eq!(lost(&actions), Some((1, LostReason::HigherTerm)));
        assert_matches!(actions[0], Action::Leadership(_), "{actions:?}");
    }
    let actions = leader.clone().fire(Election);
    assert_eq!(lost(&actions), Some((1, LostReason::QuorumLost)));
    assert_matches!(actions[0], Action::Leadership(_), "{actions:?}");
    let actions = Node::with(1, 3, plain())
        .leader()
        .receive(2, request_vote(2));
    assert_eq!(lost(&actions), Some((1, LostReason::HigherTerm)));
}

// Without it: the new leader sends heartbeats in a term that it has not reached in the view of its
// driver.
#[test]
fn leadership_gained_comes_before_the_first_round() {
    let actions = Node::new(1, 3).candidate().receive(2, grant(1));
    assert_order(&actions, &["gained", "started", "send"]);
}

#[test]
fn actions_convert_into_a_vector_without_a_copy() {
    let actions = Node::new(1, 3).candidate().receive(2, grant(1));
    let expected = actions.to_vec();
    let address = actions.as_ptr();
    assert!(expected.len() > 1);
    let vector = Vec::from(actions);
    assert_eq!(vector, expected);
    assert_eq!(vector.as_ptr(), address);
}

#[test]
fn each_leadership_is_lost_once() {
    let mut node = Node::new(1, 3).leader();
    let _ = node.transfer(2, false);
    assert_eq!(lost(&node.receive(3, heartbeat(5, 1))), None);
    let mut node = node.leader();
    assert_eq!(
        lost(&node.fire(Election)),
        Some((6, LostReason::QuorumLost))
    );
    assert_eq!(lost(&node.receive(3, heartbeat(9, 1))), None);
}

/// Asserts that the event changes role, term or leader once, and that the report names the reason.
#[track_caller]
fn assert_transition(node: &Node, event: Event, role: RoleKind, reason: TransitionReason) {
    let mut node = node.clone();
    let actions = node.step(event);
    let report = Report::Transition {
        role,
        term: Term(node.term()),
        leader: node.known_leader().map(NodeId),
        reason,
    };
    assert_eq!(node.role(), role);
    assert_eq!(transitions(&actions).len(), 1, "{actions:?}");
    assert!(reports(&actions).contains(&report), "{actions:?}");
}

#[test]
fn the_report_of_a_timeout_names_the_reason() {
    use TransitionReason as Reason;
    let [part_one, part_two, pre_candidate, candidate, leader] = in_each_role(3, 4);
    let mut transferring = leader.clone();
    let _ = transferring.transfer(3, false);
    for (node, role, reason) in [
        (part_one, Follower, Reason::LeaderSilent),
        (part_two, PreCandidate, Reason::ElectionTimeout),
        (pre_candidate, PreCandidate, Reason::NoMajority),
        (candidate, PreCandidate, Reason::NoMajority),
        (leader, Follower, Reason::QuorumLost),
        (transferring, Follower, Reason::TransferTimedOut),
    ] {
        let timer = Election;
        let number = node.raft.armed(Election).unwrap();
        assert_transition(&node, Event::TimerFired { timer, number }, role, reason);
    }
}

#[test]
fn the_report_of_a_transition_by_a_message_names_the_reason() {
    use TransitionReason as Reason;
    let [_, part_two, asking, candidate, leader] = in_each_role(3, 4);
    let follower = Node::at_term(1, 3, 4).following(2);
    let asking_again = follower.clone().pre_candidate();
    let granted = pre_grant(&asking);
    let from_leader = pre_deny_of_leader(&asking_again, 4);
    let mut transferring = leader.clone();
    let _ = transferring.transfer(3, false);
    let by_target = request_vote_of_target(5);
    for (node, message, role, reason) in [
        (&part_two, heartbeat(4, 1), Follower, Reason::Heartbeat),
        (&part_two, deny(9), Follower, Reason::HigherTerm),
        (&leader, nack(9, 1), Follower, Reason::HigherTerm),
        (&part_two, request_vote(4), Follower, Reason::VoteGranted),
        (&transferring, by_target, Follower, Reason::VoteGranted),
        (
            &follower,
            timeout_now(4, false),
            Candidate,
            Reason::TimeoutNow,
        ),
        (&asking, granted, Candidate, Reason::PreVoteWon),
        (&asking_again, from_leader, Follower, Reason::LeaderAnswered),
        (&candidate, grant(4), Leader, Reason::ElectionWon),
    ] {
        let from = NodeId(2);
        assert_transition(node, Event::Receive { from, message }, role, reason);
    }
    assert_transition(&asking, Event::Pause, Follower, Reason::Paused);
}

// Without it: each heartbeat adds a line to every trace.
#[test]
fn a_heartbeat_that_changes_nothing_reports_no_transition() {
    for options in both_protocols() {
        let lease = Node::with(1, 3, options)
            .raft
            .config()
            .lease()
            .unwrap_or_default();
        let mut follower = Node::with(1, 3, options);
        let mut heard =
            |round| transitions(&follower.receive(2, heartbeat_with_lease(1, round, lease)));
        assert_eq!(heard(1), [TransitionReason::Heartbeat]);
        assert_eq!(heard(2), []);
    }
    let mut follower = Node::new(1, 3).following(2).part_two();
    let actions = follower.receive(2, heartbeat(1, 4));
    assert_eq!(transitions(&actions), [TransitionReason::Heartbeat]);
    let mut leader = Node::new(1, 3).leader();
    assert_eq!(transitions(&leader.receive(2, ack(1, 1))), []);
}

#[test]
fn actions_are_a_slice_and_an_iterator_of_known_length() {
    let mut leader = Node::new(1, 5).leader();
    let actions = leader.fire(Heartbeat);
    assert_eq!(actions.len(), 6);
    assert_eq!((&actions).into_iter().count(), 6);
    assert_eq!(format!("{actions:?}"), format!("{:?}", actions.to_vec()));
    let by_value = actions.clone().into_iter();
    assert_eq!(by_value.len(), 6);
    assert_eq!(by_value.collect::<Vec<_>>(), actions.to_vec());
}

#[test]
fn step_into_replaces_the_actions_of_the_step_before() {
    let mut leader = Node::new(1, 3).leader();
    let mut actions = leader.fire(Heartbeat);
    let mut twin = leader.clone();
    let number = leader.raft.armed(Heartbeat).unwrap();
    let event = Event::TimerFired {
        timer: Heartbeat,
        number,
    };
    leader.raft.step_into(event.clone(), &mut actions);
    assert_eq!(actions, twin.step(event));
}
