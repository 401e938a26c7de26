//! What the binary inherits from its parent, and what it passes on.
#![cfg(target_os = "linux")]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::QUICK;
use crate::common::hosts::{Hosts, Lines, Process, said};
use crate::common::skip::skip;
use crate::common::wait_until;

const RAFT: &str = env!("CARGO_BIN_EXE_raft");

/// A command for process 1 of a new namespace. `None` if this machine allows none.
fn as_process_1() -> Option<Command> {
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--pid", "--kill-child"]);
        command
    };
    let output = unshare().arg("true").output();
    if !output.is_ok_and(|output| output.status.success()) {
        skip("namespaces");
        return None;
    }
    Some(unshare())
}

pub(super) fn child_of(parent: Pid) -> Option<Pid> {
    let children = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")).ok()?;
    Pid::from_raw(children.trim().parse().ok()?)
}

#[test]
fn a_signal_ends_any_command_that_is_process_1() {
    let hosts = Hosts::new(1);
    let kv = format!("--kv={}", hosts.address(1));
    let node = hosts.start(1, &[&kv, QUICK]);
    node.line(&["kv_ready"]);
    let set = said(Command::new(RAFT).args(["kv", "set", "a", "1", &kv]));
    assert_eq!(set.0, Some(0));
    let sleeps = "echo started; exec sleep 1000";
    for words in [
        &["watch", "--state-dir=1"][..],
        &["kv", "watch", "a", &kv],
        &[
            "fence",
            "--state=fence",
            "--term=1",
            "--",
            "sh",
            "-c",
            sleeps,
        ],
    ] {
        for signal in [Signal::TERM, Signal::HUP] {
            let Some(mut command) = as_process_1() else {
                return;
            };
            command.arg(RAFT).args(words).current_dir(&hosts.dir);
            let mut process = Process(command.stdout(Stdio::piped()).spawn().expect("unshare"));
            let lines = Lines::of(process.0.stdout.take().expect("a pipe"));
            lines.next().expect("a first line");
            kill_process(child_of(process.pid()).expect("process 1"), signal).expect("a process");
            assert_eq!(process.wait(), Some(128 + signal.as_raw()), "{words:?}");
        }
    }
}

/// The setting belongs to a whole process, and the tests share one. So Perl makes the system call,
/// which has this number.
#[test]
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
fn children_inherit_the_operators_setting_for_huge_pages() {
    const PRCTL: u32 = if cfg!(target_arch = "x86_64") {
        157
    } else {
        167
    };
    const PR_SET_THP_DISABLE: u32 = 41;
    for is_banned in [0, 1] {
        let hosts = Hosts::new(1);
        let script = hosts.path("script");
        let seen = hosts.path("seen");
        // A file that this process has open for writing cannot be executed.
        let text = format!("#!/bin/sh\ngrep THP_enabled /proc/self/status > {seen}\n");
        let mut write = Command::new("sh");
        said(write.args(["-c", r#"printf %s "$1" > "$0""#, &script, &text]));
        fs::set_permissions(&script, fs::Permissions::from_mode(0o700)).expect("a script");
        let setting = |command: &Command| {
            let set =
                format!("syscall {PRCTL}, {PR_SET_THP_DISABLE}, {is_banned}, 0, 0, 0; exec @ARGV");
            let mut perl = Command::new("perl");
            perl.args(["-e", &set]).arg(command.get_program());
            let _ = fs::remove_file(&seen);
            let process = perl.args(command.get_args()).stderr(Stdio::null()).spawn();
            let _process = Process(process.ok()?);
            let read = || {
                fs::read_to_string(&seen)
                    .ok()
                    .filter(|text| !text.is_empty())
            };
            wait_until("the script has run", || read().is_some());
            read()
        };
        let Some(expected) = setting(&Command::new(&script)) else {
            return skip("perl");
        };
        let [exec, hook] = [Hosts::new(1), Hosts::new(1)];
        let mut commands = [exec.member("exec", 1, &[]), hook.member("node", 1, &[])];
        commands[0].args(["--", &script]);
        commands[1].args(["--on-leader", &script]);
        let mut fence = [Some(Command::new("env")), as_process_1()];
        for command in fence.iter_mut().flatten() {
            command.args([RAFT, "fence", "--term=1", "--state", &hosts.path("fence")]);
            command.args(["--", &script]);
        }
        for command in commands.iter().chain(fence.iter().flatten()) {
            assert_eq!(setting(command).as_ref(), Some(&expected), "{command:?}");
        }
    }
}

#[test]
fn a_member_itself_does_without_huge_pages() {
    let hosts = Hosts::new(1);
    let nodes = hosts.start_all();
    let status = fs::read_to_string(format!("/proc/{}/status", nodes[0].pid()));
    assert!(!status.expect("a process").contains("THP_enabled:\t1"));
}
