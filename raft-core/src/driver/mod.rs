//! Building blocks for drivers: the event loop, timer deadlines, the lease, an in-memory log, the message codec and traces. None of them
//! performs I/O.

mod deadlines;
mod lead;
mod lease;
mod memory_log;
mod merge;
mod next;
mod node;
mod payload;
mod read;
#[cfg(feature = "serde")]
pub mod trace;
#[cfg(feature = "wire")]
pub mod wire;
mod writes;

pub use deadlines::Deadlines;
pub use lease::Lease;
pub use memory_log::{Entry, MemoryLog};
pub use next::Next;
pub use node::Node;
pub use payload::Payload;
pub use read::{LeadershipLost, Read};
