//! A rehearsal's term does not reach the systems of the real cluster.

use std::os::unix::fs::PermissionsExt;

use rustix::process::Signal;

use crate::common::hosts::{Hosts, Node, leader};
use crate::common::wait_until;

/// Starts node 3 with a script that writes to the ledger, as its program or as all its hooks.
fn start(hosts: &Hosts, has_hooks: bool) -> Node {
    let script = hosts.path("script");
    let hooks = ["leader", "follower", "change"].map(|event| format!("--on-{event}={script}"));
    if has_hooks {
        hosts.start(3, &hooks.each_ref().map(String::as_str))
    } else {
        hosts.start_program(3, &[], &[&script])
    }
}

fn runs_only_out_of_reach(has_hooks: bool, expected: &str) {
    let hosts = Hosts::new(3);
    let script = hosts.path("script");
    let ledger = hosts.path("ledger");
    std::fs::write(
        &script,
        format!("#!/bin/sh\necho ${{RAFT_HOOK:-program}} >> '{ledger}'\n"),
    )
    .expect("a file");
    std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755)).expect("a file");
    let mut nodes = hosts.start_all();
    leader(&nodes);
    nodes[2].kill();
    assert_eq!(
        hosts.ask(3, &["recover", "--yes", "--rehearsal"]).0,
        Some(0)
    );

    let mut rehearsal = start(&hosts, has_hooks);
    rehearsal.wait_for_log("event=lease_gained");
    rehearsal.wait_for_log("has heard another cluster");
    assert!(hosts.ask(3, &["status"]).1.contains("another key"));
    assert_eq!(hosts.ask(3, &["is-leader"]).0, Some(1));
    rehearsal.signal(Signal::TERM);
    assert_eq!((rehearsal.wait(), &*hosts.written()), (Some(0), ""));

    drop(nodes);
    let _rehearsal = start(&hosts, has_hooks);
    wait_until("it runs", || hosts.written().contains(expected));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_rehearsal_runs_its_program_only_out_of_reach_of_its_former_cluster_in_ci() {
    runs_only_out_of_reach(false, "program");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn so_it_does_with_its_hooks_in_ci() {
    runs_only_out_of_reach(true, "on-leader");
}

/// The procedure "Repair a fence".
#[test]
fn raising_the_term_of_one_follower_raises_that_of_the_program() {
    let hosts = Hosts::new(3);
    let mut nodes = [1, 2, 3].map(|id| hosts.start_instance(id, &[]));
    let follower = leader(&nodes) % 3 + 1;
    let fence = std::time::UNIX_EPOCH
        .elapsed()
        .expect("a clock")
        .as_millis();
    nodes[follower as usize - 1].kill();
    assert_eq!(hosts.ask(follower, &["recover", "--term-only"]).0, Some(0));
    let _follower = hosts.start_instance(follower, &[]);
    hosts.active_after(fence as u64);
}
