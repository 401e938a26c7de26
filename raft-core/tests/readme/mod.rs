//! Tests the loops in this crate's README, and the one in the main README. The other files here are exact copies of them.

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

mod bare_step {
    use raft_core::{Config, LogPosition, Membership, Options, Protocol, RequestVote, Term};

    use super::SplitMix64;

    include!("handle.rs");

    #[test]
    fn the_readme_and_the_crate_documentation_begin_with_it() {
        let first_block = |text: &str| text.split("```").nth(1).unwrap().to_owned();
        let code = include_str!("handle.rs");
        let readme = include_str!("../../README.md").replacen("```", "", 2);
        assert_eq!(first_block(&readme), format!("rust\n{code}"));
        let rustdoc = include_str!("../../src/lib.rs").replace("//! ", "");
        let rustdoc = rustdoc.replace("//!", "");
        assert_eq!(first_block(&rustdoc), format!("\n{code}"));
    }

    #[test]
    fn a_vote_is_sent_only_if_it_was_saved() {
        let [id, from] = [1, 2].map(NodeId);
        let options = Options {
            protocol: Protocol::Plain,
            ..Options::default()
        };
        let config = Config::new(id, options).unwrap();
        let members = Membership::new(&[id, from]).unwrap();
        let (state, last_log) = (HardState::first_boot(), LogPosition::default());
        let (raft, _) = Raft::restore(config, members, state, last_log, SplitMix64(1)).unwrap();
        let message = Message::RequestVote(RequestVote {
            term: Term(1),
            last_log,
            leadership_transfer: false,
        });
        for disk_works in [true, false] {
            let (mut sent, mut timers) = (Vec::new(), Deadlines::new());
            let save = |state: HardState| {
                assert_eq!(state.voted_for, Some(from));
                let failure = std::io::Error::other("a failed write");
                disk_works.then_some(()).ok_or(failure)
            };
            let (event, send) = (Event::Receive { from, message }, |to, _| sent.push(to));
            let result = handle(&mut raft.clone(), event, &mut timers, save, send);
            assert_eq!(result.is_ok(), disk_works);
            assert_eq!(sent, Vec::from_iter(disk_works.then_some(from)));
            assert_eq!(timers.earliest().is_some(), disk_works);
        }
    }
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

#[test]
fn the_step_in_the_main_readme_stores_and_sends_a_vote() {
    use raft_core::{Deadlines, Event, LogPosition, Protocol, Raft, RequestVote, Term};

    struct Disk(HardState);
    impl Disk {
        fn save(&mut self, state: HardState) {
            self.0 = state;
        }
    }

    assert!(include_str!("../../../README.md").contains(include_str!("step.rs")));
    let [id, from] = [1, 2].map(NodeId);
    let options = Options {
        protocol: Protocol::Plain,
        ..Options::default()
    };
    let (config, members) = (
        Config::new(id, options).unwrap(),
        Membership::new(&[id, from]).unwrap(),
    );
    let (mut disk, last_log) = (Disk(HardState::first_boot()), LogPosition::default());
    let (mut raft, _) = Raft::restore(config, members, disk.0, last_log, SplitMix64(1)).unwrap();
    let message = Message::RequestVote(RequestVote {
        term: Term(1),
        last_log,
        leadership_transfer: false,
    });
    let (mut network, mut timers, now) = (Vec::new(), Deadlines::new(), Duration::ZERO);
    include!("step.rs");
    assert_eq!(disk.0.voted_for, Some(from));
    assert!(
        matches!(network[..], [(to, Message::RequestVoteResponse(it))] if to == from && it.vote_granted)
    );
}
