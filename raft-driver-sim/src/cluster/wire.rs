//! The real transport: an [`Endpoint`] for each process, on simulated links.
//!
//! The content of QUIC datagrams differs from run to run, but their sizes and times do not. To stay deterministic, no fault depends on the
//! content. Few setups have a cluster key, because encrypting and authenticating with it dominates the run time.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Instant;

use raft_core::NodeId;
use raft_net::{Endpoint, Event, Keyring, Settings};
use raft_replica::member::{Channel, Input, LinkOrder, Member, Packet};

use super::setup::Setup;
use super::traffic::{Flow, PacketFault};
use super::transport::{Agenda, Transport, Wires};
use crate::random::{Random, Stream};
use crate::time::Time;

/// How many datagrams are buffered for a suspended process.
const SOCKET_BUFFER_DATAGRAMS: usize = 512;
/// The headers of IP and UDP, in bytes.
const HEADER_BYTES: usize = 28;
/// The resolution of a process's timers.
const TIMER_RESOLUTION: Duration = Duration::from_micros(100);

pub(super) struct Endpoints {
    ends: Vec<Option<End>>,
    keys: Option<Keyring>,
    /// Indexed by sender and receiver.
    lines: Vec<Vec<Line>>,
    /// Datagrams in flight, with their source address and their receiver.
    agenda: Agenda<(SocketAddr, usize, Vec<u8>)>,
    /// A link drops a datagram that would wait for longer than this, as a router does.
    max_wait: Duration,
    seeds: Random,
    digest: DefaultHasher,
}

struct End {
    endpoint: Endpoint,
    socket: VecDeque<(SocketAddr, Vec<u8>)>,
    /// When the endpoint's timer fires. `None` means that it must be flushed in the next turn.
    timer: Option<Time>,
}

#[derive(Clone, Default)]
struct Line {
    free_at: Time,
    last_arrival: Time,
}

fn clock(wires: &Wires) -> Duration {
    wires.now.since(Time::default())
}

/// Handshakes, calls and referrals only pretend to be QUIC.
fn is_quic(datagram: &[u8]) -> bool {
    let prefixes = [b"\xc0more", b"\xc0call", b"\xc0near"];
    datagram[0] & 0x40 != 0 && !prefixes.iter().any(|it| datagram.starts_with(*it))
}

impl Endpoints {
    pub(super) fn new(setup: &Setup, seed: u64) -> Self {
        let nodes = setup.nodes();
        let keys = || Keyring::parse(&format!("1:{}", "5a".repeat(32))).expect("a key");
        Endpoints {
            ends: (0..nodes).map(|_| None).collect(),
            keys: setup.has_key.then(keys),
            lines: vec![vec![Line::default(); nodes]; nodes],
            agenda: Agenda::new(),
            max_wait: setup.options.election_timeout / 8,
            seeds: Random::new(!seed, Stream::Network),
            digest: DefaultHasher::new(),
        }
    }

    fn transmit(&mut self, wires: &mut Wires, from: usize, sent: Vec<(SocketAddr, Vec<u8>)>) {
        // A twin has the address of its original, and each sender reaches one of the two.
        let sender = NodeId(from as u64);
        let source = wires.addresses.source_of(wires.names.node_id(sender));
        for (address, bytes) in sent {
            (wires.now.as_nanos(), from, address, bytes.len()).hash(&mut self.digest);
            let receiver = wires.addresses.machine_at(address);
            let receiver = receiver.map(|it| wires.names.machine(sender, it));
            let is_reached = |it: &NodeId| *it != sender && wires.addresses.connects(sender, *it);
            let Some(receiver) = receiver.filter(is_reached) else {
                continue;
            };
            let (to, is_stream) = (receiver.0 as usize, is_quic(&bytes));
            match wires.fault_of(Flow {
                from: sender,
                to: receiver,
                is_stream,
            }) {
                None => {}
                Some(PacketFault::Drop) => continue,
                Some(PacketFault::Delay(delay)) => {
                    self.agenda.push(wires.now + delay, (source, to, bytes));
                    continue;
                }
            }
            let line = &mut self.lines[from][to];
            if line.free_at > wires.now + self.max_wait {
                continue;
            }
            line.free_at =
                line.free_at.max(wires.now) + wires.duration(from, to, HEADER_BYTES + bytes.len());
            let (copies, usual) = wires.network.datagram_copies(from, to);
            for delay in copies.into_iter().flatten() {
                let mut arrives = line.free_at + delay;
                // Only stragglers are reordered. Real networks do not shuffle every burst, and QUIC would treat that as loss.
                if delay <= usual {
                    arrives = arrives.max(line.last_arrival);
                    line.last_arrival = arrives;
                }
                self.agenda.push(arrives, (source, to, bytes.clone()));
            }
        }
    }

    fn next_event(&mut self, wires: &mut Wires, node: usize, member: &Member) -> Option<Event> {
        let (now, end) = (clock(wires), self.ends[node].as_mut()?);
        while let Some((source, bytes)) = end.socket.pop_front() {
            end.timer = None;
            if let Some(event) = end.endpoint.receive(now, &bytes, source) {
                return Some(event);
            }
        }
        if end.endpoint.is_readable() && member.takes(Channel::Ordered) {
            end.timer = None;
            if let Some(event) = end.endpoint.read(now) {
                return Some(event);
            }
        }
        let mut sent = Vec::new();
        if end.timer.is_none() {
            end.endpoint.flush(now, &mut sent);
            end.timer = Some(Time::default() + end.endpoint.deadline().max(now + TIMER_RESOLUTION));
        }
        let event = end.endpoint.next_event();
        // A flush may end a connection in the middle of a transfer.
        let event = event.or_else(|| {
            member
                .takes(Channel::Ordered)
                .then(|| end.endpoint.read(now))?
        });
        self.transmit(wires, node, sent);
        event
    }
}

impl Transport for Endpoints {
    fn start(&mut self, wires: &mut Wires, node: usize, member: &Member) {
        let listen = wires.addresses.of(wires.names.node_id(NodeId(node as u64)));
        // Only durations since this instant are used, so reading the real clock does not make the run nondeterministic.
        let settings = Settings::of(member, listen, Instant::now());
        let mut settings = settings.expect("the setup has valid initial members");
        settings.may_fragment = false;
        settings.keys.clone_from(&self.keys);
        let random = Random::new(self.seeds.below(u64::MAX), Stream::Network);
        let mut endpoint = Endpoint::new(clock(wires), &settings, Box::new(random));
        endpoint.set_address(member.address());
        self.ends[node] = Some(End {
            endpoint,
            socket: VecDeque::new(),
            timer: None,
        });
    }

    fn stop(&mut self, _: &mut Wires, node: usize) {
        self.ends[node] = None;
    }

    fn send(&mut self, wires: &mut Wires, from: usize, to: usize, packet: Packet) {
        let Some(end) = &mut self.ends[from] else {
            return;
        };
        let mut sent = Vec::new();
        end.timer = None;
        let to = wires.names.node_id(NodeId(to as u64));
        end.endpoint.send(clock(wires), to, packet);
        end.endpoint.flush_datagrams(&mut sent);
        self.transmit(wires, from, sent);
    }

    fn order(&mut self, wires: &mut Wires, node: usize, order: LinkOrder) {
        if let Some(end) = &mut self.ends[node] {
            end.timer = None;
            end.endpoint.obey(clock(wires), order);
        }
    }

    fn receive(&mut self, wires: &mut Wires, node: usize, member: &Member) -> Option<Input> {
        loop {
            match self.next_event(wires, node, member)? {
                Event::Input(input) => return Some(input),
                Event::Resolve(lookup) => {
                    let (machine, end) = (NodeId(node as u64), self.ends[node].as_mut()?);
                    let found = wires.addresses.resolve(machine, &lookup.host, wires.now);
                    let result = Ok(found.into_iter().collect());
                    end.endpoint.resolved(clock(wires), lookup, result);
                    end.timer = None;
                }
                Event::ReportRequest(_) => {}
            }
        }
    }

    fn disconnect(&mut self, wires: &mut Wires, a: usize, b: usize) {
        for (node, peer) in [(a, b), (b, a)] {
            let peer = wires.names.node_id(NodeId(peer as u64));
            self.order(wires, node, LinkOrder::Reset(peer));
            wires.wake(node);
        }
    }

    fn due(&self) -> Option<Time> {
        let timers = self.ends.iter().flatten().filter_map(|end| end.timer);
        timers.chain(self.agenda.due()).min()
    }

    fn advance(&mut self, wires: &mut Wires) {
        for (node, end) in self.ends.iter_mut().enumerate() {
            if let Some(end) = end
                && end.timer.take_if(|at| *at <= wires.now).is_some()
            {
                wires.wake(node);
            }
        }
        while self.agenda.due().is_some_and(|at| at <= wires.now)
            && let Some((source, to, bytes)) = self.agenda.pop()
        {
            if let Some(end) = &mut self.ends[to]
                && end.socket.len() < SOCKET_BUFFER_DATAGRAMS
            {
                end.socket.push_back((source, bytes));
                wires.wake(to);
            }
        }
    }

    fn is_real(&self) -> bool {
        true
    }

    fn digest(&self) -> Option<u64> {
        Some(self.digest.finish())
    }
}
