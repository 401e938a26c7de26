//! A cluster gets exactly one cluster id: at its bootstrap, or when its last member is upgraded.

use super::*;

#[test]
fn the_bootstrap_waits_until_all_have_synced_its_record() {
    let mut hosts = started(3, Start::Auto);
    until(&mut hosts, 1, |cluster| cluster.counts(C).requests > 0);
    hosts.set_stalled(C, Lane::State, true);
    pass(&mut hosts, 14);
    assert_eq!(member(&hosts, A).identity(), None);
    assert!(waits_for(&hosts, A).contains("node 2 has not responded"));
    assert!(waits_for(&hosts, A).contains("another address for this node"));
    restart(&mut hosts, C, Start::Auto);
    hosts.heal(C);
    assert_eq!(write(&mut hosts, C), 1);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_wipe_or_a_power_cut_at_any_moment_of_a_bootstrap_blocks_nothing_in_ci() {
    for turns in (0..90).step_by(3) {
        let mut hosts = started(3, Start::Auto);
        let end = hosts.now() + T;
        (0..turns).for_each(|_| _ = hosts.step(end).unwrap());
        restart(&mut hosts, B, Start::Auto);
        wipe(&mut hosts, C, Start::Auto);
        until(&mut hosts, 25, |cluster| is_ready(cluster, C));
        assert_eq!(write(&mut hosts, B), 1);
    }
}

#[test]
fn a_cluster_of_one_grows_only_when_its_list_has_grown() {
    let mut hosts = bootstrapped(1, Start::Auto);
    let add = MemberChange::Add(B, address(B));
    hosts.start(B);
    assert!(
        hosts
            .change_members(A, &add, 10 * T)
            .unwrap_err()
            .explanation
            .contains("second cluster")
    );
    hosts.admin(A, Admin::SetAddresses([(B, address(B))].into()));
    hosts.change_members(A, &add, 10 * T).unwrap();
    hosts.expect_error(A, "lists no peers");
    restart(&mut hosts, A, Start::Auto);
    stops(&mut hosts, A, "lists no peers");
}

#[test]
fn separately_bootstrapped_clusters_never_mix() {
    let mut hosts = bootstrapped(3, Start::Found);
    hosts.waive(Promise::OneLeader);
    hosts.waive(Promise::EqualStates);
    hosts.crash(A, Crash::Kill);
    pass(&mut hosts, 1);
    hosts.crash(C, Crash::Kill);
    hosts.crash(B, Crash::Kill);
    pass(&mut hosts, 1);
    wipe_to_provisional(&mut hosts, B);
    wipe_to_provisional(&mut hosts, C);
    (0..5).for_each(|_| _ = write(&mut hosts, B));
    for start in [Start::Restart, Start::Auto] {
        restart(&mut hosts, A, start);
        let last = member(&hosts, A).state().last_log();
        pass(&mut hosts, 20);
        assert_eq!(member(&hosts, A).state().last_log(), last);
        assert!(waits_for(&hosts, A).contains("separately bootstrapped"));
    }
}

/// New directories without a log on a wiped majority are outside the guarantees, so no search does
/// this. The two clusters must still stay apart.
#[test]
fn members_without_a_cluster_id_ignore_each_other_if_they_know_different_disks() {
    let mut hosts = provisional(3);
    for promise in [Promise::OneLeader, Promise::EqualStates] {
        hosts.waive(promise);
    }
    // B and A each commit a write with another disk of C, and never meet.
    for (node, other) in [(B, A), (A, B)] {
        hosts.crash(other, Crash::Kill);
        hosts.expect_error(C, "it is empty");
        wipe_to_provisional(&mut hosts, C);
        hosts.start(node);
        assert_eq!(write(&mut hosts, node), 1);
        hosts.crash(C, Crash::Kill);
        pass(&mut hosts, 3);
    }
    hosts.start(B);
    pass(&mut hosts, 12);
    assert_eq!(hosts.leader(), None);
}

#[test]
fn a_wiped_and_a_lagging_voter_erase_nothing() {
    // While an initial member has never run, there is no cluster id, and only the provisional
    // bootstrap record protects.
    for has_id in [true, false] {
        let mut hosts = provisional(5);
        if !has_id {
            hosts.crash(E, Crash::Kill);
        }
        let_a_lead(&mut hosts);
        assert_eq!(member(&hosts, B).identity().is_some(), has_id);
        hosts.crash(E, Crash::Kill);
        hosts.crash(B, Crash::Kill);
        write(&mut hosts, A);
        for node in [A, C, D] {
            hosts.crash(node, Crash::Kill);
        }
        pass(&mut hosts, 1);
        hosts.start(B);
        hosts.expect_error(C, "it is empty");
        wipe_to_provisional(&mut hosts, C);
        stops(&mut hosts, C, "it is empty");
        [A, D].into_iter().for_each(|node| hosts.start(node));
        assert_eq!(write(&mut hosts, B), 3);
    }
}

#[test]
fn only_auto_heals_and_only_init_cannot_be_repeated() {
    let mut hosts = bootstrapped(3, Start::Found);
    hosts.expect_error(C, "there is state already");
    restart(&mut hosts, C, Start::Found);
    stops(&mut hosts, C, "there is state already");
    restart(&mut hosts, C, Start::Join);
    assert_eq!(write(&mut hosts, C), 2);
    hosts.expect_error(C, "there is no state");
    wipe(&mut hosts, C, Start::Restart);
    stops(&mut hosts, C, "there is no state");
    for reason in ["it is empty", "an earlier start has found"] {
        hosts.expect_error(C, reason);
        restart(&mut hosts, C, Start::Join);
        stops(&mut hosts, C, reason);
    }
    restart(&mut hosts, C, Start::Auto);
    until(&mut hosts, 18, |cluster| is_ready(cluster, C));
}

#[test]
fn a_late_initial_member_enters_with_its_own_disk() {
    let mut hosts = provisional(3);
    hosts.wipe(C);
    let_a_lead(&mut hosts);
    pass(&mut hosts, 15);
    wipe_to_provisional(&mut hosts, C);
    until(&mut hosts, 4, |cluster| {
        member(cluster, C).identity().is_some()
    });
    assert_eq!(write(&mut hosts, C), 2);
}

#[test]
fn a_wiped_majority_with_init_waits_for_the_node_that_has_the_data() {
    let mut hosts = bootstrapped(3, Start::Found);
    hosts.crash(A, Crash::Kill);
    wipe(&mut hosts, B, Start::Found);
    wipe(&mut hosts, C, Start::Found);
    pass(&mut hosts, 20);
    assert!(waits_for(&hosts, B).contains("node 0 has not responded"));
    hosts.start(A);
    pass(&mut hosts, 20);
    assert!(waits_for(&hosts, B).contains("node 0 has data"));
    assert_eq!(hosts.leaders().len(), 1);
}

#[test]
fn init_does_not_heal_under_any_leader() {
    let mut hosts = bootstrapped(3, Start::Found);
    wipe(&mut hosts, C, Start::Found);
    for start in [Start::Found, Start::Restart] {
        restart(&mut hosts, C, start);
        restart(&mut hosts, A, Start::Restart);
        pass(&mut hosts, 30);
        assert!(waits_for(&hosts, C).contains("is already running"));
        assert_eq!(votes(&hosts, B, C), Some(true));
        assert_eq!(member(&hosts, C).identity(), None);
    }
    restart(&mut hosts, C, Start::Auto);
    until(&mut hosts, 25, |hosts| is_ready(hosts, C));
    assert_eq!(write(&mut hosts, C), 2);
}

#[test]
fn a_restart_at_any_moment_continues_the_bootstrap_of_init() {
    for turns in (0..90).step_by(3) {
        let mut hosts = started(3, Start::Found);
        let end = hosts.now() + T;
        (0..turns).for_each(|_| _ = hosts.step(end).unwrap());
        for node in [A, B, C] {
            restart(&mut hosts, node, Start::Restart);
        }
        assert_eq!(write(&mut hosts, C), 1);
    }
}

#[test]
fn a_restart_bootstraps_only_with_the_nodes_of_its_init() {
    let mut hosts = started(3, Start::Found);
    hosts.crash(C, Crash::Kill);
    for node in [A, B] {
        hosts.settings_mut(node).peers.remove(&C);
        restart(&mut hosts, node, Start::Restart);
    }
    pass(&mut hosts, 10);
    assert!(waits_for(&hosts, A).contains("node 2, and still uses the list of its first start"));
    restart(&mut hosts, A, Start::Found);
    pass(&mut hosts, 4);
    assert!(waits_for(&hosts, A).contains("node 1 lists other members"));
    restart(&mut hosts, B, Start::Found);
    assert_eq!(write(&mut hosts, B), 1);
}
