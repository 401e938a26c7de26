//! Members that crash, restart and catch up.

use std::assert_matches;
use std::time::Duration;

use raft_core::LogIndex;
use raft_driver_sim::cluster::{Crash, Setup, Write};
use raft_replica::CommandError;

use super::helpers::{
    T, TIMEOUT, VOTERS, bootstrap, leader, log_status, others, read, run_until, view, write,
};

#[test]
fn all_members_restart_with_their_state() {
    let mut cluster = bootstrap(&Setup::default());
    for count in 2..=5 {
        assert_eq!(write(&mut cluster, VOTERS[0]), count);
    }
    for node in VOTERS {
        cluster.crash(node, Crash::PowerCut);
        cluster.start(node);
    }
    assert_eq!(read(&mut cluster, VOTERS[1]), 5);
    assert_eq!(write(&mut cluster, VOTERS[2]), 6);
}

#[test]
fn a_crash_of_the_leader_only_delays_commands() {
    let mut cluster = bootstrap(&Setup::default());
    let (first, _) = leader(&mut cluster);
    let survivors = others(first);
    for round in 0..50 {
        let command = Write::put(0, 10);
        let tickets = survivors.map(|node| cluster.propose(node, &command).unwrap());
        if round == 1 {
            // The leader has committed a command whose result the followers do not know yet.
            let before = log_status(&cluster, first).commit;
            run_until(&mut cluster, |cluster| {
                log_status(cluster, first).commit > before
            });
            cluster.crash(first, Crash::Kill);
        }
        for (node, ticket) in survivors.into_iter().zip(tickets) {
            run_until(&mut cluster, |cluster| {
                let result = cluster.next_answer(node);
                result.is_some_and(|(done, result)| done == ticket && result.is_ok())
            });
        }
    }
    assert_eq!(read(&mut cluster, survivors[0]), 101);
}

/// A late command could overwrite what other clients have written since.
#[test]
fn an_abandoned_command_does_not_run_later() {
    let mut cluster = bootstrap(&Setup::default());
    let survivor = VOTERS[0];
    for node in others(survivor) {
        cluster.crash(node, Crash::Kill);
    }
    run_until(&mut cluster, |cluster| {
        view(cluster, survivor).leader.is_none()
    });
    let abandoned = cluster.call(survivor, &Write::put(1, 1_000), T).unwrap();
    assert_matches!(abandoned, Err(CommandError::Unknown(_)));

    for node in others(survivor) {
        cluster.start(node);
    }
    assert_eq!(write(&mut cluster, survivor), 2);
    cluster.run_for(4 * T).unwrap();
    assert_eq!(read(&mut cluster, survivor), 2);
}

/// A follower restarts 80 commands behind. If only heartbeats released the next entries, it would
/// need 40 seconds or more.
fn catches_up_between_heartbeats(mut setup: Setup, command_size: usize) {
    setup.options.heartbeat_interval = Duration::from_millis(2_500);
    setup.options.election_timeout = Duration::from_millis(7_500);
    let mut cluster = bootstrap(&setup);
    let (leader, _) = leader(&mut cluster);
    let [follower, _] = others(leader);
    cluster.crash(follower, Crash::Kill);
    for _ in 0..80 {
        let result = cluster.call(leader, &Write::pad(command_size), TIMEOUT);
        result.unwrap().unwrap();
    }
    cluster.start(follower);
    let state = cluster.read(follower, Duration::from_secs(10)).unwrap();
    assert_eq!(state.count(), 81);
    assert_eq!(cluster.counts(follower).snapshots, 0);
}

#[test]
fn an_acknowledgment_releases_the_next_entries() {
    let mut setup = Setup::default();
    setup.options.window = 1;
    catches_up_between_heartbeats(setup, 1);
}

#[cfg(feature = "wire")]
#[test]
#[ignore = "slow: .ci/run runs it"]
fn new_send_credit_releases_the_next_entries_in_ci() {
    let mut setup = Setup::default();
    setup.wire = true;
    catches_up_between_heartbeats(setup, 250_000);
}

#[test]
fn a_member_that_lags_behind_the_compacted_log_gets_a_snapshot() {
    let mut setup = Setup::default();
    setup.limits.log = 10_000;
    let mut cluster = bootstrap(&setup);
    let [first, second, lagging] = VOTERS;
    cluster.crash(lagging, Crash::Kill);
    cluster.run_for(5 * T).unwrap();
    for (key, node) in (1..=12).zip([first, second].into_iter().cycle()) {
        let result = cluster.call(node, &Write::put(key, 10_000), TIMEOUT);
        result.unwrap().unwrap();
    }
    for node in [first, second] {
        run_until(&mut cluster, |cluster| {
            log_status(cluster, node).snapshot > LogIndex(5)
        });
    }
    cluster.start(lagging);
    assert_eq!(read(&mut cluster, lagging), 13);
    assert_eq!(cluster.counts(lagging).snapshots, 1);
    assert!(log_status(&cluster, lagging).snapshot > LogIndex(5));

    // The log continues after the installed snapshot, also across a restart.
    assert_eq!(write(&mut cluster, lagging), 14);
    cluster.crash(lagging, Crash::Kill);
    cluster.start(lagging);
    assert_eq!(read(&mut cluster, lagging), 14);
}

#[test]
#[cfg(feature = "wire")]
fn a_follower_that_has_lost_its_leader_does_not_keep_an_abandoned_command_for_it() {
    for timeouts in [0, 6, 24] {
        let mut setup = Setup::default();
        setup.wire = true;
        let mut cluster = bootstrap(&setup);
        let (leader, _) = leader(&mut cluster);
        let [follower, _] = others(leader);
        let count = write(&mut cluster, follower);
        cluster.partition(&[follower]);
        cluster.run_for(timeouts * T).unwrap();
        let tickets = [(); 2].map(|()| cluster.propose(follower, &Write::pad(10)).unwrap());
        cluster.run_for(3 * T).unwrap();
        let member = cluster.member_mut(follower).unwrap();
        member.abandon(tickets[0]).unwrap_err();
        cluster.partition(&[]);
        run_until(&mut cluster, |cluster| {
            cluster.next_answer(follower).is_some()
        });
        assert_eq!(read(&mut cluster, leader), count + 1, "{timeouts}");
    }
}
