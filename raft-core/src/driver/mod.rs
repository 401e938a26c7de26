//! Building blocks for a driver of `Raft::step`: timer deadlines, the lease, the message codec and
//! traces. None of them performs I/O.

mod deadlines;
mod lease;
#[cfg(feature = "serde")]
pub mod trace;
#[cfg(feature = "wire")]
pub mod wire;

pub use deadlines::Deadlines;
pub use lease::Lease;
