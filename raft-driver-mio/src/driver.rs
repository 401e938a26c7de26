//! For code that supervises work under a node's lease, or runs a server beside the node. Most
//! applications need none of this.
//!
//! To run a node on your own transport, storage or runtime, use [`raft_replica::member`],
//! optionally with [`raft_net`].

pub use raft_replica::member::{Permit, Supervision, kill_budget, takeover_wait};

pub use crate::clock::Instant;
#[cfg(target_os = "linux")]
pub use crate::failover::{TransferSender, prepare_transfers};
pub use crate::metrics::MetricsWriter;
