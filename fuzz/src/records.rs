//! The records and packets of `Node`: any bytes for its decoders, and a cluster whose packets and
//! records are damaged on the way.
//!
//! A peer or a disk that lies can break Raft's guarantees. It must not cause a panic, make a ticket
//! come back twice, or make a node store records that it later refuses.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use raft_core::{Config, Limits, Next, Node, NodeId, Options, Packet, Record};

/// Three voters, and a node that can join.
const NODES: usize = 4;
const VOTERS: u64 = 3;

/// A few commands fill a packet, and a few more cause a snapshot.
const PACKET_BYTES: usize = 16;
const SNAPSHOT_BYTES: usize = 400;

struct Host {
    node: Node<usize>,
    records: Vec<Record>,
    state: Vec<u8>,
}

struct Cluster {
    hosts: Vec<Host>,
    /// The sender, the receiver and the bytes of each packet in flight.
    network: VecDeque<(usize, usize, Vec<u8>)>,
    now: Duration,
    open_tickets: BTreeSet<usize>,
}

/// Checks an input. Every four bytes are one step.
pub fn check(bytes: &[u8]) {
    decode_packet(bytes);
    if let Some(record) = decode_record(bytes) {
        (0..NODES).for_each(|index| drop(restore(index, vec![record.clone()])));
    }
    let mut cluster = Cluster::new();
    for (ticket, step) in bytes.as_chunks().0.iter().enumerate() {
        cluster.step(ticket, *step);
    }
    for (index, host) in cluster.hosts.into_iter().enumerate() {
        assert!(
            restore(index, host.records).is_some(),
            "a node refuses its own records"
        );
    }
}

fn decode_packet(bytes: &[u8]) -> Option<Packet> {
    let packet = Packet::decode(bytes).ok()?;
    assert_eq!(Packet::decode(&packet.encode()).as_ref(), Ok(&packet));
    Some(packet)
}

fn decode_record(bytes: &[u8]) -> Option<Record> {
    let record = Record::decode(bytes).ok()?;
    assert_eq!(Record::decode(&record.encode()).as_ref(), Ok(&record));
    Some(record)
}

fn restore(index: usize, records: Vec<Record>) -> Option<Host> {
    let config = Config::new(NodeId(index as u64), Options::default()).unwrap();
    let limits = Limits {
        packet_bytes: PACKET_BYTES,
        snapshot_bytes: SNAPSHOT_BYTES,
        ..Limits::default()
    };
    let node = Node::restore(config, limits, 0, records.clone()).ok()?;
    Some(Host {
        node,
        records,
        state: Vec::new(),
    })
}

/// Overwrites a byte, or replaces it with a number near the largest that postcard can hold.
fn damage(bytes: &mut Vec<u8>, place: u8, value: u8, is_large: bool) {
    let place = usize::from(place) % bytes.len();
    let large = [
        value | 0x80,
        0xff,
        0xff,
        0xff,
        0xff,
        0xff,
        0xff,
        0xff,
        0xff,
        1,
    ];
    bytes.splice(
        place..=place,
        if is_large {
            large.to_vec()
        } else {
            vec![value]
        },
    );
}

impl Cluster {
    /// A leader has been elected.
    fn new() -> Self {
        let voters: Vec<_> = (0..VOTERS).map(|id| (NodeId(id), "address")).collect();
        let first = |id| Record::bootstrap(id, &voters, Vec::new()).unwrap_or(Record::joining(id));
        let hosts =
            (0..NODES).map(|index| restore(index, vec![first(NodeId(index as u64))]).unwrap());
        let mut cluster = Cluster {
            hosts: hosts.collect(),
            network: VecDeque::new(),
            now: Duration::ZERO,
            open_tickets: BTreeSet::new(),
        };
        while cluster.hosts[0].node.state().leader().is_none() {
            cluster.now += Options::default().heartbeat_interval;
            (0..NODES).for_each(|index| cluster.poll(index));
            cluster.deliver(u8::MAX);
        }
        cluster
    }

    fn step(&mut self, ticket: usize, [kind, which, place, value]: [u8; 4]) {
        let index = usize::from(which) % NODES;
        let is_large = which >= 0x80;
        let node = &mut self.hosts[index].node;
        let other = NodeId(u64::from(value) % NODES as u64);
        if kind % 16 < 6 {
            self.open_tickets.insert(ticket);
        }
        match kind % 16 {
            0..=2 => node.propose(
                &vec![value; usize::from(place) % (PACKET_BYTES + 2)],
                ticket,
            ),
            3 => node.read(ticket),
            4 => node.add_voter(other, "address", ticket),
            5 => node.remove(other, ticket),
            6 => _ = node.transfer(None, true),
            7 | 8 => self.now += Duration::from_millis(4 * u64::from(value)),
            9 => self.network.retain(|(_, to, _)| *to != index),
            10 => self.restart(
                index,
                (place % 2 == 1).then_some((place / 2, value, is_large)),
            ),
            11 | 12 => {
                let nth = usize::from(which & 0x7f) % self.network.len().max(1);
                self.network
                    .get_mut(nth)
                    .into_iter()
                    .for_each(|(.., bytes)| damage(bytes, place, value, is_large));
            }
            _ => self.deliver(value % 16),
        }
        (0..NODES).for_each(|index| self.poll(index));
    }

    /// Restarts a node, with a damaged record if it accepts that.
    fn restart(&mut self, index: usize, fault: Option<(u8, u8, bool)>) {
        let intact = self.hosts[index].records.clone();
        let damaged = fault.and_then(|(place, value, is_large)| {
            let mut records = intact.clone();
            let nth = usize::from(value) % intact.len();
            let mut bytes = records[nth].encode();
            damage(&mut bytes, place, value, is_large);
            records[nth] = decode_record(&bytes)?;
            restore(index, records)
        });
        self.hosts[index] = damaged
            .or(restore(index, intact))
            .expect("a node refuses its own records");
    }

    fn deliver(&mut self, count: u8) {
        for _ in 0..count {
            let Some((from, to, bytes)) = self.network.pop_front() else {
                return;
            };
            if let Some((host, packet)) = self.hosts.get_mut(to).zip(decode_packet(&bytes)) {
                host.node.receive(NodeId(from as u64), packet);
                self.poll(to);
            }
        }
    }

    fn poll(&mut self, index: usize) {
        let Host {
            node,
            records,
            state,
        } = &mut self.hosts[index];
        let mut finish = |ticket| {
            assert!(
                self.open_tickets.remove(&ticket),
                "a ticket came back twice"
            )
        };
        loop {
            match node.next(|| self.now) {
                Next::Write(record) => records.push(record),
                Next::Rewrite(record) => *records = vec![record],
                Next::Sync => node.synced(),
                Next::Send { to, packet } => {
                    self.network
                        .push_back((index, to.0 as usize, packet.encode()))
                }
                Next::Apply {
                    command, ticket, ..
                } => {
                    state.extend(command.iter().take(4));
                    ticket.into_iter().for_each(&mut finish);
                }
                Next::Load(loaded) => *state = loaded.to_vec(),
                Next::Snapshot(point) => node.snapshot(point, state.clone()),
                Next::Ready(ticket) | Next::Failed(ticket, _) => finish(ticket),
                Next::Report(_) => {}
                Next::Wait(_) => return,
            }
        }
    }
}
