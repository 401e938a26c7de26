//! The choice of a successor among four and five voters. With three, a fault on one follower leaves
//! no choice.
//!
//! `comparisons.rs` and `on_disk/exports.rs` have the reasons that need another state machine.

use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::cluster::{Crash, Setup, Write};
use raft_replica::member::{Admin, Lane, Work};

use super::helpers::{Nodes, T, bootstrap, each_follower, lead, successor_of, view, write};

const FIRST: NodeId = NodeId(0);
const MILLISECOND: Duration = Duration::from_millis(1);
const SEGMENT: u64 = 32_000;

/// Lets each follower in turn be the best one. `arrange` gets that and the other followers, and
/// gives `FIRST` a reason to leave.
fn expect_the_best(arrange: impl Fn(&mut Nodes, NodeId, &[NodeId])) {
    for (voters, best) in each_follower() {
        let mut setup = Setup::default();
        setup.founders = voters;
        setup.spares = 0;
        setup.limits.log = SEGMENT;
        setup.limits.uncommitted = 1 << 14;
        let mut cluster = bootstrap(&setup);
        lead(&mut cluster, FIRST);
        let rest: Vec<_> = cluster
            .node_ids()
            .filter(|id| ![FIRST, best].contains(id))
            .collect();
        arrange(&mut cluster, best, &rest);
        assert_eq!(successor_of(&mut cluster, FIRST), best, "of {voters}");
    }
}

/// Sends commands of this size until `FIRST` resigns.
fn load(cluster: &mut Nodes, client: NodeId, bytes: usize) {
    let has_resigned = (0..200).any(|_| {
        cluster.propose(client, &Write::pad(bytes)).unwrap();
        cluster
            .run_until(T / 5, |cluster| view(cluster, FIRST).tenure.is_none())
            .unwrap()
    });
    assert!(has_resigned);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_transfer_or_a_stop_passes_over_voters_that_are_down_or_paused_in_ci() {
    for request in [Admin::Transfer(None), Admin::ShutDown(Work::Ended)] {
        expect_the_best(|cluster, best, rest| {
            cluster.crash(rest[0], Crash::Kill);
            for &node in &rest[1..] {
                cluster.admin(node, Admin::SetPaused(true));
            }
            cluster.run_for(T).unwrap();
            cluster.admin(FIRST, request.clone());
            // After a wrong choice the same voter would win, but only after an election timeout.
            assert!(
                cluster
                    .run_until(T, |cluster| cluster.leader() == Some(best))
                    .unwrap()
            );
        });
    }
}

/// `FIRST` leads five voters that prefer each other in this order.
fn with_preference(order: [NodeId; 5]) -> Nodes {
    let mut setup = Setup::default();
    setup.founders = order.len();
    setup.spares = 0;
    let mut cluster = bootstrap(&setup);
    for node in order {
        cluster.crash(node, Crash::Kill);
        cluster.settings_mut(node).prefer = order.to_vec();
        cluster.start(node);
    }
    lead(&mut cluster, FIRST);
    cluster
}

/// After a wrong choice, the expected voter might still win, but only after an election timeout.
#[track_caller]
fn expect_successor(cluster: &mut Nodes, from: NodeId, request: &Admin, expected: NodeId) {
    cluster.admin(from, request.clone());
    let has_taken_over = cluster.run_until(T, |cluster| cluster.leader() == Some(expected));
    assert!(
        has_taken_over.unwrap(),
        "{request:?}: {:?}",
        cluster.leader()
    );
}

#[test]
fn each_leader_that_stops_or_steps_down_chooses_the_most_preferred_voter() {
    let order = [0, 2, 1, 4, 3].map(NodeId);
    let mut cluster = with_preference(order);
    // The others acknowledge each write sooner.
    cluster.set_link_delay(order[1], 10 * MILLISECOND);
    for (from, request, to) in [
        (0, Admin::Transfer(None), 1),
        (1, Admin::Transfer(None), 0),
        (0, Admin::ShutDown(Work::Ended), 1),
        (1, Admin::ShutDown(Work::Ended), 2),
    ] {
        cluster.run_for(4 * T).unwrap();
        write(&mut cluster, order[from]);
        expect_successor(&mut cluster, order[from], &request, order[to]);
    }
}

/// None of these faults has lasted long enough for the leader to report it.
#[test]
fn a_preferred_voter_that_has_just_failed_or_fallen_behind_is_passed_over() {
    let order = [0, 2, 1, 4, 3].map(NodeId);
    let faults: [fn(&mut Nodes, NodeId); 2] = [
        |cluster, node| cluster.crash(node, Crash::Kill),
        |cluster, node| {
            cluster.set_stalled(node, Lane::Log, true);
            write(cluster, FIRST);
        },
    ];
    for fault in faults {
        let mut cluster = with_preference(order);
        fault(&mut cluster, order[1]);
        cluster.run_for(T / 2).unwrap();
        expect_successor(&mut cluster, FIRST, &Admin::ShutDown(Work::Ended), order[2]);
    }
}

#[test]
fn a_transfer_goes_to_the_longest_log() {
    expect_the_best(|cluster, _, rest| {
        for &node in rest {
            cluster.set_job_time(node, Lane::Log, T / 5..=T / 5);
        }
        cluster.propose(FIRST, &Write::pad(10)).unwrap();
        cluster.run_for(T / 10).unwrap();
        cluster.admin(FIRST, Admin::Transfer(None));
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_with_a_slow_disk_chooses_the_fastest_one_in_ci() {
    expect_the_best(|cluster, best, rest| {
        for &node in rest {
            cluster.set_sync_time(node, 20 * MILLISECOND..=20 * MILLISECOND);
        }
        cluster.set_sync_time(FIRST, T..=T);
        load(cluster, best, 10);
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_with_a_stuck_state_machine_chooses_one_that_keeps_up_in_ci() {
    expect_the_best(|cluster, best, rest| {
        for &node in rest.iter().chain([&FIRST]) {
            cluster.set_stalled(node, Lane::Apply, true);
        }
        load(cluster, best, 200);
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_behind_a_slow_link_chooses_the_voter_that_is_closest_to_a_majority_in_ci() {
    expect_the_best(|cluster, best, rest| {
        for &node in rest {
            cluster.set_link_delay(node, 15 * MILLISECOND);
        }
        cluster.set_link_delay(best, Duration::ZERO);
        cluster.set_link_delay(FIRST, 195 * MILLISECOND);
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_with_a_full_disk_chooses_one_with_free_space_in_ci() {
    expect_the_best(|cluster, _, rest| {
        for &node in rest {
            cluster.disk(node).set_capacity(SEGMENT / 8);
        }
        // A follower offers to take over until it has measured its disk.
        cluster.run_for(4 * T).unwrap();
        cluster.disk(FIRST).set_capacity(SEGMENT / 8);
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_leadership_returns_to_the_most_preferred_voter_that_runs_in_ci() {
    expect_the_best(|cluster, best, rest| {
        // A voter that has led only briefly would have to wait, so none of them leads during the
        // restart.
        let followers = [&rest[..1], &[best], &rest[1..]].concat();
        let pause = |cluster: &mut Nodes, is_paused| {
            for &node in &followers {
                cluster.admin(node, Admin::SetPaused(is_paused));
            }
        };
        pause(cluster, true);
        cluster.crash(FIRST, Crash::Kill);
        cluster.settings_mut(FIRST).take_back = followers.clone();
        cluster.start(FIRST);
        write(cluster, FIRST);
        assert_eq!(cluster.leader(), Some(FIRST));
        pause(cluster, false);
        cluster.crash(rest[0], Crash::Kill);
    });
}
