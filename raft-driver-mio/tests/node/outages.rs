//! Members that stop, start again, and lag behind.

use std::time::Duration;

use raft_driver_mio::raft_core::{LogIndex, NodeId};
use raft_driver_mio::raft_replica::CommandError;
use raft_driver_mio::{Replicated, replicate};

use super::replicated::{Visits, start, three};
use crate::common::cluster::{Cluster, leader, when_free};
use crate::common::wait_until;

#[test]
fn all_members_restart_with_their_state() {
    let (cluster, members) = three();
    for count in 1..=5 {
        assert_eq!(members[0].propose("home".to_owned()), Ok(count));
    }
    for member in &members {
        member.abort();
        member.join().expect("an orderly end");
    }
    drop(members);
    let members: Vec<_> = cluster
        .members
        .iter()
        .map(|member| start(member, false))
        .collect();
    assert_eq!(members[1].read(|visits| visits.0["home"]), Ok(5));
    assert_eq!(members[2].propose("home".to_owned()), Ok(6));
}

#[test]
fn nodes_that_only_elected_get_a_log_at_their_next_start() {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let nodes = cluster.start();
    let (_, term) = leader(&nodes);
    for node in &nodes {
        node.abort();
        node.join().expect("an orderly end");
    }
    drop(nodes);
    let members = cluster.members.iter().map(|member| start(member, false));
    let members: Vec<_> = members.collect();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    assert!(members[0].latest().term > term);
}

#[test]
fn a_crash_of_the_leader_is_a_pause_for_callers() {
    let (_cluster, members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let mut leader = None;
    wait_until("a leader", || {
        leader = members[0].latest().leader;
        leader.is_some()
    });
    let leader = leader.expect("a leader");
    let (dead, alive): (Vec<_>, Vec<_>) = members.iter().partition(|member| member.id() == leader);
    let before = dead[0].applied();
    std::thread::scope(|scope| {
        for member in alive {
            scope.spawn(move || {
                for _ in 0..50 {
                    member.propose("home".to_owned()).expect("an answer");
                }
            });
        }
        dead[0].wait(before, Duration::from_secs(60));
        dead[0].abort();
    });
    let survivor = members
        .iter()
        .find(|member| member.id() != leader)
        .expect("a survivor");
    assert_eq!(survivor.read(|visits| visits.0["home"]), Ok(101));
}

/// It would undo what others have written since.
#[test]
fn an_abandoned_command_does_not_run_later() {
    let (cluster, mut members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    for member in members.drain(1..) {
        member.abort();
        member.join().expect("an orderly end");
    }
    let alone = &members[0];
    wait_until("nobody leads", || alone.latest().leader.is_none());
    let late = alone.try_propose("late".to_owned()).expect("room");
    assert!(matches!(late.abandon(), Err(CommandError::Unknown(_))));
    let _others = [2, 3].map(|id| start(cluster.member(NodeId(id)), false));
    assert_eq!(alone.propose("home".to_owned()), Ok(2));
    assert_eq!(alone.read(|visits| visits.0.len()), Ok(1));
}

#[test]
fn a_member_that_was_away_catches_up() {
    let (cluster, mut members) = three();
    let away = members.remove(2);
    away.abort();
    away.join().expect("an orderly end");
    drop(away);
    for count in 1..=20 {
        assert_eq!(members[0].propose("home".to_owned()), Ok(count));
    }
    let back = start(cluster.member(NodeId(3)), false);
    assert_eq!(back.read(|visits| visits.0["home"]), Ok(20));
}

/// A member comes back and lacks 80 commands of this length. At most `window` entries are on their way to it at a time. If only
/// heartbeats let the next ones leave, it would catch up after 40 seconds, and a read does not wait for so long.
fn catches_up_between_heartbeats(window: u32, length: usize) {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let start = |id, first_start| {
        when_free(|| {
            let mut settings = cluster.member(id).settings(first_start);
            settings.options.heartbeat_interval = Duration::from_millis(2_500);
            settings.options.election_timeout = Duration::from_millis(7_500);
            // The first election comes early in its interval.
            settings.prefer = [1, 2, 3].map(NodeId).into();
            settings.options.window = window;
            replicate(settings, Visits::default())
        })
    };
    let mut members = [1, 2, 3].map(|id| start(NodeId(id), true)).to_vec();
    let page = "x".repeat(length);
    members[0].propose(page.clone()).expect("a leader");
    let follower = members.iter().position(|member| member.lease().is_none());
    let away = members.remove(follower.expect("a follower"));
    away.abort();
    away.join().expect("an orderly end");
    let id = away.id();
    drop(away);
    for _ in 0..80 {
        members[0].propose(page.clone()).expect("an answer");
    }
    let back = start(id, false);
    assert_eq!(back.read(|visits| visits.0[&page]), Ok(81));
}

#[test]
fn the_next_entries_leave_when_the_last_ones_are_acknowledged() {
    catches_up_between_heartbeats(1, 1);
}

#[test]
fn the_next_entries_leave_when_the_stream_has_room() {
    catches_up_between_heartbeats(4_096, 250_000);
}

#[test]
fn a_member_that_was_away_for_long_gets_a_snapshot() {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let start = |id: u64, first_start| {
        when_free(|| {
            let mut settings = cluster.member(NodeId(id)).settings(first_start);
            settings.max_log = 100_000;
            replicate(settings, Visits::default())
        })
    };
    let mut members: Vec<_> = (1..=3).map(|id| start(id, true)).collect();
    members[0].propose("home".to_owned()).expect("a leader");
    let away = members.remove(2);
    away.abort();
    away.join().expect("an orderly end");
    drop(away);
    // The log keeps some megabytes before a snapshot.
    for page in 0..12 {
        let page = format!("{page}{}", "x".repeat(1_000_000));
        members[page.len() % 2].propose(page).expect("an answer");
    }
    let has_snapshot = |member: &Replicated<Visits>| {
        let log = member.status().expect("a running node").log;
        log.is_some_and(|log| log.snapshot > LogIndex(5))
    };
    wait_until("snapshots", || members.iter().all(has_snapshot));
    let back = start(3, false);
    assert_eq!(back.read(|visits| visits.0.len()), Ok(13));
    assert!(has_snapshot(&back), "it came through the log");
    // The log goes on after the snapshot, also after a restart.
    assert_eq!(back.propose("home".to_owned()), Ok(2));
    back.abort();
    back.join().expect("an orderly end");
    drop(back);
    assert_eq!(start(3, false).read(|visits| visits.0["home"]), Ok(2));
}
