//! The kernel ends the child, its workers and its health checks when none of our processes can.

use std::fs;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, Stdio};

use raft_driver_mio::status::ProgramEnd;
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, kill_process_group, prlimit};

use super::members::runs;
use crate::common::hosts::{Hosts, Node, finish, ready};
use crate::common::{wait_for, wait_until};

/// Its worker is the instance of the ledger. Both ignore SIGIO, which is the kernel's default for
/// the tripwire.
const WITH_WORKER: &str = "trap '' IO; \"$0\" --exact exec::instance --nocapture & wait";
/// A check with a worker, which never ends by itself.
const ENDLESS_CHECK: [&str; 3] = [
    "--health-cmd=sleep 10000 & echo $! > $TEST_LEDGER.check$RAFT_TERM; wait",
    "--health-interval=50ms",
    "--health-timeout=1h",
];

/// Sends each signal to the supervisor and to its keepers. They are suspended first, so that none
/// can react to the death of another.
fn strike(member: &Node, supervisor: Signal, keepers: Signal) {
    let mut targets = Vec::from_iter(member.keepers().into_iter().map(|pid| (pid, keepers)));
    targets.insert(0, (member.pid(), supervisor));
    for (process, _) in &targets {
        kill_process(*process, Signal::STOP).expect("it runs");
    }
    // If the supervisor died first, its stopped keepers could get SIGCONT as an orphaned process
    // group.
    for (process, signal) in targets.into_iter().rev() {
        kill_process(process, signal).expect("it runs");
    }
}

/// Strikes two leaders in turn. The ledger shows whether a worker outlives its lease.
fn workers_and_checks_end_after(supervisor: Signal, keepers: Signal) {
    let hosts = Hosts::new(5);
    let ourselves = std::env::current_exe().expect("a path");
    let program = ["sh", "-c", WITH_WORKER, ourselves.to_str().expect("UTF-8")];
    let members = ready((1..=5).map(|id| hosts.start_program(id, &ENDLESS_CHECK, &program)));
    let mut active = hosts.active_after(0);
    for _ in 0..2 {
        let check = hosts.pids(&format!("ledger.check{}", active.term), 1)[0];
        strike(&members[active.node as usize - 1], supervisor, keepers);
        active = hosts.active_after(active.term);
        wait_until("the check is dead", || !runs(check));
    }
    wait_until("the last instance has run beyond its first line", || {
        let latest = hosts.instances().pop().expect("an instance");
        latest.last > active.first + 100_000_000
    });
}

#[test]
fn workers_and_checks_die_when_all_our_processes_are_killed() {
    workers_and_checks_end_after(Signal::KILL, Signal::KILL);
}

#[test]
fn workers_and_checks_die_when_all_our_processes_are_suspended() {
    workers_and_checks_end_after(Signal::STOP, Signal::STOP);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn workers_and_checks_die_when_some_are_killed_and_the_others_suspended_in_ci() {
    workers_and_checks_end_after(Signal::STOP, Signal::KILL);
    workers_and_checks_end_after(Signal::KILL, Signal::STOP);
}

#[test]
fn a_suspended_keeper_kills_the_processes_that_have_left_the_group() {
    let hosts = Hosts::new(1);
    let script = "setsid sh -c 'echo $$ > $TEST_LEDGER; exec sleep 10000' & wait";
    let member = hosts.start_program(1, &[], &["sh", "-c", script]);
    let worker = hosts.pids("ledger", 1)[0];
    strike(&member, Signal::STOP, Signal::STOP);
    wait_until("it is dead", || !runs(worker));
}

/// How many tripwires the keeper has. The child's group has two, once a search has found it.
fn tripwires(keeper: Pid) -> usize {
    let is_armed = |file: &fs::DirEntry| {
        let details = fs::read_to_string(file.path()).unwrap_or_default();
        let flags = details.lines().find_map(|line| line.strip_prefix("flags:"));
        let flags = flags.and_then(|flags| i32::from_str_radix(flags.trim(), 8).ok());
        flags.is_some_and(|flags| flags & nix::libc::O_ASYNC != 0)
    };
    let files = fs::read_dir(format!("/proc/{keeper}/fdinfo")).expect("a keeper");
    files.flatten().filter(is_armed).count() / 2
}

fn wait_for_further_groups(keeper: Pid, count: usize) {
    wait_until(&format!("{count} further groups"), || {
        tripwires(keeper) == 2 + count
    });
}

#[test]
fn workers_in_further_groups_die_when_all_our_processes_are_killed() {
    let hosts = Hosts::new(3);
    let script = r#"
        worker='echo $$ >> $TEST_LEDGER.$RAFT_TERM; exec sleep 10000'
        echo $RAFT_NODE_ID $RAFT_TERM > $TEST_LEDGER.new; mv $TEST_LEDGER.new $TEST_LEDGER
        (setsid sh -c "$worker" &)
        timeout 10000 sh -c "$worker" &
        wait"#;
    let start = |id| hosts.start_program(id, &[], &["sh", "-c", script]);
    let members = ready((1..=3).map(start));
    let mut previous = String::new();
    // The second instance runs under the next leader.
    for _ in 0..2 {
        previous = wait_for("a new instance", || {
            Some(hosts.written()).filter(|written| *written != previous)
        });
        let (node, term) = previous.trim().split_once(' ').expect("two words");
        let member = &members[node.parse::<usize>().expect("an id") - 1];
        let workers = hosts.pids(&format!("ledger.{term}"), 2);
        wait_for_further_groups(member.keeper(), 2);
        strike(member, Signal::KILL, Signal::KILL);
        wait_until("they are dead", || !workers.iter().copied().any(runs));
    }
}

#[test]
fn groups_are_released_when_they_are_empty_and_never_use_up_the_files() {
    let hosts = Hosts::new(1);
    let script = "echo $$ > $TEST_LEDGER.main; until [ -e $TEST_LEDGER.go ]; do sleep 0.01; done; \
                  for _ in $(seq 9); do setsid sleep 10000 & echo $! >> $TEST_LEDGER; done; \
                  wait; sleep 10000";
    let member = hosts.start_program(1, &[], &["sh", "-c", script]);
    let program = hosts.pids("ledger.main", 1)[0];
    let keeper = member.keeper();
    wait_for_further_groups(keeper, 0);
    // That is enough for five groups.
    let few_files = Rlimit {
        current: Some(74),
        maximum: Some(74),
    };
    prlimit(Some(keeper), Resource::Nofile, few_files).expect("our descendant");
    fs::write(hosts.path("ledger.go"), "").expect("a file");
    let workers = hosts.pids("ledger", 9);
    wait_for_further_groups(keeper, 4);
    for worker in workers {
        assert!(tripwires(keeper) <= 6);
        kill_process(worker, Signal::KILL).expect("it runs");
    }
    wait_for_further_groups(keeper, 0);
    assert!(runs(program));
}

#[test]
fn a_group_with_a_stranger_is_never_armed() {
    let hosts = Hosts::new(1);
    let mut stranger = Command::new("sleep");
    let mut stranger = stranger.arg("600").process_group(0).spawn().expect("sleep");
    // The search that arms the new group has also seen the worker that joined the stranger's.
    let script = "setpgrp(0, $ARGV[0]) or die; fork or exec 'setsid', 'sleep', 600; sleep 600";
    let group = stranger.id().to_string();
    let program = ["sh", "-c", "perl -e \"$0\" $1; true", script, &group];
    let member = hosts.start_program(1, &[], &program);
    member.wait_for_log("event=program_started");
    wait_for_further_groups(member.keeper(), 1);
    strike(&member, Signal::KILL, Signal::KILL);
    wait_until("the supervisor is dead", || !runs(member.pid()));
    kill_process_group(Pid::from_child(&stranger), Signal::TERM).expect("it exists");
    let signal = stranger.wait().expect("a child").signal();
    assert_eq!(signal, Some(Signal::TERM.as_raw()));
}

/// The letter of its state: `T` while it is suspended, and `S` while it waits.
fn state(process: Pid) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).expect("a process");
    stat.rsplit_once(") ")?.1.chars().next()
}

fn suspend(keeper: Pid) {
    kill_process(keeper, Signal::STOP).expect("it runs");
}

fn wait_for_resumption(keeper: Pid) {
    wait_until("it waits again", || state(keeper) == Some('S'));
}

#[test]
fn a_suspended_keeper_costs_a_healthy_child_nothing_and_notices_its_death() {
    let hosts = Hosts::new(1);
    let script = "echo $$ >> $TEST_LEDGER; exec sleep 10000";
    let member = hosts.start_program(1, &[], &["sh", "-c", script]);
    let child = hosts.pids("ledger", 1)[0];
    let keeper = member.keeper();
    suspend(keeper);
    wait_for_resumption(keeper);
    suspend(keeper);
    kill_process(child, Signal::KILL).expect("it still runs");
    let ended = wait_for("its end is known", || {
        member
            .status()?
            .program
            .filter(|program| program.last_end.is_some())
    });
    assert_eq!(
        (ended.last_end, ended.last_status),
        (Some(ProgramEnd::Exited), Some(137))
    );
    // Without a child, it resumes too.
    suspend(keeper);
    hosts.pids("ledger", 2);
    assert_eq!(member.keeper(), keeper);
}

#[test]
fn a_keeper_that_is_suspended_again_as_it_resumes_gets_another_signal() {
    let hosts = Hosts::new(1);
    let script = "trap '' TERM; echo $$ > $TEST_LEDGER; exec sleep 10000";
    let options = ["--stop-timeout=1h"];
    let member = hosts.start_program(1, &options, &["sh", "-c", script]);
    let child = hosts.pids("ledger", 1)[0];
    let keeper = member.keeper();
    // During a stop, the keeper has a deadline every 20 ms.
    member.signal(Signal::TERM);
    wait_until("the stop begins", || {
        member.status().is_some_and(|status| !status.active)
    });
    for _ in 0..20 {
        suspend(keeper);
        wait_until("it stops", || state(keeper) != Some('R'));
        // Any pause here would let it set its alarm again.
        while state(keeper) == Some('T') {}
        suspend(keeper);
        wait_for_resumption(keeper);
    }
    assert!(runs(child) && member.keeper() == keeper);
}

#[test]
fn the_child_inherits_no_file_and_handles_sigio_itself() {
    let hosts = Hosts::new(1);
    let script = "trap 'echo handled' IO; kill -IO $$; ls /proc/self/fd; readlink /proc/self/fd/0";
    let alone = finish(Command::new("sh").args(["-c", script]).stdin(Stdio::null()));
    assert!(alone.stdout.starts_with(b"handled"), "{alone:?}");
    let output = hosts.output(&["--once"], &["sh", "-c", script]);
    assert_eq!(
        (output.status.code(), output.stdout),
        (Some(0), alone.stdout)
    );
}
