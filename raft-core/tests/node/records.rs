//! Restoring a node from its records.

use std::assert_matches;

use raft_core::node::RecordError;
use raft_core::state::RestoreError;
use raft_core::{Limits, Message, Node, NodeId, Record};

use super::cluster::{Cluster, TICK, bootstrap, config};

fn error(id: u64, records: impl IntoIterator<Item = Record>) -> Option<RecordError> {
    Node::<u32>::restore(config(id), Limits::default(), 0, records).err()
}

fn records(id: u64) -> Vec<Record> {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.write(1, "a");
    cluster.write(1, "b");
    cluster.host(id).records.clone()
}

#[test]
fn a_missing_record_is_an_error_unless_it_is_the_last() {
    let all = records(2);
    for (missing, record) in all.iter().enumerate() {
        let after = record.number() - 1;
        let found = record.number() + 1;
        let expected = match missing {
            0 => Some(RecordError::NoRewrite),
            _ => (missing + 1 < all.len()).then_some(RecordError::Gap { after, found }),
        };
        assert_eq!(
            error(2, all.iter().filter(|other| *other != record).cloned()),
            expected
        );
    }
}

#[test]
fn no_records_foreign_records_and_repeated_records_are_errors() {
    let own = records(2);
    let foreign = records(3);
    assert_eq!(error(2, []), Some(RecordError::Empty));
    assert_eq!(
        error(1, own.clone()),
        Some(RecordError::OtherNode { id: NodeId(2) })
    );
    let mixed = own[..2].iter().chain(&foreign[2..]).cloned();
    assert_eq!(
        error(2, mixed),
        Some(RecordError::OtherNode { id: NodeId(3) })
    );
    let after = own.last().unwrap().number();
    assert_eq!(
        error(2, own.into_iter().chain([bootstrap(2, 3)])),
        Some(RecordError::Order { after, found: 0 })
    );
}

#[test]
fn a_first_record_needs_valid_voters() {
    let id = NodeId(1);
    let long = "x".repeat(256);
    let error = |voters: &[(NodeId, &str)]| Record::bootstrap(id, voters, Vec::new()).unwrap_err();
    assert_eq!(
        error(&[]),
        RecordError::Invalid(RestoreError::NotAVoter { id })
    );
    assert_matches!(error(&[(id, "a"), (id, "b")]), RecordError::Voters(_));
    assert_eq!(
        error(&[(NodeId(2), "a")]),
        RecordError::Invalid(RestoreError::NotAVoter { id })
    );
    assert_eq!(error(&[(id, &long)]), RecordError::Address { id });
}

#[test]
fn each_record_says_which_earlier_ones_were_durable() {
    let mut cluster = Cluster::new(3, Limits::default());
    let synced = cluster.host(1).records.last().unwrap().number();
    cluster.host(1).holds_syncs = true;
    for command in ["a", "b"] {
        cluster.propose(1, command);
        cluster.poll(1);
        assert_eq!(
            cluster.host(1).records.last().unwrap().last_durable(),
            synced
        );
    }
}

#[test]
fn a_node_sends_nothing_until_its_first_rewrite_is_durable() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.cut_power(2);
    cluster.host(2).holds_syncs = true;
    cluster.sent.clear();
    cluster.read(2);
    cluster.run(20 * TICK);
    assert!(cluster.sent.iter().all(|sent| sent.from != 2));
}

#[test]
fn a_vote_is_not_sent_before_it_is_durable() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.host(3).holds_syncs = true;
    cluster.node(1).transfer(Some(NodeId(2)), true).unwrap();
    cluster.sent.clear();
    let has_voted = |cluster: &Cluster| {
        cluster.sent.iter().any(|sent| {
            sent.from == 3 && matches!(sent.packet.message(), Some(Message::RequestVoteResponse(_)))
        })
    };
    cluster.run_until(|cluster| cluster.hosts[&3].node.state().voted_for() == Some(NodeId(2)));
    assert!(!has_voted(&cluster));
    cluster.host(3).holds_syncs = false;
    cluster.run_until(has_voted);
}

#[test]
fn acknowledged_writes_survive_a_power_cut_on_all_nodes() {
    let mut cluster = Cluster::new(
        3,
        Limits {
            snapshot_bytes: 500,
            ..Limits::default()
        },
    );
    (0..20).for_each(|number| cluster.write(1, &number.to_string()));
    let state = cluster.host(1).state.clone();
    assert!(cluster.hosts.values().all(|host| host.records.len() < 10));
    (1..=3).for_each(|id| cluster.cut_power(id));
    let read = cluster.read(3);
    assert_eq!(cluster.outcome(read), Ok(state));
}
