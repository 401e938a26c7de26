//! What differs between operating systems. `unix` and `windows` have the same interface.

mod closed;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

pub(crate) use closed::unless_closed;
#[cfg(unix)]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;

/// Whether to use quinn-udp. Its code for Windows does not run under Wine, so no test would cover
/// it.
#[cfg(feature = "replication")]
pub(crate) const HAS_OFFLOAD: bool = cfg!(unix);
