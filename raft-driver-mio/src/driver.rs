//! Parts for code that runs a node in its own event loop, or supervises work under its lease. An application needs none of them.
//!
//! | to | use |
//! |---|---|
//! | run a complete node on your own transport, storage or runtime | [`raft_replica::member`], optionally with [`raft_net`] |
//! | store the term and vote of a bare [`raft_core`] node | [`Store`], [`Identity`], [`MAX_TERM`] |
//! | encrypt and authenticate its messages | [`Transport`], [`Opened`], [`DropReason`], [`TimingDigest`], [`MAX_DATAGRAM`] |
//! | stop work in time when a lease ends | [`Instant`], [`kill_budget`], [`takeover_wait`] |

pub use raft_net::{DropReason, MAX_DATAGRAM, TimingDigest};
pub use raft_replica::files::{Identity, MAX_TERM};
#[cfg(feature = "replication")]
pub use raft_replica::member::{MemberChange, Step};
pub use raft_replica::member::{kill_budget, takeover_wait};

pub use crate::clock::Instant;
pub use crate::store::Store;
pub use crate::transport::{Opened, Transport};
