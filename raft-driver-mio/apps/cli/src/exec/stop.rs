//! Decides which processes get the signal that asks the child to exit.
//!
//! A server stops its own workers, in its own order. A signal that bypasses it can mean something
//! else to a worker: SIGTERM makes a worker of Celery drop its task, and SIGINT makes the
//! checkpointer of PostgreSQL 18 write the final checkpoint while transactions are still running.
//! So by default a descendant is signalled only once it is an orphan, which nobody else would stop.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use raft_driver_mio::driver::Instant;
use rustix::process::{Pid, Signal, getpid, kill_process, kill_process_group};

use super::descendants::{self, Descendants};
use super::options::Recipients;
use crate::sys::process_group;

/// The kernel does not notify a process when it adopts an orphan, so the keeper looks for orphans
/// this often during a stop.
const ORPHAN_INTERVAL: Duration = Duration::from_millis(20);

const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;

/// A stop of the child that is in progress. It signals no process twice.
pub(super) struct Stopping {
    pub(super) signal: Signal,
    /// When to look for orphans. `None` if they are not signalled separately.
    pub(super) next_search: Option<Instant>,
    recipients: Recipients,
    /// The keeper's children that have been signalled. Each keeps its pid until it is reaped.
    signalled: Vec<Pid>,
    /// The orphans that the previous search has found. They are signalled only at the next one, so
    /// that a logger can write the last lines of the program that has just exited.
    found: Vec<Pid>,
    /// Dropped with this stop, which tells a late thread not to signal the processes of the next
    /// run.
    is_current: Arc<()>,
}

impl Stopping {
    /// `child` is `None` once it has been reaped, and its `group` once that is empty.
    pub(super) fn begin(
        signal: Signal,
        recipients: Option<Recipients>,
        child: Option<Pid>,
        group: Option<Pid>,
    ) -> Stopping {
        let recipients = recipients.unwrap_or_else(|| default_recipients(signal));
        let stopping = Stopping {
            signal,
            next_search: (recipients != Recipients::All).then(Instant::now),
            recipients,
            signalled: Vec::from_iter(child.filter(|_| recipients == Recipients::Main)),
            found: Vec::new(),
            is_current: Arc::default(),
        };
        match recipients {
            Recipients::Main => ask(signal, None, child.as_slice()),
            Recipients::Group => ask(signal, group, &[]),
            // The search comes before the first signal, so that the processes which a signal
            // handler starts are left alone.
            Recipients::All => {}
        }
        let stop = Arc::downgrade(&stopping.is_current);
        // Reading all of /proc can take long, and must not delay the kill at the end of the lease.
        let search = thread::Builder::new().spawn(move || {
            let all = descendants::of(getpid()).unwrap_or_default().into_iter();
            match (stop.upgrade(), recipients) {
                (None, _) => {}
                (Some(_), Recipients::All) => {
                    let others = all
                        .filter(|process| process.group != group)
                        .map(|process| process.pid);
                    ask(signal, group, &Vec::from_iter(others));
                }
                // A server would wait in vain for a worker that is suspended.
                (Some(_), Recipients::Main | Recipients::Group) => {
                    let suspended = all
                        .filter(|process| process.is_suspended)
                        .map(|process| process.pid);
                    send(Signal::CONT, None, &Vec::from_iter(suspended));
                }
            }
        });
        if search.is_err() && recipients == Recipients::All {
            ask(signal, group, &[]);
        }
        stopping
    }

    /// Signals the orphans that have not had the signal, if a search is due.
    pub(super) fn signal_orphans(&mut self, descendants: &mut Descendants, group: Option<Pid>) {
        if self.next_search.is_none_or(|at| Instant::now() < at) {
            return;
        }
        let children = descendants.children().unwrap_or_default();
        let signalled_group = group.filter(|_| self.recipients == Recipients::Group);
        let is_in_signalled_group =
            |pid: Pid| signalled_group.is_some() && process_group(pid) == signalled_group;
        let mut orphans = children.clone();
        orphans.retain(|pid| !self.signalled.contains(pid) && !is_in_signalled_group(*pid));
        orphans.retain(|pid| !reads_output_of(*pid, &children));
        let (due, new): (Vec<Pid>, _) = orphans.iter().partition(|pid| self.found.contains(pid));
        ask(self.signal, None, &due);
        self.signalled.extend(due);
        self.found = new;
        self.next_search = Some(Instant::now() + ORPHAN_INTERVAL);
    }

    /// Another process may now get this pid.
    pub(super) fn reaped(&mut self, pid: Pid) {
        self.signalled.retain(|signalled| *signalled != pid);
        self.found.retain(|found| *found != pid);
    }
}

/// A start script dies of SIGTERM, and so leaves its program to be signalled as an orphan. But a
/// shell that waits for a command ignores most other signals, or acts on them only afterwards.
fn default_recipients(signal: Signal) -> Recipients {
    if signal == Signal::TERM {
        Recipients::Main
    } else {
        Recipients::Group
    }
}

/// Whether the process is a later stage of a pipeline, as `tee` is in `app | tee`. If both got the
/// signal together, the program would die of SIGPIPE while it is finishing its work.
fn reads_output_of(reader: Pid, writers: &[Pid]) -> bool {
    let Some(input) = pipe(reader, STDIN) else {
        return false;
    };
    let others = writers.iter().filter(|writer| **writer != reader);
    let mut outputs = others.flat_map(|writer| [pipe(*writer, STDOUT), pipe(*writer, STDERR)]);
    outputs.any(|output| output.as_ref() == Some(&input))
}

/// The name of the pipe behind a file descriptor, which is the same for both of its ends.
fn pipe(process: Pid, descriptor: u8) -> Option<PathBuf> {
    let target = fs::read_link(format!("/proc/{process}/fd/{descriptor}")).ok()?;
    target.to_str()?.starts_with("pipe:").then_some(target)
}

fn ask(signal: Signal, group: Option<Pid>, others: &[Pid]) {
    send(signal, group, others);
    // A suspended process handles the signal only once it continues.
    send(Signal::CONT, group, others);
}

/// Sends a signal to a process group and to other processes, unless they have exited.
pub(super) fn send(signal: Signal, group: Option<Pid>, others: &[Pid]) {
    if let Some(group) = group {
        let _ = kill_process_group(group, signal);
    }
    for other in others {
        let _ = kill_process(*other, signal);
    }
}
