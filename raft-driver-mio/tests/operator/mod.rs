//! The commands of the program `raft`, with real processes on loopback addresses.

mod config;
mod control;
mod fence;
mod http;
mod kv;
mod members;
mod metrics;
mod status;
mod systemd;
