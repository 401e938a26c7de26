//! `raft exec` and hooks, with real processes, sockets and signals.
#![cfg(all(feature = "cli", target_os = "linux"))]

mod ends;
mod faults;
mod hooks;
mod hung;
mod ledger;
mod members;
mod orderly;

/// The instance that other tests run. As a test it has no ledger and passes.
#[test]
fn instance() {
    ledger::run_instance();
}
