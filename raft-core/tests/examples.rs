//! Runs the examples. Those with threads replicate some state and kill nodes, and fail after a minute without progress.

#[path = "../examples/election.rs"]
mod election;

#[path = "../examples/members.rs"]
mod members;

#[path = "../examples/threads.rs"]
mod threads;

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
