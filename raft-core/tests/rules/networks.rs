//! Elections while messages are lost or links are broken. Time is simulated and the seeds are
//! fixed: a test either always passes or always fails.

use crate::common::*;

const SEEDS: core::ops::Range<u64> = 0..10;

/// The number of nodes that follow `leader` in part one, and the leader itself.
fn followers_of(cluster: &Cluster, leader: u64, n: u64) -> usize {
    let follows = |id: &u64| {
        let node = cluster.node(*id);
        node.known_leader() == Some(leader) && (node.in_part_one() || *id == leader)
    };
    (1..=n).filter(follows).count()
}

// Without check-quorum: the leader reaches only node 3, which therefore keeps refusing votes. Nodes
// 3, 4 and 5 are a connected majority but never elect a leader.
#[test]
fn a_leader_that_reaches_one_follower_of_a_majority_is_replaced() {
    for seed in SEEDS {
        let mut cluster = Cluster::seeded(5, seed);
        cluster.campaign(1);
        // Node 2 reaches only node 1, node 1 also node 3.
        for (a, b) in [(1, 4), (1, 5), (2, 3), (2, 4), (2, 5)] {
            cluster.cut(a, b);
        }
        cluster.cut(1, 2);
        cluster.run(8 * T);
        let leaders = cluster.leading();
        let held = leaders.iter().any(|id| followers_of(&cluster, *id, 5) >= 3);
        assert!(held, "seed {seed}: {leaders:?}");
        let term = cluster.highest_term();
        cluster.run(50 * T);
        assert!(
            cluster.highest_term() <= term + 2,
            "seed {seed}: terms keep rising"
        );
    }
}

// Without check-quorum: the leader's heartbeats keep all followers from campaigning, although it
// receives no responses.
#[test]
fn a_leader_that_can_send_but_not_receive_is_replaced() {
    for seed in SEEDS {
        let mut cluster = Cluster::seeded(3, seed);
        cluster.campaign(1);
        cluster.cut_one_way(2, 1);
        cluster.cut_one_way(3, 1);
        cluster.run(6 * T);
        let other = cluster.leading().into_iter().find(|id| *id != 1);
        assert_eq!(
            cluster.lease_holders(),
            Vec::from_iter(other),
            "seed {seed}"
        );
        assert!(other.is_some(), "seed {seed}");
    }
}

// Without stickiness and pre-vote: a node that receives nothing from the leader deposes it again
// and again.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_node_that_does_not_hear_the_leader_disturbs_nobody_in_ci() {
    // Broken links, one way each.
    let cases: [&[(u64, u64)]; 3] = [&[(1, 3), (2, 3)], &[(1, 3)], &[(1, 3), (3, 1)]];
    for (seed, broken) in SEEDS.flat_map(|seed| cases.map(|broken| (seed, broken))) {
        let mut cluster = Cluster::seeded(3, seed);
        cluster.campaign(1);
        for (from, to) in broken {
            cluster.cut_one_way(*from, *to);
        }
        cluster.run(50 * T);
        cluster.assert_led_by(1, 1);
    }
}

#[test]
fn a_chain_of_three_keeps_its_leader() {
    for seed in SEEDS {
        let mut cluster = Cluster::seeded(3, seed);
        cluster.cut(1, 3);
        cluster.run(20 * T);
        let leading = cluster.leading();
        let term = cluster.highest_term();
        assert_eq!(leading.len(), 1, "seed {seed}");
        cluster.run(50 * T);
        cluster.assert_led_by(leading[0], term);
    }
}

// Nodes 1 and 5 reach only one other node, which is no majority.
#[test]
fn in_a_chain_of_five_one_of_the_middle_three_leads() {
    for seed in SEEDS {
        let mut cluster = Cluster::seeded(5, seed);
        for (a, b) in [(1, 3), (1, 4), (1, 5), (2, 4), (2, 5), (3, 5)] {
            cluster.cut(a, b);
        }
        cluster.run(50 * T);
        let leaders = &cluster.leaders;
        let in_the_middle = leaders.values().all(|id| (2..=4).contains(id));
        assert!(in_the_middle, "seed {seed}: {leaders:?}");
        assert!(!cluster.lease_holders().is_empty(), "seed {seed}");
    }
}

#[test]
fn an_election_survives_lost_datagrams() {
    for delivered in 0..6 {
        let mut cluster = Cluster::new(3);
        cluster.part_two();
        let _ = cluster.fire(1, Election);
        for _ in 0..delivered {
            let _ = cluster.deliver_one();
        }
        cluster.lose_all();
        cluster.run(4 * HEARTBEAT);
        cluster.assert_led_by(1, 1);
    }
}

#[test]
fn a_voter_whose_part_one_ends_a_little_later_is_asked_again() {
    let mut cluster = Cluster::of((1..=3).map(|id| Node::at_term(id, 3, 1)).collect());
    cluster.isolate(3);
    let _ = cluster.fire(1, Election);
    let _ = cluster.fire(1, Election);
    cluster.deliver();
    assert_eq!(cluster.node(1).role(), PreCandidate);
    let _ = cluster.fire(2, Election);
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.leading(), [1]);
}

#[test]
fn a_candidate_without_responses_retries_until_its_timeout_expires() {
    let mut cluster = Cluster::new(3);
    cluster.part_two();
    cluster.lose(|_, _, message| matches!(message, Message::RequestVoteResponse(_)));
    let _ = cluster.fire(1, Election);
    cluster.run(T / 2);
    assert_eq!(cluster.node(1).role(), Candidate);
    cluster.heal();
    cluster.run(HEARTBEAT);
    cluster.assert_led_by(1, 1);
}

#[test]
fn a_leader_survives_the_loss_of_every_other_round() {
    let mut cluster = Cluster::new(3);
    cluster.campaign(1);
    cluster.lose(|_, _, m| matches!(m, Message::Heartbeat(m) if m.round.0 % 2 == 0));
    cluster.run(100 * T);
    cluster.assert_led_by(1, 1);
    assert_eq!(cluster.lease_holders(), [1]);
}

#[test]
fn partitions_shorter_than_t_cost_no_election() {
    let mut cluster = Cluster::new(5);
    cluster.campaign(1);
    for _ in 0..20 {
        cluster.isolate(1);
        cluster.run(T - HEARTBEAT);
        cluster.heal();
        cluster.run(2 * HEARTBEAT);
    }
    cluster.assert_led_by(1, 1);
}

// Without pre-vote: the term of the isolated node grows, and the node deposes the leader when it
// returns.
#[test]
fn a_returning_node_disturbs_nobody() {
    for seed in SEEDS {
        let mut cluster = Cluster::seeded(5, seed);
        cluster.campaign(1);
        cluster.isolate(5);
        cluster.run(100 * T);
        assert_eq!(
            cluster.node(5).role_and_term(),
            (PreCandidate, 1),
            "seed {seed}"
        );
        cluster.heal();
        cluster.run(10 * T);
        cluster.assert_led_by(1, 1);
        assert_eq!(cluster.node(5).known_leader(), Some(1));
    }
}

#[test]
fn a_returning_leader_follows_its_successor() {
    let mut cluster = Cluster::new(5);
    cluster.campaign(1);
    cluster.isolate(1);
    cluster.run(6 * T);
    let successor = cluster.leading().into_iter().find(|id| *id != 1).unwrap();
    cluster.heal();
    cluster.run(2 * T);
    assert_eq!(cluster.leading(), [successor]);
    assert_eq!(cluster.node(1).known_leader(), Some(successor));
}

#[test]
fn a_bare_majority_elects_within_4t() {
    for seed in SEEDS {
        let mut cluster = Cluster::seeded(7, seed);
        for dead in [1, 4, 6] {
            cluster.isolate(dead);
        }
        cluster.run(4 * T);
        assert_eq!(cluster.leading().len(), 1, "seed {seed}");
    }
}

// Node 3 voted for itself in term 7, which the others have not reached. It refuses their
// heartbeats, and they refuse it their votes. Its response to a heartbeat makes the cluster move
// on.
#[test]
fn a_node_with_a_higher_term_rejoins() {
    let ahead = Node::restored(3, 3, Options::default(), disk(7, Some(3)));
    let mut cluster = Cluster::of(vec![Node::at_term(1, 3, 1), Node::at_term(2, 3, 1), ahead]);
    cluster.isolate(3);
    cluster.campaign(1);
    cluster.heal();
    let _ = cluster.fire(1, Heartbeat);
    cluster.deliver();
    assert_eq!(cluster.node(1).role_and_term(), (Follower, 7));
    cluster.run(4 * T);
    assert_eq!(cluster.leading().len(), 1);
    assert_eq!(cluster.node(3).known_leader(), Some(cluster.leading()[0]));
    assert!(cluster.highest_term() <= 9);
}

#[test]
fn a_node_with_a_lower_term_completes_a_majority() {
    for first in [2, 3] {
        let mut cluster = Cluster::of(vec![
            Node::at_term(1, 3, 5),
            Node::at_term(2, 3, 5),
            Node::at_term(3, 3, 1),
        ]);
        cluster.isolate(3);
        cluster.campaign(1);
        cluster.heal();
        cluster.isolate(1);
        cluster.run(T);
        let _ = cluster.fire(first, Election);
        cluster.run(5 * T);
        let leading = cluster.leading().into_iter().filter(|id| *id != 1);
        assert_eq!(cluster.lease_holders(), leading.collect::<Vec<_>>());
        assert_eq!(cluster.lease_holders().len(), 1, "node {first} asked first");
    }
}
