//! Replaces a leader whose process has died, without waiting for its lease to expire.
//!
//! A dead process holds no lease. So each leader keeps a *prepared transfer*, an encrypted
//! `TimeoutNow` for its successor, in a [`file`](mod@file). Another process, its [`sender`], sends
//! it after the leader's exit. The transfer overrides the lease, so the invariant is that **it
//! leaves the file only after the kernel has confirmed the exit of the process that has prepared
//! it**.

#[cfg(target_os = "linux")]
mod child;
#[cfg(target_os = "linux")]
mod file;
#[cfg(target_os = "linux")]
mod sender;

use std::io;

#[cfg(target_os = "linux")]
pub use file::prepare_transfers;
#[cfg(target_os = "linux")]
pub(crate) use file::{Datagram, Slot};
#[cfg(target_os = "linux")]
pub use sender::TransferSender;

/// Lets another node take over within milliseconds if this process dies while it leads, instead of
/// after an election timeout. **Call it first in `main`.** It applies to all nodes that the process
/// starts afterwards.
///
/// ```no_run
/// fn main() -> Result<(), Box<dyn std::error::Error>> {
///     raft_driver_mio::enable_fast_failover()?;
///     // Read the configuration, and start the node.
///     Ok(())
/// }
/// ```
///
/// It runs the current binary once more, as a child process in which this call never returns. The
/// child sleeps until the kernel confirms that this process has exited, and then sends a leadership
/// transfer that the leader has prepared. A host that fails, or a process that hangs, is still
/// replaced after the election timeout.
///
/// The successor may start its work at once. If the leader's work can outlive this process, set
/// [`Settings::kill_delay`](crate::Settings::kill_delay), with which a node prepares no transfer.
///
/// It has no effect on other systems than Linux, nor in a process that is forked afterwards.
///
/// # Errors
///
/// The child process could not be started. Nodes work without it, so you may log the error and go
/// on.
pub fn enable_fast_failover() -> Result<(), FailoverError> {
    #[cfg(target_os = "linux")]
    {
        TransferSender::run_if_spawned();
        if !file::is_set() {
            let file = file::in_memory()?;
            TransferSender::spawn(&file)?;
            prepare_transfers(file, crate::Work::Ended);
        }
    }
    Ok(())
}

/// Why [fast failover](enable_fast_failover) is not available. A dead leader is then replaced after
/// the election timeout.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum FailoverError {
    /// The named system call failed.
    #[error(
        "{0}, which fast failover needs: {1}: it takes Linux 5.3 or later, /proc, and a sandbox that allows this call"
    )]
    System(&'static str, io::Error),
    /// The child process did something else than to become the sender. This is the first line of
    /// its standard error, if it wrote one.
    #[error(
        "the process for fast failover did not start ({}): call enable_fast_failover first in `main`, because that process runs `main` too",
        .0.as_deref().unwrap_or("no response")
    )]
    NoSender(Option<String>),
}

#[cfg(target_os = "linux")]
fn failed<E: Into<io::Error>>(call: &'static str) -> impl Fn(E) -> FailoverError {
    move |error| FailoverError::System(call, error.into())
}
