//! The ordered and bulk channels of a member, over streams. The sealed datagrams tell which peers may have connections.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use raft_core::NodeId;
use raft_replica::member::{Cause, Channel, LinkEvent, Packet};
use tracing::{info, warn};

use crate::datagrams::Datagrams;
use crate::drops::Drops;
use crate::io::{Event, Sink, Transmit};
use crate::keys::Keyring;
use crate::peers::Peer;
use crate::rate::RateLimit;
use crate::settings::Settings;
use crate::streams::{Arrived, Outcome, Pass, Remote, StreamKeys, Streams};
use crate::watch::{ROUND, Round, Watch};

/// How many bytes one flush sends. More would delay the timers of the host.
const MAX_PER_FLUSH: usize = 256 << 10;
/// How many datagrams leave with one call.
const MAX_JOINED: usize = 16;
/// The minimum interval between two attempts to connect to a peer.
const CONNECT_INTERVAL: Duration = Duration::from_millis(50);
/// How often in an election timeout the member hears of an unfinished frame.
const PROGRESS_EVENTS: u32 = 4;
/// How many first packets a second are checked against the passes of all peers. In a flood, only likely senders are checked.
const MAX_KNOCKS: u32 = 100;

#[derive(Debug)]
pub(crate) struct Channels {
    cluster: String,
    epoch: Instant,
    streams: Streams,
    /// The channels in which the member waits for room.
    wanted: BTreeSet<(NodeId, Channel)>,
    paces: BTreeMap<NodeId, Pace>,
    knocks: RateLimit,
    next_round: Duration,
    /// The verdicts of the latest round that the member has not taken yet.
    verdicts: BTreeMap<NodeId, Option<Cause>>,
    /// Datagrams to send.
    buffer: Vec<u8>,
    /// The datagrams in `buffer`, if the sink did not take them.
    unsent: Option<quinn_proto::Transmit>,
    /// When the next flush is due.
    deadline: Duration,
}

/// The rate limits of one peer, and the watch over its streams.
#[derive(Debug, Default)]
struct Pace {
    next_attempt: Duration,
    progress: RateLimit,
    watch: Watch,
}

impl Channels {
    pub(crate) fn new(settings: &Settings, seed: [u8; 32]) -> Channels {
        let (me, cluster) = (settings.identity.id(), settings.identity.cluster());
        let keys = StreamKeys::derive(me, cluster, settings.keys.as_ref());
        Channels {
            cluster: cluster.to_owned(),
            epoch: settings.epoch,
            streams: Streams::new(keys, settings.may_fragment, seed),
            wanted: BTreeSet::new(),
            paces: BTreeMap::new(),
            knocks: RateLimit::default(),
            next_round: Duration::ZERO,
            verdicts: BTreeMap::new(),
            buffer: Vec::new(),
            unsent: None,
            deadline: Duration::MAX,
        }
    }

    /// Hands a datagram of QUIC to its connection. Its source is only a hint, and gets no answer.
    pub(crate) fn receive(
        &mut self,
        now: Duration,
        datagram: &[u8],
        source: SocketAddr,
        datagrams: &mut Datagrams,
    ) {
        let (at, mut answer) = (self.epoch + now, Vec::new());
        let passes = || {
            let tries_all = self.knocks.allows(MAX_KNOCKS, Duration::from_secs(1), now);
            passes_of(datagrams, |peer| tries_all || peer.is_likely_at(source))
        };
        match self.streams.receive(at, datagram, passes, &mut answer) {
            Outcome::Taken => {}
            Outcome::Unknown => datagrams.drops.count("stream_unknown"),
            Outcome::Refused => datagrams.drops.count("stream_refused"),
            Outcome::Reset(length) => {
                datagrams.drops.count("stream_unknown");
                answer.truncate(length);
                let sender = datagrams.peers.iter().find(|it| it.is_likely_at(source));
                if let Some(address) = sender.and_then(|peer| peer.address) {
                    datagrams.queue(address, answer);
                }
            }
        }
    }

    pub(crate) fn read(&mut self, now: Duration, datagrams: &mut Datagrams) -> Option<Event> {
        loop {
            let (from, arrived) = self.streams.next(self.epoch + now)?;
            let packet = match arrived {
                Ok(Arrived::Frame(frame)) => Packet::Frame(vec![frame]),
                Ok(Arrived::BulkBegan { header }) => Packet::BulkBegan(header),
                Ok(Arrived::Bulk(bytes)) => Packet::Bulk(bytes),
                Ok(Arrived::BulkEnded { complete }) => Packet::BulkEnded { complete },
                Ok(Arrived::Progress) => {
                    let limit = &mut self.paces.entry(from).or_default().progress;
                    if limit.allows(1, datagrams.interval / PROGRESS_EVENTS, now) {
                        return Some(Event::link(from, LinkEvent::Receiving));
                    }
                    continue;
                }
                Err(_) => {
                    let drops = &mut datagrams.drops;
                    drops.warn(now, "stream_malformed", Some(from), None, None);
                    continue;
                }
            };
            return Some(Event::packet(from, packet));
        }
    }

    pub(crate) fn is_readable(&self) -> bool {
        self.streams.is_readable()
    }

    /// Without a connection the packet is lost, as [`LinkEvent::Broken`] tells.
    pub(crate) fn send(&mut self, to: NodeId, packet: Packet) {
        let Some((outbox, connection)) = self.streams.outbox_mut(to) else {
            return;
        };
        match packet {
            Packet::Frame(parts) => outbox.write(&parts),
            Packet::BulkBegan(header) => outbox.begin_bulk(connection, header),
            Packet::Bulk(bytes) => outbox.write_bulk(bytes),
            // Also an incomplete one: a reset could overtake the header, and the receiver would wait. It checks the bytes.
            Packet::BulkEnded { .. } => outbox.end_bulk(),
            Packet::Message(_) | Packet::Datagram(_) | Packet::Hello(_) => {}
        }
    }

    pub(crate) fn want(&mut self, peer: NodeId, channel: Channel) {
        self.wanted.insert((peer, channel));
    }

    /// Ends the channels to a peer, with all that waits in them.
    pub(crate) fn reset(&mut self, now: Duration, peer: NodeId) {
        self.wanted.retain(|(id, _)| *id != peer);
        self.streams.reset(self.epoch + now, peer);
    }

    /// All connections begin again, unless the keys are the same.
    pub(crate) fn replace_keys(
        &mut self,
        now: Duration,
        keys: &Keyring,
        datagrams: &mut Datagrams,
    ) {
        let keys = StreamKeys::derive(datagrams.id, &self.cluster, Some(keys));
        let seed = datagrams.transport.draw_seed();
        self.streams.replace_keys(self.epoch + now, keys, seed);
    }

    pub(crate) fn next_event(&mut self) -> Option<Event> {
        if let Some(peer) = self.streams.take_lost() {
            return Some(Event::link(peer, LinkEvent::Broken));
        }
        if let Some((peer, cause)) = self.verdicts.pop_first() {
            return Some(Event::link(peer, LinkEvent::Blocked(cause)));
        }
        let (peer, channel, room) = self.wanted.iter().find_map(|&(peer, channel)| {
            let outbox = self.streams.outbox(peer)?;
            let room = match channel {
                Channel::Bulk => outbox.bulk_room(),
                Channel::Ordered | Channel::Datagram => outbox.room(),
            };
            (room > 0).then_some((peer, channel, room))
        })?;
        self.wanted.remove(&(peer, channel));
        Some(Event::link(peer, LinkEvent::Room(channel, room)))
    }

    /// Serves the timers, connects and sends. Sealed datagrams leave first. False if the sink is full.
    pub(crate) fn flush(
        &mut self,
        now: Duration,
        datagrams: &mut Datagrams,
        sink: &mut dyn Sink,
    ) -> bool {
        // Rounds follow the maintenance, so they wake no idle host.
        if self.next_round <= datagrams.next_maintenance {
            self.next_round = datagrams.next_maintenance + ROUND;
            self.watch(now, datagrams);
        }
        let (has_room, at) = (datagrams.flush(sink), self.epoch + now);
        self.deadline = Duration::MAX;
        self.streams.expire(at);
        self.streams
            .end_former(at, |link| remote(datagrams, link.id) == Some(*link));
        self.connect(now, datagrams);
        let has_room = has_room && self.transmit(now, sink, &mut datagrams.drops);
        if let Some(timer) = self.streams.deadline() {
            self.deadline = self
                .deadline
                .min(timer.saturating_duration_since(self.epoch));
        }
        has_room
    }

    pub(crate) fn deadline(&self) -> Duration {
        self.deadline
    }

    fn watch(&mut self, now: Duration, datagrams: &mut Datagrams) {
        let (node, quiet) = (datagrams.id.0, datagrams.quiet());
        for (&id, Pace { watch, .. }) in &mut self.paces {
            let (before, Some(peer)) = (watch.cause(), datagrams.peers.get_mut(id)) else {
                continue;
            };
            let round = Round {
                is_wanted: self.wanted.iter().any(|(peer, _)| *peer == id),
                received: self.streams.received(id),
                answered: std::mem::take(&mut peer.answered),
            };
            let is_heard = peer.is_heard_within(quiet, now);
            if is_heard {
                for is_long in watch.round(&round) {
                    datagrams.send_probe(id, *is_long, false);
                }
            } else {
                *watch = Watch::default();
            }
            match watch.cause() {
                None if before.is_none() => continue,
                None if is_heard => info!(event = "stream_works", node, peer = id.0),
                Some(cause) if before != Some(cause) => {
                    warn!(event = "stream_blocked", node, peer = id.0, %cause, remedy = cause.remedy());
                }
                _ => {}
            }
            self.verdicts.insert(id, watch.cause());
        }
    }

    fn connect(&mut self, now: Duration, datagrams: &Datagrams) {
        let is_peer = |id: &NodeId| datagrams.peers.get(*id).is_some();
        self.wanted.retain(|(id, _)| is_peer(id));
        self.paces.retain(|id, _| is_peer(id));
        for &(server, _) in &self.wanted {
            let pass = Pass {
                client: datagrams.id,
                server,
                run: datagrams.transport.run(),
                challenge: datagrams.transport.freshness().challenges(server).1,
            };
            self.streams
                .give_up_outdated(self.epoch + now, server, &pass);
            if !self.streams.has_link_to(server)
                && datagrams.sends_to(now, server)
                && let Some(to) = remote(datagrams, server)
            {
                let due = &mut self.paces.entry(server).or_default().next_attempt;
                if now < *due {
                    self.deadline = self.deadline.min(*due);
                } else {
                    *due = now + CONNECT_INTERVAL;
                    self.streams.connect(self.epoch + now, to, &pass);
                }
            }
        }
    }

    fn transmit(&mut self, now: Duration, sink: &mut dyn Sink, drops: &mut Drops) -> bool {
        let (at, mut sent) = (self.epoch + now, 0);
        while let Some(next) = self.unsent.take().or_else(|| {
            let max = sink.max_joined().clamp(1, MAX_JOINED);
            self.streams.transmit(at, max, &mut self.buffer)
        }) {
            let (to, length) = (next.destination, next.segment_size);
            let bytes = self.buffer.get(..next.size).unwrap_or_default();
            if !sink.send(Transmit { to, bytes, length }, drops) {
                self.unsent = Some(next);
                return false;
            }
            sent += bytes.len();
            if sent >= MAX_PER_FLUSH {
                self.deadline = now;
                break;
            }
        }
        true
    }
}

/// The other end of a connection to a peer, once the peer was heard.
fn remote(datagrams: &Datagrams, id: NodeId) -> Option<Remote> {
    let peer = datagrams.peers.get(id)?;
    Some(Remote {
        id,
        run: datagrams.transport.freshness().run(id)?,
        address: peer.address?,
        contact: peer.contact,
    })
}

/// The passes that open a connection for some of the peers.
fn passes_of(datagrams: &Datagrams, which: impl Fn(&&Peer) -> bool) -> Vec<(Remote, Pass)> {
    let mut passes = Vec::new();
    for peer in datagrams.peers.iter().filter(which) {
        for (run, challenge) in datagrams.transport.freshness().valid(peer.id) {
            let pass = Pass {
                client: peer.id,
                server: datagrams.id,
                run,
                challenge,
            };
            passes.extend(remote(datagrams, peer.id).map(|remote| (remote, pass)));
        }
    }
    passes
}
