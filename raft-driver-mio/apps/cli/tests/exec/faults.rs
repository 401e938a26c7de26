//! The child is dead before another one starts, whatever happens to the supervisor, the keeper and
//! the network.

use std::net::Shutdown;
use std::os::unix::net::UnixStream;

use raft_driver_mio::control::{Request, client};
use rustix::process::{
    Pid, PidfdFlags, PidfdGetfdFlags, Resource, Rlimit, Signal, kill_process, pidfd_getfd,
    pidfd_open, prlimit,
};

use super::failover::Cluster;
use super::hung::hang_keeper;
use super::ledger::Active;
use super::members::runs;
use crate::common::hosts::{Hosts, Node, leader, ready};
use crate::common::skip::skip;
use crate::common::{wait_for, wait_until};

fn three(hosts: &Hosts) -> Vec<Node> {
    ready((1..=3).map(|id| hosts.start_instance(id, &[])))
}

fn of<'a>(members: &'a mut [Node], active: &Active) -> &'a mut Node {
    let found = members.iter_mut().find(|member| member.id == active.node);
    found.expect("a member")
}

/// Causes a fault at the leader, and waits for an instance on another host.
fn after(fault: impl FnOnce(&mut Node)) -> (Hosts, Vec<Node>, Active, Active) {
    let hosts = Hosts::new(3);
    let mut members = three(&hosts);
    let first = hosts.active_after(0);
    fault(of(&mut members, &first));
    let second = hosts.active_after(first.term);
    assert_ne!(first.node, second.node);
    (hosts, members, first, second)
}

#[test]
fn a_killed_supervisor_takes_the_instance_with_it() {
    let (hosts, ..) = after(Node::kill);
    assert_eq!(hosts.instances().len(), 2);
}

#[test]
fn a_stopped_supervisor_does_not_keep_the_instance_alive() {
    let (hosts, mut members, first, second) = after(|leader| leader.signal(Signal::STOP));
    // It continues as a follower.
    let former = of(&mut members, &first);
    former.signal(Signal::CONT);
    former.wait_for_log("event=program_killed");
    of(&mut members, &second).kill();
    let third = hosts.active_after(second.term);
    assert_ne!(third.node, second.node);
}

#[test]
fn a_leader_that_is_cut_off_kills_its_instance_before_another_starts() {
    let cut_off = |leader: &mut Node| {
        leader.ask(&Request::Isolate { on: true });
    };
    let (hosts, mut members, first, _) = after(cut_off);
    let former = of(&mut members, &first);
    former.wait_for_log("event=program_killed");
    former.ask(&Request::Isolate { on: false });
    assert_eq!(hosts.instances().len(), 2);
}

#[test]
fn a_hung_keeper_does_not_keep_the_instance_alive() {
    let (_hosts, mut members, first, _) = after(|leader| {
        hang_keeper(leader.keeper());
        leader.ask(&Request::Isolate { on: true });
    });
    of(&mut members, &first).wait_for_log("event=keeper_overdue");
}

#[test]
fn a_keeper_whose_socket_is_closed_sends_no_transfer_while_its_supervisor_lives() {
    let cluster = Cluster::of_instances(&[]);
    let program = cluster.program();
    let keeper = pidfd_open(cluster.leader.keeper(), PidfdFlags::empty()).expect("a keeper");
    let Ok(socket) = pidfd_getfd(keeper, 0, PidfdGetfdFlags::empty()) else {
        return skip("pidfd_getfd");
    };
    // Otherwise the supervisor would kill the keeper, perhaps before that could send anything.
    cluster.leader.signal(Signal::STOP);
    let socket = UnixStream::from(socket);
    socket.shutdown(Shutdown::Both).expect("a socket");
    wait_until("the program is killed", || !runs(program));
    cluster.assert_election();
}

/// Injects a fault at a leader whose child has been asked to stop, ignores that, and has an hour of
/// stop timeout left. The ledger shows whether it outlives the lease.
fn during_a_stop(fault: impl FnOnce(&mut Node)) {
    let hosts = Hosts::new(3);
    let script = "trap 'touch $TEST_LEDGER.asked' TERM; \
                  (trap '' TERM; exec \"$0\" --exact exec::instance --nocapture) & while :; do wait; done";
    let ourselves = std::env::current_exe().expect("a path");
    let program = ["sh", "-c", script, ourselves.to_str().expect("UTF-8")];
    let start = |id| hosts.start_program(id, &["--stop-timeout=1h"], &program);
    let mut members = ready((1..=3).map(start));
    let first = hosts.active_after(0);
    let leader = of(&mut members, &first);
    leader.signal(Signal::TERM);
    // On a busy machine, the lease may have expired first.
    wait_until("the instance is asked to stop", || {
        std::path::Path::new(&hosts.path("ledger.asked")).exists() || hosts.instances().len() > 1
    });
    fault(leader);
    let second = hosts.active_after(first.term);
    wait_until("the successor has run beyond its first line", || {
        let latest = hosts.instances().pop().expect("an instance");
        latest.last > second.first + 100_000_000
    });
}

#[test]
fn the_lease_ends_an_orderly_stop_when_the_supervisor_hangs() {
    during_a_stop(|leader| leader.signal(Signal::STOP));
}

#[test]
fn the_lease_ends_an_orderly_stop_when_the_leader_is_cut_off() {
    // It fails if the member has already exited.
    during_a_stop(|leader| _ = client::ask(&leader.state_dir, &Request::Isolate { on: true }));
}

/// A program with two children, one of which leaves the process group. It writes the process ids to
/// the ledger.
const FAMILY: &str = "sleep 10000 & a=$!; setsid sleep 10000 & b=$!; \
                      printf '%s\\n' $$ $a $b > $TEST_LEDGER.new; mv $TEST_LEDGER.new $TEST_LEDGER; wait";

fn family(hosts: &Hosts, options: &[&str]) -> (Node, Vec<Pid>) {
    let member = hosts.start_program(1, options, &["sh", "-c", FAMILY]);
    let processes = hosts.pids("ledger", 3);
    (member, processes)
}

#[test]
fn grandchildren_are_killed_with_the_child() {
    let hosts = Hosts::new(1);
    let (mut member, processes) = family(&hosts, &[]);
    member.kill();
    wait_until("all are dead", || !processes.iter().any(|pid| runs(*pid)));
}

// Its connection fills up and closes. The supervisor must not wait for it.
#[test]
fn a_keeper_that_stays_hung_is_replaced_and_the_child_restarts() {
    let hosts = Hosts::new(1);
    let (member, processes) = family(&hosts, &[]);
    let keeper = member.keeper();
    std::fs::remove_file(hosts.path("ledger")).expect("it was written");
    hang_keeper(keeper);
    member.wait_for_log("event=keeper_lost");
    let again = hosts.pids("ledger", 3);
    assert!(!processes.iter().any(|pid| runs(*pid)));
    assert!(again.iter().all(|pid| runs(*pid)));
    assert_ne!(member.keeper(), keeper);
}

#[test]
fn a_killed_keeper_takes_the_grandchildren_with_it_and_the_child_restarts() {
    let hosts = Hosts::new(1);
    let (member, processes) = family(&hosts, &[]);
    let keeper = member.keeper();
    std::fs::remove_file(hosts.path("ledger")).expect("a file");
    kill_process(keeper, Signal::KILL).expect("it runs");
    let again = hosts.pids("ledger", 3);
    assert!(!processes.iter().any(|pid| runs(*pid)));
    assert!(again.iter().all(|pid| runs(*pid)));
    assert_ne!(member.keeper(), keeper);
}

#[test]
fn a_repeated_signal_kills_the_grandchildren_that_a_hung_keeper_would_leave() {
    let hosts = Hosts::new(1);
    let (mut member, processes) = family(&hosts, &["--stop-timeout=1h"]);
    hang_keeper(member.keeper());
    // Pending signals of one kind count as one.
    wait_until("the supervisor exits", || {
        member.signal(Signal::TERM);
        !runs(member.pid())
    });
    assert_eq!(member.wait(), Some(143));
    assert!(!processes.iter().any(|pid| runs(*pid)));
}

// A shell may have started them before it executed raft.
#[test]
fn earlier_children_of_the_supervisor_are_spared() {
    let hosts = Hosts::new(1);
    let member = hosts.start_with_child(1, &["sh", "-c", FAMILY], "child");
    let child = hosts.pids("child", 1)[0];
    let processes = hosts.pids("ledger", 3);
    kill_process(member.keeper(), Signal::KILL).expect("it runs");
    member.wait_for_log("event=keeper_lost");
    let spared = runs(child);
    kill_process(child, Signal::KILL).expect("nobody has waited for it");
    assert!(spared, "the child was killed");
    assert!(!processes.iter().any(|pid| runs(*pid)));
}

// Unless it had opened the list of children in advance, the keeper would find none, and would wait
// forever for the one that left the process group.
#[test]
fn descendants_are_killed_while_no_file_can_be_opened() {
    let hosts = Hosts::new(1);
    let (mut member, processes) = family(&hosts, &["--stop-timeout=1s"]);
    // Three files are open already, and poll(2) needs a limit of at least three.
    let no_more_files = Rlimit {
        current: Some(3),
        maximum: Some(3),
    };
    for process in [member.keeper(), member.pid()] {
        prlimit(Some(process), Resource::Nofile, no_more_files).expect("our child");
    }
    member.signal(Signal::TERM);
    member.wait();
    assert!(!processes.iter().any(|pid| runs(*pid)));
}

#[test]
fn processes_that_the_child_leaves_behind_are_killed() {
    let hosts = Hosts::new(1);
    let script = FAMILY.replace("; wait", "");
    let output = hosts.output(&["--once"], &["sh", "-c", &script]);
    assert_eq!(output.status.code(), Some(0));
    let processes = hosts.pids("ledger", 3);
    assert!(!processes.iter().any(|pid| runs(*pid)));
}

#[test]
fn with_grace_the_instance_may_exit_by_itself() {
    let hosts = Hosts::new(3);
    let program = "trap 'echo end >> $TEST_LEDGER; exit' TERM; echo start >> $TEST_LEDGER; \
                   while :; do sleep 0.01; done";
    let start = |id| {
        hosts.start_program(
            id,
            &["--grace=2s", "--kill-delay=3s"],
            &["sh", "-c", program],
        )
    };
    let members: Vec<Node> = (1..=3).map(start).collect();
    let ledger = || hosts.written();
    wait_until("an instance", || !ledger().is_empty());
    let started = |member: &&Node| member.log().contains("event=program_started");
    wait_until("it is logged", || {
        members.iter().any(|member| started(&member))
    });
    let leader = members.iter().find(started).expect("a leader");
    leader.ask(&Request::Isolate { on: true });
    wait_until("another instance", || {
        ledger().lines().filter(|line| *line == "start").count() == 2
    });
    assert_eq!(ledger(), "start\nend\nstart\n");
}

#[test]
fn a_new_leader_waits_for_an_instance_that_has_a_long_grace() {
    let hosts = Hosts::new(3);
    // It ignores SIGTERM.
    let program = "trap '' TERM; while :; do echo $RAFT_TERM >> $TEST_LEDGER; sleep 0.01; done";
    let options = ["--grace=2s", "--kill-delay=4s"];
    let start = |id| hosts.start_program(id, &options, &["sh", "-c", program]);
    let members: Vec<Node> = (1..=3).map(start).collect();
    let terms = || -> Vec<u64> {
        hosts
            .written()
            .lines()
            .filter_map(|line| line.parse().ok())
            .collect()
    };
    let started = |member: &&Node| member.log().contains("event=program_started");
    wait_until("an instance", || {
        members.iter().any(|member| started(&member))
    });
    wait_until("it writes", || !terms().is_empty());
    let first = terms()[0];
    let leader = members.iter().find(started).expect("a leader");
    leader.ask(&Request::Isolate { on: true });
    wait_until("another instance", || terms().last() > Some(&first));
    leader.wait_for_log("event=program_killed");
    assert!(terms().is_sorted(), "{:?}", terms());
}

#[test]
fn a_node_is_not_active_during_grace_even_with_a_new_lease() {
    let hosts = Hosts::new(3);
    let program = "trap 'echo asked >> $TEST_LEDGER' TERM; echo $RAFT_NODE_ID >> $TEST_LEDGER; \
                   while :; do sleep 0.01; done";
    let options = ["--grace=4s", "--kill-delay=5s"];
    let members =
        ready((1..=3).map(|id| hosts.start_program(id, &options, &["sh", "-c", program])));
    let id = leader(&members);
    let first = &members[id as usize - 1];
    // With the others paused, it keeps its term, or is elected again.
    for other in members.iter().filter(|node| node.id != id) {
        other.ask(&Request::Pause);
    }
    wait_until("it runs", || hosts.written() == format!("{id}\n"));
    let child = || first.status().and_then(|status| status.program?.pid);
    let signalled = wait_for("a pid", child);
    first.ask(&Request::Isolate { on: true });
    first.wait_for_log("event=lease_lost");
    first.ask(&Request::Isolate { on: false });
    wait_until("the grace has ended", || {
        let status = first.status().expect("a status");
        let is_exiting = status
            .program
            .is_some_and(|program| program.pid == Some(signalled));
        assert!(!(is_exiting && status.active));
        !is_exiting
    });
    assert!(hosts.written().starts_with(&format!("{id}\nasked\n")));
    wait_until("the next instance is active", || {
        members
            .iter()
            .filter_map(Node::status)
            .any(|status| status.active)
    });
}
