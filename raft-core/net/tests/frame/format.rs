//! The bytes of frames.
//!
//! This is version 2. Numbers are little-endian, and varints are LEB128. Datagrams longer than
//! 1,200 bytes are rejected.
//!
//! | part | bytes | content |
//! |---|---|---|
//! | header, in cleartext | 1 | `0x21` with a key, `0x20` without |
//! | | 1 | key id, or 0 without a key |
//! | | 4 | CRC-32 of the cluster name |
//! | | 1 to 10 | source node id, varint |
//! | | 1 to 10 | destination node id, varint |
//! | nonce, only with a key | 24 | random |
//! | body, encrypted with a key | 4 | boot id |
//! | | 4 | digest of the heartbeat interval, election timeout, lease, takeover wait and protocol |
//! | | 4 | digest of the initial voters, or zero if a joining node does not know them yet |
//! | | 8 | challenge: a 4-byte counter and 4 random bytes |
//! | | 8 | echo, or zero if no challenge is known |
//! | | the rest | payload |
//! | trailer | 16 or 4 | Poly1305 tag, or CRC-32 without a key |
//!
//! The trailer covers the length of the cluster name (8 bytes), the name, the header and the body.
//! Rejecting a forged datagram costs at most one decryption.

use std::time::Duration;

use raft_core::config::Protocol;
use raft_core::message::TimeoutNow;
use raft_core::{Config, Message, NodeId, Options, Term};
use raft_net::{Keyring, MAX_DATAGRAM, Opened, TimingDigest, Transport};
use raft_replica::files::Identity;

use super::nodes::{
    A, AnyMessage, B, CLUSTER, encrypted, identity, keyring, members, messages, pair, plaintext,
    timing,
};

const HEARTBEAT: usize = 2;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A node whose random bytes count up from 1: boot id 01020304, challenge to node 2
/// 05060708090a0b0c, to node 3 0d…14, then nonces from 15.
fn counting(keys: Option<Keyring>) -> Transport {
    let mut next = 0u8;
    Transport::new(
        &identity(A),
        timing(Options::default()),
        keys,
        move |buffer| {
            for byte in buffer {
                next = next.wrapping_add(1);
                *byte = next;
            }
        },
    )
}

/// This format is released. Changing it requires a new frame version.
#[test]
fn golden_bytes() {
    let heartbeat = messages(7, 9, 300)[HEARTBEAT].1;
    let two_keys = || Some(keyring(&[(5, 0xaa), (6, 0xbb)]));
    let frames = [
        hex(counting(None).seal(B, None)),
        hex(counting(None).seal(B, Some(&heartbeat))),
        hex(counting(two_keys()).seal(B, Some(&heartbeat))),
    ];
    let expected = [
        "20000c7e7fd80102010203044c991f56878dcb2b05060708090a0b0c0000000000000000e2d17b1a",
        "20000c7e7fd80102010203044c991f56878dcb2b05060708090a0b0c00000000000000000207ac02\
         80b5184983389f",
        "21050c7e7fd801021112131415161718191a1b1c1d1e1f2021222324252627280f944c2ad085cc0e\
         ca4b23c22c1bdfed53c7b5ebf7cc55166e8137cf317b15750413313774b53516167d09bbb84e153d\
         45556a",
    ];
    assert_eq!(frames, expected);
}

#[test]
fn the_timing_digest_covers_exactly_the_shared_settings() {
    let default = Options::default();
    let digest = |options: Options, takeover_wait| {
        TimingDigest::new(&Config::new(A, options).unwrap(), takeover_wait)
    };
    let ours = timing(default);
    assert_eq!(format!("{ours:?}"), "TimingDigest([76, 153, 31, 86])");
    let witness = Options {
        witness: true,
        ..default
    };
    assert_eq!(timing(witness), ours);

    let ms = Duration::from_millis;
    let others = [
        Options {
            heartbeat_interval: ms(51),
            ..default
        },
        Options {
            election_timeout: ms(501),
            lease: Some(ms(400)),
            ..default
        },
        Options {
            lease: Some(ms(401)),
            ..default
        },
        Options {
            protocol: Protocol::Plain,
            ..default
        },
    ];
    for (index, other) in others.into_iter().enumerate() {
        assert_ne!(timing(other), ours, "{index}");
    }
    assert_ne!(digest(default, ms(1)), ours);
}

/// The sizes in the table above.
#[test]
fn sizes_of_datagrams() {
    let sizes = |term, index, round| {
        let mut encrypted = encrypted(A, 1);
        let mut plaintext = plaintext(A, 1);
        let mut sizes = vec![(
            "empty",
            encrypted.seal(B, None).len(),
            plaintext.seal(B, None).len(),
        )];
        for (name, message) in messages(term, index, round) {
            sizes.push((
                name,
                encrypted.seal(B, Some(&message)).len(),
                plaintext.seal(B, Some(&message)).len(),
            ));
        }
        sizes
    };
    // A young cluster without a log.
    assert_eq!(
        sizes(7, 0, 1000),
        [
            ("empty", 76, 40),
            ("RequestVote", 81, 45),
            ("RequestVoteResponse", 79, 43),
            ("Heartbeat", 83, 47),
            ("HeartbeatResponse", 83, 47),
            ("RequestPreVote", 90, 54),
            ("RequestPreVoteResponse", 90, 54),
            ("TimeoutNow", 79, 43),
        ]
    );
    // Two years of heartbeats every 50 ms, ten thousand elections, a billion entries.
    let old = sizes(10_000, 1_000_000_000, 1_261_440_000);
    assert_eq!(
        old,
        [
            ("empty", 76, 40),
            ("RequestVote", 87, 51),
            ("RequestVoteResponse", 80, 44),
            ("Heartbeat", 87, 51),
            ("HeartbeatResponse", 87, 51),
            ("RequestPreVote", 96, 60),
            ("RequestPreVoteResponse", 91, 55),
            ("TimeoutNow", 80, 44),
        ]
    );
    for (name, size, _) in old {
        assert!(size <= 102, "{name}: {size}");
    }
}

#[test]
fn the_longest_datagram_fits() {
    let me = NodeId(u64::MAX);
    let peer = NodeId(u64::MAX - 1);
    let mut a = Transport::new(
        &Identity::new(CLUSTER, me, members(&[me, peer])),
        timing(Options::default()),
        Some(keyring(&[(255, 1)])),
        |buffer| buffer.fill(0xff),
    );
    for (_, message) in messages(u64::MAX, u64::MAX, u64::MAX) {
        let datagram = a.seal(peer, Some(&message));
        assert!((1..=MAX_DATAGRAM).contains(&datagram.len()));
    }
}

#[test]
fn the_second_key_opens_datagrams_too() {
    let (mut a, mut b) = pair(|id, seed| {
        let keys = if id == A {
            [(1, 7), (2, 8)]
        } else {
            [(2, 8), (1, 7)]
        };
        super::nodes::transport(id, seed, Some(keyring(&keys)))
    });
    let message = Message::TimeoutNow(TimeoutNow {
        term: Term(1),
        stopped: false,
    });
    let datagram = a.seal(B, Some(&message)).to_vec();
    assert_eq!(b.open(&datagram), Opened::Message { from: A, message });
    // The last step of a rotation removes the old key.
    a.replace_keys(Some(keyring(&[(2, 8)])));
    let datagram = a.seal(B, Some(&message)).to_vec();
    assert_eq!(b.open(&datagram), Opened::Message { from: A, message });
}

/// An encrypted frame must not reveal its message, and must differ from other frames of the same
/// message.
#[test]
fn an_encrypted_frame_hides_its_message() {
    for (name, message) in messages(7_000_000_000, 9_000_000_000, 300) {
        let (mut plain, _) = pair(plaintext);
        let (mut secret, _) = pair(encrypted);
        let mut bytes = [0; raft_core::wire::MAX_LEN];
        let said = raft_core::wire::encode(&message, &mut bytes);
        let shows = |datagram: &[u8]| datagram.windows(said.len()).any(|bytes| bytes == said);
        assert!(shows(plain.seal(B, Some(&message))), "{name}");
        let first = secret.seal(B, Some(&message)).to_vec();
        let second = secret.seal(B, Some(&message)).to_vec();
        assert!(!shows(&first) && !shows(&second), "{name}");
        // After the header, two frames may share a few bytes by chance.
        let alike = first.iter().zip(&second).skip(8).filter(|(a, b)| a == b);
        assert!(alike.count() < 8, "{name}");
    }
}

testkit::seeded::properties! {
    fn every_message_survives_a_round_trip(messages: Vec<AnyMessage>, with_key: bool) -> bool {
        let (mut a, mut b) = pair(if with_key { encrypted } else { plaintext });
        messages.iter().all(|AnyMessage(message)| {
            let datagram = a.seal(B, Some(message)).to_vec();
            b.open(&datagram) == Opened::Message { from: A, message: *message }
        })
    }
}
