//! Traces real processes, and checks that every rename survives a power cut: the file is synced
//! before it, and the directory after it.
//!
//! The simulator checks the order of the member's writes. It sees neither the system calls behind
//! them, nor files such as backups.
#![cfg(target_os = "linux")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use raft_driver_mio::{Replicated, recover, replicate, restore};
use rustix::process::{Signal, kill_process};

use super::QUICK;
use super::process::child_of;
use crate::common::cluster::{Cluster, Member};
use crate::common::hosts::{Hosts, Node, raft, said};
use crate::common::skip::skip;
use test_nodes::visits::Visits;

const WRITES: &str =
    "write,writev,pwrite64,pwritev,pwritev2,ftruncate,fallocate,copy_file_range,sendfile";
const SYNCS: &str = "fsync,fdatasync";
/// With `?`, strace accepts a call that this architecture lacks.
const RENAMES: &str = "?rename,?renameat,renameat2";
const SENDS: &str = "sendto,sendmsg,sendmmsg";
/// Set in the process that uses the library.
const TRACED: &str = "TEST_TRACED";

/// A system call, with the numbers of the lines on which it began and ended.
#[derive(Debug)]
struct Call {
    thread: String,
    text: String,
    began: usize,
    ended: usize,
}

impl Call {
    fn is(&self, names: &str) -> bool {
        let name = self.text.split('(').next();
        names
            .split(',')
            .any(|listed| Some(listed.trim_start_matches('?')) == name)
    }

    fn is_on(&self, names: &str, file: &Path) -> bool {
        self.is(names) && self.text.contains(&format!("<{}>", file.display()))
    }

    /// Whether it tells another thread or process something, such as that a file is durable.
    fn is_signal(&self) -> bool {
        let is_channel = self.text.contains("[eventfd]>") || self.text.contains("<socket:");
        self.is(SENDS) || self.is(WRITES) && is_channel
    }
}

/// The calls that have not failed, in the order in which they began. A call takes two lines if
/// another thread's comes in between.
fn parse(trace: &str) -> Vec<Call> {
    let mut calls = Vec::<Call>::new();
    let mut unfinished = BTreeMap::new();
    for (number, line) in trace.lines().enumerate() {
        let (thread, text) = line.split_once(' ').expect("a thread");
        let index = unfinished.remove(thread).unwrap_or_else(|| {
            calls.push(Call {
                thread: thread.to_owned(),
                text: String::new(),
                began: number,
                ended: number,
            });
            calls.len() - 1
        });
        calls[index].text += text.trim_start();
        calls[index].ended = number;
        if text.ends_with("<unfinished ...>") {
            unfinished.insert(thread, index);
        }
    }
    calls.retain(|call| !call.text.contains(" = -1 "));
    calls
}

/// Checks every rename, and returns the new paths.
fn check(calls: &[Call]) -> BTreeSet<String> {
    let mut renamed = BTreeSet::new();
    for (index, rename) in calls
        .iter()
        .enumerate()
        .filter(|(_, call)| call.is(RENAMES))
    {
        let paths: Vec<_> = rename.text.split('"').skip(1).step_by(2).collect();
        let [from, to] = [paths[0], paths[1]].map(Path::new);
        // A socket does not outlive its process.
        if to.ends_with("control.sock") {
            continue;
        }
        let (before, after) = calls.split_at(index);
        let written = before.iter().rfind(|call| call.is_on(WRITES, from));
        let written = written.unwrap_or_else(|| panic!("nothing has written {from:?}"));
        let is_between = |call: &Call| written.ended < call.began && call.ended < rename.began;
        assert!(
            before
                .iter()
                .any(|call| call.is_on(SYNCS, from) && is_between(call)),
            "{from:?} is renamed to {to:?} before it is synced"
        );
        // A sync that only happens to follow, on behalf of another file, comes too late.
        let own = after.iter().filter(|call| call.thread == rename.thread);
        let directory = to.parent().expect("a directory");
        assert!(
            own.take_while(|call| !call.is_signal())
                .any(|call| call.is_on(SYNCS, directory)),
            "the directory of {to:?} is not synced after the rename"
        );
        renamed.insert(paths[1].to_owned());
    }
    renamed
}

/// Makes `command` write its system calls to the file `trace`.
fn traced(hosts: &Hosts, command: &Command) -> Command {
    let mut strace = Command::new("strace");
    strace.args([
        "-f",
        "-y",
        "-qq",
        "-s0",
        "--signal=none",
        "-o",
        &hosts.path("trace"),
    ]);
    strace.arg(format!("--trace={WRITES},{SYNCS},{RENAMES},{SENDS}"));
    // If the test fails and kills strace, the process must not stay behind.
    strace.args(["setpriv", "--pdeathsig=KILL"]);
    strace.arg(command.get_program()).args(command.get_args());
    strace
}

/// `None` if this machine cannot trace a process.
fn host() -> Option<Hosts> {
    let hosts = Hosts::new(1);
    let probe = traced(&hosts, &Command::new("true")).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        skip("strace");
        return None;
    }
    Some(hosts)
}

/// Checks the latest trace. So that it cannot pass by seeing nothing, each of `expected` must be a
/// part of a new path.
fn check_trace(hosts: &Hosts, expected: &[&str]) {
    let renamed = check(&parse(
        &fs::read_to_string(hosts.path("trace")).expect("a trace"),
    ));
    for part in expected {
        assert!(
            renamed.iter().any(|path| path.contains(part)),
            "{part}: {renamed:?}"
        );
    }
}

#[test]
fn the_binary_syncs_around_every_rename() {
    let Some(hosts) = host() else { return };
    let kv = format!("--kv={}", hosts.address(1));
    let member = traced(
        &hosts,
        &hosts.member("node", 1, &[&kv, "--insecure", QUICK]),
    );
    let mut node = Node::spawn(member, 1, hosts.state_dir(1));
    node.line(&["kv_ready"]);
    assert_eq!(said(&mut raft(["kv", "set", "a", "1", &kv])).0, Some(0));
    let other = Hosts::new(1);
    let run = |words: &[&str], expected| {
        let (status, _, error) = said(&mut traced(&other, &raft(words)));
        assert_eq!(status, Some(0), "{words:?}: {error}");
        check_trace(&other, &[expected]);
    };
    run(&["backup", &hosts.path("backup"), &kv], "/backup");
    kill_process(child_of(node.pid()).expect("a node"), Signal::TERM).expect("it runs");
    assert_eq!(node.wait(), Some(0));
    check_trace(&hosts, &["/state", "/disk", "/founding", "/log/"]);
    run(
        &["recover", "--yes", "--state-dir", &hosts.path(1)],
        "/state",
    );
    run(
        &[
            "fence",
            "--term=1",
            "--state",
            &hosts.path("fence"),
            "--",
            "true",
        ],
        "/fence",
    );
}

#[test]
fn the_library_syncs_around_every_rename() {
    let Some(hosts) = host() else { return };
    let process = testkit::child_test("operator::syncs::library_process");
    let (status, text, error) = said(traced(&hosts, &process).env(TRACED, ""));
    assert_eq!(status, Some(0), "{text}{error}");
    check_trace(
        &hosts,
        &["/state", "/founding", "/log/", "/snapshots/", "/backup"],
    );
}

/// A bootstrap, a snapshot, a backup, a recovery, and a bootstrap from the backup.
#[test]
#[ignore = "another test runs it as a process"]
fn library_process() {
    if std::env::var_os(TRACED).is_none() {
        return;
    }
    let clusters = [1, 1].map(|count| Cluster::bind(count, "127.0.0.1").expect("the loopback"));
    let [old, new]: [&Member; 2] = clusters.each_ref().map(|cluster| &cluster.members[0]);
    let backup = old.state_dir.with_file_name("backup");
    let run = |member: Replicated<Visits>, visits| {
        assert_eq!(member.propose("home".to_owned()), Ok(visits));
        member.compact().expect("a snapshot");
        member.backup(&backup).expect("a backup");
        member.abort();
        member.join().expect("an orderly end");
    };
    let start = |is_first| replicate(old.settings(is_first), Visits::default()).expect("a member");
    run(start(true), 1);
    assert!(recover(&old.state_dir, |_| true).expect("a recovery"));
    run(start(false), 2);
    run(
        restore(new.settings(true), Visits::default(), &backup).expect("a member"),
        3,
    );
}
