//! Streams between nodes, over the same socket as the datagrams.
//!
//! Datagrams carry what must not wait: votes, heartbeats, answers. Streams carry what may be long. They are sent at the
//! end of each turn of the loop, so heartbeats leave first.

use std::net::SocketAddr;
use std::time::{Duration, Instant as StdInstant};

use bytes::Bytes;
use mio::Registry;
use quinn_proto::Transmit;
use raft_core::NodeId;
use raft_replica::member::{Channel, LinkEvent};

use super::{Network, QUIET_INTERVALS, Received};
use crate::clock::Instant;
use crate::node::peers::{Peer, Peers};
use crate::node::socket::{Drops, Socket};
use crate::transport::Transport;
use crate::transport::streams::{Arrived, Outcome, Remote, Streams};

/// How many bytes a turn of the loop takes from the socket, and how many streams may add to it. More would delay the
/// timers.
const MAX_PER_TURN: usize = 256 << 10;
/// Each datagram costs a turn as much as this many bytes, beside its own.
const COST: usize = 1 << 10;
/// How many datagrams leave with one call.
const MAX_JOINED: usize = 16;

/// The minimum interval between two attempts to connect to a peer.
const CONNECT_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct StreamIo {
    streams: Streams,
    wanted: std::collections::BTreeSet<(NodeId, Channel)>,
    /// Whether the node takes frames now.
    is_hungry: bool,
    /// How many bytes this turn has taken.
    taken: usize,
    answer: Vec<u8>,
    /// Datagrams to send.
    buffer: Vec<u8>,
    /// What `buffer` holds, if the socket did not take it.
    unsent: Option<Transmit>,
    /// Whether the send buffer was full at the end of the last turn.
    is_blocked: bool,
    /// Whether a turn ended before all was sent.
    has_more: bool,
    next_deadline: Option<Instant>,
}

impl StreamIo {
    pub(super) fn new(transport: &Transport, socket: &Socket) -> StreamIo {
        StreamIo {
            streams: Streams::new(transport.stream_keys(), socket.may_fragment()),
            wanted: Default::default(),
            is_hungry: true,
            taken: 0,
            answer: Vec::new(),
            buffer: Vec::new(),
            unsent: None,
            is_blocked: false,
            has_more: false,
            next_deadline: None,
        }
    }

    /// Hands a datagram from the address of a peer to its connection. Returns an answer for that address.
    pub(super) fn receive(
        &mut self,
        datagram: &[u8],
        address: SocketAddr,
        peers: &Peers,
        transport: &Transport,
        drops: &mut Drops,
    ) -> Option<&[u8]> {
        self.taken += datagram.len();
        let passes = || {
            let there = peers.at(address);
            let remotes = there.filter_map(|peer| remote(peer, transport));
            let passes = |it: Remote| transport.passes_of(it.id).into_iter().map(move |p| (it, p));
            remotes.flat_map(passes).collect()
        };
        self.answer.clear();
        let (now, answer) = (StdInstant::now(), &mut self.answer);
        match self.streams.receive(now, address, datagram, passes, answer) {
            Outcome::Taken => {}
            Outcome::Unknown => drops.count("stream_unknown"),
            Outcome::Refused => drops.count("stream_refused"),
            Outcome::Reset(length) => {
                drops.count("stream_unknown");
                return self.answer.get(..length);
            }
        }
        None
    }
}

/// With whom a connection to a peer is, if we have heard it.
fn remote(peer: &Peer, transport: &Transport) -> Option<Remote> {
    Some(Remote {
        id: peer.id,
        run: transport.run_of(peer.id)?,
        address: peer.address?,
        contact: peer.contact,
    })
}

/// The long-lived channels to peers. A node sends to a peer over a connection of its own, which `room` begins.
impl Network {
    pub(super) fn want(&mut self, peer: NodeId, channel: Channel) {
        self.room(peer);
        self.streams.wanted.insert((peer, channel));
    }

    pub(super) fn link_events(&mut self) -> Vec<(NodeId, LinkEvent)> {
        let mut events: Vec<_> = self
            .streams
            .streams
            .lost
            .drain(..)
            .map(|peer| (peer, LinkEvent::Broken))
            .collect();
        for (peer, channel) in std::mem::take(&mut self.streams.wanted) {
            match self
                .bulk_room(peer)
                .filter(|_| channel == Channel::Bulk)
                .unwrap_or_else(|| self.room(peer))
            {
                0 => _ = self.streams.wanted.insert((peer, channel)),
                room => events.push((peer, LinkEvent::Room(channel, room))),
            }
        }
        events
    }

    /// How many bytes the ordered channel to a peer takes now. 0: it is not connected, or its window is full.
    pub(crate) fn room(&self, to: NodeId) -> usize {
        if let Some(peer) = self.peers.get(to) {
            peer.wants_streams.set(true);
        }
        let outbox = self.streams.streams.outbox(to);
        outbox.map_or(0, |outbox| outbox.room())
    }

    /// Writes one frame, its parts in a row, to the ordered channel to a peer. Long parts are not copied. A connected
    /// channel takes all of it, so write long frames only if there is [`room`](Network::room). Frames are lost with their
    /// connection.
    pub(crate) fn write(&mut self, to: NodeId, frame: &[Bytes]) {
        if let Some((outbox, _)) = self.streams.streams.outbox_mut(to) {
            outbox.write(frame);
        }
    }

    /// Begins a bulk transfer to a connected peer, beside the ordered channel and with a lower priority. It replaces an
    /// unfinished one.
    pub(crate) fn begin_bulk(&mut self, to: NodeId, header: Bytes) {
        if let Some((outbox, connection)) = self.streams.streams.outbox_mut(to) {
            outbox.begin_bulk(connection, header);
        }
    }

    /// How many bytes the bulk transfer to a peer takes now. `None`: there is none, because it has ended or its
    /// connection was lost.
    pub(crate) fn bulk_room(&self, to: NodeId) -> Option<usize> {
        self.streams.streams.outbox(to)?.bulk_room()
    }

    /// Writes a piece of the bulk transfer.
    pub(crate) fn write_bulk(&mut self, to: NodeId, bytes: Bytes) {
        if let Some((outbox, _)) = self.streams.streams.outbox_mut(to) {
            outbox.write_bulk(bytes);
        }
    }

    /// Ends the bulk transfer. What was written still arrives.
    pub(crate) fn end_bulk(&mut self, to: NodeId) {
        if let Some((outbox, _)) = self.streams.streams.outbox_mut(to) {
            outbox.end_bulk();
        }
    }

    /// Ends the channels to a peer, with all that waits in them. [`room`](Network::room) connects again.
    pub(crate) fn reset(&mut self, to: NodeId) {
        if let Some(peer) = self.peers.get(to) {
            peer.wants_streams.set(false);
        }
        self.streams.streams.reset(StdInstant::now(), to);
    }

    /// Whether the node takes frames and bulk transfers. If not, they stay where they are, and their senders find the
    /// window full. Datagrams arrive in any case.
    pub(crate) fn set_hungry(&mut self, is_hungry: bool) {
        self.streams.is_hungry = is_hungry;
    }

    /// The next thing that arrived. `None` if there is nothing more, or enough for this turn.
    pub(crate) fn receive(&mut self) -> Option<Received> {
        while self.streams.taken < MAX_PER_TURN {
            self.streams.taken += COST;
            match self.receive_datagram() {
                None => break,
                Some(Received::Nothing) => {}
                Some(received) => return Some(received),
            }
        }
        // What streams hold has been counted when it came, and counts again, because it may have waited there.
        while self.streams.is_hungry && self.streams.taken < 2 * MAX_PER_TURN {
            match self.streams.streams.next(StdInstant::now()) {
                Some((from, Ok(arrived))) => return Some(self.arrived(from, arrived)),
                Some((from, Err(_))) => self.drops.warn("stream_malformed", Some(from), None, None),
                None => break,
            }
        }
        self.streams.taken = 0;
        None
    }

    fn arrived(&mut self, from: NodeId, arrived: Arrived) -> Received {
        match arrived {
            Arrived::Frame(frame) => {
                self.streams.taken += frame.len();
                Received::Frame { from, frame }
            }
            Arrived::BulkBegan { header } => Received::BulkBegan { from, header },
            Arrived::Bulk(bytes) => {
                self.streams.taken += bytes.len();
                Received::Bulk { from, bytes }
            }
            Arrived::BulkEnded { complete } => Received::BulkEnded { from, complete },
        }
    }

    /// Whether the network has something to do at once.
    pub(crate) fn has_more(&self) -> bool {
        self.socket.has_more()
            || self.streams.has_more
            || self.streams.is_hungry && self.streams.streams.is_readable()
    }

    /// When the network has something to do without a datagram.
    pub(crate) fn next_deadline(&self) -> Instant {
        let streams = self.streams.next_deadline;
        streams.map_or(self.next_maintenance, |at| at.min(self.next_maintenance))
    }

    /// All connections begin again with the new keys.
    pub(super) fn replace_stream_keys(&mut self) {
        let keys = self.transport.stream_keys();
        self.streams.streams.replace_keys(StdInstant::now(), keys);
    }

    /// The end of a turn: connects to peers, serves the timers of connections, and sends what waits in streams.
    pub(crate) fn flush(&mut self, registry: &Registry) {
        let now = StdInstant::now();
        let io = &mut self.streams;
        io.streams.expire(now);
        let remote = |peer: &Peer| remote(peer, &self.transport);
        let is_there = |link: &Remote| self.peers.get(link.id).and_then(remote) == Some(*link);
        io.streams.end_former(now, is_there);
        let silence = self.interval * QUIET_INTERVALS;
        for peer in self.peers.iter_mut() {
            let pass = self.transport.pass_to(peer.id);
            if io.streams.give_up_outdated(now, peer.id, &pass) {
                peer.wants_streams.set(true);
            }
            if peer.wants_streams.get()
                && peer.is_there(self.listen, silence)
                && !io.streams.has_link_to(peer.id)
                && peer
                    .streams_began
                    .is_none_or(|at| now >= at + CONNECT_INTERVAL)
                && let Some(to) = remote(peer)
            {
                peer.wants_streams.set(false);
                peer.streams_began = Some(now);
                io.streams.connect(now, to, &pass);
            }
        }
        io.has_more = false;
        let is_blocked = !self.socket.send_again(&mut self.drops) || !self.send_streams(now);
        let io = &mut self.streams;
        if std::mem::replace(&mut io.is_blocked, is_blocked) != is_blocked
            && let Err(error) = self.socket.await_room(registry, is_blocked)
        {
            self.drops.warn("send_failed", None, None, Some(&error));
        }
        let timer = io.streams.deadline();
        io.next_deadline = timer.map(|at| Instant::now() + at.saturating_duration_since(now));
    }

    /// Sends until the turn has sent enough. False: the send buffer is full.
    fn send_streams(&mut self, now: StdInstant) -> bool {
        let io = &mut self.streams;
        let mut sent = 0;
        while let Some(transmit) = io.unsent.take().or_else(|| {
            let max = self.socket.max_joined().min(MAX_JOINED);
            io.streams.transmit(now, max, &mut io.buffer)
        }) {
            let datagrams = io.buffer.get(..transmit.size).unwrap_or_default();
            sent += datagrams.len();
            if self.is_isolated {
                self.drops.count("isolated");
            } else if !self.socket.send_joined(
                datagrams,
                transmit.segment_size,
                transmit.destination,
                &mut self.drops,
            ) {
                io.unsent = Some(transmit);
                return false;
            }
            if sent >= MAX_PER_TURN {
                io.has_more = true;
                break;
            }
        }
        true
    }
}
