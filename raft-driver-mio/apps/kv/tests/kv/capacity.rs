//! The member with the least memory limits the writes on all members.

use std::time::Duration;

use allocation_counter::measure;
use raft_core::NodeId;
use raft_kv::{Limits, MemoryPlan, Settings};

use super::member::{Member, bulk};
use super::service::{SECOND, Server};

const MIB: u64 = 1 << 20;

/// Proposes what a node has to announce. Returns whether there was anything.
pub(super) fn announce(server: &mut Server, node: u64, capacity: Option<u64>) -> bool {
    let member = &mut server.host.member;
    let command = member.replica.state().announcement(NodeId(node), capacity);
    command.map(|command| member.propose(command)).is_some()
}

pub(super) fn connected() -> Server {
    let mut server = Server::new(true);
    server.send(&[""]);
    server
}

pub(super) fn run(server: &mut Server, line: &str) -> String {
    server.send_as(0, line);
    server.output(0)
}

pub(super) fn accepts(server: &mut Server, bytes: usize) -> bool {
    let reply = run(server, &format!("SET a {}\nDEL a", "v".repeat(bytes)));
    assert!(reply.starts_with("+OK") || reply.starts_with("-OOM"));
    reply.starts_with("+OK")
}

#[test]
fn writes_stop_at_the_smallest_capacity_and_deletes_continue() {
    let server = &mut connected();
    run(server, &format!("MSET b {0} c {0}", "v".repeat(2_000)));
    assert!(announce(server, 2, Some(9_000)) && announce(server, 3, Some(1_000)));
    assert!(run(server, "SET a 1").contains("`memory` is 1000 bytes"));
    assert!(run(server, "INFO memory").contains("\nmaxmemory:1000\r"));
    assert_eq!(run(server, "DEL b\nFLUSHALL"), ":1\r\n+OK\r\n");
    assert!(accepts(server, 500) && !accepts(server, 2_000));
    server.host.member.restart();
    assert!(!accepts(server, 2_000), "a snapshot keeps the capacities");
}

#[test]
fn a_capacity_counts_until_it_is_changed_or_its_member_is_removed() {
    let server = &mut connected();
    assert!(announce(server, 2, Some(1_000)) && !announce(server, 2, Some(1_000)));
    for (ids, is_accepted) in [([1, 3], true), ([1, 2], false)] {
        server.service.set_member_ids(ids.map(NodeId).into());
        assert_eq!(accepts(server, 2_000), is_accepted);
    }
    assert!(announce(server, 2, Some(3_000)));
    assert!(accepts(server, 2_000) && !accepts(server, 4_000));
    assert!(announce(server, 2, None) && !announce(server, 2, None));
    assert!(accepts(server, 4_000));
    assert!(!announce(server, 2, Some(Limits::default().memory)));
}

#[test]
fn a_capacity_that_many_others_have_displaced_is_announced_again() {
    let server = &mut connected();
    for node in 0..300 {
        assert!(announce(server, node, Some(MIB)));
    }
    let mut is_due = |node| announce(server, node, Some(MIB));
    assert_eq!([0, 1, 0, 1].map(&mut is_due), [true, true, false, false]);
}

#[test]
fn a_write_respects_a_capacity_that_a_restarted_member_has_not_replayed_yet() {
    let server = &mut Server::starting(Settings::default(), false);
    server.send(&[&format!("SET a {}", "v".repeat(2_000)), "SET b 1"]);
    announce(server, 2, Some(1_000));
    server.host.has_leader = true;
    server.pass(Duration::ZERO);
    assert!(server.output(0).starts_with("-OOM"));
    assert_eq!(server.output(1), "+OK\r\n");
}

#[test]
fn a_write_that_waits_for_the_capacities_never_runs_if_its_client_leaves_or_time_runs_out() {
    let server = &mut Server::starting(Settings::default(), false);
    server.host.is_leaderless = true;
    server.send(&["SET a 1"]);
    server.pass(20 * SECOND);
    server.send(&["SET b 1"]);
    server.service.ready(1, false, true);
    server.pass(10 * SECOND);
    assert!(server.output(0).starts_with("-TRYAGAIN") && !server.is_open(1));
    server.host.has_leader = true;
    server.host.is_leaderless = false;
    server.send(&["EXISTS a b"]);
    assert_eq!(server.output(2), ":0\r\n");
}

/// Members of older releases know no capacities, so they would diverge otherwise.
#[test]
fn an_entry_is_applied_by_its_own_limit_whatever_was_announced() {
    let server = &mut connected();
    announce(server, 2, Some(1));
    let member = &mut server.host.member;
    assert_eq!(member.run(&mut member.connect(), "SET a 1"), "+OK\r\n");
}

#[test]
fn recent_changes_stay_within_a_small_memory_limit() {
    let mut member = Member::new();
    let mut client = member.connect_limited(|limits| limits.memory = 28 * MIB);
    let publish = bulk(&["PUBLISH", "news", &"m".repeat(MIB as usize)]);
    let used = measure(|| (0..40).for_each(|_| drop(member.send(&mut client, &publish))));
    assert!(used.bytes_current < 19 * MIB as i64, "{used:?}");
}

#[test]
fn the_plan_is_the_one_in_the_manual() {
    let row = |total| {
        let plan = MemoryPlan::new(total * MIB);
        let [clients, request] = [plan.clients, plan.request].map(|bytes| bytes as u64 / MIB);
        (plan.capacity / MIB, clients, request, plan.connections)
    };
    assert_eq!(row(128), (24, 8, 1, 2_048));
    assert_eq!(row(256), (72, 16, 2, 4_096));
    assert_eq!(row(1_024), (360, 64, 4, 16_384));
    assert_eq!(row(32).0, 4, "a tiny member leaves some room for keys");
}

#[test]
fn a_store_exceeds_a_capacity_only_if_a_higher_limit_has_filled_it() {
    let server = &mut connected();
    announce(server, 2, Some(2_000));
    run(server, &format!("SET a {}", "v".repeat(1_829)));
    assert_eq!(run(server, "RAFT ONCE x EXPIRE a 90"), ":1\r\n");
    assert_eq!(run(server, "SET __raft_restore__ x"), "+OK\r\n");
    let store = server.host.member.replica.state();
    assert!(!store.exceeds(2_000) && store.exceeds(1_500));
}
