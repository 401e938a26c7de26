//! Tests of a QUIC client and server without sockets, in simulated time.

use std::assert_matches;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quinn_proto::Dir;
use raft_core::NodeId;

use super::keys::StreamSecret;
use super::{Arrived, Outcome, Remote, StreamKeys, Streams, Token, Tuning};

const CLIENT: NodeId = NodeId(1);
const SERVER: NodeId = NodeId(2);
/// The token that the client presents.
const TOKEN: Token = Token {
    client: CLIENT,
    server: SERVER,
    run: [1; 4],
    challenge: [7; 8],
};

fn address(id: NodeId) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, id.0 as u8], 7400))
}

/// A node whose key file has these keys.
#[allow(clippy::disallowed_methods, reason = "any instant serves as the epoch")]
fn node(id: NodeId, keys: &[u8]) -> Streams {
    let secrets = keys.iter().map(|key| StreamSecret::new(&[*key; 32]));
    Streams::new(
        StreamKeys::new(id, b"test", secrets.collect()),
        Tuning {
            epoch: Instant::now(),
            election_timeout: Duration::from_millis(500),
            window: 2 << 20,
            may_fragment: false,
            may_use_tcp: false,
        },
        [id.0 as u8; 32],
    )
}

struct World {
    now: Instant,
    client: Streams,
    server: Streams,
    /// What the server accepts.
    tokens: Vec<Token>,
    /// All datagrams of the client.
    recording: Vec<Vec<u8>>,
}

impl World {
    #[allow(clippy::disallowed_methods, reason = "any instant serves as the start")]
    fn new(client: Streams, server: Streams) -> World {
        World {
            now: Instant::now(),
            client,
            server,
            tokens: vec![TOKEN],
            recording: Vec::new(),
        }
    }

    /// The client has connected to the server.
    fn connected() -> World {
        let mut world = World::new(node(CLIENT, &[1]), node(SERVER, &[1]));
        world.connect();
        assert!(world.client.outbox(SERVER).is_some());
        world
    }

    fn connect(&mut self) {
        self.begin_to_connect();
        self.exchange();
    }

    fn begin_to_connect(&mut self) {
        let to = Remote {
            id: SERVER,
            run: [2; 4],
            address: address(SERVER),
            contact: 0,
        };
        self.client.connect(self.now, to, &TOKEN);
    }

    /// Delivers datagrams until nobody sends any.
    fn exchange(&mut self) {
        loop {
            let there = datagrams(&mut self.client, self.now);
            let back = datagrams(&mut self.server, self.now);
            if there.is_empty() && back.is_empty() {
                return;
            }
            for datagram in &there {
                self.deliver(datagram);
            }
            for datagram in &back {
                self.client
                    .receive(self.now, datagram, Vec::new, &mut Vec::new());
            }
            self.recording.extend(there);
        }
    }

    /// Delivers a datagram to the server, and any stateless reset back to the client.
    fn deliver(&mut self, datagram: &[u8]) -> Outcome {
        let now = self.now;
        let mut response = Vec::new();
        let remote = |token: &Token| Remote {
            id: token.client,
            run: token.run,
            address: address(CLIENT),
            contact: 0,
        };
        let tokens = || {
            self.tokens
                .iter()
                .map(|token| (remote(token), *token))
                .collect()
        };
        let outcome = self.server.receive(now, datagram, tokens, &mut response);
        if let Outcome::Reset(length) = outcome {
            let response = &response[..length];
            self.client
                .receive(now, response, Vec::new, &mut Vec::new());
        }
        outcome
    }

    /// Lets time pass in steps that are shorter than all timers.
    fn advance(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now += Duration::from_millis(100);
            self.client.expire(self.now);
            self.server.expire(self.now);
            self.exchange();
        }
    }

    /// Lets time pass while the client reaches nobody.
    fn lose_everything(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now += Duration::from_millis(100);
            self.client.expire(self.now);
            datagrams(&mut self.client, self.now);
        }
    }

    fn write(&mut self, frame: &'static [u8]) {
        let (outbox, _) = self.client.outbox_mut(SERVER).expect("a connection");
        outbox.write(&[Bytes::from_static(frame)]);
        self.exchange();
    }

    fn arrived(&mut self) -> Option<Arrived> {
        let (from, arrived) = self.server.next(self.now)?;
        assert_eq!(from, CLIENT);
        Some(arrived.expect("no error"))
    }
}

/// All that a node sends now, one datagram each.
fn datagrams(node: &mut Streams, now: Instant) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    let mut buffer = Vec::new();
    while let Some(transmit) = node.transmit(now, 10, &mut buffer) {
        let length = transmit.segment_size.unwrap_or(transmit.size);
        all.extend(buffer[..transmit.size].chunks(length).map(<[u8]>::to_vec));
    }
    all
}

/// A node without the key must neither reach the TLS handshake nor get a response. A handshake
/// costs the server a hundred times more than a rejection, and the response could be directed at a
/// third party.
#[test]
fn a_node_without_the_key_gets_no_connection_and_no_response() {
    let mut world = World::new(node(CLIENT, &[2]), node(SERVER, &[1]));
    world.connect();
    assert!(world.recording.len() == 1 && world.recording[0].len() >= 1200);
    let first = world.recording[0].clone();
    assert_matches!(world.deliver(&first), Outcome::Refused);
    assert!(world.server.links.is_empty());
    assert!(datagrams(&mut world.server, world.now).is_empty());
}

/// Having the key is not enough: every field of the token must match what the server expects.
#[test]
fn a_token_is_bound_to_its_client_server_boot_id_and_challenge() {
    for other in [
        Token {
            client: NodeId(3),
            ..TOKEN
        },
        Token {
            server: NodeId(3),
            ..TOKEN
        },
        Token {
            run: [3; 4],
            ..TOKEN
        },
        Token {
            challenge: [8; 8],
            ..TOKEN
        },
    ] {
        let mut world = World::new(node(CLIENT, &[1]), node(SERVER, &[1]));
        world.tokens = vec![other];
        world.connect();
        assert!(world.server.links.is_empty(), "{other:?}");
    }
}

/// Otherwise, replaying an Initial packet would make the server perform one TLS handshake after
/// another.
#[test]
fn a_replayed_initial_packet_has_no_effect() {
    let mut world = World::connected();
    let first = world.recording[0].clone();
    // The existing connection absorbs the duplicate.
    assert_matches!(world.deliver(&first), Outcome::Delivered);
    assert_eq!(world.server.links.len(), 1);
    world.client.reset(world.now, SERVER);
    world.exchange();
    assert!(world.server.links.is_empty());
    assert_matches!(world.deliver(&first), Outcome::Refused);
    assert!(world.server.links.is_empty());
    assert!(datagrams(&mut world.server, world.now).is_empty());
    // The client itself can come back.
    world.connect();
    assert!(world.client.outbox(SERVER).is_some());
}

/// An on-path attacker can copy a valid connection id and outrun its owner. TLS must then reject
/// the attacker.
#[test]
fn tls_rejects_a_client_with_a_copied_connection_id() {
    let mut thief = node(CLIENT, &[2, 1]);
    thief.keys.gate.remove(0);
    let mut world = World::new(thief, node(SERVER, &[1]));
    world.connect();
    assert!(world.recording.len() > 1, "the server responded");
    assert!(world.client.outbox(SERVER).is_none());
    assert!(world.server.links.iter().all(|link| !link.is_connected));
    world.advance(Duration::from_secs(3));
    assert!(world.server.links.is_empty());
}

/// Covers packets that are valid QUIC: other versions, unknown ids, retries and early data.
#[test]
fn forged_packets_get_no_response() {
    let mut world = World::connected();
    let first = world.recording[0].clone();
    let short = world.recording.last().unwrap().clone();
    let ours = world.server.links.len();
    for kind in 0..=255 {
        for version in [0, 1, 2, 0xff00_001d_u32, 0x0a1a_2a3a] {
            for like in [&first, &short] {
                let mut forged = like.clone();
                forged.resize(1200, 0);
                forged[0] = kind | 0x40;
                forged[1..5].copy_from_slice(&version.to_be_bytes());
                // Another id of the same length.
                forged[6..14].fill(kind);
                let outcome = world.deliver(&forged);
                assert_matches!(
                    outcome,
                    Outcome::Refused | Outcome::Unknown,
                    "{kind} {version}"
                );
            }
        }
    }
    assert_eq!(world.server.links.len(), ours);
    assert!(datagrams(&mut world.server, world.now).is_empty());
}

/// Each step of a key rotation completes on all nodes before the next begins, so adjacent steps
/// must be compatible.
#[test]
fn nodes_in_neighbouring_steps_of_a_rotation_connect() {
    let steps: [&[u8]; 4] = [&[1], &[1, 2], &[2, 1], &[2]];
    for (one, client) in steps.into_iter().enumerate() {
        for (other, server) in steps.into_iter().enumerate() {
            let mut world = World::new(node(CLIENT, client), node(SERVER, server));
            world.connect();
            let connects = world.client.outbox(SERVER).is_some();
            assert!(connects || one.abs_diff(other) > 1, "{client:?} {server:?}");
            assert!(!connects || one.abs_diff(other) < 3);
        }
    }
}

/// The new process does not know the connection. Without a reset, the client would keep writing to
/// it until the idle timeout.
#[test]
fn a_restarted_server_resets_the_connection_at_once() {
    let mut world = World::connected();
    world.server = node(SERVER, &[1]);
    world.write(b"to nobody");
    assert!(!world.client.has_link_to(SERVER));
}

/// The server abandons such a handshake, and sends no reset for its retransmissions.
#[test]
fn a_connection_whose_handshake_the_server_has_not_finished_is_soon_closed() {
    let mut world = World::new(node(CLIENT, &[1]), node(SERVER, &[1]));
    world.begin_to_connect();
    for datagram in datagrams(&mut world.client, world.now) {
        world.deliver(&datagram);
    }
    for datagram in datagrams(&mut world.server, world.now) {
        world
            .client
            .receive(world.now, &datagram, Vec::new, &mut Vec::new());
    }
    assert!(world.client.outbox(SERVER).is_some());
    world.lose_everything(Duration::from_secs(2));
    world.server.expire(world.now);
    datagrams(&mut world.server, world.now);
    world.advance(Duration::from_secs(1));
    assert_eq!(world.client.take_lost(), Some(SERVER));
}

#[test]
fn a_connection_outlasts_a_pause_but_not_a_silent_peer() {
    let mut world = World::connected();
    world.advance(Duration::from_secs(60));
    world.write(b"after the pause");
    assert_eq!(
        world.arrived(),
        Some(Arrived::Frame(Bytes::from_static(b"after the pause")))
    );
    world.lose_everything(Duration::from_secs(15));
    assert!(!world.client.has_link_to(SERVER));
}

#[test]
fn a_long_queue_does_not_extend_the_wait_for_a_silent_peer() {
    let mut world = World::connected();
    for _ in 0..8 {
        let (outbox, _) = world.client.outbox_mut(SERVER).expect("a connection");
        outbox.write(&[Bytes::from_static(b"queued")]);
        let queued = datagrams(&mut world.client, world.now);
        world.now += Duration::from_secs(9);
        for datagram in &queued {
            world.deliver(datagram);
        }
        world.advance(Duration::from_millis(100));
    }
    assert!(world.client.has_link_to(SERVER));
    world.lose_everything(Duration::from_secs(15));
    assert!(!world.client.has_link_to(SERVER));
}

/// The server may have renewed its challenge since the attempt began, in which case only a new
/// attempt is admitted.
#[test]
fn an_attempt_to_connect_to_a_silent_peer_ends_soon() {
    let mut world = World::new(node(CLIENT, &[1]), node(SERVER, &[1]));
    world.tokens.clear();
    world.connect();
    world.advance(Duration::from_secs(1));
    assert!(world.client.has_link_to(SERVER));
    world.advance(Duration::from_secs(1));
    assert!(!world.client.has_link_to(SERVER));
}

// Otherwise a new leader that has not heard from a follower for a while would send it no entries
// for two seconds.
#[test]
fn an_attempt_with_an_old_challenge_ends_when_a_new_one_is_known() {
    let mut world = World::new(node(CLIENT, &[1]), node(SERVER, &[1]));
    let newer = Token {
        challenge: [8; 8],
        ..TOKEN
    };
    world.tokens = vec![newer];
    world.connect();
    assert!(!world.client.give_up_outdated(world.now, SERVER, &TOKEN));
    assert!(world.client.give_up_outdated(world.now, SERVER, &newer));
    assert!(!world.client.has_link_to(SERVER));

    // Challenges change all the time, which must not affect established connections.
    let mut world = World::connected();
    assert!(!world.client.give_up_outdated(world.now, SERVER, &newer));
}

/// Two connections of one peer would mix up the order of its frames.
#[test]
fn a_new_connection_replaces_the_previous_one() {
    let mut world = World::connected();
    let mut before = std::mem::replace(&mut world.client, node(CLIENT, &[1]));
    // The client's CONNECTION_CLOSE packet was lost, so the server still has the old connection.
    world.client.opened = before.opened;
    world.connect();
    assert_eq!(world.server.links.len(), 1);
    world.write(b"new");
    assert_eq!(
        world.arrived(),
        Some(Arrived::Frame(Bytes::from_static(b"new")))
    );
    datagrams(&mut before, world.now);
}

#[test]
fn connections_end_when_their_peer_has_restarted_moved_or_come_back() {
    for change in [
        |peer: &mut Remote| peer.run = [9; 4],
        |peer: &mut Remote| peer.address = address(NodeId(9)),
        |peer: &mut Remote| peer.contact += 1,
    ] {
        let mut world = World::connected();
        let mut now_there = world.client.links[0].remote;
        world
            .client
            .close_superseded(world.now, |peer| *peer == now_there);
        assert!(world.client.has_link_to(SERVER));
        change(&mut now_there);
        world
            .client
            .close_superseded(world.now, |peer| *peer == now_there);
        assert!(!world.client.has_link_to(SERVER));
    }
}

/// A transfer that breaks off must not look complete.
#[test]
fn an_interrupted_bulk_transfer_is_reported_as_incomplete() {
    let breaks: [fn(&mut World); 3] = [
        |world| world.client.reset(world.now, SERVER),
        |world| {
            let (outbox, connection) = world.client.outbox_mut(SERVER).expect("a connection");
            outbox.begin_bulk(connection, Bytes::new());
        },
        |world| {
            // The client dies.
            world.client = node(CLIENT, &[1]);
            world.advance(Duration::from_secs(15));
        },
    ];
    for (number, break_off) in breaks.into_iter().enumerate() {
        let mut world = World::connected();
        let (outbox, connection) = world.client.outbox_mut(SERVER).expect("a connection");
        outbox.begin_bulk(connection, Bytes::from_static(b"header"));
        outbox.write_bulk(Bytes::from_static(b"half"));
        world.exchange();
        let header = Bytes::from_static(b"header");
        assert_eq!(world.arrived(), Some(Arrived::BulkBegan { header }));
        assert_eq!(
            world.arrived(),
            Some(Arrived::Bulk(Bytes::from_static(b"half")))
        );
        assert_eq!(world.arrived(), None);
        break_off(&mut world);
        world.exchange();
        let ended = Some(Arrived::BulkEnded { complete: false });
        assert_eq!(world.arrived(), ended, "{number}");
    }
}

/// An impossible frame length would make the server wait and buffer forever.
#[test]
fn a_peer_that_breaks_the_format_loses_its_connection() {
    for bytes in [&b"\x07"[..], b"\x01\xff\xff\xff\xff"] {
        let mut world = World::connected();
        let (_, connection) = world.client.outbox_mut(SERVER).expect("a connection");
        let stream = connection.streams().open(Dir::Uni).expect("a stream");
        connection
            .send_stream(stream)
            .write(bytes)
            .expect("send credit");
        world.exchange();
        assert_matches!(world.server.next(world.now), Some((CLIENT, Err(_))));
        world.exchange();
        assert!(!world.client.has_link_to(SERVER));
    }
}
