//! Check-quorum (thesis section 6.2) and leases: which rounds a majority has acknowledged, and the
//! leases that result.

use core::time::Duration;

use crate::common::*;

// The model sorts the rounds that the voters have acknowledged, with the newest round for the
// leader itself, and picks the one that a majority has reached. Without it: a round that half of
// the voters never saw establishes a lease.
#[test]
fn the_confirmed_round_is_the_newest_that_a_majority_has_acknowledged() {
    for n in (1..=12u64).chain([63, 64]) {
        let mut rng = SplitMix64(n);
        let mut leader = Node::new(1, n).leader();
        let mut acknowledged = vec![0u64; n as usize];
        for _ in 0..500 {
            let draw = rand_core::Rng::next_u64(&mut rng);
            let begun = leader.raft.state().round().0;
            let voter = draw % n;
            let actions = if voter == 0 {
                leader.fire(Heartbeat)
            } else {
                let round = 1 + (draw >> 8) % begun;
                acknowledged[voter as usize] = acknowledged[voter as usize].max(round);
                leader.receive(voter + 1, ack(1, round))
            };
            acknowledged[0] = leader.raft.state().round().0;
            let mut sorted = acknowledged.clone();
            sorted.sort_unstable();
            let newest = sorted[(n as usize - 1) / 2];
            assert_eq!(
                leader.confirmed(),
                Some(newest),
                "{n} voters: {acknowledged:?}"
            );
            assert!(confirmed(&actions).is_none_or(|round| round == newest));
        }
    }
}

#[test]
fn each_round_is_confirmed_once_and_none_by_the_election() {
    let mut leader = Node::new(1, 5).leader();
    assert_eq!(leader.confirmed(), Some(0));
    let confirmed = [2, 3, 4, 5].map(|voter| confirmed(&leader.receive(voter, ack(1, 1))));
    assert_eq!(confirmed, [None, Some(1), None, None]);
}

// Without it: a follower with a shorter election timeout acknowledges the round, and votes for
// another node while the lease is valid.
#[test]
fn a_leader_announces_and_takes_the_configured_lease() {
    for lease in [T / 2, Duration::from_micros(490_099)] {
        let options = Options {
            lease: Some(lease),
            ..Options::default()
        };
        let mut leader = Node::with(1, 3, options).leader();
        let announced = heartbeat_with_lease(1, 2, lease);
        assert_eq!(sends(&leader.fire(Heartbeat))[0].1, announced);

        let config = Config::new(NodeId(1), options).unwrap();
        let disk = HardState::first_boot();
        let log = LogPosition::default();
        let mut alone =
            raft_core::engine::Engine::restore(config, members(1), disk, log, SplitMix64(1))
                .unwrap();
        let mut now = Duration::ZERO;
        while alone.lease().ends().is_none() {
            while alone.next_action(|| now).is_some() {}
            if let Some(event) = alone.expire(now) {
                let _ = alone.step(event);
            } else if alone.lease().ends().is_none() {
                now = alone.deadlines().earliest().unwrap();
            }
        }
        assert_eq!(alone.lease().ends(), Some(now + lease));
    }
}

// Without it: an isolated leader never steps down, and misleads the clients that reach it.
#[test]
fn a_leader_without_responses_from_a_majority_for_2t_steps_down() {
    let mut leader = Node::new(1, 3).candidate();
    let actions = leader.receive(2, grant(1));
    assert_eq!(set_for(&actions, Election), Some(QUORUM_WINDOW));
    let actions = leader.fire(Election);
    assert_eq!(lost(&actions), Some((1, LostReason::QuorumLost)));
    assert_eq!(leader.role_and_term(), (Follower, 1));
    assert!(!leader.in_part_one());
    assert!(set_for(&actions, Election).unwrap() < T);
    assert_eq!(leader.raft.armed(Heartbeat), None);

    let mut cluster = Cluster::new(5);
    cluster.campaign(1);
    cluster.isolate(1);
    cluster.run(2 * T);
    assert!(cluster.leading().contains(&1));
    cluster.run(HEARTBEAT);
    assert!(!cluster.leading().contains(&1));
}

#[test]
fn a_leader_with_responses_from_a_bare_majority_stays() {
    let mut cluster = Cluster::new(5);
    cluster.campaign(1);
    cluster.cut(1, 2);
    cluster.cut(1, 3);
    cluster.run(50 * T);
    cluster.assert_led_by(1, 1);
}

// Without it: late responses to old rounds keep a leader in office whose heartbeats no longer
// arrive.
#[test]
fn only_a_round_started_since_the_last_extension_extends_the_leadership() {
    let mut leader = Node::new(1, 3).leader();
    for _ in 0..9 {
        let _ = leader.fire(Heartbeat);
    }
    // Ten rounds have started. The response to the third extends the leadership now, at the tenth.
    let actions = leader.receive(2, ack(1, 3));
    assert_eq!(set_for(&actions, Election), Some(QUORUM_WINDOW));
    for round in 4..=10 {
        let actions = leader.receive(2, ack(1, round));
        assert_eq!(confirmed(&actions), Some(round));
        assert_eq!(set_for(&actions, Election), None, "round {round}");
    }
    let _ = leader.fire(Heartbeat);
    let actions = leader.receive(2, ack(1, 11));
    assert_eq!(set_for(&actions, Election), Some(QUORUM_WINDOW));
}

// Without it: a single voter never confirms a round, because it gets no responses, or leads before
// its vote is on disk.
#[test]
fn a_single_voter_confirms_each_round_at_once_after_the_persist() {
    let mut node = Node::new(1, 1).part_two();
    let actions = node.fire(Election);
    assert_eq!(
        (gained(&actions), confirmed(&actions)),
        (Some((1, false)), Some(1))
    );
    assert_order(&actions, &["persist", "gained", "started", "confirmed"]);
    let actions = node.fire(Heartbeat);
    assert_eq!(confirmed(&actions), Some(2));
    assert_eq!(set_for(&actions, Election), Some(QUORUM_WINDOW));
}

// The lease is measured from the start of the round. If it were measured from the response, it
// would outlast the followers' promises not to vote in a slow network.
#[test]
fn the_lease_of_a_partitioned_leader_ends_before_it_steps_down() {
    let mut cluster = Cluster::new(3);
    cluster.campaign(1);
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.lease_holders(), [1]);
    cluster.isolate(1);
    cluster.run(T * 4 / 5 - HEARTBEAT);
    assert_eq!(cluster.lease_holders(), [1]);
    cluster.run(HEARTBEAT);
    assert!(cluster.lease_holders().is_empty());
    assert!(cluster.leading().contains(&1));
}
