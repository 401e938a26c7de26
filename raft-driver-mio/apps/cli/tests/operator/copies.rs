//! A data directory that `cp` has copied, on real files. The simulator tests the rules of the wait.
#![cfg(target_os = "linux")]

use std::fs;
use std::path::Path;
use std::process::Command;

use raft_driver_mio::status::Condition;
use raft_replica::member::Work;
use rustix::process::Signal;

use super::QUICK;
use crate::common::cluster;
use crate::common::hosts::{Hosts, Node, leader, ready, said};
use crate::common::skip::skip;
use crate::common::{wait_for, wait_until};

/// Puts a copy in the place of a directory. Returns false if no birth time shows that.
fn copy(directory: &Path) -> bool {
    let original = directory.with_extension("original");
    fs::rename(directory, &original).expect("a directory");
    let birth = |folder: &Path| {
        let file = folder.join("disk").metadata();
        file.expect("a node that has run").created().ok()
    };
    // The clock of a file system advances in steps of milliseconds.
    wait_until("the copy is newer", || {
        let _ = fs::remove_dir_all(directory);
        let mut command = Command::new("cp");
        assert_eq!(
            said(command.arg("-a").args([&original, directory])).0,
            Some(0)
        );
        birth(directory).is_none() || birth(directory) != birth(&original)
    });
    birth(directory).is_some()
}

fn waits(node: &Node) -> bool {
    let status = wait_for("a status", || {
        node.status().filter(|status| status.log.is_some())
    });
    status.conditions.contains(&Condition::DirectoryCopied)
}

#[test]
fn a_copy_waits_across_restarts_until_it_is_confirmed_but_a_renamed_directory_does_not() {
    let hosts = Hosts::new(3);
    let start = |id| hosts.start(id, &[QUICK]);
    let mut nodes = ready((1..=3).map(start));
    leader(&nodes);
    nodes.iter_mut().for_each(Node::kill);
    fs::rename(hosts.state_dir(1), hosts.path("renamed")).expect("a directory");
    std::os::unix::fs::symlink(hosts.path("renamed"), hosts.state_dir(1)).expect("a link");
    let mut renamed = start(1);
    assert!(!waits(&renamed));

    if !copy(&hosts.state_dir(2)) {
        return skip("birth times");
    }
    let mut copied = start(2);
    copied.line(&["event=waiting", "start node 3", "raft confirm-copy"]);
    for node in [&mut copied, &mut renamed] {
        node.line(&[
            "event=cannot_commit",
            "node 2 runs on a copy",
            "raft confirm-copy",
        ]);
    }
    for id in [1, 2] {
        wait_until("the status advises no recovery", || {
            let (_, status, _) = hosts.ask(id, &["status"]);
            status.contains("cannot commit") && !status.contains("raft recover")
        });
    }
    copied.kill();
    let mut copied = start(2);
    assert!(waits(&copied));

    assert_eq!(hosts.ask(2, &["confirm-copy"]).0, Some(0));
    wait_until("a leader", || {
        copied
            .status()
            .is_some_and(|status| status.leader.is_some())
    });
    copied.signal(Signal::TERM);
    assert_eq!(copied.wait(), Some(0));
    renamed.kill();
    assert!(!waits(&start(2)));
}

#[test]
fn an_application_confirms_a_copy_through_its_handle() {
    let (hosts, nodes) = test_nodes::visits::three();
    // A directory has its file `disk` only after the bootstrap.
    for node in &nodes {
        node.read(|_| ()).expect("a leader");
    }
    nodes.iter().for_each(|node| node.shutdown(Work::Ended));
    nodes
        .iter()
        .for_each(|node| node.join().expect("an orderly stop"));
    if !copy(&hosts.members[0].state_dir) {
        return skip("birth times");
    }
    let node = test_nodes::visits::start(&hosts.members[0], false);
    let waits = || {
        cluster::status(&node)
            .conditions
            .contains(&Condition::DirectoryCopied)
    };
    assert!(waits());
    node.confirm_copy().expect("a running node");
    wait_until("the wait ends", || !waits());
}
