//! Crashes, suspended processes, and messages that arrive several times.

use std::assert_matches;

use crate::common::*;

/// Runs an election of three nodes. The victim crashes after `left` actions and restarts. Returns
/// whether it had more actions.
fn crash_after(victim: u64, mut left: usize) -> bool {
    let mut cluster = Cluster::new(3);
    cluster.part_two();
    let timer = Election;
    let number = cluster.node(1).raft.armed(Election).unwrap();
    let mut next = Some((1, Event::TimerFired { timer, number }));
    let mut crashed = false;
    while let Some((id, event)) = next {
        if id == victim && !crashed {
            let actions = cluster.step_and_crash(id, event, left).len();
            crashed = actions > left;
            left = left.saturating_sub(actions);
        } else {
            let _ = cluster.step(id, event);
        }
        next = cluster.queue.pop_front().map(|(from, to, message)| {
            let from = NodeId(from);
            (to, Event::Receive { from, message })
        });
    }
    // Another candidate asks for each vote. The cluster asserts that no node votes twice.
    cluster.part_two();
    for (voter, candidate) in [(1, 2), (2, 3), (3, 2)] {
        cluster.receive(voter, candidate, request_vote(1));
    }
    crashed
}

#[test]
fn a_crash_between_any_two_actions_forgets_no_vote() {
    for victim in 1..=3 {
        let crashes = (0..).take_while(|actions| crash_after(victim, *actions));
        let crashes = crashes.count();
        assert!(crashes >= 5, "node {victim} has only {crashes} actions");
    }
}

#[test]
fn a_cluster_whose_candidate_crashes_after_pre_vote_elects() {
    let mut cluster = Cluster::new(3);
    cluster.part_two();
    let _ = cluster.fire(1, Election);
    while cluster.node(1).role() == PreCandidate {
        assert!(cluster.deliver_one());
    }
    cluster.restart(1);
    cluster.isolate(1);
    cluster.run(4 * T);
    assert_matches!(cluster.leading()[..], [2] | [3]);
}

#[test]
fn a_cluster_that_restarts_as_a_whole_elects_in_a_later_term() {
    let mut cluster = Cluster::new(5);
    cluster.campaign(1);
    (1..=5).for_each(|id| cluster.restart(id));
    cluster.run(4 * T);
    assert_eq!(cluster.leading().len(), 1);
    assert!(cluster.highest_term() >= 2);
}

// The cluster asserts that no term has two leaders.
#[test]
fn a_cluster_whose_messages_are_repeated_in_reverse_order_elects() {
    for seed in 0..20 {
        let mut cluster = Cluster::seeded(5, seed);
        cluster.part_two();
        for id in 1..=3 {
            let _ = cluster.fire(id, Election);
        }
        for _ in 0..6 {
            cluster.duplicate_reversed();
            for _ in 0..cluster.queue.len() / 2 {
                let _ = cluster.deliver_one();
            }
        }
        cluster.run(4 * T);
        assert_eq!(cluster.leading().len(), 1, "seed {seed}");
    }
}

// All timers of the suspended process are due when it continues. Its lease ended by its own clock.
#[test]
fn a_leader_that_was_suspended_disturbs_nobody() {
    let mut cluster = Cluster::new(3);
    cluster.campaign(1);
    let mut suspended = cluster.node(1).clone();
    cluster.isolate(1);
    cluster.run(6 * T);
    let successor = cluster.leading().into_iter().find(|id| *id != 1).unwrap();
    let term = cluster.highest_term();

    let late = [Heartbeat, Election].map(|timer| sends(&suspended.fire(timer)));
    let late: Vec<_> = late
        .concat()
        .into_iter()
        .filter(|(to, _)| *to == successor)
        .collect();
    assert!(!late.is_empty());
    for (to, message) in late {
        cluster.receive(to, 1, message);
    }
    cluster.run(HEARTBEAT);
    assert!(cluster.leading().contains(&successor));
    assert_eq!(cluster.highest_term(), term);
}

#[test]
fn a_follower_that_was_suspended_follows_its_leader_again() {
    let mut follower = Node::new(3, 3).following(1).pre_candidate();
    let _ = follower.receive(1, heartbeat(1, 400));
    assert_eq!(follower.role_and_term(), (Follower, 1));
    let _ = follower.receive(2, request_vote(2));
    assert_eq!(follower.term(), 1);
}
