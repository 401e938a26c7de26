//! Arms a [`Tripwire`] for each process group among the keeper's descendants.
//!
//! The keeper arms the child's own group before the child starts. But `timeout`, `setsid` and many
//! servers put their workers into further groups, which would outlive a keeper that is killed
//! together with its supervisor. The kernel does not announce a new group, so a thread looks for
//! them. It shares nothing with the thread that enforces the lease, and so cannot delay that.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{
    Pid, Resource, WaitId, WaitIdOptions, getpid, getrlimit, test_kill_process_group, waitid,
};

use super::descendants;
use crate::sys::process_group;
use crate::system_call::failed;
use crate::tripwire::Tripwire;

/// Most groups begin with the child, so the time between two searches grows from this after a
/// start.
const MIN_INTERVAL: Duration = Duration::from_millis(5);
/// A group is armed within a second, even if one search misses it.
const MAX_INTERVAL: Duration = Duration::from_millis(450);

const MAX_GROUPS: u64 = 1_024;
const FILES_PER_GROUP: u64 = 2;
/// How much of the limit on open files is left for the keeper's own work.
const RESERVED_FILES: u64 = 64;

/// The thread that searches. Dropping this ends it, and kills the groups.
pub(super) struct Watch(Sender<()>);

impl Watch {
    pub(super) fn start() -> io::Result<Watch> {
        let (sender, starts) = channel();
        let thread = thread::Builder::new().name("raft-groups".to_owned());
        thread
            .spawn(move || search_repeatedly(&starts))
            .map_err(failed("clone", "start a thread"))?;
        Ok(Watch(sender))
    }

    pub(super) fn child_has_started(&self) {
        let _ = self.0.send(());
    }
}

fn search_repeatedly(starts: &Receiver<()>) {
    let mut groups = Groups::default();
    let mut interval = MAX_INTERVAL;
    loop {
        match starts.recv_timeout(interval) {
            Ok(()) => interval = MIN_INTERVAL,
            Err(RecvTimeoutError::Timeout) => {
                // After an error, such as a lack of file descriptors, the next search tries again.
                let _ = groups.search();
                interval = MAX_INTERVAL.min(interval + interval / 2);
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

#[derive(Default)]
struct Groups {
    armed: HashMap<Pid, Tripwire>,
    /// The groups with a process that is not a descendant. They are not examined again, so a search
    /// of an unchanged host reads no file.
    foreign: HashSet<Pid>,
}

impl Groups {
    fn search(&mut self) -> io::Result<()> {
        let is_empty = |group: &Pid, _: &mut _| test_kill_process_group(*group) == Err(Errno::SRCH);
        for (_, tripwire) in self.armed.extract_if(is_empty) {
            tripwire.disarm();
        }
        if has_no_child() {
            return Ok(());
        }
        let present = members_by_group()?;
        self.foreign.retain(|group| present.contains_key(group));
        let limit = max_groups();
        for (group, members) in present {
            let is_known = self.armed.contains_key(&group) || self.foreign.contains(&group);
            if is_known || self.armed.len() as u64 >= limit {
                continue;
            }
            match are_all_descendants(&members)? {
                Some(true) => _ = self.armed.insert(group, Tripwire::arm(group)?),
                Some(false) => _ = self.foreign.insert(group),
                None => {}
            }
        }
        Ok(())
    }
}

/// The keeper adopts all orphans, so without a child it has no descendants. That is the case on all
/// followers. This reaps nothing.
fn has_no_child() -> bool {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    matches!(waitid(WaitId::All, options), Err(Errno::CHILD))
}

fn members_by_group() -> io::Result<HashMap<Pid, Vec<Pid>>> {
    let mut groups = HashMap::<Pid, Vec<Pid>>::new();
    for pid in descendants::all_pids()? {
        if let Some(group) = process_group(pid) {
            groups.entry(group).or_default().push(pid);
        }
    }
    Ok(groups)
}

fn max_groups() -> u64 {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    MAX_GROUPS.min(files.saturating_sub(RESERVED_FILES) / FILES_PER_GROUP)
}

/// A descendant can join any group of its session, such as that of the shell that has started the
/// node, and killing that one would kill strangers. `None` if all members have exited.
fn are_all_descendants(members: &[Pid]) -> io::Result<Option<bool>> {
    let mut verdict = None;
    for &member in members {
        if descendants::descends_from(member, getpid())? {
            verdict = Some(true);
        } else if process_group(member).is_some() {
            return Ok(Some(false));
        }
    }
    Ok(verdict)
}
