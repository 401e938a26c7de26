//! `cargo test -p raft-replica` passes without running the crate's unit tests, so this says where
//! they are.

fn main() {
    eprintln!(
        "note: the package raft-replica runs only its doctests. For its unit and integration tests, \
         use `cargo test -p raft-replica-tests` or `cargo test --workspace`."
    );
}
