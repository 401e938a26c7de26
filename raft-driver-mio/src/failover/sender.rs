//! Sends the prepared transfers of another process after its exit.
//!
//! The only proof of an exit is a pidfd that has become readable, or a pid that no longer exists.
//! Both mean that all threads are gone. A live process can close a pipe or a socket, and its other
//! threads serve reads while one of them panics.

use std::fs::File;
use std::net::UdpSocket;
use std::os::fd::{AsFd, OwnedFd};
use std::thread::sleep;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::process::{Pid, PidfdFlags, pidfd_open};

use super::file::{self, Datagram};
use super::{FailoverError, failed};
use crate::clock::Instant;

/// Nothing acknowledges a transfer, so it is repeated. The pause outlasts a short burst of losses.
const COPIES: u32 = 4;
const COPY_INTERVAL: Duration = Duration::from_millis(5);

/// Sends the transfers that another process has [prepared](super::prepare_transfers), once that
/// process has exited. It needs no key.
///
/// Use it directly if your own supervisor must first see to it that the leader's work has ended.
/// Otherwise call [`enable_fast_failover`](crate::enable_fast_failover).
#[derive(Debug)]
pub struct TransferSender {
    file: File,
    /// The pidfd, or `None` if the process had already exited.
    process: Option<OwnedFd>,
    exited_by: Option<Instant>,
}

impl TransferSender {
    /// A sender for the parent of this process, which has the id `pid` and writes to `file`.
    ///
    /// # Errors
    ///
    /// The system has no pidfds, or that process is not the parent.
    pub fn of_parent(file: File, pid: u32) -> Result<TransferSender, FailoverError> {
        // In another PID namespace, the id of a live parent would look like that of a dead process.
        if std::os::unix::process::parent_id() != pid {
            return Err(failed("getppid")(Errno::SRCH));
        }
        TransferSender::of_process(file, pid)
    }

    /// A sender for the process that writes to `file`, which may have exited already. `pid` must be
    /// its id in the PID namespace of the caller.
    ///
    /// # Errors
    ///
    /// The system has no pidfds.
    pub fn of_process(file: File, pid: u32) -> Result<TransferSender, FailoverError> {
        let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
        let open = |pid| pidfd_open(pid, PidfdFlags::empty());
        // If the id has been reused, this waits for a stranger, but the process is dead anyway.
        let process = match pid.map_or(Err(Errno::INVAL), open) {
            Ok(process) => Some(process),
            Err(Errno::SRCH) => None,
            Err(error) => return Err(failed("pidfd_open")(error)),
        };
        Ok(TransferSender {
            file,
            process,
            exited_by: None,
        })
    }

    /// Declares that the process had exited by this time, so that the time for its work to stop
    /// counts from then. This is ignored if the process still existed when the sender was created.
    pub fn set_exited_by(&mut self, time: Instant) {
        self.exited_by = self.process.is_none().then_some(time);
    }

    /// Whether the file holds a transfer right now.
    pub fn has_transfer(&self) -> bool {
        !file::read(&self.file).is_empty()
    }

    /// Sleeps until the process has exited, and then sends its transfers by UDP. With
    /// [`Work::MayRun`](crate::Work::MayRun), it first gives that work its time to stop. Returns
    /// false, and sends nothing, if the process still runs after `timeout`.
    ///
    /// # Errors
    ///
    /// Waiting has failed. Nothing was sent.
    pub fn send_after_exit(self, timeout: Duration) -> Result<bool, FailoverError> {
        if let Some(process) = &self.process
            && !is_readable_within(process, timeout).map_err(failed("ppoll"))?
        {
            return Ok(false);
        }
        let datagrams = file::read(&self.file);
        let Some(wait) = datagrams.iter().map(|datagram| datagram.wait).max() else {
            return Ok(true);
        };
        sleep(wait.saturating_sub(self.time_since_exit()));
        for copy in 0..COPIES {
            if copy > 0 {
                sleep(COPY_INTERVAL);
            }
            datagrams.iter().for_each(send);
        }
        Ok(true)
    }

    /// The time that has surely passed since the exit.
    fn time_since_exit(&self) -> Duration {
        let since = |exit| Instant::now().saturating_duration_since(exit);
        self.exited_by.map_or(Duration::ZERO, since)
    }
}

/// Sleeps until the descriptor is readable. A hang-up or an error of it does not count.
pub(super) fn is_readable_within(source: &impl AsFd, timeout: Duration) -> Result<bool, Errno> {
    let timeout = Timespec::try_from(timeout).ok();
    let mut sources = [PollFd::new(source, PollFlags::IN)];
    retry_on_intr(|| poll(&mut sources, timeout.as_ref()))?;
    Ok(sources[0].revents().contains(PollFlags::IN))
}

/// An error is like a lost datagram, which costs only an election timeout.
fn send(datagram: &Datagram) {
    // The node's own port must stay free for its restart.
    let mut from = datagram.from;
    from.set_port(0);
    if let Ok(socket) = UdpSocket::bind(from) {
        let _ = socket.send_to(&datagram.bytes, datagram.to);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No process has this id, because the kernel's limit is lower.
    const DEAD: u32 = i32::MAX as u32;

    #[test]
    fn a_declared_exit_shortens_the_wait_only_if_the_process_is_gone() {
        for (pid, is_shortened) in [(DEAD, true), (std::process::id(), false)] {
            let file = file::in_memory().expect("a file");
            let mut sender = TransferSender::of_process(file, pid).expect("a sender");
            assert!(sender.time_since_exit().is_zero());
            sender.set_exited_by(Instant::at(Duration::ZERO));
            assert_eq!(!sender.time_since_exit().is_zero(), is_shortened);
        }
    }

    #[test]
    fn a_parent_that_cannot_be_found_does_not_count_as_dead() {
        let file = file::in_memory().expect("a file");
        assert!(TransferSender::of_parent(file, DEAD).is_err());
    }
}
