//! The parser of the Redis protocol: any bytes, in packets of any size.

use std::assert_matches;

use raft_kv::{Limits, Next, Now};
use raft_replica::{CommandError, Refusal};

use super::member::connect;
use super::wire::{Response, request, responses};

/// Checks the bytes as a client's input, and as an argument.
pub fn check(bytes: &[u8]) {
    let bytes = &bytes[..bytes.len().min(4096)];
    let small = Limits {
        key: 16,
        value: 64,
        request: 512,
        ..Limits::default()
    };
    for limits in [Limits::default(), small] {
        let whole = converse(limits, bytes, usize::MAX);
        for packet in [1, 7] {
            assert_eq!(
                converse(limits, bytes, packet),
                whole,
                "packets of {packet} bytes"
            );
        }
        // No argument is ever taken for a command, even one above a limit.
        let input = [request(&[b"ECHO", bytes]), request(&[b"PING"])].concat();
        let [echo, pong] = converse(limits, &input, 13)
            .try_into()
            .expect("two responses");
        assert_eq!(pong, Response::Text(b"PONG".to_vec()));
        if bytes.len() <= limits.value {
            assert_eq!(echo, Response::Text(bytes.to_vec()))
        } else {
            assert_matches!(echo, Response::Error(_), "{echo:?}")
        }
    }
}

/// The member refuses all reads and writes, so no response depends on how commands share log
/// entries.
fn converse(limits: Limits, bytes: &[u8], packet: usize) -> Vec<Response> {
    let mut client = connect(limits);
    let mut output = Vec::new();
    let refusal = || CommandError::Refused(Refusal::Removed);
    for packet in bytes.chunks(packet) {
        client.receive(packet);
        loop {
            match client.next(&Now::default()) {
                Next::Read => client.refuse(&refusal()),
                Next::Propose(_) => client.answer(Err(refusal())),
                Next::Close => return responses(&output),
                _ if client.output().is_empty() => break,
                _ => {
                    output.extend(client.output());
                    client.sent(client.output().len());
                }
            }
        }
        assert!(
            client.memory() <= 2 * (limits.request + limits.pipeline),
            "an announced length takes memory"
        );
    }
    responses(&output)
}
