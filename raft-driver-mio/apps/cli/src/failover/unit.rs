//! `raft send-transfer`, the `ExecStopPost=` step that sends the prepared transfer of a systemd
//! unit.
//!
//! That step also runs after a failed start, perhaps beside a live node with the same data
//! directory. So the file's name has the id of the unit's invocation, and the namespace and pid of
//! its main process. The step sends only the file of its own invocation, and only when the kernel
//! shows that this process has exited and that no other is left in the unit. What `KillMode=`
//! promises is no proof.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use std::{env, io, process, thread};

use raft_driver_mio::driver::{Instant, TransferSender};

use super::Result;
use crate::input::file::read_proc;
use crate::member::cgroup;

/// How long the step waits for processes to die. By then, an election is usually over.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);
/// The kernel does not announce that a single process is left in a control group.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The position of the start time in /proc/PID/stat, among the fields after the name, and its unit.
const START_TIME_FIELD: usize = 19;
const TICK_MILLIS: u64 = 10;

/// Send the leadership transfer that the node of this systemd unit has prepared before it died
///
/// Use it as ExecStopPost= of a unit that has a RuntimeDirectory=.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {}

/// The runtime directory, and how the name of this invocation's file begins. The pid follows.
fn place() -> Option<(PathBuf, String)> {
    let directories = env::var_os("RUNTIME_DIRECTORY")?;
    let directory = env::split_paths(&directories).next()?;
    let invocation = env::var("INVOCATION_ID").ok()?;
    // In another PID namespace, a live node would look dead, and its unit would look empty.
    let namespace = fs::metadata("/proc/self/ns/pid").ok()?.ino();
    Some((directory, format!("transfer-{invocation}-{namespace}-")))
}

/// Creates the file for the step, if this is the main process of a unit with a runtime directory.
pub(super) fn create_file() -> Result<Option<File>> {
    let pid = process::id().to_string();
    // Other processes inherit the variables, but may be in another control group or PID namespace.
    let is_main = env::var("SYSTEMD_EXEC_PID").is_ok_and(|main| main == pid);
    let Some((directory, prefix)) = place().filter(|_| is_main) else {
        return Ok(None);
    };
    let path = directory.join(prefix + &pid);
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path);
    let file = file.map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(Some(file))
}

pub(crate) fn run() -> ExitCode {
    match send_all() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            crate::output::print_error("send-transfer", error);
            ExitCode::FAILURE
        }
    }
}

fn send_all() -> Result<()> {
    let (directory, prefix) = place().ok_or(
        "RUNTIME_DIRECTORY, INVOCATION_ID or /proc is missing: run this as ExecStopPost= of a unit that has a RuntimeDirectory=",
    )?;
    let entries = fs::read_dir(&directory);
    let entries = entries.map_err(|error| format!("{}: {error}", directory.display()))?;
    for entry in entries.flatten() {
        let name = entry.file_name();
        let pid = name.to_str().and_then(|name| name.strip_prefix(&prefix));
        if let Some(pid) = pid.and_then(|pid| pid.parse().ok()) {
            let path = entry.path();
            send(&path, pid).map_err(|error| format!("{}: not sent: {error}", path.display()))?;
        }
    }
    Ok(())
}

fn send(path: &Path, pid: u32) -> Result<()> {
    let mut sender = TransferSender::of_process(File::open(path)?, pid)?;
    // systemd sets this if it saw the exit before it forked this process. Setting up the sandbox
    // then takes about as long as the leader's work has for stopping, so the two must overlap.
    if let Some(forked_at) = env::var_os("EXIT_CODE").and_then(|_| start_time()) {
        sender.set_exited_by(forked_at);
    }
    // A follower has none, and nor has a leader after an orderly stop.
    if sender.has_transfer() {
        wait_until_alone()?;
        if !sender.send_after_exit(EXIT_TIMEOUT)? {
            return Err(format!("the node still runs, as process {pid}").into());
        }
    }
    // With `RuntimeDirectoryPreserve=`, nothing else would remove it.
    Ok(fs::remove_file(path)?)
}

/// When this process was forked, rounded up.
fn start_time() -> Option<Instant> {
    let stat = read_proc("/proc/self/stat").ok()?;
    let (_, after_name) = stat.rsplit_once(')')?;
    let ticks = after_name.split_whitespace().nth(START_TIME_FIELD)?;
    let ticks: u64 = ticks.parse().ok()?;
    Some(Instant::at(Duration::from_millis(
        (ticks + 1) * TICK_MILLIS,
    )))
}

/// Waits until this is the only process of the unit, so that the child of `raft exec` is dead.
fn wait_until_alone() -> Result<()> {
    let groups = read_proc("/proc/self/cgroup")?;
    let mounts = read_proc("/proc/self/mountinfo")?;
    let found = cgroup::locate("name=systemd", &groups, &mounts);
    let (_, mut group) = found.ok_or("the control group of the unit is not visible")?;
    // With `Delegate=`, the step runs in a subgroup of the unit's.
    if group.ends_with(".control") {
        group.pop();
    }
    let deadline = Instant::now() + EXIT_TIMEOUT;
    while has_other_process(&group)? {
        if deadline <= Instant::now() {
            return Err("other processes of the unit still run: use KillMode=mixed".into());
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn has_other_process(group: &Path) -> io::Result<bool> {
    let own = process::id().to_string();
    let pids = fs::read_to_string(group.join("cgroup.procs"))?;
    if pids.lines().any(|pid| pid != own) {
        return Ok(true);
    }
    for entry in fs::read_dir(group)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() && has_other_process(&entry.path())? {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_time_is_on_the_clock_of_the_leases() {
        let start = start_time().expect("/proc");
        let now = Instant::now();
        assert!(start <= now + Duration::from_millis(TICK_MILLIS));
        // The other fields of that line are far smaller, or far larger.
        assert!(now.saturating_duration_since(start) < Duration::from_mins(10));
    }
}
