//! A member as in a container: process 1, mounted secrets, and odd file systems.
#![cfg(target_os = "linux")]

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;

use raft_driver_mio::Keyring;
use rustix::process::{Pid, Signal, geteuid, kill_process};

use super::QUICK;
use crate::common::hosts::{Hosts, Node, raft, said};
use crate::common::skip::skip;
use crate::common::wait_until;

/// Runs a script and then the member, as process 1 of new namespaces. `None` if this machine allows
/// none.
fn contained(hosts: &Hosts, script: &str, member: &Command) -> Option<Node> {
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--pid", "--kill-child", "--mount-proc"]);
        command
    };
    if !unshare()
        .arg("true")
        .output()
        .is_ok_and(|output| output.status.success())
    {
        skip("namespaces");
        return None;
    }
    let mut command = unshare();
    command.args(["sh", "-ec", &format!("{script}\nexec \"$@\""), "sh"]);
    command.arg(member.get_program()).args(member.get_args());
    command.current_dir(hosts.dir.path());
    Some(Node::spawn(command, 1, hosts.path(1)))
}

/// The children of a process, including zombies.
fn children(parent: Pid) -> Vec<Pid> {
    let child = |process: fs::DirEntry| {
        let status = fs::read_to_string(process.path().join("status")).ok()?;
        let pid = Pid::from_raw(process.file_name().to_str()?.parse().ok()?)?;
        status
            .contains(&format!("\nPPid:\t{parent}\n"))
            .then_some(pid)
    };
    fs::read_dir("/proc")
        .expect("/proc")
        .flatten()
        .filter_map(child)
        .collect()
}

#[test]
fn process_1_leaves_no_zombies_and_obeys_signals() {
    for (subcommand, program) in [("node", &[][..]), ("exec", &["--", "sleep", "1000"])] {
        let hosts = Hosts::new(1);
        let mut member = hosts.member(subcommand, 1, &[QUICK]);
        let orphans = "(tail -f /dev/null & tail -f /dev/null &)";
        let Some(mut node) = contained(&hosts, orphans, member.args(program)) else {
            return;
        };
        node.line(&["event=lease_gained"]);
        let first = children(node.pid())[0];
        let is_orphan =
            |pid: &Pid| fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"tail\n");
        let orphans = || children(first).into_iter().filter(is_orphan);
        wait_until("two orphans", || orphans().count() == 2);
        orphans().for_each(|pid| kill_process(pid, Signal::KILL).expect("an orphan"));
        wait_until("no zombie", || orphans().count() == 0);
        kill_process(first, Signal::HUP).expect("process 1");
        node.line(&["event=reloaded"]);
        kill_process(first, Signal::TERM).expect("process 1");
        assert_eq!(node.wait(), Some(0));
        // --init is refused the second time.
        let mut again = contained(&hosts, "", &member).expect("namespaces");
        assert_eq!(again.wait(), Some(78));
    }
}

#[test]
fn a_file_system_that_reports_no_size_accepts_writes() {
    let hosts = Hosts::new(1);
    let kv = format!("--kv={}", hosts.address(1));
    let member = hosts.member("node", 1, &[&kv, "--insecure", QUICK]);
    let Some(node) = contained(&hosts, "mkdir 1; mount -t ramfs none 1", &member) else {
        return;
    };
    node.line(&["kv_ready"]);
    let (status, _, error) = said(&mut raft(["kv", "set", "a", &"x".repeat(100_000), &kv]));
    assert_eq!(status, Some(0), "{error}");
}

#[test]
fn mounted_secrets_are_read_at_the_start_and_at_a_reload() {
    let hosts = Hosts::new(1);
    let strictest = if geteuid().is_root() { 0o440 } else { 0o400 };
    // As Kubernetes does it: a new directory, and then a new link to it.
    let mount = |version: &str, mode, password: &str| {
        let dir = hosts.dir.path().join(version);
        fs::create_dir(&dir).expect("a directory");
        Keyring::write_new(&dir.join("key")).expect("a key");
        fs::set_permissions(dir.join("key"), Permissions::from_mode(mode)).expect("a mode");
        fs::write(dir.join("password"), password).expect("a file");
        symlink(version, hosts.path("next")).expect("a link");
        fs::rename(hosts.path("next"), hosts.path("..data")).expect("a link");
    };
    mount("first", strictest, "first");
    fs::remove_file(hosts.path("key")).expect("a file");
    for name in ["key", "password"] {
        symlink(format!("..data/{name}"), hosts.path(name)).expect("a link");
    }
    let address = hosts.address(1);
    let password = hosts.path("password");
    let node = hosts.start(
        1,
        &["--kv", &address, "--kv-password-file", &password, QUICK],
    );
    node.line(&["kv_ready"]);
    let opens = |password: &str| {
        let url = format!("--kv=redis://:{password}@{address}");
        said(&mut raft(["kv", "del", "a", &url])).0 == Some(0)
    };
    for (version, mode) in [("public", 0o444), ("writable", 0o460)] {
        mount(version, mode, "first");
        node.signal(Signal::HUP);
        node.line(&["reload_failed", &format!("has mode {mode:04o}")]);
        assert!(opens("first") && !node.log().contains("keys_replaced"));
    }
    mount("second", strictest, "second");
    node.signal(Signal::HUP);
    node.line(&["event=reloaded", "trigger=signal"]);
    assert!(opens("second") && !opens("first"));
}

#[test]
fn the_health_check_waits_for_a_cluster_that_commits() {
    let hosts = Hosts::new(2);
    let wait = |id, timeout| hosts.ask(id, &["wait", "--ready", "--timeout", timeout]).0;
    let first = hosts.start(1, &[]);
    first.line(&["event=ready"]);
    assert_eq!(wait(1, "100ms"), Some(124));
    let _second = hosts.start(2, &[]);
    assert_eq!([1, 2].map(|id| wait(id, "2m")), [Some(0); 2]);
}
