//! Terms and fencing tokens never decrease after disaster recovery.

use std::io::Write;
use std::process::Command;

use crate::common::hosts::{Hosts, Node, raft, ready, said};
use crate::common::redis::responses;

fn start(hosts: &Hosts, id: u64) -> Node {
    let node = hosts.start(id, &[&format!("--kv={}", hosts.address(id))]);
    node.line(&["kv_ready"]);
    node
}

/// Sends commands, and returns the last response, which must be a number.
fn ask(hosts: &Hosts, commands: &str) -> u64 {
    let text = responses(&hosts.address(1), commands);
    text.lines()
        .nth_back(1)
        .and_then(|line| line[1..].parse().ok())
        .expect(&text)
}

/// Checks that the token and the term have risen.
#[track_caller]
fn rise(hosts: &Hosts, node: &Node, last: &mut (u64, u64)) {
    let token = ask(hosts, "SET lock me\nRAFT INDEX lock");
    let now = (token, node.status().expect("a status").term.0);
    assert!(now.0 > last.0 && now.1 > last.1, "{last:?}, then {now:?}");
    *last = now;
}

fn run(hosts: &Hosts, subcommand: &str, file: &str) {
    succeeds(&mut raft([subcommand, file, "--kv", &hosts.address(1)]));
}

/// Allows no warning. On a slow machine, a restore reports its progress.
#[track_caller]
fn succeeds(command: &mut Command) {
    let (status, _, error) = said(command);
    let is_progress = |line: &str| line.contains("waiting for the leader to confirm");
    assert_eq!(status, Some(0), "{error}");
    assert!(error.lines().all(is_progress), "{error}");
}

fn wait_for_version_2(hosts: &Hosts) {
    crate::common::wait_until("store version 2", || {
        responses(&hosts.address(1), "INFO server").contains("store_version:2")
    });
}

#[test]
fn a_released_backup_is_restored_twice_and_a_survivor_is_recovered() {
    let hosts = Hosts::new(1);
    let mut last = (1_000_000, 1_000_000);
    let node = start(&hosts, 1);
    let file = hosts.path("backup");
    std::fs::write(&file, "{\"keys\":0,\"crc32\":0}\n").expect("a file");
    run(&hosts, "restore", &file);
    rise(&hosts, &node, &mut last);

    let hosts = Hosts::new(3);
    let mut nodes = [1, 2, 3].map(|id| start(&hosts, id));
    run(&hosts, "restore", &file);
    rise(&hosts, &nodes[0], &mut last);

    nodes.iter_mut().for_each(|node| node.kill());
    assert_eq!(hosts.ask(1, &["recover", "--yes"]).0, Some(0));
    // The other members may have committed more without the survivor.
    last.0 += 10_000;
    rise(&hosts, &start(&hosts, 1), &mut last);
}

#[test]
fn they_rise_after_the_loss_of_all_volumes_without_a_restore() {
    let mut last = (0, 0);
    for size in [1, 3, 1] {
        let hosts = Hosts::new(size);
        let nodes = Vec::from_iter((1..=size).map(|id| start(&hosts, id)));
        rise(&hosts, &nodes[0], &mut last);
    }
}

#[test]
fn a_backup_from_ahead_of_the_clock_raises_them_too() {
    // Each of these nodes waits for two elections, and has no peer that could cause another.
    let alone = || {
        let mut hosts = Hosts::new(1);
        hosts.election_timeout = "--election-timeout=500ms";
        hosts
    };
    let old = alone();
    let mut last = (0, 0);
    let lost = start(&old, 1);
    let file = old.path("backup");
    wait_for_version_2(&old);
    rise(&old, &lost, &mut last);
    crate::common::wait_until("the term has risen", || {
        ask(&old, "RAFT RAISE 8000000000000") >= 8_000_000_000_000
    });
    run(&old, "backup", &file);
    rise(&old, &lost, &mut last);
    for source in [&file, "-", "/dev/stdin"] {
        let new = alone();
        let node = start(&new, 1);
        let (pipe, mut writer) = std::io::pipe().expect("a pipe");
        writer
            .write_all(&std::fs::read(&file).expect("a backup"))
            .expect("a pipe");
        drop(writer);
        succeeds(raft(["restore", source, "--kv", &new.address(1)]).stdin(pipe));
        let mut before = last;
        rise(&new, &node, &mut before);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn they_rise_after_all_nodes_are_restored_from_one_moment_in_ci() {
    let hosts = Hosts::new(3);
    let mut last = (0, 0);
    let copy = |from: &str, to: &str| {
        for id in 1..=3 {
            let [from, to] = [from, to].map(|prefix| hosts.path(format!("{prefix}{id}")));
            let _ = std::fs::remove_dir_all(&to);
            assert_eq!(said(Command::new("cp").args(["-a", &from, &to])).0, Some(0));
        }
    };
    let start_all = || ready((1..=3).map(|id| start(&hosts, id)));
    let mut nodes = start_all();
    wait_for_version_2(&hosts);
    assert_eq!(ask(&hosts, "INCR kept"), 1);
    let (status, _, error) = hosts.ask(1, &["recover", "--term-only"]);
    assert!(status == Some(1) && error.contains("running"), "{error}");
    nodes.iter_mut().for_each(Node::kill);
    copy("", "snapshot");

    nodes = start_all();
    rise(&hosts, &nodes[0], &mut last);
    for _ in 0..2 {
        assert_eq!(ask(&hosts, "INCR kept"), 2);
        nodes.iter_mut().for_each(Node::kill);
        copy("snapshot", "");
        for id in 1..=3 {
            let (status, text, error) = hosts.ask(id, &["recover", "--term-only"]);
            assert!(
                status == Some(0) && text.starts_with("done"),
                "{text}{error}"
            );
        }
        nodes = start_all();
        rise(&hosts, &nodes[0], &mut last);
    }
}
