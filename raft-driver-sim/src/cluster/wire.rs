//! The real transport: an [`Endpoint`] for each process, on simulated links.
//!
//! The content of QUIC datagrams differs from run to run, but their sizes and times do not. To stay
//! deterministic, no fault depends on the content. Few setups have a cluster key, because
//! encrypting and authenticating with it dominates the run time.

mod links;
mod socket;
mod tcp;
#[cfg(test)]
mod tests;

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Instant;

use raft_core::NodeId;
use raft_net::{Endpoint, Event, Keyring, Settings};
use raft_replica::member::{Channel, Input, LinkOrder, Member, Packet, PreparedTransfer};

use super::setup::{Carriers, Setup};
use super::traffic::{Flow, PacketFault};
use super::transport::{Agenda, Restart, Transport, Wires};
use crate::random::{Random, Stream};
use crate::time::Time;
use links::Links;
use socket::{SendBuffer, Socket};
use tcp::{Connections, News, Side};

/// How many datagrams are buffered for a suspended process.
const SOCKET_BUFFER_DATAGRAMS: usize = 512;
/// The resolution of a process's timers.
const TIMER_RESOLUTION: Duration = Duration::from_micros(100);
/// The ephemeral port from which a prepared transfer is sent.
const SENDER_PORT: u16 = 49_152;

pub(super) struct Endpoints {
    ends: Vec<Option<End>>,
    keys: Option<Keyring>,
    links: Links,
    carriers: Carriers,
    connections: Connections,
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
    /// What has happened to its TCP connections. `None` if it has no TCP.
    news: Option<VecDeque<(Side, News)>>,
    /// When the endpoint's timer fires. `None` means that it must be flushed in the next turn.
    timer: Option<Time>,
    /// The sealed datagram of the prepared transfer, with its destination.
    transfer: Option<(SocketAddr, Vec<u8>)>,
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
    datagram[0] & 0x40 != 0 && !prefixes.iter().any(|prefix| datagram.starts_with(*prefix))
}

/// The machine that a sender reaches at an address. A twin has the address of its original, and
/// each sender reaches one of the two.
fn receiver_at(wires: &Wires, from: usize, address: SocketAddr) -> Option<usize> {
    let sender = NodeId(from as u64);
    let receiver = wires
        .names
        .machine(sender, wires.addresses.machine_at(address)?);
    (receiver != sender && wires.addresses.connects(sender, receiver))
        .then_some(receiver.0 as usize)
}

impl Endpoints {
    pub(super) fn new(setup: &Setup, seed: u64) -> Self {
        let nodes = setup.nodes();
        let keys = || Keyring::parse(&format!("1:{}", "5a".repeat(32))).expect("a key");
        Endpoints {
            ends: (0..nodes).map(|_| None).collect(),
            keys: setup.has_key.then(keys),
            links: Links::new(setup),
            carriers: setup.carriers,
            connections: Connections::new(setup.options.election_timeout),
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
        let now = clock(wires);
        let mut sent = Vec::new();
        let mut socket = Socket {
            now: wires.now,
            buffer: end.send_buffer.as_mut(),
            is_present: &|address| {
                let machine = wires.addresses.machine_at(address);
                let machine = machine.map(|id| wires.names.machine(NodeId(node as u64), id));
                machine.is_some_and(|id| self.present >> id.0 & 1 == 1)
            },
            sent: &mut sent,
            machine: node,
            connections: &mut self.connections,
        };
        match flush {
            Flush::Datagrams => end.endpoint.flush_datagrams(&mut socket),
            Flush::All => {
                end.endpoint.flush(now, &mut socket);
                let due = Time::default() + end.endpoint.deadline().max(now + TIMER_RESOLUTION);
                let writable = end
                    .send_buffer
                    .as_ref()
                    .and_then(|buffer| buffer.full_until(wires.now));
                end.timer = Some(writable.map_or(due, |at| at.min(due)));
            }
        }
        if self.carriers != Carriers::Tcp {
            self.transmit(wires, node, sent);
        }
        self.connections.transmit(wires, &mut self.links, node);
        self.deliver_news(wires);
    }

    fn deliver_news(&mut self, wires: &mut Wires) {
        for (node, side, news) in self.connections.news.drain(..) {
            if let News::Bytes(bytes) = &news {
                (wires.now.as_nanos(), side, bytes.len()).hash(&mut self.digest);
            }
            if let Some(queue) = self.ends[node].as_mut().and_then(|end| end.news.as_mut()) {
                queue.push_back((side, news));
                wires.wake(node);
            }
        }
    }

    fn next_tcp_event(&mut self, now: Duration, node: usize) -> Option<Event> {
        let end = self.ends[node].as_mut()?;
        let queue = end.news.as_mut()?;
        while let Some((side, news)) = queue.pop_front() {
            end.timer = None;
            match (news, self.connections.name(side)) {
                (News::Accepted(source), Some(name)) => {
                    *name = Some(end.endpoint.accepted(now, source));
                }
                (News::Closed, Some(Some(name))) => end.endpoint.closed(*name),
                (News::Bytes(bytes), Some(Some(name))) => {
                    let mut rest = &bytes[..];
                    if let Some(event) = end.endpoint.receive_on(now, *name, &mut rest) {
                        queue.push_front((side, News::Bytes(rest.to_vec())));
                        return Some(event);
                    }
                }
                _ => {}
            }
        }
        None
    }

    fn transmit(&mut self, wires: &mut Wires, from: usize, sent: Vec<(SocketAddr, Vec<u8>)>) {
        let sender = NodeId(from as u64);
        let source = wires.addresses.source_of(wires.names.node_id(sender));
        for (address, bytes) in sent {
            (wires.now.as_nanos(), from, address, bytes.len()).hash(&mut self.digest);
            let Some(to) = receiver_at(wires, from, address) else {
                continue;
            };
            match wires.fault_of(Flow {
                from: sender,
                to: NodeId(to as u64),
                is_stream: is_quic(&bytes),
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
        if let Some(event) = self.next_tcp_event(clock(wires), node) {
            return Some(event);
        }
        let now = clock(wires);
        let end = self.ends[node].as_mut()?;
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
        // Only durations since this instant are used, so reading the real clock does not make the
        // run nondeterministic.
        let settings = Settings::of(member, listen, Instant::now());
        let mut settings = settings.expect("the setup has valid initial members");
        settings.may_fragment = false;
        settings.tcp = match self.carriers {
            Carriers::Udp => false,
            Carriers::Tcp => true,
            Carriers::Mixed => self.seeds.below(3) > 0,
        };
        settings.keys.clone_from(&self.keys);
        let random = Random::new(self.seeds.below(u64::MAX), Stream::Network);
        let mut endpoint = Endpoint::new(clock(wires), &settings, Box::new(random));
        endpoint.set_address(member.address());
        self.present |= 1 << node;
        self.ends[node] = Some(End {
            endpoint,
            socket: VecDeque::new(),
            send_buffer: self.send_buffer.map(SendBuffer::new),
            news: settings.tcp.then(VecDeque::new),
            timer: None,
            transfer: None,
        });
    }

    fn stop(&mut self, wires: &mut Wires, node: usize) {
        if self.ends[node].take().is_some_and(|end| end.news.is_some()) {
            // The kernel closes the connections of a process, unless the host has failed too.
            self.connections.stop(node, self.seeds.below(2) == 0);
            self.connections.transmit(wires, &mut self.links, node);
        }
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

    fn hold_transfer(&mut self, _: &Wires, node: usize, transfer: PreparedTransfer) {
        if let Some(end) = &mut self.ends[node] {
            let sealed = end.endpoint.seal_transfer(transfer);
            end.transfer = sealed.map(|(address, bytes)| (address, bytes.to_vec()));
        }
    }

    fn send_transfer(&mut self, wires: &mut Wires, node: usize, delay: Duration) {
        let end = self.ends[node]
            .as_ref()
            .filter(|_| self.carriers != Carriers::Tcp);
        let Some((address, bytes)) = end.and_then(|end| end.transfer.as_ref()) else {
            return;
        };
        let Some(to) = receiver_at(wires, node, *address) else {
            return;
        };
        let mut source = wires
            .addresses
            .source_of(wires.names.node_id(NodeId(node as u64)));
        source.set_port(SENDER_PORT);
        let arrivals = self.links.arrivals(wires, node, to, bytes.len());
        for arrives in arrivals.into_iter().flatten() {
            self.agenda
                .push(arrives + delay, (source, to, bytes.clone()));
        }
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
                    let machine = NodeId(node as u64);
                    let end = self.ends[node].as_mut()?;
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
        self.connections.reset_between(a, b);
        self.deliver_news(wires);
        for (node, peer) in [(a, b), (b, a)] {
            let peer = wires.names.node_id(NodeId(peer as u64));
            self.order(wires, node, LinkOrder::Reset(peer));
            wires.wake(node);
        }
    }

    fn restart_proxy(&mut self, wires: &mut Wires, node: usize, how: Restart, until: Time) {
        self.connections.restart_proxy(node, how, until);
        self.deliver_news(wires);
    }

    fn due(&self) -> Option<Time> {
        let timers = self.ends.iter().flatten().filter_map(|end| end.timer);
        timers
            .chain(self.agenda.due())
            .chain(self.connections.due())
            .min()
    }

    fn advance(&mut self, wires: &mut Wires) {
        for (node, end) in self.ends.iter_mut().enumerate() {
            if let Some(end) = end
                && end.timer.take_if(|at| *at <= wires.now).is_some()
            {
                wires.wake(node);
            }
        }
        let listens = |node: usize| Some(self.ends[node].as_ref()?.news.is_some());
        self.connections.advance(wires, &mut self.links, listens);
        self.deliver_news(wires);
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
