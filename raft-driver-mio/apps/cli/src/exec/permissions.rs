//! Reports a descendant of the child that this user may not signal, before a lost lease leaves it
//! running beside the next instance.
//!
//! Only `--allow-new-privileges` makes one possible. That option is for a brief command such as
//! `sudo ip address add`, so the report begins only when two searches in a row find the same
//! process. It lasts until a search finds none, so that a server which replaces its workers does
//! not interrupt it. A search reads all of /proc, so it has its own thread, and becomes rarer while
//! it finds nothing.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use raft_driver_mio::Handle;
use raft_driver_mio::status::Condition;
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use tracing::warn;

use super::descendants;

const MIN_INTERVAL: Duration = Duration::from_secs(2);
const MAX_INTERVAL: Duration = Duration::from_secs(60);

/// Watches the descendants of `keeper` until the result is dropped, and warns at most once. `None`
/// if no thread can be started.
pub(super) fn watch(handle: &Handle, keeper: Pid) -> Option<Sender<()>> {
    let (guard, dropped) = channel();
    let node = handle.id().0;
    let set_condition = handle.condition_setter();
    let search = move || {
        let mut interval = MIN_INTERVAL;
        let mut suspects = Vec::new();
        let mut has_warned = false;
        while dropped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
            let found = unkillable(keeper, &suspects);
            if let Some(pid) = found.iter().find(|pid| suspects.contains(*pid)) {
                set_condition(Condition::ProgramUnkillable, true);
                if !std::mem::replace(&mut has_warned, true) {
                    let remedy = "it would keep running beside the next instance after a lost lease: run raft exec as the user of that \
                                  process, or give it CAP_KILL";
                    let pid = pid.as_raw_nonzero().get();
                    warn!(event = "program_unkillable", node, pid, remedy);
                }
            }
            if found.is_empty() {
                set_condition(Condition::ProgramUnkillable, false);
                interval = MAX_INTERVAL.min(2 * interval);
            } else {
                interval = MIN_INTERVAL;
            }
            suspects = found;
        }
        set_condition(Condition::ProgramUnkillable, false);
    };
    let thread = thread::Builder::new().name("raft-kill-check".to_owned());
    thread.spawn(search).ok().map(|_| guard)
}

/// The `known` processes count even if they have outlived the keeper, and so are no longer its
/// descendants.
fn unkillable(keeper: Pid, known: &[Pid]) -> Vec<Pid> {
    let mut all = descendants::of(keeper).unwrap_or_default();
    all.retain(|process| !known.contains(&process.pid));
    all.extend(
        known
            .iter()
            .filter_map(|pid| descendants::process(*pid).ok()?),
    );
    let alive = all
        .iter()
        .filter(|process| !process.is_zombie)
        .map(|process| process.pid);
    alive
        .filter(|pid| test_kill_process(*pid) == Err(Errno::PERM))
        .collect()
}
