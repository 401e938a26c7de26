//! Finds and kills all descendants of this process, including those that have left their process
//! group or session.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process, kill_process_group,
    set_child_subreaper, wait,
};

use crate::system_call::failed;

/// The delay before retrying a failed read of /proc.
const PROC_RETRY_DELAY: Duration = Duration::from_millis(10);

/// How often a kill with a deadline looks whether its processes have died, because `waitpid` has no
/// timeout.
const REAP_INTERVAL: Duration = Duration::from_millis(1);

/// The position of the number of threads in /proc/PID/stat, among the fields after the name.
const THREAD_COUNT_FIELD: usize = 17;

/// The descendants of this process, which adopts their orphans.
pub(crate) struct Descendants {
    /// The kernel's list of the main thread's children, including adopted orphans. It is opened at
    /// startup, because the process may be out of file descriptors later. `None` if the kernel was
    /// built without CONFIG_PROC_CHILDREN.
    main_thread: Option<File>,
    /// Children that this process already had at startup. They are unrelated to CMD, and are not
    /// killed.
    spared: Vec<Pid>,
}

impl Descendants {
    /// Makes this process adopt the orphans among its descendants.
    ///
    /// # Errors
    ///
    /// Fails if /proc belongs to another PID namespace, because it then cannot list this process's
    /// children.
    pub(crate) fn adopt() -> io::Result<Descendants> {
        let me = getpid();
        let shown = fs::read_link("/proc/self").ok();
        if shown.as_deref().and_then(|pid| parse(pid.to_str()?)) != Some(me) {
            return Err(io::Error::other(
                "/proc belongs to another PID namespace, so the child's descendants could not be found and killed: mount the right \
                 /proc first (unshare --mount-proc, or mount -t proc proc /proc)",
            ));
        }
        set_child_subreaper(Some(me)).map_err(failed(
            "prctl(PR_SET_CHILD_SUBREAPER)",
            "adopt and kill the child's descendants",
        ))?;
        let mut descendants = Descendants {
            main_thread: File::open(format!("/proc/self/task/{me}/children")).ok(),
            spared: Vec::new(),
        };
        descendants.spared = descendants
            .children()
            .map_err(failed("reading /proc", "find the child's descendants"))?;
        Ok(descendants)
    }

    /// Kills `group` and every descendant that is not spared, and returns once all of them are
    /// dead. Calls `ended` for each reaped child.
    ///
    /// A descendant that left the group becomes a child of this process when its parent dies, and
    /// is killed then.
    pub(crate) fn kill(&mut self, group: Option<Pid>, ended: impl FnMut(Pid, WaitStatus)) {
        self.kill_until(None, group, ended);
    }

    /// The same, but it gives up at the deadline. Returns whether all are dead.
    pub(super) fn kill_until(
        &mut self,
        deadline: Option<Instant>,
        group: Option<Pid>,
        mut ended: impl FnMut(Pid, WaitStatus),
    ) -> bool {
        if let Some(group) = group {
            // This fails if the group no longer exists.
            let _ = kill_process_group(group, Signal::KILL);
        }
        let mut options = WaitOptions::NOHANG;
        loop {
            match wait(options) {
                Ok(Some((child, status))) => {
                    // Its pid can now be reused by another process.
                    self.spared.retain(|spared| *spared != child);
                    ended(child, status);
                    options = WaitOptions::NOHANG;
                    continue;
                }
                Ok(None) | Err(Errno::INTR) => {}
                // No child is left, and so no descendant.
                Err(_) => return true,
            }
            match self.children() {
                Ok(children) if !children.is_empty() => {
                    for child in children {
                        let _ = kill_process(child, Signal::KILL);
                    }
                    match deadline {
                        Some(_) => std::thread::sleep(REAP_INTERVAL),
                        None => options = WaitOptions::empty(),
                    }
                }
                Ok(_) if !self.spared.is_empty() => return true,
                // There are children, but they cannot be listed right now, for example because too
                // many files are open.
                Ok(_) | Err(_) => std::thread::sleep(PROC_RETRY_DELAY),
            }
            if deadline.is_some_and(|at| at <= Instant::now()) {
                return false;
            }
        }
    }

    /// The children of this process that are not spared, including zombies.
    pub(super) fn children(&mut self) -> io::Result<Vec<Pid>> {
        let spared = &self.spared;
        let not_spared = |mut children: Vec<Pid>| {
            children.retain(|child| !spared.contains(child));
            children
        };
        let children = not_spared(match &mut self.main_thread {
            Some(list) => read_children(list)?,
            None => Vec::new(),
        });
        if children.is_empty() {
            // The list can miss a child while another one exits, and omits children that other
            // threads started.
            return children_among_all().map(not_spared);
        }
        Ok(children)
    }
}

fn read_children(list: &mut File) -> io::Result<Vec<Pid>> {
    let mut text = String::new();
    list.rewind()?;
    list.read_to_string(&mut text)?;
    Ok(text.split_whitespace().filter_map(parse).collect())
}

/// A process's place among the others.
pub(super) struct Process {
    pub(super) pid: Pid,
    parent: Pid,
    /// `None` if the group's leader is in another PID namespace.
    pub(super) group: Option<Pid>,
    /// Whether a signal such as SIGSTOP has suspended it.
    pub(super) is_suspended: bool,
    /// Whether all its threads have exited.
    pub(super) is_zombie: bool,
}

/// The processes that /proc lists.
pub(super) fn all_pids() -> io::Result<Vec<Pid>> {
    let mut pids = Vec::new();
    for entry in fs::read_dir("/proc")? {
        pids.extend(entry?.file_name().to_str().and_then(parse));
    }
    Ok(pids)
}

fn all_processes() -> io::Result<Vec<Process>> {
    let mut all = Vec::new();
    for pid in all_pids()? {
        all.extend(process(pid)?);
    }
    Ok(all)
}

/// False also if the process has exited. The ancestor must adopt orphans.
pub(super) fn descends_from(pid: Pid, ancestor: Pid) -> io::Result<bool> {
    // If a parent exits while its line is followed, the line ends there. The next attempt then
    // finds a shorter one, so a line is complete once two attempts agree.
    let mut previous = Vec::new();
    loop {
        let mut line = vec![pid];
        let mut current = pid;
        while let Some(Process { parent, .. }) = process(current)? {
            if parent == ancestor {
                return Ok(true);
            }
            line.push(parent);
            current = parent;
        }
        if line == previous {
            return Ok(false);
        }
        previous = line;
    }
}

/// Finds the children by scanning all of /proc.
fn children_among_all() -> io::Result<Vec<Pid>> {
    let me = getpid();
    let all = all_processes()?.into_iter();
    Ok(all
        .filter(|process| process.parent == me)
        .map(|process| process.pid)
        .collect())
}

/// All descendants of a process.
pub(super) fn of(ancestor: Pid) -> io::Result<Vec<Process>> {
    let mut children = HashMap::<Pid, Vec<Process>>::new();
    for process in all_processes()? {
        children.entry(process.parent).or_default().push(process);
    }
    let mut parents = vec![ancestor];
    let mut found = Vec::new();
    while let Some(parent) = parents.pop() {
        for child in children.remove(&parent).unwrap_or_default() {
            parents.push(child.pid);
            found.push(child);
        }
    }
    Ok(found)
}

/// `None` if the process has exited, has no parent, or is hidden from this user.
pub(super) fn process(pid: Pid) -> io::Result<Option<Process>> {
    let stat = match crate::input::file::read_proc(format!("/proc/{pid}/stat")) {
        Ok(stat) => stat,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        // With `hidepid=1` (systemd's ProtectProc=noaccess), /proc lists other users' processes but
        // denies access to them. Skipping those is safe, because children run as the same user.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return Ok(None),
        Err(error) if Errno::from_io_error(&error) == Some(Errno::SRCH) => return Ok(None),
        Err(error) => return Err(error),
    };
    // The name is in parentheses, and may contain any character. The state, the parent and the
    // group follow it.
    let (_, after_name) = stat.rsplit_once(')').unwrap_or_default();
    let mut fields = after_name.split_whitespace().skip(1).map(parse);
    let parent = fields.next().flatten();
    let group = fields.next().flatten();
    let is_suspended = after_name.trim_start().starts_with('T');
    Ok(parent.map(|parent| Process {
        pid,
        parent,
        group,
        is_suspended,
        // The state is that of the main thread, which may exit before the others.
        is_zombie: after_name.trim_start().starts_with('Z')
            && after_name.split_whitespace().nth(THREAD_COUNT_FIELD) == Some("1"),
    }))
}

fn parse(text: &str) -> Option<Pid> {
    // A process that is being reaped has the group -1.
    Pid::from_raw(text.parse().ok().filter(|pid| *pid > 0)?)
}

#[cfg(test)]
mod tests {
    use rustix::process::{WaitId, WaitIdOptions, waitid};

    use super::*;

    #[test]
    fn a_child_is_found_until_it_was_waited_for() {
        let mut child = std::process::Command::new("sleep")
            .arg("1000")
            .spawn()
            .expect("a child");
        let pid = Pid::from_child(&child);
        assert!(children_among_all().expect("/proc").contains(&pid));
        let is_zombie = || process(pid).expect("/proc").expect("a child").is_zombie;
        assert!(!is_zombie());
        child.kill().expect("it runs");
        let exited = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(pid), exited).expect("it exits");
        assert!(is_zombie());
        child.wait().expect("it ends");
        assert!(!children_among_all().expect("/proc").contains(&pid));
    }
}
