//! A replacement disk takes over the node id of a lost one.

use super::*;

fn route_all(hosts: &mut Hosts, machine: NodeId) {
    hosts
        .node_ids()
        .for_each(|sender| hosts.route(sender, machine));
}

#[test]
fn each_disk_is_wiped_as_soon_as_the_one_before_is_ready() {
    let mut hosts = bootstrapped(3, Start::Auto);
    let identity = member(&hosts, A).identity();
    for node in [A, B, C] {
        wipe(&mut hosts, node, Start::Auto);
        until(&mut hosts, 18, |cluster| is_ready(cluster, node));
    }
    assert_eq!(write(&mut hosts, C), 2);
    assert_eq!(member(&hosts, A).identity(), identity);
}

#[test]
fn a_verdict_allows_for_the_promotion_of_a_replacement() {
    let mut hosts = bootstrapped(4, Start::Auto);
    wipe(&mut hosts, D, Start::Auto);
    assert_verdicts_foresee_the_promotion(&mut hosts);
}

#[test]
fn a_member_that_missed_two_healings_cannot_win_and_follows_a_healed_leader() {
    let mut hosts = bootstrapped(5, Start::Auto);
    hosts.crash(E, Crash::Kill);
    for node in [C, D] {
        wipe(&mut hosts, node, Start::Auto);
        until(&mut hosts, 18, |cluster| is_ready(cluster, node));
        write(&mut hosts, A);
    }
    hosts.partition(&[A, B]);
    hosts.start(E);
    assert_eq!(write(&mut hosts, E), 4);
    assert_ne!(hosts.leader(), Some(E));
}

#[test]
fn a_disk_gets_no_incarnation_that_another_leader_could_give_again() {
    let mut hosts = bootstrapped(3, Start::Auto);
    wipe(&mut hosts, C, Start::Auto);
    until(&mut hosts, 15, |cluster| {
        votes(cluster, A, C) == Some(false)
    });
    hosts.set_stalled(B, Lane::Log, true);
    pass(&mut hosts, 10);
    assert_eq!(member(&hosts, C).identity(), None);
    hosts.heal(B);
    until(&mut hosts, 15, |cluster| is_ready(cluster, C));
}

#[test]
fn a_second_wipe_or_a_new_leader_at_any_step_ends_with_three_voters() {
    for (steps, wipes) in (1..=3).flat_map(|steps| [(steps, false), (steps, true)]) {
        let mut hosts = bootstrapped(3, Start::Auto);
        wipe(&mut hosts, C, Start::Auto);
        for step in &[None, Some(false), Some(true)][..steps] {
            until(&mut hosts, 15, |cluster| votes(cluster, B, C) == *step);
        }
        if wipes {
            _ = wipe(&mut hosts, C, Start::Auto);
        } else {
            restart(&mut hosts, A, Start::Auto);
        }
        assert_eq!(write(&mut hosts, B), 2);
        until(&mut hosts, 30, |cluster| is_ready(cluster, C));
    }
}

#[test]
fn a_disk_votes_before_it_knows_of_its_promotion() {
    let mut hosts = bootstrapped(3, Start::Auto);
    wipe(&mut hosts, C, Start::Auto);
    until(&mut hosts, 15, |cluster| {
        votes(cluster, A, C) == Some(false)
    });
    until(&mut hosts, 5, |cluster| votes(cluster, A, C) == Some(true));
    hosts.crash(C, Crash::PowerCut);
    pass(&mut hosts, 1);
    hosts.crash(A, Crash::Kill);
    hosts.start(C);
    assert_eq!(votes(&hosts, C, C), Some(false));
    assert_eq!(write(&mut hosts, C), 2);
}

#[test]
fn a_second_disk_is_not_admitted_while_the_first_responds_or_has_the_address() {
    let mut hosts = bootstrapped(3, Start::Auto);
    let disk = member(&hosts, C).disk();
    hosts.make_twin(TWIN, C);
    hosts.start(TWIN);
    hosts.crash(C, Crash::Kill);
    pass(&mut hosts, 20);
    hosts.start(C);
    for machine in [C, TWIN, C, TWIN, C] {
        route_all(&mut hosts, machine);
        pass(&mut hosts, 7);
    }
    assert_eq!(
        (member(&hosts, C).disk(), member(&hosts, TWIN).identity()),
        (disk, None)
    );
    assert_eq!(write(&mut hosts, C), 2);
}

#[test]
fn two_disks_with_one_node_id_evict_each_other_ever_more_slowly() {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.make_twin(TWIN, C);
    hosts.start(TWIN);
    for (machine, silence) in [(TWIN, 10), (C, 20), (TWIN, 40)] {
        route_all(&mut hosts, machine);
        hosts.partition(&[A, B, machine]);
        pass(&mut hosts, silence - 1);
        assert_eq!(member(&hosts, machine).identity(), None);
        until(&mut hosts, 8, |cluster| is_ready(cluster, machine));
    }
}

#[test]
fn a_removed_host_does_not_add_itself_but_its_id_may_be_added_again() {
    for start in [Start::Auto, Start::Join] {
        let mut hosts = bootstrapped(3, Start::Auto);
        // The leader keeps a snapshot from before `D` was ever a member.
        hosts.start(E);
        hosts
            .change_members(A, &MemberChange::Add(E, address(E)), 10 * T)
            .unwrap();
        for _ in 0..2 {
            wipe(&mut hosts, D, start);
            pass(&mut hosts, 15);
            assert_eq!(votes(&hosts, A, D), None);
            hosts
                .change_members(A, &MemberChange::Add(D, address(D)), 10 * T)
                .unwrap();
            restart(&mut hosts, D, start);
            write(&mut hosts, D);
            hosts
                .change_members(B, &MemberChange::Remove(D), 10 * T)
                .unwrap();
            until(&mut hosts, 10, |cluster| cluster.view(D).unwrap().removed);
        }
    }
}

#[test]
fn a_removed_member_that_is_added_again_rejoins_in_the_same_process() {
    let mut hosts = bootstrapped(5, Start::Auto);
    let add = MemberChange::Add(E, address(E));
    let remove = MemberChange::Remove(E);
    hosts.change_members(A, &remove, 10 * T).unwrap();
    until(&mut hosts, 10, |cluster| cluster.view(E).unwrap().removed);
    let count = write(&mut hosts, A);
    let read = hosts.begin_read(E).unwrap();
    pass(&mut hosts, 1);
    hosts.change_members(A, &add, 20 * T).unwrap();
    until(&mut hosts, 10, |cluster| {
        matches!(cluster.member(E).unwrap().read(read), Some(Ok(_)))
    });
    assert_eq!(write(&mut hosts, E), count + 1);
    assert_eq!(hosts.counts(E).starts, 1);
    assert!(!hosts.view(E).unwrap().removed);
}

#[test]
fn without_self_healing_it_is_told_how_to_rejoin() {
    let mut hosts = bootstrapped(5, Start::Auto);
    restart(&mut hosts, E, Start::Restart);
    hosts.expect_error(E, "added again");
    hosts
        .change_members(A, &MemberChange::Remove(E), 10 * T)
        .unwrap();
    until(&mut hosts, 10, |cluster| cluster.view(E).unwrap().removed);
    hosts.admin(A, Admin::ChangeMembers(MemberChange::Add(E, address(E))));
    stops(
        &mut hosts,
        E,
        "added again; start the node with Start::Auto",
    );
}

#[test]
fn nothing_heals_or_bootstraps_without_a_majority_of_the_old_voters() {
    let mut hosts = bootstrapped(3, Start::Auto);
    wipe(&mut hosts, B, Start::Auto);
    wipe(&mut hosts, C, Start::Auto);
    pass(&mut hosts, 30);
    assert_eq!(hosts.leader(), None);
    assert!(waits_for(&hosts, B).contains("raft_driver_mio::recover"));
}

#[test]
fn a_request_that_the_network_holds_up_undoes_no_later_change() {
    let add = MemberChange::Add(E, address(E));
    let remove = MemberChange::Remove(E);
    let mut hosts = bootstrapped(5, Start::Auto);
    for (late, next) in [(&add, &remove), (&remove, &add)] {
        hosts.change_members(B, late, 10 * T).unwrap();
        hosts.set_cut(B, A, true);
        hosts.admin(B, Admin::ChangeMembers(late.clone()));
        pass(&mut hosts, 1);
        if *next == add {
            wipe(&mut hosts, E, Start::Auto);
        }
        hosts.change_members(A, next, 10 * T).unwrap();
        hosts.set_cut(B, A, false);
        pass(&mut hosts, 10);
        assert_eq!(votes(&hosts, A, E), (*next == add).then_some(true));
    }
}

#[test]
fn a_removal_waits_while_it_would_leave_no_majority_with_free_space() {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.disk(B).fill(1_000);
    pass(&mut hosts, 6);
    let token = hosts.admin(A, Admin::ChangeMembers(MemberChange::Remove(C)));
    pass(&mut hosts, 2);
    let reply = format!("{:?}", hosts.reply(token));
    assert!(reply.contains("no majority has room"), "{reply}");
    assert_eq!(votes(&hosts, A, C), Some(true));
    hosts.disk(B).end_faults();
    hosts
        .change_members(A, &MemberChange::Remove(C), 20 * T)
        .unwrap();
}
