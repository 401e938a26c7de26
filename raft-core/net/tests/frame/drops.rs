//! The reasons to drop a datagram.

use std::assert_matches;

use raft_core::message::RequestVoteResponse;
use raft_core::{Message, NodeId, Options, Term};
use raft_net::{DropReason, MAX_DATAGRAM, Opened, Transport};
use raft_replica::files::{Identity, MAX_TERM};

use super::nodes::{
    A, AnyMessage, B, CLUSTER, VOTERS, encrypted, exchange_challenges, keyring, members, messages,
    pair, plaintext, random, timing, transport,
};

fn vote(term: Term) -> Message {
    Message::RequestVoteResponse(RequestVoteResponse {
        term,
        vote_granted: true,
    })
}

/// The reason why node B, with these keys, drops a datagram from `sender`.
fn dropped(mut sender: Transport, mut receiver: Transport) -> DropReason {
    let datagram = sender.seal(B, Some(&vote(Term(1)))).to_vec();
    match receiver.open(&datagram) {
        Opened::Dropped(reason) => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn nodes_with_and_without_a_key_drop_each_others_datagrams() {
    assert_eq!(
        dropped(plaintext(A, 1), encrypted(B, 2)),
        DropReason::Unsealed
    );
    assert_eq!(
        dropped(encrypted(A, 1), plaintext(B, 2)),
        DropReason::Sealed
    );

    // The same after a change of keys.
    let (mut a, mut b) = pair(encrypted);
    b.replace_keys(None);
    let datagram = a.seal(B, None).to_vec();
    assert_eq!(b.open(&datagram), Opened::Dropped(DropReason::Sealed));
}

#[test]
fn datagrams_of_other_clusters_nodes_keys_and_timings_are_counted_by_reason() {
    for keys in [None, Some(keyring(&[(1, 7)]))] {
        let node = |cluster, id, voters: &[NodeId], options| {
            let identity = Identity::new(cluster, id, members(voters));
            Transport::new(&identity, timing(options), keys.clone(), random(1))
        };
        let receiver = || transport(B, 2, keys.clone());
        let default = Options::default();
        let other = Options {
            heartbeat_interval: default.heartbeat_interval / 2,
            ..default
        };
        assert_eq!(
            dropped(node("other", A, &VOTERS, default), receiver()),
            DropReason::OtherCluster
        );
        assert_eq!(
            dropped(node(CLUSTER, NodeId(4), &VOTERS, default), receiver()),
            DropReason::UnknownPeer
        );
        assert_eq!(
            dropped(node(CLUSTER, A, &VOTERS, other), receiver()),
            DropReason::OtherTiming
        );
        // The sender has a different set of voters.
        for voters in [
            &[A, B][..],
            &[A, B, NodeId(4)],
            &[A, B, NodeId(3), NodeId(4)],
        ] {
            assert_eq!(
                dropped(node(CLUSTER, A, voters, other), receiver()),
                DropReason::OtherVoters
            );
        }
        assert_eq!(
            dropped(
                node(CLUSTER, A, &VOTERS, default),
                transport(NodeId(3), 2, keys.clone())
            ),
            DropReason::OtherNode
        );
    }
    let with = |id, keys: &[(u8, u8)]| transport(id, 1, Some(keyring(keys)));
    assert_eq!(
        dropped(with(A, &[(1, 7)]), with(B, &[(2, 7)])),
        DropReason::UnknownKey
    );
    assert_eq!(
        dropped(with(A, &[(1, 7)]), with(B, &[(1, 8)])),
        DropReason::Unauthentic
    );
}

/// A joining node has no digest of the initial members to send or compare. It must still be able to
/// communicate.
#[test]
fn a_joining_node_need_not_know_the_initial_members() {
    let member = || {
        let mut member = encrypted(A, 1);
        member.set_peers(&[B, NodeId(4)]);
        member
    };
    let joining = || {
        let identity = Identity::new(CLUSTER, NodeId(4), members(&[]));
        let timing = timing(Options::default());
        let keys = keyring(&[(1, 7)]);
        let mut joining = Transport::new(&identity, timing, Some(keys), random(4));
        joining.set_peers(&[A]);
        joining
    };
    let mut a = member();
    let mut b = joining();
    let datagram = a.seal(NodeId(4), None).to_vec();
    assert_matches!(b.open(&datagram), Opened::Stale { from: A, .. });
    let datagram = b.seal(A, None).to_vec();
    assert_matches!(
        a.open(&datagram),
        Opened::Stale {
            from: NodeId(4),
            ..
        }
    );
}

/// Votes would be dropped until a new exchange of challenges had completed.
#[test]
fn a_membership_change_keeps_the_challenges_of_the_remaining_peers() {
    let (mut a, mut b) = pair(encrypted);
    a.set_peers(&[NodeId(4), B]);
    let message = vote(Term(1));
    let datagram = a.seal(B, Some(&message)).to_vec();
    assert_eq!(b.open(&datagram), Opened::Message { from: A, message });
    let datagram = b.seal(A, Some(&message)).to_vec();
    assert_eq!(a.open(&datagram), Opened::Message { from: B, message });
    a.set_peers(&[NodeId(4)]);
    assert_eq!(a.open(&datagram), Opened::Dropped(DropReason::UnknownPeer));
}

/// The names of the two clusters have the same four-byte digest.
#[test]
fn the_name_of_the_cluster_is_authenticated() {
    let one = "plumless";
    let two = "buckeroo";
    assert_eq!(
        crc32fast::hash(one.as_bytes()),
        crc32fast::hash(two.as_bytes())
    );
    let node = |cluster: &str, id| {
        let identity = Identity::new(cluster, id, members(&VOTERS));
        let keys = keyring(&[(1, 7)]);
        Transport::new(&identity, timing(Options::default()), Some(keys), random(1))
    };
    assert_eq!(dropped(node(one, A), node(two, B)), DropReason::Unauthentic);
}

#[test]
fn a_datagram_sent_back_to_its_sender_is_dropped() {
    for make in [encrypted, plaintext] {
        let (mut a, mut b) = pair(make);
        let datagram = a.seal(B, Some(&vote(Term(1)))).to_vec();
        assert_eq!(a.open(&datagram), Opened::Dropped(DropReason::OtherNode));
        assert_matches!(b.open(&datagram), Opened::Message { .. });
    }
}

#[test]
fn an_implausible_term_is_dropped() {
    let (mut a, mut b) = pair(encrypted);
    let datagram = a.seal(B, Some(&vote(Term(MAX_TERM.0 - 1)))).to_vec();
    assert_matches!(b.open(&datagram), Opened::Message { .. });
    for (_, message) in messages(MAX_TERM.0, 0, 0) {
        let datagram = a.seal(B, Some(&message)).to_vec();
        assert_eq!(
            b.open(&datagram),
            Opened::Dropped(DropReason::ImplausibleTerm)
        );
    }
}

#[test]
fn a_frame_of_another_version_is_dropped() {
    let (mut a, mut b) = pair(encrypted);
    let mut datagram = a.seal(B, None).to_vec();
    for first in 0..=u8::MAX {
        datagram[0] = first;
        let expected = match first {
            0x21 => continue,
            0x20 => DropReason::Unsealed,
            _ => DropReason::Version,
        };
        assert_eq!(b.open(&datagram), Opened::Dropped(expected), "{first:#x}");
    }
}

#[test]
fn a_datagram_of_any_other_length_is_dropped() {
    for make in [encrypted, plaintext] {
        let (mut a, mut b) = pair(make);
        let datagram = a.seal(B, Some(&vote(Term(1)))).to_vec();
        for length in 0..datagram.len() {
            assert_matches!(b.open(&datagram[..length]), Opened::Dropped(_), "{length}");
        }
        for extra in [1, 16, MAX_DATAGRAM - datagram.len(), MAX_DATAGRAM] {
            let longer = [&datagram[..], &vec![0; extra]].concat();
            assert_matches!(b.open(&longer), Opened::Dropped(_), "{extra}");
        }
        assert_matches!(b.open(&datagram), Opened::Message { .. });
    }
}

/// The length is checked before the decryption.
#[test]
fn a_datagram_of_more_than_1200_bytes_is_not_decrypted() {
    let (mut a, mut b) = pair(encrypted);
    let mut datagram = a.seal(B, Some(&vote(Term(1)))).to_vec();
    datagram.resize(MAX_DATAGRAM, 0);
    assert_eq!(b.open(&datagram), Opened::Dropped(DropReason::Unauthentic));
    datagram.push(0);
    assert_eq!(b.open(&datagram), Opened::Dropped(DropReason::Malformed));
}

/// A plaintext frame from A to B with any content and a valid checksum.
fn plaintext_frame_around(inner: &[u8]) -> Vec<u8> {
    let empty = plaintext(A, 1).seal(B, None).to_vec();
    let header = &empty[..8];
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&(CLUSTER.len() as u64).to_le_bytes());
    hasher.update(CLUSTER.as_bytes());
    hasher.update(header);
    hasher.update(inner);
    [header, inner, &hasher.finalize().to_le_bytes()].concat()
}

/// The content of a plaintext frame, between header and checksum.
fn inner(datagram: &[u8]) -> Vec<u8> {
    datagram[8..datagram.len() - 4].to_vec()
}

#[test]
fn bytes_after_the_message_are_refused_though_the_checksum_holds() {
    let (mut a, mut b) = pair(plaintext);
    let whole = inner(a.seal(B, Some(&vote(Term(1)))));
    let mut longer = whole.clone();
    longer.push(0);
    assert_eq!(
        b.open(&plaintext_frame_around(&longer)),
        Opened::Dropped(DropReason::Malformed)
    );
    assert_matches!(
        b.open(&plaintext_frame_around(&whole)),
        Opened::Message { .. }
    );
}

testkit::seeded::properties! {
    /// Every bit of a datagram matters.
    fn a_datagram_with_one_bit_flipped_is_dropped(message: AnyMessage, with_key: bool) -> bool {
        let (mut a, mut b) = pair(if with_key { encrypted } else { plaintext });
        let datagram = a.seal(B, Some(&message.0)).to_vec();
        (0..datagram.len() * 8).all(|bit| {
            let mut flipped = datagram.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            matches!(b.open(&flipped), Opened::Dropped(_))
        })
    }

    fn any_bytes_are_dropped(bytes: Vec<u8>, with_key: bool) -> bool {
        let (mut a, mut b) = pair(if with_key { encrypted } else { plaintext });
        // With and without one of our headers.
        let header = a.seal(B, None).split_at(8).0.to_vec();
        matches!(b.open(&bytes), Opened::Dropped(_))
            && matches!(b.open(&[&header[..], &bytes].concat()), Opened::Dropped(_))
    }

    /// Anybody can compute the checksum. Any content behind it must leave the node working.
    fn any_bytes_behind_a_valid_checksum_do_no_harm(bytes: Vec<u8>, keep: u8, tail: Vec<u8>) -> bool {
        let (mut a, mut b) = pair(plaintext);
        let mut spliced = inner(a.seal(B, None));
        spliced.truncate(usize::from(keep) % (spliced.len() + 1));
        spliced.extend(tail);
        b.open(&plaintext_frame_around(&bytes));
        b.open(&plaintext_frame_around(&spliced));
        exchange_challenges(&mut a, &mut b);
        let datagram = a.seal(B, Some(&vote(Term(1)))).to_vec();
        matches!(b.open(&datagram), Opened::Message { .. })
    }
}
