//! `raft exec` where a system call is rejected, as in a sandbox.

use std::process::Command;

use crate::common::hosts::{Hosts, Node};
use crate::common::skip::skip;

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_error_names_a_rejected_system_call_and_its_purpose_in_ci() {
    let strace = || {
        let mut command = Command::new("strace");
        // With -D, the member is the direct child, and so is killed at the end of the test.
        command.args(["-D", "-f", "-o", "/dev/null"]);
        command
    };
    if !strace()
        .arg("true")
        .status()
        .is_ok_and(|status| status.success())
    {
        return skip("strace");
    }
    for (call, purpose) in [
        ("prctl", "descendants"),
        ("socketpair", "signals"),
        ("epoll_create1", "events"),
        ("eventfd2", "event loop"),
        ("getsockname", "address"),
        ("timerfd_create", "lease"),
        ("timerfd_settime", "lease"),
        ("timer_create", "lease"),
        ("timer_settime", "lease"),
        ("capget", "user"),
    ] {
        let hosts = Hosts::new(1);
        let member = hosts.exec(1, &[]);
        let mut command = strace();
        command.arg(format!("--inject={call}:error=EINVAL"));
        command.arg(member.get_program()).args(member.get_args());
        command.args(["--", "true"]);
        Node::spawn(command, 1, hosts.state_dir(1)).line(&[call, purpose, "Invalid argument"]);
    }
}
