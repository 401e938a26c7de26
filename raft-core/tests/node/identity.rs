//! A cluster that is bootstrapped again with the same addresses and the same state.

use std::time::Duration;

use raft_core::node::{NodeReport, PacketRefusal};
use raft_core::{Failure, Limits, NodeId};

use super::cluster::{Cluster, TICK, bootstrap};

fn has_refused_another_cluster(cluster: &Cluster, id: u64) -> bool {
    let mut reports = cluster.hosts[&id].reports.iter();
    reports.any(|report| {
        matches!(
            report,
            NodeReport::Dropped {
                reason: PacketRefusal::OtherCluster,
                ..
            }
        )
    })
}

/// Nodes 1 and 2 begin again, while node 3 keeps its records.
fn bootstrap_again(cluster: &mut Cluster) {
    cluster.write(1, "old");
    cluster.cut_power(3);
    cluster.seed += 1;
    cluster.start(1, vec![bootstrap(1, 3)]);
    cluster.start(2, vec![bootstrap(2, 3)]);
}

#[test]
fn a_node_of_an_earlier_cluster_is_refused() {
    for begin in [Cluster::new, Cluster::upgraded] {
        let mut cluster = begin(3, Limits::default());
        bootstrap_again(&mut cluster);
        cluster.cut.insert(3);
        cluster.elect(1);
        (0..3).for_each(|_| cluster.write(1, "new"));
        cluster.cut.clear();
        assert_eq!(
            cluster.ask(3, |node, ticket| node.read(ticket)),
            Err(Failure::Unavailable)
        );

        cluster.compact(2);
        cluster.cut_power(2);
        cluster.node(1).transfer(Some(NodeId(2)), true).unwrap();
        cluster.run_until(|cluster| cluster.leads(2));
        cluster.run(Duration::from_secs(2));
        assert_eq!(cluster.host(3).state, "");
        assert!((1..=3).all(|id| has_refused_another_cluster(&cluster, id)));
    }
}

/// Its log would match that of the new leader by term and index.
#[test]
fn a_node_of_an_earlier_cluster_acknowledges_nothing_to_a_first_leader() {
    let mut cluster = Cluster::new(3, Limits::default());
    bootstrap_again(&mut cluster);
    cluster.node(2).pause();
    cluster.cut.insert(3);
    while !cluster.leads(1) {
        cluster.now += TICK;
        cluster.hop();
    }
    cluster.cut = [2].into();
    let ticket = cluster.propose(1, "new");
    assert_eq!(cluster.outcome(ticket), Err(Failure::Unknown));
}

#[test]
fn the_identity_of_a_first_leader_that_commits_nothing_is_replaced() {
    let mut cluster = Cluster::empty(Limits::default());
    (1..=3).for_each(|id| cluster.start(id, vec![bootstrap(id, 3)]));
    (2..=3).for_each(|id| cluster.node(id).pause());
    while !cluster.leads(1) {
        cluster.now += TICK;
        cluster.hop();
    }
    cluster.cut.insert(1);
    cluster.node(2).resume();
    cluster.elect(2);
    cluster.write(2, "a");
    cluster.cut_power(1);
    cluster.cut.clear();
    cluster.run_until(|cluster| cluster.hosts[&1].state == "a\n");
    cluster.cut.insert(2);
    cluster.elect(1);
    cluster.write(1, "b");
    assert!((1..=3).all(|id| !has_refused_another_cluster(&cluster, id)));
}
