//! A member compacts its log on demand, and every request gets a reply.

use raft_core::{LogIndex, NodeId};
use raft_driver_sim::cluster::{Crash, Setup, Write};
use raft_replica::member::{Admin, CompactError, Lane, Reply, Token};

use super::helpers::{Nodes, T, TIMEOUT, VOTERS, bootstrap, log_status, read, run_until, write};

fn await_reply(cluster: &mut Nodes, token: Token) -> Result<LogIndex, CompactError> {
    let mut reply = None;
    run_until(cluster, |it| {
        reply = it.reply(token);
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
    cluster.run_for(10 * T).unwrap();
    for node in VOTERS {
        let (applied, before) = (
            log_status(&cluster, node).applied,
            cluster.disk(node).used(),
        );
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
    let (mut cluster, node) = (bootstrap(&Setup::default()), VOTERS[0]);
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
    let (mut cluster, spare) = (bootstrap(&Setup::default()), NodeId(3));
    cluster.start(spare);
    assert_eq!(compact(&mut cluster, spare), Err(CompactError::NoState));
}

#[test]
fn the_waiting_requests_are_limited_and_end_with_the_member() {
    let (mut cluster, node) = (bootstrap(&Setup::default()), VOTERS[0]);
    write(&mut cluster, node);
    cluster.set_stalled(node, Lane::Image, true);
    let tokens = [(); 64].map(|()| cluster.admin(node, Admin::Compact));
    assert_eq!(compact(&mut cluster, node), Err(CompactError::Busy));
    cluster.admin(node, Admin::Abort);
    for token in tokens {
        assert_eq!(await_reply(&mut cluster, token), Err(CompactError::Stopped));
    }
}
