//! The encoding of messages (feature `wire`). Nodes of different versions must agree on the bytes.

use core::time::Duration;

use raft_core::log::{Change, Entries};
use raft_core::message::{
    AppendEntries, AppendEntriesResponse, AppendResult, Heartbeat, HeartbeatResponse,
    RequestPreVote, RequestPreVoteResponse, RequestVote, RequestVoteResponse, Round, TimeoutNow,
};
use raft_core::wire::{MAX_LEN, Malformed, decode, encode};
use raft_core::{LogPosition, Message, NodeId, Term};

use super::arbitrary::{self, Choice, check, event};
use crate::common::log;

/// A message of each kind with these numbers.
fn one_of_each(number: u64, last_log: LogPosition, yes: bool, lease: Duration) -> [Message; 9] {
    let term = Term(number);
    let round = Round(number);
    let nonce = number;
    let index = last_log.index;
    let change = Change::Remove(NodeId(number));
    [
        Message::RequestVote(RequestVote {
            term,
            last_log,
            leadership_transfer: yes,
        }),
        Message::RequestVoteResponse(RequestVoteResponse {
            term,
            vote_granted: yes,
        }),
        Message::Heartbeat(Heartbeat { term, round, lease }),
        Message::HeartbeatResponse(HeartbeatResponse {
            term,
            success: yes,
            round,
            can_campaign: !yes,
            commit: index,
        }),
        Message::RequestPreVote(RequestPreVote {
            prospective_term: term,
            last_log,
            nonce,
        }),
        Message::RequestPreVoteResponse(RequestPreVoteResponse {
            term,
            nonce,
            vote_granted: yes,
            leading: false,
        }),
        Message::TimeoutNow(TimeoutNow { term, stopped: yes }),
        Message::AppendEntries(AppendEntries {
            term,
            round,
            lease,
            prev_log: last_log,
            entries: Entries { term, count: 1 },
            change: Some(change),
            leader_commit: index,
            compacted: !yes,
        }),
        Message::AppendEntriesResponse(AppendEntriesResponse {
            term,
            round,
            result: AppendResult::Refused {
                prev: index,
                hint: last_log,
            },
        }),
    ]
}

// Postcard writes the kind, then the fields in order. Numbers have groups of seven bits, the lowest
// first. A lease is in microseconds. A change of these bytes needs a new version of the protocol.
#[test]
fn the_bytes_of_version_1_are_stable() {
    let messages = one_of_each(200, log(5, 300), true, Duration::from_millis(400));
    let golden: [&[u8]; 9] = [
        &[0, 0xC8, 1, 5, 0xAC, 2, 1],
        &[1, 0xC8, 1, 1],
        &[2, 0xC8, 1, 0xC8, 1, 0x80, 0xB5, 0x18],
        &[3, 0xC8, 1, 1, 0xC8, 1, 0, 0xAC, 2],
        &[4, 0xC8, 1, 5, 0xAC, 2, 0xC8, 1],
        &[5, 0xC8, 1, 0xC8, 1, 1, 0],
        &[6, 0xC8, 1, 1],
        &[
            7, 200, 1, 200, 1, 128, 181, 24, 5, 172, 2, 200, 1, 1, 1, 2, 200, 1, 172, 2, 0,
        ],
        &[8, 200, 1, 200, 1, 1, 172, 2, 5, 172, 2],
    ];
    for (message, bytes) in messages.iter().zip(golden) {
        assert_eq!(encode(message, &mut [0; MAX_LEN]), bytes, "{message:?}");
        assert_eq!(decode(bytes), Ok(*message));
    }
}

#[test]
fn the_longest_messages_fit_the_buffer() {
    let lease = Duration::from_micros(u64::MAX);
    let longest = one_of_each(u64::MAX, log(u64::MAX, u64::MAX), true, lease);
    let lengths = longest.map(|message| {
        let mut buffer = [0; MAX_LEN];
        let bytes = encode(&message, &mut buffer);
        assert_eq!(decode(bytes), Ok(message));
        bytes.len()
    });
    assert_eq!(lengths, [32, 12, 31, 33, 41, 23, 12, 85, 52]);
}

#[test]
fn a_decoded_message_equals_the_encoded_message() {
    fn property(setup: u8, choices: Vec<Choice>) {
        let node = arbitrary::node(setup, 7);
        for choice in choices {
            if let raft_core::Event::Receive { message, .. } = event(&node, choice) {
                assert_eq!(decode(encode(&message, &mut [0; MAX_LEN])), Ok(message));
            }
        }
    }
    check(500, 100, property as fn(u8, Vec<Choice>));
}

#[test]
fn arbitrary_bytes_are_decoded_or_refused() {
    fn property(bytes: Vec<u8>, kind: u8) {
        let kinds = core::iter::once(kind % 7).chain(bytes.iter().copied());
        for bytes in [bytes.clone(), kinds.collect()] {
            if let Ok(message) = decode(&bytes) {
                assert_eq!(decode(encode(&message, &mut [0; MAX_LEN])), Ok(message));
            }
        }
    }
    check(5_000, 80, property as fn(Vec<u8>, u8));
}

#[test]
fn a_message_with_missing_or_extra_bytes_is_refused() {
    for message in one_of_each(200, log(5, 300), true, Duration::from_millis(400)) {
        let mut buffer = [0; MAX_LEN];
        let mut bytes = encode(&message, &mut buffer).to_vec();
        for length in 0..bytes.len() {
            assert!(decode(&bytes[..length]).is_err(), "{message:?}");
        }
        bytes.push(0);
        assert!(decode(&bytes).is_err());
    }
}

#[test]
fn an_unknown_kind_and_numbers_out_of_range_are_refused() {
    let too_long = [0xFF; 11];
    let no_bool = [1, 1, 2];
    let mut endless = vec![2, 1, 1];
    endless.extend([0xFF; 10]);
    for bytes in [&[7, 1, 1][..], &too_long, &no_bool, &endless, &[]] {
        let Malformed { .. } = decode(bytes).expect_err("no message");
    }
}

#[test]
fn the_error_says_that_the_bytes_are_not_a_message() {
    let refused = decode(&[0xff; 8]).map_err(|error| error.to_string());
    assert_eq!(refused, Err("the bytes are not a message".to_owned()));
}
