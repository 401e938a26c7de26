//! The parts of the key/value node that need no runtime. `main.rs` runs them on tokio and real
//! files, and `tests/all/checker.rs` runs the same code in a simulated cluster.

pub mod service;
pub mod storage;
pub mod store;

/// After an error, the process exits. A restart then recovers from what is on the disk.
pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
