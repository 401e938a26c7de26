//! Nodes on real sockets, in this process.

mod cluster;
mod duel;
mod forgeries;
#[cfg(feature = "replication")]
pub(crate) mod futures;
mod handover;
mod hostile;
#[cfg(feature = "replication")]
mod linearizable;
#[cfg(feature = "replication")]
pub(crate) mod members;
#[cfg(feature = "replication")]
mod outages;
mod replays;
#[cfg(feature = "replication")]
pub(crate) mod replicated;
mod status;
mod trace;
#[cfg(feature = "replication")]
mod user_key;
