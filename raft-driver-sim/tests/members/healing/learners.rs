//! Read replicas: members that stay learners until an operator promotes them.

use std::assert_matches;
use std::sync::Arc;

use raft_driver_sim::{Random, Stream};
use raft_replica::member::{ChangePlan, Lane, Reply, Step, Token, recover};

use super::*;

fn add_learner(id: NodeId) -> Admin {
    Admin::ChangeMembers(MemberChange::AddLearner(id, address(id)))
}

fn add_voter(id: NodeId) -> Admin {
    Admin::ChangeMembers(MemberChange::Add(id, address(id)))
}

/// Repeats a request until it is done or refused, or else returns what it waits for.
fn request(hosts: &mut Hosts, node: NodeId, request: Admin) -> Step {
    let mut step = None;
    for _ in 0..40 {
        let token = hosts.admin(node, request.clone());
        hosts.run_for(T / 4).unwrap();
        match hosts.reply(token) {
            Some(Reply::Step(waiting @ Step::Waiting(_))) => step = Some(waiting),
            Some(Reply::Step(last)) => return last,
            _ => {}
        }
    }
    step.unwrap()
}

#[track_caller]
fn is_refused(step: Step, reason: &str) {
    assert_matches!(&step, Step::Refused(error) if error.to_string().contains(reason), "{step:?}");
}

fn list_peers(hosts: &mut Hosts, node: NodeId, peers: &[NodeId]) {
    let others = peers.iter().filter(|id| **id != node);
    hosts.settings_mut(node).peers = others.map(|id| (*id, address(*id))).collect();
}

/// Three voters that list only each other, and the read replica `D`.
fn with_read_replica() -> Hosts {
    let mut hosts = bootstrapped(3, Start::Auto);
    list_peers(&mut hosts, D, &[A, B, C]);
    restart(&mut hosts, D, Start::Auto);
    assert_eq!(request(&mut hosts, B, add_learner(D)), Step::Done);
    hosts
}

fn is_ready_learner(hosts: &Hosts, node: NodeId) -> bool {
    let log = hosts
        .member(node)
        .and_then(|running| running.member().stats().log);
    log.is_some_and(|log| {
        let mut members = log.members.iter();
        log.is_ready(node)
            && members.any(|status| status.id == node && status.learner && !status.votes)
    })
}

/// The node becomes ready, serves clients, and is not promoted although it has caught up.
#[track_caller]
fn serves_as_learner(hosts: &mut Hosts, node: NodeId) {
    until(hosts, 60, |cluster| is_ready_learner(cluster, node));
    pass(hosts, 10);
    let leader = hosts.leader().unwrap();
    assert_eq!(votes(hosts, leader, node), Some(false));
    assert!(is_ready_learner(hosts, node));
    let count = write(hosts, leader);
    assert_eq!(hosts.read(node, T).unwrap().count(), count);
    assert_eq!(write(hosts, node), count + 1);
}

fn compact(hosts: &mut Hosts) {
    for _ in 0..40 {
        let written = hosts.call(A, &Write::put(1, 4_000), 20 * T);
        written.unwrap().unwrap();
    }
    pass(hosts, 4);
    assert!(member(hosts, A).state().log().unwrap().base().index.0 > 20);
}

fn recover_from(hosts: &mut Hosts, survivor: NodeId) {
    for node in [A, B, C, D] {
        hosts.crash(node, Crash::Kill);
    }
    let disk = Arc::new(hosts.disk(survivor).clone());
    let random = Box::new(Random::new(survivor.0, Stream::Script));
    assert!(recover(disk, random, Duration::ZERO, |_| true).unwrap());
    hosts.start(survivor);
    for node in [A, B, C, D].into_iter().filter(|id| *id != survivor) {
        wipe(hosts, node, Start::Auto);
    }
}

#[test]
fn a_read_replica_serves_clients_and_only_a_promotion_makes_it_vote() {
    let mut hosts = with_read_replica();
    serves_as_learner(&mut hosts, D);
    for node in [A, B, D] {
        is_refused(
            request(&mut hosts, node, add_voter(D)),
            "Handle::promote_member",
        );
        assert_eq!(request(&mut hosts, node, add_learner(D)), Step::Done);
    }
    is_refused(request(&mut hosts, A, add_learner(C)), "is a voter");
    is_refused(
        request(
            &mut hosts,
            A,
            Admin::ChangeMembers(MemberChange::Promote(E)),
        ),
        "not a member",
    );

    assert_eq!(
        request(
            &mut hosts,
            D,
            Admin::ChangeMembers(MemberChange::Promote(D))
        ),
        Step::Done
    );
    assert_eq!(votes(&hosts, A, D), Some(true));
    // From now on it heals as a voter.
    wipe(&mut hosts, D, Start::Auto);
    until(&mut hosts, 30, |cluster| votes(cluster, A, D).is_none());
    until(&mut hosts, 30, |cluster| votes(cluster, A, D) == Some(true));
}

#[test]
fn inline_repeats_an_addition_and_a_promotion_by_itself() {
    let mut hosts = bootstrapped(3, Start::Found);
    hosts.start(D);
    let inline = hosts.member_mut(B).unwrap();
    inline.add_learner(Token(100), D, address(D));
    serves_as_learner(&mut hosts, D);
    hosts.member_mut(C).unwrap().promote(Token(101), D);
    until(&mut hosts, 10, |cluster| votes(cluster, A, D) == Some(true));
}

#[test]
fn a_read_replica_stays_one_after_a_snapshot_a_restart_and_the_loss_of_its_disk() {
    let mut hosts = with_read_replica();
    compact(&mut hosts);
    for node in [A, B, C, D] {
        restart(&mut hosts, node, Start::Auto);
    }
    serves_as_learner(&mut hosts, D);
    // The second replacement is admitted by a leader that knows the first only from its log.
    for _ in 0..2 {
        let leader = hosts.leader().unwrap();
        restart(&mut hosts, leader, Start::Auto);
        wipe(&mut hosts, D, Start::Auto);
        serves_as_learner(&mut hosts, D);
    }
}

#[test]
fn a_read_replica_returns_as_one_after_a_recovery() {
    let mut hosts = with_read_replica();
    recover_from(&mut hosts, A);
    serves_as_learner(&mut hosts, D);
    until(&mut hosts, 30, |cluster| {
        [B, C].iter().all(|id| votes(cluster, A, *id) == Some(true))
    });
}

#[test]
fn a_recovery_on_a_read_replica_makes_it_a_voter_for_good() {
    let mut hosts = with_read_replica();
    let count = write(&mut hosts, D);
    for node in [A, B, C] {
        list_peers(&mut hosts, node, &[A, B, C, D]);
    }
    recover_from(&mut hosts, D);
    until(&mut hosts, 60, |cluster| {
        [A, B, C]
            .iter()
            .all(|id| votes(cluster, D, *id) == Some(true))
    });
    assert_eq!(write(&mut hosts, A), count + 1);
    recover_from(&mut hosts, A);
    until(&mut hosts, 60, |cluster| votes(cluster, A, D) == Some(true));
}

#[test]
fn a_removed_read_replica_can_be_added_as_a_voter() {
    let mut hosts = with_read_replica();
    let removal = MemberChange::Remove(D);
    hosts.change_members(A, &removal, 10 * T).unwrap();
    wipe(&mut hosts, D, Start::Auto);
    assert_eq!(request(&mut hosts, B, add_voter(D)), Step::Done);
}

#[test]
fn a_voter_that_heals_does_not_become_a_read_replica() {
    let mut hosts = bootstrapped(3, Start::Auto);
    wipe(&mut hosts, C, Start::Auto);
    until(&mut hosts, 30, |cluster| {
        votes(cluster, A, C) == Some(false)
    });
    hosts.crash(C, Crash::Kill);
    is_refused(request(&mut hosts, A, add_learner(C)), "is a voter");
}

#[test]
fn a_read_replica_that_has_just_stopped_is_not_promoted() {
    let promote = |hosts: &mut Hosts, node, steps| {
        let mut plan = ChangePlan::promote(D);
        for _ in 0..steps {
            let token = hosts.admin(node, Admin::Change(plan));
            hosts.run_for(T / 4).unwrap();
            let Some(Reply::Change(rest)) = hosts.reply(token) else {
                panic!("no reply");
            };
            plan = rest.unwrap();
        }
        plan
    };
    for node in [A, B] {
        let mut hosts = with_read_replica();
        // An abandoned attempt is no evidence for a later one.
        promote(&mut hosts, node, 1);
        hosts.crash(D, Crash::Kill);
        let plan = promote(&mut hosts, node, 40);
        assert_eq!(
            plan.waits_for(),
            "node 3 does not respond to this member: start it"
        );
        assert_eq!(votes(&hosts, A, D), Some(false));
        hosts.start(D);
        assert!(promote(&mut hosts, node, 40).is_done());
        assert_eq!(votes(&hosts, A, D), Some(true));
    }
}

#[test]
fn read_replicas_count_towards_no_majority() {
    let mut hosts = bootstrapped(1, Start::Auto);
    for node in [B, C] {
        list_peers(&mut hosts, node, &[A]);
        restart(&mut hosts, node, Start::Auto);
        // `A` lists only itself, which is no majority of the members.
        assert_eq!(request(&mut hosts, A, add_learner(node)), Step::Done);
    }
    is_refused(
        request(
            &mut hosts,
            A,
            Admin::ChangeMembers(MemberChange::Promote(B)),
        ),
        "second cluster",
    );

    hosts.crash(A, Crash::Kill);
    assert!(
        !hosts
            .run_until(20 * T, |cluster| cluster.leader().is_some())
            .unwrap()
    );
    assert!(!is_ready_learner(&hosts, B));
    hosts.crash(B, Crash::Kill);
    hosts.crash(C, Crash::Kill);
    hosts.start(A);
    write(&mut hosts, A);
}

#[test]
fn a_read_replica_takes_no_part_in_a_bootstrap() {
    // Either the voters do not list it, or all nodes share one list and name it as a learner.
    for shares_list in [false, true] {
        let mut hosts = started(3, Start::Auto);
        list_peers(&mut hosts, D, &[A, B, C]);
        for node in [A, B, C, D] {
            if shares_list {
                list_peers(&mut hosts, node, &[A, B, C, D]);
                hosts.settings_mut(node).learners = [D].into();
            }
            wipe(&mut hosts, node, Start::Auto);
        }
        let leader = hosts.elect(20 * T).unwrap();
        pass(&mut hosts, 10);
        assert_eq!(member(&hosts, leader).founders(), [A, B, C]);
        assert!(waits_for(&hosts, D).contains("Handle::add_"));
    }
}

#[test]
fn nodes_that_are_listed_as_learners_never_bootstrap() {
    let mut hosts = started(1, Start::Auto);
    hosts.crash(A, Crash::Kill);
    for node in [D, E] {
        list_peers(&mut hosts, node, &[D, E]);
        hosts.settings_mut(node).learners = [D, E].into();
        restart(&mut hosts, node, Start::Auto);
    }
    pass(&mut hosts, 20);
    assert_eq!(member(&hosts, D).identity(), None);
    hosts.waive(Promise::Runs);
    wipe(&mut hosts, D, Start::Found);
    stops(&mut hosts, D, "listed as a read replica");
}

/// The longest of many writes, which together cause several snapshots.
fn slowest_write(hosts: &mut Hosts) -> Duration {
    let time = |_| {
        let began = hosts.now();
        let written = hosts.call(B, &Write::put(1, 2_000), 20 * T);
        written.unwrap().unwrap();
        hosts.now().since(began)
    };
    (0..150).map(time).max().unwrap()
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_slow_read_replica_delays_no_write_and_no_change_in_ci() {
    let faults: [fn(&mut Hosts); 5] = [
        |cluster| cluster.set_bandwidth(D, 20_000),
        |cluster| cluster.stall_disk(D),
        |cluster| cluster.set_stalled(D, Lane::Apply, true),
        |cluster| cluster.disk(D).fill(0),
        |cluster| cluster.set_paused(D, true),
    ];
    // On the small disk, the leader must delete entries before it accepts more.
    for capacity in [u64::MAX, 56 << 10] {
        for (number, fault) in faults.iter().enumerate() {
            let mut hosts = with_read_replica();
            hosts.disk(A).set_capacity(capacity);
            pass(&mut hosts, 4);
            let usual = slowest_write(&mut hosts);
            fault(&mut hosts);
            let slowest = slowest_write(&mut hosts);
            assert!(
                slowest < 2 * usual,
                "{capacity}, {number}: {slowest:?}, {usual:?}"
            );
            assert_eq!(hosts.leaders().len(), 1);
            hosts.start(E);
            assert_eq!(request(&mut hosts, A, add_voter(E)), Step::Done);
        }
    }
}

#[test]
fn empty_nodes_do_not_bootstrap_beside_a_damaged_read_replica() {
    let mut hosts = with_read_replica();
    assert_eq!(write(&mut hosts, D), 2);
    for node in [A, B, C] {
        hosts.crash(node, Crash::Kill);
    }
    super::damage::corrupt(&mut hosts, D, "state");
    hosts.start(D);
    for node in [A, B, C] {
        let settings = hosts.settings_mut(node);
        settings.learners.insert(D);
        settings.peers.insert(D, address(D));
        wipe(&mut hosts, node, Start::Auto);
    }
    pass(&mut hosts, 60);
    assert_eq!(hosts.leader(), None);
}

#[test]
fn a_snapshot_from_the_middle_of_a_removal_can_be_installed() {
    let mut hosts = with_read_replica();
    hosts.crash(C, Crash::Kill);
    write(&mut hosts, A);
    pass(&mut hosts, 10);
    hosts.admin(A, Admin::ChangeMembers(MemberChange::Remove(D)));
    hosts.admin(A, Admin::Compact);
    pass(&mut hosts, 10);
    hosts.start(C);
    until(&mut hosts, 40, |cluster| votes(cluster, C, D).is_none());
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_read_replica_gets_its_entries_in_batches_in_ci() {
    let mut hosts = with_read_replica();
    pass(&mut hosts, 10);
    let leader = hosts.leader().unwrap();
    let log = |cluster: &Hosts| member(cluster, D).stats().log.unwrap();
    // Its disk is instant, so only the leader can merge entries.
    hosts.set_job_time(D, Lane::Log, Duration::ZERO..=Duration::ZERO);
    let before = log(&hosts);
    for _ in 0..1_000 {
        hosts.propose(leader, &Write::pad(0)).unwrap();
        hosts.run_for(T / 1_000).unwrap();
    }
    let syncs = log(&hosts).sync_seconds.count - before.sync_seconds.count;
    let entries = log(&hosts).last.0 - before.last.0;
    assert!(2 * syncs < entries, "{syncs} syncs for {entries} entries");
    serves_as_learner(&mut hosts, D);
}

#[test]
fn the_last_voter_is_not_removed() {
    let mut hosts = bootstrapped(1, Start::Found);
    let remove = Admin::ChangeMembers(MemberChange::Remove(A));
    is_refused(request(&mut hosts, A, remove), "the last voter");
}
