//! Hints that the leader has failed.

use std::time::Duration;

use raft_core::{Limits, NodeId};

use super::cluster::{Cluster, TICK, bootstrap};

const T: Duration = Duration::from_millis(500);

/// Three nodes with these leases, of which node 1 leads.
fn cluster(leases: [Option<Duration>; 3]) -> Cluster {
    let mut cluster = Cluster::empty(Limits::default());
    for (id, lease) in (1..).zip(leases) {
        cluster.options.lease = lease;
        cluster.start(id, vec![bootstrap(id, 3)]);
    }
    cluster.elect(1);
    cluster
}

fn without_leases() -> Cluster {
    cluster([Some(Duration::ZERO); 3])
}

fn term(cluster: &Cluster) -> u64 {
    let terms = cluster
        .hosts
        .values()
        .map(|host| host.node.state().current_term());
    terms.max().unwrap().0
}

/// Gives all nodes a hint about the latest leader, and returns that leader.
fn suspect_leader(cluster: &mut Cluster) -> u64 {
    let leaders = (1..=3).filter(|id| cluster.leads(*id));
    let leader = leaders.max_by_key(|id| cluster.hosts[id].node.state().current_term());
    let leader = leader.unwrap();
    for host in cluster.hosts.values_mut() {
        host.node.suspect(NodeId(leader));
    }
    leader
}

#[test]
fn true_hints_replace_one_leader_after_another_and_a_waiting_read_follows_at_once() {
    let mut cluster = without_leases();
    for _ in 0..6 {
        let before = term(&cluster);
        let dead = suspect_leader(&mut cluster);
        cluster.cut.insert(dead);
        let ticket = cluster.read((dead + 1) % 3 + 1);
        cluster.run(TICK);
        assert_eq!(term(&cluster), before + 1);
        assert!(cluster.outcomes[&ticket].is_ok());
        cluster.run(2 * T);
        cluster.cut_power(dead);
        cluster.cut.clear();
        cluster.run(T);
    }
}

#[test]
fn hints_never_shorten_a_lease() {
    let mut cluster = cluster([None, Some(Duration::ZERO), Some(Duration::ZERO)]);
    let before = term(&cluster);
    cluster.cut.insert(1);
    suspect_leader(&mut cluster);
    cluster.run_until(|cluster| term(cluster) > before);
    let now = cluster.now;
    assert_eq!(cluster.node(1).lease().valid_at(now), None);
}

#[test]
fn a_false_hint_of_one_follower_costs_no_election() {
    let mut cluster = without_leases();
    let before = term(&cluster);
    cluster.node(2).suspect(NodeId(1));
    cluster.run(4 * T);
    assert_eq!(term(&cluster), before);
}

#[test]
fn hints_that_keep_being_false_stop_deposing_leaders_until_they_have_ceased() {
    let mut cluster = without_leases();
    let before = term(&cluster);
    for _ in 0..50 {
        // Its connections are reset, and work again a moment later.
        let healthy = suspect_leader(&mut cluster);
        cluster.cut.insert(healthy);
        cluster.run(TICK);
        cluster.cut.clear();
        cluster.run(20 * T);
    }
    let elections = term(&cluster) - before;
    assert!((1..=3).contains(&elections), "{elections}");
    for _ in 0..6 {
        cluster.run(101 * T);
    }
    let before = term(&cluster);
    let dead = suspect_leader(&mut cluster);
    cluster.cut.insert(dead);
    cluster.run(TICK);
    assert_eq!(term(&cluster), before + 1);
}
