//! Calls: `a` announces its address to `b`, which does not know it.

use std::assert_matches;
use std::net::SocketAddr;

use raft_core::{Membership, NodeId};
use raft_replica::files::Identity;
use raft_replica::member::LinkEvent;

use super::pair::{A, B, Node, Pair, T, address, keyring, settings};

fn unknown_caller() -> Pair {
    let mut pair = Pair::new(&settings(A, &[B]), &settings(B, &[]));
    pair.a.endpoint.set_address(Some(&address(A).to_string()));
    pair
}

fn called(address: SocketAddr) -> LinkEvent {
    LinkEvent::Called(Some(address.to_string()))
}

fn call(node: &mut Node, address: SocketAddr) -> Vec<u8> {
    let transport = &mut node.endpoint.datagrams.transport;
    transport.seal_call(B, &address.into()).to_vec()
}

fn calls_of(node: &Node) -> usize {
    let sent = node.sent.iter();
    sent.filter(|(_, datagram)| datagram.starts_with(b"\xc0call"))
        .count()
}

/// Adds the caller to the peers of `b`, as its member would.
fn name_caller(pair: &mut Pair, address: SocketAddr, is_former: bool) {
    let datagrams = &mut pair.b.endpoint.datagrams;
    datagrams.set_peers(pair.now, &[(A, address.into())], |peer| {
        peer.is_former = is_former
    });
}

#[test]
fn a_node_calls_a_silent_peer_until_it_responds() {
    for is_former in [false, true] {
        let mut pair = unknown_caller();
        pair.pass(T / 2);
        assert_eq!(calls_of(&pair.a), 1);
        pair.pass(T * 9 / 2);
        assert_eq!(pair.b.count(&called(address(A))), 3);
        assert_eq!(pair.b.sent, []);
        name_caller(&mut pair, address(A), is_former);
        pair.pass(T / 10);
        assert!(pair.b.endpoint.datagrams.sends_to(pair.now, A));
        pair.assert_carries(b"heard");
        pair.pass(T * 10);
        assert_eq!(calls_of(&pair.a), 3);
    }
}

#[test]
fn a_replayed_call_gets_one_shorter_response_and_does_not_block_the_caller() {
    let mut pair = unknown_caller();
    let old = address(NodeId(8));
    let source = address(NodeId(9));
    let recording = call(&mut pair.a, old);
    pair.is_cut = true;
    pair.b.endpoint.set_address(Some(&address(B).to_string()));
    (0..100).for_each(|_| pair.b.receive(pair.now, &recording, source));
    assert_eq!(pair.b.events, [called(old)]);
    name_caller(&mut pair, old, false);
    for _ in 0..20 {
        pair.b.receive(pair.now, &recording, source);
        pair.pass(T);
    }
    assert_matches!(
        &pair.b.sent[..],
        [(to, datagram)] if *to == old && datagram.len() < recording.len()
    );

    pair.is_cut = false;
    pair.pass(T * 2);
    name_caller(&mut pair, address(A), false);
    pair.assert_carries(b"heard");
    pair.b.receive(pair.now, &recording, source);
    assert_eq!(pair.b.events, [called(old), called(address(A))]);
}

#[test]
fn a_call_does_not_change_the_address_of_a_configured_peer() {
    let mut pair = Pair::new(&settings(A, &[B]), &settings(B, &[A]));
    let call = call(&mut pair.a, address(NodeId(8)));
    pair.b.receive(T * 20, &call, address(A));
    assert_eq!(pair.b.events, []);
}

#[test]
fn a_caller_is_not_heard_once_the_member_has_another_address_for_its_id() {
    for other in [
        address(NodeId(8)).to_string(),
        "absent.example:7400".to_owned(),
    ] {
        let mut pair = unknown_caller();
        pair.pass(T * 2);
        name_caller(&mut pair, address(A), false);
        pair.pass(T / 10);
        pair.assert_carries(b"heard");
        let datagrams = &mut pair.b.endpoint.datagrams;
        let moved = pair.now;
        datagrams.set_peers(moved, &[(A, other.parse().unwrap())], |_| {});
        pair.pass(T * 4);
        let peer = pair.b.endpoint.peers().next().unwrap();
        assert!(peer.last_received <= Some(moved), "{other}");
    }
}

#[test]
fn a_call_reports_the_new_address_of_a_former_member_once_it_is_silent() {
    let mut pair = Pair::connected();
    let datagrams = &mut pair.b.endpoint.datagrams;
    datagrams.set_peers(pair.now, &[(A, address(A).into())], |peer| {
        peer.is_former = true
    });
    let new = address(NodeId(8));
    let call = call(&mut pair.a, new);
    pair.b.receive(pair.now, &call, new);
    assert_eq!(pair.b.count(&called(new)), 0);
    pair.b.receive(pair.now + T * 20, &call, new);
    assert_eq!(pair.b.count(&called(new)), 1);
}

#[test]
fn a_call_needs_the_key_the_same_initial_members_and_a_unicast_address() {
    let mut pair = unknown_caller();
    let mut thief = settings(A, &[B]);
    let mut foreign = settings(A, &[B]);
    thief.keys = Some(keyring(&[2]));
    foreign.identity = Identity::new("test", A, Membership::new(&[A]).unwrap());
    let mut refused = Vec::from(
        [thief, foreign].map(|settings| call(&mut Node::start(T, &settings), address(A))),
    );
    for address in ["0.0.0.0:1", "10.0.0.1:0", "224.0.0.1:1"] {
        refused.push(call(&mut pair.a, address.parse().unwrap()));
    }
    let right = call(&mut pair.a, address(A));
    for place in 0..right.len() {
        let mut changed = right.clone();
        changed[place] ^= 1;
        refused.extend([changed, right[..place].to_vec()]);
    }
    refused
        .iter()
        .for_each(|datagram| pair.b.receive(T, datagram, address(A)));
    assert_eq!(pair.b.events, []);
    let counts = pair.b.endpoint.drops().counts();
    assert_eq!(counts.values().sum::<u64>(), refused.len() as u64);
}

/// A release that does not support calls passes them to QUIC.
#[test]
fn a_release_without_calls_drops_them_without_a_warning_or_response() {
    let mut pair = Pair::connected();
    pair.pass(T / 2);
    let call = call(&mut pair.a, address(A));
    let old = &mut pair.b.endpoint;
    assert_ne!(call[0] & 0x40, 0, "QUIC's fixed bit");
    old.channels
        .receive(pair.now, &call, address(A), &mut old.datagrams);
    let mut sent = Vec::new();
    old.flush(pair.now, &mut sent);
    assert_eq!(sent, []);
    assert_eq!(
        pair.b.dropped("stream_unknown") + pair.b.dropped("stream_refused"),
        1
    );
}
