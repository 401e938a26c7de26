//! Voters that never campaign: witnesses and paused nodes.

use crate::common::*;

/// Whether the node tells its leader that it can campaign.
fn can_campaign(node: &mut Node) -> bool {
    let round = node.raft.state().round().0 + 1;
    let actions = node.receive(2, heartbeat(1, round));
    match only_send(&actions).1 {
        Message::HeartbeatResponse(response) => response.can_campaign,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_witness_or_paused_node_votes_and_follows_but_does_not_campaign() {
    let witness = Node::with(1, 3, witness());
    let mut paused = Node::new(1, 3);
    let _ = paused.step(Event::Pause);
    assert!(paused.raft.state().paused() && !witness.raft.state().paused());
    for (node, reason) in [
        (witness, NoCampaignReason::Witness),
        (paused, NoCampaignReason::Paused),
    ] {
        let mut node = node.part_two();
        let actions = node.fire(Election);
        assert_eq!(reports(&actions), [Report::NoCampaign { reason }]);
        assert_eq!(node.role_and_term(), (Follower, 0));
        assert_eq!(
            pre_vote_response(&node.receive(2, request_pre_vote(1))),
            (0, true)
        );
        assert_eq!(vote_response(&node.receive(2, request_vote(1))), (1, true));
        assert!(!can_campaign(&mut node));
        assert_eq!((node.known_leader(), node.in_part_one()), (Some(2), true));
        let _ = node.step(Event::Pause);
        assert!(!can_campaign(&mut node), "a witness may be paused as well");
    }
}

#[test]
fn a_cluster_with_a_witness_elects_another_node() {
    let options = |id| {
        if id == 1 {
            witness()
        } else {
            Options::default()
        }
    };
    let mut cluster = Cluster::with(3, options);
    cluster.isolate(3);
    cluster.run(20 * T);
    assert_eq!(cluster.leading(), [2]);
    cluster.isolate(2);
    cluster.heal_between(1, 3);
    cluster.run(20 * T);
    assert!(cluster.leading().contains(&3));
}

// Without it: a paused node wins an election that it started before the pause.
#[test]
fn a_pause_ends_a_candidacy() {
    for mut node in [Node::new(1, 3).pre_candidate(), Node::new(1, 3).candidate()] {
        let term = node.term();
        let actions = node.step(Event::Pause);
        assert_eq!(transitions(&actions), [TransitionReason::Paused]);
        assert_eq!(node.role_and_term(), (Follower, term));
        assert_eq!(node.raft.armed(Repeat), None);
        assert!(set_for(&actions, Election).unwrap() < T);
        let _ = node.receive(2, grant(term));
        assert_eq!(node.role(), Follower);
    }
}

#[test]
fn a_paused_leader_leads_until_it_loses_its_majority() {
    let mut leader = Node::new(1, 3).leader();
    assert!(leader.step(Event::Pause).is_empty());
    assert_eq!(sends(&leader.fire(Heartbeat)).len(), 2);
    let _ = leader.receive(2, ack(1, 2));
    assert_eq!(leader.confirmed(), Some(2));
    let _ = leader.fire(Election);
    let _ = leader.fire(Election);
    assert_eq!(leader.role(), Follower);
}

// Without it: part two ended during the pause, no timer is set, and the node never campaigns again.
#[test]
fn a_resumed_node_campaigns_again() {
    let mut node = Node::new(1, 3);
    let _ = node.step(Event::Pause);
    let mut node = node.part_two();
    let _ = node.fire(Election);
    assert_eq!(node.raft.armed(Election), None);
    let actions = node.step(Event::Resume);
    assert!(set_for(&actions, Election).unwrap() < T);
    let _ = node.fire(Election);
    assert_eq!(node.role(), PreCandidate);
    assert!(can_campaign(&mut node));
}

// Without it: a resume ends the promise to a leader, or delays the election of a node that was not
// paused.
#[test]
fn a_resume_changes_neither_part_one_nor_a_node_that_was_not_paused() {
    let mut follower = Node::new(1, 3).following(2);
    let before = (follower.raft.state().clone(), follower.raft.armed(Election));
    let _ = follower.step(Event::Pause);
    assert!(follower.step(Event::Resume).is_empty());
    assert_eq!(
        (follower.raft.state().clone(), follower.raft.armed(Election)),
        before
    );
    for mut node in in_each_role(3, 4) {
        assert!(node.step(Event::Resume).is_empty());
    }
}

#[test]
fn a_restart_ends_a_pause() {
    let mut node = Node::new(1, 3);
    let _ = node.step(Event::Pause);
    assert_eq!(node.restarted().pre_candidate().role(), PreCandidate);
}
