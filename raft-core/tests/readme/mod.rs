//! Tests the loops in this crate's README, and the one in the main README. The other files here are
//! exact copies of them.

mod node;

use std::assert_matches;
use std::time::Duration;

use crate::common::split_mix::SplitMix64;

mod bare_step {
    use raft_core::config::Protocol;
    use raft_core::message::RequestVote;
    use raft_core::{Config, LogPosition, Membership, Options, Term};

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
        let state = HardState::first_boot();
        let last_log = LogPosition::default();
        let (raft, _) = Raft::restore(config, members, state, last_log, SplitMix64(1)).unwrap();
        let message = Message::RequestVote(RequestVote {
            term: Term(1),
            last_log,
            leadership_transfer: false,
        });
        for disk_works in [true, false] {
            let mut sent = Vec::new();
            let mut timers = Deadlines::new();
            let save = |state: HardState| {
                assert_eq!(state.voted_for, Some(from));
                let failure = std::io::Error::other("a failed write");
                disk_works.then_some(()).ok_or(failure)
            };
            let event = Event::Receive { from, message };
            let send = |to, _| sent.push(to);
            let result = handle(&mut raft.clone(), event, &mut timers, save, send);
            assert_eq!(result.is_ok(), disk_works);
            assert_eq!(sent, Vec::from_iter(disk_works.then_some(from)));
            assert_eq!(timers.earliest().is_some(), disk_works);
        }
    }
}

#[test]
fn the_step_in_the_main_readme_stores_and_sends_a_vote() {
    use raft_core::config::Protocol;
    use raft_core::message::RequestVote;
    use raft_core::{
        Action, Config, Deadlines, Event, HardState, LogPosition, Membership, Message, NodeId,
        Options, Raft, Term,
    };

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
    let config = Config::new(id, options).unwrap();
    let members = Membership::new(&[id, from]).unwrap();
    let mut disk = Disk(HardState::first_boot());
    let last_log = LogPosition::default();
    let (mut raft, _) = Raft::restore(config, members, disk.0, last_log, SplitMix64(1)).unwrap();
    let message = Message::RequestVote(RequestVote {
        term: Term(1),
        last_log,
        leadership_transfer: false,
    });
    let mut network = Vec::new();
    let mut timers = Deadlines::new();
    let now = Duration::ZERO;
    include!("step.rs");
    assert_eq!(disk.0.voted_for, Some(from));
    assert_matches!(
        network[..],
        [(to, Message::RequestVoteResponse(response))] if to == from && response.vote_granted
    );
}
