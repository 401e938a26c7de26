//! `cargo test -p raft-net` passes without running the crate's unit tests, so this says where they
//! are.

fn main() {
    eprintln!(
        "note: the package raft-net runs only its doctests. For its unit and integration tests, \
         use `cargo test -p raft-net-tests` or `cargo test --workspace`."
    );
}
