//! The size and the number of packets, and packets that no correct node sends.

use std::assert_matches;
use std::time::Duration;

use raft_core::node::{MAX_ADDRESS, NodeReport, PacketRefusal};
use raft_core::report::ChangeRefusal;
use raft_core::{Failure, Limits, Message, Next, Node, NodeId, Packet, Record};

use super::cluster::{Cluster, TICK, address, config};

#[test]
fn no_packet_exceeds_the_limit() {
    let mut cluster = Cluster::new(
        3,
        Limits {
            packet_bytes: 1_000,
            ..Limits::default()
        },
    );
    cluster.cut.insert(3);
    for length in (0..=1_000).step_by(50) {
        (0..5).for_each(|_| _ = cluster.propose(1, &"x".repeat(length)));
        cluster.settle();
    }
    cluster.cut.clear();
    let ticket = cluster.join(1, 4);
    cluster.outcome(ticket).unwrap();
    cluster.run_until(|cluster| {
        cluster
            .hosts
            .values()
            .all(|host| host.state == cluster.hosts[&1].state)
    });
    let longest = cluster
        .sent
        .iter()
        .map(|sent| sent.packet.encode().len())
        .max();
    assert!((1_000..1_100).contains(&longest.unwrap()), "{longest:?}");
}

#[test]
fn the_longest_ids_and_addresses_stay_within_the_documented_overhead() {
    let id = NodeId(u64::MAX);
    let longest = "x".repeat(MAX_ADDRESS);
    let voters: Vec<_> = (0..64)
        .map(|offset| (NodeId(id.0 - offset), &longest))
        .collect();
    let record = Record::bootstrap(id, &voters, Vec::new()).unwrap();
    // A record holds the same list of members as the first packet of a snapshot.
    assert!(record.encode().len() <= 64 * 300);
    let mut node = Node::<()>::restore(config(id.0), Limits::default(), 0, [record]).unwrap();
    let mut now = Duration::ZERO;
    let packet = loop {
        match node.next(|| now) {
            Next::Send { packet, .. } => break packet,
            Next::Sync => node.synced(),
            Next::Wait(time) => now += time,
            _ => {}
        }
    };
    let message = raft_core::wire::encode(
        packet.message().unwrap(),
        &mut [0; raft_core::wire::MAX_LEN],
    )
    .len();
    assert!(
        (MAX_ADDRESS..=400).contains(&(packet.encode().len() - message + raft_core::wire::MAX_LEN))
    );
}

/// The leader answers each response of a removed member with all remaining entries.
#[test]
fn a_removed_member_that_lags_gets_each_packet_about_once() {
    let mut cluster = Cluster::new(
        3,
        Limits {
            packet_bytes: 10,
            ..Limits::default()
        },
    );
    cluster.cut.insert(3);
    (0..12).for_each(|number| cluster.write(1, &format!("command{number}")));
    let removal = cluster.request(1, |node, ticket| node.remove(NodeId(3), ticket));
    cluster.outcome(removal).unwrap();
    cluster.cut.clear();
    cluster.sent.clear();
    cluster.run_until(|cluster| cluster.hosts[&3].node.state().membership().voters().count() == 2);
    let packets = cluster
        .sent
        .iter()
        .filter(|sent| sent.to == 3 && sent.packet.is_bulk())
        .count();
    assert!((13..20).contains(&packets), "{packets}");
}

#[test]
fn the_packets_in_flight_at_a_removal_do_not_each_start_another_exchange() {
    let mut cluster = Cluster::new(
        3,
        Limits {
            packet_bytes: 10,
            ..Limits::default()
        },
    );
    let mut delayed = Vec::new();
    cluster.cut.insert(3);
    for number in 0..50 {
        cluster.write(1, &format!("command{number}"));
        if number == 9 {
            delayed.extend(cluster.sent.iter().filter(|sent| sent.to == 3).cloned());
        }
    }
    let removal = cluster.request(1, |node, ticket| node.remove(NodeId(3), ticket));
    cluster.outcome(removal).unwrap();
    cluster.cut.clear();
    cluster.sent.clear();
    cluster.in_flight = delayed;
    cluster.settle();
    assert_eq!(cluster.node(3).state().membership().voters().count(), 2);
    let packets = cluster.sent.iter().filter(|sent| sent.to == 3).count();
    assert!(packets <= 60, "{packets}");
}

#[test]
fn a_member_that_lags_gets_all_its_packets_without_a_round_trip_for_each() {
    let mut cluster = Cluster::new(
        3,
        Limits {
            packet_bytes: 10,
            ..Limits::default()
        },
    );
    cluster.cut.insert(3);
    (0..50).for_each(|number| cluster.write(1, &format!("command{number}")));
    cluster.cut.clear();
    cluster.now += 6 * TICK;
    (0..10).for_each(|_| _ = cluster.hop());
    assert_eq!(cluster.hosts[&3].state, cluster.hosts[&1].state);
}

#[test]
fn a_message_whose_entries_were_overwritten_while_it_waited_is_not_sent() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.host(1).holds_syncs = true;
    cluster.propose(1, "a");
    cluster.settle();
    // Its messages carry the commit of "a", which waits for the sync.
    cluster.propose(1, "b");
    cluster.poll(1);
    let stopped_at = cluster.now;
    let frozen = cluster.hosts.remove(&1).unwrap();
    cluster.sent.clear();
    cluster.elect(2);
    cluster.hosts.insert(1, frozen);
    cluster.now = stopped_at;
    for sent in std::mem::take(&mut cluster.sent)
        .iter()
        .filter(|sent| sent.to == 1 && sent.packet.is_bulk())
    {
        // The first copy only makes node 1 step down.
        cluster.deliver(sent);
        cluster.deliver(sent);
    }
    cluster.host(1).holds_syncs = false;
    cluster.poll(1);
    let [former, new] = [1, 2].map(|id| cluster.hosts[&id].node.state().last_log());
    assert_eq!(former, new);
    assert!(!cluster.sent.iter().any(
        |sent| matches!(sent.packet.message(), Some(Message::AppendEntries(sent)) if sent.entries.count > 0)
    ));
}

#[test]
fn entries_that_do_not_match_their_message_are_dropped_and_reported() {
    let mut cluster = Cluster::upgraded(3, Limits::default());
    cluster.propose(1, "a");
    cluster.poll(1);
    let sent = cluster.in_flight.remove(0);
    assert_matches!(sent.packet.message(), Some(Message::AppendEntries(_)));
    // The packet ends with the length of its entries, and the five bytes of the only one.
    let bytes = sent.packet.encode();
    let without_entries = Packet::decode(&[&bytes[..bytes.len() - 6], &[0]].concat()).unwrap();
    cluster.node(2).receive(NodeId(1), without_entries);
    cluster.poll(2);
    let dropped = NodeReport::Dropped {
        from: NodeId(1),
        reason: PacketRefusal::Impossible,
    };
    assert_eq!(cluster.host(2).reports.last(), Some(&dropped));
}

#[test]
fn a_node_whose_disk_hangs_drops_packets_and_says_so() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.host(2).holds_syncs = true;
    cluster.write(1, "a");
    cluster.run(Duration::from_secs(2));
    let dropped = NodeReport::Dropped {
        from: NodeId(1),
        reason: PacketRefusal::Busy,
    };
    assert_eq!(cluster.host(2).reports.last(), Some(&dropped));
    cluster.host(2).holds_syncs = false;
    cluster.run_until(|cluster| cluster.hosts[&2].state == "a\n");
}

#[test]
fn a_node_that_began_differently_neither_follows_nor_becomes_a_voter() {
    let voters = |count| Vec::from_iter((1..=count).map(|id| (NodeId(id), address(id))));
    let mut elsewhere = voters(3);
    elsewhere[1].1 = "elsewhere".into();
    for (id, voters, state) in [
        (3, voters(3), "other\n"),
        (3, elsewhere, ""),
        (4, voters(4), ""),
    ] {
        let mut cluster = Cluster::new(3, Limits::default());
        cluster.start(
            id,
            vec![Record::bootstrap(NodeId(id), &voters, state.into()).unwrap()],
        );
        cluster.node(id).pause();
        let added = cluster.request(1, |node, ticket| {
            node.add_voter(NodeId(4), "host-4", ticket)
        });
        cluster.write(1, "a");
        if id == 4 {
            assert_eq!(
                cluster.outcome(added),
                Err(Failure::Refused(ChangeRefusal::Behind))
            );
        }
        assert_eq!(cluster.host(id).state, state);
        assert!(cluster.host(id).reports.contains(&NodeReport::Dropped {
            from: NodeId(1),
            reason: PacketRefusal::OtherCluster
        }));
    }
}
