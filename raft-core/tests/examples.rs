//! Runs the examples that need no network.

#[path = "../examples/election.rs"]
mod election;

#[test]
fn the_election_of_the_manual_ends_after_two_leaders() {
    let example = include_str!("../examples/election.rs").replace("pub(crate) ", "");
    let code = &example[example.find("use std").unwrap()..];
    assert!(include_str!("../../raft-driver-mio/docs/manual/core.md").contains(code));
    election::main().unwrap();
}
