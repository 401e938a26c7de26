//! Tests the loop in this crate's README. `driver.rs` is an exact copy of it.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use crate::common::split_mix::SplitMix64;

include!("driver.rs");

#[test]
fn the_readme_shows_the_tested_loop() {
    let block = concat!("```rust\n", include_str!("driver.rs"), "```");
    assert!(include_str!("../../README.md").contains(block));
}

#[test]
fn three_loops_apply_the_same_commands() {
    let voters = [1, 2, 3].map(NodeId);
    let (senders, inboxes): (Vec<_>, Vec<_>) = voters.iter().map(|_| channel()).unzip();
    let (applied, reports) = channel();
    let mut logs = [const { Vec::new() }; 3];
    thread::scope(|scope| {
        // The loops exit when this is dropped.
        let network = Arc::new(senders);
        for (id, inbox) in voters.into_iter().zip(inboxes) {
            let (network, applied) = (Arc::downgrade(&network), &applied);
            let send = move |to: NodeId, input| {
                if let Some(network) = network.upgrade() {
                    network[to.0 as usize - 1].send(input).unwrap();
                }
            };
            let apply = move |command: &str| applied.send((id, command.to_owned())).unwrap();
            scope.spawn(move || run(id, &voters, SplitMix64(id.0), inbox, send, apply).unwrap());
        }
        let mut number = 0;
        while logs.iter().any(|log| log.len() < 5) {
            number += 1;
            assert!(number < 10_000, "no progress: {logs:?}");
            network[number % 3]
                .send(Input::Propose(number.to_string()))
                .unwrap();
            if let Ok((id, command)) = reports.recv_timeout(Duration::from_millis(10)) {
                logs[id.0 as usize - 1].push(command);
            }
        }
    });
    assert!(logs.iter().all(|log| log[..5] == logs[0][..5]), "{logs:?}");
}
