//! Automatic scaling: nodes that join when they start, and leave when they have gone silent.

use std::sync::Arc;

use raft_driver_sim::{Random, Stream};
use raft_replica::member::{Work, recover};

use super::*;

/// In election timeouts.
const SILENCE: u32 = 20;
const F: NodeId = NodeId(5);

/// Three bootstrap nodes that list only each other, and three machines that are off.
fn scaling() -> Hosts {
    let mut hosts = empty();
    until(&mut hosts, 10, |cluster| {
        [A, B, C]
            .iter()
            .all(|id| member(cluster, *id).identity().is_some())
    });
    let_a_lead(&mut hosts);
    hosts
}

fn empty() -> Hosts {
    let mut setup = Setup::default();
    setup.spares = 3;
    setup.heals = true;
    setup.auto_scale = Some(SILENCE * T);
    setup.options.heartbeat_interval = T / 4;
    setup.limits.log = 32 << 10;
    Ledger::cluster(&setup, 1).unwrap()
}

/// The committed voters on the leader.
fn voters(hosts: &Hosts) -> Vec<NodeId> {
    let state = hosts.leader().map(|id| member(hosts, id).state());
    let committed = state.filter(|state| state.membership().since() <= state.commit());
    committed.map_or(Vec::new(), |state| state.membership().voters().collect())
}

#[track_caller]
fn reaches(hosts: &mut Hosts, timeouts: u32, ids: &[NodeId]) {
    until(hosts, timeouts, |cluster| {
        let mut voters = voters(cluster);
        voters.sort();
        voters == ids
    });
}

fn five() -> Hosts {
    let mut hosts = scaling();
    hosts.start(D);
    hosts.start(E);
    reaches(&mut hosts, 20, &[A, B, C, D, E]);
    hosts
}

/// Recovers a node that is down, and starts it.
fn recover_and_start(hosts: &mut Hosts, node: NodeId) {
    let random = Box::new(Random::new(1, Stream::Script));
    let disk = Arc::new(hosts.disk(node).clone());
    recover(disk, random, Duration::ZERO, |_| true).unwrap();
    hosts.start(node);
}

/// Stops all nodes, and lets one of them run alone after a recovery.
fn continue_from(hosts: &mut Hosts, node: NodeId) {
    hosts.node_ids().for_each(|id| hosts.crash(id, Crash::Kill));
    recover_and_start(hosts, node);
    pass(hosts, 10);
}

fn refused_joins(hosts: &Hosts, node: NodeId) -> String {
    member(hosts, node)
        .stats()
        .log
        .unwrap()
        .refused_joins
        .concat()
}

#[test]
fn a_verdict_allows_for_the_promotion_of_an_extra_node() {
    let mut hosts = scaling();
    hosts.start(D);
    assert_verdicts_foresee_the_promotion(&mut hosts);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_cluster_follows_its_replicas_up_and_down_and_no_write_waits_in_ci() {
    let mut hosts = scaling();
    let mut count = write(&mut hosts, A);
    let mut write_for = |hosts: &mut Hosts, timeouts| {
        for _ in 0..4 * timeouts {
            count += 1;
            let result = hosts.call(B, &Write::put(0, 500), T / 4).unwrap();
            assert_eq!(result.unwrap().count, count);
            hosts.run_for(T / 4).unwrap();
        }
    };
    // The later rounds begin with the old volumes.
    for _ in 0..3 {
        hosts.start(D);
        hosts.start(E);
        write_for(&mut hosts, 10);
        assert_eq!(voters(&hosts).len(), 5);
        assert!(is_ready(&hosts, D) && is_ready(&hosts, E));
        for node in [D, E] {
            hosts.admin(node, Admin::ShutDown(Work::Ended));
        }
        write_for(&mut hosts, SILENCE - 2);
        assert_eq!(voters(&hosts).len(), 5);
        write_for(&mut hosts, 5);
        assert_eq!(voters(&hosts), [A, B, C]);
    }
    assert_eq!(hosts.leaders().len(), 1);
    hosts.crash(A, Crash::Kill);
    write(&mut hosts, B);
}

#[test]
fn an_extra_leader_that_stops_passes_over_the_other_extra_node() {
    for (leader, other) in [(D, E), (E, D)] {
        let mut hosts = five();
        hosts.admin(A, Admin::Transfer(Some(leader)));
        until(&mut hosts, 10, |cluster| cluster.leader() == Some(leader));
        let count = write(&mut hosts, B);
        pass(&mut hosts, 2);
        let terms = hosts.leaders().len();
        for node in [leader, other] {
            hosts.admin(node, Admin::ShutDown(Work::Ended));
        }
        let result = hosts.call(B, &Write::put(0, 500), T / 2).unwrap();
        assert_eq!(result.unwrap().count, count + 1);
        assert_eq!(hosts.leaders().len(), terms + 1);
    }
}

#[test]
fn a_new_node_votes_only_when_it_has_caught_up() {
    let mut hosts = scaling();
    hosts.start(D);
    until(&mut hosts, 10, |cluster| {
        member(cluster, D).identity().is_some()
    });
    hosts.set_stalled(D, Lane::Transfer, true);
    pass(&mut hosts, 2 * SILENCE);
    assert_eq!(votes(&hosts, A, D), Some(false));
    hosts.set_stalled(D, Lane::Transfer, false);
    reaches(&mut hosts, 40, &[A, B, C, D]);
}

#[test]
fn five_empty_nodes_bootstrap_with_the_listed_three() {
    let mut hosts = empty();
    hosts.start(D);
    hosts.start(E);
    reaches(&mut hosts, 30, &[A, B, C, D, E]);
    until(&mut hosts, 10, |cluster| {
        member(cluster, E).founders() == [A, B, C]
    });
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_bootstrap_node_is_never_removed_even_by_an_extra_leader_in_ci() {
    let mut hosts = five();
    hosts.admin(A, Admin::Transfer(Some(D)));
    until(&mut hosts, 10, |cluster| cluster.leader() == Some(D));
    hosts.crash(A, Crash::Kill);
    hosts.crash(E, Crash::Kill);
    pass(&mut hosts, 5 * SILENCE);
    reaches(&mut hosts, 1, &[A, B, C, D]);
}

#[test]
fn a_node_that_was_cut_off_returns_in_the_same_process() {
    let mut hosts = five();
    hosts.partition(&[E]);
    reaches(&mut hosts, 2 * SILENCE, &[A, B, C, D]);
    let count = write(&mut hosts, A);
    hosts.partition(&[]);
    reaches(&mut hosts, 20, &[A, B, C, D, E]);
    assert_eq!(write(&mut hosts, E), count + 1);
    assert_eq!(hosts.counts(E).starts, 1);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_node_that_an_operator_has_removed_stays_out_until_it_is_added_again_in_ci() {
    for has_left in [false, true] {
        let mut hosts = five();
        if has_left {
            hosts.crash(E, Crash::Kill);
            reaches(&mut hosts, 2 * SILENCE, &[A, B, C, D]);
        }
        let add = MemberChange::Add(E, address(E));
        let remove = MemberChange::Remove(E);
        hosts.change_members(B, &remove, 10 * T).unwrap();
        restart(&mut hosts, E, Start::Auto);
        until(&mut hosts, 20, |cluster| cluster.view(E).unwrap().removed);
        wipe(&mut hosts, E, Start::Auto);
        pass(&mut hosts, 2 * SILENCE);
        assert_eq!(votes(&hosts, A, E), None);
        assert!(waits_for(&hosts, E).contains("an operator has removed it"));

        // It is an extra node again, because no other node lists it.
        hosts.change_members(B, &add, 20 * T).unwrap();
        pass(&mut hosts, 6);
        hosts.crash(E, Crash::Kill);
        reaches(&mut hosts, 2 * SILENCE, &[A, B, C, D]);
    }
}

#[test]
fn only_a_node_that_nobody_waits_for_is_a_former_member() {
    let mut hosts = five();
    let former = |hosts: &Hosts, node| -> Vec<NodeId> {
        let is_former = |id: &NodeId| member(hosts, node).is_former_member(*id);
        hosts.node_ids().filter(is_former).collect()
    };
    hosts.crash(E, Crash::Kill);
    reaches(&mut hosts, 2 * SILENCE, &[A, B, C, D]);
    let remove = MemberChange::Remove(D);
    hosts.change_members(A, &remove, 10 * T).unwrap();
    pass(&mut hosts, 2);
    assert_eq!([A, B].map(|id| former(&hosts, id)), [[D, E], [D, E]]);

    wipe(&mut hosts, C, Start::Auto);
    until(&mut hosts, 40, |cluster| votes(cluster, A, C) != Some(true));
    assert_eq!(former(&hosts, A), [D, E]);
    reaches(&mut hosts, 40, &[A, B, C]);
    hosts.start(E);
    reaches(&mut hosts, 20, &[A, B, C, E]);
    assert_eq!(former(&hosts, A), [D]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn growth_stops_while_the_bootstrap_nodes_are_a_majority_in_ci() {
    let mut hosts = five();
    hosts.start(F);
    pass(&mut hosts, 10);
    for _ in 0..3 * SILENCE {
        pass(&mut hosts, 1);
        assert_eq!(votes(&hosts, A, F), None);
        assert!(waits_for(&hosts, F).contains("scale down to 5 nodes"));
        for node in [A, B] {
            assert!(
                refused_joins(&hosts, node).starts_with("node 5 cannot join: growth has stopped")
            );
        }
    }
    // A node that has left gets no precedence when it returns.
    hosts.crash(E, Crash::Kill);
    reaches(&mut hosts, 2 * SILENCE, &[A, B, C, D, F]);
    hosts.start(E);
    pass(&mut hosts, 2 * SILENCE);
    assert_eq!(votes(&hosts, A, E), None);
    assert!(waits_for(&hosts, E).contains("growth has stopped"));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn growth_stops_even_if_the_bootstrap_nodes_list_everyone_in_ci() {
    let mut hosts = five();
    for node in hosts.node_ids() {
        let others = hosts.node_ids().filter(|id| *id != node);
        let peers: std::collections::BTreeMap<_, _> = others.map(|id| (id, address(id))).collect();
        hosts.settings_mut(node).peers = peers.clone();
        hosts.admin(node, Admin::SetAddresses(peers));
    }
    hosts.start(F);
    pass(&mut hosts, 2 * SILENCE);
    assert_eq!(votes(&hosts, A, F), None);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn both_the_leader_and_the_new_node_must_opt_in_in_ci() {
    for (without, reason) in [
        (&[A, B, C][..], "does not run with Settings::auto_scale"),
        (&[D], "add it with Handle::add_voter"),
    ] {
        let mut hosts = scaling();
        for &node in without {
            hosts.settings_mut(node).auto_scale = None;
            restart(&mut hosts, node, Start::Auto);
        }
        hosts.start(D);
        pass(&mut hosts, 2 * SILENCE);
        assert_eq!(votes(&hosts, A, D), None);
        assert!(
            waits_for(&hosts, D).contains(reason),
            "{}",
            waits_for(&hosts, D)
        );
    }
}

#[test]
fn a_node_that_has_left_returns_only_while_both_still_opt_in() {
    for without in [&[A, B, C, D][..], &[E]] {
        let mut hosts = five();
        hosts.crash(E, Crash::Kill);
        reaches(&mut hosts, 2 * SILENCE, &[A, B, C, D]);
        for &node in without {
            hosts.settings_mut(node).auto_scale = None;
            restart(&mut hosts, node, Start::Auto);
        }
        wipe(&mut hosts, E, Start::Auto);
        pass(&mut hosts, 2 * SILENCE);
        assert_eq!(votes(&hosts, A, E), None);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn listed_voters_read_replicas_and_nodes_that_stop_scaling_are_not_removed_in_ci() {
    let mut hosts = scaling();
    hosts.start(F);
    reaches(&mut hosts, 20, &[A, B, C, F]);
    hosts.settings_mut(F).auto_scale = None;
    restart(&mut hosts, F, Start::Auto);

    hosts.settings_mut(B).peers.insert(D, address(D));
    restart(&mut hosts, B, Start::Auto);
    pass(&mut hosts, 4);
    let add = MemberChange::Add(D, address(D));
    hosts.admin(A, Admin::ChangeMembers(add.clone()));
    pass(&mut hosts, 1);
    hosts.start(D);
    hosts.change_members(A, &add, 20 * T).unwrap();

    hosts.settings_mut(E).learners.insert(E);
    hosts.start(E);
    pass(&mut hosts, 10);
    assert_eq!(votes(&hosts, A, E), None);
    hosts.admin(
        A,
        Admin::ChangeMembers(MemberChange::AddLearner(E, address(E))),
    );
    pass(&mut hosts, 10);

    [D, E, F]
        .into_iter()
        .for_each(|id| hosts.crash(id, Crash::Kill));
    pass(&mut hosts, 3 * SILENCE);
    assert_eq!(
        [D, E, F].map(|id| votes(&hosts, A, id)),
        [true, false, true].map(Some)
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn extra_nodes_stay_extra_through_a_lost_disk_and_a_recovery_in_ci() {
    let mut hosts = five();
    let before = hosts.counts(E).snapshots;
    wipe(&mut hosts, E, Start::Auto);
    until(&mut hosts, 40, |cluster| {
        cluster.counts(E).snapshots > before && is_ready(cluster, E)
    });
    let count = write(&mut hosts, E);
    pass(&mut hosts, 2);

    continue_from(&mut hosts, D);
    for node in [A, B, C, E] {
        wipe(&mut hosts, node, Start::Auto);
    }
    reaches(&mut hosts, 60, &[A, B, C, D, E]);
    assert_eq!(write(&mut hosts, A), count + 1);
    [D, E]
        .into_iter()
        .for_each(|id| hosts.crash(id, Crash::Kill));
    reaches(&mut hosts, 3 * SILENCE, &[A, B, C]);
}

#[test]
fn empty_bootstrap_nodes_start_no_cluster_while_an_extra_node_has_the_data() {
    let mut hosts = five();
    hosts.partition(&[D, E]);
    for node in [A, B, C] {
        wipe(&mut hosts, node, Start::Auto);
    }
    pass(&mut hosts, 6);
    hosts.partition(&[]);
    pass(&mut hosts, 3 * SILENCE);
    for node in [A, B, C] {
        assert_eq!(member(&hosts, node).identity(), None);
        assert!(waits_for(&hosts, node).contains("node 3 has data"));
        assert!(waits_for(&hosts, node).ends_with("restart all nodes"));
    }
}

/// Otherwise the extra nodes could continue beside a second cluster, after the one permanent voter
/// has lost its disk too.
#[test]
fn extra_nodes_get_no_majority_while_the_bootstrap_nodes_rejoin() {
    let has_extra_majority = |hosts: &Hosts| {
        let voters = voters(hosts);
        2 * voters.iter().filter(|id| **id >= D).count() > voters.len()
    };
    let mut hosts = five();
    let before = [B, C].map(|id| member(&hosts, id).disk());
    for node in [B, C] {
        wipe(&mut hosts, node, Start::Auto);
    }
    assert!(
        !hosts
            .run_until(40 * T, |cluster| has_extra_majority(cluster))
            .unwrap()
    );
    reaches(&mut hosts, 1, &[A, B, C, D, E]);
    assert_ne!([B, C].map(|id| member(&hosts, id).disk()), before);

    continue_from(&mut hosts, A);
    for node in [D, E] {
        wipe(&mut hosts, node, Start::Auto);
    }
    assert!(
        !hosts
            .run_until(40 * T, |cluster| has_extra_majority(cluster))
            .unwrap()
    );
    for node in [B, C] {
        wipe(&mut hosts, node, Start::Auto);
    }
    reaches(&mut hosts, 40, &[A, B, C, D, E]);
}

#[test]
fn empty_bootstrap_nodes_rejoin_a_recovered_extra_node_that_they_do_not_list() {
    let mut hosts = five();
    let count = write(&mut hosts, D);
    continue_from(&mut hosts, D);
    for node in [A, B, C] {
        wipe(&mut hosts, node, Start::Auto);
    }
    reaches(&mut hosts, 40, &[A, B, C, D]);
    assert_eq!(write(&mut hosts, A), count + 1);
}

#[test]
fn empty_bootstrap_nodes_keep_waiting_while_the_survivor_is_stopped_for_its_recovery() {
    let mut hosts = five();
    let count = write(&mut hosts, D);
    for node in [A, B, C] {
        wipe(&mut hosts, node, Start::Auto);
    }
    pass(&mut hosts, 10);
    [D, E]
        .into_iter()
        .for_each(|id| hosts.crash(id, Crash::Kill));
    pass(&mut hosts, 3 * SILENCE);
    recover_and_start(&mut hosts, D);
    reaches(&mut hosts, 40, &[A, B, C, D]);
    assert_eq!(write(&mut hosts, A), count + 1);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn an_extra_node_waits_for_its_vote_so_that_a_permanent_voter_can_always_heal_in_ci() {
    let mut hosts = five();
    continue_from(&mut hosts, A);
    for node in [B, D] {
        wipe(&mut hosts, node, Start::Auto);
    }
    reaches(&mut hosts, 40, &[A, B, D]);
    wipe(&mut hosts, E, Start::Auto);
    pass(&mut hosts, SILENCE);
    assert_eq!(votes(&hosts, A, E), Some(false));
    for reason in [waits_for(&hosts, E), refused_joins(&hosts, A)] {
        assert!(reason.contains("too few of the permanent"), "{reason}");
    }
    wipe(&mut hosts, B, Start::Auto);
    until(&mut hosts, 60, |cluster| is_ready(cluster, B));
}

/// With or without scaling, A, B and C could otherwise bootstrap beside D and E.
#[test]
fn unlisted_voters_get_no_majority_while_the_listed_ones_rejoin() {
    let mut hosts = five();
    for node in [D, E] {
        hosts.settings_mut(node).auto_scale = None;
        restart(&mut hosts, node, Start::Auto);
        pass(&mut hosts, 10);
    }
    continue_from(&mut hosts, A);
    wipe(&mut hosts, D, Start::Auto);
    reaches(&mut hosts, 40, &[A, D]);
    wipe(&mut hosts, E, Start::Auto);
    pass(&mut hosts, SILENCE);
    assert_eq!(votes(&hosts, A, E), Some(false));
    wipe(&mut hosts, B, Start::Auto);
    reaches(&mut hosts, 40, &[A, B, D, E]);
}

#[test]
fn a_voter_becomes_an_extra_node_only_if_the_permanent_ones_stay_ahead() {
    let is_extra = |hosts: &Hosts| {
        let members = member(hosts, A).stats().log.unwrap().members;
        members.iter().any(|status| status.id == D && status.extra)
    };
    let mut hosts = scaling();
    continue_from(&mut hosts, A);
    let add = MemberChange::Add(D, address(D));
    hosts.admin(A, Admin::ChangeMembers(add));
    pass(&mut hosts, 2);
    hosts.start(D);
    reaches(&mut hosts, 20, &[A, D]);
    pass(&mut hosts, 10);
    assert!(!is_extra(&hosts));
    wipe(&mut hosts, B, Start::Auto);
    until(&mut hosts, 40, is_extra);
}

#[test]
fn an_operator_cannot_remove_the_majority_of_the_permanent_voters() {
    let mut hosts = five();
    for node in [A, B, C] {
        let others = [A, B, C, D, E].into_iter().filter(|id| *id != node);
        hosts.admin(
            node,
            Admin::SetAddresses(others.map(|id| (id, address(id))).collect()),
        );
    }
    pass(&mut hosts, 2);
    let refusal = hosts
        .change_members(A, &MemberChange::Remove(C), 10 * T)
        .unwrap_err();
    assert!(
        refusal.to_string().contains("first stop an extra node"),
        "{refusal}"
    );
    hosts.crash(E, Crash::Kill);
    reaches(&mut hosts, 2 * SILENCE, &[A, B, C, D]);
    hosts
        .change_members(A, &MemberChange::Remove(C), 10 * T)
        .unwrap();
}

#[test]
fn a_node_votes_although_its_addition_was_interrupted() {
    let mut hosts = scaling();
    hosts.admin(A, Admin::ChangeMembers(MemberChange::Add(D, address(D))));
    pass(&mut hosts, 2);
    hosts.start(D);
    reaches(&mut hosts, 20, &[A, B, C, D]);
}

#[test]
fn a_promoted_extra_node_stays_a_voter_and_is_reported_while_it_is_missing() {
    let mut hosts = scaling();
    hosts.start(D);
    reaches(&mut hosts, 20, &[A, B, C, D]);
    hosts.admin(A, Admin::ChangeMembers(MemberChange::Promote(D)));
    pass(&mut hosts, 10);
    hosts.crash(D, Crash::Kill);
    pass(&mut hosts, 2 * SILENCE);
    assert_eq!(voters(&hosts).len(), 4);

    let missing = |cluster: &Hosts| member(cluster, A).stats().log.unwrap().missing;
    assert_eq!(missing(&hosts), []);
    wipe(&mut hosts, D, Start::Auto);
    until(&mut hosts, 20, |cluster| missing(cluster) == [D]);
    until(&mut hosts, 20, |cluster| missing(cluster).is_empty());
    assert_eq!(votes(&hosts, A, D), Some(true));
}

#[test]
fn a_node_that_creates_its_files_for_longer_than_the_silence_joins_in_the_end() {
    let mut hosts = scaling();
    hosts.set_job_time(D, Lane::Image, 3 * SILENCE * T / 2..=3 * SILENCE * T / 2);
    hosts.start(D);
    until(&mut hosts, 20, |cluster| votes(cluster, A, D).is_some());
    until(&mut hosts, 2 * SILENCE, |cluster| {
        votes(cluster, A, D).is_none()
    });
    until(&mut hosts, 10 * SILENCE, |cluster| is_ready(cluster, D));
}

/// The slowest sync with which a cluster must make progress, in election timeouts.
const SLOW_SYNC: u32 = 4;

/// Makes the disks of these nodes slow, and lets them measure that.
fn slow_down(hosts: &mut Hosts, nodes: &[NodeId]) {
    for &node in nodes {
        hosts.set_sync_time(node, SLOW_SYNC * T..=SLOW_SYNC * T);
    }
    for _ in 0..4 {
        let result = hosts.call(A, &Write::put(0, 10), 100 * SLOW_SYNC * T);
        result.unwrap().unwrap();
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn on_slow_disks_a_node_is_not_removed_while_it_creates_its_files_in_ci() {
    let mut hosts = five();
    hosts.crash(D, Crash::Kill);
    reaches(&mut hosts, 2 * SILENCE, &[A, B, C, E]);
    slow_down(&mut hosts, &[A, B, C, D, E]);
    hosts.start(D);
    until(&mut hosts, 100 * SLOW_SYNC, |cluster| {
        votes(cluster, A, D).is_some()
    });
    until(&mut hosts, 200 * SLOW_SYNC, |cluster| {
        votes(cluster, A, D) != Some(false)
    });
    assert_eq!(votes(&hosts, A, D), Some(true));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn on_slow_disks_a_node_is_not_removed_while_it_installs_a_snapshot_in_ci() {
    let mut hosts = five();
    let changed_at = |cluster: &Hosts| member(cluster, A).state().membership().since();
    let before = changed_at(&hosts);
    let snapshots = hosts.counts(D).snapshots;
    hosts.partition(&[D]);
    write(&mut hosts, A);
    pass(&mut hosts, 5);
    hosts.admin(A, Admin::Compact);
    pass(&mut hosts, 5);
    hosts.partition(&[]);
    // An installation that deletes several segments takes this long.
    let installation = 8 * SLOW_SYNC * T;
    hosts.set_job_time(D, Lane::Log, installation..=installation);
    slow_down(&mut hosts, &[A, B, C, E]);
    let goal = member(&hosts, A).state().commit();
    until(&mut hosts, 200 * SLOW_SYNC, |cluster| {
        member(cluster, D).state().commit() >= goal
    });
    assert_eq!(changed_at(&hosts), before, "the membership has changed");
    assert!(hosts.counts(D).snapshots > snapshots);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn on_slow_disks_a_stopped_node_is_removed_after_the_given_time_in_ci() {
    let mut hosts = five();
    slow_down(&mut hosts, &[A, B, C, D, E]);
    pass(&mut hosts, 10 * SLOW_SYNC);
    let leader = hosts.leader().unwrap();
    hosts.crash(D, Crash::Kill);
    until(&mut hosts, SILENCE + 5, |cluster| {
        votes(cluster, leader, D).is_none()
    });
}
