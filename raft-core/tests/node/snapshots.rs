//! Compaction, and catching up by a snapshot.

use std::time::Duration;

use raft_core::message::AppendResult;
use raft_core::node::NodeReport;
use raft_core::{Limits, Message, NodeId};

use super::cluster::{Cluster, Sent, TICK};

/// Node 3 has missed ten entries, which the others have compacted.
fn lagging(packet_bytes: usize) -> Cluster {
    let mut cluster = Cluster::new(
        3,
        Limits {
            packet_bytes,
            ..Limits::default()
        },
    );
    cluster.cut.insert(3);
    (0..10).for_each(|number| cluster.write(1, &format!("command {number}")));
    cluster.compact(1);
    cluster.compact(2);
    cluster.cut.clear();
    cluster.sent.clear();
    cluster
}

/// The empty chunks beyond the end of the state do not count.
fn is_chunk(sent: &Sent) -> bool {
    let has_content = String::from_utf8_lossy(&sent.packet.encode()).contains("command");
    sent.packet.is_bulk() && sent.packet.message().is_none() && has_content
}

fn has_caught_up(cluster: &Cluster) -> bool {
    cluster.hosts[&3].state == cluster.hosts[&2].state
}

#[test]
fn a_lost_chunk_is_sent_again_and_a_repeated_one_is_ignored() {
    let mut cluster = lagging(10);
    let mut chunks = 0;
    while !has_caught_up(&cluster) {
        cluster.now += TICK;
        cluster.poll_all();
        for sent in std::mem::take(&mut cluster.in_flight) {
            chunks += usize::from(is_chunk(&sent));
            if !is_chunk(&sent) || chunks != 4 {
                cluster.deliver(&sent);
                cluster.deliver(&sent);
            }
        }
    }
    // The state has ten chunks, and each request arrives twice.
    assert!((19..=22).contains(&chunks), "{chunks}");
    cluster.cut_power(3);
    cluster.poll(3);
    assert!(has_caught_up(&cluster));
}

#[test]
fn a_slow_link_carries_few_chunks_twice() {
    let mut cluster = lagging(10);
    let mut link = Vec::<(Duration, Sent)>::new();
    while !has_caught_up(&cluster) {
        cluster.now += TICK;
        cluster.poll_all();
        for sent in std::mem::take(&mut cluster.in_flight) {
            if sent.packet.is_bulk() && sent.packet.message().is_none() {
                let free = link.last().map_or(cluster.now, |arrival| arrival.0);
                let seconds = if is_chunk(&sent) { 2 } else { 0 };
                link.push((free + Duration::from_secs(seconds), sent));
            } else {
                cluster.deliver(&sent);
            }
        }
        if link.first().is_some_and(|arrival| arrival.0 <= cluster.now) {
            cluster.deliver(&link.remove(0).1);
        }
    }
    let chunks = cluster.sent.iter().filter(|sent| is_chunk(sent)).count();
    assert!(chunks <= 20, "{chunks}");
}

#[test]
fn a_transfer_starts_over_after_a_leader_change_or_a_restart() {
    for restarts in [false, true] {
        let mut cluster = lagging(10);
        while cluster.sent.iter().filter(|sent| is_chunk(sent)).count() < 3 {
            cluster.now += TICK;
            cluster.hop();
        }
        cluster.cut.insert(3);
        cluster.write(1, "more");
        if restarts {
            cluster.compact(1);
            cluster.cut_power(1);
            cluster.elect(1);
        } else {
            cluster.node(1).transfer(Some(NodeId(2)), true).unwrap();
            cluster.run_until(|cluster| cluster.leads(2));
        }
        cluster.cut.clear();
        cluster.run_until(has_caught_up);
    }
}

#[test]
fn a_transfer_starts_over_when_the_leader_compacts_past_its_snapshot() {
    let mut cluster = lagging(10);
    let run_until_chunks = |cluster: &mut Cluster, count| {
        while cluster.sent.iter().filter(|sent| is_chunk(sent)).count() < count {
            cluster.now += TICK;
            cluster.hop();
            cluster.poll_all();
        }
    };
    run_until_chunks(&mut cluster, 3);
    cluster.cut.insert(3);
    cluster.write(1, "more");
    cluster.node(1).trim_log(0);
    cluster.cut.clear();
    // The first chunk of the new snapshot is lost, so the follower asks for the old one again.
    run_until_chunks(&mut cluster, 4);
    cluster.in_flight.clear();
    cluster.run_until(has_caught_up);
}

#[test]
fn a_snapshot_is_not_acknowledged_before_it_is_durable() {
    let mut cluster = lagging(1_000);
    cluster.host(3).holds_syncs = true;
    let has_acknowledged = |cluster: &Cluster| {
        let mut messages = cluster
            .sent
            .iter()
            .filter(|sent| sent.from == 3)
            .filter_map(|sent| sent.packet.message());
        messages.any(|message| matches!(message, Message::AppendEntriesResponse(message) if matches!(message.result, AppendResult::Matched { .. })))
    };
    cluster.run_until(has_caught_up);
    cluster.run(20 * TICK);
    assert!(!has_acknowledged(&cluster));
    cluster.host(3).holds_syncs = false;
    cluster.run_until(has_acknowledged);
}

#[test]
fn a_capture_that_a_received_snapshot_overtakes_is_discarded() {
    let mut cluster = lagging(1_000);
    cluster.host(3).holds_captures = true;
    cluster.node(3).compact();
    cluster.run_until(has_caught_up);
    cluster.host(3).holds_captures = false;
    cluster.poll(3);
    assert!(
        cluster
            .host(3)
            .reports
            .contains(&NodeReport::SnapshotDiscarded)
    );
    cluster.cut_power(3);
    cluster.poll(3);
    assert!(has_caught_up(&cluster));
}

#[test]
fn a_late_capture_keeps_the_entries_that_followed_it() {
    let mut cluster = Cluster::new(1, Limits::default());
    cluster.write(1, "a");
    cluster.host(1).holds_captures = true;
    cluster.node(1).compact();
    cluster.poll(1);
    cluster.write(1, "b");
    cluster.host(1).holds_captures = false;
    cluster.poll(1);
    let [record] = &cluster.host(1).records[..] else {
        panic!("one record replaces all")
    };
    assert_eq!(record.state(), Some(&b"a\n"[..]));
    cluster.cut_power(1);
    cluster.run_until(|cluster| cluster.hosts[&1].state == "a\nb\n");
}

#[test]
fn a_snapshot_for_a_follower_leaves_the_stored_log_alone() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.write(1, "a");
    let first = cluster.host(1).records[0].clone();
    let ticket = cluster.join(1, 4);
    cluster.outcome(ticket).unwrap();
    assert_eq!(cluster.host(4).state, "a\n");
    assert_eq!(cluster.host(1).records[0], first);
}

#[test]
fn a_large_state_is_rewritten_less_often() {
    let mut cluster = Cluster::new(
        1,
        Limits {
            snapshot_bytes: 1,
            ..Limits::default()
        },
    );
    cluster.write(1, &"x".repeat(10_000));
    let first = cluster.host(1).records[0].clone();
    (0..20).for_each(|_| cluster.write(1, "a"));
    assert_eq!(cluster.host(1).records[0], first);
    cluster.write(1, &"x".repeat(10_000));
    assert_ne!(cluster.host(1).records[0], first);
}

#[test]
fn a_state_that_may_name_a_deleted_file_is_not_sent_again() {
    let mut cluster = lagging(1_000);
    while !cluster.in_flight.iter().any(is_chunk) {
        cluster.now += TICK;
        cluster.hop();
        cluster.poll_all();
    }
    cluster.in_flight.clear();
    cluster.write(1, "more");
    cluster.node(1).compact();
    cluster.sent.clear();
    cluster.run_until(has_caught_up);
    let states: Vec<_> = cluster
        .sent
        .iter()
        .filter_map(|sent| sent.packet.state())
        .collect();
    assert_eq!(states, [cluster.hosts[&1].records[0].state().unwrap()]);
}

#[test]
fn a_slow_transfer_survives_several_compactions() {
    let mut cluster = lagging(10);
    let mut chunks = 0;
    while !has_caught_up(&cluster) {
        cluster.now += TICK;
        cluster.hop();
        let sent = cluster.sent.iter().filter(|sent| is_chunk(sent)).count();
        if std::mem::replace(&mut chunks, sent) < sent && sent % 3 == 0 {
            cluster.propose(1, "more");
            cluster.compact(1);
        }
        assert!(chunks <= 10, "the transfer has started over");
    }
}

#[test]
fn a_request_for_a_compaction_during_a_capture_causes_another_one() {
    let mut cluster = Cluster::new(1, Limits::default());
    cluster.host(1).holds_captures = true;
    cluster.node(1).compact();
    cluster.poll(1);
    cluster.write(1, "a");
    cluster.node(1).compact();
    cluster.host(1).holds_captures = false;
    cluster.poll(1);
    assert_eq!(cluster.host(1).records[0].state(), Some(&b"a\n"[..]));
}

/// The leader takes a snapshot after every few commands, and so withdraws the offer long before the
/// copy is complete.
#[test]
fn a_file_that_is_copied_during_several_compactions_is_enough() {
    let limits = Limits {
        snapshot_bytes: 1_000,
        ..Limits::default()
    };
    let mut cluster = Cluster::new(3, limits);
    cluster.join(1, 4);
    let has_state = |sent: &Sent| sent.packet.state().is_some();
    let mut copied = None;
    for _ in 0..50 {
        cluster.now += 5 * TICK;
        cluster.propose(1, "a");
        while cluster.hop() {
            cluster.poll_all();
            let states: Vec<_> = cluster
                .in_flight
                .extract_if(.., |sent| has_state(sent))
                .collect();
            copied = copied.or(states.into_iter().next());
        }
    }
    assert!(cluster.host(1).records[0].state().unwrap().len() > 80);
    cluster.deliver(&copied.unwrap());
    cluster.run_until(|cluster| cluster.hosts[&4].state == cluster.hosts[&1].state);
    assert_eq!(cluster.host(4).loads, 1);
}

#[test]
fn a_large_file_is_written_less_often() {
    let limits = Limits {
        snapshot_bytes: 1,
        ..Limits::default()
    };
    let mut cluster = Cluster::new(1, limits);
    cluster.host(1).holds_captures = true;
    cluster.write(1, "a");
    let (point, _) = cluster.host(1).capture.take().unwrap();
    cluster
        .node(1)
        .snapshot(point.with_file_bytes(10_000), b"name".into());
    (0..20).for_each(|_| cluster.write(1, "a"));
    assert!(cluster.host(1).capture.is_none());
    cluster.write(1, &"x".repeat(10_000));
    assert!(cluster.host(1).capture.is_some());
}
