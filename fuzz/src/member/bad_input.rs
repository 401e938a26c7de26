//! Forged packets and damaged files. Neither may make a member panic or spin.

use arbitrary::Unstructured;
use raft_replica::files::Dir;
use raft_replica::member::{Input, Packet};

use super::MAX_TURNS;
use super::cluster::Cluster;
use super::network::{HEADER_WITH_PROCESS, Payload};
use super::node::{Condition, ELECTION_TIMEOUT, NODES};
use super::prepared::Prepared;
use super::step::Step;

/// The steps between forged packets. None of them restarts a node, so the final restart sees every
/// file that was written.
const HONEST_STEPS: [Step; 5] = [
    Step::Run,
    Step::Advance,
    Step::Wait,
    Step::Write,
    Step::Read,
];

/// Each record has a byte for its kind and one for its argument. A forgery continues with a length
/// and that many bytes, and a corruption with an offset, a length and that many bytes.
pub(super) fn forge_packets(disks: Prepared, input: &[u8]) -> Cluster {
    let mut cluster = disks.cluster();
    let mut input = Unstructured::new(input);
    cluster.history.has_liar = true;
    cluster.start_all();
    cluster.turns_left = MAX_TURNS / 2;
    while let Ok(&[kind, argument]) = input.bytes(2)
        && cluster.turns_left > 0
    {
        match HONEST_STEPS.get(usize::from(kind % 8)) {
            Some(step) => step.perform(&mut cluster, argument),
            None if kind % 8 == 5 => forge(&mut cluster, argument, take_bytes(&mut input, 128)),
            None => {
                let offset = input.arbitrary::<u8>().unwrap_or_default();
                let bytes = take_bytes(&mut input, 9);
                corrupt(&mut cluster, argument, offset.into(), bytes);
            }
        }
    }
    for node in 0..NODES {
        while cluster.finish_job(node, |_| true) {}
    }
    cluster
}

/// Takes a length below `limit`, and that many bytes.
fn take_bytes<'a>(input: &mut Unstructured<'a>, limit: u8) -> &'a [u8] {
    let length = input.arbitrary::<u8>().unwrap_or_default() % limit;
    input.bytes(input.len().min(length.into())).unwrap()
}

/// `route` has two bits for the sender, two for the receiver, and one that omits the header.
fn forge(cluster: &mut Cluster, route: u8, bytes: &[u8]) {
    let [from, to] = [route, route >> 2].map(|bits| usize::from(bits) % NODES);
    if let Some(packet) = Packet::from_bytes(bytes.to_vec()).filter(|_| from != to)
        && let Some(process) = &cluster.nodes[to].process
    {
        let packet = match process.member.member().identity() {
            Some(cluster_id) if route & 16 == 0 => {
                with_header(packet, cluster_id, cluster.network.processes[from])
            }
            _ => packet,
        };
        let from = cluster.nodes[from].id;
        cluster.handle(to, Input::Packet { from, packet });
    }
}

/// Without the cluster id and the process, a packet reaches only the parsers of headers and
/// handshakes.
fn with_header(packet: Packet, cluster_id: u64, process: [u8; 8]) -> Packet {
    let body = &packet.to_bytes()[1..];
    let content = [
        &[HEADER_WITH_PROCESS][..],
        &cluster_id.to_le_bytes(),
        &[0; 8],
        &process,
        body,
    ]
    .concat();
    match packet {
        Packet::Message(_) | Packet::Datagram(_) => Packet::Datagram(content.into()),
        Packet::Frame(_) => Packet::Frame(vec![content.into()]),
        Packet::BulkBegan(_) => Packet::BulkBegan(content.into()),
        other => other,
    }
}

/// Overwrites a part of a packet in flight. The rest stays valid, so it gets further than a forged
/// packet.
fn corrupt(cluster: &mut Cluster, choice: u8, offset: usize, bytes: &[u8]) {
    if let Some(position) = cluster.network.select(choice)
        && let Payload::Packet(packet) = &mut cluster.network.in_flight[position].payload
    {
        let mut content = packet.to_bytes();
        let offset = offset % content.len();
        content[offset..]
            .iter_mut()
            .zip(bytes)
            .for_each(|(old, new)| *old = *new);
        if let Some(corrupted) = Packet::from_bytes(content) {
            *packet = corrupted;
        }
    }
}

/// Each record has a byte for the file, two for the offset, a length and that many bytes. Without
/// bytes, it truncates the file.
pub(super) fn damage_files(input: &[u8]) {
    let mut cluster = Prepared::Compacted.cluster();
    let mut input = Unstructured::new(input);
    let node = &mut cluster.nodes[1];
    let mut files = node.disk.files("");
    files.retain(|(_, length)| *length > 0);
    while let Ok(&[file, low, high]) = input.bytes(3) {
        let (name, _) = &files[usize::from(file) % files.len()];
        let file = node.disk.open(name).unwrap();
        let offset = u64::from(u16::from_le_bytes([low, high])) % (file.length().unwrap() + 1);
        match take_bytes(&mut input, u8::MAX) {
            [] => file.truncate(offset).unwrap(),
            bytes => file.write_at(offset, bytes).unwrap(),
        }
        file.sync().unwrap();
    }
    node.condition = Condition::Damaged;
    cluster.history.forget_acknowledgements();
    cluster.start_all();
    // The other two voters are intact, so the cluster must stay safe and available.
    cluster.write_and_wait(0, 0);
    cluster.run_for(ELECTION_TIMEOUT);
}

#[test]
fn only_a_packet_with_a_header_reaches_the_core() {
    use raft_core::message::RequestVote;
    use raft_core::{LogPosition, Message, Term};

    let mut cluster = Prepared::Bootstrapped.cluster();
    let term = Term(99);
    cluster.start_all();
    cluster.run_for(10 * ELECTION_TIMEOUT);
    let request = Packet::Message(Message::RequestVote(RequestVote {
        term,
        last_log: LogPosition::default(),
        leadership_transfer: true,
    }));
    // A leader ignores a transfer that it has not begun, so the request goes to a follower.
    let leader = cluster.history.latest_leader;
    let follower = (leader + 1) % 3;
    let route = (leader | follower << 2) as u8;
    for (route, is_heard) in [(route | 16, false), (route, true)] {
        forge(&mut cluster, route, &request.to_bytes());
        cluster.run_for(ELECTION_TIMEOUT);
        let process = cluster.nodes[follower].process.as_ref().unwrap();
        assert_eq!(process.member.member().view().term >= term, is_heard);
    }
}
