//! Printing that, unlike `println!`, does not panic if the output is closed, and need not hang if
//! it is blocked.

use std::fmt::Display;
use std::io::Write;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::wording::{Runner, for_node};

/// How long an exit waits for standard error.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Prints `text` to standard output. Returns false if that is closed, as after `| head`.
pub(crate) fn print(text: impl AsRef<[u8]>) -> bool {
    let mut out = std::io::stdout();
    let written = out.write_all(text.as_ref());
    written.and_then(|()| out.flush()).is_ok()
}

/// Like [`print()`], for text from a node, whose remedies may use the library's names.
pub(crate) fn print_remedies(text: String, runner: Runner) -> bool {
    print(for_node(text, runner))
}

/// Prints an error to standard error, unless that is closed.
pub(crate) fn print_error(subcommand: &str, error: impl Display) {
    print_error_of(Runner::Binary, subcommand, error);
}

/// Like [`print_error`], for an error from a node that may be embedded.
pub(crate) fn print_error_of(runner: Runner, subcommand: &str, error: impl Display) {
    let _ = std::io::stderr().write_all(error_line(runner, subcommand, error).as_bytes());
}

/// Like [`print_error`], for a process that must exit even if nobody reads its standard error, so
/// that its service manager restarts it.
pub(crate) fn print_last_error(subcommand: &str, error: impl Display) {
    print_or_give_up(&error_line(Runner::Binary, subcommand, error));
}

fn error_line(runner: Runner, subcommand: &str, error: impl Display) -> String {
    for_node(format!("raft {subcommand}: {error}\n"), runner)
}

/// Writes to standard error, and waits for at most [`FLUSH_TIMEOUT`]. A thread does the write,
/// because making the descriptor non-blocking would also affect the other processes that share it.
pub(crate) fn print_or_give_up(text: &str) {
    let (running, ended) = channel::<()>();
    let copy = text.to_owned();
    let write = move || {
        let _ = std::io::stderr().write_all(copy.as_bytes());
        drop(running);
    };
    if thread::Builder::new().spawn(write).is_ok() {
        let _ = ended.recv_timeout(FLUSH_TIMEOUT);
        return;
    }
    // The error may be that there are no threads left. Bypass the lock of `Stderr`, which a blocked
    // logger holds.
    let stderr = std::io::stderr();
    let mut writable = [PollFd::new(&stderr, PollFlags::OUT)];
    if poll(&mut writable, Some(&Timespec::default())) == Ok(1) {
        let _ = rustix::io::write(&stderr, text.as_bytes());
    }
}
