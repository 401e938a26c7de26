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

/// Whether a read from a client of the store that does not fill its buffer is as good as `WouldBlock`.
///
/// mio guarantees another event only after a call has failed with `WouldBlock`, and on Windows there is none before that. But epoll(7)
/// documents that a short read is enough, which saves a system call for each command. That call costs up to 5 % of the store's rate.
#[cfg(feature = "kv")]
pub(crate) const SHORT_READ_DRAINS: bool = cfg!(target_os = "linux");

/// Whether to use quinn-udp. Its code for Windows does not run under Wine, so no test would cover it.
#[cfg(feature = "replication")]
pub(crate) const HAS_OFFLOAD: bool = cfg!(unix);
