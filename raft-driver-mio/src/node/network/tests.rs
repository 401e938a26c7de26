//! Streams over real sockets.

mod speed;

use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant as StdInstant};

use bytes::Bytes;
use mio::net::UdpSocket;
use mio::{Interest, Poll, Waker};
use raft_core::{Config, Heartbeat, Membership, Message, NodeId, Options, Round, Term};

use super::{Network, QUIET_INTERVALS, Received};
use crate::node::{SOCKET, WAKER};
use crate::transport::resolve::Resolver;
use crate::transport::{Keyring, TimingDigest, Transport};
use raft_replica::files::Identity;

/// The longest wait before a test fails. No machine that works takes so long.
const PATIENCE: Duration = Duration::from_secs(120);

/// One node of two. The other one is its only peer.
struct Node {
    network: Network,
    received: Vec<Received>,
    poll: Poll,
    /// Holds the port for the next run.
    socket: std::net::UdpSocket,
}

impl Node {
    fn start(
        me: NodeId,
        socket: std::net::UdpSocket,
        peer: (NodeId, SocketAddr),
        keys: Option<&Keyring>,
    ) -> Node {
        let members = Membership::new(&[me, peer.0]).expect("two members");
        let config = Config::new(me, Options::default()).expect("a configuration");
        let timing = TimingDigest::new(&config, Duration::ZERO);
        let random = |buffer: &mut [u8]| getrandom::fill(buffer).expect("randomness");
        let identity = Identity::new("test", me, members);
        let transport = Transport::new(&identity, timing, keys.cloned(), random);
        let poll = Poll::new().expect("epoll");
        let waker = Arc::new(Waker::new(poll.registry(), WAKER).expect("a waker"));
        socket.set_nonblocking(true).expect("a socket");
        let mut udp = UdpSocket::from_std(socket.try_clone().expect("a socket"));
        let registry = poll.registry();
        registry
            .register(&mut udp, SOCKET, Interest::READABLE)
            .expect("epoll");
        let network = Network::new(
            me,
            socket.local_addr().expect("an address"),
            udp,
            transport,
            Resolver::new(waker),
            &[(peer.0, peer.1.into())],
            // So long that no pause of a busy machine counts as an interruption of the network.
            PATIENCE,
        );
        Node {
            network,
            received: Vec::new(),
            poll,
            socket,
        }
    }

    /// One turn of the loop.
    fn turn(&mut self) {
        if self.network.next_maintenance() <= crate::clock::Instant::now() {
            self.network.maintain();
        }
        while let Some(received) = self.network.receive() {
            self.received.push(received);
        }
        self.network.flush(self.poll.registry());
    }

    fn frames(&self) -> Vec<&[u8]> {
        let frames = self.received.iter().filter_map(|received| match received {
            Received::Frame { frame, .. } => Some(&frame[..]),
            _ => None,
        });
        frames.collect()
    }

    fn dropped(&self, reason: &str) -> u64 {
        self.network
            .drops
            .counts()
            .get(reason)
            .copied()
            .unwrap_or(0)
    }
}

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

fn bind() -> (std::net::UdpSocket, SocketAddr) {
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").expect("a socket");
    let address = socket.local_addr().expect("an address");
    (socket, address)
}

fn pair(keys: Option<&Keyring>) -> [Node; 2] {
    let ((one, one_at), (two, two_at)) = (bind(), bind());
    [
        Node::start(A, one, (B, two_at), keys),
        Node::start(B, two, (A, one_at), keys),
    ]
}

fn connected(keys: Option<&Keyring>) -> [Node; 2] {
    let mut nodes = pair(keys);
    run_until("connected", &mut nodes, |[a, _]| a.network.room(B) > 0);
    nodes
}

/// Runs both nodes until `condition` holds.
fn run_until(what: &str, nodes: &mut [Node; 2], mut condition: impl FnMut(&mut [Node; 2]) -> bool) {
    let deadline = StdInstant::now() + PATIENCE;
    while !condition(nodes) {
        assert!(StdInstant::now() < deadline, "never: {what}");
        for node in nodes.iter_mut() {
            // Instead of epoll.
            node.network.socket_is_ready();
            node.turn();
        }
    }
}

/// Writes a frame until one arrives: frames are lost with their connection.
fn write_until_it_arrives(nodes: &mut [Node; 2], frame: &'static [u8]) {
    run_until("a frame", nodes, |[a, b]| {
        if a.network.room(B) > 0 {
            a.network.write(B, &[Bytes::from_static(frame)]);
        }
        b.frames().contains(&frame)
    });
}

/// Also if the system or a network card can join no datagrams.
#[test]
fn frames_arrive_whole_and_in_order() {
    for joins in [true, false] {
        let mut nodes = pair(None);
        for node in nodes.iter_mut().filter(|_| !joins) {
            node.network.socket.joined = None;
        }
        let frames: Vec<Vec<u8>> = [0, 1, 1000, 3_000_000, 5]
            .iter()
            .enumerate()
            .map(|(index, length)| vec![index as u8; *length])
            .collect();
        for frame in &frames {
            run_until("room", &mut nodes, |[a, _]| a.network.room(B) > 0);
            let (head, tail) = frame.split_at(frame.len() / 3);
            let parts = [head, tail].map(Bytes::copy_from_slice);
            nodes[0].network.write(B, &parts);
        }
        run_until("all frames", &mut nodes, |[_, b]| {
            b.received.len() == frames.len()
        });
        assert!(nodes[1].frames() == frames);
    }
}

#[test]
fn a_bulk_transfer_begins_and_ends_beside_frames() {
    let mut nodes = connected(None);
    assert_eq!(nodes[0].network.bulk_room(B), None);
    nodes[0]
        .network
        .begin_bulk(B, Bytes::from_static(b"header"));
    let mut left = 5_000_000;
    run_until("all written", &mut nodes, |[a, _]| {
        let room = a.network.bulk_room(B).expect("a transfer").min(left);
        a.network.write_bulk(B, vec![7; room].into());
        left -= room;
        left == 0
    });
    nodes[0].network.write(B, &[Bytes::from_static(b"frame")]);
    nodes[0].network.end_bulk(B);
    let is_end = |received: &Received| matches!(received, Received::BulkEnded { .. });
    run_until("the end", &mut nodes, |[_, b]| {
        // A lost packet can make the frame the last to arrive.
        b.received.iter().any(is_end) && !b.frames().is_empty()
    });
    let (mut bytes, mut frames) = (0, 0);
    for received in &nodes[1].received {
        match received {
            Received::BulkBegan { header, .. } => assert_eq!(&header[..], b"header"),
            Received::Bulk { bytes: piece, .. } => bytes += piece.len(),
            Received::BulkEnded { complete, .. } => assert!(complete),
            Received::Frame { .. } => frames += 1,
            _ => panic!("something else"),
        }
    }
    assert_eq!((bytes, frames), (5_000_000, 1));
}

/// A follower whose disk is slow must not collect entries in memory, and must still answer heartbeats.
#[test]
fn frames_wait_for_a_node_that_does_not_take_them_and_datagrams_do_not() {
    let mut nodes = connected(None);
    nodes[1].network.set_hungry(false);
    let frame = Bytes::from(vec![7; 100_000]);
    let (mut written, mut idle) = (0, 0);
    run_until("a full window", &mut nodes, |[a, _]| {
        while a.network.room(B) > 0 {
            a.network.write(B, std::slice::from_ref(&frame));
            (written, idle) = (written + 1, 0);
        }
        idle += 1;
        idle > 1000
    });
    assert!(written < 50, "{written}");
    assert!(nodes[1].frames().is_empty());
    nodes[0].network.send(B, Some(&HEARTBEAT));
    let is_message = |received: &Received| matches!(received, Received::Message { .. });
    run_until("a heartbeat", &mut nodes, |[_, b]| {
        b.received.iter().any(is_message)
    });
    nodes[1].network.set_hungry(true);
    run_until("all frames", &mut nodes, |[_, b]| {
        b.frames().len() == written
    });
}

const HEARTBEAT: Message = Message::Heartbeat(Heartbeat {
    term: Term(1),
    round: Round(1),
    lease: Duration::ZERO,
});

#[test]
fn a_peer_that_restarts_is_written_to_again() {
    let mut nodes = connected(None);
    write_until_it_arrives(&mut nodes, b"before");
    let address = nodes[0].socket.local_addr().expect("an address");
    let socket = nodes[1].socket.try_clone().expect("a socket");
    nodes[1] = Node::start(B, socket, (A, address), None);
    write_until_it_arrives(&mut nodes, b"after");
}

/// An old connection probes the network less and less often, so entries would wait as long again as the silence lasted.
#[test]
fn a_peer_that_was_silent_gets_a_new_connection() {
    let mut nodes = connected(None);
    nodes[0].network.interval = Duration::from_millis(1);
    std::thread::sleep(nodes[0].network.interval * QUIET_INTERVALS);
    nodes[1].network.send(A, None);
    run_until("a new contact", &mut nodes, |[a, _]| {
        a.network.peers.get(B).expect("a peer").contact > 0
    });
    nodes[0].network.interval = PATIENCE;
    assert_eq!(nodes[0].network.room(B), 0);
    write_until_it_arrives(&mut nodes, b"after");
}

#[test]
fn keys_change_while_frames_flow() {
    let ring = |keys: &[u8]| {
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        for key in keys {
            writeln!(file, "{key}:{}", format!("{key:02x}").repeat(32)).expect("written");
        }
        Keyring::read(file.path()).expect("keys")
    };
    let mut nodes = connected(Some(&ring(&[1])));
    write_until_it_arrives(&mut nodes, b"old key");
    // Each node takes each step of a rotation at another time.
    for (node, keys, frame) in [
        (0, &[1, 2][..], b"1"),
        (1, &[1, 2], b"2"),
        (0, &[2, 1], b"3"),
        (1, &[2, 1], b"4"),
        (0, &[2], b"5"),
        (1, &[2], b"6"),
    ] {
        nodes[node].network.replace_keys(ring(keys));
        // A removed key must not live on in a connection.
        assert_eq!(nodes[node].network.room(B), 0);
        write_until_it_arrives(&mut nodes, frame);
        // The same file, read again.
        nodes[node].network.replace_keys(ring(keys));
        assert_ne!(nodes[0].network.room(B), 0);
    }
}

#[test]
fn a_peer_that_is_removed_loses_its_connection_and_can_come_back() {
    let mut nodes = connected(None);
    let address = nodes[1].socket.local_addr().expect("an address");
    nodes[0].network.set_peers(&[], |_| false);
    nodes[0].turn();
    assert_eq!(nodes[0].network.room(B), 0);
    nodes[0]
        .network
        .set_peers(&[(B, address.into())], |_| false);
    write_until_it_arrives(&mut nodes, b"back");
}

/// Otherwise entries would never arrive, and only heartbeats would, without a word about the reason.
#[test]
fn streams_from_another_address_than_the_configured_one_are_refused_and_reported() {
    let ((one, _), (two, two_at), (forwarder, elsewhere)) = (bind(), bind(), bind());
    let mut nodes = [
        Node::start(A, one, (B, two_at), None),
        Node::start(B, two, (A, elsewhere), None),
    ];
    forwarder.set_nonblocking(true).expect("a mode");
    let mut buffer = [0; 2000];
    run_until("a report", &mut nodes, |[a, b]| {
        // The network behind that address forwards to A, but A sends past it.
        while let Ok(length) = forwarder.recv(&mut buffer) {
            let a = a.socket.local_addr().expect("an address");
            forwarder.send_to(&buffer[..length], a).expect("sent");
        }
        assert_eq!(a.network.room(B), 0);
        b.dropped("stream_elsewhere") > 0
    });
}

/// A new node may have the address of a dead one, and not know all that still send there. They run the same version.
#[test]
fn streams_of_a_stranger_are_counted_as_such() {
    let [a, b] = connected(None);
    let socket = b.socket.try_clone().expect("a socket");
    drop(b);
    let mut nodes = [a, Node::start(B, socket, (NodeId(3), bind().1), None)];
    let counts = |node: &Node| ["stream_unknown", "version"].map(|reason| node.dropped(reason));
    nodes[0].network.write(B, &[Bytes::from_static(b"frame")]);
    run_until("a datagram of the stream", &mut nodes, |[_, b]| {
        counts(b) != [0, 0]
    });
    assert_eq!(counts(&nodes[1])[1], 0);
}
