//! The operator decides when a new version of the state machine becomes active.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::cluster::{Cluster, Crash, Promise, Setup};
use raft_driver_sim::{Random, Stream};
use raft_replica::member::{Admin, Lane, LogStatus, MemberChange, Reply, Work, recover};
use raft_replica::{At, StateMachine};
use serde::{Deserialize, Serialize};

use super::helpers::{T, TIMEOUT, VOTERS};

/// The number is the NaN that this host's processor produces.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Mean(f64, #[serde(skip)] u64);

impl StateMachine for Mean {
    type Command = ();
    type Answer = u32;
    const VERSION: u32 = 2;

    fn apply(&mut self, (): (), at: &At) -> u32 {
        self.0 = f64::from_bits(0x7ff8 << 48 | self.1 << 63);
        at.version
    }
}

type Nodes = Cluster<'static, Mean>;

const A: NodeId = VOTERS[0];
const B: NodeId = VOTERS[1];
const C: NodeId = VOTERS[2];

fn restart(cluster: &mut Nodes, node: NodeId, max_version: Option<u32>) {
    cluster.crash(node, Crash::Kill);
    cluster.settings_mut(node).max_version = max_version;
    cluster.start(node);
}

fn status(cluster: &Nodes, node: NodeId) -> LogStatus {
    cluster.member(node).unwrap().member().stats().log.unwrap()
}

fn version(cluster: &mut Nodes, node: NodeId) -> u32 {
    cluster.call(node, &(), TIMEOUT).unwrap().unwrap()
}

#[track_caller]
fn until(cluster: &mut Nodes, holds: impl Fn(&Nodes) -> bool) {
    assert!(
        cluster
            .run_until(3 * TIMEOUT, |cluster| holds(cluster))
            .unwrap()
    );
}

/// A cluster in which only these nodes have the limit 1.
fn limited_on(limited: &[NodeId]) -> Nodes {
    let mut setup = Setup::default();
    setup.heals = true;
    let mut cluster = Cluster::new(&setup, 1, |_| Mean::default(), None).unwrap();
    limited
        .iter()
        .for_each(|node| restart(&mut cluster, *node, Some(1)));
    assert_eq!(
        status(&cluster, limited[0]).max_version,
        None,
        "it has not committed"
    );
    VOTERS
        .into_iter()
        .for_each(|node| assert_eq!(version(&mut cluster, node), 1));
    cluster.run_for(4 * T).unwrap();
    cluster
}

#[test]
fn a_version_becomes_active_when_the_last_limit_is_lifted_and_then_stays() {
    let mut cluster = limited_on(&[B, C]);
    let log = status(&cluster, B);
    assert_eq!(
        (log.active_version, log.supported_version, log.max_version),
        (1, 2, Some(1))
    );
    assert_eq!(status(&cluster, A).version_held_by, [B, C]);
    restart(&mut cluster, B, None);
    until(&mut cluster, |cluster| {
        status(cluster, A).version_held_by == [C]
    });
    assert_eq!(version(&mut cluster, A), 1);
    restart(&mut cluster, C, Some(2));
    until(&mut cluster, |cluster| {
        status(cluster, A).active_version == 2
    });
    restart(&mut cluster, C, Some(1));
    assert_eq!(version(&mut cluster, C), 2);
    let log = status(&cluster, C);
    assert!(log.max_version.is_none() && log.version_held_by.is_empty());
}

/// `B` lifts the last limit, and then `C` sets one. The leader `A` has applied neither
/// announcement, and `B` only the first, so it sees no limit.
fn with_an_unapplied_limit() -> Nodes {
    let mut cluster = limited_on(&VOTERS);
    restart(&mut cluster, A, None);
    until(&mut cluster, |cluster| {
        status(cluster, A).version_held_by == [B, C]
    });
    cluster.admin(cluster.leader().unwrap(), Admin::Transfer(Some(A)));
    until(&mut cluster, |cluster| cluster.leader() == Some(A));
    restart(&mut cluster, C, None);
    until(&mut cluster, |cluster| {
        status(cluster, A).version_held_by == [B]
    });
    cluster.set_stalled(A, Lane::Apply, true);
    restart(&mut cluster, B, None);
    until(&mut cluster, |cluster| {
        status(cluster, B).version_held_by.is_empty() && status(cluster, B).applied.0 > 0
    });
    cluster.set_stalled(B, Lane::Apply, true);
    restart(&mut cluster, C, Some(1));
    until(&mut cluster, |cluster| {
        status(cluster, C).max_version == Some(1)
    });
    cluster
}

#[test]
fn a_leader_that_has_not_applied_a_committed_limit_respects_it() {
    let mut cluster = with_an_unapplied_limit();
    cluster.set_job_time(A, Lane::Apply, T / 10..=T / 10);
    cluster.set_stalled(A, Lane::Apply, false);
    cluster.run_for(10 * T).unwrap();
    assert_eq!((cluster.leader(), version(&mut cluster, A)), (Some(A), 1));
}

#[test]
fn a_new_leader_respects_a_limit_that_it_has_inherited_and_not_applied() {
    for request in [
        Admin::Transfer(Some(B)),
        Admin::ShutDown(Work::Ended),
        Admin::Abort,
    ] {
        let mut cluster = with_an_unapplied_limit();
        cluster.admin(C, Admin::SetPaused(true));
        cluster.run_for(T).unwrap();
        cluster.admin(A, request.clone());
        until(&mut cluster, |cluster| cluster.leader() == Some(B));
        assert_eq!(version(&mut cluster, C), 1, "{request:?}");
        cluster.set_stalled(B, Lane::Apply, false);
        assert_eq!(version(&mut cluster, B), 1, "{request:?}");
    }
}

/// Wipes `C`, and turns it off as soon as the leader has removed its former disk.
fn with_a_vacant_id() -> Nodes {
    let mut cluster = limited_on(&[C]);
    cluster.wipe(C);
    cluster.start(C);
    until(&mut cluster, |cluster| {
        status(cluster, A).members.len() == 2
    });
    cluster.crash(C, Crash::Kill);
    cluster.run_for(10 * T).unwrap();
    assert_eq!(version(&mut cluster, A), 1);
    assert_eq!(status(&cluster, A).version_held_by, [C]);
    cluster
}

#[test]
fn a_member_that_heals_holds_the_version_back_until_it_is_removed() {
    let mut cluster = with_a_vacant_id();
    cluster.start(C);
    assert_eq!(version(&mut cluster, C), 1);
    cluster
        .change_members(A, &MemberChange::Remove(C), TIMEOUT)
        .unwrap();
    until(&mut cluster, |cluster| {
        status(cluster, A).active_version == 2
    });
}

#[test]
fn an_extra_node_holds_the_version_back_while_it_heals_and_not_after_it_has_left() {
    let mut setup = Setup::default();
    let extra = NodeId(3);
    setup.heals = true;
    setup.auto_scale = Some(40 * T);
    let mut cluster = Cluster::new(&setup, 1, |_| Mean::default(), None).unwrap();
    restart(&mut cluster, C, Some(1));
    restart(&mut cluster, extra, Some(1));
    assert_eq!(version(&mut cluster, extra), 1);
    restart(&mut cluster, C, None);
    until(&mut cluster, |cluster| {
        status(cluster, A).version_held_by == [extra]
    });
    cluster.wipe(extra);
    cluster.start(extra);
    assert_eq!(version(&mut cluster, extra), 1);
    cluster.crash(extra, Crash::Kill);
    until(&mut cluster, |cluster| {
        status(cluster, A).active_version == 2
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_recovery_releases_the_version_in_ci() {
    let mut cluster = with_a_vacant_id();
    [A, B]
        .into_iter()
        .for_each(|node| cluster.crash(node, Crash::Kill));
    for invariant in [Promise::Durable, Promise::EqualStates] {
        cluster.waive(invariant);
    }
    let disk = cluster.disk(A).clone();
    let random = Random::new(1, Stream::Script);
    assert!(recover(Arc::new(disk), Box::new(random), Duration::ZERO, |_| true).unwrap());
    cluster.settings_mut(A).max_version = Some(1);
    cluster.start(A);
    assert_eq!(version(&mut cluster, A), 1);
    cluster.run_for(10 * T).unwrap();
    assert_eq!(status(&cluster, A).version_held_by, [A]);
}

#[test]
fn members_with_different_nans_are_equal() {
    let open = |node: NodeId| Mean(0.0, node.0 % 2);
    let mut cluster = Cluster::new(&Setup::default(), 1, open, None).unwrap();
    cluster.compare_by(|_| Ok(0));
    VOTERS
        .into_iter()
        .for_each(|node| _ = version(&mut cluster, node));
    let bits = |node| {
        cluster
            .member(node)
            .unwrap()
            .machine()
            .replica()
            .state()
            .0
            .to_bits()
    };
    assert_ne!(bits(A), bits(B));
    let token = cluster.admin(A, Admin::Compare);
    cluster.run_for(10 * T).unwrap();
    let reply = cluster.reply(token);
    assert_matches!(
        &reply,
        Some(Reply::Compared(Ok(comparison))) if comparison.is_equal(),
        "{reply:?}"
    );
}
