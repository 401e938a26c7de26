//! A leader's prepared transfer is sent once its process and its program are dead, and never
//! before.
//!
//! A node that acts on a transfer logs the reason `timeout_now`. Where none may be sent, a test
//! waits for the ordinary election, which takes seconds longer than a sender would.

use std::fs;
use std::process::{Command, Stdio};

use nix::sys::ptrace;
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid as NixPid;
use raft_driver_mio::Term;
use rustix::process::{Pid, Signal, kill_process};

use super::hung::find_thread;
use super::members::runs;
use crate::common::hosts::{Hosts, Node, Process, leader, ready, take_leader};
use crate::common::skip::skip;
use crate::common::{wait_for, wait_until};

/// A cluster of three, whose leader has prepared its transfer if it ever does.
pub(super) struct Cluster {
    pub(super) leader: Node,
    followers: Vec<Node>,
    term: Term,
    pub(super) hosts: Hosts,
}

impl Cluster {
    pub(super) fn start(start: impl Fn(&Hosts, u64) -> Node) -> Cluster {
        let hosts = Hosts::new(3);
        let mut followers = ready((1..=3).map(|id| start(&hosts, id)));
        leader(&followers);
        let (leader, term) = take_leader(&mut followers);
        let cluster = Cluster {
            leader,
            followers,
            term,
            hosts,
        };
        cluster.assert_keeps_leader();
        cluster
    }

    fn of_nodes(options: &[&str]) -> Cluster {
        Cluster::start(|hosts, id| hosts.start(id, options))
    }

    pub(super) fn of_instances(options: &[&str]) -> Cluster {
        Cluster::start(|hosts, id| hosts.start_instance(id, options))
    }

    /// Waits for a few heartbeats of the same leader.
    pub(super) fn assert_keeps_leader(&self) {
        let status = || self.leader.status().expect("a status");
        let first = status().round;
        wait_until("more heartbeats", || {
            let latest = status();
            assert_eq!(latest.term, self.term);
            latest.round.0 > first.0 + 2
        });
    }

    pub(super) fn program(&self) -> Pid {
        let pid = wait_for("a program", || self.leader.status()?.program?.pid);
        Pid::from_raw(pid.cast_signed()).expect("a pid")
    }

    /// Waits for the next leader, and returns its log line about that.
    fn successor(&self) -> String {
        let is_later = |line: &&str| {
            let term = line.split(' ').find_map(|word| word.strip_prefix("term="));
            term.and_then(|term| term.parse().ok()) > Some(self.term.0)
        };
        wait_for("a successor", || {
            let logs = self.logs();
            let mut lines = logs.lines().filter(is_later);
            let gained = lines.find(|line| line.contains("event=leadership_gained"));
            gained.map(str::to_owned)
        })
    }

    fn logs(&self) -> String {
        self.followers
            .iter()
            .map(|node| node.log() + "\n")
            .collect()
    }

    /// `stopped` is whether the successor is told that the leader's work has ended.
    pub(super) fn assert_transfer(&self, stopped: bool) {
        let line = self.successor();
        assert!(self.logs().contains("reason=timeout_now"));
        assert!(line.contains(&format!("predecessor_stopped={stopped}")));
    }

    pub(super) fn assert_election(&self) {
        self.successor();
        assert!(!self.logs().contains("reason=timeout_now"));
    }
}

fn has_transfer_file(process: Pid) -> bool {
    let files = fs::read_dir(format!("/proc/{process}/fd")).expect("a process");
    let mut paths = files.flatten().flat_map(|file| fs::read_link(file.path()));
    paths.any(|path| path.to_string_lossy().contains("raft-transfer"))
}

fn has_strace() -> bool {
    let mut probe = Command::new("strace");
    let status = probe.args(["-o", "/dev/null", "true"]).status();
    status.is_ok_and(|status| status.success())
}

#[test]
fn a_killed_node_is_replaced_by_a_transfer_that_leaves_its_jobs_time_to_stop() {
    let mut cluster = Cluster::of_nodes(&[]);
    let [sender] = cluster.leader.children("--raft-transfer-sender")[..] else {
        panic!("not one sender");
    };
    cluster.leader.kill();
    cluster.assert_transfer(false);
    wait_until("the sender exits", || !runs(sender));
}

#[test]
fn a_suspended_node_is_not_replaced_by_a_transfer() {
    let cluster = Cluster::of_nodes(&[]);
    cluster.leader.signal(Signal::STOP);
    cluster.assert_election();
}

#[test]
fn a_node_with_hooks_prepares_no_transfer() {
    let mut cluster = Cluster::of_nodes(&["--on-leader=true"]);
    cluster.leader.kill();
    cluster.assert_election();
}

#[test]
fn a_node_with_a_kill_delay_prepares_no_transfer() {
    let mut cluster = Cluster::of_nodes(&["--kill-delay=1s"]);
    cluster.leader.kill();
    cluster.assert_election();
}

#[test]
fn a_supervisor_with_a_kill_delay_prepares_no_transfer() {
    let mut cluster = Cluster::of_instances(&["--kill-delay=1s"]);
    cluster.leader.kill();
    cluster.assert_election();
}

#[test]
fn the_keeper_of_a_killed_supervisor_sends_the_transfer_even_if_it_is_a_replacement() {
    let mut cluster = Cluster::of_instances(&[]);
    let first = cluster.program();
    kill_process(cluster.leader.keeper(), Signal::KILL).expect("it runs");
    wait_until("the program restarts", || cluster.program() != first);
    cluster.leader.kill();
    cluster.assert_transfer(true);
    cluster.hosts.active_after(cluster.term.0);
}

#[test]
fn neither_keeper_sends_the_transfer_before_the_program_is_gone() {
    let mut cluster = Cluster::start(|hosts, id| {
        hosts.start_program(id, &["--health-cmd=true"], &["sleep", "10000"])
    });
    // The keeper cannot reap the program until its tracer has done so.
    let program = NixPid::from_raw(cluster.program().as_raw_pid());
    ptrace::seize(program, ptrace::Options::empty()).expect("a descendant can be traced");
    cluster.leader.kill();
    cluster.assert_election();
    waitpid(program, Some(WaitPidFlag::__WALL)).expect("it was killed");
}

#[test]
fn only_the_keeper_of_the_program_gets_the_file() {
    let hosts = Hosts::new(1);
    let script = "echo $$ $PPID | tr ' ' '\\n' > $TEST_LEDGER; exec sleep 10000";
    let member = hosts.start_program(1, &["--health-cmd=true"], &["sh", "-c", script]);
    let [program, keeper] = hosts.pids("ledger", 2)[..] else {
        panic!("not two processes");
    };
    let mut holders = member.keepers();
    assert_eq!(holders.len(), 2);
    holders.push(program);
    holders.retain(|process| has_transfer_file(*process));
    assert_eq!(holders, [keeper]);
}

#[test]
fn the_keeper_of_a_node_that_has_failed_sends_the_transfer() {
    if !has_strace() {
        return skip("strace");
    }
    let mut cluster = Cluster::of_instances(&[]);
    let thread = find_thread(cluster.leader.pid(), "raft-node").expect("a thread");
    let mut strace = Command::new("strace");
    strace.args([
        "--inject=/^epoll_p?wait:error=EBADF",
        "-o",
        "/dev/null",
        "-p",
    ]);
    strace.arg(thread.file_name()).stderr(Stdio::null());
    let _strace = Process(strace.spawn().expect("strace starts"));
    assert_eq!(cluster.leader.wait(), Some(125));
    cluster.assert_transfer(true);
    cluster.hosts.active_after(cluster.term.0);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_node_without_a_sender_warns_and_runs_in_ci() {
    if !has_strace() {
        return skip("strace");
    }
    for (subcommand, program) in [("node", &[][..]), ("exec", &["--", "sleep", "10000"])] {
        let hosts = Hosts::new(1);
        let member = hosts.member(subcommand, 1, &[]);
        let mut command = Command::new("strace");
        // With -D, the member is the direct child, and so is killed at the end of the test.
        command.args(["-D", "-o", "/dev/null", "--inject=pidfd_open:error=ENOSYS"]);
        command.arg(member.get_program()).args(member.get_args());
        command.args(program);
        let node = Node::spawn(command, 1, hosts.state_dir(1));
        node.line(&["event=fast_failover_unavailable", "pidfd_open"]);
        leader(&[node]);
    }
}

/// The heartbeats are further apart than any pause of the machine.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_new_leader_starts_its_program_before_its_second_heartbeat_in_ci() {
    let options = ["--election-timeout=12s", "--heartbeat=3s"];
    let hosts = Hosts::new(2);
    let members = ready((1..=2).map(|id| hosts.start_instance(id, &options)));
    let mut current = leader(&members);
    // The wait for a second heartbeat was the outcome of a race.
    for _ in 0..8 {
        let next = 3 - current;
        let (status, _, error) = hosts.ask(current, &["transfer", &next.to_string()]);
        assert_eq!(status, Some(0), "{error}");
        let status = wait_for("the program runs", || {
            members[next as usize - 1]
                .status()
                .filter(|status| status.active)
        });
        assert_eq!(status.round.0, 1);
        current = next;
    }
}
