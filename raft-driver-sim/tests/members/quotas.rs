//! Writes that fail although the disk reports free space.

use std::time::Duration;

use raft_driver_sim::cluster::{Crash, Setup, SimDir, Write};
use raft_replica::member::{Admin, Lane};
use raft_replica::{CommandError, Refusal};

use super::helpers::*;

const RESERVE: u64 = 64_000;
const VALUE: usize = 2_500;
const SHORTAGES: [fn(&SimDir); 2] = [|disk| disk.use_up_quota(0), |disk| disk.use_up_inodes(0)];

fn cluster() -> Nodes {
    let mut setup = Setup::default();
    setup.limits.log = RESERVE;
    setup.options.heartbeat_interval = T / 4;
    let mut cluster = bootstrap(&setup);
    cluster.run_for(4 * T).unwrap();
    cluster
}

/// Elects another leader, for which every member must store a vote.
fn change_leader(cluster: &mut Nodes) {
    let (former, term) = leader(cluster);
    let has_changed = |cluster: &mut Nodes| VOTERS.iter().all(|id| view(cluster, *id).term > term);
    // A transfer times out if its target is waiting to repeat a write.
    let mut attempts = (0..3).map(|_| {
        cluster.admin(former, Admin::Transfer(None));
        cluster.run_until(4 * T, has_changed).unwrap()
    });
    assert!(attempts.any(|has_changed| has_changed));
    cluster.run_for(4 * T).unwrap();
}

/// A log file takes the last bytes little by little, and again whenever some are freed.
#[test]
fn members_vote_read_and_delete_on_disks_that_have_filled_slowly() {
    let mut cluster = cluster();
    let leave = |cluster: &mut Nodes, free: u64| {
        for disk in VOTERS.map(|id| cluster.disk(id)) {
            disk.set_capacity(disk.used() + free);
        }
        cluster.run_for(12 * T).unwrap();
    };
    for free in [RESERVE / 4, RESERVE / 8, 0, 0] {
        leave(&mut cluster, free);
    }
    for _ in 0..2 {
        let (node, _) = leader(&mut cluster);
        let deleted = cluster.call(node, &Write::clear(), TIMEOUT);
        deleted.unwrap().unwrap();
        leave(&mut cluster, 0);
        cluster.crash(node, Crash::Kill);
        cluster.start(node);
        VOTERS.into_iter().for_each(|id| _ = read(&mut cluster, id));
    }
}

#[test]
fn spare_files_take_back_what_a_write_has_borrowed_while_the_disk_is_short() {
    let mut cluster = cluster();
    let (node, _) = leader(&mut cluster);
    let disk = cluster.disk(node).clone();
    let whole = RESERVE / 32;
    let held = || disk.files("reserve/1")[0].1;
    assert_eq!(held(), whole);
    // The member compacts its log, and loses that space too.
    for _ in 0..3 {
        cluster.run_for(4 * T).unwrap();
        disk.set_capacity(disk.used());
    }
    let deleted = cluster.call(node, &Write::clear(), TIMEOUT);
    deleted.unwrap().unwrap();
    run_until(&mut cluster, |_| held() < whole);
    disk.set_capacity(disk.used() + RESERVE / 4);
    cluster.run_for(12 * T).unwrap();
    assert_eq!(held(), whole);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn members_vote_read_and_delete_in_a_sudden_shortage_and_write_again_after_it_in_ci() {
    for (shortage, restarts) in SHORTAGES
        .into_iter()
        .flat_map(|shortage| [(shortage, false), (shortage, true)])
    {
        let mut cluster = cluster();
        VOTERS.iter().for_each(|id| shortage(cluster.disk(*id)));
        change_leader(&mut cluster);
        for node in VOTERS.into_iter().filter(|_| restarts) {
            cluster.crash(node, Crash::PowerCut);
            cluster.start(node);
        }
        change_leader(&mut cluster);
        for node in VOTERS {
            assert_eq!(read(&mut cluster, node), 1);
            assert!(!log_status(&cluster, node).has_room);
        }
        let (node, _) = leader(&mut cluster);
        let refused = cluster.call(node, &Write::put(1, VALUE), TIMEOUT).unwrap();
        assert_eq!(refused.unwrap_err(), CommandError::Refused(Refusal::Full));
        cluster
            .call(node, &Write::clear(), TIMEOUT)
            .unwrap()
            .unwrap();

        VOTERS.iter().for_each(|id| cluster.disk(*id).end_faults());
        cluster.run_for(10 * T).unwrap();
        for node in VOTERS {
            write(&mut cluster, node);
            assert_eq!(cluster.counts(node).starts, 1 + u32::from(restarts));
        }
    }
}

#[test]
fn members_vote_although_another_program_takes_the_space_that_they_have_released() {
    for shortage in SHORTAGES {
        let mut cluster = cluster();
        for _ in 0..3 {
            let term = view(&cluster, VOTERS[0]).term;
            for node in VOTERS {
                shortage(cluster.disk(node));
                cluster.crash(node, Crash::Kill);
                cluster.start(node);
            }
            run_until(&mut cluster, |cluster| {
                VOTERS.iter().all(|id| view(cluster, *id).term > term)
            });
        }
        VOTERS.iter().for_each(|id| cluster.disk(*id).end_faults());
        cluster.run_for(10 * T).unwrap();
        write(&mut cluster, VOTERS[0]);
    }
}

#[test]
fn the_log_does_not_fill_a_quota_that_holds_the_state() {
    const KEYS: u64 = 40;
    let mut cluster = cluster();
    for node in VOTERS {
        let disk = cluster.disk(node);
        disk.set_capacity(2 * KEYS * VALUE as u64 + RESERVE * 5 / 4);
        disk.hide_capacity();
    }
    let (node, term) = leader(&mut cluster);
    for number in 0..8 * KEYS {
        let result = cluster.call(node, &Write::put(number % KEYS, VALUE), TIMEOUT);
        result.unwrap().unwrap();
    }
    assert_eq!(leader(&mut cluster), (node, term));
}

/// A quota does not show in the free space, so a member stores that file even if it leaves no space
/// for a snapshot.
#[test]
fn the_last_state_does_not_make_a_quota_look_full() {
    const KEYS: u64 = 40;
    let mut cluster = cluster();
    let (node, _) = leader(&mut cluster);
    let overwrite = |cluster: &mut Nodes, count| {
        for number in 0..count {
            let result = cluster.call(node, &Write::put(number % KEYS, VALUE), TIMEOUT);
            result.unwrap().unwrap();
        }
    };
    overwrite(&mut cluster, KEYS);
    cluster.admin(node, Admin::Compact);
    cluster.run_for(4 * T).unwrap();
    overwrite(&mut cluster, 1);
    cluster.run_for(Duration::from_secs(6)).unwrap();
    let disk = cluster.disk(node);
    assert!(!disk.files("last-state").is_empty());
    disk.set_capacity(2 * KEYS * VALUE as u64 + RESERVE * 3 / 2);
    disk.hide_capacity();
    // A restart makes the member probe for a quota.
    cluster.crash(node, Crash::Kill);
    cluster.start(node);
    lead(&mut cluster, node);
    let (_, term) = leader(&mut cluster);
    overwrite(&mut cluster, 3 * KEYS);
    let (names, bits) = cluster.member(node).unwrap().member().markers();
    let failed = names.iter().position(|name| *name == "SnapshotWriteFailed");
    assert_eq!(bits >> failed.unwrap() & 1, 0);
    assert_eq!(leader(&mut cluster), (node, term));
}

/// The capacity is measured exactly only while no job changes the snapshot files.
#[test]
fn the_log_leaves_space_for_a_snapshot_if_the_first_job_on_snapshots_hangs() {
    const KEYS: u64 = 40;
    const STATE: u64 = KEYS * VALUE as u64;
    const CAPACITY: u64 = 2 * STATE + 2 * RESERVE;
    let mut cluster = cluster();
    let (leader, _) = leader(&mut cluster);
    let [follower, _] = others(leader);
    let overwrite = |cluster: &mut Nodes, count| {
        for number in 0..count {
            let result = cluster.call(leader, &Write::put(number % KEYS, VALUE), TIMEOUT);
            result.unwrap().unwrap();
        }
    };
    overwrite(&mut cluster, KEYS);
    cluster.admin(follower, Admin::Compact);
    cluster.run_for(4 * T).unwrap();
    cluster.crash(follower, Crash::Kill);
    cluster.disk(follower).set_capacity(CAPACITY);
    cluster.start(follower);
    cluster.set_stalled(follower, Lane::Image, true);
    overwrite(&mut cluster, 3 * KEYS);
    let files = cluster.disk(follower).files("log/");
    let log: u64 = files.iter().map(|(_, bytes)| bytes).sum();
    assert!(log + 2 * STATE < CAPACITY, "{log}");

    cluster.set_stalled(follower, Lane::Image, false);
    change_leader(&mut cluster);
    write(&mut cluster, follower);
}

#[test]
fn snapshots_leave_space_for_a_first_entry_if_another_program_takes_what_they_free() {
    let mut cluster = cluster();
    // Such a program has taken the spare files at an earlier failure.
    for node in VOTERS {
        cluster.crash(node, Crash::Kill);
        let disk = cluster.disk(node);
        (1..=4).for_each(|number| {
            raft_replica::files::Dir::remove(disk, &format!("reserve/{number}")).unwrap()
        });
        disk.fill(RESERVE / 8);
        cluster.start(node);
    }
    cluster.run_for(4 * T).unwrap();
    let (node, _) = leader(&mut cluster);
    while cluster.call(node, &Write::clear(), 4 * T).unwrap().is_ok() {
        cluster.run_for(8 * T).unwrap();
    }
    for node in VOTERS {
        let free = raft_replica::files::Dir::free(cluster.disk(node)).unwrap();
        // The member deletes its spare files when a write needs their space.
        let spare: u64 = cluster
            .disk(node)
            .files("reserve/")
            .iter()
            .map(|file| file.1)
            .sum();
        assert!(free + spare > RESERVE / 64, "{free} + {spare}");
    }
}

#[test]
fn the_log_does_not_fill_a_quota_while_a_snapshot_takes_long() {
    let mut cluster = cluster();
    let (node, _) = leader(&mut cluster);
    let slow = others(node)[0];
    cluster.disk(slow).set_capacity(6 * RESERVE);
    cluster.disk(slow).hide_capacity();
    cluster.set_stalled(slow, Lane::Image, true);
    for number in 0..8 * RESERVE / VALUE as u64 {
        let result = cluster.call(node, &Write::put(number % 8, VALUE), TIMEOUT);
        result.unwrap().unwrap();
    }
    let log: u64 = cluster
        .disk(slow)
        .files("log/")
        .iter()
        .map(|(_, bytes)| bytes)
        .sum();
    assert!(log < 4 * RESERVE, "{log}");
    cluster.set_stalled(slow, Lane::Image, false);
    write(&mut cluster, slow);
}
