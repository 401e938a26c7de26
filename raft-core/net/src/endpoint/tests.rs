//! Tests of two endpoints in simulated time. This file covers the ordered and bulk channels.

mod addresses;
mod blocked;
mod calls;
mod cost;
mod handshakes;
mod moves;
mod pair;
mod tcp;

use std::time::Duration;

use bytes::Bytes;
use raft_core::message::{Heartbeat, Round};
use raft_core::{Message, NodeId, Term};
use raft_replica::member::{Channel, LinkEvent, LinkOrder, Packet};

use crate::{Drops, Settings, Sink, Transmit};
use pair::{A, B, Node, Pair, T, address, keyring, settings};

const HEARTBEAT: Packet = Packet::Message(Message::Heartbeat(Heartbeat {
    term: Term(1),
    round: Round(1),
    lease: Duration::ZERO,
}));

#[test]
fn a_bulk_transfer_runs_alongside_frames() {
    let mut pair = Pair::connected();
    pair.send(Packet::BulkBegan(Bytes::from_static(b"header")));
    let mut left = 3_000_000;
    while left > 0 {
        let credit = pair.request_credit(Channel::Bulk).min(left);
        assert_ne!(credit, 0);
        pair.send(Packet::Bulk(vec![7; credit].into()));
        left -= credit;
    }
    pair.write(b"frame");
    pair.send(Packet::BulkEnded { complete: true });
    pair.pass(T);
    let [
        Packet::BulkBegan(header),
        between @ ..,
        Packet::BulkEnded { complete: true },
    ] = &pair.b.packets[..]
    else {
        panic!("no whole transfer");
    };
    assert_eq!(&header[..], b"header");
    assert_eq!(pair.b.frames(), [b"frame"]);
    assert_eq!(between.iter().map(Packet::size).sum::<usize>(), 3_000_005);
}

/// A follower with a slow disk must not accumulate entries in memory, and must still respond to
/// heartbeats.
#[test]
fn backpressure_blocks_frames_but_not_datagrams() {
    let receiver = Settings {
        receive_window: 2 << 20,
        ..settings(B, &[A])
    };
    let mut pair = Pair::new(&settings(A, &[B]), &receiver);
    pair.b.reads = false;
    let mut written = 0;
    while pair.request_credit(Channel::Ordered) > 0 {
        pair.write(&[7; 100_000]);
        written += 1;
        assert!(written < 50);
    }
    pair.send(HEARTBEAT);
    pair.pass(T);
    assert_eq!(pair.b.packets, [HEARTBEAT]);
    pair.b.reads = true;
    pair.pass(T);
    assert_eq!(pair.b.frames().len(), written);
}

#[test]
fn a_silent_peer_gets_few_datagrams_and_no_connection_until_it_returns() {
    let mut pair = Pair::connected();
    let chat = |pair: &mut Pair, timeouts| {
        for _ in 0..10 * timeouts {
            pair.send(HEARTBEAT);
            pair.send(Packet::Hello("handshake".into()));
            let order = LinkOrder::Connect(B, Channel::Ordered);
            pair.a.endpoint.obey(pair.now, order);
            pair.pass(T / 10);
        }
    };
    pair.is_cut = true;
    chat(&mut pair, 100);
    pair.a.sent.clear();
    chat(&mut pair, 10);
    assert_eq!(pair.a.sent.len(), 20);
    pair.is_cut = false;
    chat(&mut pair, 2);
    assert!(pair.b.packets.contains(&HEARTBEAT));
    pair.assert_carries(b"again");
}

#[test]
fn an_unfinished_frame_is_reported_while_its_bytes_flow() {
    let mut pair = Pair::connected();
    pair.assert_carries(b"short");
    assert_eq!(pair.b.events, []);
    pair.step = T / 8;
    pair.write(&vec![7; 8 << 20]);
    for _ in 0..2 {
        pair.b.events.clear();
        pair.pass(T);
        assert_eq!(pair.b.count(&LinkEvent::Receiving), 4);
    }
    pair.is_cut = true;
    pair.pass(T * 2);
    assert_eq!((pair.b.events.len(), pair.b.frames().len()), (4, 1));
}

#[test]
fn a_full_socket_loses_no_heartbeat_up_to_a_limit() {
    struct Full;
    impl Sink for Full {
        fn send(&mut self, _: Transmit<'_>, _: &mut Drops) -> bool {
            false
        }
    }
    let mut pair = Pair::connected();
    pair.write(b"frame");
    assert!(!pair.a.endpoint.flush(pair.now, &mut Full));
    (0..300).for_each(|_| pair.send(HEARTBEAT));
    assert!(!pair.a.endpoint.flush(pair.now, &mut Full));
    assert!(pair.a.endpoint.deadline() > pair.now);
    pair.pass(pair.step);
    assert_eq!(pair.b.packets[..256], [HEARTBEAT; 256]);
    assert_eq!(pair.b.frames(), [b"frame"]);
    assert_eq!(pair.a.dropped("send_would_block"), 44);
}

#[test]
fn a_peer_that_restarts_is_written_to_again() {
    let mut pair = Pair::connected();
    pair.assert_carries(b"before");
    pair.b = Node::start(pair.now, &settings(B, &[A]));
    pair.pass(T / 10);
    assert_eq!(pair.a.events, [LinkEvent::Broken]);
    pair.assert_carries(b"after");
}

/// The old connection has backed off its retransmissions, so entries could be delayed by as long as
/// the silence lasted.
#[test]
fn a_peer_that_was_silent_gets_a_new_connection() {
    let mut pair = Pair::connected();
    for is_cut in [true, false] {
        assert_eq!(pair.a.events, []);
        pair.is_cut = is_cut;
        pair.pass(T * 4);
    }
    assert_eq!(pair.a.events, [LinkEvent::Broken]);
    pair.assert_carries(b"after");
}

#[test]
fn keys_change_while_frames_flow() {
    let mut pair = Pair::connected();
    // The two nodes perform each step of the rotation at different times.
    let steps: [&[u8]; 6] = [&[1, 2], &[1, 2], &[2, 1], &[2, 1], &[2], &[2]];
    for (step, keys) in steps.into_iter().enumerate() {
        // A removed key must not live on in a connection, but reloading an unchanged file must not
        // close any.
        for reading in 0..2 {
            let node = if step % 2 == 0 {
                &mut pair.a
            } else {
                &mut pair.b
            };
            node.endpoint.replace_keys(pair.now, keyring(keys));
            pair.pass(T / 10);
            assert_eq!(pair.a.count(&LinkEvent::Broken), step + 1);
            pair.assert_carries(&[step as u8, reading]);
        }
    }
}

#[test]
fn a_peer_that_is_removed_loses_its_connection_and_can_come_back() {
    let mut pair = Pair::connected();
    pair.a.endpoint.obey(pair.now, LinkOrder::Peers(Vec::new()));
    assert_eq!(pair.request_credit(Channel::Ordered), 0);
    let datagrams = &mut pair.a.endpoint.datagrams;
    datagrams.set_peers(pair.now, &[(B, address(B).into())], |_| {});
    pair.assert_carries(b"back");
}

/// A new node may reuse the address of a dead one, and receive streams from nodes that it does not
/// know. That must not be reported as a version mismatch.
#[test]
fn streams_from_an_unknown_peer_are_not_counted_as_a_version_mismatch() {
    let mut pair = Pair::connected();
    pair.b = Node::start(pair.now, &settings(B, &[NodeId(3)]));
    pair.write(b"frame");
    pair.pass(T);
    assert!(pair.b.dropped("stream_unknown") > 0);
    assert_eq!(pair.b.dropped("version"), 0);
}
