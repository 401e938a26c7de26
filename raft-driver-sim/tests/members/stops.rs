//! An orderly stop finishes the commands that the member has accepted, and no stop waits for a
//! backlog.

use std::assert_matches;
use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::cluster::{Crash, Receipt, Setup, Write};
use raft_replica::member::{Admin, Lane, Work};
use raft_replica::{CommandError, Refusal};

use super::helpers::{Nodes, T, bootstrap, leader, log_status, others, read, run_until, write};

type Results = Vec<Result<Receipt, CommandError>>;

/// A cluster in which a node has a session and five pending commands.
fn busy(founders: usize, pick: impl Fn(NodeId) -> NodeId) -> (Nodes, NodeId) {
    let mut setup = Setup::default();
    setup.founders = founders;
    let mut cluster = bootstrap(&setup);
    cluster.run_for(2 * T).unwrap();
    let node = pick(leader(&mut cluster).0);
    write(&mut cluster, node);
    for _ in 0..5 {
        cluster.propose(node, &Write::pad(10)).unwrap();
        cluster.run_for(Duration::ZERO).unwrap();
    }
    (cluster, node)
}

fn follower(leader: NodeId) -> NodeId {
    others(leader)[0]
}

/// Runs until the node has exited. Returns the results of its commands, and the time that this
/// took.
fn await_exit(cluster: &mut Nodes, node: NodeId) -> (Results, Duration) {
    let mut results = Vec::new();
    let began = cluster.now();
    run_until(cluster, |cluster| {
        results.extend(std::iter::from_fn(|| Some(cluster.next_answer(node)?.1)));
        cluster.view(node).is_none()
    });
    (results, cluster.now().since(began))
}

fn shut_down(cluster: &mut Nodes, node: NodeId) {
    cluster.admin(node, Admin::ShutDown(Work::Ended));
    cluster.run_for(Duration::ZERO).unwrap();
}

fn counts(results: Results) -> Vec<u64> {
    results
        .into_iter()
        .map(|result| result.unwrap().count)
        .collect()
}

#[test]
fn a_leader_a_follower_and_a_lone_member_finish_their_commands_and_refuse_new_ones() {
    for (mut cluster, node) in [
        busy(3, |leader| leader),
        busy(3, follower),
        busy(1, |leader| leader),
    ] {
        assert!(log_status(&cluster, node).is_ready(node));
        shut_down(&mut cluster, node);
        assert_eq!(cluster.propose(node, &Write::pad(0)), Err(Refusal::Stopped));
        assert!(!log_status(&cluster, node).is_ready(node));
        let (results, time) = await_exit(&mut cluster, node);
        assert_eq!(counts(results), [3, 4, 5, 6, 7]);
        assert!(time < T, "{time:?}");
        cluster.start(node);
        assert_eq!(read(&mut cluster, node), 7);
    }
}

#[test]
fn a_stopping_follower_outlasts_the_crash_of_its_leader_and_does_not_succeed_it() {
    for index in 0..2 {
        let (mut cluster, node) = busy(3, |leader| others(leader)[index]);
        let (leader, _) = leader(&mut cluster);
        cluster.crash(leader, Crash::Kill);
        shut_down(&mut cluster, node);
        assert_eq!(counts(await_exit(&mut cluster, node).0), [3, 4, 5, 6, 7]);
        assert_eq!(cluster.leader(), Some(others(leader)[1 - index]));
    }
}

#[test]
fn without_a_majority_the_wait_ends_after_ten_election_timeouts() {
    let (mut cluster, node) = busy(3, follower);
    cluster.partition(&[node]);
    shut_down(&mut cluster, node);
    let (results, time) = await_exit(&mut cluster, node);
    assert!((10 * T..11 * T).contains(&time), "{time:?}");
    let in_doubt = |result: &Result<_, _>| matches!(result, Err(CommandError::Unknown(_)));
    assert!(results.len() == 5 && results.iter().all(in_doubt));
}

/// Returns a cluster whose leader has exited without a successor, and its followers. The first
/// `waiting` of them have sent it a command too late, and are stopping.
fn stopping_after_the_leader(waiting: usize) -> (Nodes, [NodeId; 2]) {
    let mut cluster = bootstrap(&Setup::default());
    let (leader, _) = leader(&mut cluster);
    let followers = [others(leader)[0], others(leader)[1]];
    for node in followers {
        write(&mut cluster, node);
        cluster.admin(node, Admin::SetPaused(true));
    }
    cluster.run_for(T).unwrap();
    for node in &followers[..waiting] {
        cluster.propose(*node, &Write::pad(10)).unwrap();
    }
    shut_down(&mut cluster, leader);
    for node in &followers[..waiting] {
        shut_down(&mut cluster, *node);
    }
    (cluster, followers)
}

#[test]
fn the_wait_ends_soon_if_the_other_voters_have_stopped() {
    let (mut cluster, [node, other]) = stopping_after_the_leader(1);
    shut_down(&mut cluster, other);
    let (results, time) = await_exit(&mut cluster, node);
    assert_matches!(results[..], [Err(CommandError::Unknown(_))]);
    assert!(time < 3 * T, "{time:?}");
}

#[test]
fn the_wait_continues_while_a_majority_runs_even_if_all_of_it_is_stopping() {
    for waiting in 1..=2 {
        let (mut cluster, [node, _]) = stopping_after_the_leader(waiting);
        let (results, time) = await_exit(&mut cluster, node);
        assert_matches!(results[..], [Ok(_)]);
        assert!(time < 5 * T, "{time:?}");
    }
}

#[test]
fn an_abort_ends_the_wait() {
    let (mut cluster, node) = busy(3, follower);
    cluster.partition(&[node]);
    shut_down(&mut cluster, node);
    cluster.admin(node, Admin::Abort);
    assert!(await_exit(&mut cluster, node).1 < T);
}

#[test]
fn a_member_that_stops_leaves_its_backlog_to_the_next_start() {
    for request in [Admin::Abort, Admin::ShutDown(Work::Ended)] {
        let mut cluster = bootstrap(&Setup::default());
        let (leader, _) = leader(&mut cluster);
        let node = follower(leader);
        assert_eq!(read(&mut cluster, node), 1);
        cluster.set_stalled(node, Lane::Apply, true);
        (0..20).for_each(|_| _ = write(&mut cluster, leader));
        cluster.admin(node, request);
        cluster.run_for(T).unwrap();
        cluster.set_stalled(node, Lane::Apply, false);
        run_until(&mut cluster, |cluster| {
            let Some(member) = cluster.member(node) else {
                return true;
            };
            assert_eq!(member.machine().state().unwrap().count(), 1);
            false
        });
        cluster.start(node);
        assert_eq!(read(&mut cluster, node), 21);
    }
}
