//! Runs the examples. Each replicates some state and kills nodes, and fails after a minute without progress.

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
