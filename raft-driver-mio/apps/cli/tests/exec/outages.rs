//! The stop of a whole cluster, and a program that cannot be killed.

use raft_driver_mio::status::Condition;
use rustix::process::{Pid, Signal, kill_process};

use super::members::runs;
use super::privileges::{sudo, unprivileged};
use crate::common::hosts::{Hosts, Node, leader, raft, said, stderr};
use crate::common::skip::skip;
use crate::common::wait_until;

/// After SIGTERM, it works until the file `ledger.go` exists.
const SAVING: &str = "trap 'echo asked >> $TEST_LEDGER; until [ -e $TEST_LEDGER.go ]; do sleep 0.01; done; \
                      echo saved >> $TEST_LEDGER; exit' TERM; echo start >> $TEST_LEDGER; while :; do sleep 0.01; done";

/// Stops a follower and then a witness. Returns the leader and the witness, once the program is
/// saving its work.
fn stop_majority(hosts: &Hosts) -> [Node; 2] {
    let exec = |id| hosts.start_program(id, &["--stop-timeout=1h"], &["sh", "-c", SAVING]);
    let mut members = [exec(1), exec(2), hosts.start(3, &["--witness"])];
    let first = leader(&members);
    members.swap(0, first as usize - 1);
    let [leader, mut follower, witness] = members;
    wait_until("it runs", || hosts.written() == "start\n");
    follower.signal(Signal::TERM);
    assert_eq!(follower.wait(), Some(0));
    assert_eq!(hosts.written(), "start\n");
    witness.signal(Signal::TERM);
    leader.wait_for_log("event=majority_leaving");
    // Without the witness, the lease would end before the status is this old.
    let status = || leader.status().expect("a status");
    let began = status();
    wait_until("the lease was renewed", || {
        status().uptime_seconds > began.uptime_seconds + 1.5 * began.lease_remaining_seconds
    });
    [leader, witness]
}

#[test]
fn a_voter_that_the_lease_needs_stays_until_the_program_has_stopped() {
    for stops_leader in [false, true] {
        let hosts = Hosts::new(3);
        let [mut leader, mut witness] = stop_majority(&hosts);
        if stops_leader {
            leader.signal(Signal::TERM);
        }
        std::fs::write(hosts.path("ledger.go"), "").expect("a file");
        assert_eq!(witness.wait(), Some(0));
        if stops_leader {
            assert_eq!(leader.wait(), Some(0));
        } else {
            leader.wait_for_log("event=program_ended");
        }
        assert_eq!(hosts.written(), "start\nasked\nsaved\n");
    }
}

#[test]
fn a_second_signal_ends_the_wait_and_the_lease_ends_as_usual() {
    let hosts = Hosts::new(3);
    let [leader, mut witness] = stop_majority(&hosts);
    witness.signal(Signal::TERM);
    assert_eq!(witness.wait(), Some(143));
    leader.wait_for_log("event=program_killed");
}

/// Starts a node that may not signal the first instance of the cluster's program. `None` without
/// root.
fn without_kill(hosts: &Hosts, id: u64) -> Option<Node> {
    let first = "echo $$ > \"$0\"; exec $SUDO sleep 300 >&- 2>&-";
    start_without_kill(hosts, id, &[], first)
}

/// The same, but only a worker of that instance changes its user. The file `pid` then lists the
/// instance and the worker.
fn with_unkillable_worker(hosts: &Hosts, id: u64, options: &[&str]) -> Option<Node> {
    let first = "$SUDO sleep 300 >&- 2>&- & until grep -q '^Uid:.65532' /proc/$!/status; do sleep 0.01; done; \
         printf '%s\\n' $$ $! > \"$0\"; exec sleep 300";
    start_without_kill(hosts, id, options, first)
}

/// The first instance runs the script `first`, which must create the file `$0`. `$SUDO` runs a
/// command as another user.
fn start_without_kill(hosts: &Hosts, id: u64, options: &[&str], first: &str) -> Option<Node> {
    let common = [
        "--stop-timeout=10ms",
        "--allow-new-privileges",
        "--insecure",
    ];
    let store = hosts.address(id);
    let options = [&common, options, &["--kv", &store]].concat();
    let mut command = unprivileged(&hosts.exec(id, &options));
    let script = format!("[ -e \"$0\" ] && exec sleep 300; {first}");
    command.args(["--", "sh", "-c", &script, &hosts.path("pid")]);
    command.env("SUDO", sudo(hosts)?);
    Some(Node::spawn(command, id, hosts.state_dir(id)))
}

#[test]
fn a_program_that_cannot_be_killed_is_reported_before_and_after_the_kill() {
    for has_second_signal in [false, true] {
        let hosts = Hosts::new(1);
        let Some(mut member) = without_kill(&hosts, 1) else {
            return skip("root");
        };
        let program = hosts.pids("pid", 1)[0];
        member.line(&["event=program_unkillable", &program.to_string(), "CAP_KILL"]);
        member.signal(Signal::TERM);
        member.line(&["event=program_survived", &program.to_string(), "CAP_KILL"]);
        member.wait_for_condition(Condition::ProgramSurvived, true);
        member.wait_for_condition(Condition::Unfit, true);
        if has_second_signal {
            member.signal(Signal::TERM);
            assert_eq!(member.wait(), Some(143));
        }
        kill_process(program, Signal::KILL).expect("a process");
        if !has_second_signal {
            assert_eq!(member.wait(), Some(0));
        }
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn an_unkillable_worker_is_a_condition_while_it_lives_in_ci() {
    let hosts = Hosts::new(3);
    let start = |id| with_unkillable_worker(&hosts, id, &[]);
    let Some(nodes) = (1..=3).map(start).collect::<Option<Vec<_>>>() else {
        return skip("root");
    };
    let pids = hosts.pids("pid", 2);
    let leader = &nodes[leader(&nodes) as usize - 1];
    let verdict_of_follower = || {
        let (_, members, _) = hosts.ask(leader.id % 3 + 1, &["members"]);
        members.lines().last().unwrap_or_default().to_owned()
    };
    wait_until("the verdict names it", || {
        let verdict = verdict_of_follower();
        verdict.contains("may not kill") && !verdict.starts_with("healthy")
    });
    let status = leader.status().expect("a status");
    assert!(status.active && status.is_ready(), "{status:?}");
    kill_process(pids[1], Signal::KILL).expect("a process");
    wait_until("it is healthy", || {
        verdict_of_follower().starts_with("healthy")
    });
    assert!(runs(pids[0]));
}

/// Kills the program of `leader`, and waits until it reports the worker that is left.
fn crash(leader: &Node, program: Pid, worker: Pid) {
    kill_process(program, Signal::KILL).expect("a process");
    leader.line(&["event=program_survived", &worker.to_string()]);
    leader.wait_for_condition(Condition::ProgramSurvived, true);
    let status = leader.status().expect("a status");
    let shown = status.program.expect("a program");
    assert_eq!(
        (status.active, shown.pid, shown.last_status),
        (false, None, Some(137))
    );
}

#[test]
fn a_program_that_exits_and_leaves_a_survivor_makes_its_node_inactive() {
    let hosts = Hosts::new(1);
    let Some(mut member) = with_unkillable_worker(&hosts, 1, &["--once"]) else {
        return skip("root");
    };
    let pids = hosts.pids("pid", 2);
    crash(&member, pids[0], pids[1]);
    kill_process(pids[1], Signal::KILL).expect("a process");
    assert_eq!(member.wait(), Some(137));
}

/// A survivor has a child in another session, which can be found only once the survivor is dead.
/// `fault` gets the program and the survivor.
fn kills_the_orphan_of_a_survivor(fault: impl FnOnce(&mut Node, Pid, Pid)) {
    let hosts = Hosts::new(1);
    let first = "(setsid sleep 300 & echo $! > \"$0.orphan\"; exec $SUDO sleep 300) >&- 2>&- & \
         until grep -q '^Uid:.65532' /proc/$!/status; do sleep 0.01; done; printf '%s\\n' $$ $! > \"$0\"; exec sleep 300";
    let Some(mut member) = start_without_kill(&hosts, 1, &[], first) else {
        return skip("root");
    };
    let pids = hosts.pids("pid", 2);
    let orphan = hosts.pids("pid.orphan", 1)[0];
    fault(&mut member, pids[0], pids[1]);
    kill_process(pids[1], Signal::KILL).expect("a process");
    wait_until("the orphan is dead", || !runs(orphan));
}

#[test]
fn the_supervisor_kills_the_orphan_of_a_survivor() {
    kills_the_orphan_of_a_survivor(|member, program, survivor| crash(member, program, survivor));
}

#[test]
fn the_keeper_of_a_dead_supervisor_kills_the_orphan_of_a_survivor() {
    kills_the_orphan_of_a_survivor(|member, _, _| {
        let sleeps_in = format!("/proc/{}/wchan", member.keeper());
        member.signal(Signal::KILL);
        wait_until("the keeper waits for the survivor", || {
            std::fs::read_to_string(&sleeps_in)
                .is_ok_and(|function| function.starts_with("do_wait"))
        });
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_program_moves_once_its_survivor_is_dead_in_ci() {
    let hosts = Hosts::new(3);
    let start = |id| with_unkillable_worker(&hosts, id, &[]);
    let Some(nodes) = (1..=3).map(start).collect::<Option<Vec<_>>>() else {
        return skip("root");
    };
    let pids = hosts.pids("pid", 2);
    let old = &nodes[leader(&nodes) as usize - 1];
    old.wait_for_condition(Condition::ProgramUnkillable, true);
    crash(old, pids[0], pids[1]);
    assert_eq!(
        old.status().and_then(|status| Some(status.leader?.0)),
        Some(old.id)
    );
    kill_process(pids[1], Signal::KILL).expect("a process");
    wait_until("another node runs the program", || {
        let mut others = nodes.iter().filter(|node| node.id != old.id);
        others.any(|node| node.status().is_some_and(|status| status.active))
    });
    old.wait_for_condition(Condition::ProgramSurvived, false);
    old.wait_for_condition(Condition::ProgramUnkillable, false);
    old.wait_for_condition(Condition::Unfit, false);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_restore_waits_for_the_surviving_program_of_an_earlier_leader_in_ci() {
    let hosts = Hosts::new(3);
    let Some(mut nodes) = (1..=3)
        .map(|id| without_kill(&hosts, id))
        .collect::<Option<Vec<_>>>()
    else {
        return skip("root");
    };
    let program = hosts.pids("pid", 1)[0];
    wait_until("the program has changed its user", || {
        nodes
            .iter()
            .any(|node| node.log().contains("event=program_unkillable"))
    });
    nodes.sort_by_key(|node| node.log().contains("event=program_unkillable"));
    let old = nodes.pop().expect("a node");
    old.signal(Signal::STOP);
    let active = || {
        nodes
            .iter()
            .filter_map(Node::status)
            .find(|status| status.active)
    };
    wait_until("another node leads", || active().is_some());
    let new = active().expect("a leader").node_id.0;
    let store = format!("--kv={}", hosts.address(new));
    let file = hosts.path("backup");
    assert_eq!(said(&mut raft(["backup", &file, &store])).0, Some(0));
    old.signal(Signal::CONT);
    wait_until("the new leader knows", || {
        let (_, status, _) = hosts.ask(new, &["status", "--json"]);
        status.contains("program_survived")
    });
    let restore = raft(["restore", &file, &store])
        .output()
        .expect("a process");
    kill_process(program, Signal::KILL).expect("a process");
    assert!(
        stderr(&restore).contains("timed out waiting"),
        "{restore:?}"
    );
    assert_eq!(said(&mut raft(["restore", &file, &store])).0, Some(0));
    old.wait_for_condition(Condition::Unfit, false);
}
