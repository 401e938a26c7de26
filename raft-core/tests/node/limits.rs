//! What a node holds and sends under load: commands, entries and chunks in flight, and input that
//! never pauses.

use std::time::Duration;

use raft_core::{Failure, Limits, Message, Next, Node, NodeId};

use super::cluster::{Cluster, TICK};
use super::link::Link;

/// The default limits, a thousand times smaller.
const SMALL: Limits = Limits {
    packet_bytes: 1_000,
    snapshot_bytes: 16_000,
    request_timeout: Duration::from_secs(10),
    lease_reads: false,
};

#[test]
fn a_leader_refuses_commands_above_its_limit_in_bytes() {
    for leader in [1, 2] {
        let mut cluster = Cluster::new(3, SMALL);
        if leader == 2 {
            cluster.node(1).transfer(Some(NodeId(2)), true).unwrap();
            cluster.run_until(|cluster| cluster.leads(2));
        }
        cluster.cut.insert(leader);
        for _ in 0..100 {
            cluster.propose(leader, &"x".repeat(996));
            cluster.settle();
        }
        assert_eq!(cluster.outcomes.len(), 100 - 16);
        assert!(
            cluster
                .outcomes
                .values()
                .all(|outcome| *outcome == Err(Failure::Unavailable))
        );
        cluster.cut.clear();
        cluster.run_until(|cluster| cluster.outcomes.len() == 100);
        cluster.write(leader, "more");
    }
}

#[test]
fn a_burst_between_two_outputs_has_the_same_limit() {
    let mut cluster = Cluster::new(3, SMALL);
    (0..100).for_each(|_| _ = cluster.propose(1, &"x".repeat(996)));
    cluster.run_until(|cluster| cluster.outcomes.len() == 100);
    assert_eq!(cluster.host(1).state.lines().count(), 16);
}

#[test]
fn a_leader_whose_disk_hangs_refuses_requests() {
    for voters in [1, 3] {
        let mut cluster = Cluster::new(voters, Limits::default());
        cluster.host(1).holds_syncs = true;
        cluster.propose(1, "a");
        cluster.run(Duration::from_secs(2));
        let refused = [
            cluster.propose(1, "b"),
            cluster.request(1, |node, ticket| {
                node.add_learner(NodeId(9), "host-9", ticket)
            }),
        ];
        cluster.settle();
        for ticket in refused {
            assert_eq!(cluster.outcomes[&ticket], Err(Failure::Unavailable));
        }
    }
}

#[test]
fn a_single_voter_limits_the_commands_that_wait_for_its_sync() {
    let mut cluster = Cluster::new(1, Limits::default());
    cluster.options.uncommitted = 10;
    cluster.cut_power(1);
    cluster.elect(1);
    cluster.host(1).holds_syncs = true;
    for _ in 0..20 {
        cluster.propose(1, "a");
        cluster.settle();
    }
    assert_eq!(cluster.outcomes.len(), 10);
}

#[test]
fn a_node_gives_back_the_memory_of_a_burst() {
    let mut cluster = Cluster::new(1, Limits::default());
    let mut now = cluster.now;
    let node = cluster.node(1);
    let held = allocation_counter::measure(|| {
        for ticket in 0..5_000 {
            node.propose(b"command", ticket);
            node.read(ticket);
        }
        for _ in 0..3 {
            loop {
                match node.next(|| now) {
                    Next::Sync => node.synced(),
                    Next::Wait(time) => break now += time,
                    _ => {}
                }
            }
            node.trim_log(0);
        }
    });
    assert!(
        held.bytes_max > 200_000 && held.bytes_current < 10_000,
        "{held:?}"
    );
}

/// Node 3 lags by 100 packets.
fn lagging(limits: Limits) -> Cluster {
    let mut cluster = Cluster::new(3, limits);
    cluster.node(1).trim_log(usize::MAX);
    cluster.cut.insert(3);
    (0..400).for_each(|_| cluster.write(1, &"x".repeat(limits.packet_bytes / 4 - 4)));
    cluster.cut.clear();
    cluster
}

#[test]
fn a_backlog_passes_a_queue_of_four_packets_about_once() {
    let mut cluster = lagging(SMALL);
    let mut link = Link {
        queue: Some((Duration::from_micros(10), 4)),
        ..Link::default()
    };
    link.catch_up(&mut cluster);
    // The encoding and the probes add a tenth, because the packets are small.
    assert!(link.bulk_bytes < 115_000, "{}", link.bulk_bytes);
    assert_eq!(cluster.host(3).loads, 1);
}

#[test]
fn a_follower_catches_up_although_entries_in_flight_are_lost() {
    for period in [3, 7, 20] {
        let mut cluster = lagging(SMALL);
        let mut link = Link {
            loses_one_in: Some(period),
            ..Link::default()
        };
        link.catch_up(&mut cluster);
        assert!(link.bulk_bytes < 500_000, "{period}: {}", link.bulk_bytes);
    }
}

/// Node 3 needs a snapshot of this size, which travels in packets of 1,200 bytes.
fn needing_a_snapshot(bytes: usize) -> Cluster {
    let limits = Limits {
        packet_bytes: 1_200,
        ..Limits::default()
    };
    let mut cluster = Cluster::new(3, limits);
    cluster.cut.insert(3);
    (0..2).for_each(|_| cluster.write(1, "a"));
    // No two chunks are equal.
    cluster.host(1).state = (0..bytes / 8)
        .map(|number| format!("{number:7} "))
        .collect();
    cluster.node(1).trim_log(0);
    cluster.cut.clear();
    cluster
}

#[test]
fn chunks_fill_a_link_with_a_round_trip_of_50_ms() {
    const BYTES: usize = 16_000_000;
    for (loses_one_in, least_rate) in [(None, 10e6), (Some(100), 3e6)] {
        let mut link = Link {
            delay: Duration::from_millis(25),
            loses_one_in,
            ..Link::default()
        };
        let rate = BYTES as f64 / link.catch_up(&mut needing_a_snapshot(BYTES)).as_secs_f64();
        println!("{loses_one_in:?}: {rate:.0} B/s, {} bytes", link.bulk_bytes);
        assert!(rate > least_rate && link.bulk_bytes < BYTES * 11 / 10);
    }
}

#[test]
fn chunks_pass_a_queue_of_four_packets_about_once() {
    let mut link = Link {
        queue: Some((Duration::from_micros(2), 4)),
        ..Link::default()
    };
    link.catch_up(&mut needing_a_snapshot(1_000_000));
    assert!(link.bulk_bytes < 1_500_000, "{}", link.bulk_bytes);
}

/// Passes in an input before every call of `next`, for two election timeouts. Returns the syncs and
/// the heartbeats.
fn under_steady_input(
    cluster: &mut Cluster,
    id: u64,
    mut input: impl FnMut(&mut Node<u32>),
) -> (usize, usize) {
    let mut syncs = 0;
    let mut heartbeats = 0;
    let mut now = cluster.now;
    let node = cluster.node(id);
    for _ in 0..40_000 {
        now += Duration::from_micros(25);
        input(node);
        match node.next(|| now) {
            Next::Sync => {
                syncs += 1;
                node.synced();
            }
            Next::Send { packet, .. } => {
                heartbeats += usize::from(matches!(packet.message(), Some(Message::Heartbeat(_))))
            }
            _ => {}
        }
    }
    (syncs, heartbeats)
}

#[test]
fn steady_input_starves_neither_syncs_nor_heartbeats() {
    let limits = Limits {
        packet_bytes: 100,
        ..Limits::default()
    };
    // The commands share batches, fill one each, and are too large.
    for length in [1, 100, 101] {
        let mut cluster = Cluster::new(3, limits);
        cluster.propose(1, "first");
        let (syncs, heartbeats) =
            under_steady_input(&mut cluster, 1, |node| node.propose(&[0; 101][..length], 0));
        assert!(
            syncs > 0 && heartbeats >= 30,
            "{length}: {syncs} and {heartbeats}"
        );
    }

    let mut cluster = Cluster::new(3, limits);
    cluster.run(10 * TICK);
    let stale = cluster
        .sent
        .iter()
        .find(|sent| sent.from == 2)
        .unwrap()
        .packet
        .clone();
    cluster.propose(1, "first");
    let (syncs, heartbeats) = under_steady_input(&mut cluster, 1, |node| {
        node.receive(NodeId(2), stale.clone())
    });
    assert!(syncs > 0 && heartbeats >= 30, "{syncs} and {heartbeats}");
}
