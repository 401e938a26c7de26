//! Decides which processes get the signal that asks the child to exit.
//!
//! A server stops its own workers, in its own order, and often keeps them out of its process group for that reason. A signal that bypasses
//! it can mean something else to a worker: SIGINT makes the checkpointer of PostgreSQL 18 write the final checkpoint while transactions
//! are still running. So by default a process outside the group is signalled only once it is an orphan, which nobody else would stop.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use raft_driver_mio::driver::Instant;
use rustix::process::{Pid, Signal, getpgid, getpid, kill_process, kill_process_group};

use super::descendants::{self, Descendants};
use super::options::Recipients;

/// The kernel does not notify a process when it adopts an orphan, so the keeper looks for orphans this often during a stop.
const ORPHAN_INTERVAL: Duration = Duration::from_millis(20);

/// A stop of the child that is in progress. It signals no process twice.
pub(super) struct Stopping {
    pub(super) signal: Signal,
    /// When to look for orphans. `None` if they are not signalled separately.
    pub(super) next_search: Option<Instant>,
    /// The orphans that have been signalled. Each keeps its pid until the keeper reaps it.
    signalled: Vec<Pid>,
    /// Dropped with this stop, which tells a late thread not to signal the processes of the next run.
    is_current: Arc<()>,
}

impl Stopping {
    /// `child` is `None` once it has been reaped, and its `group` once that is empty.
    pub(super) fn begin(
        signal: Signal,
        recipients: Recipients,
        child: Option<Pid>,
        group: Option<Pid>,
    ) -> Stopping {
        let stopping = Stopping {
            signal,
            next_search: (recipients == Recipients::Group).then(Instant::now),
            signalled: Vec::new(),
            is_current: Arc::default(),
        };
        match recipients {
            Recipients::Main => ask(signal, None, child.as_slice()),
            Recipients::Group => ask(signal, group, &[]),
            // The search comes before the first signal, so that the processes which a signal handler starts are left alone.
            Recipients::All => {}
        }
        let stop = Arc::downgrade(&stopping.is_current);
        // Reading all of /proc can take long, and must not delay the kill at the end of the lease.
        let search = thread::Builder::new().spawn(move || {
            let all = descendants::of(getpid()).unwrap_or_default().into_iter();
            match (stop.upgrade(), recipients) {
                (None, _) => {}
                (Some(_), Recipients::All) => {
                    let others = all.filter(|it| it.group != group).map(|it| it.pid);
                    ask(signal, group, &Vec::from_iter(others));
                }
                // A server would wait in vain for a worker that is suspended.
                (Some(_), Recipients::Main | Recipients::Group) => {
                    let suspended = all.filter(|it| it.is_suspended).map(|it| it.pid);
                    send(Signal::CONT, None, &Vec::from_iter(suspended));
                }
            }
        });
        if search.is_err() && recipients == Recipients::All {
            ask(signal, group, &[]);
        }
        stopping
    }

    /// Signals the new orphans outside `group`, if a search is due.
    pub(super) fn signal_orphans(&mut self, descendants: &mut Descendants, group: Option<Pid>) {
        if self.next_search.is_none_or(|at| Instant::now() < at) {
            return;
        }
        let mut orphans = descendants.children().unwrap_or_default();
        orphans.retain(|it| !self.signalled.contains(it) && getpgid(Some(*it)).ok() != group);
        ask(self.signal, None, &orphans);
        self.signalled.extend(orphans);
        self.next_search = Some(Instant::now() + ORPHAN_INTERVAL);
    }

    /// Another process may now get this pid.
    pub(super) fn reaped(&mut self, pid: Pid) {
        self.signalled.retain(|it| *it != pid);
    }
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
