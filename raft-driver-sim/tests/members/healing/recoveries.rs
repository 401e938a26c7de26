//! Real recoveries, which must stop the former cluster whatever the survivor's directory has been
//! through, and interrupted ones.

use raft_replica::member::{Condition, RehearsalHold, Survivor, rehearse_recovery};

use super::*;

const RETIRED: &str = "was recovered without this node";

/// Three nodes whose operator is about to start a second history.
fn before_two_histories() -> Hosts {
    let mut hosts = bootstrapped(3, Start::Auto);
    for invariant in [Promise::OneLeader, Promise::EqualStates, Promise::Durable] {
        hosts.waive(invariant);
    }
    pass(&mut hosts, 12);
    hosts
}

#[track_caller]
fn stops_the_former_majority(hosts: &mut Hosts) {
    for node in [A, B] {
        hosts.expect_error(node, RETIRED);
    }
    hosts.partition(&[]);
    for node in [A, B] {
        stops(hosts, node, RETIRED);
    }
    write(hosts, C);
}

#[test]
fn a_recovery_of_an_old_copy_stops_the_former_majority_even_if_that_has_refused_the_copy() {
    for (was_refused, has_healed) in [(false, false), (true, false), (true, true)] {
        let mut hosts = before_two_histories();
        if has_healed {
            wipe(&mut hosts, C, Start::Auto);
            until(&mut hosts, 60, |cluster| is_ready(cluster, C));
            pass(&mut hosts, 8);
        }
        let copy = copy_of(&hosts, C);
        write(&mut hosts, A);
        pass(&mut hosts, 8);
        put_back(&mut hosts, C, &copy);
        if was_refused {
            hosts.settings_mut(C).start = Start::Restart;
            hosts.start(C);
            stops(&mut hosts, C, "old copy");
            // A recovery must not depend on this file.
            hosts.disk(C).flip_bit("disk").unwrap();
        }
        hosts.partition(&[C]);
        recover_node(&mut hosts, C);
        write(&mut hosts, A);
        stops_the_former_majority(&mut hosts);
    }
}

#[test]
fn a_member_that_has_missed_the_healing_of_the_survivor_stops_too() {
    let mut hosts = bootstrapped(5, Start::Auto);
    hosts.waive(Promise::Durable);
    hosts.crash(B, Crash::Kill);
    wipe(&mut hosts, C, Start::Auto);
    until(&mut hosts, 60, |cluster| is_ready(cluster, C));
    for node in [A, C, D, E] {
        hosts.crash(node, Crash::Kill);
    }
    recover_node(&mut hosts, C);
    hosts.expect_error(B, RETIRED);
    hosts.start(B);
    stops(&mut hosts, B, RETIRED);
}

/// This is also the way back if an operator has declared a real recovery to be a rehearsal.
#[test]
fn a_rehearsal_says_what_it_is_until_it_is_recovered_in_earnest() {
    let mut hosts = before_two_histories();
    let is_rehearsal = |cluster: &Hosts, node| member(cluster, node).stats().log.unwrap().rehearsal;
    hosts.crash(C, Crash::Kill);
    let disk = Arc::new(hosts.disk(C).clone());
    let random = random_at(&hosts);
    assert!(rehearse_recovery(disk, random, Duration::ZERO, |_| true).unwrap());
    hosts.start(C);
    pass(&mut hosts, 12);
    assert!(is_rehearsal(&hosts, C) && !is_rehearsal(&hosts, A));
    assert_eq!(other_cluster(&hosts, A), Some(C));
    write(&mut hosts, A);

    hosts.partition(&[A]);
    wipe(&mut hosts, B, Start::Auto);
    until(&mut hosts, 30, |cluster| is_ready(cluster, B));
    assert!(is_rehearsal(&hosts, B));

    hosts.wipe(B);
    hosts.crash(C, Crash::Kill);
    recover_node(&mut hosts, C);
    assert!(!is_rehearsal(&hosts, C));
    hosts.expect_error(A, RETIRED);
    hosts.partition(&[]);
    stops(&mut hosts, A, RETIRED);
}

#[test]
fn an_interrupted_recovery_refuses_to_start_and_can_be_repeated() {
    let mut refusals = 0;
    for calls in 0.. {
        let mut hosts = before_two_histories();
        let cluster_id = member(&hosts, C).identity();
        hosts.crash(C, Crash::Kill);
        hosts.disk(C).fail_after(calls);
        let disk = Arc::new(hosts.disk(C).clone());
        let random = random_at(&hosts);
        if recover(disk.clone(), random, Duration::ZERO, |_| true).is_ok() {
            hosts.disk(C).end_faults();
            // A few calls may fail without any harm.
            if calls < 40 {
                continue;
            } else {
                break;
            }
        }
        hosts.crash(C, Crash::PowerCut);
        hosts.expect_error(C, "a recovery of this directory was interrupted");
        hosts.start(C);
        let is_refused = hosts.member(C).is_none();
        match hosts.member(C) {
            Some(running) => assert_eq!(running.member().identity(), cluster_id),
            None => refusals += 1,
        }
        pass(&mut hosts, 4);
        write(&mut hosts, A);

        hosts.partition(&[C]);
        hosts.crash(C, Crash::Kill);
        let is_right =
            |survivor: &Survivor| survivor.others == [A, B] && survivor.interrupted == is_refused;
        assert!(recover(disk, random_at(&hosts), Duration::ZERO, is_right).unwrap());
        hosts.start(C);
        stops_the_former_majority(&mut hosts);
        wipe(&mut hosts, A, Start::Auto);
        until(&mut hosts, 30, |cluster| is_ready(cluster, A));
    }
    assert!(refusals > 2, "{refusals}");
}

#[test]
fn a_node_without_data_keeps_no_empty_node_out_of_a_recovered_cluster() {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.waive(Promise::Durable);
    wipe(&mut hosts, C, Start::Auto);
    until(&mut hosts, 30, |cluster| {
        member(cluster, C).identity().is_some()
    });
    hosts.wipe(B);
    hosts.crash(A, Crash::Kill);
    recover_node(&mut hosts, A);
    pass(&mut hosts, 4);
    hosts.start(B);
    until(&mut hosts, 30, |cluster| is_ready(cluster, B));
    assert_ne!(member(&hosts, C).identity(), member(&hosts, B).identity());
}

#[test]
fn an_empty_node_names_the_former_member_that_keeps_it_out() {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.waive(Promise::Durable);
    hosts.set_cut(A, C, true);
    hosts.wipe(B);
    hosts.crash(A, Crash::Kill);
    recover_node(&mut hosts, A);
    hosts.start(B);
    hosts.set_cut(A, B, true);
    pass(&mut hosts, 2);
    hosts.set_cut(A, B, false);
    pass(&mut hosts, 8);
    let reason = waits_for(&hosts, B);
    assert!(reason.contains("is real, stop node 2"), "{reason}");
    hosts.crash(C, Crash::Kill);
    until(&mut hosts, 30, |cluster| is_ready(cluster, B));
}

#[test]
fn a_rehearsal_listens_before_it_may_run_a_program_and_never_forgets_its_former_cluster() {
    use RehearsalHold::{Listening, OtherCluster};
    let mut hosts = before_two_histories();
    let hold = |cluster: &Hosts, node| member(cluster, node).stats().log.unwrap().rehearsal_hold;
    hosts.crash(C, Crash::Kill);
    let disk = Arc::new(hosts.disk(C).clone());
    let random = random_at(&hosts);
    assert!(rehearse_recovery(disk, random, Duration::ZERO, |_| true).unwrap());
    // By now, the former cluster calls a silent member only rarely.
    pass(&mut hosts, 60);
    hosts.start(C);
    until(&mut hosts, 12, |cluster| {
        hold(cluster, C) != Some(Listening)
    });
    assert_eq!(
        [A, B, C].map(|id| hold(&hosts, id)),
        [None, None, Some(OtherCluster)]
    );
    let conditions = member(&hosts, C).stats().conditions;
    assert!(conditions.contains(&Condition::MisplacedRehearsal));
    hosts.partition(&[C]);
    pass(&mut hosts, 60);
    assert_eq!(
        (other_cluster(&hosts, C), hold(&hosts, C)),
        (None, Some(OtherCluster))
    );

    hosts.crash(C, Crash::Kill);
    hosts.start(C);
    pass(&mut hosts, 7);
    assert_eq!(hold(&hosts, C), Some(Listening));
    until(&mut hosts, 4, |cluster| hold(cluster, C).is_none());
    hosts.partition(&[]);
    until(&mut hosts, 12, |cluster| {
        hold(cluster, C) == Some(OtherCluster)
    });
}
