//! macOS rejects `setsockopt` once the peer has closed. strace imposes that error here.

use std::process::Command;

use crate::common::hosts::{Hosts, Node, raft, said};
use crate::common::skip::skip;

/// Each thread's first call succeeds, because it may be for a socket that has no peer.
fn rejecting(command: &Command) -> Command {
    let mut strace = Command::new("strace");
    strace.args([
        "-D",
        "-f",
        "-o",
        "/dev/null",
        "--inject=setsockopt:error=EINVAL:when=2+",
    ]);
    strace.arg(command.get_program()).args(command.get_args());
    strace
}

#[test]
fn a_rejected_socket_option_loses_no_response() {
    let probe = rejecting(&Command::new("true")).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        return skip("strace");
    }
    let hosts = Hosts::new(1);
    let kv = format!("--kv={}", hosts.address(1));
    let member = rejecting(&hosts.member("node", 1, &[&kv, "--insecure"]));
    let node = Node::spawn(member, 1, hosts.state_dir(1));
    node.line(&["kv_ready"]);
    for command in [
        raft(["kv", "set", "a", "1", &kv]),
        hosts.command(1, &["pause"]),
    ] {
        let (code, _, error) = said(&mut rejecting(&command));
        assert_eq!(code, Some(0), "{error}");
    }
}
