//! A fast model of the transport: lossy datagrams, and ordered channels with flow control whose
//! connections can break.

use core::time::Duration;
use std::collections::VecDeque;

use raft_core::NodeId;
use raft_replica::member::{
    Channel, Input, LinkEvent, LinkOrder, Member, Packet, PreparedTransfer,
};

use super::setup::Setup;
use super::transport::{Agenda, Transport, Wires, address};
use crate::time::Time;

/// A connection breaks after being silent for this long, as in the real transport.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many datagrams are buffered for a suspended process.
const SOCKET_BUFFER_DATAGRAMS: usize = 256;
const CHANNELS: [Channel; 2] = [Channel::Ordered, Channel::Bulk];

pub(super) struct Packets {
    ends: Vec<End>,
    /// Indexed by sender and receiver.
    links: Vec<Vec<Link>>,
    agenda: Agenda<(usize, usize, Event)>,
    window: usize,
    /// A long packet travels in slices of this duration, so that the channels share the link.
    slice: Duration,
}

/// The transport of one process. `known`, `former` and `heard` are bit sets of nodes.
#[derive(Default)]
struct End {
    is_up: bool,
    known: u64,
    former: u64,
    heard: u64,
    /// Datagrams and link events.
    inputs: VecDeque<Input>,
    /// The packets of each channel, with their senders.
    unread: [VecDeque<(usize, Packet)>; 2],
    /// The prepared transfer, with the machine of its receiver.
    transfer: Option<(usize, Packet)>,
}

/// One direction of a connection.
#[derive(Default)]
struct Link {
    /// Whether the sender considers the connection open.
    is_open: bool,
    /// Counts connections, so that the events of earlier ones can be ignored.
    epoch: u64,
    streams: [Stream; 2],
    turn: usize,
    free_at: Time,
    last_arrival: Time,
    stuck_since: Option<Time>,
    has_timer: bool,
}

#[derive(Default)]
struct Stream {
    unsent: VecDeque<Packet>,
    /// How many bytes of the first packet have been sent.
    offset: usize,
    /// The bytes that the receiver has not read.
    held: usize,
    wants_credit: bool,
}

enum Event {
    /// `None` is a connection attempt.
    Datagram(Option<Packet>),
    /// Stream data for a connection epoch. `None` is an incomplete part of a frame.
    Slice(u64, Option<Packet>),
    Timer(u64),
}

impl Stream {
    /// Takes at most `limit` bytes. Returns their number, and the packet that they complete.
    fn take(&mut self, limit: usize) -> (usize, Option<Packet>) {
        let rest = self.unsent.front().map_or(0, Packet::size) - self.offset;
        match self.unsent.front_mut() {
            Some(Packet::Bulk(bytes)) if rest > limit => {
                (limit, Some(Packet::Bulk(bytes.split_to(limit))))
            }
            Some(Packet::Frame(_)) if rest > limit => {
                self.offset += limit;
                (limit, None)
            }
            _ => {
                self.offset = 0;
                (rest, self.unsent.pop_front())
            }
        }
    }
}

fn stream_of(channel: Channel) -> usize {
    usize::from(channel == Channel::Bulk)
}

impl Packets {
    pub(super) fn new(setup: &Setup) -> Self {
        let nodes = || 0..setup.nodes();
        Packets {
            ends: nodes().map(|_| End::default()).collect(),
            links: nodes()
                .map(|_| nodes().map(|_| Link::default()).collect())
                .collect(),
            agenda: Agenda::new(),
            window: setup.window,
            slice: setup.options.election_timeout / 8,
        }
    }

    /// A node contacts a former member only after it has received something from it.
    fn may_call(&self, from: usize, to: usize) -> bool {
        let end = &self.ends[from];
        (end.known & (!end.former | end.heard)) >> to & 1 == 1
    }

    fn notify(&mut self, wires: &mut Wires, node: usize, peer: usize, event: LinkEvent) {
        if self.ends[node].is_up {
            let peer = NodeId(peer as u64);
            self.ends[node]
                .inputs
                .push_back(Input::Link { peer, event });
            wires.wake(node);
        }
    }

    /// Drops all packets from one node to another.
    fn close(&mut self, from: usize, to: usize) {
        let link = &mut self.links[from][to];
        *link = Link {
            epoch: link.epoch + 1,
            ..Link::default()
        };
        for unread in &mut self.ends[to].unread {
            unread.retain(|(sender, _)| *sender != from);
        }
    }

    /// Closes the connection at `from`, and notifies its member.
    fn give_up(&mut self, wires: &mut Wires, from: usize, to: usize) {
        self.close(from, to);
        self.notify(wires, from, to, LinkEvent::Broken);
    }

    /// Sets a timer so that `from` notices that its peer has closed the connection.
    fn orphan(&mut self, wires: &Wires, from: usize, to: usize) {
        if self.links[from][to].is_open {
            self.set_timer(from, to, wires.now + self.slice / 8);
        }
    }

    fn set_timer(&mut self, from: usize, to: usize, time: Time) {
        let link = &mut self.links[from][to];
        if !std::mem::replace(&mut link.has_timer, true) {
            self.agenda.push(time, (from, to, Event::Timer(link.epoch)));
        }
    }

    /// Connects if necessary. Returns whether data can be sent.
    fn connect(&mut self, wires: &mut Wires, from: usize, to: usize) -> bool {
        let calls = self.may_call(from, to) && !wires.network.is_cut(from, to);
        if !calls || !self.may_call(to, from) || wires.network.is_cut(to, from) {
            if calls && self.ends[to].is_up {
                let arrives = wires.now + wires.network.stream_delay(from, to);
                self.agenda.push(arrives, (from, to, Event::Datagram(None)));
            }
            if wires
                .now
                .since(*self.links[from][to].stuck_since.get_or_insert(wires.now))
                < IDLE_TIMEOUT
            {
                self.set_timer(from, to, wires.now + 4 * self.slice);
            } else {
                self.give_up(wires, from, to);
                self.orphan(wires, to, from);
            }
            return false;
        }
        self.links[from][to].stuck_since = None;
        match (self.links[from][to].is_open, self.links[to][from].is_open) {
            (true, true) => return true,
            (true, false) => {
                self.give_up(wires, from, to);
                return false;
            }
            (false, true) => self.give_up(wires, to, from),
            (false, false) => {}
        }
        let ready = wires.now + 2 * wires.network.stream_delay(from, to);
        for (a, b) in [(from, to), (to, from)] {
            self.links[a][b].is_open = true;
            self.links[a][b].free_at = ready;
        }
        true
    }

    /// Sends as much as the link's bandwidth currently allows.
    fn flow(&mut self, wires: &mut Wires, from: usize, to: usize) {
        if !self.connect(wires, from, to) {
            return;
        }
        self.grant(wires, from, to);
        let limit =
            wires.bandwidths[from][to].saturating_mul(self.slice.as_micros() as u64) / 1_000_000;
        let link = &mut self.links[from][to];
        while let Some(turn) = [1 - link.turn, link.turn]
            .into_iter()
            .find(|stream| !link.streams[*stream].unsent.is_empty())
        {
            if link.free_at >= wires.now + self.slice / 2 {
                let time = link.free_at;
                return self.set_timer(from, to, time);
            }
            let (bytes, packet) = link.streams[turn].take(limit.clamp(1, 1 << 30) as usize);
            link.turn = turn;
            link.free_at = link.free_at.max(wires.now) + wires.duration(from, to, bytes);
            link.last_arrival = link
                .last_arrival
                .max(link.free_at + wires.network.stream_delay(from, to));
            self.agenda.push(
                link.last_arrival,
                (from, to, Event::Slice(link.epoch, packet)),
            );
        }
    }

    fn grant(&mut self, wires: &mut Wires, from: usize, to: usize) {
        for channel in CHANNELS {
            let stream = &mut self.links[from][to].streams[stream_of(channel)];
            let credit = self.window.saturating_sub(stream.held);
            if credit > 0 && std::mem::take(&mut stream.wants_credit) {
                self.notify(wires, from, to, LinkEvent::Room(channel, credit));
            }
        }
    }

    fn send_datagram(
        &mut self,
        wires: &mut Wires,
        from: usize,
        to: usize,
        packet: &Packet,
        wait: Duration,
    ) {
        if !self.may_call(from, to) {
            return;
        }
        let is_request = packet
            .message()
            .is_none_or(|message| message.kind().is_request());
        let copies = wires.network.copies_of(from, to, is_request);
        for delay in copies.into_iter().flatten() {
            let event = Event::Datagram(Some(packet.clone()));
            self.agenda
                .push(wires.now + wait + delay, (from, to, event));
        }
    }

    fn datagram_arrives(
        &mut self,
        wires: &mut Wires,
        from: usize,
        to: usize,
        packet: Option<Packet>,
    ) {
        let end = &mut self.ends[to];
        let sender = NodeId(from as u64);
        if !end.is_up || end.inputs.len() >= SOCKET_BUFFER_DATAGRAMS {
            return;
        }
        end.heard |= 1 << from;
        if end.known >> from & 1 == 0 {
            self.notify(wires, to, from, LinkEvent::Called(Some(address(sender))));
        } else if let Some(packet) = packet {
            end.inputs.push_back(Input::Packet {
                from: sender,
                packet,
            });
            wires.wake(to);
        }
    }
}

impl Transport for Packets {
    fn start(&mut self, _: &mut Wires, node: usize, _: &Member) {
        self.ends[node].is_up = true;
    }

    fn stop(&mut self, wires: &mut Wires, node: usize) {
        self.ends[node] = End::default();
        for peer in 0..self.ends.len() {
            self.close(node, peer);
            self.orphan(wires, peer, node);
        }
    }

    fn send(&mut self, wires: &mut Wires, from: usize, to: usize, packet: Packet) {
        if packet.channel() != Channel::Datagram {
            let stream = &mut self.links[from][to].streams[stream_of(packet.channel())];
            stream.held += packet.size();
            stream.unsent.push_back(packet);
            return self.flow(wires, from, to);
        }
        self.send_datagram(wires, from, to, &packet, Duration::ZERO);
    }

    fn hold_transfer(&mut self, wires: &Wires, node: usize, transfer: PreparedTransfer) {
        let to = wires.names.machine(NodeId(node as u64), transfer.to).0 as usize;
        self.ends[node].transfer = (to < self.ends.len()).then_some((to, transfer.packet));
    }

    fn send_transfer(&mut self, wires: &mut Wires, node: usize, delay: Duration) {
        if let Some((to, packet)) = self.ends[node].transfer.clone() {
            self.send_datagram(wires, node, to, &packet, delay);
        }
    }

    fn order(&mut self, wires: &mut Wires, node: usize, order: LinkOrder) {
        let nodes = self.ends.len() as u64;
        match order {
            LinkOrder::Peers(peers) => {
                let end = &mut self.ends[node];
                end.known = 0;
                end.former = 0;
                for peer in peers
                    .iter()
                    .filter(|peer| peer.id.0 < nodes && peer.address == address(peer.id))
                {
                    end.known |= 1 << peer.id.0;
                    end.former |= u64::from(peer.is_former) << peer.id.0;
                }
            }
            LinkOrder::Connect(NodeId(to), channel) if to < nodes => {
                self.links[node][to as usize].streams[stream_of(channel)].wants_credit = true;
                self.flow(wires, node, to as usize);
            }
            LinkOrder::Reset(NodeId(to)) if to < nodes => self.disconnect(wires, node, to as usize),
            LinkOrder::Connect(..) | LinkOrder::Reset(_) => {}
        }
    }

    fn receive(&mut self, wires: &mut Wires, node: usize, member: &Member) -> Option<Input> {
        let end = &mut self.ends[node];
        if let Some(input) = end.inputs.pop_front() {
            return Some(input);
        }
        let stream = (0..2)
            .find(|stream| !end.unread[*stream].is_empty() && member.takes(CHANNELS[*stream]))?;
        let (from, packet) = end.unread[stream].pop_front()?;
        self.links[from][node].streams[stream].held -= packet.size();
        self.grant(wires, from, node);
        Some(Input::Packet {
            from: NodeId(from as u64),
            packet,
        })
    }

    fn disconnect(&mut self, wires: &mut Wires, a: usize, b: usize) {
        self.give_up(wires, a, b);
        self.orphan(wires, b, a);
    }

    fn due(&self) -> Option<Time> {
        self.agenda.due()
    }

    fn advance(&mut self, wires: &mut Wires) {
        let Some((from, to, event)) = self.agenda.pop() else {
            return;
        };
        match event {
            Event::Datagram(packet) => self.datagram_arrives(wires, from, to, packet),
            Event::Slice(epoch, _) | Event::Timer(epoch) if epoch != self.links[from][to].epoch => {
            }
            Event::Timer(_) => {
                self.links[from][to].has_timer = false;
                self.flow(wires, from, to);
            }
            Event::Slice(..) if !self.links[to][from].is_open => {}
            Event::Slice(_, None) => self.notify(wires, to, from, LinkEvent::Receiving),
            Event::Slice(_, Some(packet)) => {
                self.ends[to].unread[stream_of(packet.channel())].push_back((from, packet));
                wires.wake(to);
            }
        }
    }
}
