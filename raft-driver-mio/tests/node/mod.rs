//! Nodes on real sockets, in this process and as processes.

mod cluster;
mod duel;
mod forgeries;
#[cfg(feature = "replication")]
pub(crate) mod futures;
mod handover;
mod hostile;
#[cfg(feature = "kv")]
mod kv;
#[cfg(feature = "replication")]
mod linearizable;
#[cfg(feature = "replication")]
pub(crate) mod members;
#[cfg(all(feature = "cli", target_os = "linux"))]
mod mistakes;
#[cfg(feature = "replication")]
mod outages;
#[cfg(all(feature = "cli", target_os = "linux"))]
mod process;
#[cfg(all(feature = "cli", target_os = "linux"))]
mod refusals;
#[cfg(all(feature = "cli", target_os = "linux"))]
mod reload;
mod replays;
#[cfg(feature = "replication")]
pub(crate) mod replicated;
mod status;
mod trace;
