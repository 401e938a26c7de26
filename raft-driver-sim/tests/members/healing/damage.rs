//! Damaged, outdated and superseded directories.

use std::sync::Arc;

use raft_driver_sim::{Random, Stream};

use super::*;
use crate::members::helpers::{state_file, state_file_before_first_term};

pub(super) fn corrupt(hosts: &mut Hosts, node: NodeId, name: &str) {
    hosts.crash(node, Crash::PowerCut);
    let file = hosts.disk(node).open(name).unwrap();
    // A log gets over damage to its first frame, which holds only names.
    let offset = if name.starts_with("log/") { 100 } else { 20 };
    file.write_at(offset, b"damage")
        .and_then(|()| file.sync())
        .unwrap();
}

#[test]
fn the_disk_id_goes_with_the_vote() {
    let mut hosts = bootstrapped(3, Start::Auto);
    let disk = member(&hosts, C).disk();
    hosts.crash(C, Crash::Kill);
    hosts.disk(C).remove("state").unwrap();
    hosts.start(C);
    assert_eq!(member(&hosts, C).identity(), None);
    until(&mut hosts, 18, |cluster| is_ready(cluster, C));
    assert_ne!(member(&hosts, C).disk(), disk);
}

#[test]
fn damage_on_every_host_causes_no_bootstrap_and_changes_no_file() {
    let mut hosts = bootstrapped(3, Start::Auto);
    for (node, name) in [(A, "state"), (B, "log/0000000001"), (C, "founding")] {
        corrupt(&mut hosts, node, name);
    }
    let before = [A, B, C].map(|node| contents(hosts.disk(node), ""));
    [A, B, C].into_iter().for_each(|node| hosts.start(node));
    pass(&mut hosts, 30);
    assert_eq!(hosts.leader(), None);
    assert!([A, B, C].map(|node| contents(hosts.disk(node), "")) == before);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn damaged_files_are_kept_whole_through_a_power_cut_at_any_call_in_ci() {
    for calls in 0..32 {
        let mut hosts = bootstrapped(3, Start::Auto);
        corrupt(&mut hosts, C, "log/0000000001");
        let before = contents(hosts.disk(C), "");
        hosts.start(C);
        hosts.crash_at(C, Moment::InJob(Lane::Log, calls), Crash::TornPowerCut);
        until(&mut hosts, 15, |cluster| cluster.view(C).is_none());
        hosts.start(C);
        until(&mut hosts, 30, |cluster| is_ready(cluster, C));
        let kept = ["aside/1/", "aside/2/"]
            .map(|folder| contents(hosts.disk(C), folder))
            .concat();
        assert!(
            before.iter().all(|file| kept.contains(file)),
            "after {calls} calls"
        );
    }
}

/// Bootstraps another cluster on the same hosts, and returns its former disk to `C`.
fn expect_refusal_by_another_cluster(hosts: &mut Hosts) {
    let [_, _, damaged] = [A, B, C].map(|node| wipe(hosts, node, Start::Auto));
    assert_eq!(write(hosts, A), 1);
    hosts.swap_disk(C, damaged);
    hosts.start(C);
    pass(hosts, 30);
    assert!(waits_for(hosts, C).contains("separately bootstrapped"));
}

#[test]
fn a_damaged_disk_joins_no_other_cluster() {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.waive(Promise::OneLeader);
    hosts.waive(Promise::EqualStates);
    corrupt(&mut hosts, C, "log/0000000001");
    expect_refusal_by_another_cluster(&mut hosts);
}

/// A cluster with one write, in which `C` has crashed, and has got back the state file that `copy`
/// has returned at the start.
fn with_old_state_file(copy: fn(&mut Hosts, NodeId) -> Vec<u8>) -> Hosts {
    let mut hosts = started(3, Start::Auto);
    let early = copy(&mut hosts, C);
    let_a_lead(&mut hosts);
    pass(&mut hosts, 6);
    hosts.crash(C, Crash::Kill);
    let file = hosts.disk(C).create("state").unwrap();
    file.write_at(0, &early).and_then(|()| file.sync()).unwrap();
    hosts
}

#[test]
fn a_disk_whose_state_file_is_older_than_its_log_heals() {
    let before_bootstrap = with_old_state_file(|hosts, node| state_file(hosts, node));
    let before_first_term = with_old_state_file(state_file_before_first_term);
    for mut hosts in [before_bootstrap, before_first_term] {
        hosts.expect_error(C, "an older copy than the log");
        hosts.settings_mut(C).start = Start::Restart;
        hosts.start(C);
        stops(&mut hosts, C, "an older copy than the log");
        restart(&mut hosts, C, Start::Auto);
        until(&mut hosts, 40, |cluster| is_ready(cluster, C));
        assert_eq!(write(&mut hosts, C), 2);
    }
}

#[test]
fn a_survivor_whose_state_file_is_older_than_its_log_can_be_recovered() {
    let mut hosts = with_old_state_file(state_file_before_first_term);
    hosts.waive(Promise::OneLeader);
    hosts.waive(Promise::EqualStates);
    hosts.partition(&[C]);
    let disk = Arc::new(hosts.disk(C).clone());
    let random = Box::new(Random::new(1, Stream::Script));
    assert!(raft_replica::member::recover(disk, random, Duration::ZERO, |_| true).unwrap());
    hosts.start(C);
    assert_eq!(write(&mut hosts, C), 2);
}

#[test]
fn a_disk_with_an_old_state_file_joins_no_other_cluster_even_without_its_log() {
    for has_log in [true, false] {
        // A crash between an admission and the new log leaves the same state file.
        let mut hosts = with_old_state_file(|hosts, node| {
            until(hosts, 10, |cluster| {
                !cluster.disk(node).files("log/").is_empty()
            });
            state_file(hosts, node)
        });
        hosts.waive(Promise::OneLeader);
        hosts.waive(Promise::EqualStates);
        if !has_log {
            hosts.disk(C).remove("log/0000000001").unwrap();
            hosts.expect_error(C, "the log is missing");
            hosts.settings_mut(C).start = Start::Restart;
            hosts.start(C);
            stops(&mut hosts, C, "the log is missing");
        }
        expect_refusal_by_another_cluster(&mut hosts);
    }
}

#[test]
fn a_damaged_disk_joins_no_other_cluster_even_with_a_state_file_from_before_its_first_term() {
    for has_snapshot in [false, true] {
        let mut hosts = started(3, Start::Auto);
        hosts.waive(Promise::OneLeader);
        hosts.waive(Promise::EqualStates);
        let early = state_file_before_first_term(&mut hosts, C);
        let_a_lead(&mut hosts);
        if has_snapshot {
            hosts.admin(C, Admin::Compact);
        }
        pass(&mut hosts, 6);
        corrupt(&mut hosts, C, "disk");
        let disk = hosts.disk(C);
        disk.create("state").unwrap().write_at(0, &early).unwrap();
        assert_eq!(disk.files("snapshots/").len(), usize::from(has_snapshot));
        if has_snapshot {
            disk.remove("log-end").unwrap();
        }
        expect_refusal_by_another_cluster(&mut hosts);
    }
}

#[test]
fn a_damaged_disk_heals_after_a_bootstrap_that_no_other_node_has_finished() {
    let mut hosts = started(3, Start::Auto);
    for node in [A, B] {
        hosts.set_stalled(node, Lane::Image, true);
    }
    pass(&mut hosts, 10);
    let abandoned = member(&hosts, C).identity().unwrap();
    for node in [A, B, C] {
        hosts.crash(node, Crash::Kill);
        hosts.heal(node);
    }
    pass(&mut hosts, 1);
    corrupt(&mut hosts, C, "log/0000000001");
    let damaged = wipe(&mut hosts, C, Start::Auto);
    [A, B].into_iter().for_each(|node| hosts.start(node));
    assert_eq!(write(&mut hosts, A), 1);
    assert_ne!(member(&hosts, C).identity().unwrap(), abandoned);
    hosts.swap_disk(C, damaged);
    hosts.start(C);
    until(&mut hosts, 30, |cluster| is_ready(cluster, C));
    assert_eq!(write(&mut hosts, C), 2);
}

#[test]
fn an_old_copy_is_marked_while_the_third_host_is_down() {
    for start in [Start::Restart, Start::Auto] {
        let mut hosts = bootstrapped(3, Start::Auto);
        let copy = contents(hosts.disk(C), "");
        hosts.crash(B, Crash::Kill);
        write(&mut hosts, A);
        hosts.expect_error(C, "old copy");
        hosts.wipe(C);
        hosts.disk(C).hide_birth_times();
        hosts.disk(C).create_folder("log").unwrap();
        for (name, bytes) in copy {
            hosts
                .disk(C)
                .create(&name)
                .unwrap()
                .write_at(0, &bytes)
                .unwrap();
        }
        hosts.settings_mut(C).start = start;
        hosts.start(C);
        pass(&mut hosts, 4);
        assert_eq!(
            hosts
                .error(C)
                .is_some_and(|error| error.contains("old copy")),
            start == Start::Restart
        );
        hosts.crash(A, Crash::Kill);
        hosts.start(B);
        restart(&mut hosts, C, Start::Auto);
        pass(&mut hosts, 15);
        assert_eq!(hosts.leader(), None);
        hosts.start(A);
        until(&mut hosts, 20, |cluster| is_ready(cluster, C));
        assert_eq!(write(&mut hosts, C), 3);
    }
}

#[test]
fn after_a_recovery_former_members_stop_for_good_and_empty_ones_rejoin() {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.waive(Promise::OneLeader);
    hosts.waive(Promise::EqualStates);
    hosts.partition(&[C]);
    hosts.crash(C, Crash::Kill);
    let random = Box::new(Random::new(1, Stream::Script));
    assert!(
        raft_replica::member::recover(
            Arc::new(hosts.disk(C).clone()),
            random,
            Default::default(),
            |_| true
        )
        .unwrap()
    );
    hosts.start(C);
    assert_eq!([C, C, A].map(|node| write(&mut hosts, node)), [2, 3, 2]);
    let term = hosts.view(C).unwrap().term;
    hosts.partition(&[]);
    [A, B]
        .into_iter()
        .for_each(|node| hosts.expect_error(node, "recovered without this node"));
    for node in [A, B, A, B] {
        hosts.start(node);
        stops(&mut hosts, node, "recovered without this node");
        assert!(!hosts.disk(node).files("log/").is_empty());
    }
    for (node, first) in [(A, Start::Auto), (B, Start::Join)] {
        wipe(&mut hosts, node, first);
        restart(&mut hosts, node, Start::Auto);
    }
    until(&mut hosts, 10, |cluster| {
        is_ready(cluster, A) && is_ready(cluster, B)
    });
    assert_eq!(
        (write(&mut hosts, A), hosts.view(A).unwrap().term),
        (4, term)
    );
}

#[test]
fn a_member_stops_when_its_log_is_deleted_under_it() {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.expect_error(C, "were deleted");
    hosts.disk(C).remove("log/0000000001").unwrap();
    stops(&mut hosts, C, "were deleted");
    hosts.start(C);
    until(&mut hosts, 18, |cluster| is_ready(cluster, C));
}

#[test]
fn the_log_of_another_cluster_is_refused() {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.waive(Promise::OneLeader);
    hosts.waive(Promise::EqualStates);
    let [_, _, foreign] = [A, B, C].map(|node| wipe(&mut hosts, node, Start::Auto));
    pass(&mut hosts, 1);
    let_a_lead(&mut hosts);
    hosts.expect_error(C, "separately bootstrapped");
    let own = hosts.swap_disk(C, foreign);
    let file = hosts.disk(C).create("state").unwrap();
    file.write_at(0, &contents(&own, "state")[0].1).unwrap();
    hosts.settings_mut(C).start = Start::Restart;
    hosts.start(C);
    stops(&mut hosts, C, "separately bootstrapped");
}
