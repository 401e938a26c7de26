//! A member with a memory limit among members without one.
#![cfg(target_os = "linux")]

use std::process::Command;

use raft_driver_mio::status::Condition;

use crate::common::hosts::{Hosts, Node, leader};
use crate::common::redis::{Client, responses};
use crate::common::skip::skip;
use crate::common::wait_until;

/// Makes the root of the control groups show a limit of 128 MiB, in both versions. The real groups
/// stay as they are. An unrelated mount has a name that is not UTF-8.
const SHOW_LIMIT: &str = "mount -t tmpfs none /sys/fs/cgroup; mkdir /sys/fs/cgroup/memory
echo 134217728 | tee /sys/fs/cgroup/memory.max >/sys/fs/cgroup/memory/memory.limit_in_bytes
odd=$(printf '/sys/fs/cgroup/\\374'); mkdir $odd; mount -t tmpfs none $odd
exec \"$@\"";

/// A command that runs its arguments in a mount namespace that `script` prepares.
fn limited(script: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-ec", script, "sh"]);
    command
}

fn start_limited(hosts: &Hosts, id: u64, script: &str) -> Node {
    let member = hosts.member("node", id, &[]);
    let mut command = limited(script);
    command.arg(member.get_program()).args(member.get_args());
    Node::spawn(command, id, hosts.state_dir(id))
}

/// Starts three members, of which the first serves clients, and the third sees what `script` shows
/// it.
fn with_small_member(hosts: &Hosts, script: &str) -> Option<[Node; 3]> {
    let probe = limited(script).arg("true").output();
    if !probe.is_ok_and(|output| output.status.success()) {
        skip("namespaces");
        return None;
    }
    let kv = format!("--kv={}", hosts.address(1));
    let nodes = [
        hosts.start(1, &[&kv]),
        hosts.start(2, &[]),
        start_limited(hosts, 3, script),
    ];
    nodes[0].line(&["kv_ready"]);
    leader(&nodes);
    Some(nodes)
}

/// A script that shows the file `meminfo` as /proc/meminfo, for a machine with 192 MiB.
fn small_machine(hosts: &Hosts) -> String {
    let path = hosts.path("meminfo");
    std::fs::write(&path, "MemTotal:   196608 kB\n").expect("a file");
    format!("mount --bind {path} /proc/meminfo; exec \"$@\"")
}

#[test]
fn the_smallest_machine_limits_the_store() {
    let hosts = Hosts::new(3);
    if let Some(_nodes) = with_small_member(&hosts, &small_machine(&hosts)) {
        wait_for_limit(&hosts, 48 << 20);
    }
}

fn wait_for_limit(hosts: &Hosts, bytes: u64) {
    wait_until(&format!("the limit is {bytes}"), || {
        responses(&hosts.address(1), "INFO memory").contains(&format!("\nmaxmemory:{bytes}\r"))
    });
}

/// Stores this many values of 5 kB through node 1.
fn fill(hosts: &Hosts, count: usize) {
    let mut client = Client::connect(hosts.address(1));
    let value = "v".repeat(5_000);
    for first in (0..count).step_by(200) {
        let pairs =
            (first..first + 200).map(|key| format!("\r\n$6\r\n{key:06}\r\n$5000\r\n{value}"));
        let command = format!("*401\r\n$4\r\nMSET{}", String::from_iter(pairs));
        assert_eq!(client.ask(&command), "+OK");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_store_that_exceeds_the_plan_of_a_machine_at_its_start_keeps_the_higher_capacity_in_ci() {
    let hosts = Hosts::new(3);
    let Some(mut nodes) = with_small_member(&hosts, "exec \"$@\"") else {
        return;
    };
    fill(&hosts, 10_000);
    let mut restart = || {
        nodes[2].kill();
        nodes[2] = start_limited(&hosts, 3, &small_machine(&hosts));
        leader(&nodes);
    };
    restart();
    wait_for_limit(&hosts, 94_579_120);
    assert!(responses(&hosts.address(1), "SET new 1").starts_with("+OK"));
    assert!(responses(&hosts.address(1), "FLUSHALL").starts_with("+OK"));
    restart();
    wait_for_limit(&hosts, 48 << 20);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn flushall_returns_the_memory_of_an_idle_cluster_under_any_leader_in_ci() {
    let hosts = Hosts::new(3);
    let kv = format!("--kv={}", hosts.address(1));
    let nodes = [
        hosts.start(1, &[&kv]),
        hosts.start(2, &[]),
        hosts.start(3, &[]),
    ];
    nodes[0].line(&["kv_ready"]);
    let old = leader(&nodes);
    fill(&hosts, 20_000);
    let resident = |node: &Node| {
        let path = format!("/proc/{}/status", node.pid().as_raw_nonzero());
        let status = std::fs::read_to_string(path).expect("a process");
        let mut words = status
            .split_whitespace()
            .skip_while(|word| *word != "RssAnon:");
        words
            .nth(1)
            .and_then(|word| word.parse::<u64>().ok())
            .expect("a size")
    };
    let before = nodes.each_ref().map(resident);
    assert!(responses(&hosts.address(1), "FLUSHALL").starts_with("+OK"));
    wait_until("a transfer", || {
        hosts.ask(old, &["transfer"]);
        leader(&nodes) != old
    });
    for (node, before) in nodes.iter().zip(before) {
        wait_until("most memory is returned", || resident(node) < before / 2);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn roomy_members_stop_at_the_capacity_of_a_small_one_even_while_it_is_down_in_ci() {
    let hosts = Hosts::new(3);
    let Some(mut nodes) = with_small_member(&hosts, SHOW_LIMIT) else {
        return;
    };
    nodes[2].line(&["event=memory_limit", "limit=134217728"]);
    wait_for_limit(&hosts, 24 << 20);
    nodes[2].kill();
    let mut client = Client::connect(hosts.address(1));
    let value = "v".repeat(60_000);
    let mut set = |key: &usize| client.ask(&format!("SET {key} {value}"));
    assert_eq!((0..600).find(|key| set(key).starts_with("-OOM")), Some(418));
    assert!(client.ask("FLUSHALL").starts_with("+OK"));
    assert!(client.ask(&format!("SET a {value}")).starts_with("+OK"));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_member_that_is_short_of_memory_stops_growth_under_any_leader_until_it_is_gone_in_ci() {
    let hosts = Hosts::new(3);
    let Some(mut nodes) = with_small_member(&hosts, &small_machine(&hosts)) else {
        return;
    };
    let mut client = Client::connect(hosts.address(1));
    assert_eq!(client.ask(&format!("MSET n 9 a {:099}", 0)), "+OK");
    std::fs::write(hosts.path("meminfo"), "MemAvailable: 0 kB\n").expect("a file");
    nodes[2].line(&["event=memory_short", "restart this node"]);
    nodes[2].wait_for_condition(Condition::MemoryShort, true);
    let mut is_refused = || {
        client
            .ask("APPEND b x")
            .contains("node 3 is nearly out of memory")
    };
    wait_until("growth is refused", &mut is_refused);
    wait_until("a transfer", || {
        hosts.ask(leader(&nodes), &["transfer"]).0 == Some(0)
    });
    wait_until("growth is still refused", &mut is_refused);
    assert_eq!(client.ask("INCR n"), ":10");
    wait_until("a shorter value is accepted", || {
        client.ask(&format!("SET a {:050}", 1)) == "+OK"
    });
    assert_eq!(client.ask("DEL a"), ":1");
    let (code, text, _) = hosts.ask(1, &["compare"]);
    assert_eq!(code, Some(0), "{text}");
    nodes[2].kill();
    wait_until("the report expires", || client.ask("SET c 1") == "+OK");
}

#[test]
fn a_store_that_refuses_small_writes_is_not_healthy() {
    let hosts = Hosts::new(1);
    let kv = format!("--kv={}", hosts.address(1));
    let node = hosts.start(1, &[&kv, "--kv-max-memory=8000", "--kv-max-value=1024"]);
    node.line(&["kv_ready"]);
    let mut client = Client::connect(hosts.address(1));
    for command in ["SET # v", "RAFT ONCE # SET a v"] {
        node.wait_for_condition(Condition::StoreFull, false);
        let mut responses =
            (0..).map(|number| client.ask(&command.replace('#', &number.to_string())));
        let refusal = responses
            .find(|response| response != "+OK")
            .expect("a refusal");
        assert!(refusal.starts_with("-OOM"), "{refusal}");
        node.wait_for_condition(Condition::StoreFull, true);
        assert!(hosts.ask(1, &["members"]).1.contains("degraded"));
        assert_eq!(client.ask("FLUSHALL"), "+OK");
    }
}

#[test]
fn the_log_names_the_limit_of_the_store_and_not_what_the_machine_could_hold() {
    let hosts = Hosts::new(1);
    let node = hosts.start(1, &["--kv-max-memory=2000000"]);
    let line = node.line(&["event=memory_limit"]);
    assert!(line.ends_with("capacity=2000000"), "{line}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_backup_fails_only_on_the_member_that_is_out_of_memory_and_keeps_its_file_in_ci() {
    let hosts = Hosts::new(2);
    let script = small_machine(&hosts);
    if !limited(&script)
        .arg("true")
        .output()
        .is_ok_and(|probe| probe.status.success())
    {
        return skip("namespaces");
    }
    let kv = |id| format!("--kv={}", hosts.address(id));
    let member = hosts.member("node", 2, &[&kv(2), "--insecure"]);
    let mut command = limited(&script);
    command.arg(member.get_program()).args(member.get_args());
    let nodes = [
        hosts.start(1, &[&kv(1)]),
        Node::spawn(command, 2, hosts.state_dir(2)),
    ];
    leader(&nodes);
    fill(&hosts, 200);
    let file = hosts.path("backup");
    let back_up = |id| hosts.ask(id, &["backup", &file]);
    assert_eq!(back_up(2).1, "200 keys\n");
    let previous = std::fs::read(&file).expect("a backup");

    std::fs::write(hosts.path("meminfo"), "MemAvailable: 0 kB\n").expect("a file");
    nodes[1].wait_for_condition(Condition::MemoryShort, true);
    let (status, _, error) = back_up(2);
    assert_eq!(status, Some(3), "{error}");
    assert!(error.contains("too little memory left"), "{error}");
    assert!(std::fs::read(&file).expect("a backup") == previous);
    assert_eq!(back_up(1).1, "200 keys\n");

    std::fs::write(hosts.path("meminfo"), "MemAvailable: 99999 kB\n").expect("a file");
    nodes[1].wait_for_condition(Condition::MemoryShort, false);
    assert_eq!(back_up(2).1, "200 keys\n");
}
