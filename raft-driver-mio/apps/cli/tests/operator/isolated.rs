//! Nodes in a network namespace of their own, where a test can add interfaces and addresses.
#![cfg(target_os = "linux")]

use std::process::{Command, Stdio};

use rustix::process::Signal;

use crate::common::hosts::{Hosts, Lines, Node, Process, said};
use crate::common::skip::skip;

const RAFT: &str = env!("CARGO_BIN_EXE_raft");

struct Network {
    hosts: Hosts,
    /// Keeps the namespace alive.
    holder: Process,
}

impl Network {
    /// `None` if this machine allows no namespaces, or lacks `ip`.
    fn new() -> Option<Network> {
        let mut command = Command::new("unshare");
        let script = "ip link set lo up && echo up && exec sleep 1000";
        command.args(["--map-root-user", "--net", "sh", "-c", script]);
        let mut holder = Process(command.stdout(Stdio::piped()).spawn().ok()?);
        Lines::of(holder.0.stdout.take()?).next()?;
        let hosts = Hosts::new(1);
        Some(Network { hosts, holder })
    }

    fn command(&self, program: &str, words: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--target={}", self.holder.pid()));
        command.args(["--user", "--preserve-credentials", "--net", program]);
        command.args(words.split(' ')).current_dir(&self.hosts.dir);
        command
    }

    fn run(&self, program: &str, words: &str) -> String {
        let (status, text, error) = said(&mut self.command(program, words));
        assert_eq!(status, Some(0), "{words}: {error}");
        text
    }

    fn start(&self, id: u64, words: &str) -> Node {
        let mut command = self.command(RAFT, words);
        command.args([format!("--id={id}"), format!("--state-dir={id}")]);
        command.args(["--auto", "--key-file=key", self.hosts.election_timeout]);
        Node::spawn(command, id, self.hosts.path(id))
    }
}

/// Node 2 knows the link under the name that it has on another host.
#[test]
fn link_local_addresses_may_name_their_interface() {
    let Some(network) = Network::new() else {
        return skip("network namespaces");
    };
    for id in [1, 2] {
        network.run("ip", &format!("address add fe80::{id}/64 dev lo nodad"));
    }
    network.hosts.write_secret("password", "secret");
    let store = "--kv=[fe80::1%lo]:6379 --kv-password-file=password";
    let first = format!("node --peer=1=[fe80::1%lo]:7400,2=[fe80::2%lo]:7400 {store}");
    let second = "node --listen=[fe80::2%lo]:7400 --peer=1=[fe80::1%other0]:7400";
    let nodes = [network.start(1, &first), network.start(2, second)];
    nodes[0].line(&["kv_ready"]);
    network.run(RAFT, &format!("kv set a 1 {store}"));
    assert_eq!(network.run(RAFT, &format!("kv get a {store}")), "1\n");
    let elsewhere = "--listen=[fe80::1%other0]:7400 --key-file=key --state-dir=3";
    network.run(RAFT, &format!("check-config --id=3 --alone {elsewhere}"));
}

#[test]
fn a_node_waits_for_its_addresses_and_interfaces() {
    let Some(network) = Network::new() else {
        return skip("network namespaces");
    };
    let words = "node --alone --listen=[fe80::1%late0]:7400 --http=192.0.2.1:7402 --http-public";
    let node = network.start(1, words);
    node.line(&[
        "waiting_for_address",
        "option=listen",
        "[fe80::1%late0]:7400",
    ]);
    for words in ["lo down", "lo name late0", "late0 up"] {
        network.run("ip", &format!("link set {words}"));
    }
    network.run("ip", "address add fe80::1/64 dev late0 nodad");
    node.line(&["waiting_for_address", "option=http", "192.0.2.1:7402"]);
    network.run("ip", "address add 192.0.2.1/32 dev late0");
    node.line(&["event=lease_gained"]);
}

#[test]
fn a_missing_address_delays_neither_a_stop_nor_an_error() {
    let Some(network) = Network::new() else {
        return skip("network namespaces");
    };
    let mut node = network.start(1, "node --alone --listen=192.0.2.1:7400");
    node.line(&["waiting_for_address"]);
    let (status, _, error) = said(&mut network.command(RAFT, "status --state-dir=1"));
    assert_eq!(status, Some(3), "{error}");
    assert!(error.contains("waiting for the address 192.0.2.1:7400 of --listen"));
    node.signal(Signal::TERM);
    assert_eq!(node.wait(), Some(0));
    for (words, status) in [("node", 78), ("node --alone --exit", 1)] {
        let mut node = network.start(1, &format!("{words} --listen=192.0.2.1:7400"));
        assert_eq!(node.wait(), Some(status), "{words}");
    }
}

#[test]
fn a_node_without_a_key_takes_no_remote_address_from_a_command_or_its_log() {
    let Some(network) = Network::new() else {
        return skip("network namespaces");
    };
    network.run("ip", "address add 192.0.2.9/32 dev lo");
    let start = |id: u64, more: &str| {
        let words = format!(
            "node --tcp --id={id} --state-dir={id} {} {more}",
            super::QUICK
        );
        Node::spawn(network.command(RAFT, &words), id, network.hosts.path(id))
    };
    let own = "--listen=127.0.0.1:7400";
    let add = "add --learner 2=192.0.2.9:7400 --state-dir=1";
    let mut node = start(1, &format!("{own} --alone --init"));
    network.run(RAFT, "wait --leader --state-dir=1");
    let (status, _, error) = said(&mut network.command(RAFT, add));
    assert!(
        status != Some(0) && error.contains("there is no key"),
        "{error}"
    );
    node.kill();

    let mut node = start(1, &format!("{own} --insecure"));
    let _joining = start(
        2,
        "--listen=192.0.2.9:7400 --peer=1=127.0.0.1:7400 --join --insecure",
    );
    network.run(RAFT, "wait --leader --state-dir=1");
    network.run(RAFT, add);
    node.kill();

    let mut node = start(1, own);
    assert_eq!(node.wait(), Some(78));
    node.line(&["192.0.2.9:7400 is not on loopback", "--key-file"]);
    start(1, &format!("{own} --peer=2=127.0.0.2:7400")).wait_for_log("event=ready");
}
