//! A leader with a full disk lets its program save its progress while it is being stopped.

use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::cluster::{Crash, Write};
use raft_replica::member::Admin;
use raft_replica::{CommandError, Refusal};

use super::helpers::{
    Nodes, T, TIMEOUT, VOTERS, bootstrap_with, lead, log_status, others, run_until, write,
};

const STOP_TIME: Duration = T.saturating_mul(10);
const RESERVE: u64 = 64 << 10;
const REFUSED: Result<(), CommandError> = Err(CommandError::Refused(Refusal::Full));

/// All voters run a program, and this one leads.
fn cluster(leader: NodeId) -> Nodes {
    let mut cluster = bootstrap_with(|settings| {
        settings.stop_timeout = Some(2 * STOP_TIME);
        settings.limits.log = RESERVE;
    });
    for node in VOTERS {
        cluster.run_program(node, STOP_TIME);
    }
    lead(&mut cluster, leader);
    cluster.run_for(8 * T).unwrap();
    cluster
}

/// Leaves less than the reserve, and waits until the member has noticed.
fn fill(cluster: &mut Nodes, node: NodeId, left: u64) {
    let disk = cluster.disk(node);
    disk.set_capacity(disk.used() + left);
    run_until(cluster, |cluster| !log_status(cluster, node).has_room);
}

fn await_stop(cluster: &mut Nodes, leader: NodeId) {
    run_until(cluster, |cluster| {
        cluster.view(leader).unwrap().handing_over
    });
}

fn save(cluster: &mut Nodes, node: NodeId, bytes: usize) -> Result<(), CommandError> {
    let result = cluster.call(node, &Write::put(1, bytes), TIMEOUT);
    result.unwrap().map(drop)
}

#[test]
fn a_program_saves_while_followers_refuse_and_so_does_the_next_one() {
    let mut leader = VOTERS[0];
    let mut cluster = cluster(leader);
    for _ in 0..2 {
        fill(&mut cluster, leader, RESERVE * 2 / 3);
        await_stop(&mut cluster, leader);
        // The first save follows the signal at once, and the others follow further announcements.
        for _ in 0..4 {
            assert_eq!(save(&mut cluster, leader, 100), Ok(()));
            for follower in others(leader) {
                assert_eq!(save(&mut cluster, follower, 100), REFUSED);
            }
            cluster.run_for(T).unwrap();
        }
        run_until(&mut cluster, |cluster| {
            cluster.leader().is_some_and(|other| other != leader)
        });
        cluster.run_for(8 * T).unwrap();
        assert_eq!(save(&mut cluster, leader, 100), REFUSED);
        cluster.disk(leader).set_capacity(u64::MAX);
        cluster.run_for(8 * T).unwrap();
        leader = cluster.leader().unwrap();
    }
}

#[test]
fn other_writers_on_the_leader_are_refused_at_the_limit_of_its_admission() {
    let leader = VOTERS[0];
    let mut cluster = cluster(leader);
    fill(&mut cluster, leader, RESERVE * 2 / 3);
    await_stop(&mut cluster, leader);
    let began = cluster.now();
    let mut results = (2..).map(|key| cluster.call(leader, &Write::put(key, 2_000), T));
    let accepted = results.position(|result| result.unwrap().is_err()).unwrap();
    assert!((4..20).contains(&accepted), "{accepted}");
    // The write that does not fit has ended at once.
    assert!(cluster.now().since(began) < T);
    assert_eq!(save(&mut cluster, leader, 100), REFUSED);
    let deletion = cluster.call(leader, &Write::clear(), TIMEOUT);
    deletion.unwrap().unwrap();
    run_until(&mut cluster, |cluster| {
        !cluster.view(leader).unwrap().handing_over
    });
    cluster.run_for(8 * T).unwrap();
    write(&mut cluster, others(leader)[0]);
}

#[test]
fn a_save_is_refused_without_headroom_and_while_a_majority_is_full() {
    let leader = VOTERS[0];
    let mut cluster = cluster(leader);
    // The zeros at the end of the log would count as free space.
    cluster.admin(leader, Admin::Compact);
    cluster.run_for(T).unwrap();
    fill(&mut cluster, leader, 0);
    await_stop(&mut cluster, leader);
    assert_eq!(save(&mut cluster, leader, 100), REFUSED);

    let mut cluster = self::cluster(leader);
    for follower in others(leader) {
        fill(&mut cluster, follower, RESERVE * 2 / 3);
    }
    cluster.run_for(T).unwrap();
    cluster.admin(leader, Admin::Transfer(None));
    await_stop(&mut cluster, leader);
    assert_eq!(save(&mut cluster, leader, 100), REFUSED);
}

#[test]
fn a_full_leader_without_a_successor_refuses_until_it_is_told_to_stop() {
    let leader = VOTERS[0];
    let mut cluster = cluster(leader);
    let [down, paused] = others(leader);
    cluster.crash(down, Crash::Kill);
    cluster.admin(paused, Admin::SetPaused(true));
    cluster.run_for(4 * T).unwrap();
    fill(&mut cluster, leader, RESERVE * 2 / 3);
    cluster.run_for(4 * T).unwrap();
    assert_eq!(save(&mut cluster, leader, 100), REFUSED);
    cluster.terminate(leader);
    cluster.run_for(3 * T).unwrap();
    assert_eq!(save(&mut cluster, leader, 100), Ok(()));
}

#[test]
fn a_write_from_before_the_stop_waits_for_the_successor() {
    let leader = VOTERS[0];
    let mut cluster = cluster(leader);
    let disk = cluster.disk(leader);
    disk.set_capacity(disk.used() + 2 * RESERVE);
    cluster.run_for(4 * T).unwrap();
    let large = Write::put(2, RESERVE as usize);
    let ticket = cluster.propose(leader, &large).unwrap();
    await_stop(&mut cluster, leader);
    cluster.run_for(STOP_TIME - T).unwrap();
    assert!(cluster.next_answer(leader).is_none());
    cluster.disk(leader).set_capacity(u64::MAX);
    cluster.run_for(8 * T).unwrap();
    let answer = cluster.next_answer(leader).unwrap();
    assert!(answer.0 == ticket && answer.1.is_ok());
}

/// While it waits, its program holds up the transfer.
#[test]
fn a_save_that_is_the_first_write_not_to_fit_ends_at_once() {
    let leader = VOTERS[0];
    let mut cluster = cluster(leader);
    let disk = cluster.disk(leader);
    disk.set_capacity(disk.used() + 2 * RESERVE);
    cluster.run_for(4 * T).unwrap();
    cluster.admin(leader, Admin::Transfer(None));
    await_stop(&mut cluster, leader);
    assert!(log_status(&cluster, leader).has_room);
    assert_eq!(save(&mut cluster, leader, 100), Ok(()));
    let began = cluster.now();
    assert!(save(&mut cluster, leader, RESERVE as usize).is_err());
    assert!(cluster.now().since(began) < T);
}
