//! Syncs that run in the background, and take longer than an election timeout.

use std::time::Duration;

use raft_core::Limits;

use super::cluster::{Cluster, TICK};

const T: Duration = Duration::from_millis(500);

/// Proposes a command every T to whichever node leads. Returns how many of the last 40 were
/// acknowledged.
fn commits(cluster: &mut Cluster) -> usize {
    let mut tickets = Vec::new();
    for _ in 0..100 {
        tickets.push(cluster.leader().map(|leader| cluster.propose(leader, "a")));
        cluster.run(T);
    }
    cluster.run(20 * T);
    let is_done = |ticket: &&u32| cluster.outcomes[*ticket].is_ok();
    tickets[60..].iter().flatten().filter(is_done).count()
}

#[test]
fn syncs_of_up_to_four_election_timeouts_commit() {
    // The voters, those that are slow, and the one that is down.
    let cases: [(u64, &[u64], Option<u64>); 6] = [
        (1, &[1], None),
        (3, &[1, 2, 3], None),
        (3, &[1, 2, 3], Some(1)),
        (3, &[2], Some(3)),
        (3, &[2], Some(1)),
        (5, &[1, 2, 3, 4, 5], Some(1)),
    ];
    for (voters, slow, down) in cases {
        for sync_time in [T * 9 / 5, T * 11 / 5, T * 4] {
            let mut cluster = Cluster::new(voters, Limits::default());
            slow.iter()
                .for_each(|id| cluster.host(*id).sync_time = sync_time);
            cluster.hosts.retain(|id, _| Some(*id) != down);
            assert_eq!(
                commits(&mut cluster),
                40,
                "{slow:?} of {voters} take {sync_time:?}, and {down:?} is down"
            );
        }
    }
}

/// How long the others take to replace leader 1 after its disk hangs.
fn replacement_time(cluster: &mut Cluster) -> Duration {
    let start = cluster.now;
    cluster.host(1).holds_syncs = true;
    cluster.propose(1, "a");
    cluster.run_until(|cluster| cluster.leader().is_some_and(|leader| leader != 1));
    cluster.now - start
}

#[test]
fn a_leader_whose_disk_hangs_is_replaced_as_soon_as_without_the_allowance() {
    assert!(replacement_time(&mut Cluster::new(3, Limits::default())) < 4 * T);
}

#[test]
fn the_allowance_for_one_slow_sync_ends() {
    for (timeouts, most) in [(1, 12), (601, 4)] {
        let mut cluster = Cluster::new(3, Limits::default());
        cluster.host(1).sync_time = 2 * T + 20 * TICK;
        cluster.write(1, "a");
        cluster.host(1).sync_time = Duration::ZERO;
        (0..timeouts).for_each(|_| cluster.run(T));
        assert_eq!(
            replacement_time(&mut cluster).as_millis() / T.as_millis() + 1,
            most
        );
    }
}

#[test]
fn a_candidate_that_is_refused_tries_again_after_the_usual_timeout() {
    let mut cluster = Cluster::new(3, Limits::default());
    cluster.hosts.remove(&1);
    // Both followers win their pre-vote, because their requests for votes are lost at first.
    let is_split = |cluster: &Cluster| {
        cluster
            .hosts
            .values()
            .all(|host| host.node.state().current_term().0 == 2)
    };
    while !is_split(&cluster) {
        cluster.now += TICK;
        cluster.poll_all();
        for sent in std::mem::take(&mut cluster.in_flight) {
            let is_early = matches!(
                sent.packet.message(),
                Some(raft_core::Message::RequestVote(_))
            );
            if !is_early {
                cluster.deliver(&sent);
            }
        }
    }
    let start = cluster.now;
    cluster.run_until(|cluster| cluster.leader().is_some());
    assert!(cluster.now - start < 3 * T);
}
