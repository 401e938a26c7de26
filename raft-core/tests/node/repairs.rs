//! Members that have lost records, and members that were removed.

use std::time::Duration;

use raft_core::node::NodeReport;
use raft_core::{Limits, Message, NodeId, Record, Report};

use super::cluster::Cluster;

fn losses(cluster: &Cluster, leader: u64) -> usize {
    let is_loss =
        |report: &&NodeReport| matches!(report, NodeReport::Raft(Report::EntriesLost { .. }));
    cluster.hosts[&leader]
        .reports
        .iter()
        .filter(is_loss)
        .count()
}

#[test]
fn a_follower_gets_its_lost_entries_again_and_the_leader_reports_that() {
    for compacts in [false, true] {
        let mut cluster = Cluster::new(3, Limits::default());
        cluster.cut.insert(3);
        cluster.write(1, "a");
        if compacts {
            cluster.compact(1);
        }
        cluster.host(2).durable -= 1;
        cluster.cut_power(2);
        cluster.run(Duration::from_secs(1));
        assert_eq!(losses(&cluster, 1), 1);

        // The write survives its leader.
        cluster.hosts.remove(&1);
        cluster.cut.clear();
        assert_eq!(
            cluster.ask(3, |node, ticket| node.read(ticket)).unwrap(),
            "a\n"
        );
    }
}

#[test]
fn a_healthy_follower_that_restarts_is_not_reported() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.write(1, "a");
    cluster.host(2).holds_syncs = true;
    cluster.write(1, "b");
    cluster.cut_power(2);
    cluster.run_until(|cluster| cluster.hosts[&2].state == "a\nb\n");
    assert_eq!(losses(&cluster, 1), 0);
}

#[test]
fn an_id_that_returns_with_an_empty_disk_gets_its_data_despite_a_late_acknowledgement() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.write(1, "a");
    let is_acknowledgement =
        |message: &Message| matches!(message, Message::AppendEntriesResponse(_));
    let mut sent = cluster.sent.iter().filter(|sent| sent.from == 3);
    let late = sent
        .rfind(|sent| sent.packet.message().is_some_and(is_acknowledgement))
        .unwrap()
        .clone();
    cluster
        .ask(1, |node, ticket| node.remove(NodeId(3), ticket))
        .unwrap();
    cluster.start(3, vec![Record::joining(NodeId(3))]);
    cluster.request(1, |node, ticket| {
        node.add_voter(NodeId(3), "host-3", ticket)
    });
    cluster.poll(1);
    cluster.deliver(&late);
    cluster.run_until(|cluster| cluster.hosts[&3].state == "a\n");
}

/// The packets of a node in the 20 s after it has had ten to fall quiet.
fn later_packets(cluster: &mut Cluster, id: u64) -> usize {
    cluster.run(Duration::from_secs(10));
    cluster.sent.clear();
    cluster.run(Duration::from_secs(20));
    cluster.sent.iter().filter(|sent| sent.from == id).count()
}

#[test]
fn a_removed_node_whose_commit_index_precedes_its_addition_learns_of_its_removal() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster
        .ask(1, |node, ticket| node.remove(NodeId(3), ticket))
        .unwrap();
    cluster.compact(3);
    cluster
        .ask(1, |node, ticket| {
            node.add_voter(NodeId(3), "host-3", ticket)
        })
        .unwrap();
    cluster.cut.insert(3);
    cluster
        .ask(1, |node, ticket| node.remove(NodeId(3), ticket))
        .unwrap();
    cluster.cut_power(3);
    cluster.cut.clear();
    assert_eq!(later_packets(&mut cluster, 3), 0);
    assert_eq!(
        cluster.node(3).state().membership().slot_of(NodeId(3)),
        None
    );
}

#[test]
fn a_removed_node_that_does_not_know_the_leader_falls_quiet() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.cut.insert(3);
    cluster
        .ask(1, |node, ticket| node.remove(NodeId(3), ticket))
        .unwrap();
    let joined = cluster.join(1, 4);
    cluster.outcome(joined).unwrap();
    cluster.node(1).transfer(Some(NodeId(4)), true).unwrap();
    cluster.run_until(|cluster| cluster.leads(4));
    cluster.cut.clear();
    assert_eq!(later_packets(&mut cluster, 3), 0);

    // It takes part again once it is added again.
    cluster
        .ask(4, |node, ticket| {
            node.add_voter(NodeId(3), "host-3", ticket)
        })
        .unwrap();
    cluster.hosts.remove(&4);
    cluster.elect(3);
}

/// Node 3 has missed the addition of node 4, so it never asks that node. After its restart it also
/// refuses votes at first.
#[test]
fn a_node_that_was_refused_keeps_campaigning() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.cut.insert(3);
    let joined = cluster.join(1, 4);
    cluster.outcome(joined).unwrap();
    cluster
        .ask(1, |node, ticket| node.remove(NodeId(2), ticket))
        .unwrap();
    cluster.hosts.retain(|id, _| *id > 2);
    cluster.run(Duration::from_secs(10));
    cluster.cut_power(3);
    cluster.cut.clear();
    let restarted = cluster.now;
    cluster.run_until(|cluster| cluster.leads(4));
    assert!(cluster.now - restarted < Duration::from_secs(2));
}
