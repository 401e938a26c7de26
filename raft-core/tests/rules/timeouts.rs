//! The election timeout. A follower spends it in two parts: in part one, T, it refuses votes
//! because its leader may be alive; in part two, random in [0, T), it grants them. A candidate's
//! timeout is random in [T, 2T).

use core::time::Duration;

use raft_core::config::Turn;

use crate::common::*;

// Without it: a majority acknowledges the leader, restarts, forgets its promise not to vote, and
// elects another node while the lease is valid.
#[test]
fn a_restarted_node_begins_in_part_one() {
    let node = Node::at_term(1, 3, 4);
    assert!(node.in_part_one());
    assert_eq!(set_for(&node.booted, Election), Some(T));

    let mut cluster = Cluster::new(3);
    cluster.run(5 * T);
    let leader = cluster.leading()[0];
    cluster.isolate(leader);
    for voter in (1..=3).filter(|id| *id != leader) {
        cluster.restart(voter);
    }
    assert_eq!(cluster.lease_holders(), [leader]);
    cluster.run(T * 4 / 5);
    assert_eq!(cluster.leaders.len(), 1);
    cluster.run(3 * T);
    assert_eq!(cluster.leaders.len(), 2);
}

// Section 5.1: "Followers are passive: they issue no requests on their own".
#[test]
fn part_one_ends_without_a_message_and_part_two_with_an_election() {
    let mut follower = Node::new(1, 3).following(2);
    let actions = follower.fire(Election);
    assert_eq!(sends(&actions), []);
    assert!(set_for(&actions, Election).unwrap() < T);
    assert_eq!((follower.role(), follower.in_part_one()), (Follower, false));
    let _ = follower.fire(Election);
    assert_eq!(follower.role(), PreCandidate);
}

// Without it: the promise to a leader ends early and breaks its lease, or a node whose term keeps
// rising keeps the timeouts of the others from ending.
#[test]
fn a_higher_term_does_not_restart_a_followers_timeout() {
    for follower in [Node::new(1, 3).following(2), Node::new(1, 3).part_two()] {
        let timeout = (follower.in_part_one(), follower.raft.armed(Election));
        for message in [deny(9), nack(9, 1), pre_deny(&follower, 9)] {
            let mut follower = follower.clone();
            let actions = follower.receive(3, message);
            assert_eq!(follower.term(), 9);
            assert_eq!(
                (follower.in_part_one(), follower.raft.armed(Election)),
                timeout
            );
            assert_eq!(set_for(&actions, Election), None);
        }
    }
}

// Without it: a node that campaigned refuses votes for T although no leader relies on it.
#[test]
fn a_candidate_that_learns_a_higher_term_begins_in_part_two() {
    let node = Node::new(1, 3).with_log(log(1, 1));
    for node in [node.clone().pre_candidate(), node.candidate()] {
        // The vote request is refused: its log is behind.
        for message in [deny(9), nack(9, 1), pre_deny(&node, 9), request_vote(9)] {
            let mut node = node.clone();
            let actions = node.receive(3, message);
            assert_eq!(node.role_and_term(), (Follower, 9));
            assert!(!node.in_part_one());
            assert!(set_for(&actions, Election).unwrap() < T);
            assert_eq!(node.raft.armed(Repeat), None);
        }
    }
}

// Without it: node 2 has just acknowledged the leader, node 1. Node 1 learns a higher term from
// node 3 and votes for it at once. Node 3 leads within milliseconds, although the work of node 1
// should have T - L to stop.
#[test]
fn a_leader_that_learns_a_higher_term_refuses_votes_for_t() {
    for message in [deny(9), nack(9, 1)] {
        let mut leader = Node::new(1, 3).leader();
        let actions = leader.receive(3, message);
        assert_eq!(leader.role_and_term(), (Follower, 9));
        assert!(leader.in_part_one());
        assert_eq!(set_for(&actions, Election), Some(T));
        assert_eq!(leader.raft.armed(Heartbeat), None);
        assert_eq!(
            vote_response(&leader.receive(3, request_vote(9))),
            (9, false)
        );
        let _ = leader.fire(Election);
        assert_eq!(
            vote_response(&leader.receive(3, request_vote(9))),
            (9, true)
        );
    }
}

// Without it: each lost heartbeat is a new chance for a short timeout, and the shortest of many
// ends the leadership.
#[test]
fn a_follower_draws_the_random_part_once_a_term() {
    let mut node = Node::at_term(1, 3, 4);
    let _ = node.receive(2, heartbeat(4, 1));
    let drawn = set_for(&node.fire(Election), Election);
    let _ = node.receive(2, heartbeat(4, 2));
    assert_eq!(set_for(&node.fire(Election), Election), drawn);
    let _ = node.receive(3, heartbeat(5, 1));
    assert_ne!(set_for(&node.fire(Election), Election), drawn);
}

type Draw = fn(&mut Node) -> Duration;

/// Both parts of the timeout of a follower that has voted in the next term, and knows no leader.
fn follower_timeout(node: &mut Node) -> Duration {
    let next = request_vote_of_target(node.term() + 1);
    let first = set_for(&node.receive(2, next), Election).unwrap();
    if node.in_part_one() {
        first + set_for(&node.fire(Election), Election).unwrap()
    } else {
        first
    }
}

/// The timeout of a pre-candidate or, in plain Raft, of a candidate.
fn campaign_timeout(node: &mut Node) -> Duration {
    set_for(&node.fire(Election), Election).unwrap()
}

fn candidate_timeout(node: &mut Node) -> Duration {
    let _ = node.fire(Election);
    let _ = node.receive(2, pre_grant(node));
    set_for(&node.receive(3, pre_grant(node)), Election).unwrap()
}

/// Name, draw function, options, and whether the node must have presumed its leader lost.
const DRAWS: [(&str, Draw, Protocol, bool); 5] = [
    ("follower", follower_timeout, Protocol::Standard, false),
    ("pre-candidate", campaign_timeout, Protocol::Standard, true),
    ("candidate", candidate_timeout, Protocol::Standard, true),
    ("plain follower", follower_timeout, Protocol::Plain, false),
    ("plain candidate", campaign_timeout, Protocol::Plain, false),
];

/// The tenth of [T, 2T) in which a timeout lies.
fn tenth(timeout: Duration) -> usize {
    assert!((T..2 * T).contains(&timeout), "{timeout:?}");
    ((timeout - T).as_nanos() * 10 / T.as_nanos()) as usize
}

// Section 5.2: "election timeouts are chosen randomly from a fixed interval". The seeds are fixed,
// so this test either always passes or always fails.
#[test]
fn timeouts_are_uniform_from_t_to_2t_and_independent() {
    for (role, draw, protocol, part_two) in DRAWS {
        let options = Options {
            protocol,
            ..Options::default()
        };
        let node = |seed| {
            let node = Node::seeded(1, 5, options, HardState::first_boot(), seed);
            if part_two { node.part_two() } else { node }
        };
        let mut nodes = [0, 1, 2, 3, 4].map(node);
        let mut seen = [0; 10];
        let mut ties = 0;
        for _ in 0..2_000 {
            let tenths = nodes.each_mut().map(|node| tenth(draw(node)));
            tenths.iter().for_each(|tenth| seen[*tenth] += 1);
            let first = tenths.iter().min();
            ties += i32::from(tenths.iter().filter(|tenth| Some(*tenth) == first).count() > 1);
        }
        // 1,000 of each are expected, with a standard deviation of 30.
        assert!(
            seen.iter().all(|n| (850..1_150).contains(n)),
            "{role}: {seen:?}"
        );
        // Five nodes whose timeouts begin together: the first is alone in its tenth of T in three
        // of four cases.
        assert!((200..600).contains(&ties), "{role}: {ties} of 2,000");
    }
}

#[test]
fn a_turn_limits_the_random_part_to_its_share_of_t() {
    for (index, of) in [(0, 2), (1, 2), (0, 3), (1, 3), (2, 3), (63, 64)] {
        for (role, draw, _, part_two) in &DRAWS[..2] {
            let options = Options {
                turn: Turn { index, of },
                ..Options::default()
            };
            let mut node = Node::with(1, 5, options);
            if *part_two {
                node = node.part_two();
            }
            let share = T / u32::from(of);
            let (from, to) = (
                T + share * u32::from(index),
                T + share * u32::from(index + 1),
            );
            // The shares of T are rounded to nanoseconds.
            let rounding = Duration::from_nanos(64);
            let mut seen = [false; 4];
            for _ in 0..1_000 {
                let timeout = draw(&mut node);
                let fits = timeout + rounding >= from && timeout < to + rounding;
                assert!(
                    fits && timeout < 2 * T,
                    "{role} {index} of {of}: {timeout:?}"
                );
                let quarter = timeout.saturating_sub(from).as_nanos() * 4 / share.as_nanos();
                seen[(quarter as usize).min(3)] = true;
            }
            assert_eq!(seen, [true; 4], "{role} {index} of {of}");
        }
    }
}

#[test]
fn the_node_with_the_earliest_turn_wins() {
    for seed in 0..100 {
        let node = |id: u64| {
            let index = id as u8 - 1;
            let options = Options {
                turn: Turn { index, of: 5 },
                ..Options::default()
            };
            Node::seeded(id, 5, options, HardState::first_boot(), seed * 10 + id)
        };
        let mut cluster = Cluster::of((1..=5).map(node).collect());
        cluster.run(2 * T);
        assert_eq!(cluster.leading(), [1], "seed {seed}");
        cluster.isolate(1);
        cluster.run(2 * T);
        assert!(cluster.leading().contains(&2), "seed {seed}");
    }
}
