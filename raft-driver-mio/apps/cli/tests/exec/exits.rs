//! What `raft exec` does when its child exits.

use std::fs;
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use raft_driver_mio::control::Request;
use serde_json::Value;

use crate::common::hosts::{Hosts, Process, raft, said};
use crate::common::skip::skip;
use crate::common::{LEASE_SECONDS, wait_until};

fn status(program: &[&str]) -> Option<i32> {
    Hosts::new(1).output(&["--once"], program).status.code()
}

#[test]
fn with_once_a_member_exits_with_the_status_of_its_child() {
    assert_eq!(status(&["true"]), Some(0));
    assert_eq!(status(&["sh", "-c", "exit 7"]), Some(7));
    assert_eq!(status(&["sh", "-c", "kill -9 $$"]), Some(137));
    assert_eq!(status(&["sh", "-c", "kill -15 $$"]), Some(143));
}

#[test]
fn a_member_does_not_start_without_an_executable_program() {
    let hosts = Hosts::new(1);
    let missing = hosts.path("no-such-program");
    let output = hosts.output(&[], &[&missing]);
    assert_eq!(output.status.code(), Some(127));
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        said.contains(&missing) && said.contains("not found"),
        "{said}"
    );
    fs::write(&missing, "#!/bin/sh\n").expect("a file");
    assert_eq!(hosts.output(&[], &[&missing]).status.code(), Some(126));
    assert!(!hosts.state_dir(1).exists(), "it made its state");
}

#[test]
fn with_once_a_member_exits_if_its_executable_was_removed() {
    let hosts = Hosts::new(2);
    let program = hosts.path("program");
    fs::copy("/bin/true", &program).expect("a copy");
    // One member out of two cannot be elected, so the child does not start yet.
    let mut first = hosts.start_program(1, &["--once"], &[&program]);
    first.wait_for_log("event=ready");
    fs::remove_file(&program).expect("a file");
    let _second = hosts.start_program(2, &["--witness"], &["true"]);
    assert_eq!(first.wait(), Some(127));
    assert!(first.log().contains("not found"));
}

#[test]
fn wrong_options_and_failures_have_their_own_exit_statuses() {
    let hosts = Hosts::new(1);
    let mut wrong = hosts.exec(1, &[]);
    let output = wrong.args(["--stop-signal=KILL", "--", "true"]).output();
    let output = output.expect("raft starts");
    assert_eq!(output.status.code(), Some(125));
    assert!(String::from_utf8_lossy(&output.stderr).contains("KILL"));
    let output = hosts.exec(1, &[]).output().expect("raft starts");
    assert_eq!(output.status.code(), Some(125), "no program is given");
    let output = hosts.output(&["--cluster=no name"], &["true"]);
    assert_eq!(output.status.code(), Some(78));
    let output = hosts.output(&["--grace=1s", "--kill-delay=1s"], &["true"]);
    assert_eq!(output.status.code(), Some(78));
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(said.contains("--kill-delay"), "{said}");
    let _running = hosts.start_program(1, &[], &["sleep", "10000"]);
    _running.wait_for_log("event=ready");
    let output = hosts.output(&[], &["true"]);
    assert_eq!(output.status.code(), Some(125), "the state is locked");
}

#[test]
fn a_child_that_exits_is_restarted_preferably_on_another_host() {
    let hosts = Hosts::new(1);
    let program = ["sh", "-c", "echo $RAFT_TERM >> $TEST_LEDGER; exit 3"];
    let member = hosts.start_program(1, &[], &program);
    let ledger = || hosts.written();
    wait_until("it starts again", || ledger().lines().count() >= 2);
    // No other member could take over, so the term is the same.
    let terms = ledger();
    assert_eq!(terms.lines().next(), terms.lines().nth(1));
    drop(member);

    let hosts = Hosts::new(3);
    let program = ["sh", "-c", "echo $RAFT_NODE_ID >> $TEST_LEDGER; exit 3"];
    let _members = [1, 2, 3].map(|id| hosts.start_program(id, &[], &program));
    let ledger = || hosts.written();
    wait_until("all hosts have tried", || {
        let ledger = ledger();
        ["1", "2", "3"]
            .iter()
            .all(|id| ledger.lines().any(|line| line == *id))
    });
    let ledger = ledger();
    let first: Vec<&str> = ledger.lines().take(2).collect();
    assert_ne!(first[0], first[1], "it was not handed over");
}

#[test]
fn a_proc_of_another_pid_namespace_is_refused() {
    let namespace = ["--user", "--map-root-user", "--pid", "--fork"];
    let unshare = |program: &str| {
        let mut command = Command::new("unshare");
        command.args(namespace).arg(program);
        command
    };
    if !unshare("true")
        .status()
        .is_ok_and(|status| status.success())
    {
        return skip("namespaces");
    }
    let hosts = Hosts::new(1);
    let member = hosts.exec(1, &[]);
    let mut inside = unshare(env!("CARGO_BIN_EXE_raft"));
    inside.args(member.get_args()).args(["--", "true"]);
    let output = inside.output().expect("raft starts");
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(78), "{error}");
    assert!(error.contains("--mount-proc"), "{error}");
    assert!(!hosts.state_dir(1).exists(), "it made its state");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_leader_in_backoff_transfers_leadership_as_soon_as_another_member_can_lead_in_ci() {
    let hosts = Hosts::new(2);
    let good = hosts.start_program(
        1,
        &[],
        &["sh", "-c", "echo 1 >> $TEST_LEDGER; exec sleep 10000"],
    );
    good.wait_for_log("event=ready");
    assert_eq!(good.ask(&Request::Pause)["ok"], true);
    let _bad = hosts.start_program(2, &[], &["sh", "-c", "echo 2 >> $TEST_LEDGER; exit 1"]);
    // The next delay is 8 s long.
    let failures = "2\n".repeat(4);
    wait_until("four failures", || hosts.written().ends_with(&failures));
    assert_eq!(good.ask(&Request::Resume)["ok"], true);
    wait_until("the good program runs", || hosts.written().ends_with("1\n"));
    assert_eq!(hosts.written(), failures + "1\n");
}

// This is how the README runs it. With --once on all members, one failure would take the cluster
// down.
#[test]
fn all_members_survive_a_child_that_fails_once() {
    let hosts = Hosts::new(3);
    let program =
        "echo start >> $TEST_LEDGER; mkdir $TEST_LEDGER.failed && exit 1; exec sleep 10000";
    let mut members = [1, 2, 3].map(|id| hosts.start_program(id, &[], &["sh", "-c", program]));
    wait_until("it runs again", || hosts.written() == "start\nstart\n");
    for member in &mut members {
        member.wait_for_log("event=ready");
        let status = member.ask(&Request::Status);
        assert_eq!(status["ok"], true, "{status}");
    }
}

#[test]
fn a_leader_whose_child_is_not_running_is_not_active() {
    let hosts = Hosts::new(1);
    let program = "test -e $TEST_LEDGER || exit 3; exec sleep 10000";
    let member = hosts.start_program(1, &[], &["sh", "-c", program]);
    member.wait_for_log("event=ready");
    // It keeps its lease, because nobody else could take over.
    let mut status = Value::Null;
    wait_until("it leads without its program", || {
        status = member.ask(&Request::Status);
        status["role"] == "leader"
            && status["program"]["last_status"] == 3
            && status["program"]["pid"].is_null()
    });
    assert_eq!(status["active"], false);
    assert_eq!(status["program"]["last_end"], "exited");
    assert!(status["program"]["restarts"].as_u64() > Some(0));
    fs::write(hosts.path("ledger"), "").expect("a file");
    wait_until("it runs", || {
        status = member.ask(&Request::Status);
        status["active"] == true
    });
    assert!(status["program"]["pid"].is_u64());
}

#[test]
fn with_once_a_member_exits_when_it_loses_leadership() {
    let hosts = Hosts::new(3);
    let mut members = [1, 2, 3].map(|id| hosts.start_instance(id, &["--once"]));
    let first = hosts.active_after(0);
    let leader = members.iter_mut().find(|member| member.id == first.node);
    let leader = leader.expect("a member");
    leader.ask(&Request::Isolate { on: true });
    assert_eq!(leader.wait(), Some(75));
    hosts.active_after(first.term);
}

#[test]
fn the_child_gets_the_leadership_in_its_environment() {
    let hosts = Hosts::new(1);
    let program =
        "env > $TEST_LEDGER.new; cat >> $TEST_LEDGER.new; mv $TEST_LEDGER.new $TEST_LEDGER";
    let output = hosts.output(&["--once"], &["sh", "-c", program]);
    assert_eq!(output.status.code(), Some(0));
    let environment = fs::read_to_string(hosts.path("ledger")).expect("the environment");
    let state_dir = hosts.path("1");
    let expected = [
        ("RAFT_NODE_ID", "1"),
        ("RAFT_LEADER_ID", "1"),
        ("RAFT_CLUSTER", "raft"),
        ("RAFT_EVENT", "leader"),
        ("RAFT_LEASE_SECONDS", &LEASE_SECONDS.to_string()),
        ("RAFT_STATE_DIR", &state_dir),
    ];
    for (name, value) in expected {
        let line = format!("{name}={value}");
        assert!(
            environment.lines().any(|given| given == line),
            "{line}: {environment}"
        );
    }
    for name in ["RAFT_TERM=", "RAFT_SEQ=", "RAFT_LEADER_ADDR=127.", "PATH="] {
        assert!(environment.contains(name), "{name}: {environment}");
    }
}

#[test]
fn the_child_cannot_notify_systemd_in_the_name_of_the_node() {
    let hosts = Hosts::new(1);
    let mut command = hosts.exec(1, &["--once"]);
    command.env("NOTIFY_SOCKET", hosts.path("socket"));
    command.envs([("WATCHDOG_USEC", "1000000"), ("WATCHDOG_PID", "2")]);
    let (status, environment, _) = said(command.args(["--", "env"]));
    assert!(status == Some(0) && environment.contains("RAFT_TERM="));
    for name in ["NOTIFY_SOCKET=", "WATCHDOG_USEC=", "WATCHDOG_PID="] {
        assert!(!environment.contains(name), "{name}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_child_can_use_a_store_with_a_password_from_any_directory_in_ci() {
    let hosts = Hosts::new(1);
    fs::write(hosts.path("pass$word"), "secret").expect("a file");
    fs::write(hosts.path("config"), "kv-password-file = 'pass$$word'").expect("a file");
    let script = "cd / && \"$0\" kv set key value && ! RAFT_KV_PASSWORD_FILE= \"$0\" kv get key";
    for option in ["--kv-password-file=pass$$word", "--config=config"] {
        let mut command = hosts.exec(1, &["--once", "--kv", &hosts.address(1), option]);
        command.args(["--", "sh", "-c", script, env!("CARGO_BIN_EXE_raft")]);
        let (status, _, log) = said(command.current_dir(hosts.dir.path()));
        assert!(status == Some(0) && log.contains("NOAUTH"), "{log}");
    }
}

/// A standard error whose buffer is full, and its reading end, which is never read.
fn blocked_log() -> (Stdio, UnixStream) {
    let (mut writer, reader) = UnixStream::pair().expect("sockets");
    writer.set_nonblocking(true).expect("a socket");
    while writer.write(&[b'x'; 4096]).is_ok() {}
    writer.set_nonblocking(false).expect("a socket");
    (OwnedFd::from(writer).into(), reader)
}

#[test]
fn a_blocked_log_prevents_no_exit() {
    let hosts = Hosts::new(1);
    // Only the kernel finds out that this file cannot be executed, after the member has become
    // leader.
    let script = hosts.path("script");
    fs::write(&script, "#!/no/such/interpreter\n").expect("a file");
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).expect("a file");
    let mut failing = hosts.exec(1, &["--once"]);
    failing.args(["--", &script]);
    let without_state = Hosts::new(1);
    let commands = [
        (failing, 126..=127),
        (raft(without_state.options(1)), 78..=78),
        (raft(["node", "--no-such-option"]), 2..=2),
        (raft(["exec", "--", &hosts.path("missing")]), 125..=127),
    ];
    let started = commands.map(|(mut command, statuses)| {
        let (log, reader) = blocked_log();
        let process = Process(command.stderr(log).spawn().expect("raft starts"));
        (process, reader, statuses)
    });
    for (mut process, _reader, statuses) in started {
        let status = process.wait().expect("a status");
        assert!(
            statuses.contains(&status),
            "{status} is not in {statuses:?}"
        );
    }
}
