//! Runs the examples. Those with threads replicate some state and kill nodes, and fail after a minute without progress.

#[path = "../examples/election.rs"]
mod election;

#[path = "../examples/members.rs"]
mod members;

#[path = "../examples/threads.rs"]
mod threads;

use std::collections::BTreeMap;

use boot_time::Instant;
use getrandom::SysRng;
use members::{Host, NODES, Received, State};
use raft_core::{Action, Config, Event, HardState, LogIndex, LogPosition, Membership};
use raft_core::{MemoryLog, Next, Node, Options, Term};
use rand_core::UnwrapErr;

#[test]
fn a_cluster_grows_by_snapshots() {
    members::main().unwrap();
}

#[test]
fn threads_replicate_a_map_and_replace_leaders() {
    threads::main().unwrap();
}

#[test]
fn the_election_of_the_manual_ends_after_two_leaders() {
    let example = include_str!("../examples/election.rs").replace("pub(crate) ", "");
    let code = &example[example.find("use std").unwrap()..];
    assert!(include_str!("../../raft-driver-mio/docs/manual/core.md").contains(code));
    election::main().unwrap();
}

#[test]
fn snapshots_that_arrive_together_are_installed_by_their_position() {
    for order in [[120, 100], [100, 120]] {
        let (id, members) = (NODES[1], Membership::new(&NODES).unwrap());
        let mut host = Host {
            id,
            log: MemoryLog::new(members.clone()),
            state: State::default(),
            snapshot: None,
            outboxes: BTreeMap::new(),
        };
        let (config, log) = (
            Config::new(id, Options::default()).unwrap(),
            host.log.stored().unwrap(),
        );
        let mut node =
            Node::restore_with_log(config, HardState::first_boot(), log, UnwrapErr(SysRng))
                .unwrap();
        let mut received = Received::new();
        for last in order {
            let position = LogPosition {
                term: Term(1),
                index: LogIndex(last.into()),
            };
            let state = State {
                applied: position,
                numbers: (1..=last).collect(),
            };
            received.insert(position, (state, members.clone()));
            let members = Box::new(members.clone());
            node.step(Event::SnapshotReceived { position, members });
        }
        loop {
            match node.next(Instant::now) {
                Next::CarryOut(Action::Log(change)) => {
                    host.carry_out(change, &mut node, &mut received)
                }
                Next::Wait(_) => break,
                _ => {}
            }
            assert_eq!(host.state.applied, host.log.base());
        }
        assert_eq!((host.state.numbers.len(), received.len()), (120, 0));
    }
}
