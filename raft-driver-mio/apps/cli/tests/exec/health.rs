//! The health check of `raft exec`.

use std::fs;

use raft_driver_mio::control::Request;
use raft_driver_mio::status::{HealthState, ProgramEnd};
use rustix::process::{Signal, kill_process};

use super::hung::hang_keeper;
use super::members::runs;
use crate::common::hosts::{Hosts, Node};
use crate::common::{LEASE_SECONDS, wait_until};
use crate::operator::http::{ask, http_address};

const OFTEN: &str = "--health-interval=50ms";
const PATIENT: &str = "--health-timeout=1h";
const NO_START_PERIOD: &str = "--health-start-period=0s";
const SLEEP: [&str; 2] = ["sleep", "10000"];

fn wait_for_state(member: &Node, state: HealthState) {
    wait_until(&format!("{state:?}"), || {
        let health = member.status().and_then(|status| status.program_health);
        health.is_some_and(|health| health.state == state)
    });
}

#[test]
fn an_unhealthy_child_is_stopped_in_order_and_moves() {
    let hosts = Hosts::new(3);
    let members = [1, 2, 3].map(|id| {
        let check = "--health-cmd=test ! -e $TEST_LEDGER.$RAFT_NODE_ID";
        let http = http_address(&hosts, id);
        hosts.start_instance(id, &[check, OFTEN, PATIENT, "--http", &http])
    });
    let first = hosts.active_after(0);
    let member = &members[first.node as usize - 1];
    let metrics = || {
        let text = ask(&http_address(&hosts, member.id), "GET", "/metrics").2;
        ["raft_program_healthy{", "raft_health_check_failures_total{"].map(|name| {
            let line = text.lines().find(|line| line.starts_with(name));
            line.and_then(|line| line.rsplit(' ').next()?.parse::<u64>().ok())
        })
    };
    member.wait_for_log("event=program_healthy");
    assert_eq!(metrics(), [Some(1), Some(0)]);
    crate::common::hosts::leader(&members);

    fs::write(hosts.path(format!("ledger.{}", member.id)), "").expect("a file");
    let second = hosts.active_after(first.term);
    assert_ne!(second.node, first.node);
    wait_for_state(&members[second.node as usize - 1], HealthState::Healthy);
    member.line(&["event=health_check_failed", "failures=2"]);
    member.line(&["event=program_unhealthy", "failures=3", "status 1"]);
    member.line(&["event=program_waits", "seconds=1"]);
    let program = member
        .status()
        .and_then(|status| status.program)
        .expect("a status");
    assert_eq!(
        (program.last_end, program.last_status, program.restarts),
        (Some(ProgramEnd::Exited), Some(143), 1)
    );
    assert_eq!(metrics(), [Some(0), Some(3)]);
    let (_, text, _) = hosts.ask(member.id, &["status"]);
    assert!(
        text.contains("unhealthy; the check exited with status 1"),
        "{text}"
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn only_the_checks_of_the_latest_run_decide_whether_its_start_has_failed_in_ci() {
    let hosts = Hosts::new(5);
    let [_second, _third, absent @ ..] = [2, 3, 4, 5].map(|id| {
        let voter = hosts.start_program(id, &[], &SLEEP);
        voter.wait_for_log("event=ready");
        assert_eq!(hosts.ask(id, &["pause"]).0, Some(0));
        voter
    });
    // Two runs pass one check each, and the third passes none.
    let check = "--health-cmd=echo >> $TEST_LEDGER; wc -l < $TEST_LEDGER | grep -qx '[13]'";
    let options = [
        check,
        PATIENT,
        NO_START_PERIOD,
        "--health-interval=1s",
        "--health-retries=1",
    ];
    let member = hosts.start_program(1, &options, &SLEEP);
    // Only the bootstrap needs them.
    member.wait_for_log("event=admitted");
    drop(absent);
    let delays = [(); 3].map(|()| {
        let line = member.line(&["event=program_waits"]);
        let seconds = line
            .split(' ')
            .find_map(|word| word.strip_prefix("seconds="));
        seconds.expect("a delay").parse::<f64>().expect("a number")
    });
    assert_eq!(delays[..2], [1.0, 2.0]);
    // A run lasts at least one interval, and three other voters each get one and a half times as
    // long.
    assert!(delays[2] >= 4.5, "{delays:?}");
}

#[test]
fn checks_that_hang_or_leave_processes_behind_are_killed_and_cost_no_lease() {
    let hosts = Hosts::new(1);
    // The first check hangs for longer than the lease, and the second one passes.
    let check = "--health-cmd=f=$TEST_LEDGER.1; [ -e $f ] && f=$TEST_LEDGER.2; [ -e $f ] && exit; \
                 setsid sleep 10000 & echo $! > $f; [ -e $TEST_LEDGER.2 ] || wait";
    let member = hosts.start_program(
        1,
        &[check, OFTEN, NO_START_PERIOD, "--health-retries=1000"],
        &SLEEP,
    );
    member.line(&["event=health_check_failed", "longer than --health-timeout"]);
    member.wait_for_log("event=program_healthy");
    for file in ["ledger.1", "ledger.2"] {
        let left = hosts.pids(file, 1)[0];
        assert!(
            fs::metadata(format!("/proc/{left}")).is_err(),
            "not even a zombie"
        );
    }
    assert_eq!(member.log().matches("event=program_started").count(), 1);
}

/// Hangs the keeper of the checks, which is then as silent as if a check were blocked on a device.
fn with_hung_checks(hosts: &Hosts, more: &[&str]) -> Node {
    let check = "--health-cmd=[ -e $TEST_LEDGER ] || echo $PPID > $TEST_LEDGER";
    let program = ["sh", "-c", "trap 'exit 0' TERM; sleep 10000 & wait"];
    let member = hosts.start_program(1, &[&[check, OFTEN], more].concat(), &program);
    member.wait_for_log("event=program_healthy");
    hang_keeper(hosts.pids("ledger", 1)[0]);
    member.line(&["event=program_unhealthy", "cannot be killed"]);
    member
}

#[test]
fn a_check_that_is_not_killed_still_fails_and_delays_no_stop() {
    let hosts = Hosts::new(1);
    let mut member = with_hung_checks(&hosts, &["--once"]);
    assert_eq!(member.wait(), Some(1));
    member.line(&["event=program_ended", "status=0"]);
}

#[test]
fn a_keeper_that_hangs_does_not_fail_the_next_run() {
    let hosts = Hosts::new(1);
    wait_for_state(&with_hung_checks(&hosts, &[]), HealthState::Healthy);
}

#[test]
fn a_check_may_outlast_many_leases() {
    let hosts = Hosts::new(1);
    let check =
        "--health-cmd=echo >> $TEST_LEDGER; until [ -e $TEST_LEDGER.go ]; do sleep 0.01; done";
    let member = hosts.start_program(1, &[check, OFTEN, PATIENT], &SLEEP);
    wait_until("a check", || !hosts.written().is_empty());
    let uptime = || member.status().expect("a status").uptime_seconds;
    let began = uptime();
    wait_until("the lease was renewed", || {
        uptime() > began + 1.5 * LEASE_SECONDS
    });
    assert_eq!(hosts.written(), "\n");
    fs::write(hosts.path("ledger.go"), "").expect("a file");
    wait_for_state(&member, HealthState::Healthy);
}

#[test]
fn checks_go_on_after_either_keeper_is_killed_and_end_with_the_supervisor() {
    let hosts = Hosts::new(1);
    let check =
        "sleep 10000 & echo $! >> $TEST_LEDGER.checks; echo $PPID >> $TEST_LEDGER.keepers; wait";
    let config = hosts.path("config");
    fs::write(
        &config,
        format!("health-cmd = '{check}'\nhealth-retries = 9"),
    )
    .expect("a file");
    let program = ["sh", "-c", "echo $PPID > $TEST_LEDGER; exec sleep 10000"];
    let mut member = hosts.start_program(1, &["--config", &config, OFTEN, PATIENT], &program);
    kill_process(hosts.pids("ledger.keepers", 1)[0], Signal::KILL).expect("a keeper");
    hosts.pids("ledger.keepers", 2);
    kill_process(hosts.pids("ledger", 1)[0], Signal::KILL).expect("a keeper");
    let checks = hosts.pids("ledger.checks", 3);
    member.kill();
    wait_until("no check is left", || !checks.iter().copied().any(runs));
}

#[test]
fn every_run_gets_its_own_term_in_the_program_and_in_its_checks() {
    let hosts = Hosts::new(2);
    let check = "--health-cmd=env | grep ^RAFT_ | sort > $TEST_LEDGER.check.$RAFT_TERM";
    let program = [
        "sh",
        "-c",
        "env | grep ^RAFT_ | sort > $TEST_LEDGER.program.$RAFT_TERM; exec sleep 10000",
    ];
    let members = [1, 2].map(|id| hosts.start_program(id, &[check, OFTEN, PATIENT], &program));
    let mut term = 0;
    // The third run is the second one on its host.
    for _ in 0..3 {
        let mut active = None;
        wait_until("a run in a later term", || {
            active = members
                .iter()
                .filter_map(Node::status)
                .find(|status| status.active && status.term.0 > term);
            active.is_some()
        });
        let status = active.expect("a status");
        term = status.term.0;
        let read = |name| {
            fs::read_to_string(hosts.path(format!("ledger.{name}.{term}"))).unwrap_or_default()
        };
        wait_until("the check has the variables of the program", || {
            let program = read("program");
            let check = read("check");
            program.contains(&format!("RAFT_TERM={term}\n"))
                && program.lines().all(|line| check.contains(line))
        });
        let member = &members[status.node_id.0 as usize - 1];
        wait_for_state(member, HealthState::Healthy);
        member.ask(&Request::Transfer { to: None });
    }
}
