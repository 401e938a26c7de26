//! Handshakes, and messages that carry the member's header.

use raft_core::Membership;
use raft_replica::files::Identity;
use raft_replica::member::Packet;

use super::pair::{A, B, Node, Pair, T, address, settings};
use crate::Transport;

fn bytes(length: usize) -> bytes::Bytes {
    (0..length).map(|place| (place % 251) as u8).collect()
}

/// Like a real handshake, this ends with its own CRC-32.
pub(super) fn with_checksum(filler: u8, length: usize) -> bytes::Bytes {
    let mut bytes = vec![filler; length];
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes.into()
}

/// Sends a packet from `a`, and returns its datagrams.
fn datagrams_of(pair: &mut Pair, packet: &Packet) -> Vec<Vec<u8>> {
    let mut sent = Vec::new();
    pair.send(packet.clone());
    pair.a.endpoint.flush_datagrams(&mut sent);
    sent.into_iter().map(|(_, datagram)| datagram).collect()
}

#[test]
fn handshakes_and_messages_arrive_only_within_their_size_limits_and_while_fresh() {
    let mut pair = Pair::connected();
    let messages = [0, 128, 129].map(|length| (Packet::Datagram(bytes(length)), length <= 128));
    let handshakes =
        [0, 420, 421, 4096, 4097].map(|length| (Packet::Hello(bytes(length)), length <= 4096));
    for (packet, fits) in messages.into_iter().chain(handshakes) {
        let datagrams = datagrams_of(&mut pair, &packet);
        let expected = fits.then(|| packet.clone());
        assert_eq!(Packet::from_bytes(packet.to_bytes()), expected);
        for expected in [expected, None] {
            for datagram in datagrams.iter().rev() {
                assert!(datagram.len() + 28 <= 576);
                pair.b.receive(pair.now, datagram, address(A));
            }
            assert_eq!(pair.b.packets.pop(), expected);
            pair.pass(T * 5);
        }
    }
}

#[test]
fn only_a_retransmission_of_the_same_handshake_fills_in_lost_fragments() {
    let mut pair = Pair::connected();
    let [one, other] = [500, 501].map(|length| Packet::Hello(bytes(length)));
    for (handshake, piece) in [(&other, 1), (&one, 0), (&one, 0), (&one, 1)] {
        assert_eq!(pair.b.packets, []);
        let datagram = datagrams_of(&mut pair, handshake).remove(piece);
        pair.b.receive(pair.now, &datagram, address(A));
    }
    assert_eq!(pair.b.packets, [one]);
}

#[test]
fn a_handshake_arrives_whichever_fragments_of_the_previous_one_were_lost() {
    let [previous, next] = [1, 2].map(|filler| Packet::Hello(with_checksum(filler, 1000)));
    for (lost, first) in (1..8).flat_map(|lost| (0..3).map(move |first| (lost, first))) {
        let mut pair = Pair::connected();
        let mut datagrams = datagrams_of(&mut pair, &previous);
        for index in (0..3).rev().filter(|index| lost >> index & 1 == 1) {
            datagrams.remove(index);
        }
        let mut whole = datagrams_of(&mut pair, &next);
        whole.rotate_left(first);
        for datagram in datagrams.iter().chain(&whole) {
            pair.b.receive(pair.now, datagram, address(A));
        }
        assert_eq!(pair.b.packets, std::slice::from_ref(&next), "{lost:03b}");
    }
}

#[test]
fn handshakes_look_like_quic_and_do_not_replace_the_challenges() {
    let mut pair = Pair::connected();
    pair.a.sent.clear();
    for _ in 0..12 {
        pair.send(Packet::Hello(bytes(50)));
        pair.pass(T / 2);
    }
    let sent = || pair.a.sent.iter().map(|(_, datagram)| datagram);
    let is_quic = |datagram: &&Vec<u8>| datagram[0] & 0x40 != 0;
    assert_eq!(
        sent()
            .filter(is_quic)
            .filter(|datagram| Transport::is_disguised(datagram)
                && (100..200).contains(&datagram.len()))
            .count(),
        12
    );
    assert_eq!(sent().filter(|datagram| !is_quic(datagram)).count(), 3);
}

#[test]
fn nodes_that_do_not_know_the_initial_members_can_reach_any_peer() {
    let blank = |id, peer| {
        let mut settings = settings(id, &[peer]);
        settings.identity = Identity::new("test", id, Membership::new(&[]).unwrap());
        settings
    };
    let mut pair = Pair::new(&blank(A, B), &blank(B, A));
    pair.assert_carries(b"both blank");
    pair.b = Node::start(pair.now, &settings(B, &[A]));
    pair.pass(T / 10);
    pair.assert_carries(b"one restarted");
}
