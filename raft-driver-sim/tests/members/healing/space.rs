//! Healing on disks that are just large enough, or too small.

use super::*;

const STATE: u64 = 60_000;
/// What the documentation asks for, with a margin for keys and sessions.
const DISK: u64 = 2 * STATE + (32 << 10) + 6_000;

fn with_state() -> Hosts {
    let mut hosts = bootstrapped(3, Start::Auto);
    overwrite(&mut hosts);
    pass(&mut hosts, 4);
    hosts
}

#[track_caller]
fn overwrite(hosts: &mut Hosts) {
    for key in 0..30 {
        let write = Write::put(key, STATE as usize / 30);
        hosts.call(A, &write, 20 * T).unwrap().unwrap();
    }
}

/// Restarts `C` with a state file from which no cluster id can be read.
fn corrupt_state_file(hosts: &mut Hosts) {
    hosts.crash(C, Crash::Kill);
    assert!(hosts.disk(C).flip_bit("state").is_some());
    hosts.start(C);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_damaged_member_deletes_its_old_files_only_if_it_needs_their_space_in_ci() {
    for capacity in [DISK, u64::MAX] {
        let mut hosts = with_state();
        hosts.disk(C).set_capacity(capacity);
        corrupt_state_file(&mut hosts);
        until(&mut hosts, 30, |cluster| is_ready(cluster, C));
        hosts.crash(B, Crash::Kill);
        overwrite(&mut hosts);
        let kept = hosts.disk(C).files("aside/1/snapshots/");
        assert_eq!(kept.is_empty(), capacity == DISK);
    }
}

#[test]
fn the_files_of_another_cluster_are_never_deleted() {
    let mut hosts = with_state();
    hosts.waive(Promise::OneLeader);
    hosts.waive(Promise::EqualStates);
    let [_, _, foreign] = [A, B, C].map(|node| wipe(&mut hosts, node, Start::Auto));
    pass(&mut hosts, 1);
    let_a_lead(&mut hosts);
    let before = contents(&foreign, "snapshots/");
    hosts.swap_disk(C, foreign);
    corrupt_state_file(&mut hosts);
    until(&mut hosts, 30, |cluster| is_ready(cluster, C));
    hosts.disk(C).fill(4_000);
    pass(&mut hosts, 20);
    assert!(!before.is_empty() && contents(hosts.disk(C), "aside/1/snapshots/") == before);
}

#[test]
fn a_damaged_member_without_inodes_waits_for_them() {
    let mut hosts = with_state();
    hosts.disk(C).use_up_inodes(0);
    corrupt_state_file(&mut hosts);
    pass(&mut hosts, 30);
    assert!(hosts.view(C).is_some() && !is_ready(&hosts, C));
    hosts.disk(C).end_faults();
    until(&mut hosts, 30, |cluster| is_ready(cluster, C));
}

/// Starts `C` on an empty disk that cannot hold the state, and returns its intact one.
fn boot_without_volume(hosts: &mut Hosts) -> SimDir {
    let volume = hosts.wipe(C);
    hosts.disk(C).set_capacity(STATE * 3 / 2);
    hosts.start(C);
    pass(hosts, 40);
    assert_eq!(member(hosts, C).identity(), None);
    volume
}

#[test]
fn an_intact_disk_is_not_removed_for_one_that_cannot_hold_the_state() {
    let mut hosts = with_state();
    let volume = boot_without_volume(&mut hosts);
    hosts.crash(B, Crash::Kill);
    hosts.swap_disk(C, volume);
    hosts.start(C);
    write(&mut hosts, C);
}

#[test]
fn a_replacement_is_reported_as_too_small_only_once_it_has_measured_its_disk() {
    let has_warned = |hosts: &Hosts| {
        let (names, bits) = member(hosts, A).markers();
        let bit = names.iter().position(|name| *name == "ReplacementTooSmall");
        bits >> bit.unwrap() & 1 == 1
    };
    for is_full in [false, true] {
        let mut hosts = with_state();
        wipe(&mut hosts, C, Start::Auto);
        hosts.set_stalled(C, Lane::Transfer, true);
        pass(&mut hosts, 30);
        assert!(!has_warned(&hosts) && !is_ready(&hosts, C));
        if is_full {
            hosts.disk(C).set_capacity(0);
        }
        hosts.set_stalled(C, Lane::Transfer, false);
        pass(&mut hosts, 30);
        assert_eq!(
            (has_warned(&hosts), is_ready(&hosts, C)),
            (is_full, !is_full)
        );
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_small_replacement_is_admitted_when_it_has_grown_or_the_state_has_shrunk_in_ci() {
    for grows in [true, false] {
        let mut hosts = with_state();
        boot_without_volume(&mut hosts);
        if grows {
            hosts.disk(C).set_capacity(DISK);
        } else {
            _ = hosts.call(A, &Write::clear(), T).unwrap().unwrap();
        }
        until(&mut hosts, 20, |cluster| is_ready(cluster, C));
    }
}

#[test]
fn a_disk_is_not_removed_while_the_other_follower_cannot_catch_up() {
    let mut hosts = bootstrapped(3, Start::Auto);
    hosts.disk(B).set_capacity(STATE / 2);
    overwrite(&mut hosts);
    let volume = wipe(&mut hosts, C, Start::Auto);
    pass(&mut hosts, 40);
    hosts.crash(C, Crash::Kill);
    hosts.swap_disk(C, volume);
    hosts.start(C);
    hosts.call(A, &Write::clear(), 20 * T).unwrap().unwrap();
}

/// The window that `healing.md` describes.
#[test]
fn a_removal_that_only_the_leader_has_stored_needs_the_third_voter() {
    let mut hosts = bootstrapped(3, Start::Auto);
    let volume = wipe(&mut hosts, C, Start::Auto);
    until(&mut hosts, 15, |cluster| votes(cluster, A, C).is_none());
    hosts.crash(B, Crash::PowerCut);
    hosts.swap_disk(C, volume);
    hosts.start(C);
    pass(&mut hosts, 30);
    assert_eq!(hosts.leader(), None);
    hosts.start(B);
    until(&mut hosts, 40, |cluster| is_ready(cluster, C));
    assert_eq!(write(&mut hosts, C), 2);
}
