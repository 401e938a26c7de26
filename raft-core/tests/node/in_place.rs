//! A state that stores its own applied index, a storage that tears no records, and a budget for the
//! log's memory.

use std::assert_matches;
use std::cmp::Reverse;
use std::time::Duration;

use raft_core::{Failure, Limits, LogIndex, Next, Node, NodeId, Record};

use super::cluster::{Cluster, TICK, bootstrap};

/// Restarts a node with the state that another one has now.
fn restart_with_state_of(cluster: &mut Cluster, id: u64, source: u64) {
    let state = cluster.host(source).state.clone();
    let applied = cluster.node(source).applied();
    cluster.cut_power(id);
    cluster.host(id).state = state;
    cluster.node(id).already_applied(applied);
    cluster.node(id).keep_records();
}

#[test]
fn a_restart_loads_applies_and_rewrites_nothing() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.write(1, "a");
    cluster.compact(2);
    cluster.write(1, "b");
    let records = cluster.host(2).records.clone();
    restart_with_state_of(&mut cluster, 2, 2);
    cluster.write(1, "c");
    cluster.run(10 * TICK);
    let host = cluster.host(2);
    assert_eq!((host.state.as_str(), host.loads), ("a\nb\nc\n", 0));
    assert!(host.records.starts_with(&records));
}

#[test]
fn a_start_without_a_rewrite_still_syncs_a_new_record_before_anything_else() {
    let mut cluster = Cluster::new(3, Limits::default());
    let last = cluster.host(2).records.last().unwrap().number();
    restart_with_state_of(&mut cluster, 2, 2);
    let node = cluster.node(2);
    let mut outputs = std::iter::repeat_with(|| node.next(|| Duration::ZERO))
        .filter(|next| !matches!(next, Next::Report(_)));
    assert_matches!(
        outputs.next(),
        Some(Next::Write(record)) if record.number() == last + 1 && record.encode().len() < 32
    );
    assert_matches!(outputs.next(), Some(Next::Sync));
    assert_matches!(outputs.next(), Some(Next::Wait(_)));
}

#[test]
fn a_first_start_stores_its_record_and_loads_the_initial_state() {
    let mut cluster = Cluster::empty(Limits::default());
    cluster.start(1, vec![bootstrap(1, 1)]);
    cluster.start(2, vec![Record::joining(NodeId(2))]);
    for id in [1, 2] {
        cluster.host(id).records.clear();
        cluster.node(id).already_applied(LogIndex(0));
        cluster.node(id).keep_records();
        cluster.poll(id);
        assert_eq!(cluster.host(id).loads, usize::from(id == 1));
        cluster.cut_power(id);
    }
}

/// Node 1 has entries that the next leader has replaced, and then gets that leader's state.
#[test]
fn a_state_that_is_ahead_of_the_log_commits_nothing() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.cut.insert(1);
    (0..3).for_each(|_| _ = cluster.propose(1, "lost"));
    cluster.elect(2);
    (0..2).for_each(|_| cluster.write(2, "a"));
    restart_with_state_of(&mut cluster, 1, 2);
    cluster.run(10 * TICK);
    assert_eq!(cluster.node(1).state().commit(), LogIndex(0));
    cluster.cut.clear();
    cluster.write(2, "b");
    assert_eq!(
        cluster.ask(1, |node, ticket| node.read(ticket)).unwrap(),
        "a\na\nb\n"
    );
}

#[test]
fn the_ticket_of_a_command_that_came_with_an_import_is_unknown() {
    let mut cluster = Cluster::new(3, Limits::default());
    let ticket = cluster.propose(1, "a");
    cluster.node(1).already_applied(LogIndex(2));
    assert_eq!(cluster.outcome(ticket), Err(Failure::Unknown));
}

const BUDGET: usize = 100_000;

/// All nodes take a snapshot after every few commands, and trim their logs after each one.
fn write_with_budget(cluster: &mut Cluster, leader: u64, commands: usize) {
    for _ in 0..commands {
        cluster.write(leader, &"x".repeat(872));
        cluster.run(5 * TICK);
        for host in cluster.hosts.values_mut() {
            host.node.trim_log(BUDGET);
            assert!(host.node.log_bytes() <= BUDGET);
        }
    }
}

fn budgeted() -> Cluster {
    let limits = Limits {
        snapshot_bytes: 2_000,
        ..Limits::default()
    };
    let mut cluster = Cluster::new(3, limits);
    write_with_budget(&mut cluster, 1, 10);
    cluster
}

#[test]
fn all_members_free_the_entries_that_all_have_acknowledged() {
    let cluster = budgeted();
    assert!(
        cluster
            .hosts
            .values()
            .all(|host| host.node.log_bytes() == 0)
    );
}

#[test]
fn a_follower_needs_no_snapshot_while_its_backlog_fits_the_budget() {
    for (commands, leader, loads) in [(90, 1, 1), (90, 2, 1), (110, 1, 2)] {
        let mut cluster = budgeted();
        cluster.cut.insert(3);
        write_with_budget(&mut cluster, 1, commands - 1);
        if leader == 2 {
            cluster.node(1).transfer(Some(NodeId(2)), true).unwrap();
            cluster.run_until(|cluster| cluster.leads(2));
        }
        write_with_budget(&mut cluster, leader, 1);
        cluster.cut.clear();
        cluster.run_until(|cluster| cluster.hosts[&3].state == cluster.hosts[&1].state);
        assert_eq!(cluster.host(3).loads, loads, "{commands} commands");
    }
}

#[test]
fn the_entries_after_an_export_stay_until_its_receiver_has_them() {
    let mut cluster = budgeted();
    cluster.join(1, 4);
    while !cluster
        .in_flight
        .iter()
        .any(|sent| sent.packet.state().is_some())
    {
        cluster.now += TICK;
        cluster.hop();
        cluster.poll_all();
    }
    let export = cluster
        .in_flight
        .extract_if(.., |sent| sent.packet.state().is_some())
        .next()
        .unwrap();
    cluster.cut.insert(4);
    write_with_budget(&mut cluster, 1, 50);
    cluster.cut.clear();
    cluster.deliver(&export);
    cluster.run_until(|cluster| cluster.hosts[&4].state == cluster.hosts[&1].state);
    assert_eq!(cluster.host(4).loads, 1);
}

#[test]
fn a_budget_keeps_the_entries_that_a_late_snapshot_must_store() {
    let mut cluster = Cluster::new(1, Limits::default());
    cluster.host(1).holds_captures = true;
    cluster.node(1).compact();
    cluster.poll(1);
    cluster.write(1, "a");
    cluster.node(1).trim_log(0);
    cluster.host(1).holds_captures = false;
    cluster.poll(1);
    cluster.cut_power(1);
    cluster.run_until(|cluster| cluster.hosts[&1].state == "a\n");
}

include!("budget.rs");

#[test]
fn the_manual_shares_a_budget_so_that_the_largest_backlogs_go_first() {
    let manual = include_str!("../../../raft-driver-mio/docs/manual/core.md");
    assert!(manual.contains(include_str!("budget.rs")));
    let leader = |(commands, lags): (usize, bool)| {
        let mut cluster = Cluster::new(3, Limits::default());
        cluster.cut.extend(lags.then_some(3));
        (0..commands).for_each(|_| cluster.write(1, &"x".repeat(868)));
        cluster.hosts.remove(&1).unwrap().node
    };
    let mut nodes = [(90, false), (30, true), (80, true)].map(leader);
    share_budget(&mut nodes, BUDGET);
    assert_eq!(nodes.map(|node| node.log_bytes()), [0, 30_000, 70_000]);
}
