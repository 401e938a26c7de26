//! Voters that stop in order give the program of `raft exec` its time.

use std::time::Duration;

use raft_core::{Config, NodeId};
use raft_driver_sim::cluster::{Crash, Setup};
use raft_replica::member::{Admin, Work};

use super::helpers::{Nodes, T, VOTERS, bootstrap, lead, run_until};

const A: NodeId = VOTERS[0];
const B: NodeId = VOTERS[1];
const C: NodeId = VOTERS[2];
/// It outlasts the lease, and every other wait of a stop.
const STOP_TIME: Duration = T.saturating_mul(14);
const MOMENT: Duration = Duration::from_millis(100);

/// A cluster that `A` leads, without a program so far.
fn cluster(voters: usize, witness: Option<NodeId>) -> Nodes {
    let mut setup = Setup::default();
    setup.founders = voters;
    setup.spares = 0;
    let mut cluster = bootstrap(&setup);
    for node in cluster.node_ids() {
        cluster.crash(node, Crash::Kill);
        setup.options.witness = Some(node) == witness;
        cluster.settings_mut(node).config = Config::new(node, setup.options).unwrap();
        cluster.settings_mut(node).stop_timeout = Some(2 * STOP_TIME);
        cluster.start(node);
    }
    lead(&mut cluster, A);
    cluster
}

fn running(voters: usize, witness: Option<NodeId>, stop_time: Duration) -> Nodes {
    let mut cluster = cluster(voters, witness);
    for node in cluster.node_ids().filter(|id| Some(*id) != witness) {
        cluster.run_program(node, stop_time);
    }
    cluster.run_for(T).unwrap();
    assert_eq!(runs(&cluster), (1, 0));
    cluster
}

/// How many instances have started, and how many have finished their stop.
fn runs(cluster: &Nodes) -> (u32, u32) {
    (cluster.instances().started, cluster.instances().finished)
}

fn await_exit(cluster: &mut Nodes, node: NodeId) -> Duration {
    let began = cluster.now();
    run_until(cluster, |cluster| cluster.view(node).is_none());
    cluster.now().since(began)
}

fn stop(cluster: &mut Nodes, node: NodeId) -> Duration {
    cluster.terminate(node);
    await_exit(cluster, node)
}

fn orders(voters: usize) -> Vec<Vec<NodeId>> {
    (0..voters).fold(vec![Vec::new()], |shorter, id| {
        let insert = |order: Vec<NodeId>| {
            (0..=id).map(move |at| [&order[..at], &[NodeId(id as u64)], &order[at..]].concat())
        };
        shorter.into_iter().flat_map(insert).collect()
    })
}

/// Tries every `nth` order.
fn stop_in_orders(voters: usize, witness: Option<NodeId>, nth: usize) {
    for order in orders(voters).into_iter().step_by(nth) {
        for stop_time in [Duration::ZERO, STOP_TIME] {
            for pause in [Duration::ZERO, MOMENT, 2 * T, STOP_TIME + 4 * T] {
                let mut cluster = running(voters, witness, stop_time);
                for node in &order {
                    cluster.terminate(*node);
                    cluster.run_for(pause).unwrap();
                }
                let time: Duration = order
                    .iter()
                    .map(|node| await_exit(&mut cluster, *node))
                    .sum();
                let (started, finished) = runs(&cluster);
                let case = (&order, stop_time, pause);
                assert_eq!(started, finished, "{case:?}");
                assert!(started == 1 || pause > MOMENT, "{case:?}");
                assert!(time < stop_time + 2 * T, "{case:?}: {time:?}");
            }
        }
    }
}

#[test]
fn the_program_gets_its_time_in_every_order_of_the_signals() {
    stop_in_orders(3, Some(C), 1);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_program_gets_its_time_in_clusters_of_other_sizes_in_ci() {
    for (voters, nth) in [(1, 1), (2, 1), (3, 1), (4, 5), (5, 13)] {
        stop_in_orders(voters, None, nth);
    }
}

#[test]
fn a_rolling_restart_moves_the_program_once_and_delays_no_follower() {
    let mut cluster = running(3, None, STOP_TIME);
    for (node, limit) in [(B, MOMENT), (C, MOMENT), (A, STOP_TIME + T + MOMENT)] {
        assert!(stop(&mut cluster, node) < limit);
        cluster.start(node);
        cluster.run_program(node, STOP_TIME);
        cluster.run_for(T).unwrap();
    }
    assert_eq!(runs(&cluster), (2, 1));
}

#[test]
fn the_last_voter_of_a_majority_waits_for_the_program_which_returns_with_the_majority() {
    for since_crash in [T / 2, 20 * T] {
        let mut cluster = running(3, None, STOP_TIME);
        cluster.crash(C, Crash::Kill);
        cluster.run_for(since_crash).unwrap();
        assert!(stop(&mut cluster, B) < STOP_TIME + T + MOMENT);
        assert_eq!(runs(&cluster), (1, 1));
        cluster.start(C);
        cluster.run_program(C, STOP_TIME);
        run_until(&mut cluster, |cluster| runs(cluster) == (2, 1));
    }
}

#[test]
fn a_successor_does_not_start_the_program_if_its_majority_is_leaving() {
    // The stop is brief, so the successor cannot know yet that `C` has crashed.
    let mut cluster = running(3, None, MOMENT);
    cluster.crash(C, Crash::Kill);
    stop(&mut cluster, A);
    assert_eq!((cluster.leader(), runs(&cluster)), (Some(B), (1, 1)));
}

#[test]
fn a_late_handshake_does_not_make_the_leader_count_on_a_released_voter() {
    const DELAY: Duration = Duration::from_millis(10);
    for (leader, first) in [(A, B), (B, A)] {
        // The leader counts on the first voter only until its next round of heartbeats.
        for phase in [Duration::ZERO, 2 * DELAY] {
            let mut cluster = running(3, None, MOMENT);
            lead(&mut cluster, leader);
            cluster.run_for(4 * T + phase).unwrap();
            // A new stop time is announced at once.
            cluster.set_link_delay(first, DELAY);
            cluster.run_program(first, 2 * MOMENT);
            cluster.run_for(DELAY / 10).unwrap();
            cluster.set_link_delay(first, Duration::ZERO);
            assert!(stop(&mut cluster, first) < DELAY);
            cluster.run_for(DELAY).unwrap();
            assert!(stop(&mut cluster, C) >= MOMENT);
            let (started, finished) = runs(&cluster);
            assert_eq!(started, finished);
        }
    }
}

/// A cluster in which `B` is waiting for the program.
fn waiting() -> Nodes {
    let mut cluster = running(3, None, STOP_TIME);
    stop(&mut cluster, C);
    cluster.terminate(B);
    cluster.run_for(4 * T).unwrap();
    assert!(cluster.view(B).is_some());
    cluster
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_wait_ends_with_an_abort_with_the_leader_or_with_the_return_of_another_voter_in_ci() {
    let ends: [fn(&mut Nodes); 3] = [
        |cluster| _ = cluster.admin(B, Admin::Abort),
        |cluster| cluster.crash(A, Crash::Kill),
        |cluster| cluster.start(C),
    ];
    for end in ends {
        let mut cluster = waiting();
        end(&mut cluster);
        assert!(await_exit(&mut cluster, B) < 2 * T);
    }
}

#[test]
fn the_wait_ends_if_the_program_overruns_its_time() {
    let mut cluster = waiting();
    cluster.run_program(A, 4 * T);
    assert!(await_exit(&mut cluster, B) < 4 * T);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn lost_handshakes_are_repeated_for_three_election_timeouts_in_ci() {
    for (loss, limit) in [(T, T / 2), (3 * T + MOMENT, Duration::ZERO)] {
        let mut cluster = running(3, None, STOP_TIME);
        cluster.set_drops_hellos(B, true);
        cluster.terminate(B);
        cluster.run_for(loss).unwrap();
        cluster.set_drops_hellos(B, false);
        assert!(await_exit(&mut cluster, B) <= limit);
    }
}

#[test]
fn neither_a_library_member_nor_a_cluster_without_a_program_waits() {
    let mut plain = cluster(2, None);
    let mut mixed = running(2, None, STOP_TIME);
    assert!(stop(&mut plain, B) < MOMENT);
    mixed.admin(B, Admin::ShutDown(Work::Ended));
    assert!(await_exit(&mut mixed, B) < MOMENT);
}
