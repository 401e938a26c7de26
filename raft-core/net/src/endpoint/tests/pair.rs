//! Two endpoints and their network, in simulated time.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_core::{Config, Membership, NodeId, Options};
use raft_replica::files::Identity;
use raft_replica::member::{Channel, Input, LinkEvent, LinkOrder, Packet};
use rand_core::TryRng;

use crate::{Endpoint, Event, Keyring, Lookup, Settings};

pub(super) const A: NodeId = NodeId(1);
pub(super) const B: NodeId = NodeId(2);
/// The election timeout.
pub(super) const T: Duration = Duration::from_millis(200);
const STEP: Duration = Duration::from_millis(2);

pub(super) fn address(id: NodeId) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, id.0 as u8], 7400))
}

pub(super) fn keyring(ids: &[u8]) -> Keyring {
    let line = |id| format!("{id}:{}\n", format!("{id:02x}").repeat(32));
    Keyring::parse(&ids.iter().map(line).collect::<String>()).expect("keys")
}

#[allow(clippy::disallowed_methods, reason = "any instant serves as the epoch")]
pub(super) fn settings(me: NodeId, peers: &[NodeId]) -> Settings {
    let identity = Identity::new("test", me, Membership::new(&[A, B]).expect("two members"));
    let config = Config::new(me, Options::default()).expect("a configuration");
    Settings {
        election_timeout: T,
        lease: T * 4 / 5,
        peers: peers.iter().map(|id| (*id, address(*id).into())).collect(),
        keys: Some(keyring(&[1])),
        ..Settings::new(identity, &config, address(me), Instant::now())
    }
}

pub(super) struct Counter(pub(super) u64);

impl TryRng for Counter {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        self.try_next_u64().map(|number| number as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        self.0 += 1;
        Ok(self.0)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        rand_core::utils::fill_bytes_via_next_word(bytes, || self.try_next_u64())
    }
}

type Filter = Box<dyn FnMut(&[u8], SocketAddr) -> bool>;

pub(super) struct Node {
    pub(super) endpoint: Endpoint,
    pub(super) reads: bool,
    /// The addresses at which the node is reachable.
    pub(super) at: Vec<SocketAddr>,
    /// The source address of its datagrams, for each address family.
    pub(super) sources: Vec<SocketAddr>,
    /// Whether a datagram from this source reaches it.
    pub(super) admits: Filter,
    /// The result of its lookups. With `None`, they hang.
    pub(super) names: Option<Vec<SocketAddr>>,
    pub(super) packets: Vec<Packet>,
    pub(super) events: Vec<LinkEvent>,
    pub(super) lookups: Vec<Lookup>,
    pub(super) sent: Vec<(SocketAddr, Vec<u8>)>,
}

pub(super) fn is_quic(datagram: &[u8]) -> bool {
    crate::Transport::is_quic(datagram)
}

impl Node {
    pub(super) fn start(now: Duration, settings: &Settings) -> Node {
        let seed = now.as_nanos() as u64 + (settings.identity.id().0 << 16);
        Node {
            endpoint: Endpoint::new(now, settings, Box::new(Counter(seed))),
            reads: true,
            at: vec![settings.listen],
            sources: vec![settings.listen],
            admits: Box::new(|_, _| true),
            names: None,
            packets: Vec::new(),
            events: Vec::new(),
            lookups: Vec::new(),
            sent: Vec::new(),
        }
    }

    pub(super) fn move_to(&mut self, addresses: &[SocketAddr]) {
        self.at = addresses.to_vec();
        self.sources = addresses.to_vec();
    }

    pub(super) fn receive(&mut self, now: Duration, datagram: &[u8], source: SocketAddr) {
        if let Some(event) = self.endpoint.receive(now, datagram, source) {
            self.record(event);
        }
    }

    pub(super) fn record(&mut self, event: Event) {
        match event {
            Event::Input(Input::Packet { packet, .. }) => self.packets.push(packet),
            Event::Input(Input::Link { event, .. }) => self.events.push(event),
            Event::Resolve(lookup) => self.lookups.push(lookup),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn turn(&mut self, now: Duration, other: &mut Node, is_cut: bool) {
        while self.reads
            && let Some(event) = self.endpoint.read(now)
        {
            self.record(event);
        }
        let before = self.sent.len();
        assert!(self.endpoint.flush(now, &mut self.sent));
        while let Some(event) = self.endpoint.next_event() {
            if let (Event::Resolve(lookup), Some(names)) = (&event, &self.names) {
                self.endpoint
                    .resolved(now, lookup.clone(), Ok(names.clone()));
            }
            self.record(event);
        }
        for (to, datagram) in &self.sent[before..] {
            let is_v4 = |address: &SocketAddr| address.ip().to_canonical().is_ipv4();
            if let Some(&source) = self
                .sources
                .iter()
                .find(|address| is_v4(address) == is_v4(to))
                && !is_cut
                && other.at.contains(to)
                && (other.admits)(datagram, source)
            {
                other.receive(now, datagram, source);
            }
        }
    }

    pub(super) fn frames(&self) -> Vec<&[u8]> {
        let frames = self.packets.iter().filter_map(|packet| match packet {
            Packet::Frame(parts) => Some(&parts[0][..]),
            _ => None,
        });
        frames.collect()
    }

    pub(super) fn count(&self, event: &LinkEvent) -> usize {
        self.events.iter().filter(|seen| *seen == event).count()
    }

    pub(super) fn dropped(&self, reason: &str) -> u64 {
        self.endpoint.drops().counts().remove(reason).unwrap_or(0)
    }
}

/// `a` writes to `b`.
pub(super) struct Pair {
    pub(super) now: Duration,
    pub(super) step: Duration,
    pub(super) a: Node,
    pub(super) b: Node,
    pub(super) is_cut: bool,
}

impl Pair {
    pub(super) fn new(a: &Settings, b: &Settings) -> Pair {
        let now = Duration::ZERO;
        Pair {
            now,
            step: STEP,
            a: Node::start(now, a),
            b: Node::start(now, b),
            is_cut: false,
        }
    }

    pub(super) fn connected() -> Pair {
        let mut pair = Pair::new(&settings(A, &[B]), &settings(B, &[A]));
        assert_ne!(pair.request_credit(Channel::Ordered), 0);
        pair
    }

    pub(super) fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.a.turn(self.now, &mut self.b, self.is_cut);
            self.b.turn(self.now, &mut self.a, self.is_cut);
            self.now += self.step;
        }
    }

    /// Requests send credit and waits for it. Returns 0 if none is granted within three election
    /// timeouts.
    pub(super) fn request_credit(&mut self, channel: Channel) -> usize {
        self.a
            .endpoint
            .obey(self.now, LinkOrder::Connect(B, channel));
        let end = self.now + T * 3;
        while self.now < end {
            self.pass(STEP);
            if let Some(&LinkEvent::Room(granted, credit)) = self.a.events.last() {
                self.a.events.pop();
                assert_eq!(granted, channel);
                return credit;
            }
        }
        0
    }

    pub(super) fn send(&mut self, packet: Packet) {
        self.a.endpoint.send(self.now, B, packet);
    }

    pub(super) fn write(&mut self, frame: &[u8]) {
        self.send(Packet::Frame(vec![Bytes::copy_from_slice(frame)]));
    }

    #[track_caller]
    pub(super) fn assert_carries(&mut self, frame: &[u8]) {
        assert_ne!(self.request_credit(Channel::Ordered), 0);
        self.write(frame);
        self.pass(T);
        assert_eq!(self.b.frames().last(), Some(&frame));
    }
}
