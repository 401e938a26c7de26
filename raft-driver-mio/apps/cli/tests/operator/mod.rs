//! The subcommands of the `raft` binary, with real processes on loopback addresses.

mod addresses;
mod backups;
mod closed;
mod config;
mod container;
mod control;
mod copies;
mod debian;
mod fence;
mod health;
pub(crate) mod http;
mod input;
mod interface;
mod isolated;
mod kv;
mod members;
mod memory;
mod metrics;
mod pause;
mod process;
mod root;
mod scheduled;
mod status;
mod syncs;
mod systemd;
mod tcp;
mod tls;
mod tokens;
mod user_key;
mod verify;

/// For tests that do not mind another election.
const QUICK: &str = "--election-timeout=200ms";
