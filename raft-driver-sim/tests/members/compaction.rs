//! A member compacts its log on demand, and every request gets a reply.

use raft_core::{LogIndex, NodeId};
use raft_driver_sim::cluster::{Crash, Setup, Write};
use raft_replica::member::{Admin, CompactError, Lane, Reply, Token};

use super::helpers::{
    Nodes, T, TIMEOUT, VOTERS, bootstrap, lead, leader, log_status, others, read, run_until, write,
};

fn await_reply(cluster: &mut Nodes, token: Token) -> Result<LogIndex, CompactError> {
    let mut reply = None;
    run_until(cluster, |cluster| {
        reply = cluster.reply(token);
        reply.is_some()
    });
    match reply {
        Some(Reply::Compacted(result)) => result,
        reply => panic!("{reply:?}"),
    }
}

fn compact(cluster: &mut Nodes, node: NodeId) -> Result<LogIndex, CompactError> {
    let token = Token(1 << 32);
    cluster.member_mut(node).unwrap().compact(token);
    await_reply(cluster, token)
}

#[test]
fn the_files_are_deleted_before_the_reply_and_nothing_is_lost() {
    let mut cluster = bootstrap(&Setup::default());
    for _ in 0..20 {
        let result = cluster.call(VOTERS[0], &Write::pad(100_000), TIMEOUT);
        result.unwrap().unwrap();
    }
    cluster.run_for(14 * T).unwrap();
    for node in VOTERS {
        let applied = log_status(&cluster, node).applied;
        let before = cluster.disk(node).used();
        assert_eq!(compact(&mut cluster, node), Ok(applied));
        assert!(cluster.disk(node).used() < before - 1_500_000);
        assert_eq!(compact(&mut cluster, node), Ok(applied));
    }
    for node in VOTERS {
        cluster.crash(node, Crash::PowerCut);
        cluster.start(node);
    }
    assert_eq!(read(&mut cluster, VOTERS[1]), 21);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_failed_snapshot_is_reported_and_a_later_request_succeeds_in_ci() {
    let mut cluster = bootstrap(&Setup::default());
    let node = VOTERS[0];
    // The state is larger than the files that a member deletes when its disk is full.
    for key in 0..2 {
        let result = cluster.call(node, &Write::put(key, 3_000_000), TIMEOUT);
        result.unwrap().unwrap();
    }
    let used = cluster.disk(node).used();
    cluster.disk(node).set_capacity(used + 100_000);
    assert_eq!(
        compact(&mut cluster, node),
        Err(CompactError::SnapshotFailed)
    );
    cluster.disk(node).set_capacity(u64::MAX);
    compact(&mut cluster, node).unwrap();
}

#[test]
fn a_node_without_a_state_refuses() {
    let mut cluster = bootstrap(&Setup::default());
    let spare = NodeId(3);
    cluster.start(spare);
    assert_eq!(compact(&mut cluster, spare), Err(CompactError::NoState));
}

#[test]
fn the_waiting_requests_are_limited_and_end_with_the_member() {
    let mut cluster = bootstrap(&Setup::default());
    let node = VOTERS[0];
    write(&mut cluster, node);
    cluster.set_stalled(node, Lane::Image, true);
    let tokens = [(); 64].map(|()| cluster.admin(node, Admin::Compact));
    assert_eq!(compact(&mut cluster, node), Err(CompactError::Busy));
    cluster.admin(node, Admin::Abort);
    for token in tokens {
        assert_eq!(await_reply(&mut cluster, token), Err(CompactError::Stopped));
    }
}

/// Its own snapshot does not fit beside its files. If it stored a small entry in its reserve, it
/// would need no snapshot, and stay full.
#[test]
fn a_full_follower_takes_the_smaller_snapshot_of_the_leader_before_it_uses_its_reserve() {
    let mut setup = Setup::default();
    setup.limits.log = 32 << 10;
    let mut cluster = bootstrap(&setup);
    let overwrite = |cluster: &mut Nodes, node, bytes| {
        for key in 0..30 {
            let result = cluster.call(node, &Write::put(key, bytes), TIMEOUT);
            result.unwrap().unwrap();
        }
        cluster.run_for(10 * T).unwrap();
    };
    for _ in 0..2 {
        let (first, _) = leader(&mut cluster);
        let [successor, full] = others(first);
        overwrite(&mut cluster, first, 2_000);
        compact(&mut cluster, full).unwrap();
        cluster.set_stalled(full, Lane::Image, true);
        overwrite(&mut cluster, first, 400);
        let capacity = cluster.disk(full).used() + 4_000;
        cluster.disk(full).set_capacity(capacity);
        cluster.set_stalled(full, Lane::Image, false);
        cluster.run_for(20 * T).unwrap();
        assert!(cluster.disk(full).used() > capacity - 8_000);
        write(&mut cluster, first);
        cluster.run_for(10 * T).unwrap();
        assert!(cluster.disk(full).used() < capacity / 2);
        write(&mut cluster, full);
        cluster.disk(full).set_capacity(u64::MAX);
        lead(&mut cluster, successor);
    }
}
