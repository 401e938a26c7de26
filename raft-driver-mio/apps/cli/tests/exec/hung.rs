//! Uses ptrace to hang individual threads of a node, and to observe their file system calls.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use nix::libc::{SYS_fdatasync, SYS_pwrite64, SYS_write};
use nix::sys::ptrace;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid as NixPid;
use raft_driver_mio::error::StoreError;
use raft_files::StateDir;
use rustix::process::{Pid, Signal, kill_process};

use super::members::runs;
use crate::common::hosts::{Hosts, Node, leader};
use crate::common::redis::Client;
use crate::common::{wait_for, wait_until};

/// The system calls in which the threads of a member wait for work.
const WAITS: &[i64] = &[
    nix::libc::SYS_ppoll,
    nix::libc::SYS_futex,
    nix::libc::SYS_epoll_pwait,
    #[cfg(target_arch = "x86_64")]
    nix::libc::SYS_epoll_wait,
];

/// The thread of a keeper is named after /proc/self/exe.
const KEEPER: &str = "exe";

/// Whether a stopped thread was waiting for work. It then holds no lock, just like a thread that is
/// blocked on the disk.
fn waited(process: Pid, thread: NixPid) -> bool {
    let call = fs::read_to_string(format!("/proc/{process}/task/{thread}/syscall"));
    let call = call.expect("a traced thread");
    let number = call
        .split(' ')
        .next()
        .and_then(|number| number.parse().ok());
    // With FUTEX_WAKE_PRIVATE, the thread is waking another one, possibly in the middle of a turn.
    number.is_some_and(|number| WAITS.contains(&number)) && call.split(' ').nth(2) != Some("0x81")
}

pub(super) fn find_thread(process: Pid, name: &str) -> Option<fs::DirEntry> {
    let tasks = fs::read_dir(format!("/proc/{process}/task")).expect("/proc");
    tasks.flatten().find(|task| {
        fs::read_to_string(task.path().join("comm")).is_ok_and(|comm| comm.trim() == name)
    })
}

/// Suspends a thread, such as `raft-node` or `raft-log`, until this is dropped. It must be dropped
/// on the thread that created it.
struct Stopped(NixPid);

impl Stopped {
    fn new(process: Pid, thread: &str) -> Stopped {
        // A thread gets its name when it begins to run.
        let task = wait_for("the thread runs", || find_thread(process, thread)).file_name();
        let task = task.to_str().and_then(|name| name.parse().ok());
        let task = NixPid::from_raw(task.expect("a number"));
        ptrace::seize(task, ptrace::Options::empty()).expect("a descendant can be traced");
        let stopped = Stopped(task);
        let stop = || {
            ptrace::interrupt(task).expect("it runs");
            stopped.wait().expect("it stops");
            // A keeper's threads share no lock. Waiting for a busy one could starve it until its
            // supervisor kills it.
            thread == KEEPER || waited(process, task)
        };
        while !stop() {
            ptrace::cont(task, None).expect("it is stopped");
        }
        stopped
    }

    fn wait(&self) -> nix::Result<WaitStatus> {
        waitpid(self.0, Some(WaitPidFlag::__WALL))
    }

    /// Lets the thread make one system call. Returns its number, and the file of its first
    /// argument.
    fn call(&self) -> (i64, Option<PathBuf>) {
        // It stops at the beginning and at the end of a call.
        for _ in 0..2 {
            ptrace::syscall(self.0, None).expect("it is stopped");
            self.wait().expect("it stops");
        }
        let directory = format!("/proc/{}", self.0);
        let call = fs::read_to_string(format!("{directory}/syscall")).expect("a traced thread");
        let mut words = call.split(" 0x");
        let number = words.next().and_then(|number| number.parse().ok());
        let file = words
            .next()
            .and_then(|file| i32::from_str_radix(file, 16).ok());
        let file = file.and_then(|file| fs::read_link(format!("{directory}/fd/{file}")).ok());
        (number.expect("a call"), file)
    }

    /// The system calls with files that the thread makes before it wakes the node.
    fn calls(&self) -> impl Iterator<Item = (i64, PathBuf)> {
        let calls = std::iter::repeat_with(|| self.call());
        let calls = calls.filter_map(|(call, file)| Some((call, file?)));
        let wakes = |(call, file): &(_, PathBuf)| {
            *call == SYS_write && file.ends_with("anon_inode:[eventfd]")
        };
        calls.take_while(move |call| !wakes(call))
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        // This fails if the thread has exited.
        let _ = ptrace::detach(self.0, None);
    }
}

/// Keeps a process in existence after SIGKILL, until this is dropped on the same thread. Its parent
/// sees the same as if it were blocked on a dead share, because only the tracer can reap it.
pub(super) struct Unkillable(Pid);

impl Unkillable {
    pub(super) fn new(process: Pid) -> Unkillable {
        let tracee = NixPid::from_raw(process.as_raw_nonzero().get());
        ptrace::seize(tracee, ptrace::Options::empty()).expect("a descendant can be traced");
        Unkillable(process)
    }
}

impl Drop for Unkillable {
    fn drop(&mut self) {
        let _ = kill_process(self.0, Signal::KILL);
        let tracee = NixPid::from_raw(self.0.as_raw_nonzero().get());
        while matches!(
            waitpid(tracee, Some(WaitPidFlag::__WALL)),
            Ok(WaitStatus::Stopped(..) | WaitStatus::PtraceEvent(..))
        ) {}
    }
}

/// Suspends a thread permanently.
fn hang(process: Pid, thread: &'static str) {
    let (sender, stopped) = channel();
    // The tracer must also reap the thread, or the process can never exit.
    thread::spawn(move || {
        let thread = Stopped::new(process, thread);
        sender.send(()).expect("somebody waits");
        while !matches!(
            thread.wait(),
            Err(_) | Ok(WaitStatus::Exited(..) | WaitStatus::Signaled(..))
        ) {}
    });
    stopped.recv().expect("it stops");
}

/// Suspends a keeper so that its alarm cannot resume it.
pub(super) fn hang_keeper(keeper: Pid) {
    hang(keeper, KEEPER);
}

#[test]
fn a_reload_that_waits_for_a_hung_node_does_not_keep_the_instance_alive() {
    let hosts = Hosts::new(1);
    let script = "echo $$ > $TEST_LEDGER.new; mv $TEST_LEDGER.new $TEST_LEDGER; exec sleep 10000";
    let member = hosts.start_program(1, &[], &["sh", "-c", script]);
    let instance = hosts.pids("ledger", 1)[0];
    member.wait_for_log("event=program_started");
    // Now only the supervisor can kill the child.
    hang_keeper(member.keeper());
    hang(member.pid(), "raft-node");
    member.signal(Signal::HUP);
    member.wait_for_log("event=lease_lost");
    member.wait_for_log("event=keeper_overdue");
    wait_until("the instance is dead", || !runs(instance));
    // Until the supervisor knows that, a second signal would only repeat the kill.
    member.wait_for_log("event=program_killed");
    end(member);
}

#[test]
fn a_transfer_that_waits_for_a_hung_node_can_be_interrupted() {
    let hosts = Hosts::new(1);
    let script = "echo $$ > $TEST_LEDGER.new; mv $TEST_LEDGER.new $TEST_LEDGER; exec sleep 10000";
    let member = hosts.start_program(1, &[], &["sh", "-c", script]);
    let instance = hosts.pids("ledger", 1)[0];
    member.wait_for_log("event=program_started");
    hang(member.pid(), "raft-node");
    // This fails if the lease expired first, on a busy machine.
    let _ = kill_process(instance, Signal::KILL);
    wait_until("the end is known", || {
        let log = member.log();
        log.contains("event=program_waits") || log.contains("event=program_killed")
    });
    end(member);
}

/// Terminates a hung node, which takes a second signal.
fn end(mut member: Node) {
    member.signal(Signal::TERM);
    member.wait_for_log("event=stopping");
    member.signal(Signal::TERM);
    assert_eq!(member.wait(), Some(128 + 15));
}

#[test]
fn signals_do_not_wait_for_a_hung_node() {
    let hosts = Hosts::new(1);
    let mut member = hosts.start(1, &[]);
    member.wait_for_log("event=lease_gained");
    hang(member.pid(), "raft-node");
    member.signal(Signal::HUP);
    member.signal(Signal::USR2);
    member.signal(Signal::USR1);
    member.wait_for_log("event=status");
    member.signal(Signal::TERM);
    member.signal(Signal::INT);
    let code = member.wait();
    assert!([Some(128 + 15), Some(128 + 2)].contains(&code), "{code:?}");
}

/// A client of the store that a member serves.
fn client_of(member: &Node) -> Client {
    let ready = member.line(&["event=kv_ready"]);
    let (_, address) = ready.split_once("listen=").expect("an address");
    let address = address.split(' ').next().expect("a word");
    Client::connect(address)
}

/// A crash may tear only the last write, and never one that was acknowledged.
#[test]
fn the_log_is_synced_after_each_write() {
    let hosts = Hosts::new(1);
    let member = hosts.start(1, &["--kv=127.0.0.1:0", "--insecure"]);
    let mut client = client_of(&member);
    let disk = Stopped::new(member.pid(), "raft-log");
    client.send("SET key value\r\n");
    let mut calls = Vec::new();
    // The first job may only measure the free space, or fill the reserve.
    while calls.is_empty() {
        calls.extend(
            disk.calls()
                .filter(|(call, _)| [SYS_pwrite64, SYS_fdatasync].contains(call))
                .filter(|(_, file)| !file.parent().is_some_and(|path| path.ends_with("reserve")))
                .take(2),
        );
    }
    drop(disk);
    assert_eq!(client.line(), "+OK\r\n");
    for pair in calls.chunks(2) {
        let file = &pair[0].1;
        assert_eq!(
            pair,
            [(SYS_pwrite64, file.clone()), (SYS_fdatasync, file.clone())]
        );
    }
}

/// The next process must not open the log while this one can still write it.
#[test]
fn the_data_directory_stays_locked_until_the_log_is_closed() {
    let hosts = Hosts::new(1);
    let mut member = hosts.start(1, &["--kv=127.0.0.1:0", "--insecure"]);
    let mut client = client_of(&member);
    client.send("SET key value\r\n");
    assert_eq!(client.line(), "+OK\r\n");
    let disk = Stopped::new(member.pid(), "raft-log");
    member.signal(Signal::TERM);
    wait_until("the node waits only for its disk", || {
        find_thread(member.pid(), "raft-apply").is_none()
    });
    let is_locked = || {
        matches!(
            StateDir::open(&member.state_dir),
            Err(StoreError::Locked(_))
        )
    };
    assert!(is_locked());
    // Closing the log stores the commit index, and then syncs it.
    let mut calls = std::iter::repeat_with(|| disk.call().0).inspect(|_| assert!(is_locked()));
    assert!(calls.any(|call| call == SYS_fdatasync));
    drop(disk);
    assert_eq!(member.wait(), Some(0));
}

#[test]
fn a_leader_stays_when_the_disk_of_its_log_hangs_for_an_election_timeout() {
    let hosts = Hosts::new(3);
    // Another node may be elected after twice this time, which leaves the test one timeout of
    // slack.
    let timeout = Duration::from_secs(4);
    let start = |id| {
        hosts.start(
            id,
            &[
                "--kv=127.0.0.1:0",
                "--insecure",
                "--election-timeout=4s",
                "--prefer=1,2,3",
            ],
        )
    };
    let nodes: Vec<Node> = (1..=3).map(start).collect();
    let leader = &nodes[leader(&nodes) as usize - 1];
    let led = || leader.status().map(|status| (status.active, status.term));
    let before = led();
    let mut client = client_of(leader);
    let disk = Stopped::new(leader.pid(), "raft-log");
    client.send("SET key value\r\n");
    thread::sleep(timeout);
    assert_eq!(led(), before);
    let socket = client.0.get_ref();
    socket.set_nonblocking(true).expect("a mode");
    let early = socket.peek(&mut [0]).map_err(|error| error.kind());
    assert_eq!(early, Err(ErrorKind::WouldBlock), "the disk did not hang");
    socket.set_nonblocking(false).expect("a mode");
    drop(disk);
    assert_eq!(client.line(), "+OK\r\n");
    assert_eq!(led(), before);
}

#[test]
fn another_node_leads_when_the_disk_of_the_log_hangs() {
    let hosts = Hosts::new(3);
    let start = |id| hosts.start(id, &["--kv=127.0.0.1:0", "--insecure"]);
    let nodes: Vec<Node> = (1..=3).map(start).collect();
    let leader = &nodes[leader(&nodes) as usize - 1];
    hang(leader.pid(), "raft-log");
    let other = nodes.iter().find(|node| node.id != leader.id);
    let mut client = client_of(other.expect("a follower"));
    // The leader cannot commit it, and its successor can.
    client.send("SET key value\r\n");
    assert_eq!(client.line(), "+OK\r\n");
    wait_until("another leader", || {
        let mut others = nodes.iter().filter(|node| node.id != leader.id);
        others.any(|node| node.status().is_some_and(|status| status.active))
    });
}
