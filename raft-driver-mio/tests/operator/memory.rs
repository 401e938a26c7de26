//! A member with a memory limit among members without one.
#![cfg(target_os = "linux")]

use std::process::Command;

use crate::common::hosts::{Hosts, Node, leader};
use crate::common::redis::{Client, responses};
use crate::common::skip::skip;
use crate::common::wait_until;

/// Makes the root of the control groups show a limit of 128 MiB, in both versions. The real groups stay as they are. An unrelated
/// mount has a name that is not UTF-8.
const SHOW_LIMIT: &str = "mount -t tmpfs none /sys/fs/cgroup; mkdir /sys/fs/cgroup/memory
echo 134217728 | tee /sys/fs/cgroup/memory.max >/sys/fs/cgroup/memory/memory.limit_in_bytes
odd=$(printf '/sys/fs/cgroup/\\374'); mkdir $odd; mount -t tmpfs none $odd
exec \"$@\"";

/// A command that runs its arguments in a mount namespace with that limit.
fn limited() -> Command {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-ec", SHOW_LIMIT, "sh"]);
    command
}

#[test]
fn roomy_members_stop_at_the_capacity_of_a_small_one_even_while_it_is_down() {
    let probe = limited().arg("true").output();
    if !probe.is_ok_and(|it| it.status.success()) {
        return skip("namespaces");
    }
    let hosts = Hosts::steady(3);
    let kv = format!("--kv={}", hosts.address(1));
    let (member, mut small) = (hosts.member("node", 3, &[]), limited());
    small.arg(member.get_program()).args(member.get_args());
    let small = Node::spawn(small, 3, hosts.state_dir(3));
    let mut nodes = [hosts.start(1, &[&kv]), hosts.start(2, &[]), small];
    nodes[0].line(&["kv_ready"]);
    nodes[2].line(&["event=memory_limit", "limit=134217728"]);
    leader(&nodes);
    wait_until("the capacity of 24 MiB is known", || {
        responses(&hosts.address(1), "INFO memory").contains("\nmaxmemory:25165824\r")
    });
    nodes[2].kill();
    let mut client = Client::connect(hosts.address(1));
    let value = "v".repeat(60_000);
    let mut set = |key: &usize| client.ask(&format!("SET {key} {value}"));
    assert_eq!((0..600).find(|key| set(key).starts_with("-OOM")), Some(418));
    assert!(client.ask("FLUSHALL").starts_with("+OK"));
    assert!(client.ask(&format!("SET a {value}")).starts_with("+OK"));
}
