//! Peers that move to another address, while their names still resolve to the old one.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use raft_core::NodeId;
use raft_replica::member::{LinkEvent, Packet};

use super::HEARTBEAT;
use super::addresses::{at, hears, named, v4};
use super::pair::{A, B, Node, Pair, T, address, settings};
use crate::transport::Piece;

fn destination(node: &Node) -> Option<SocketAddr> {
    node.endpoint.peers().next().unwrap().address
}

/// What a member does between an orderly stop of this peer and the end of its detour.
fn allow_detour(node: &mut Node, id: NodeId, is_allowed: bool) {
    let peer = node.endpoint.datagrams.peers.get_mut(id);
    peer.unwrap().allow_detour(is_allowed, Duration::ZERO);
}

/// `b` allows `a` a detour.
fn movable() -> Pair {
    let mut pair = at(&[v4(1)], &[v4(2)]);
    allow_detour(&mut pair.b, A, true);
    pair
}

fn restart_a(pair: &mut Pair, at: SocketAddr) {
    pair.a = Node::start(pair.now, &named(A, B));
    pair.a.move_to(&[at]);
    pair.a.names = Some(vec![v4(2)]);
}

/// Lets `a` send as often as a member that has started.
fn chat(pair: &mut Pair, timeouts: u32) {
    for _ in 0..4 * timeouts {
        pair.send(HEARTBEAT);
        pair.pass(T / 4);
    }
}

fn moved() -> Pair {
    let mut pair = moved_without_handshake();
    pair.send(Packet::Hello(Bytes::from("first")));
    pair.pass(T / 4);
    pair
}

fn moved_without_handshake() -> Pair {
    let mut pair = movable();
    pair.assert_carries(b"before");
    restart_a(&mut pair, v4(7));
    chat(&mut pair, 5);
    assert_eq!(destination(&pair.b), Some(v4(7)));
    pair
}

#[test]
fn a_moved_peer_is_reached_where_it_calls_from_until_its_name_follows() {
    let mut pair = moved();
    pair.assert_carries(b"detour");
    pair.pass(T * 40);
    let peer = pair.b.endpoint.peers().next().unwrap();
    assert_eq!(peer.name.to_string(), "peer.example:7400");
    assert_eq!(peer.address, Some(v4(7)));

    pair.b.names = Some(vec![v4(7)]);
    pair.pass(T * 12);
    let lookups = pair.b.lookups.len();
    pair.pass(T * 40);
    pair.assert_carries(b"by name");
    assert_eq!(pair.b.lookups.len(), lookups);
    assert_eq!(pair.a.count(&LinkEvent::Broken), 0);
}

#[test]
fn a_host_at_another_address_gets_nothing_unless_its_peer_is_named_and_may_move() {
    let mut by_address = Pair::new(&settings(A, &[B]), &settings(B, &[A]));
    allow_detour(&mut by_address.b, A, true);
    for mut pair in [at(&[v4(1)], &[v4(2)]), by_address] {
        pair.a.move_to(&[v4(7)]);
        chat(&mut pair, 20);
        assert!(pair.b.sent.iter().all(|(to, _)| *to != v4(7)));
        assert_eq!(pair.b.packets, []);
    }
}

#[test]
fn the_response_to_a_former_cluster_does_not_make_its_frames_fresh() {
    let mut pair = at(&[v4(1)], &[v4(2)]);
    pair.a.move_to(&[v4(7)]);
    // The test's generator gives the first challenge a random part of zero, as in an invalid one.
    chat(&mut pair, 20);
    for _ in 0..8 {
        chat(&mut pair, 1);
        let transport = &mut pair.b.endpoint.datagrams.transport;
        let piece = Piece::split(&Bytes::from("exit")).next().unwrap();
        let response = transport.seal_to_stranger(A, piece).to_vec();
        pair.a.receive(pair.now, &response, v4(2));
    }
    assert!(pair.a.packets.contains(&Packet::Hello("exit".into())));
    assert_eq!(pair.b.packets, []);
}

#[test]
fn handshakes_through_a_detour_are_marked_and_nothing_passes_after_its_end() {
    let mut pair = moved();
    let handshake = Bytes::from("handshake");
    pair.b.packets.clear();
    pair.send(Packet::Hello(handshake.clone()));
    pair.pass(T / 4);
    assert_eq!(pair.b.count(&LinkEvent::Detoured(handshake.clone())), 1);

    allow_detour(&mut pair.b, A, false);
    for _ in 0..8 {
        pair.send(Packet::Hello(handshake.clone()));
        chat(&mut pair, 1);
    }
    assert_eq!(pair.b.count(&LinkEvent::Detoured(handshake)), 1);
    assert_eq!(pair.b.packets, []);
}

#[test]
fn a_host_that_sends_no_handshake_loses_its_detour() {
    for (mut pair, address) in [(moved(), v4(7)), (moved_without_handshake(), v4(1))] {
        chat(&mut pair, 8);
        assert_eq!(destination(&pair.b), Some(address));
    }
}

#[test]
fn a_peer_whose_name_does_not_resolve_yet_is_reached() {
    for names in [None, Some(Vec::new())] {
        let mut pair = movable();
        pair.b.names = names;
        chat(&mut pair, 2);
        pair.assert_carries(b"unnamed");
    }
}

#[test]
fn the_configured_address_takes_over_again() {
    let mut pair = moved();
    pair.is_cut = true;
    pair.pass(T * 6);
    assert_eq!(destination(&pair.b), Some(v4(1)));

    // The node at the detour is a clone that keeps running when the real node returns, directly or
    // behind NAT.
    for source in [v4(1), v4(50)] {
        let mut pair = moved();
        let mut clone_node = std::mem::replace(&mut pair.a, Node::start(pair.now, &named(A, B)));
        restart_a(&mut pair, v4(1));
        pair.a.sources = vec![source];
        for _ in 0..20 {
            clone_node.endpoint.send(pair.now, B, HEARTBEAT);
            clone_node.turn(pair.now, &mut pair.b, false);
            chat(&mut pair, 1);
            assert_eq!(destination(&pair.b), Some(v4(1)));
        }
        pair.assert_carries(b"real");
    }
}

#[test]
fn a_peer_behind_nat_keeps_its_configured_address_through_restarts_and_outages() {
    for passes_responses in [false, true] {
        let mut pair = movable();
        for outage in [0, 1, 10] {
            pair.is_cut = true;
            pair.pass(T * outage);
            pair.is_cut = false;
            restart_a(&mut pair, v4(1));
            pair.a.sources = vec![v4(50)];
            pair.a.at.extend(passes_responses.then_some(v4(50)));
            chat(&mut pair, 8);
            pair.assert_carries(&[outage as u8]);
        }
        assert!(pair.b.sent.iter().all(|(to, _)| *to == v4(1)));
    }
}

#[test]
fn a_source_that_does_not_receive_the_trial_is_never_used() {
    let mut pair = movable();
    pair.assert_carries(b"before");
    // The peer is deaf for a while, so its NAT's address gets trials. Then the configured address
    // works again.
    pair.a.sources = vec![v4(50)];
    pair.a.at.clear();
    chat(&mut pair, 12);
    assert!(pair.b.sent.iter().any(|(to, _)| *to == v4(50)));
    pair.a.at = vec![v4(1)];
    chat(&mut pair, 4);
    assert!(hears(&pair.b, T, pair.now));
    assert_eq!(destination(&pair.b), Some(v4(1)));
}

#[test]
fn replays_from_another_address_get_only_a_few_empty_frames() {
    let mut pair = movable();
    chat(&mut pair, 2);
    let (_, recording) = pair.a.sent.last().unwrap().clone();
    pair.is_cut = true;
    pair.pass(T * 6);
    for _ in 0..100 {
        pair.b.receive(pair.now, &recording, v4(66));
        pair.pass(Duration::from_millis(20));
    }
    let trials: Vec<_> = pair.b.sent.iter().filter(|sent| sent.0 == v4(66)).collect();
    assert!((1..=20).contains(&trials.len()), "{}", trials.len());
    assert!(
        trials
            .iter()
            .all(|(_, datagram)| datagram.len() <= recording.len())
    );
    assert_eq!(destination(&pair.b), Some(v4(1)));
}

#[test]
fn two_peers_that_have_both_moved_find_each_other_through_a_third() {
    let ids = [A, B, NodeId(3)];
    let start = |now, id| {
        let others: Vec<_> = ids.into_iter().filter(|other| *other != id).collect();
        let mut node = Node::start(now, &settings(id, &others));
        node.endpoint
            .datagrams
            .peers
            .iter_mut()
            .for_each(|peer| peer.may_move = true);
        node
    };
    let mut now = Duration::ZERO;
    let mut nodes = ids.map(|id| start(now, id));
    let mut run = |nodes: &mut [Node; 3], timeouts| {
        for _ in 0..10 * timeouts {
            now += T / 10;
            for from in 0..3 {
                let node = &mut nodes[from];
                let mut sent = Vec::new();
                for to in ids {
                    node.endpoint.send(now, to, HEARTBEAT);
                    let handshake = Packet::Hello(Bytes::from("handshake"));
                    node.endpoint.send(now, to, handshake);
                }
                node.endpoint.flush(now, &mut sent);
                let source = node.sources[0];
                for (to, datagram) in sent {
                    let receiver = nodes.iter_mut().find(|node| node.at.contains(&to));
                    receiver
                        .into_iter()
                        .for_each(|node| node.receive(now, &datagram, source));
                }
            }
        }
        now
    };
    let mut time = run(&mut nodes, 4);
    for index in [0, 1] {
        nodes[index] = start(time, ids[index]);
        nodes[index].move_to(&[address(NodeId(10 + index as u64))]);
        time = run(&mut nodes, 10);
        assert!(nodes.iter().all(|node| hears(node, T, time)), "{index}");
    }
}

#[test]
fn the_name_is_resolved_again_while_a_replaced_host_responds_beside_its_successor() {
    let mut pair = at(&[v4(1)], &[v4(2)]);
    chat(&mut pair, 20);
    let (_, stale) = pair.a.sent[0].clone();
    for (names, expected) in [(v4(1), v4(1)), (v4(7), v4(7))] {
        pair.b.names = Some(vec![names]);
        let mut destinations = Vec::new();
        for _ in 0..8 {
            pair.b.receive(pair.now, &stale, v4(7));
            chat(&mut pair, 1);
            destinations.push(destination(&pair.b));
        }
        assert!(destinations.contains(&Some(expected)));
    }
}
