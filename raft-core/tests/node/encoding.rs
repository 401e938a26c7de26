//! Versions 1 and 2 of the encoding. The `.hex` files are frozen: every later release must read
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::node::DecodeError;
use raft_core::{Limits, NodeId, Packet, Record};

use super::cluster::{Cluster, address, bootstrap};

pub(super) fn unhex(text: &str) -> Vec<Vec<u8>> {
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    text.lines()
        .map(|line| line.as_bytes().chunks(2).map(byte).collect())
        .collect()
}

/// A run with every kind of record and packet.
fn run() -> Cluster {
    let mut cluster = Cluster::upgraded(
        3,
        Limits {
            packet_bytes: 5,
            ..Limits::default()
        },
    );
    cluster.write(1, "one");
    cluster.write(1, "two");
    cluster.host(1).holds_captures = true;
    cluster.node(1).compact();
    cluster.poll(1);
    cluster.write(1, "three");
    cluster.host(1).holds_captures = false;
    let ticket = cluster.join(1, 4);
    cluster.outcome(ticket).unwrap();
    let ticket = cluster.read(2);
    cluster.outcome(ticket).unwrap();
    cluster.node(1).transfer(None, true).unwrap();
    cluster.run_until(|cluster| !cluster.leads(1));
    cluster
}

/// The kind of a packet follows the version and the cluster's id, and the kind of its message
/// follows that.
fn kind(packet: &Packet) -> (u8, Option<u8>) {
    let bytes = packet.encode();
    let (_, body) = postcard::take_from_bytes::<Option<u32>>(&bytes[2..]).unwrap();
    (body[0], packet.message().map(|_| body[1]))
}

#[test]
fn the_frozen_records_restore_their_state_and_members() {
    let frozen = unhex(include_str!("records.hex"));
    let records: Vec<Record> = frozen
        .iter()
        .map(|bytes| Record::decode(bytes).unwrap())
        .collect();
    assert_eq!(Vec::from_iter(records.iter().map(Record::encode)), frozen);
    let mut cluster = run();
    cluster.start(1, records);
    assert_eq!(cluster.node(1).state().membership().voters().count(), 4);
    assert_eq!(
        cluster.node(1).address(raft_core::NodeId(4)),
        Some("host-4")
    );
    cluster.poll(1);
    assert_eq!(cluster.host(1).state, "one\ntwo\n");
    cluster.run_until(|cluster| cluster.hosts[&1].state == "one\ntwo\nthree\n");
}

/// `0.2.0.hex` has a paragraph with the records of each of four nodes. Node 1 has compacted its
/// log, and node 4 has joined by a snapshot. Node 2 was cut off as the leader, with an entry that
/// the others have replaced.
#[test]
fn a_cluster_continues_from_the_records_of_0_2_0() {
    let mut cluster = Cluster::empty(Limits::default());
    for (id, paragraph) in (1..).zip(include_str!("0.2.0.hex").split("\n\n")) {
        let frozen = unhex(paragraph);
        let records = Vec::from_iter(frozen.iter().map(|bytes| Record::decode(bytes).unwrap()));
        assert_eq!(Vec::from_iter(records.iter().map(Record::encode)), frozen);
        cluster.start(id, records);
    }
    assert_eq!(cluster.hosts.len(), 4);
    cluster.elect(4);
    cluster.write(4, "six");
    let expected = "one\ntwo\nthree\nfour\nfive\nsix\n";
    cluster.run_until(|cluster| cluster.hosts.values().all(|host| host.state == expected));
}

#[test]
fn the_frozen_packets_keep_their_bytes_and_cover_every_kind() {
    let frozen = unhex(include_str!("packets.hex"));
    let packets: Vec<Packet> = frozen
        .iter()
        .map(|bytes| Packet::decode(bytes).unwrap())
        .collect();
    assert_eq!(Vec::from_iter(packets.iter().map(Packet::encode)), frozen);
    let kinds: BTreeMap<_, _> = packets
        .iter()
        .map(|packet| (kind(packet), packet))
        .collect();
    assert_eq!(kinds.len(), 15);
    let sent = run().sent;
    assert!(
        sent.iter()
            .all(|sent| kinds.contains_key(&kind(&sent.packet)))
    );
    // The messages have the frozen encoding of `wire`. The other packets do not depend on timing,
    // so the run repeats them.
    assert!(
        packets
            .iter()
            .filter(|packet| packet.message().is_none())
            .all(|packet| sent.iter().any(|sent| sent.packet == *packet))
    );
}

#[test]
fn an_upgraded_cluster_writes_version_1_until_it_uses_a_new_change() {
    let versions = |cluster: &Cluster| {
        let records = cluster
            .hosts
            .values()
            .flat_map(|host| &host.records)
            .map(Record::encode);
        let packets = cluster.sent.iter().map(|sent| sent.packet.encode());
        BTreeSet::from_iter(records.chain(packets).map(|bytes| bytes[1]))
    };
    for demotes in [false, true] {
        let mut cluster = run();
        cluster.run_until(|cluster| cluster.leader().is_some());
        let leader = cluster.leader().unwrap();
        let other = leader % 4 + 1;
        cluster.node(leader).trim_log(0);
        cluster.cut_power(other);
        cluster.node(other).keep_records();
        cluster.run(Duration::from_secs(1));
        assert_eq!(versions(&cluster), [1].into());
        let changed = cluster.ask(leader, |node, ticket| {
            if demotes {
                node.demote(NodeId(other), ticket);
            } else {
                node.set_address(NodeId(other), &address(other), ticket);
            }
        });
        changed.unwrap();
        assert_eq!(versions(&cluster), [1, 2].into());
    }
}

/// `0.3.0.hex` has the records of the leader of a cluster with an identity, which has demoted node
/// 3 and moved node 2.
#[test]
fn the_frozen_records_of_version_2_restore_their_state_and_members() {
    let frozen = unhex(include_str!("0.3.0.hex"));
    let records = Vec::from_iter(frozen.iter().map(|bytes| Record::decode(bytes).unwrap()));
    assert_eq!(Vec::from_iter(records.iter().map(Record::encode)), frozen);
    let mut cluster = Cluster::empty(Limits::default());
    cluster.moved.insert(2, "moved".into());
    cluster.start(1, records);
    cluster.start(2, vec![bootstrap(2, 3)]);
    cluster.elect(1);
    cluster.write(1, "three");
    assert_eq!(cluster.host(2).state, "one\ntwo\nthree\n");
    assert!(cluster.node(2).members().learners().eq([NodeId(3)]));
}

#[test]
fn other_bytes_are_refused_with_their_cause() {
    let record = &unhex(include_str!("records.hex"))[0];
    let packet = &unhex(include_str!("packets.hex"))[0];
    assert!(
        (0..record.len())
            .all(|length| Record::decode(&record[..length]) == Err(DecodeError::Malformed))
    );
    assert_eq!(
        Record::decode(&[record, &[0][..]].concat()),
        Err(DecodeError::Malformed)
    );
    assert_eq!(Record::decode(packet), Err(DecodeError::Malformed));
    assert_eq!(Packet::decode(record), Err(DecodeError::Malformed));
    assert_eq!(
        Record::decode(b"R\x03 anything"),
        Err(DecodeError::Newer { version: 3 })
    );
    assert_eq!(
        Packet::decode(b"P\x07"),
        Err(DecodeError::Newer { version: 7 })
    );
}
