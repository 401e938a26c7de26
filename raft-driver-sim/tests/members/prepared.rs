//! Leadership transfers that a leader prepares for the death of its process.

use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::cluster::{Crash, Ledger, Setup};
use raft_replica::member::{PreparedTransfer, Work};

use super::helpers::{Nodes, T, bootstrap, bootstrap_with, leader, others, write};

fn prepared(cluster: &Nodes, node: NodeId, work: Work) -> Option<PreparedTransfer> {
    cluster
        .member(node)
        .unwrap()
        .member()
        .prepare_transfer(work)
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn one_killed_leader_after_another_is_replaced_long_before_its_lease_would_end_in_ci() {
    for wire in [false, true] {
        let mut setup = Setup::default();
        setup.wire = wire;
        let mut cluster = bootstrap(&setup);
        cluster.prepare_transfers();
        let mut prompt = 0;
        for _ in 0..12 {
            cluster.run_for(5 * T).unwrap();
            let (dead, _) = leader(&mut cluster);
            let killed_at = cluster.now();
            cluster.crash(dead, Crash::Kill);
            write(&mut cluster, others(dead)[0]);
            prompt += u32::from(cluster.now().since(killed_at) < T / 2);
            cluster.start(dead);
        }
        // The model loses the first copy in one of eight cases.
        assert!(prompt >= 8, "{prompt} on wire {wire}");
    }
}

#[test]
fn only_a_leader_prepares_a_transfer_and_work_outside_its_process_gets_time_to_stop() {
    let mut cluster = bootstrap(&Setup::default());
    let (node, _) = leader(&mut cluster);
    let wait = |work| prepared(&cluster, node, work).unwrap().wait;
    assert_eq!(
        [Work::Ended, Work::MayRun].map(wait),
        [Duration::ZERO, T / 5]
    );
    assert!(prepared(&cluster, others(node)[0], Work::Ended).is_none());
}

#[test]
fn a_leader_with_a_kill_delay_prepares_no_transfer() {
    let mut cluster = bootstrap_with(|settings| settings.kill_delay = T / 10);
    let (node, _) = leader(&mut cluster);
    cluster.run_for(4 * T).unwrap();
    for work in [Work::Ended, Work::MayRun] {
        assert!(prepared(&cluster, node, work).is_none());
    }
}

#[test]
fn a_member_refuses_a_lease_of_zero() {
    let mut setup = Setup::default();
    setup.options.lease = Some(Duration::ZERO);
    let cluster = Ledger::cluster(&setup, 1).unwrap();
    assert!(cluster.error(NodeId(0)).unwrap().contains("above zero"));
}
