//! Runs a [`TransferSender`] as a child process.
//!
//! A library has no binary of its own, and cannot fork safely. So it executes the program's binary
//! again, with an argument that marks the sender. An environment variable would be inherited by
//! other processes. The child reads the file from its standard input, and reports on its standard
//! error that it is ready. So a program that does something else with that argument gets an error.

use std::fs::File;
use std::io::{self, PipeReader, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{self, Command, Stdio};
use std::time::Duration;

use rustix::process::{PidfdFlags, getpid, pidfd_open};

use super::sender::is_readable_within;
use super::{FailoverError, TransferSender, failed};

/// The only argument of the sender. The pid of its parent follows.
const MARKER: &str = "--raft-transfer-sender=";
const READY: &str = "ready";

/// How long the child may take to reach `main`, even on a busy host.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// How many bytes of the child's report are read.
const MAX_REPORT: usize = 512;

impl TransferSender {
    /// Starts the current binary as the sender for this process, which writes to `file`. Its `main`
    /// must begin with [`run_if_spawned`](Self::run_if_spawned).
    ///
    /// # Errors
    ///
    /// The child process could not be started, or did not become the sender. It has been killed.
    pub fn spawn(file: &File) -> Result<(), FailoverError> {
        // The child would fail in the same way, but could report that only as text.
        pidfd_open(getpid(), PidfdFlags::empty()).map_err(failed("pidfd_open"))?;
        let (reader, writer) = io::pipe().map_err(failed("pipe2"))?;
        // This path works even if the binary has been replaced or removed.
        let mut child = Command::new("/proc/self/exe")
            .arg0(std::env::args_os().next().unwrap_or_default())
            .arg(format!("{MARKER}{}", process::id()))
            .stdin(file.try_clone().map_err(failed("fcntl(F_DUPFD)"))?)
            // Whoever reads the output of this process must not have to wait for the sender.
            .stdout(Stdio::null())
            .stderr(writer)
            // A signal to the group of this process, such as Ctrl-C, must not reach the sender.
            .process_group(0)
            .spawn()
            .map_err(failed("clone or execve(/proc/self/exe)"))?;
        let report = read_report(reader);
        if report.as_deref() == Some(READY) {
            return Ok(());
        }
        // Both fail only if the child is already gone.
        let _ = child.kill();
        let _ = child.wait();
        Err(FailoverError::NoSender(report))
    }

    /// If [`spawn`](Self::spawn) has started this process, does the work of the sender and exits.
    /// Otherwise it returns at once.
    pub fn run_if_spawned() {
        let Some(parent) = marked_parent() else {
            return;
        };
        let file = io::stdin().as_fd().try_clone_to_owned();
        let file = file.map_err(failed("fcntl(F_DUPFD)"));
        let sender = file.and_then(|file| TransferSender::of_parent(file.into(), parent));
        let report = match &sender {
            Ok(_) => READY.to_owned(),
            Err(error) => error.to_string(),
        };
        // One write, because the parent reads only once.
        let _ = io::stderr().write_all(format!("{report}\n").as_bytes());
        let sent = sender.and_then(|sender| sender.send_after_exit(Duration::MAX));
        process::exit(sent.is_err().into());
    }
}

/// The first line of the child's first write.
fn read_report(mut reader: PipeReader) -> Option<String> {
    if is_readable_within(&reader, START_TIMEOUT) != Ok(true) {
        return None;
    }
    let mut report = [0; MAX_REPORT];
    let length = reader.read(&mut report).ok()?;
    let text = String::from_utf8_lossy(&report[..length]);
    text.lines().next().map(str::to_owned)
}

fn marked_parent() -> Option<u32> {
    let argument = std::env::args_os().nth(1)?;
    argument.to_str()?.strip_prefix(MARKER)?.parse().ok()
}
