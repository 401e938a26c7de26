//! Nodes, keys and messages for the tests.

use std::assert_matches;
use std::time::Duration;

use quickcheck::{Arbitrary, Gen};
use raft_core::message::{
    Heartbeat, HeartbeatResponse, RequestPreVote, RequestPreVoteResponse, RequestVote,
    RequestVoteResponse, Round, TimeoutNow,
};
use raft_core::{Config, LogIndex, LogPosition, Membership, Message, NodeId, Options, Term};
use raft_net::{Keyring, Opened, TimingDigest, Transport};
use raft_replica::files::{Identity, MAX_TERM};

pub(crate) const CLUSTER: &str = "test";
pub(crate) const A: NodeId = NodeId(1);
pub(crate) const B: NodeId = NodeId(2);

/// A keyring. Each key is an id and a byte that the key repeats.
pub(crate) fn keyring(keys: &[(u8, u8)]) -> Keyring {
    let line = |(id, byte): &(u8, u8)| format!("{id}:{}\n", format!("{byte:02x}").repeat(32));
    Keyring::parse(&keys.iter().map(line).collect::<String>()).unwrap()
}

pub(crate) const VOTERS: [NodeId; 3] = [A, B, NodeId(3)];

pub(crate) fn members(voters: &[NodeId]) -> Membership {
    Membership::new(voters).unwrap()
}

pub(crate) fn identity(id: NodeId) -> Identity {
    Identity::new(CLUSTER, id, members(&VOTERS))
}

pub(crate) fn timing(options: Options) -> TimingDigest {
    let config = Config::new(A, options).unwrap();
    TimingDigest::new(&config, Duration::ZERO)
}

/// Pseudo-random bytes from a seed (SplitMix64).
pub(crate) fn random(mut seed: u64) -> impl FnMut(&mut [u8]) + Send + 'static {
    move |buffer| {
        for byte in buffer {
            seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut z = seed;
            z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            *byte = (z >> 56) as u8;
        }
    }
}

/// Node `id`, one of 1 to 3, with a key. Another `seed` stands for a restarted process.
pub(crate) fn encrypted(id: NodeId, seed: u64) -> Transport {
    transport(id, seed, Some(keyring(&[(1, 7)])))
}

/// The same without a key.
pub(crate) fn plaintext(id: NodeId, seed: u64) -> Transport {
    transport(id, seed, None)
}

pub(crate) fn transport(id: NodeId, seed: u64, keys: Option<Keyring>) -> Transport {
    let timing = timing(Options::default());
    Transport::new(&identity(id), timing, keys, random(seed))
}

/// Exchanges empty frames until A and B know each other's challenge.
pub(crate) fn exchange_challenges(a: &mut Transport, b: &mut Transport) {
    for _ in 0..2 {
        send_challenge(a, b, B);
        send_challenge(b, a, A);
    }
}

/// Delivers an empty frame from `from` to `to`, and the responses that follow.
pub(crate) fn send_challenge(from: &mut Transport, to: &mut Transport, id: NodeId) {
    let frame = from.seal(id, None).to_vec();
    let Opened::Stale {
        answer: response, ..
    } = to.open(&frame)
    else {
        return;
    };
    let response = response.to_vec();
    assert!(response.len() <= frame.len());
    assert_matches!(from.open(&response), Opened::Empty { .. });
}

/// Two nodes that know each other's challenge.
pub(crate) fn pair(make: impl Fn(NodeId, u64) -> Transport) -> (Transport, Transport) {
    let mut a = make(A, 1);
    let mut b = make(B, 2);
    exchange_challenges(&mut a, &mut b);
    (a, b)
}

/// A message of each kind with these numbers.
pub(crate) fn messages(term: u64, index: u64, round: u64) -> [(&'static str, Message); 7] {
    let term = Term(term);
    let nonce = u64::MAX;
    let last_log = LogPosition {
        term,
        index: LogIndex(index),
    };
    [
        (
            "RequestVote",
            Message::RequestVote(RequestVote {
                term,
                last_log,
                leadership_transfer: true,
            }),
        ),
        (
            "RequestVoteResponse",
            Message::RequestVoteResponse(RequestVoteResponse {
                term,
                vote_granted: true,
            }),
        ),
        (
            "Heartbeat",
            Message::Heartbeat(Heartbeat {
                term,
                round: Round(round),
                lease: Duration::from_millis(400),
            }),
        ),
        (
            "HeartbeatResponse",
            Message::HeartbeatResponse(HeartbeatResponse {
                term,
                success: true,
                round: Round(round),
                can_campaign: true,
                commit: LogIndex(0),
            }),
        ),
        (
            "RequestPreVote",
            Message::RequestPreVote(RequestPreVote {
                prospective_term: term,
                last_log,
                nonce,
            }),
        ),
        (
            "RequestPreVoteResponse",
            Message::RequestPreVoteResponse(RequestPreVoteResponse {
                term,
                nonce,
                vote_granted: true,
                leading: false,
            }),
        ),
        (
            "TimeoutNow",
            Message::TimeoutNow(TimeoutNow {
                term,
                stopped: true,
            }),
        ),
    ]
}

/// A message of any kind with any numbers, but a term below [`MAX_TERM`].
#[derive(Clone, Debug)]
pub(crate) struct AnyMessage(pub(crate) Message);

impl Arbitrary for AnyMessage {
    fn arbitrary(g: &mut Gen) -> Self {
        let term = u64::arbitrary(g) % MAX_TERM.0;
        let all = messages(term, u64::arbitrary(g), u64::arbitrary(g));
        AnyMessage(all[usize::arbitrary(g) % all.len()].1)
    }
}
