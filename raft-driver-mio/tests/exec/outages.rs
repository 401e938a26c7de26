//! The stop of a whole cluster, and a program that cannot be killed.

use std::process::Command;

use raft_driver_mio::Condition;
use rustix::process::{Signal, kill_process};

use crate::common::hosts::{Hosts, Node, leader};
use crate::common::skip::skip;
use crate::common::wait_until;

/// After SIGTERM, it works until the file `ledger.go` exists.
const SAVING: &str = "trap 'echo asked >> $TEST_LEDGER; until [ -e $TEST_LEDGER.go ]; do sleep 0.01; done; \
                      echo saved >> $TEST_LEDGER; exit' TERM; echo start >> $TEST_LEDGER; while :; do sleep 0.01; done";

/// Stops a follower and then a witness. Returns the leader and the witness, once the program is saving its work.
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
        let hosts = Hosts::steady(3);
        let [mut leader, mut witness] = stop_majority(&hosts);
        if stops_leader {
            leader.signal(Signal::TERM);
        }
        std::fs::write(hosts.path("ledger.go"), "").expect("a file");
        assert_eq!(witness.wait(), Some(0));
        match stops_leader {
            true => assert_eq!(leader.wait(), Some(0)),
            false => leader.wait_for_log("event=program_ended"),
        }
        assert_eq!(hosts.written(), "start\nasked\nsaved\n");
    }
}

#[test]
fn a_second_signal_ends_the_wait_and_the_lease_ends_as_usual() {
    let hosts = Hosts::steady(3);
    let [leader, mut witness] = stop_majority(&hosts);
    witness.signal(Signal::TERM);
    assert_eq!(witness.wait(), Some(143));
    leader.wait_for_log("event=program_killed");
}

#[test]
fn a_program_that_cannot_be_killed_is_reported_before_and_after_the_kill() {
    let other_user = "setpriv --reuid=65532 --regid=65532 --clear-groups";
    let without_kill = || {
        let mut command = Command::new("setpriv");
        command.args(["--bounding-set=-kill", "--inh-caps=-kill"]);
        command
    };
    let trial = without_kill()
        .args(other_user.split(' '))
        .arg("true")
        .status();
    if !trial.is_ok_and(|it| it.success()) {
        return skip("root");
    }
    let hosts = Hosts::steady(1);
    let (exec, mut command) = (hosts.exec(1, &["--stop-timeout=10ms"]), without_kill());
    let script = format!("echo $$ > \"$0\"; exec {other_user} sleep 300 >&- 2>&-");
    command.arg(exec.get_program()).args(exec.get_args());
    command.args(["--", "sh", "-c", &script, &hosts.path("pid")]);
    let mut member = Node::spawn(command, 1, hosts.state_dir(1));
    let program = hosts.pids("pid", 1)[0];
    member.line(&["event=program_unkillable", &program.to_string(), "CAP_KILL"]);
    member.signal(Signal::TERM);
    member.line(&["event=program_survived", &program.to_string(), "CAP_KILL"]);
    member.wait_for_condition(Condition::ProgramSurvived, true);
    kill_process(program, Signal::KILL).expect("a process");
    assert_eq!(member.wait(), Some(0));
}
