//! Leadership transfers and signals under `raft exec`.

use raft_driver_mio::control::{Request, client};
use raft_driver_mio::raft_core::NodeId;
use rustix::process::{Signal, kill_process};

use super::members::runs;
use crate::common::hosts::{Hosts, Node, leader};
use crate::common::wait_until;

fn three(hosts: &Hosts) -> Vec<Node> {
    let members: Vec<Node> = (1..=3).map(|id| hosts.start_instance(id, &[])).collect();
    // Only a follower that has caught up can take over.
    leader(&members);
    members
}

#[test]
fn sigterm_transfers_leadership_and_the_next_child_starts_at_once() {
    let hosts = Hosts::new(3);
    let mut members = three(&hosts);
    let first = hosts.active_after(0);
    let index = members.iter().position(|member| member.id == first.node);
    let mut leader = members.remove(index.expect("a member"));
    leader.signal(Signal::TERM);
    assert_eq!(leader.wait(), Some(0));
    // The next term shows that there was no other election.
    let second = hosts.active_after(first.term);
    assert_eq!(second.term, first.term + 1);
    let successor = members.iter().find(|member| member.id == second.node);
    successor
        .expect("a member")
        .wait_for_log("predecessor_stopped=true");
    let follower = members.iter_mut().find(|member| member.id != second.node);
    let follower = follower.expect("a member");
    follower.signal(Signal::INT);
    assert_eq!(follower.wait(), Some(0));
}

#[test]
fn a_transfer_stops_the_instance_first() {
    let hosts = Hosts::new(3);
    let members = three(&hosts);
    let first = hosts.active_after(0);
    let leader = members.iter().find(|member| member.id == first.node);
    let target = members.iter().find(|member| member.id != first.node);
    let leader = leader.expect("a member");
    let target = target.expect("a member");
    let to = Some(NodeId(target.id));
    let mut response = serde_json::Value::Null;
    wait_until("somebody could take over", || {
        let asked = client::ask(&leader.state_dir, &Request::Transfer { to });
        asked.map(|given| response = given).is_ok()
    });
    assert_eq!(response["to"], target.id);
    assert_eq!(response["stopping"], true);
    let second = hosts.active_after(first.term);
    assert_eq!((second.term, second.node), (first.term + 1, target.id));
    target.wait_for_log("predecessor_stopped=true");
    leader.wait_for_log("event=program_ended");
}

/// A program that ignores SIGTERM and reports other signals.
const STUBBORN: &str = "trap '' TERM; trap 'echo usr1 >> $TEST_LEDGER' USR1; trap 'echo hup >> $TEST_LEDGER' HUP; \
                        echo start >> $TEST_LEDGER; while :; do sleep 0.01; done";

fn stubborn(hosts: &Hosts, options: &[&str]) -> Node {
    let member = hosts.start_program(1, options, &["sh", "-c", STUBBORN]);
    wait_until("it runs", || hosts.written() == "start\n");
    member
}

#[test]
fn a_child_that_ignores_sigterm_is_killed_after_the_stop_timeout() {
    let hosts = Hosts::new(1);
    let mut member = stubborn(&hosts, &["--stop-timeout=50ms"]);
    member.signal(Signal::TERM);
    assert_eq!(member.wait(), Some(0));
    assert!(member.log().contains("event=program_ended"));
    assert!(member.log().contains("status=137"), "{}", member.log());
}

#[test]
fn a_second_signal_kills_the_child() {
    let hosts = Hosts::new(1);
    let mut member = stubborn(&hosts, &["--stop-timeout=1h"]);
    member.signal(Signal::TERM);
    member.wait_for_log("event=stopping");
    wait_until("load balancers are told", || {
        member.ask(&Request::Status)["active"] == false
    });
    member.signal(Signal::INT);
    assert_eq!(member.wait(), Some(130));
}

#[test]
fn signals_are_forwarded() {
    let hosts = Hosts::new(1);
    let member = stubborn(&hosts, &["--forward=hup,usr1"]);
    member.signal(Signal::USR1);
    wait_until("the signal", || hosts.written().ends_with("usr1\n"));
    member.signal(Signal::HUP);
    wait_until("the other signal", || hosts.written().ends_with("hup\n"));
    // QUIT is not in the list.
    member.signal(Signal::QUIT);
    member.signal(Signal::USR1);
    wait_until("the first signal again", || {
        hosts.written() == "start\nusr1\nhup\nusr1\n"
    });
}

/// Starts a script with two programs, of which one has its own session. After SIGTERM, each works
/// until the file `ledger.go` exists. Stops the member, and returns once the script is dead.
fn stopping_script(hosts: &Hosts, stop_timeout: &str) -> Node {
    let program = "trap 'echo asked >> $TEST_LEDGER; until [ -e $TEST_LEDGER.go ]; do sleep 0.01; done; \
                   echo saved >> $TEST_LEDGER; exit' TERM; echo $$ >> $TEST_LEDGER.pids; while :; do sleep 0.01; done";
    let script = "echo $$ >> $TEST_LEDGER.pids; setsid sh -c \"$0\" & sh -c \"$0\"; true";
    let member = hosts.start_program(1, &[stop_timeout], &["sh", "-c", script, program]);
    let script = hosts.pids("ledger.pids", 3)[0];
    member.signal(Signal::TERM);
    wait_until("the script is dead", || !runs(script));
    member
}

#[test]
fn a_stop_signals_the_orphans_of_a_script_and_waits_for_them() {
    let hosts = Hosts::new(1);
    let mut member = stopping_script(&hosts, "--stop-timeout=1h");
    wait_until("both are asked", || hosts.written() == "asked\nasked\n");
    std::fs::write(hosts.path("ledger.go"), "").expect("a file");
    assert_eq!(member.wait(), Some(0));
    assert_eq!(hosts.written(), "asked\nasked\nsaved\nsaved\n");
    assert!(!member.log().contains("stop_cut_short"));
}

#[test]
fn the_stop_signal_reaches_every_place_in_the_process_tree() {
    for recipients in ["main", "group", "all"] {
        reaches_every_place(&format!("--stop-signal-to={recipients}"));
    }
}

fn reaches_every_place(option: &str) {
    let hosts = Hosts::new(1);
    // Down to the third level, each process starts one in its group (g), one in a new session (s),
    // and an orphan in a new session (o).
    let script = r#"
        trap 'echo $1 >> $TEST_LEDGER; exit' TERM
        if [ ${#1} -lt 3 ]; then
            sh -c "$0" "$0" $1g &
            setsid sh -c "$0" "$0" $1s &
            (setsid sh -c "$0" "$0" $1o &)
        fi
        echo $$ >> $TEST_LEDGER.pids
        while :; do sleep 0.1; done"#;
    let program = ["sh", "-c", script, script, "c"];
    let mut member = hosts.start_program(1, &["--stop-timeout=1h", option], &program);
    hosts.pids("ledger.pids", 13);
    member.signal(Signal::TERM);
    assert_eq!(member.wait(), Some(0));
    let written = hosts.written();
    let mut asked: Vec<_> = written.lines().collect();
    asked.sort_unstable();
    assert_eq!(
        asked.join(" "),
        "c cg cgg cgo cgs co cog coo cos cs csg cso css"
    );
}

#[test]
fn the_timeout_bounds_the_wait_for_descendants() {
    let hosts = Hosts::new(1);
    let mut member = stopping_script(&hosts, "--stop-timeout=100ms");
    assert_eq!(member.wait(), Some(0));
    assert!(!hosts.pids("ledger.pids", 3).into_iter().any(runs));
    assert!(member.log().contains("event=stop_cut_short"));
}

#[test]
fn the_lease_bounds_the_wait_for_descendants() {
    let hosts = Hosts::new(1);
    let member = stopping_script(&hosts, "--stop-timeout=1h");
    member.signal(Signal::STOP);
    let pids = hosts.pids("ledger.pids", 3);
    wait_until("the lease ends", || !pids.iter().any(|pid| runs(*pid)));
}

/// Each process records every SIGTERM, and exits on SIGUSR1. The main one starts a process in its
/// group, a worker in a new session, and an orphan in a new session.
const FAMILY: &str = r#"
    trap 'echo $1 >> $TEST_LEDGER' TERM
    trap 'is_done=yes' USR1
    echo $$ > $TEST_LEDGER.$1
    if [ $1 = main ]; then
        sh -c "$0" "$0" grouped &
        setsid sh -c "$0" "$0" worker &
        (setsid sh -c "$0" "$0" orphan &)
    fi
    until [ $is_done ]; do sleep 0.02; done"#;

#[test]
fn each_choice_of_recipients_signals_its_processes_once_in_every_run() {
    for (option, expected) in [
        (None, "main orphan"),
        (Some("--stop-signal-to=group"), "grouped main orphan"),
        (Some("--stop-signal-to=all"), "grouped main orphan worker"),
    ] {
        let hosts = Hosts::new(2);
        let options = Vec::from_iter(option.into_iter().chain(["--stop-timeout=1h"]));
        let program = ["sh", "-c", FAMILY, FAMILY, "main"];
        let members = [1, 2].map(|id| hosts.start_program(id, &options, &program));
        // The third run has the keeper of the first.
        for _ in 0..3 {
            let pids = ["worker", "orphan", "grouped", "main"].map(|name| {
                let file = format!("ledger.{name}");
                let pid = hosts.pids(&file, 1)[0];
                std::fs::remove_file(hosts.path(file)).expect("a file");
                pid
            });
            // The worker can exit below only if the stop lets it continue.
            kill_process(pids[0], Signal::STOP).expect("a process");
            wait_until("the worker is suspended", || {
                std::fs::read_to_string(format!("/proc/{}/stat", pids[0]))
                    .is_ok_and(|stat| stat.contains(") T "))
            });
            wait_until("a transfer begins", || {
                let state_dir = hosts.state_dir(leader(&members));
                client::ask(&state_dir, &Request::Transfer { to: None }).is_ok()
            });
            wait_until("the signals", || hosts.written().len() > expected.len());
            for pid in pids {
                kill_process(pid, Signal::USR1).expect("a process");
                wait_until("it exits", || !runs(pid));
            }
            let written = hosts.written();
            let mut asked: Vec<_> = written.lines().collect();
            asked.sort_unstable();
            assert_eq!(asked.join(" "), expected);
            std::fs::remove_file(hosts.path("ledger")).expect("a file");
        }
    }
}

#[test]
fn the_end_of_the_lease_does_not_repeat_the_stop_signal() {
    let hosts = Hosts::new(1);
    let options = ["--stop-timeout=1h", "--grace=500ms", "--kill-delay=2s"];
    let member = hosts.start_program(1, &options, &["sh", "-c", FAMILY, FAMILY, "only"]);
    let program = hosts.pids("ledger.only", 1)[0];
    member.signal(Signal::TERM);
    wait_until("the signal", || !hosts.written().is_empty());
    member.signal(Signal::STOP);
    wait_until("the lease ends", || !runs(program));
    assert_eq!(hosts.written(), "only\n");
}

/// After SIGTERM, it logs a line, lets its worker finish the job, and logs another.
const SERVER: &str = r#"
    trap 'echo asked' TERM
    echo started
    sh -c 'echo $$ > $TEST_LEDGER.worker
           until [ -e $TEST_LEDGER.go ]; do sleep 0.01; done
           echo saved' &
    until wait; do :; done
    echo stopped"#;

/// Stops a start script that has the server in `$0`, and returns what the server has logged.
fn log_of_a_stop(start_script: &str) -> String {
    let hosts = Hosts::new(1);
    let program = ["bash", "-c", start_script, SERVER];
    let mut member = hosts.start_program(1, &["--stop-timeout=1h"], &program);
    hosts.pids("ledger.worker", 1);
    wait_until("the loggers run", || hosts.written() == "started\n");
    member.signal(Signal::TERM);
    wait_until("the server is asked", || {
        hosts.written() == "started\nasked\n"
    });
    std::fs::write(hosts.path("ledger.go"), "").expect("a file");
    assert_eq!(member.wait(), Some(0));
    hosts.written()
}

#[test]
fn by_default_a_worker_finishes_its_job_and_a_logger_gets_every_line() {
    for start_script in [
        r#"exec sh -c "$0" > $TEST_LEDGER"#,
        r#"sh -c "$0" > $TEST_LEDGER; true"#,
        r#"sh -c "$0" | cat | tee $TEST_LEDGER"#,
        r#"exec > >(tee $TEST_LEDGER); sh -c "$0"; true"#,
        r#"exec > >(tee $TEST_LEDGER); exec sh -c "$0""#,
    ] {
        let log = log_of_a_stop(start_script);
        assert_eq!(log, "started\nasked\nsaved\nstopped\n", "{start_script}");
    }
}

#[test]
fn by_default_another_signal_reaches_the_program_behind_a_script() {
    let hosts = Hosts::new(1);
    let server = "trap 'echo asked >> $TEST_LEDGER; exit' WINCH; echo $$ > $TEST_LEDGER.pid; \
                  while :; do sleep 0.01; done";
    let options = ["--stop-signal=WINCH", "--stop-timeout=1h"];
    let program = ["sh", "-c", "sh -c \"$0\"; true", server];
    let mut member = hosts.start_program(1, &options, &program);
    hosts.pids("ledger.pid", 1);
    member.signal(Signal::TERM);
    assert_eq!(member.wait(), Some(0));
    assert_eq!(hosts.written(), "asked\n");
}
