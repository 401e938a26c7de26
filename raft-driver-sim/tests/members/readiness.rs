//! Readiness under load: it depends on the age of a member's state, not on the number of entries in
//! flight. And what a member reports about voters that it cannot count on.

use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::Conditions;
use raft_driver_sim::cluster::{Crash, Setup, Write};
use raft_replica::member::{Cause, Condition, Lane};

use super::helpers::{
    Nodes, T, VOTERS, bootstrap, bootstrap_with, lead, leader, log_status, others, run_until, stats,
};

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
    let mut setup = Setup::default();
    let fast = MILLISECOND / 20;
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
fn a_follower_with_a_slow_disk_is_not_ready_until_it_has_caught_up() {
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
    run_until(&mut cluster, |cluster| is_ready(cluster, slow));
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
    let former = members.iter().find(|status| status.id == former).unwrap();
    assert_eq!((former.lacks, former.caught_up), (None, Some(false)));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_reports_a_voter_that_only_the_leader_hears_in_ci() {
    let mut setup = Setup::default();
    setup.heals = true;
    let mut cluster = bootstrap(&setup);
    let (leader, _) = leader(&mut cluster);
    let [deaf, other] = others(leader);
    let unreachable = |cluster: &Nodes, id| log_status(cluster, id).unreachable;
    let is_reported = |cluster: &mut Nodes| {
        [leader, deaf]
            .iter()
            .any(|id| !unreachable(cluster, *id).is_empty())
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
#[ignore = "slow: .ci/run runs it"]
fn a_survivor_counts_no_empty_disk_and_reports_a_lost_majority_in_ci() {
    let mut setup = Setup::default();
    setup.heals = true;
    let mut cluster = bootstrap(&setup);
    let [first, second, survivor] = VOTERS;
    let status = |cluster: &Nodes| log_status(cluster, survivor);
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
    let mut next = || {
        member
            .next_read()
            .map(|(token, state)| (token, state.unwrap().count()))
    };
    assert_eq!(
        [next(), next(), next()],
        [Some((tokens[0], 1)), Some((tokens[1], 1)), None]
    );
}

/// Each command of an import takes 50 ms to apply.
const IMPORT_BYTES: usize = 1_000;

fn slow_down(cluster: &mut Nodes, nodes: &[NodeId]) {
    for node in nodes {
        cluster.set_apply_time(*node, 50 * MILLISECOND / IMPORT_BYTES as u32);
    }
}

/// Keeps 100 commands in flight on this node. Returns the members that were ready at each step of
/// 100 ms.
fn import(cluster: &mut Nodes, node: NodeId, pending: &mut u32, steps: u32) -> Vec<Vec<NodeId>> {
    let step = |_| {
        for _ in std::mem::replace(pending, 100)..100 {
            cluster.propose(node, &Write::pad(IMPORT_BYTES)).unwrap();
        }
        cluster.run_for(100 * MILLISECOND).unwrap();
        while let Some((_, result)) = cluster.next_answer(node) {
            *pending -= result.map(|_| 1).unwrap();
        }
        Vec::from_iter(VOTERS.into_iter().filter(|id| is_ready(cluster, *id)))
    };
    (0..steps).map(step).collect()
}

#[test]
fn a_leader_stays_ready_while_no_voter_keeps_up_and_so_does_its_successor() {
    let (mut cluster, former) = ready_cluster(&Setup::default());
    let [successor, importer] = others(former);
    let pending = &mut 0;
    slow_down(&mut cluster, &VOTERS);
    for leader in [former, successor] {
        let ready = import(&mut cluster, importer, pending, 120);
        assert!(
            ready[10..].iter().all(|nodes| !nodes.is_empty()),
            "{ready:?}"
        );
        assert!(ready.contains(&vec![leader]), "{ready:?}");
        while log_status(&cluster, leader).overloaded_leader.is_none() {
            import(&mut cluster, importer, pending, 1);
        }
        let members = log_status(&cluster, leader).members;
        assert!(members.iter().all(|status| status.caught_up == Some(false)));
        for node in VOTERS {
            assert_eq!(stats(&cluster, node).conditions, [].into());
        }
        lead(&mut cluster, successor);
    }
}

#[test]
fn a_leader_stays_ready_inside_a_long_job_until_its_state_machine_hangs() {
    let (mut cluster, former) = ready_cluster(&Setup::default());
    let [successor, importer] = others(former);
    for node in VOTERS {
        cluster.set_apply_time(node, MILLISECOND);
    }
    // Each of these takes a second.
    for _ in 0..800 {
        let write = Write::pad(IMPORT_BYTES);
        cluster.propose(importer, &write).unwrap();
    }
    cluster.run_for(8_000 * MILLISECOND).unwrap();
    for leader in [former, successor] {
        lead(&mut cluster, leader);
        cluster.run_for(T).unwrap();
        let applied = log_status(&cluster, leader).applied;
        for _ in 0..40 {
            cluster.run_for(200 * MILLISECOND).unwrap();
            assert!(is_ready(&cluster, leader));
            assert_eq!(stats(&cluster, leader).conditions, [].into());
        }
        assert_eq!(log_status(&cluster, leader).applied, applied);
    }
    cluster.set_stalled(successor, Lane::Apply, true);
    cluster.run_for(6_100 * MILLISECOND).unwrap();
    assert!(!is_ready(&cluster, successor));
}

#[test]
fn a_backlog_that_holds_back_requests_is_not_blamed_on_the_connection() {
    let mut cluster = bootstrap_with(|settings| {
        settings.limits.backlog = 10_000;
        settings.limits.uncommitted = 40_000;
    });
    let leader = leader(&mut cluster).0;
    let mut pending = [0; 3];
    slow_down(&mut cluster, &VOTERS);
    for _ in 0..70 {
        for (node, pending) in VOTERS.into_iter().zip(&mut pending) {
            import(&mut cluster, node, pending, 1);
            let conditions = stats(&cluster, node).conditions;
            assert!(!conditions.contains(&Condition::CommandsUnanswered));
        }
    }
    assert_eq!(cluster.leader(), Some(leader));
}

#[test]
fn a_leader_that_alone_is_slow_is_not_ready() {
    let (mut cluster, leader) = ready_cluster(&Setup::default());
    slow_down(&mut cluster, &[leader]);
    let ready = import(&mut cluster, others(leader)[0], &mut 0, 40);
    assert_eq!(cluster.leader(), Some(leader));
    assert!(
        ready[25..].iter().all(|nodes| *nodes == others(leader)),
        "{ready:?}"
    );
}

#[test]
fn a_leader_is_not_ready_while_all_state_machines_hang_or_it_replays_its_log() {
    let (mut cluster, former) = ready_cluster(&Setup::default());
    for node in VOTERS {
        cluster.set_stalled(node, Lane::Apply, true);
    }
    for _ in 0..100 {
        cluster.propose(former, &Write::pad(IMPORT_BYTES)).unwrap();
    }
    cluster.run_for(6_100 * MILLISECOND).unwrap();
    assert!(!VOTERS.iter().any(|id| is_ready(&cluster, *id)));

    for node in VOTERS {
        cluster.crash(node, Crash::Kill);
        cluster.heal(node);
        slow_down(&mut cluster, &[node]);
        cluster.start(node);
    }
    let leader = cluster.elect(10 * T).unwrap();
    cluster.run_for(T).unwrap();
    let log = log_status(&cluster, leader);
    assert!(
        log.term_committed
            && log
                .members
                .iter()
                .all(|status| status.caught_up == Some(false))
    );
    assert!(!is_ready(&cluster, leader));
    run_until(&mut cluster, |cluster| is_ready(cluster, leader));
}
