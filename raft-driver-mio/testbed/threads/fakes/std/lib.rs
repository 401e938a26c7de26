//! The standard library with shuttle's threads, thread-locals, locks, channels and atomics. The
//! scheduler may switch threads at each of their operations.

pub use shuttle::{thread, thread_local};
pub use std::*;

pub mod sync {
    pub use shuttle::sync::*;
    pub use std::sync::OnceLock;
}
