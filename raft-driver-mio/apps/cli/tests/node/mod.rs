//! `raft node`, as real processes on loopback addresses.

mod comparison;
#[cfg(target_os = "linux")]
mod mistakes;
#[cfg(target_os = "linux")]
mod process;
#[cfg(target_os = "linux")]
mod refusals;
#[cfg(target_os = "linux")]
mod reload;
