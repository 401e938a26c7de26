//! Linearizable reads.

use std::time::Duration;

use raft_core::{Failure, Limits, NodeId, Record};

use super::cluster::{Cluster, TICK};

/// How many times a packet crosses the network before a read is answered, while the clock stands
/// still.
fn hops(cluster: &mut Cluster, id: u64) -> usize {
    let ticket = cluster.read(id);
    let mut hops = 0;
    cluster.poll_all();
    while !cluster.outcomes.contains_key(&ticket) {
        assert!(cluster.hop());
        cluster.poll_all();
        hops += 1;
    }
    hops
}

#[test]
fn a_read_takes_one_round_trip_on_the_leader_and_writes_nothing() {
    for (lease_reads, expected) in [(false, [2, 4]), (true, [0, 2])] {
        let mut cluster = Cluster::new(
            3,
            Limits {
                lease_reads,
                ..Limits::default()
            },
        );
        let records = cluster.host(1).records.len();
        assert_eq!([1, 2].map(|id| hops(&mut cluster, id)), expected);
        assert_eq!(cluster.host(1).records.len(), records);
    }
    assert_eq!(hops(&mut Cluster::new(1, Limits::default()), 1), 0);
}

#[test]
fn a_read_does_not_wait_for_an_earlier_one_whose_packets_were_lost() {
    let mut cluster = Cluster::new(3, Limits::default());
    let earlier = cluster.read(1);
    cluster.poll(1);
    cluster.in_flight.clear();
    assert_eq!(hops(&mut cluster, 1), 2);
    assert!(cluster.outcomes[&earlier].is_ok());
}

#[test]
fn a_learner_that_lags_waits_for_the_latest_write() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.start(4, vec![Record::joining(NodeId(4))]);
    let added = cluster.request(1, |node, ticket| {
        node.add_learner(NodeId(4), "host-4", ticket)
    });
    cluster.outcome(added).unwrap();
    cluster.run(Duration::from_millis(200));
    cluster.cut.insert(4);
    cluster.write(1, "a");
    cluster.cut.clear();
    let read = cluster.read(4);
    assert_eq!(cluster.outcome(read), Ok("a\n".into()));
}

/// Node 1 is not polled while the others elect a leader, and then finds that its clock has stood
/// still.
#[test]
fn a_replaced_leader_with_a_stopped_clock_serves_no_stale_read() {
    let mut cluster = Cluster::new(3, Limits::default());
    let stopped_at = cluster.now;
    let frozen = cluster.hosts.remove(&1).unwrap();
    cluster.elect(2);
    cluster.write(2, "a");
    cluster.hosts.insert(1, frozen);
    let later = std::mem::replace(&mut cluster.now, stopped_at);
    assert!(cluster.node(1).lease().valid_at(stopped_at).is_some());
    let read = cluster.read(1);
    cluster.settle();
    assert!(!cluster.outcomes.contains_key(&read));
    cluster.now = later;
    assert_eq!(cluster.outcome(read), Ok("a\n".into()));
}

#[test]
fn a_new_leader_serves_reads_only_after_its_first_commit() {
    let mut cluster = Cluster::new(3, Limits::default());
    // Node 1 acknowledges a write, and fails before the others learn of the commit.
    let write = cluster.propose(1, "a");
    cluster.hop();
    cluster.hop();
    cluster.poll(1);
    assert!(cluster.outcomes[&write].is_ok());
    cluster.cut.insert(1);
    cluster.node(3).pause();
    while !cluster.leads(2) {
        cluster.now += TICK;
        cluster.hop();
    }
    let read = cluster.read(2);
    for _ in 0..10 {
        cluster.poll_all();
        cluster.in_flight.retain(|sent| !sent.packet.is_bulk());
        std::mem::take(&mut cluster.in_flight)
            .iter()
            .for_each(|sent| cluster.deliver(sent));
    }
    assert_eq!(cluster.outcome(read), Ok("a\n".into()));
}

#[test]
fn a_delayed_response_confirms_no_later_read() {
    for restarts in [false, true] {
        let mut cluster = Cluster::new(3, Limits::default());
        hops(&mut cluster, 2);
        let response = cluster.sent.last().unwrap().clone();
        assert_eq!((response.from, response.to), (1, 2));
        cluster.cut.insert(2);
        cluster.write(1, "a");
        if restarts {
            // The restored state has the entry that the delayed response names.
            cluster.compact(2);
            cluster.cut_power(2);
        }
        let read = cluster.read(2);
        cluster.settle();
        cluster.cut.clear();
        cluster.deliver(&response);
        assert_eq!(cluster.outcome(read), Ok("a\n".into()));
    }
}

#[test]
fn a_response_for_another_node_confirms_no_read() {
    let mut cluster = Cluster::new(3, Limits::default());
    hops(&mut cluster, 2);
    let mut response = cluster.sent.last().unwrap().clone();
    response.to = 3;
    cluster.cut.insert(3);
    cluster.write(1, "a");
    let read = cluster.read(3);
    cluster.settle();
    cluster.cut.clear();
    cluster.deliver(&response);
    assert_eq!(cluster.outcome(read), Ok("a\n".into()));
}

#[test]
fn reads_without_a_majority_are_bounded_and_fail() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.cut.insert(1);
    let tickets: Vec<u32> = (0..=65_536).map(|_| cluster.read(1)).collect();
    cluster.settle();
    assert!(cluster.outcomes.keys().eq(tickets.last()));
    assert_eq!(cluster.outcome(tickets[0]), Err(Failure::Unavailable));
    assert_eq!(cluster.outcomes.len(), tickets.len());
}
