//! The size of a member's packets has a limit. A transport that carries less is reported, and is
//! not flooded with retries.

use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::cluster::{Setup, Write};
use raft_replica::member::Cause;
use raft_replica::{MAX_COMMAND, Ticket};

use super::helpers::{Nodes, T, VOTERS, bootstrap, leader, log_status, others, run_until, write};

/// A node has proposed a command that no transport carries.
fn stuck(pick: fn(NodeId) -> NodeId) -> (Nodes, NodeId, Ticket) {
    let mut cluster = bootstrap(&Setup::default());
    let node = pick(leader(&mut cluster).0);
    write(&mut cluster, node);
    for node in VOTERS {
        cluster.limit_packets(node, 64 << 10);
    }
    let ticket = cluster.propose(node, &Write::pad(100_000)).unwrap();
    (cluster, node, ticket)
}

fn await_success(cluster: &mut Nodes, node: NodeId, ticket: Ticket) {
    run_until(cluster, |cluster| {
        cluster
            .next_answer(node)
            .is_some_and(|answer| answer.0 == ticket && answer.1.is_ok())
    });
}

/// The status soon says that nothing commits, the retries are few, and the command runs once the
/// transport carries it.
fn is_reported_and_paced(pick: fn(NodeId) -> NodeId) {
    let (mut cluster, node, ticket) = stuck(pick);
    cluster.run_for(12 * T).unwrap();
    let mut causes = Vec::new();
    for _ in 0..40 {
        cluster.run_for(T).unwrap();
        causes.push(log_status(&cluster, node).cannot_commit);
        // Each member says so, unless its own commands can be committed.
        let other = others(node)[0];
        if cluster.leader() == Some(node) {
            causes.push(log_status(&cluster, other).cannot_commit);
        }
    }
    let attempts = cluster.counts(node).bytes / 100_000;
    // A leader tries both followers, and the core may have queued a few probes for each.
    assert!(attempts < 10 * 52, "{attempts} attempts");
    assert!(causes.iter().all(Option::is_some), "{causes:?}");
    for node in VOTERS {
        cluster.heal(node);
    }
    await_success(&mut cluster, node, ticket);
    cluster.run_for(2 * T).unwrap();
    assert_eq!(log_status(&cluster, node).cannot_commit, None);
}

#[test]
fn a_request_that_no_link_carries_is_reported_and_retried_slowly() {
    is_reported_and_paced(|leader| others(leader)[0]);
}

#[test]
fn an_entry_that_no_link_carries_is_reported_and_retried_slowly() {
    is_reported_and_paced(|leader| leader);
}

#[test]
fn the_report_names_the_cause_and_ends_when_the_command_is_abandoned() {
    let (mut cluster, node, ticket) = stuck(|leader| others(leader)[0]);
    cluster.run_for(4 * T).unwrap();
    assert_eq!(
        log_status(&cluster, node).cannot_commit,
        Some(Cause::StreamBreaks)
    );
    cluster
        .member_mut(node)
        .unwrap()
        .abandon(ticket)
        .unwrap_err();
    cluster.run_for(12 * T).unwrap();
    assert_eq!(log_status(&cluster, node).cannot_commit, None);
}

#[test]
fn a_link_that_often_breaks_is_not_reported_while_commands_commit() {
    let mut cluster = bootstrap(&Setup::default());
    let (leader, _) = leader(&mut cluster);
    let node = others(leader)[0];
    for _ in 0..20 {
        write(&mut cluster, node);
        cluster.propose(node, &Write::pad(0)).unwrap();
        cluster.run_for(Duration::ZERO).unwrap();
        cluster.disconnect(node, leader);
        cluster.run_for(T / 2).unwrap();
        assert_eq!(log_status(&cluster, node).cannot_commit, None);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_largest_command_fits_into_the_largest_packet_in_ci() {
    let setup = Setup::default();
    let mut cluster = bootstrap(&setup);
    let node = others(leader(&mut cluster).0)[0];
    for node in VOTERS {
        cluster.limit_packets(node, setup.limits.largest_packet() - 1);
    }
    let mut sizes = (0..=MAX_COMMAND).rev().step_by(32);
    let ticket = sizes.find_map(|size| cluster.propose(node, &Write::pad(size)).ok());
    await_success(&mut cluster, node, ticket.unwrap());
}
