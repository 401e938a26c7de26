//! Random bytes, replays and floods from unknown senders. The node only counts them.

use std::assert_matches;
use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};

use super::duel::{deliver, heartbeat};
use crate::common::PATIENCE;
use crate::common::cluster::{Cluster, status, when_free};
use raft_driver_mio::raft_core::state::RoleKind;
use raft_driver_mio::raft_core::{NodeId, Term};
use raft_driver_mio::raft_net::MAX_DATAGRAM;
use raft_driver_mio::{Handle, Status, start};
use test_nodes::impostor::Impostor;

/// Pseudo-random numbers.
fn numbers(seed: u64) -> impl FnMut() -> u64 {
    let mut state = seed;
    move || {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed ^ (mixed >> 27)
    }
}

fn garbage(count: usize) -> Vec<Vec<u8>> {
    let mut next = numbers(1);
    let mut datagram = |_| {
        let length = usize::try_from(next() % (2 * MAX_DATAGRAM as u64)).expect("small");
        let mut bytes = vec![0; length];
        for part in bytes.chunks_mut(8) {
            part.copy_from_slice(&next().to_le_bytes()[..part.len()]);
        }
        bytes
    };
    (0..count).map(&mut datagram).collect()
}

fn dropped(status: &Status) -> u64 {
    status.dropped.values().sum()
}

/// The test holds the sockets of the two other voters, so the node never gets a vote.
fn alone() -> (Cluster, Handle) {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let node = cluster.members[0].start(true);
    (cluster, node)
}

fn assert_untouched(status: &Status) {
    assert_eq!(
        (status.term, status.voted_for, status.leader),
        (Term(0), None, None)
    );
    assert_matches!(status.role, RoleKind::Follower | RoleKind::PreCandidate);
    assert!(
        status
            .peers
            .iter()
            .all(|peer| peer.last_received_seconds.is_none())
    );
}

#[test]
fn random_bytes_change_nothing_and_are_counted() {
    let (_cluster, node) = alone();
    let outsider = UdpSocket::bind("127.0.0.1:0").expect("the loopback");
    let datagrams = garbage(5_000);
    deliver(&node, &outsider, &datagrams);
    let status = status(&node);
    assert_untouched(&status);
    assert_eq!(status.datagrams_received, 5_000);
    assert_eq!(dropped(&status), 5_000, "{:?}", status.dropped);
}

#[test]
fn damaged_and_reflected_frames_change_nothing_and_are_counted() {
    let (cluster, node) = alone();
    // Send each datagram of the node back to it, unchanged and with each bit flipped.
    let peer = &cluster.members[1].socket;
    peer.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let mut buffer = [0; MAX_DATAGRAM];
    let length = peer.recv(&mut buffer).expect("a datagram of the node");
    let mut datagrams = vec![buffer[..length].to_vec()];
    for bit in 0..length * 8 {
        let mut damaged = datagrams[0].clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        datagrams.push(damaged);
    }
    deliver(&node, peer, &datagrams);
    let status = status(&node);
    assert_untouched(&status);
    assert_eq!(
        dropped(&status),
        datagrams.len() as u64,
        "{:?}",
        status.dropped
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn timers_and_control_socket_work_during_a_flood_in_ci() {
    let (cluster, node) = alone();
    // Corrupt only the last byte, so that rejecting the datagram takes a full decryption.
    let mut forged = impostor(&cluster, NodeId(2)).seal(node.id(), None);
    if let Some(last) = forged.last_mut() {
        *last ^= 1;
    }
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        // Send more than the node can decrypt, so that its socket is never empty.
        for _ in 0..3 {
            scope.spawn(|| {
                let outsider = UdpSocket::bind("127.0.0.1:0").expect("the loopback");
                while !done.load(Ordering::Relaxed) {
                    // The node's socket may be full.
                    let _ = outsider.send_to(&forged, node.local_address());
                }
            });
        }
        let mut states = node.subscribe();
        let campaigns = states.wait_for(PATIENCE, |status| status.role == RoleKind::PreCandidate);
        let responses = node.status();
        done.store(true, Ordering::Relaxed);
        campaigns.expect("its election timeout never ended");
        let status = responses.expect("a status");
        assert_untouched(&status);
        assert!(status.dropped["unauthentic"] > 0, "{:?}", status.dropped);
    });
}

/// Plays a peer of the node.
fn impostor(cluster: &Cluster, id: NodeId) -> Impostor {
    let settings = cluster.members[0].settings(false);
    Impostor::new("test", id, &settings.options, &cluster.key)
}

#[test]
fn replayed_heartbeats_do_not_reach_a_restarted_node() {
    let (cluster, node) = alone();
    let me = &cluster.members[0];
    let socket = &cluster.members[1].socket;
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let mut peer = impostor(&cluster, NodeId(2));
    // Respond to the node until it has accepted a heartbeat from the peer.
    let mut buffer = [0; MAX_DATAGRAM];
    let mut recording = Vec::new();
    while status(&node).leader != Some(NodeId(2)) {
        let length = socket.recv(&mut buffer).expect("a datagram of the node");
        if let (_, Some(response)) = peer.open(&buffer[..length]) {
            deliver(&node, socket, &[response]);
        }
        recording = peer.seal(me.id, Some(&heartbeat(Term(7), recording.len() as u64 + 1)));
        // A datagram that stayed in the socket would count after the restart.
        deliver(&node, socket, std::slice::from_ref(&recording));
    }
    assert_eq!(status(&node).term, Term(7));
    node.abort();
    node.join().expect("an end");

    // As a witness it sends no vote requests, which would be counted as responses below.
    let node = when_free(|| {
        let mut settings = me.settings(false);
        settings.options.witness = true;
        start(settings)
    });
    let outsider = UdpSocket::bind("127.0.0.1:0").expect("the loopback");
    let replayed = vec![recording; 1_000];
    deliver(&node, &outsider, &replayed);
    let status = status(&node);
    assert_eq!((status.term, status.leader), (Term(7), None));
    assert_eq!(
        status.dropped["stale_elsewhere"], 1_000,
        "{:?}",
        status.dropped
    );
    // The node responds at most ten times per second. Since the peer is silent, the stranger may
    // get trial challenges.
    outsider.set_nonblocking(true).expect("a mode");
    while let Ok(length) = outsider.recv(&mut buffer) {
        assert!(length <= replayed[0].len(), "a replay was amplified");
    }
    assert!(
        status.datagrams_sent < 500,
        "{} were sent",
        status.datagrams_sent
    );
}
