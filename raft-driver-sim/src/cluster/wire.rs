//! The real transport: an [`Endpoint`] for each process, on simulated links.
//!
//! The content of QUIC datagrams differs from run to run, but their sizes and times do not. To stay deterministic, no fault depends on the
//! content. Few setups have a cluster key, because encrypting and authenticating with it dominates the run time.

mod links;
mod socket;
#[cfg(test)]
mod tests;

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
use links::Links;
use socket::{SendBuffer, Socket};

/// How many datagrams are buffered for a suspended process.
const SOCKET_BUFFER_DATAGRAMS: usize = 512;
/// The resolution of a process's timers.
const TIMER_RESOLUTION: Duration = Duration::from_micros(100);

pub(super) struct Endpoints {
    ends: Vec<Option<End>>,
    keys: Option<Keyring>,
    links: Links,
    send_buffer: Option<usize>,
    /// A bit for each machine whose process runs. The others are switched off.
    present: u64,
    /// Datagrams in flight, with their source address and their receiver.
    agenda: Agenda<(SocketAddr, usize, Vec<u8>)>,
    seeds: Random,
    digest: DefaultHasher,
}

struct End {
    endpoint: Endpoint,
    socket: VecDeque<(SocketAddr, Vec<u8>)>,
    send_buffer: Option<SendBuffer>,
    /// When the endpoint's timer fires. `None` means that it must be flushed in the next turn.
    timer: Option<Time>,
}

/// What a flush sends.
#[derive(Clone, Copy)]
enum Flush {
    Datagrams,
    All,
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
            links: Links::new(setup),
            send_buffer: setup.send_buffer,
            present: 0,
            agenda: Agenda::new(),
            seeds: Random::new(!seed, Stream::Network),
            digest: DefaultHasher::new(),
        }
    }

    fn flush(&mut self, wires: &mut Wires, node: usize, flush: Flush) {
        let Some(end) = &mut self.ends[node] else {
            return;
        };
        let (now, mut sent) = (clock(wires), Vec::new());
        let mut socket = Socket {
            now: wires.now,
            buffer: end.send_buffer.as_mut(),
            is_present: &|address| {
                let machine = wires.addresses.machine_at(address);
                let machine = machine.map(|it| wires.names.machine(NodeId(node as u64), it));
                machine.is_some_and(|it| self.present >> it.0 & 1 == 1)
            },
            sent: &mut sent,
        };
        match flush {
            Flush::Datagrams => end.endpoint.flush_datagrams(&mut socket),
            Flush::All => {
                end.endpoint.flush(now, &mut socket);
                let due = Time::default() + end.endpoint.deadline().max(now + TIMER_RESOLUTION);
                let writable = end
                    .send_buffer
                    .as_ref()
                    .and_then(|it| it.full_until(wires.now));
                end.timer = Some(writable.map_or(due, |at| at.min(due)));
            }
        }
        self.transmit(wires, node, sent);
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
            let arrivals = self.links.arrivals(wires, from, to, bytes.len());
            for arrives in arrivals.into_iter().flatten() {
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
        if end.timer.is_none() {
            self.flush(wires, node, Flush::All);
        }
        let endpoint = &mut self.ends[node].as_mut()?.endpoint;
        // A flush may end a connection in the middle of a transfer.
        let event = endpoint.next_event();
        event.or_else(|| member.takes(Channel::Ordered).then(|| endpoint.read(now))?)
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
        self.present |= 1 << node;
        self.ends[node] = Some(End {
            endpoint,
            socket: VecDeque::new(),
            send_buffer: self.send_buffer.map(SendBuffer::new),
            timer: None,
        });
    }

    fn stop(&mut self, _: &mut Wires, node: usize) {
        self.ends[node] = None;
        self.present &= !(1 << node);
    }

    fn send(&mut self, wires: &mut Wires, from: usize, to: usize, packet: Packet) {
        let Some(end) = &mut self.ends[from] else {
            return;
        };
        end.timer = None;
        let to = wires.names.node_id(NodeId(to as u64));
        end.endpoint.send(clock(wires), to, packet);
        self.flush(wires, from, Flush::Datagrams);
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
