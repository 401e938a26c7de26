//! Whole members in the simulator. After an even first byte, the input chooses a cluster and its faults, and all promises must hold.
//! After an odd one, it is packets from a peer or bytes in a member's files, on which no member may panic or spin.

use std::time::Duration;

use arbitrary::Unstructured;
use raft_core::NodeId;
use raft_driver_sim::cluster::swarm::Swarm;
use raft_driver_sim::cluster::{Cluster, Crash, Ledger, Promise, Setup, Write};
use raft_driver_sim::timeline::Recording;
use raft_replica::files::Dir;
use raft_replica::member::{Input, Packet};

const SECOND: Duration = Duration::from_secs(1);

fn swarm(input: &[u8]) -> Option<Swarm> {
    let (kind, choices) = input.split_first()?;
    (kind % 2 == 0).then(|| Swarm::from_choices(choices))
}

/// Panics if a check fails.
pub fn check(input: &[u8]) {
    let rest = Unstructured::new(input.get(1..).unwrap_or_default());
    match swarm(input) {
        Some(swarm) => swarm.run(None).1.unwrap(),
        None if input.first().is_some_and(|kind| kind % 4 == 3) => damage_files(rest),
        None => send_packets(rest),
    }
}

/// Records an input that chooses faults.
pub fn record(input: &[u8]) -> Option<Recording> {
    swarm(input).map(|swarm| swarm.record())
}

/// Nodes 0 and 1 have a snapshot, node 2 is about to fetch it, and node 3 waits to be added.
fn cluster() -> Cluster<'static, Ledger> {
    let mut setup = Setup::default();
    (setup.spares, setup.limits.log, setup.limits.packet) = (1, 256, 64);
    let mut cluster = Ledger::cluster(&setup, 0).unwrap();
    cluster.crash(NodeId(2), Crash::Kill);
    for key in 0..3 {
        cluster
            .call(NodeId(0), &Write::put(key, 100), 10 * SECOND)
            .unwrap()
            .unwrap();
    }
    cluster.start(NodeId(2));
    cluster.start(NodeId(3));
    cluster
}

/// Each packet follows a byte for its sender, its receiver and a pause, and a byte for its length and its stamp.
fn send_packets(mut input: Unstructured<'_>) {
    let mut cluster = cluster();
    while let Ok(&[route, length]) = input.bytes(2) {
        let bytes = input
            .bytes(input.len().min(usize::from(length % 128)))
            .unwrap();
        let [from, to] = [route % 4, route / 4 % 4].map(|id| NodeId(id.into()));
        if let Some(packet) = Packet::from_bytes(bytes.to_vec()).filter(|_| from != to)
            && let Some(member) = cluster.member_mut(to)
        {
            let packet = match member.member().identity().filter(|_| length < 128) {
                Some(identity) => stamped(packet, identity),
                None => packet,
            };
            member.handle(Input::Packet { from, packet });
        }
        pass(&mut cluster, SECOND * u32::from(route / 16) / 200);
    }
    pass(&mut cluster, SECOND);
}

/// Without the identity of its cluster, a packet reaches no parser but those of stamps and hellos.
fn stamped(packet: Packet, identity: u64) -> Packet {
    let content = [
        &[0xf5][..],
        &identity.to_le_bytes(),
        &[0; 8],
        &packet.to_bytes()[1..],
    ]
    .concat();
    match packet {
        Packet::Message(_) | Packet::Datagram(_) => Packet::Datagram(content.into()),
        Packet::Frame(_) => Packet::Frame(vec![content.into()]),
        Packet::BulkBegan(_) => Packet::BulkBegan(content.into()),
        other => other,
    }
}

/// Each piece follows a byte for its file, two for its offset, and one for its length. An empty piece cuts the file.
fn damage_files(mut input: Unstructured<'_>) {
    let (mut cluster, node) = (cluster(), NodeId(1));
    pass(&mut cluster, 2 * SECOND);
    cluster.crash(node, Crash::Kill);
    let files = cluster.disk(node).files("");
    while let Ok(&[file, low, high, length]) = input.bytes(4) {
        let bytes = input.bytes(input.len().min(length.into())).unwrap();
        let file = cluster
            .disk(node)
            .open(&files[usize::from(file) % files.len()].0)
            .unwrap();
        let offset = u64::from(u16::from_le_bytes([low, high])) % (file.length().unwrap() + 1);
        match bytes {
            [] => file.truncate(offset).unwrap(),
            _ => file.write_at(offset, bytes).unwrap(),
        }
        file.sync().unwrap();
    }
    cluster.excuse(node);
    cluster.start(node);
    // The other voters are intact, so all promises hold.
    cluster.run_for(2 * SECOND).unwrap();
    cluster
        .call(NodeId(0), &Write::put(0, 1), 20 * SECOND)
        .unwrap()
        .unwrap();
}

/// A peer that lies can break any promise, and can make a member stop with an error.
fn pass(cluster: &mut Cluster<'_, Ledger>, time: Duration) {
    if let Err(failure) = cluster.run_for(time) {
        let has_stopped = cluster.node_ids().any(|id| cluster.error(id).is_some());
        assert!(failure.promise != Promise::Runs || has_stopped, "{failure}");
    }
}

#[test]
fn only_a_stamped_packet_reaches_the_core() {
    use raft_core::{LogPosition, Message, RequestVote, Term};

    let (mut cluster, node, term) = (cluster(), NodeId(0), Term(99));
    pass(&mut cluster, 2 * SECOND);
    let plain = Packet::Message(Message::RequestVote(RequestVote {
        term,
        last_log: LogPosition::default(),
        leadership_transfer: true,
    }));
    let identity = cluster.member(node).unwrap().member().identity().unwrap();
    for (packet, is_heard) in [(plain.clone(), false), (stamped(plain, identity), true)] {
        let from = NodeId(1);
        cluster
            .member_mut(node)
            .unwrap()
            .handle(Input::Packet { from, packet });
        pass(&mut cluster, SECOND / 5);
        assert_eq!(cluster.view(node).unwrap().term >= term, is_heard);
    }
}
