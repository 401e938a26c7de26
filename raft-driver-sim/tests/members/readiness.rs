//! Readiness under load: it depends on the age of a member's state, not on the number of entries in flight. And what a member
//! reports about voters that it cannot count on.

use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::Conditions;
use raft_driver_sim::cluster::{Crash, Setup, Write};
use raft_replica::member::Cause;

use super::helpers::{Nodes, T, VOTERS, bootstrap, leader, log_status, others, run_until};

const MILLISECOND: Duration = Duration::from_millis(1);

fn is_ready(cluster: &Nodes, node: NodeId) -> bool {
    log_status(cluster, node).is_ready(node)
}

/// A cluster in which all members are ready, and its leader.
fn ready_cluster(setup: &Setup) -> (Nodes, NodeId) {
    let mut cluster = bootstrap(setup);
    cluster.run_for(4 * T).unwrap();
    let (leader, _) = leader(&mut cluster);
    (cluster, leader)
}

/// Proposes one entry, and lets time pass.
fn load(cluster: &mut Nodes, leader: NodeId, pause: Duration) {
    cluster.propose(leader, &Write::pad(0)).unwrap();
    cluster.run_for(pause).unwrap();
    while cluster.next_answer(leader).is_some() {}
}

fn set_sync_time(cluster: &mut Nodes, node: NodeId, time: Duration) {
    cluster.set_sync_time(node, time..=time);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_member_with_hundreds_of_entries_in_flight_stays_ready_in_ci() {
    let (mut setup, fast) = (Setup::default(), MILLISECOND / 20);
    setup.jobs = fast..=fast;
    setup.network = Conditions::delay(fast..=fast);
    let (mut cluster, leader) = ready_cluster(&setup);
    let [follower, _] = others(leader);
    set_sync_time(&mut cluster, follower, 100 * MILLISECOND);
    let mut most = 0;
    for _ in 0..3_000 {
        load(&mut cluster, leader, MILLISECOND / 4);
        assert!(VOTERS.iter().all(|id| is_ready(&cluster, *id)));
        let at_leader = log_status(&cluster, leader);
        assert!(at_leader.is_ready(follower));
        most = most.max(at_leader.members[follower.0 as usize].lacks.unwrap());
    }
    assert!(most > 200, "{most}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_with_a_slow_disk_is_not_ready_until_it_has_caught_up_in_ci() {
    let (mut cluster, leader) = ready_cluster(&Setup::default());
    let [slow, fast] = others(leader);
    set_sync_time(&mut cluster, slow, 1_200 * MILLISECOND);
    for step in 0..1_500 {
        load(&mut cluster, leader, 4 * MILLISECOND);
        assert!(is_ready(&cluster, leader) && is_ready(&cluster, fast));
        if step >= 200 {
            assert!(!is_ready(&cluster, slow), "{step}");
            assert!(!log_status(&cluster, leader).is_ready(slow), "{step}");
        }
    }
    run_until(&mut cluster, |it| is_ready(it, slow));
    let applied = |id| log_status(&cluster, id).applied;
    assert!(applied(leader).0 - applied(slow).0 <= 100);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_cluster_whose_disks_are_all_slow_stays_ready_in_ci() {
    let (mut cluster, leader) = ready_cluster(&Setup::default());
    cluster.run_for(10 * T).unwrap();
    // With unequal times, the syncs drift apart.
    let [first, second] = others(leader);
    for (node, time) in [(leader, 1_900), (first, 2_000), (second, 2_400)] {
        set_sync_time(&mut cluster, node, time * MILLISECOND);
    }
    let before = log_status(&cluster, leader).commit;
    for step in 0..3_000 {
        load(&mut cluster, leader, 10 * MILLISECOND);
        assert!(VOTERS.iter().all(|id| is_ready(&cluster, *id)), "{step}");
    }
    assert!(log_status(&cluster, leader).commit.0 > before.0 + 5);
}

#[test]
fn a_new_leader_does_not_know_the_lag_of_its_dead_predecessor() {
    let (mut cluster, former) = ready_cluster(&Setup::default());
    cluster.crash(former, Crash::Kill);
    let successor = cluster.elect(10 * T).unwrap();
    cluster.run_for(T).unwrap();
    let members = log_status(&cluster, successor).members;
    let former = members.iter().find(|it| it.id == former).unwrap();
    assert_eq!((former.lacks, former.caught_up), (None, Some(false)));
}

#[test]
fn a_follower_reports_a_voter_that_only_the_leader_hears() {
    let mut setup = Setup::default();
    setup.heals = true;
    let mut cluster = bootstrap(&setup);
    let (leader, _) = leader(&mut cluster);
    let [deaf, other] = others(leader);
    let unreachable = |it: &Nodes, id| log_status(it, id).unreachable;
    let is_reported = |it: &mut Nodes| {
        [leader, deaf]
            .iter()
            .any(|id| !unreachable(it, *id).is_empty())
    };

    // A voter that is down is not heard by the leader either.
    cluster.crash(other, Crash::Kill);
    assert!(!cluster.run_until(40 * T, is_reported).unwrap());
    cluster.start(other);
    assert!(!cluster.run_until(40 * T, is_reported).unwrap());

    cluster.set_cut(other, deaf, true);
    cluster.run_for(20 * T).unwrap();
    let reports = [leader, deaf, other].map(|id| unreachable(&cluster, id));
    assert_eq!(reports, [vec![], vec![other], vec![]]);
    cluster.set_cut(other, deaf, false);
    cluster.run_for(6 * T).unwrap();
    assert!(!is_reported(&mut cluster));
}

#[test]
fn a_survivor_counts_no_empty_disk_and_reports_a_lost_majority() {
    let mut setup = Setup::default();
    setup.heals = true;
    let mut cluster = bootstrap(&setup);
    let [first, second, survivor] = VOTERS;
    let status = |it: &Nodes| log_status(it, survivor);
    cluster.run_for(4 * T).unwrap();
    cluster.crash(second, Crash::Kill);
    cluster.wipe(first);
    cluster.start(first);
    cluster.run_for(20 * T).unwrap();
    let log = status(&cluster);
    assert_eq!(
        (log.excluded, log.cannot_commit),
        (vec![first], Some(Cause::NoLeader))
    );

    cluster.wipe(second);
    cluster.start(second);
    cluster.run_for(20 * T).unwrap();
    let log = status(&cluster);
    assert_eq!(log.excluded, [first, second]);
    assert_eq!(log.cannot_commit, Some(Cause::MajorityLost));
}

#[test]
fn reads_are_returned_once_and_in_order() {
    let mut cluster = bootstrap(&Setup::default());
    let node = others(leader(&mut cluster).0)[0];
    let now = cluster.local_time(node);
    let member = cluster.member_mut(node).unwrap();
    let tokens = [(); 2].map(|()| member.begin_read(now));
    assert!(member.next_read().is_none());
    cluster.run_for(T).unwrap();
    let member = cluster.member_mut(node).unwrap();
    let mut next = || (member.next_read()).map(|(token, state)| (token, state.unwrap().count()));
    assert_eq!(
        [next(), next(), next()],
        [Some((tokens[0], 1)), Some((tokens[1], 1)), None]
    );
}
