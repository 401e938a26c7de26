//! Runs the examples that need no network.

#[path = "../examples/election.rs"]
mod election;

#[path = "../examples/files.rs"]
mod files;

#[test]
fn the_election_of_the_manual_ends_after_two_leaders() {
    let example = include_str!("../examples/election.rs").replace("pub(crate) ", "");
    let code = &example[example.find("use std").unwrap()..];
    assert!(include_str!("../../raft-driver-mio/docs/manual/core.md").contains(code));
    election::main().unwrap();
}

#[test]
fn a_state_of_a_hundred_packets_travels_as_a_file() {
    let root = tempfile::tempdir().unwrap();
    assert_eq!(files::replicate(root.path()).unwrap(), 1_000_000);
    for node in ["0", "1"] {
        let files = std::fs::read_dir(root.path().join(node)).unwrap().count();
        assert_eq!(files, 2, "the state and one snapshot remain");
    }
}
