//! The supervisor's connection to its keeper.

use std::ffi::OsString;
use std::io::{self, Read};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::net::{SendFlags, send};

use super::protocol::{Notice, Order, line, next_line};

/// This program, even if its file was replaced or removed.
pub(crate) const THIS_PROGRAM: &str = "/proc/self/exe";

/// Timeout for the end of a keeper after its connection was closed.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A running keeper. If it is dropped, the connection closes, and the keeper kills the program and ends.
#[derive(Debug)]
pub(crate) struct Keeper {
    process: Child,
    link: Link,
}

/// Sends orders to a keeper. It closes if the keeper reads too slowly, which ends the program.
#[derive(Clone, Debug)]
pub(crate) struct Link(Arc<UnixStream>);

impl Keeper {
    /// Starts a keeper for `command`. `heard` is called with each notice, and with `None` at the end, on a thread of
    /// its own.
    pub(crate) fn start(
        command: &[OsString],
        grace: Duration,
        mut heard: impl FnMut(Option<Notice>) + Send + 'static,
    ) -> io::Result<Keeper> {
        let (ours, theirs) = UnixStream::pair()?;
        let grace = u64::try_from(grace.as_nanos()).unwrap_or(u64::MAX);
        let process = Command::new(THIS_PROGRAM)
            .arg0("raft")
            .args(["exec-keeper", &grace.to_string(), "--"])
            .args(command)
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            // Ctrl-C and Ctrl-Z go to the supervisor only.
            .process_group(0)
            .spawn()?;
        let link = Link(Arc::new(ours));
        let keeper = Keeper { process, link };
        let from = Arc::clone(&keeper.link.0);
        thread::Builder::new()
            .name("raft-keeper".to_owned())
            .spawn(move || {
                read_notices(&from, |notice| heard(Some(notice)));
                heard(None);
            })?;
        Ok(keeper)
    }

    pub(crate) fn link(&self) -> Link {
        self.link.clone()
    }

    /// Kills the keeper, even if it is stopped. The system then kills the program, and descendants of the program
    /// become orphans.
    pub(crate) fn kill(&mut self) {
        // It fails if the keeper has ended.
        let _ = self.process.kill();
    }

    /// Waits for the end of the keeper.
    pub(crate) fn wait(&mut self) {
        let _ = self.process.wait();
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.link.close();
        let deadline = Instant::now() + TIMEOUT;
        while matches!(self.process.try_wait(), Ok(None)) && Instant::now() < deadline {
            thread::sleep(TIMEOUT / 100);
        }
        // A keeper that is stopped has not ended.
        self.kill();
        self.wait();
    }
}

impl Link {
    /// Sends an order without waiting.
    pub(crate) fn send(&self, order: &Order) {
        let line = line(order);
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        // The buffer holds hundreds of orders. A keeper that leaves them unread does not work.
        if send(&*self.0, &line, flags) != Ok(line.len()) {
            self.close();
        }
    }

    fn close(&self) {
        // It fails if the other end is closed.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

fn read_notices(mut from: &UnixStream, mut heard: impl FnMut(Notice)) {
    let (mut buffer, mut bytes) = ([0; 1024], Vec::new());
    loop {
        match from.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => return,
            Ok(read) => bytes.extend(buffer.iter().take(read)),
        }
        while let Some(line) = next_line(&mut bytes) {
            match serde_json::from_slice(&line) {
                Ok(notice) => heard(notice),
                Err(_) => return,
            }
        }
    }
}
