//! `raft exec` and hooks, with real processes, sockets and signals.
#![cfg(target_os = "linux")]

mod exits;
mod failover;
mod faults;
mod health;
mod hooks;
mod hung;
mod kernel;
mod ledger;
mod members;
mod orderly;
mod outages;
mod privileges;
mod rehearsal;
mod restore;
mod sandbox;
mod stuck_hooks;
mod unit;

/// The entry point of the child processes that other tests start. Run as an ordinary test, it does
/// nothing.
#[test]
fn instance() {
    ledger::run_instance();
}
