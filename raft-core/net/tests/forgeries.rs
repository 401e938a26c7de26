//! Datagrams from senders without the cluster key. The node drops them, counts the reason and keeps
//! working.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{NodeId, Options, Term};
use raft_net::{Keyring, MAX_DATAGRAM, Opened, Transport};
use raft_replica::files::Identity;

use crate::frame::nodes::{VOTERS, keyring, members, random, timing, transport};
use crate::network::cluster_key;
use crate::scripted::{NODE, PEER, Scripted, each_kind, heartbeat, unknown_address};

/// A connected node, and an undelivered heartbeat that it would follow.
fn setup() -> (Scripted, Vec<u8>) {
    let mut test = Scripted::connected();
    let genuine = test.peer.seal(NODE, Some(&heartbeat(Term(7), 1))).to_vec();
    (test, genuine)
}

fn seal_each_kind(sender: &mut Transport, term: Term) -> Vec<Vec<u8>> {
    let seal = |message| sender.seal(NODE, Some(&message)).to_vec();
    each_kind(term).map(seal).into()
}

/// Checks that `forged` causes no change and no response, and that `genuine` is accepted
/// afterwards. Returns the number of forged datagrams by drop reason.
#[track_caller]
fn drops(test: &mut Scripted, forged: &[Vec<u8>], genuine: Vec<u8>) -> BTreeMap<String, u64> {
    test.take_sent();
    let decisions = test.decisions();
    let before = test.node().endpoint.drops().counts();
    test.deliver_from(unknown_address(), forged);
    assert_eq!(test.decisions(), decisions);
    assert_eq!(test.node().outbox, [], "the node responded");
    let mut counts = test.node().endpoint.drops().counts();

    test.deliver(&[genuine]);
    assert_eq!(test.view().leader, Some(PEER));
    test.assert_alive();

    for (reason, count) in &mut counts {
        *count -= before.get(reason).unwrap_or(&0);
    }
    counts.retain(|_, count| *count > 0);
    counts
}

fn counts<const N: usize>(counts: [(&str, usize); N]) -> BTreeMap<String, u64> {
    let owned = counts.map(|(reason, count)| (reason.to_owned(), count as u64));
    owned.into()
}

#[test]
fn each_kind_forged_without_the_key_is_dropped() {
    let (mut test, genuine) = setup();
    let mut forger = transport(PEER, 3, Some(keyring(&[(1, 0x5a)])));
    let forged = seal_each_kind(&mut forger, Term(7));
    let expected = counts([("unauthentic", forged.len())]);
    assert_eq!(drops(&mut test, &forged, genuine), expected);
}

#[test]
fn a_heartbeat_with_any_bit_flipped_is_dropped() {
    let (mut test, genuine) = setup();
    let flip = |bit: usize| {
        let mut flipped = genuine.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        flipped
    };
    let flipped: Vec<_> = (0..genuine.len() * 8).map(flip).collect();
    let counts = drops(&mut test, &flipped, genuine.clone());
    assert_eq!(counts.values().sum::<u64>(), flipped.len() as u64);
    // A flip in the header may be rejected for another reason first. The authentication tag catches
    // all others.
    let header = 1 + 1 + 4 + 1 + 1;
    assert!(counts["unauthentic"] >= 8 * (genuine.len() - header) as u64);
}

#[test]
fn a_heartbeat_of_any_other_length_is_dropped() {
    let (mut test, genuine) = setup();
    let prefixes = (0..genuine.len()).map(|length| genuine[..length].to_vec());
    let mut resized: Vec<_> = prefixes.collect();
    for padding in [1, 16, MAX_DATAGRAM - genuine.len()] {
        resized.push([&genuine[..], &vec![0; padding]].concat());
    }
    let counts = drops(&mut test, &resized, genuine);
    assert_eq!(counts.values().sum::<u64>(), resized.len() as u64);
    let is_expected = |reason: &String| reason == "malformed" || reason == "unauthentic";
    assert!(counts.keys().all(is_expected), "{counts:?}");
}

#[test]
fn misdirected_datagrams_are_dropped_and_counted_by_reason() {
    let (mut test, genuine) = setup();
    let message = heartbeat(Term(7), 1);
    let altered = |at: usize, value: u8| {
        let mut altered = genuine.clone();
        altered[at] = value;
        altered
    };
    let identity = Identity::new("other", PEER, members(&VOTERS));
    let timing = timing(Options::default());
    let mut other_cluster = Transport::new(&identity, timing, Some(cluster_key()), random(3));
    let datagrams = [
        // Version 1, an unknown cipher suite of version 2, and no encryption.
        altered(0, 0x11),
        altered(0, 0x22),
        altered(0, 0x20),
        // The key id.
        altered(1, 9),
        other_cluster.seal(NODE, Some(&message)).to_vec(),
        test.peer.seal(NodeId(3), Some(&message)).to_vec(),
        // The node id of the sender.
        altered(6, 77),
    ];
    assert_eq!(
        drops(&mut test, &datagrams, genuine),
        counts([
            ("version", 2),
            ("unsealed", 1),
            ("unknown_key", 1),
            ("other_cluster", 1),
            ("other_node", 1),
            ("unknown_peer", 1),
        ])
    );
}

fn replace_node_keys(test: &mut Scripted, keys: Keyring) {
    let now = test.network.now;
    test.network.node_mut(NODE).endpoint.replace_keys(now, keys);
}

#[test]
fn datagrams_encrypted_with_a_removed_key_are_dropped() {
    let mut test = Scripted::connected();
    let old = (4, 0x44);
    let new = (5, 0x55);
    test.peer.replace_keys(Some(keyring(&[old])));
    for keys in [&[old][..], &[new, old]] {
        replace_node_keys(&mut test, keyring(keys));
        test.assert_alive();
    }
    replace_node_keys(&mut test, keyring(&[new]));
    let outdated = seal_each_kind(&mut test.peer, Term(70));
    test.peer.replace_keys(Some(keyring(&[new])));
    let message = heartbeat(Term(100), 1);
    let genuine = test.peer.seal(NODE, Some(&message)).to_vec();
    let expected = counts([("unknown_key", outdated.len())]);
    assert_eq!(drops(&mut test, &outdated, genuine), expected);
}

#[test]
fn a_node_drops_its_own_datagrams() {
    let mut test = Scripted::connected();
    // The node responds to heartbeats and vote requests, and then campaigns.
    for message in each_kind(Term(3)) {
        test.send(Some(&message));
    }
    let reflected = test.take_sent();
    let mut kinds = BTreeSet::new();
    for datagram in &reflected {
        if let Opened::Message { message, .. } = test.peer.open(datagram) {
            kinds.insert(format!("{:?}", message.kind()));
        }
    }
    assert!(kinds.len() >= 3, "{kinds:?}");

    let before = test.decisions();
    test.deliver_from(unknown_address(), &reflected);
    assert_eq!(test.decisions(), before);
    assert_eq!(test.node().dropped("other_node"), reflected.len() as u64);
    test.assert_alive();
}
