//! `raft send-transfer` in the environment that systemd gives it. deploy/tests/packages.py runs it
//! under the real systemd.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use tempfile::TempDir;

use super::failover::Cluster;
use crate::common::hosts::{Hosts, Node, Process, raft, said};
use crate::common::skip::skip;
use crate::common::system::mode;

const INVOCATION: &str = "0123456789abcdef0123456789abcdef";
const OTHER_INVOCATION: &str = "fedcba9876543210fedcba9876543210";

/// The control group of a unit. It is removed at the end, when it is empty.
struct Group(TempDir);

impl Group {
    fn create() -> Option<Group> {
        let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
        let own = |prefix, mount: &str| {
            let (_, path) = groups.lines().find_map(|line| line.split_once(prefix))?;
            Some(Path::new(mount).join(path))
        };
        let parent = own(":name=systemd:/", "/sys/fs/cgroup/systemd");
        let parent = parent.or_else(|| own("0::/", "/sys/fs/cgroup"))?;
        let group = Group(tempfile::tempdir_in(parent).ok()?);
        group.processes().exists().then_some(group)
    }

    fn processes(&self) -> PathBuf {
        self.0.path().join("cgroup.procs")
    }

    /// Adds a process that stands for a program which has survived its supervisor.
    fn add_survivor(&self) -> Process {
        let sleep = Command::new("sleep").arg("10000").spawn();
        let survivor = Process(sleep.expect("it starts"));
        fs::write(self.processes(), survivor.pid().to_string()).expect("a control group");
        survivor
    }

    /// Runs the step for the leader's host. Returns its exit status and its error message.
    fn run_step(&self, cluster: &Cluster, invocation: &str) -> (Option<i32>, String) {
        self.run_as_step(&raft(["send-transfer"]), cluster, invocation)
    }

    fn run_as_step(
        &self,
        step: &Command,
        cluster: &Cluster,
        invocation: &str,
    ) -> (Option<i32>, String) {
        let script = format!("echo $$ > {}", self.processes().display());
        let mut command = after(&script, step);
        let directory = runtime_directory(&cluster.hosts, cluster.leader.id);
        command.env("RUNTIME_DIRECTORY", directory);
        let (status, _, error) = said(command.env("INVOCATION_ID", invocation));
        (status, error)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // Its files cannot be removed, so `TempDir` would give up.
        let _ = fs::remove_dir(self.0.path());
    }
}

/// Runs a command in the process of a shell script.
fn after(script: &str, command: &Command) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!("{script}; exec \"$@\""), "sh"]);
    shell.arg(command.get_program()).args(command.get_args());
    shell
}

fn runtime_directory(hosts: &Hosts, id: u64) -> String {
    hosts.path(format!("run{id}"))
}

/// Starts each member as the main process of a unit. `None` without the right to create a group.
fn units(subcommand: &str, program: &[&str]) -> Option<(Group, Cluster)> {
    let Some(group) = Group::create() else {
        skip("a control group");
        return None;
    };
    let cluster = Cluster::start(|hosts, id| {
        let directory = runtime_directory(hosts, id);
        fs::create_dir(&directory).expect("a directory");
        let member = hosts.member(subcommand, id, &[]);
        let mut command = after("export SYSTEMD_EXEC_PID=$$", &member);
        command.args(program);
        command.env("RUNTIME_DIRECTORY", directory);
        command.env("INVOCATION_ID", INVOCATION);
        Node::spawn(command, id, hosts.state_dir(id))
    });
    Some((group, cluster))
}

#[test]
fn the_step_sends_the_transfer_of_a_killed_node() {
    let Some((group, mut cluster)) = units("node", &[]) else {
        return;
    };
    let directory = runtime_directory(&cluster.hosts, cluster.leader.id);
    let namespace = std::fs::metadata("/proc/self/ns/pid").unwrap();
    let namespace = std::os::unix::fs::MetadataExt::ino(&namespace);
    let name = format!("transfer-{INVOCATION}-{namespace}-{}", cluster.leader.pid());
    let file = Path::new(&directory).join(name);
    assert_eq!(mode(&file), Some(0o600));
    cluster.leader.kill();
    assert_eq!(
        group.run_step(&cluster, INVOCATION),
        (Some(0), String::new())
    );
    cluster.assert_transfer(false);
    assert!(!file.exists());
}

#[test]
fn the_step_sends_nothing_beside_a_live_node() {
    let Some((group, mut cluster)) = units("node", &[]) else {
        return;
    };
    // This start has failed, because the node has the lock.
    assert_eq!(group.run_step(&cluster, OTHER_INVOCATION).0, Some(0));
    let (status, error) = group.run_step(&cluster, INVOCATION);
    assert_eq!(status, Some(1));
    assert!(error.contains("the node still runs"), "{error}");
    cluster.assert_keeps_leader();

    // The refusal has left the file in place.
    cluster.leader.kill();
    assert_eq!(group.run_step(&cluster, INVOCATION).0, Some(0));
    cluster.assert_transfer(false);
}

/// There, the node's pid does not exist, and the control group seems to be empty.
#[test]
fn the_step_sends_nothing_from_another_pid_namespace() {
    let unshare = |program: &str| {
        let mut command = Command::new("unshare");
        command.args(["--user", "--map-root-user", "--pid", "--fork", program]);
        command
    };
    if !unshare("true")
        .status()
        .is_ok_and(|status| status.success())
    {
        return skip("namespaces");
    }
    let Some((group, cluster)) = units("node", &[]) else {
        return;
    };
    let mut step = unshare(env!("CARGO_BIN_EXE_raft"));
    step.arg("send-transfer");
    let result = group.run_as_step(&step, &cluster, INVOCATION);
    assert_eq!(result, (Some(0), String::new()));
    cluster.assert_keeps_leader();
    let directory = runtime_directory(&cluster.hosts, cluster.leader.id);
    let mut files = std::fs::read_dir(directory).unwrap().flatten();
    assert!(files.any(|file| file.file_name().to_string_lossy().starts_with("transfer-")));
}

#[test]
fn the_step_sends_nothing_for_another_invocation_or_beside_a_surviving_program() {
    let Some((group, mut cluster)) = units("exec", &["--", "sleep", "10000"]) else {
        return;
    };
    cluster.leader.kill();
    assert_eq!(group.run_step(&cluster, OTHER_INVOCATION).0, Some(0));
    let _survivor = group.add_survivor();
    let (status, error) = group.run_step(&cluster, INVOCATION);
    assert_eq!(status, Some(1));
    assert!(error.contains("other processes"), "{error}");
    cluster.assert_election();
}

#[test]
fn the_step_waits_for_nothing_after_an_orderly_stop() {
    let Some((group, mut cluster)) = units("node", &[]) else {
        return;
    };
    cluster.leader.signal(Signal::TERM);
    assert_eq!(cluster.leader.wait(), Some(0));
    let _survivor = group.add_survivor();
    assert_eq!(
        group.run_step(&cluster, INVOCATION),
        (Some(0), String::new())
    );
}
