//! Two endpoints with TCP, and the strangers and proxies around them.

use std::assert_matches;
use std::collections::BTreeMap;
use std::mem::take;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use raft_core::NodeId;
use raft_replica::member::{Channel, LinkOrder, Packet};

use super::HEARTBEAT;
use super::pair::{A, B, Node, T, address, keyring, settings};
use crate::{Carrier, Connection, Drops, Settings, Sink, Transmit};

const STEP: Duration = Duration::from_millis(2);
const PROXY: ([u8; 4], u16) = ([10, 0, 0, 99], 50_000);
/// The time for the greetings, which is its minimum here.
const GREETING_TIME: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Sockets {
    datagrams: Vec<(SocketAddr, Vec<u8>)>,
    open: BTreeMap<Connection, Stream>,
    opened: usize,
    segments: Vec<Option<u16>>,
}

#[derive(Default)]
struct Stream {
    /// `None` if it was accepted.
    to: Option<SocketAddr>,
    other_end: Option<Connection>,
    written: Vec<u8>,
    delivered: usize,
    is_stalled: bool,
}

impl Sink for Sockets {
    fn send(&mut self, transmit: Transmit<'_>, drops: &mut Drops) -> bool {
        self.datagrams.send(transmit, drops)
    }

    fn connect(&mut self, connection: Connection, to: SocketAddr, max_segment: Option<u16>) {
        self.segments.push(max_segment);
        self.opened += 1;
        self.open.entry(connection).or_default().to = Some(to);
    }

    fn write(&mut self, connection: Connection, bytes: &[u8]) -> usize {
        let stream = self.open.get_mut(&connection).expect("an open connection");
        let taken = if stream.is_stalled { &[] } else { bytes };
        stream.written.extend(taken);
        taken.len()
    }

    fn close(&mut self, connection: Connection) {
        self.open.remove(&connection);
    }
}

struct Host {
    node: Node,
    sockets: Sockets,
    has_tcp: bool,
}

impl Host {
    fn new(settings: &Settings) -> Host {
        Host {
            node: Node::start(Duration::ZERO, settings),
            sockets: Sockets::default(),
            has_tcp: settings.tcp,
        }
    }

    fn accept(&mut self, now: Duration) -> Connection {
        let id = self.node.endpoint.accepted(now, PROXY.into());
        self.sockets.open.insert(id, Stream::default());
        id
    }

    fn receive(&mut self, now: Duration, id: Connection, mut bytes: &[u8]) {
        while let Some(event) = self.node.endpoint.receive_on(now, id, &mut bytes) {
            self.node.record(event);
        }
        assert_eq!(bytes, []);
    }

    /// A host without TCP stands behind a proxy that accepts connections and never responds.
    fn turn(&mut self, now: Duration, other: &mut Host, passes_udp: bool) {
        while let Some(event) = self.node.endpoint.read(now) {
            self.node.record(event);
        }
        self.node.endpoint.flush(now, &mut self.sockets);
        while let Some(event) = self.node.endpoint.next_event() {
            self.node.record(event);
        }
        for (to, datagram) in take(&mut self.sockets.datagrams) {
            if passes_udp && other.node.at.contains(&to) {
                other.node.receive(now, &datagram, self.node.sources[0]);
            }
        }
        for (id, stream) in &mut self.sockets.open {
            let arrives = other.has_tcp
                && stream
                    .to
                    .is_some_and(|address| other.node.at.contains(&address));
            if arrives && stream.other_end.is_none() {
                let accepted = *stream.other_end.insert(other.accept(now));
                other.sockets.open.entry(accepted).or_default().other_end = Some(*id);
            }
            if let Some(to) = stream.other_end {
                other.receive(now, to, &stream.written[stream.delivered..]);
                stream.delivered = stream.written.len();
            }
        }
    }

    fn carrier(&self) -> Carrier {
        self.node.endpoint.peers().next().expect("a peer").carrier
    }

    fn streams(&mut self, is_opened: bool) -> impl Iterator<Item = &mut Stream> {
        let all = self.sockets.open.values_mut();
        all.filter(move |stream| stream.to.is_some() == is_opened)
    }
}

struct Net {
    now: Duration,
    a: Host,
    b: Host,
    passes_udp: bool,
}

fn with_tcp(me: NodeId, peer: NodeId) -> Settings {
    let settings = settings(me, &[peer]);
    Settings {
        tcp: true,
        ..settings
    }
}

impl Net {
    fn new(b: &Settings, passes_udp: bool) -> Net {
        let mut net = Net {
            now: Duration::ZERO,
            a: Host::new(&with_tcp(A, B)),
            b: Host::new(b),
            passes_udp,
        };
        net.pass(2 * T);
        net
    }

    fn over_tcp() -> Net {
        Net::new(&with_tcp(B, A), false)
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.a.turn(self.now, &mut self.b, self.passes_udp);
            self.b.turn(self.now, &mut self.a, self.passes_udp);
            self.now += STEP;
        }
    }

    fn carries_heartbeat(&mut self) -> bool {
        self.b.node.packets.clear();
        self.a.node.endpoint.send(self.now, B, HEARTBEAT);
        self.pass(STEP);
        self.b.node.packets.contains(&HEARTBEAT)
    }

    fn carries_frame(&mut self) -> bool {
        let frame = Bytes::from(vec![7; 100_000]);
        let order = LinkOrder::Connect(B, Channel::Ordered);
        self.a.node.endpoint.obey(self.now, order);
        self.pass(T / 2);
        self.b.node.packets.clear();
        let packet = Packet::Frame(vec![frame.clone()]);
        self.a.node.endpoint.send(self.now, B, packet);
        self.pass(T / 2);
        self.b.node.frames() == [&frame]
    }
}

/// The lengths of the records in a stream.
fn lengths(mut bytes: &[u8]) -> Vec<usize> {
    let next = || {
        let length = usize::from(u16::from_le_bytes(*bytes.first_chunk()?));
        bytes = &bytes[2 + length..];
        Some(length)
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn everything_passes_without_udp_and_accepted_connections_carry_only_signs_of_life() {
    let mut net = Net::over_tcp();
    assert!(net.carries_heartbeat() && net.carries_frame());
    net.pass(30 * T);
    for host in [&mut net.a, &mut net.b] {
        assert_eq!((host.carrier(), host.sockets.opened), (Carrier::Tcp, 2));
        for stream in host.streams(false) {
            let lengths = lengths(&stream.written);
            assert!(lengths.len() > 30 && lengths[1..].iter().all(|length| *length == 0));
        }
    }
}

#[test]
fn a_proxy_that_accepts_for_a_node_without_tcp_does_no_harm() {
    let mut net = Net::new(&settings(B, &[A]), true);
    for _ in 0..30 {
        assert!(net.carries_heartbeat() && net.carries_frame());
        assert_eq!(net.a.carrier(), Carrier::Udp);
    }
    assert!(net.a.sockets.opened > 2 && net.a.sockets.open.len() <= 2);
    assert_eq!(net.b.sockets.opened, 0);
}

#[test]
fn another_key_or_node_at_the_address_does_not_greet() {
    let other_key = Settings {
        keys: Some(keyring(&[2])),
        ..with_tcp(B, A)
    };
    let other_node = Settings {
        listen: address(B),
        ..with_tcp(NodeId(3), A)
    };
    for (settings, reason) in [(other_key, "unknown_key"), (other_node, "other_node")] {
        let net = Net::new(&settings, false);
        assert_eq!(net.a.carrier(), Carrier::Udp);
        assert_ne!(net.b.node.dropped(reason), 0);
    }
}

#[test]
fn a_recorded_connection_is_fresh_for_neither_end() {
    let mut net = Net::over_tcp();
    assert!(net.carries_heartbeat());
    let [forth, back] = [(&mut net.a, true), (&mut net.b, false)]
        .map(|(host, is_opened)| host.streams(is_opened).next().unwrap().written.clone());

    net.b.node.packets.clear();
    let replay = net.b.accept(net.now);
    net.b.receive(net.now, replay, &forth);
    net.pass(STEP);
    assert!(net.b.node.packets.is_empty() && !net.b.sockets.open.contains_key(&replay));

    net.b.has_tcp = false;
    for id in take(&mut net.a.sockets.open).into_keys() {
        net.a.node.endpoint.closed(id);
    }
    net.pass(STEP);
    let id = *net.a.sockets.open.keys().next().unwrap();
    net.a.receive(net.now, id, &back);
    net.pass(STEP);
    assert_eq!(net.a.carrier(), Carrier::Udp);
}

#[test]
fn heartbeats_pass_a_stalled_stream_and_silent_connections_are_replaced() {
    let mut net = Net::over_tcp();
    net.a.streams(true).last().unwrap().is_stalled = true;
    assert!(!net.carries_frame() && net.carries_heartbeat());
    net.pass(3 * T);
    // Large packets may have been the cause.
    assert_eq!(net.a.sockets.segments, [Some(1_220), None, Some(1_220)]);

    // Only the way back is dead.
    net.b
        .streams(false)
        .for_each(|stream| stream.is_stalled = true);
    net.pass(3 * T + T / 4);
    assert_eq!(net.a.sockets.opened, 5);
    assert!(net.carries_heartbeat());
    net.pass(5 * T);
    assert_eq!(net.b.streams(false).count(), 2);
}

#[test]
fn a_partition_does_not_make_the_segments_small() {
    let mut net = Net::over_tcp();
    net.a
        .streams(true)
        .for_each(|stream| stream.is_stalled = true);
    net.pass(4 * T);
    assert_eq!(
        net.a.sockets.segments,
        [Some(1_220), None, Some(1_220), None]
    );
}

#[test]
fn heartbeats_that_have_waited_for_a_timeout_are_dropped() {
    let mut net = Net::over_tcp();
    // The challenges are renewed at even timeouts, and the heartbeats must stay fresh.
    net.pass(T + T / 4);
    net.a
        .streams(true)
        .for_each(|stream| stream.is_stalled = true);
    assert!((0..50).all(|_| !net.carries_heartbeat()));
    net.pass(T);
    net.a
        .streams(true)
        .for_each(|stream| stream.is_stalled = false);
    net.pass(STEP);
    // The first one was offered to the socket.
    assert_eq!(net.b.node.packets, [HEARTBEAT]);
}

#[test]
fn strangers_are_limited_in_number_and_time_and_displace_no_member() {
    let mut net = Net::over_tcp();
    let flood = |net: &mut Net| {
        let strangers: Vec<_> = (0..200).map(|_| net.b.accept(net.now)).collect();
        net.pass(STEP);
        strangers
    };
    let strangers = flood(&mut net);
    let is_open = |connection: &&Connection| net.b.sockets.open.contains_key(connection);
    assert!(strangers.iter().filter(is_open).eq(&strangers[200 - 64..]));
    assert!(net.carries_heartbeat());

    for id in take(&mut net.a.sockets.open).into_keys() {
        net.a.node.endpoint.closed(id);
    }
    (0..3).for_each(|_| _ = flood(&mut net));
    assert!(net.carries_heartbeat());

    // A byte now and then does not extend the time.
    let slow = net.b.accept(net.now);
    net.b.receive(net.now, slow, &[200, 0]);
    for _ in 0..11 {
        net.b.receive(net.now, slow, &[0]);
        net.pass(GREETING_TIME / 10);
    }
    assert_eq!(net.b.streams(false).count(), 2);
}

#[test]
fn a_host_that_is_not_at_the_configured_address_is_never_heard() {
    let mut net = Net::new(&settings(B, &[A]), false);
    net.b = Host::new(&with_tcp(B, A));
    net.b.node.move_to(&[address(NodeId(9))]);
    net.pass(40 * T);
    assert_eq!(net.b.carrier(), Carrier::Tcp);
    assert_ne!(net.a.node.dropped("stale"), 0);
    for host in [&net.a, &net.b] {
        assert!(
            host.node
                .endpoint
                .peers()
                .all(|peer| peer.last_received.is_none())
        );
    }
}

#[test]
fn attempts_to_reconnect_are_frequent_only_at_first() {
    let mut net = Net::over_tcp();
    net.b.has_tcp = false;
    let mut attempts_within = |time| {
        let before = net.a.sockets.opened;
        let end = net.now + time;
        while net.now < end {
            for id in take(&mut net.a.sockets.open).into_keys() {
                net.a.node.endpoint.closed(id);
            }
            net.pass(STEP);
        }
        (net.a.sockets.opened - before) / 2
    };
    let attempts = [T / 5, 10 * T, 10 * T].map(&mut attempts_within);
    assert_matches!(attempts, [4..=6, 10..=20, 9..=11], "{attempts:?}");
}
