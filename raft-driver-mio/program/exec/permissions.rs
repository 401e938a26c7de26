//! Warns about a descendant of the child that this user may not signal, before a lost lease leaves it running beside the next instance.
//!
//! A start script may run a brief command as another user, such as `sudo ip address add`, so a process counts only if two searches in a row
//! find it. A search reads all of /proc, so it has its own thread, and becomes rarer while the child runs.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use raft_core::NodeId;
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use tracing::warn;

use super::descendants;

const MIN_INTERVAL: Duration = Duration::from_secs(2);
const MAX_INTERVAL: Duration = Duration::from_secs(60);

/// Watches the descendants of `keeper` until the result is dropped, and warns at most once. `None` if no thread can be started.
pub(super) fn watch(node: NodeId, keeper: Pid) -> Option<Sender<()>> {
    let (guard, dropped) = channel();
    let search = move || {
        let (mut interval, mut suspects) = (MIN_INTERVAL, Vec::new());
        while dropped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
            let found = unkillable(keeper);
            if let Some(pid) = found.iter().find(|it| suspects.contains(*it)) {
                let remedy = "it would keep running beside the next instance after a lost lease: run raft exec as the user of that \
                              process, or give it CAP_KILL";
                let pid = pid.as_raw_nonzero().get();
                return warn!(event = "program_unkillable", node = node.0, pid, remedy);
            }
            interval = match found.is_empty() {
                true => MAX_INTERVAL.min(2 * interval),
                false => MIN_INTERVAL,
            };
            suspects = found;
        }
    };
    let thread = thread::Builder::new().name("raft-kill-check".to_owned());
    thread.spawn(search).ok().map(|_| guard)
}

fn unkillable(keeper: Pid) -> Vec<Pid> {
    let all = descendants::of(keeper).unwrap_or_default().into_iter();
    let alive = all.filter(|it| !it.is_zombie).map(|it| it.pid);
    alive
        .filter(|it| test_kill_process(*it) == Err(Errno::PERM))
        .collect()
}
