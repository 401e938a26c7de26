//! The supervisor's connection to its keeper.

use std::ffi::OsString;
use std::fs::File;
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
use rustix::process::Pid;

use super::protocol::{Notice, Order, line, next_line};
use super::transfer;
use crate::system_call::failed;

/// The running binary, even if its file has been replaced or removed.
pub(crate) const CURRENT_EXE: &str = "/proc/self/exe";

/// The system calls that start it, for error messages.
pub(crate) const SPAWN: &str = "clone or execve(/proc/self/exe)";

/// The service manager would take a child's messages for the node's, such as the STOPPING of one
/// that has lost its lease.
const SYSTEMD_VARIABLES: [&str; 3] = ["NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC"];

/// How long a keeper may take to exit after its connection is closed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// A running keeper. Dropping it closes the connection, which makes the keeper kill the child and
/// exit.
#[derive(Debug)]
pub(crate) struct Keeper {
    process: Child,
    link: Link,
}

/// Sends orders to a keeper. If the keeper reads too slowly, the link is closed, which terminates
/// the child.
#[derive(Clone, Debug)]
pub(crate) struct Link(Arc<UnixStream>);

impl Keeper {
    /// Starts a keeper for `command`. A separate thread calls `on_notice` with each notice, and
    /// with `None` when the connection closes.
    pub(crate) fn start(
        command: &[OsString],
        grace: Duration,
        stdout: Stdio,
        transfer_file: Option<&File>,
        mut on_notice: impl FnMut(Option<Notice>) + Send + 'static,
    ) -> io::Result<Keeper> {
        let (ours, theirs) =
            UnixStream::pair().map_err(failed("socketpair", "talk to the keeper"))?;
        let transfer_option = transfer_file.and_then(|file| transfer::pass(file, &ours));
        let grace = u64::try_from(grace.as_nanos()).unwrap_or(u64::MAX);
        let mut keeper = Command::new(CURRENT_EXE);
        keeper
            .arg0("raft")
            .args(["exec-keeper", &grace.to_string()])
            .args(transfer_option)
            .arg("--")
            .args(command)
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(stdout)
            // Ctrl-C and Ctrl-Z go to the supervisor only.
            .process_group(0);
        for name in SYSTEMD_VARIABLES {
            keeper.env_remove(name);
        }
        let process = crate::allocator::with_inherited_setting(move || keeper.spawn())
            .map_err(failed(SPAWN, "start the keeper"))?;
        let link = Link(Arc::new(ours));
        let keeper = Keeper { process, link };
        let from = Arc::clone(&keeper.link.0);
        thread::Builder::new()
            .name("raft-keeper".to_owned())
            .spawn(move || {
                read_notices(&from, |notice| on_notice(Some(notice)));
                on_notice(None);
            })
            .map_err(failed("clone", "start a thread"))?;
        Ok(keeper)
    }

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_child(&self.process)
    }

    pub(crate) fn link(&self) -> Link {
        self.link.clone()
    }

    /// Kills the keeper, even if it is stopped. The kernel then kills the child's group, and other
    /// descendants become orphans.
    pub(crate) fn kill(&mut self) {
        // This fails if the keeper has already exited.
        let _ = self.process.kill();
    }

    /// Waits for the keeper to exit.
    pub(crate) fn wait(&mut self) {
        let _ = self.process.wait();
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.link.send(&Order::Dismiss);
        self.link.close();
        let deadline = Instant::now() + EXIT_TIMEOUT;
        while matches!(self.process.try_wait(), Ok(None)) && Instant::now() < deadline {
            thread::sleep(EXIT_TIMEOUT / 100);
        }
        // A keeper that hangs cannot exit by itself.
        self.kill();
        self.wait();
    }
}

impl Link {
    /// Sends an order without waiting.
    pub(crate) fn send(&self, order: &Order) {
        let line = line(order);
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        // The buffer holds hundreds of orders, so it fills up only if the keeper is stuck.
        if send(&*self.0, &line, flags) != Ok(line.len()) {
            self.close();
        }
    }

    fn close(&self) {
        // This fails if the other end is already closed.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

fn read_notices(mut from: &UnixStream, mut on_notice: impl FnMut(Notice)) {
    let mut buffer = [0; 1024];
    let mut bytes = Vec::new();
    loop {
        match from.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Ok(0) | Err(_) => return,
            Ok(read) => bytes.extend(buffer.iter().take(read)),
        }
        while let Some(line) = next_line(&mut bytes) {
            match serde_json::from_slice(&line) {
                Ok(notice) => on_notice(notice),
                Err(_) => return,
            }
        }
    }
}
