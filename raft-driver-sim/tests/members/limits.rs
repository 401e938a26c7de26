//! Members on full or slow disks, and on slow links.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::cluster::{Cluster, Crash, Ledger, Moment, Setup, Write};
use raft_driver_sim::{Conditions, Random, Stream};
use raft_replica::member::{Admin, Lane, MemberChange, recover};
use raft_replica::{CommandError, Refusal};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

const SECOND: Duration = Duration::from_secs(1);
const WITHIN: Duration = Duration::from_secs(10);
const SEGMENT: u64 = 32_000;
const DISK: u64 = 200_000;
const VALUE: usize = 2_500;

fn setup() -> Setup {
    let mut setup = Setup::default();
    setup.spares = 0;
    setup.options.heartbeat_interval = setup.options.election_timeout / 4;
    setup
}

/// Three members and their leader. Followers get a small disk first.
fn with_small_disks(count: u64) -> Result<(Cluster<'static, Ledger>, NodeId)> {
    let mut setup = setup();
    setup.limits.log = SEGMENT;
    let mut cluster = Ledger::cluster(&setup, count)?;
    let leader = cluster.elect(WITHIN)?;
    for place in 1..=count {
        cluster
            .disk(NodeId((leader.0 + place) % 3))
            .set_capacity(DISK);
    }
    cluster.run_for(2 * SECOND)?;
    Ok((cluster, leader))
}

fn on_both_transports(test: fn(Setup) -> Result) -> Result {
    [false, true].into_iter().try_for_each(|wire| {
        let mut setup = setup();
        setup.wire = wire;
        test(setup)
    })
}

/// Stores more than a small disk holds, and returns whether a value was refused for that reason.
fn overfill(cluster: &mut Cluster<'_, Ledger>, node: NodeId) -> Result<bool> {
    for key in 0..DISK / VALUE as u64 {
        if cluster.call(node, &Write::put(key, VALUE), SECOND / 2)?
            == Err(CommandError::Refused(Refusal::Full))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn a_deletion_frees_all_disks(cluster: &mut Cluster<'_, Ledger>, node: NodeId) -> Result {
    cluster.call(node, &Write::clear(), WITHIN)??;
    cluster.run_for(10 * SECOND)?;
    for node in cluster.node_ids() {
        let disk = cluster.disk(node);
        assert!(
            disk.used() <= 2 * SEGMENT + SEGMENT / 8,
            "node {node}: {:?}",
            disk.files("")
        );
        cluster.call(node, &Write::put(0, VALUE), WITHIN)??;
        assert_eq!(cluster.read(node, WITHIN)?.bytes(), VALUE);
    }
    Ok(())
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_log_does_not_fill_disks_that_hold_the_state_in_ci() -> Result {
    let (mut cluster, leader) = with_small_disks(3)?;
    for number in 0..2 * DISK / VALUE as u64 {
        cluster.call(leader, &Write::put(number % 20, VALUE), WITHIN)??;
    }
    assert_eq!(cluster.leaders().len(), 1);
    Ok(())
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn followers_accept_what_a_leader_with_an_equal_disk_of_the_documented_size_has_accepted_in_ci()
-> Result {
    const RESERVE: u64 = 64_000;
    let keys = 25;
    let value = RESERVE / 16;
    let mut setup = setup();
    setup.limits.log = RESERVE;
    setup.jobs = SECOND / 500..=SECOND / 100;
    let mut cluster = Ledger::cluster(&setup, 3)?;
    let leader = cluster.elect(WITHIN)?;
    // The margin is for the keys and the client sessions in a snapshot, and for the small files.
    let state = keys * value + 2_456;
    for node in cluster.node_ids() {
        cluster.disk(node).set_capacity(2 * state + RESERVE);
    }
    cluster.run_for(2 * SECOND)?;
    // An entry that the followers drop is resent only with the next heartbeat.
    let limit = setup.options.heartbeat_interval * 3 / 4;
    for number in 0..4 * keys {
        cluster.call(leader, &Write::put(number % keys, value as usize), limit)??;
    }
    Ok(())
}

#[test]
fn members_with_full_disks_restart_serve_reads_and_take_a_deletion() -> Result {
    let (mut cluster, leader) = with_small_disks(3)?;
    assert!(overfill(&mut cluster, leader)?);
    let stored = cluster.read(leader, WITHIN)?.bytes();
    assert!(stored as u64 > DISK / 3, "{stored}");
    for node in cluster.node_ids() {
        cluster.crash(node, Crash::PowerCut);
        cluster.start(node);
    }
    for node in cluster.node_ids() {
        assert_eq!(cluster.read(node, WITHIN)?.bytes(), stored);
    }
    a_deletion_frees_all_disks(&mut cluster, leader)
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_write_that_fits_on_no_disk_ends_and_holds_up_no_other_in_ci() -> Result {
    for offset in 0..2 {
        let (mut cluster, leader) = with_small_disks(3)?;
        let node = NodeId((leader.0 + offset) % 3);
        let oversized = Write::pad(DISK as usize);
        let first = cluster.propose(node, &oversized)?;
        let second = cluster.propose(node, &Write::put(0, VALUE))?;
        cluster.run_for(WITHIN)?;
        let results = [(); 2].map(|()| cluster.next_answer(node).unwrap());
        assert_eq!(results[0], (first, Err(CommandError::Unknown(None))));
        assert!(results[1].0 == second && results[1].1.is_ok());
        assert_eq!(cluster.propose(node, &oversized), Err(Refusal::Full));
        // Each member has tried it once. Further attempts cause no election, and no other client is
        // refused.
        let elections = cluster.leaders().len();
        assert!(elections <= 5, "{:?}", cluster.leaders());
        for _ in 0..20 {
            let _ = cluster.propose(node, &oversized);
            cluster.run_for(SECOND)?;
            cluster.call(NodeId((node.0 + 1) % 3), &Write::put(0, VALUE), WITHIN)??;
        }
        assert!(cluster.leaders().len() <= elections + 1);
    }
    Ok(())
}

#[test]
fn requests_that_wait_for_space_keep_their_order() -> Result {
    let (mut cluster, leader) = with_small_disks(3)?;
    let mut tickets = Vec::new();
    for _ in 0..30 {
        for bytes in [5 * VALUE, 5 * VALUE, 0, 0] {
            tickets.extend(cluster.propose(leader, &Write::pad(bytes)));
            cluster.run_for(Duration::ZERO)?;
        }
        cluster.run_for(SECOND / 10)?;
    }
    cluster.run_for(WITHIN)?;
    let results = std::iter::from_fn(|| cluster.next_answer(leader));
    let counts = results
        .map(|(_, result)| Ok(result?.count))
        .collect::<Result<Vec<_>>>()?;
    assert!(
        counts.len() == tickets.len() && counts.is_sorted(),
        "{counts:?}"
    );
    Ok(())
}

#[test]
fn one_full_follower_stops_no_write_and_returns_after_a_deletion() -> Result {
    let (mut cluster, leader) = with_small_disks(1)?;
    assert!(!overfill(&mut cluster, leader)?);
    assert_eq!(cluster.read(leader, WITHIN)?.bytes() as u64, DISK);
    a_deletion_frees_all_disks(&mut cluster, leader)
}

#[test]
fn writes_are_refused_if_the_only_follower_that_runs_is_full() -> Result {
    let (mut cluster, leader) = with_small_disks(1)?;
    cluster.crash(NodeId((leader.0 + 2) % 3), Crash::Kill);
    assert!(overfill(&mut cluster, leader)?);
    cluster.call(leader, &Write::clear(), WITHIN)??;
    Ok(())
}

#[test]
fn a_majority_of_full_followers_accepts_a_deletion() -> Result {
    let (mut cluster, leader) = with_small_disks(2)?;
    assert!(overfill(&mut cluster, leader)?);
    a_deletion_frees_all_disks(&mut cluster, leader)
}

#[test]
fn a_leader_whose_disk_hangs_while_it_frees_space_is_replaced() -> Result {
    let (mut cluster, leader) = with_small_disks(3)?;
    cluster.set_stalled(leader, Lane::Image, true);
    while cluster.call(leader, &Write::put(0, VALUE), SECOND)?.is_ok() {}
    assert_eq!(cluster.leader(), Some(leader));
    cluster.stall_disk(leader);
    cluster.call(NodeId((leader.0 + 1) % 3), &Write::put(0, VALUE), WITHIN)??;
    Ok(())
}

#[test]
fn a_leader_whose_disk_hangs_in_a_read_is_replaced_although_its_queues_are_full() -> Result {
    let mut setup = setup();
    setup.limits.uncommitted = VALUE;
    setup.limits.backlog = VALUE;
    let mut cluster = Ledger::cluster(&setup, 1)?;
    for node in cluster.node_ids() {
        cluster.crash(node, Crash::Kill);
        cluster.settings_mut(node).keep_slow_leader = true;
        cluster.start(node);
    }
    let leader = cluster.elect(WITHIN)?;
    let [client, lagging] = [1, 2].map(|offset| NodeId((leader.0 + offset) % 3));
    cluster.crash(lagging, Crash::Kill);
    for key in 0..20 {
        cluster.call(client, &Write::put(key, VALUE), WITHIN)??;
    }
    cluster.run_for(WITHIN)?;
    cluster.set_stalled(leader, Lane::Apply, true);
    cluster.call(client, &Write::put(0, 2 * VALUE), WITHIN)??;
    cluster.run_for(SECOND)?;
    // The leader must read the entries for this node from its disk.
    cluster.set_stalled(leader, Lane::Log, true);
    cluster.start(lagging);
    cluster.call(client, &Write::pad(0), 2 * WITHIN)??;
    assert_ne!(cluster.leader(), Some(leader));
    Ok(())
}

#[test]
fn a_write_of_3_mib_at_10_mbit_causes_no_election() -> Result {
    let mut setup = setup();
    setup.bandwidth = 10_000_000 / 8;
    setup.network = Conditions::delay(SECOND / 200..=SECOND / 200);
    let mut cluster = Ledger::cluster(&setup, 1)?;
    let leader = cluster.elect(WITHIN)?;
    cluster.call(leader, &Write::pad(3 << 20), 4 * SECOND)??;
    cluster.call(leader, &Write::pad(1), 4 * SECOND)??;
    assert_eq!(cluster.leaders().len(), 1);
    Ok(())
}

#[test]
fn a_removal_is_not_done_before_the_leader_has_synced_it() -> Result {
    let (mut cluster, leader) = with_small_disks(0)?;
    let removal = MemberChange::Remove(NodeId((leader.0 + 1) % 3));
    cluster.stall_disk(leader);
    assert!(
        cluster
            .change_members(leader, &removal, SECOND / 2)
            .is_err()
    );
    cluster.heal(leader);
    cluster.change_members(leader, &removal, WITHIN)?;
    Ok(())
}

#[test]
fn no_failed_call_leaves_a_snapshot_that_fills_the_disk() -> Result {
    let mut setup = setup();
    setup.founders = 1;
    setup.limits.log = 1_000;
    let node = NodeId(0);
    for calls in 0..5 {
        let mut cluster = Ledger::cluster(&setup, 0)?;
        // The bootstrap waits for all lanes.
        cluster.elect(WITHIN)?;
        cluster.set_stalled(node, Lane::Image, true);
        cluster.call(node, &Write::put(0, VALUE), WITHIN)??;
        cluster.stall_disk(node);
        cluster.disk(node).fail_after(calls);
        cluster.set_stalled(node, Lane::Image, false);
        cluster.run_for(SECOND / 10)?;
        assert_eq!(cluster.disk(node).files("snapshots/"), [], "call {calls}");
    }
    Ok(())
}

#[test]
fn a_follower_with_little_space_replaces_a_leader_without_any() -> Result {
    let (mut cluster, leader) = with_small_disks(0)?;
    for node in cluster.node_ids() {
        cluster.disk(node).set_capacity(if node == leader {
            SEGMENT / 8
        } else {
            SEGMENT / 4 * 5
        });
    }
    cluster.run_for(5 * SECOND)?;
    cluster.call(NodeId((leader.0 + 1) % 3), &Write::pad(1), WITHIN)??;
    Ok(())
}

#[test]
fn a_follower_without_space_for_the_old_snapshot_gets_a_new_one_after_a_deletion() -> Result {
    let (mut cluster, leader) = with_small_disks(0)?;
    let follower = NodeId((leader.0 + 1) % 3);
    cluster.disk(follower).set_capacity(SEGMENT / 2 + 500);
    for key in 0..14 {
        cluster.call(leader, &Write::put(key, VALUE), WITHIN)??;
    }
    cluster.run_for(10 * SECOND)?;
    cluster.call(leader, &Write::clear(), WITHIN)??;
    assert_eq!(cluster.read(follower, 2 * WITHIN)?.bytes(), 0);
    Ok(())
}

#[test]
fn a_leader_without_space_for_a_large_command_transfers_leadership() -> Result {
    let (mut cluster, leader) = with_small_disks(0)?;
    cluster.disk(leader).set_capacity(DISK);
    cluster.run_for(2 * SECOND)?;
    cluster.call(
        NodeId((leader.0 + 1) % 3),
        &Write::put(0, DISK as usize / 2),
        WITHIN,
    )??;
    assert_ne!(cluster.leader(), Some(leader));
    Ok(())
}

#[test]
fn a_deletion_uses_the_space_that_another_program_has_left() -> Result {
    let (mut cluster, leader) = with_small_disks(0)?;
    cluster.call(leader, &Write::put(0, 4 * VALUE), WITHIN)??;
    cluster
        .node_ids()
        .for_each(|node| cluster.disk(node).fill(SEGMENT / 10));
    cluster.run_for(3 * SECOND)?;
    cluster.call(leader, &Write::clear(), WITHIN)??;
    assert_eq!(cluster.read(leader, WITHIN)?.bytes(), 0);
    Ok(())
}

/// A follower with a disk of this size returns, after so many writes of a state of 128 KiB. Also
/// returns the leader and that follower.
fn after_absence(capacity: u64, missed: u64) -> Result<(Cluster<'static, Ledger>, NodeId, NodeId)> {
    let mut setup = Setup::default();
    setup.limits.log = 32 << 10;
    setup.limits.packet = 8 << 10;
    setup.bandwidth = 1 << 30;
    setup.jobs = SECOND / 20..=SECOND / 20;
    setup.window = 1 << 20;
    let mut cluster = Ledger::cluster(&setup, 1)?;
    let leader = cluster.elect(10 * SECOND)?;
    let small = NodeId((leader.0 + 1) % 3);
    cluster.disk(small).set_capacity(capacity);
    cluster.crash(small, Crash::Kill);
    for key in 0..missed {
        cluster.call(leader, &Write::put(key % 32, 4_096), 10 * SECOND)??;
    }
    cluster.run_for(2 * SECOND)?;
    cluster.start(small);
    Ok((cluster, leader, small))
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_that_catches_up_keeps_space_for_its_snapshot_in_ci() -> Result {
    for missed in [80, 100, 120] {
        let (mut cluster, leader, small) = after_absence(330 << 10, missed)?;
        // The leader restarts, and can commit nothing new without this follower.
        cluster.crash(NodeId((leader.0 + 2) % 3), Crash::Kill);
        cluster.crash(leader, Crash::PowerCut);
        cluster.start(leader);
        cluster.run_for(30 * SECOND)?;
        cluster.call(small, &Write::put(0, 4_096), 10 * SECOND)??;
    }
    Ok(())
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_without_space_for_a_snapshot_soon_tries_a_newer_one_in_ci() -> Result {
    for seconds in [17, 20, 23] {
        let (mut cluster, leader, small) = after_absence(100 << 10, 200)?;
        cluster.run_for(seconds * SECOND)?;
        cluster.call(leader, &Write::clear(), SECOND)??;
        cluster.read(small, 5 * SECOND)?;
    }
    Ok(())
}

/// The state that is left after a deletion. A small disk holds it twice.
const LEFT: usize = 20 * VALUE;

/// A follower has filled its small disk, and lags. Returns the leader and that follower.
fn with_outdated_follower() -> Result<(Cluster<'static, Ledger>, NodeId, NodeId)> {
    let (mut cluster, leader) = with_small_disks(1)?;
    let small = NodeId((leader.0 + 1) % 3);
    cluster.crash(small, Crash::Kill);
    cluster.call(leader, &Write::put(0, DISK as usize * 9 / 10), WITHIN)??;
    cluster.run_for(3 * SECOND)?;
    cluster.start(small);
    cluster.run_for(3 * SECOND)?;
    assert!(cluster.disk(small).used() > DISK * 8 / 10);
    cluster.call(leader, &Write::put(1, LEFT), WITHIN)??;
    Ok((cluster, leader, small))
}

#[test]
fn a_follower_deletes_its_outdated_state_only_for_a_snapshot_that_it_can_keep() -> Result {
    let (mut cluster, leader, small) = with_outdated_follower()?;
    let outdated = cluster.disk(small).files("snapshots/");
    cluster.call(leader, &Write::put(0, LEFT), WITHIN)??;
    cluster.run_for(20 * SECOND)?;
    assert!(
        cluster
            .disk(small)
            .files("snapshots/")
            .contains(&outdated[0])
    );
    cluster.call(leader, &Write::put(0, 0), WITHIN)??;
    assert_eq!(cluster.read(small, WITHIN)?.bytes(), LEFT);
    a_deletion_frees_all_disks(&mut cluster, small)
}

/// Its files are the only copy besides the new leader's, and its disk would stay full without them.
#[test]
fn a_full_follower_that_the_majority_needs_keeps_its_files_and_the_verdict_names_it() -> Result {
    let (mut cluster, leader, small) = with_outdated_follower()?;
    let next = NodeId((leader.0 + 2) % 3);
    let outdated = cluster.disk(small).files("snapshots/").remove(0);
    cluster.call(leader, &Write::put(0, LEFT), WITHIN)??;
    cluster.run_for(5 * SECOND)?;
    cluster.crash(leader, Crash::Kill);
    cluster.run_for(15 * SECOND)?;
    assert!(cluster.disk(small).files("snapshots/").contains(&outdated));
    for node in [next, small] {
        let verdict = cluster.verdict(node).ok_or("no verdict")?.text;
        let remedy = format!("free disk space on node {small}:");
        assert!(verdict.contains(&remedy), "{verdict}");
    }

    // The reference asks for the size of the data, and the share of the reserve for deletions.
    let disk = cluster.disk(small);
    disk.set_capacity(disk.used() + 2 * LEFT as u64 + SEGMENT / 16);
    assert_eq!(cluster.read(next, WITHIN)?.bytes(), 2 * LEFT);
    cluster.call(next, &Write::clear(), WITHIN)??;
    Ok(())
}

#[test]
fn a_follower_that_has_deleted_its_state_restarts_votes_and_gets_one_from_the_next_leader() -> Result
{
    for (crash, wait) in [
        (Crash::Kill, 0),
        (Crash::PowerCut, 0),
        (Crash::PowerCut, 200),
    ] {
        let (mut cluster, leader, small) = with_outdated_follower()?;
        // This member writes no snapshot, so it will offer entries when it leads.
        let next = NodeId((leader.0 + 2) % 3);
        cluster.set_stalled(next, Lane::Image, true);
        cluster.call(leader, &Write::put(0, 0), WITHIN)??;
        for _ in 0..10_000 {
            if cluster.disk(small).used() > SEGMENT {
                cluster.run_for(SECOND / 1_000)?;
            }
        }
        cluster.set_stalled(leader, Lane::Transfer, true);
        cluster.run_for(wait * SECOND / 1_000)?;
        assert!(cluster.disk(small).used() <= SEGMENT);
        cluster.crash(leader, Crash::Kill);
        cluster.crash(small, crash);
        let disk = Arc::new(cluster.disk(small).clone());
        let random = Box::new(Random::new(1, Stream::Script));
        let refusal = recover(disk, random, SECOND, |_| true).unwrap_err();
        assert!(refusal.to_string().contains("choose another survivor"));
        cluster.start(small);
        assert_eq!(cluster.elect(WITHIN)?, next);
        cluster.run_for(2 * SECOND)?;
        assert_eq!(
            cluster
                .member(small)
                .map(|running| running.machine().applied().0),
            Some(0)
        );
        cluster.heal(next);
        assert_eq!(cluster.read(small, WITHIN)?.bytes(), LEFT);
        // Its last report of a full disk counts for two more seconds.
        cluster.run_for(3 * SECOND)?;
        cluster.call(small, &Write::put(2, VALUE), WITHIN)??;
    }
    Ok(())
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn no_crash_keeps_an_outdated_follower_from_catching_up_in_ci() -> Result {
    for seed in 0..9 {
        let (mut cluster, leader, small) = with_outdated_follower()?;
        cluster.call(leader, &Write::put(0, 0), WITHIN)??;
        for round in 0..100 {
            let lane = [Lane::Image, Lane::Log, Lane::Transfer][(seed + round / 40) % 3];
            let crash = [Crash::Kill, Crash::PowerCut][(seed + round) % 2];
            cluster.crash_at(small, Moment::InJob(lane, seed as u64 / 3), crash);
            cluster.run_for(SECOND / 10)?;
            if cluster.view(small).is_none() {
                cluster.start(small);
            }
        }
        cluster.heal(small);
        assert_eq!(cluster.read(small, WITHIN)?.bytes(), LEFT, "seed {seed}");
    }
    Ok(())
}

#[test]
fn no_write_waits_until_the_blocks_of_old_segments_are_free() -> Result {
    let (mut cluster, leader) = with_small_disks(0)?;
    cluster.set_job_time(leader, Lane::Image, SECOND / 10..=SECOND / 10);
    let disk = cluster.disk(leader).clone();
    let unnamed = || disk.used() - disk.files("").iter().map(|(_, size)| size).sum::<u64>();
    let mut most = 0;
    for _ in 0..100 {
        cluster.call(leader, &Write::pad(VALUE), WITHIN)??;
        cluster.run_for(SECOND / 50)?;
        most = unnamed().max(most);
    }
    assert!(most >= SEGMENT, "{most}");
    cluster.run_for(2 * SECOND)?;
    assert_eq!(unnamed(), 0);
    Ok(())
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_restarted_leader_does_not_overfill_the_followers_that_it_needs_in_ci() -> Result {
    let (mut cluster, leader) = with_small_disks(2)?;
    assert!(overfill(&mut cluster, leader)?);
    for node in cluster.node_ids().filter(|id| *id != leader) {
        cluster.admin(node, Admin::SetPaused(true));
    }
    for key in 100..112 {
        cluster.crash(leader, Crash::Kill);
        cluster.start(leader);
        let _ = cluster.call(leader, &Write::put(key, 4 * VALUE), 3 * SECOND)?;
    }
    a_deletion_frees_all_disks(&mut cluster, leader)
}

#[test]
fn a_removal_does_not_leave_the_commits_to_a_follower_that_turns_out_to_be_full() -> Result {
    let (mut cluster, leader, small) = after_absence(100 << 10, 200)?;
    let other = NodeId((leader.0 + 2) % 3);
    cluster.set_stalled(small, Lane::Transfer, true);
    cluster.run_for(SECOND)?;
    cluster.crash(other, Crash::Kill);
    assert!(
        cluster
            .change_members(leader, &MemberChange::Remove(other), 5 * SECOND)
            .is_err()
    );
    assert_eq!(
        cluster.member(leader).map(|running| running
            .member()
            .state()
            .membership()
            .voters()
            .count()),
        Some(3)
    );
    cluster.heal(small);
    cluster.start(other);
    cluster.call(leader, &Write::clear(), WITHIN)??;
    Ok(())
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_slow_sender_does_not_lengthen_the_pause_after_a_damaged_snapshot_in_ci() -> Result {
    let (mut cluster, leader, follower) = after_absence(u64::MAX, 200)?;
    cluster.set_stalled(leader, Lane::Transfer, true);
    cluster.run_for(20 * SECOND)?;
    assert!(cluster.disk(leader).flip_bit("snapshots/").is_some());
    cluster.heal(leader);
    cluster.read(follower, 5 * SECOND)?;
    Ok(())
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_downloads_its_snapshot_as_soon_as_it_has_space_in_ci() -> Result {
    for seconds in [17, 21] {
        let (mut cluster, _, small) = after_absence(100 << 10, 200)?;
        cluster.run_for(seconds * SECOND)?;
        cluster.disk(small).set_capacity(u64::MAX);
        cluster.read(small, 5 * SECOND)?;
    }
    Ok(())
}

/// A follower's snapshot fills its disk. It has all entries. Returns the leader, that follower and
/// the other.
fn with_full_follower() -> Result<(Cluster<'static, Ledger>, [NodeId; 3])> {
    let (mut cluster, leader) = with_small_disks(0)?;
    let [small, other] = [1, 2].map(|place| NodeId((leader.0 + place) % 3));
    cluster.call(leader, &Write::put(0, LEFT), WITHIN)??;
    cluster.call(leader, &Write::put(1, 3 * LEFT), WITHIN)??;
    cluster.run_for(3 * SECOND)?;
    // It deletes its log first.
    cluster.disk(small).fill(SEGMENT);
    cluster.run_for(3 * SECOND)?;
    cluster.heal(small);
    cluster.disk(small).set_capacity(4 * LEFT as u64 + SEGMENT);
    cluster.run_for(3 * SECOND)?;
    Ok((cluster, [leader, small, other]))
}

#[test]
fn a_new_leader_learns_of_the_commit_for_which_a_follower_has_deleted_its_state() -> Result {
    let (mut cluster, [leader, small, other]) = with_full_follower()?;
    cluster.crash(small, Crash::Kill);
    cluster.call(leader, &Write::clear(), WITHIN)??;
    cluster.call(leader, &Write::put(0, LEFT), WITHIN)??;
    // Before it has stored these commits.
    cluster.crash(other, Crash::PowerCut);
    cluster.run_for(5 * SECOND)?;
    cluster.start(small);
    for _ in 0..2_000 {
        if cluster.disk(small).used() > SEGMENT {
            cluster.run_for(SECOND / 100)?;
        }
    }
    assert!(cluster.disk(small).used() <= SEGMENT);
    cluster.crash(leader, Crash::Kill);
    cluster.crash(small, Crash::PowerCut);
    cluster.start(small);
    cluster.start(other);
    assert_eq!(cluster.read(small, WITHIN)?.bytes(), LEFT);
    Ok(())
}

#[test]
fn a_follower_without_space_for_its_own_snapshot_catches_up_when_the_others_continue() -> Result {
    let (mut cluster, [leader, small, other]) = with_full_follower()?;
    let capacity = 4 * LEFT as u64 + SEGMENT;
    cluster.disk(small).set_capacity(u64::MAX);
    cluster.run_for(5 * SECOND)?;
    cluster.set_stalled(small, Lane::Image, true);
    cluster.call(small, &Write::put(1, 0), WITHIN)??;
    // The leader's snapshot lies within the follower's log.
    cluster.run_for(5 * SECOND)?;
    cluster.call(small, &Write::pad(0), WITHIN)??;
    cluster.disk(small).set_capacity(capacity);
    cluster.heal(small);
    cluster.run_for(5 * SECOND)?;
    cluster.call(other, &Write::put(1, VALUE), WITHIN)??;
    assert_eq!(cluster.read(small, WITHIN)?.bytes(), LEFT + VALUE);
    a_deletion_frees_all_disks(&mut cluster, leader)
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_behind_a_thin_link_uses_its_reserve_if_no_snapshot_comes_in_ci() -> Result {
    on_both_transports(delete_through_a_thin_link)
}

/// No member can write a snapshot, so the follower must store the entries that it has missed before
/// it can open a session.
fn delete_through_a_thin_link(mut setup: Setup) -> Result {
    let timeout = 8 * SECOND;
    setup.options.election_timeout = timeout;
    setup.options.heartbeat_interval = timeout / 4;
    setup.limits.log = 4 * SEGMENT;
    setup.limits.packet = VALUE;
    setup.window = 8 * VALUE;
    let mut cluster = Ledger::cluster(&setup, 1)?;
    let leader = cluster.elect(4 * timeout)?;
    let follower = NodeId((leader.0 + 1) % 3);
    for key in 0..60 {
        if key == 40 {
            for node in cluster.node_ids() {
                cluster.admin(node, Admin::Compact);
            }
            cluster.run_for(timeout)?;
        } else if key == 44 {
            cluster.run_for(timeout)?;
            cluster.crash(follower, Crash::Kill);
        }
        cluster.call(leader, &Write::put(key, VALUE), timeout)??;
    }
    for node in cluster.node_ids() {
        let disk = cluster.disk(node);
        disk.set_capacity(disk.used() + 2 * SEGMENT);
    }
    cluster.set_bandwidth(follower, 5_000);
    cluster.start(follower);
    cluster.call(follower, &Write::clear(), 20 * timeout)??;
    Ok(())
}

/// A follower whose disk holds `values` values lags by many entries, and the leader has died.
/// Returns that leader, that follower and the third node.
fn with_lagging_follower(values: u64) -> Result<(Cluster<'static, Ledger>, [NodeId; 3])> {
    let mut setup = setup();
    setup.limits.log = SEGMENT;
    setup.limits.packet = VALUE;
    let mut cluster = Ledger::cluster(&setup, 1)?;
    let leader = cluster.elect(WITHIN)?;
    let small = NodeId((leader.0 + 1) % 3);
    cluster
        .disk(small)
        .set_capacity(values * VALUE as u64 + SEGMENT / 2);
    // The others keep most of the entries that the follower misses, so it could catch up by these.
    for key in 0..155 {
        if key == 115 {
            cluster.run_for(2 * WITHIN)?;
            cluster.crash(small, Crash::Kill);
        }
        cluster.call(leader, &Write::put(key % 70, VALUE), WITHIN)??;
    }
    cluster.run_for(2 * SECOND)?;
    cluster.crash(leader, Crash::Kill);
    cluster.start(small);
    cluster.set_job_time(small, Lane::Image, SECOND / 2..=SECOND / 2);
    Ok((cluster, [leader, small, NodeId((leader.0 + 2) % 3)]))
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_full_follower_that_the_cluster_needs_writes_no_snapshot_for_each_entry_in_ci() -> Result {
    let (mut cluster, [_, small, _]) = with_lagging_follower(140)?;
    assert_eq!(cluster.read(small, WITHIN)?.count(), 155);

    // Only a few disk sizes leave just enough space to crawl, and they shift with the timing.
    for (values, most) in [(150, 6), (151, 8), (152, 6), (153, 6), (154, 8)] {
        let (mut cluster, [_, small, _]) = with_lagging_follower(values)?;
        cluster.set_job_time(small, Lane::Image, SECOND * 3 / 10..=SECOND * 3 / 10);
        let mut snapshots = BTreeSet::new();
        let has_caught_up = cluster.run_until(WITHIN, |cluster| {
            let names = cluster.disk(small).files("snapshots/").into_iter();
            snapshots.extend(
                names
                    .map(|file| file.0)
                    .filter(|name| !name.ends_with(".part")),
            );
            let ledger = cluster
                .member(small)
                .and_then(|running| running.machine().state().ok());
            ledger.is_some_and(|ledger| ledger.count() == 155)
        })?;
        // Catching up by entries would take up to eleven.
        assert!(
            has_caught_up && snapshots.len() <= most,
            "{values}: {snapshots:?}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_snapshot_that_entries_have_overtaken_gives_its_space_back_in_ci() -> Result {
    let (mut cluster, [former, small, next]) = with_lagging_follower(140)?;
    // The first snapshot replaces entries that the leader has deleted.
    let outdated = cluster.disk(small).files("snapshots/").remove(0);
    cluster.run_until(WITHIN, |cluster| {
        !cluster.disk(small).files("").contains(&outdated)
    })?;
    cluster.set_job_time(next, Lane::Transfer, SECOND / 4..=SECOND / 4);
    let is_half = |(name, bytes): &(String, u64)| name.ends_with(".part") && *bytes > 3 * SEGMENT;
    let has_half =
        |cluster: &mut Cluster<'_, Ledger>| cluster.disk(small).files("").iter().any(is_half);
    assert!(cluster.run_until(3 * WITHIN, has_half)?);
    cluster.disk(small).set_capacity(u64::MAX);
    cluster.start(former);
    cluster.read(small, WITHIN)?;
    a_deletion_frees_all_disks(&mut cluster, next)
}

#[test]
fn a_removal_waits_while_a_full_follower_would_be_needed() -> Result {
    let (mut cluster, [leader, _, other]) = with_full_follower()?;
    let removal = cluster.change_members(leader, &MemberChange::Remove(other), 3 * SECOND);
    let reason = removal.unwrap_err().explanation;
    assert!(reason.contains("no majority has room"), "{reason}");
    cluster.call(leader, &Write::clear(), WITHIN)??;
    cluster.change_members(leader, &MemberChange::Remove(other), 2 * WITHIN)?;
    Ok(())
}

#[test]
fn a_former_leader_with_a_long_uncommitted_tail_deletes_its_state_and_catches_up() -> Result {
    for restarts in [false, true] {
        let (mut cluster, small) = with_small_disks(0)?;
        cluster.call(small, &Write::put(0, LEFT), WITHIN)??;
        cluster.run_for(3 * SECOND)?;
        cluster.partition(&[small]);
        super::helpers::append_entries(&mut cluster, small, 300);
        cluster.run_for(3 * SECOND)?;
        cluster.disk(small).set_capacity(170_000);
        let leader = cluster.elect(WITHIN)?;
        for _ in 0..6 {
            cluster.call(leader, &Write::put(0, 78_000), WITHIN)??;
            cluster.run_for(3 * SECOND)?;
        }
        let last = |cluster: &Cluster<'_, Ledger>, id| {
            cluster
                .member(id)
                .map(|running| running.member().state().last_log().index)
        };
        assert!(last(&cluster, small) > last(&cluster, leader));
        cluster.disconnect(leader, small);
        cluster.partition(&[]);
        assert!(cluster.run_until(WITHIN, |cluster| cluster.disk(small).used() < LEFT as u64)?);
        if restarts {
            cluster.crash(small, Crash::PowerCut);
            cluster.start(small);
        }
        // Nothing can be committed any more without this member.
        cluster.crash(NodeId(3 - small.0 - leader.0), Crash::Kill);
        assert_eq!(cluster.read(small, 2 * WITHIN)?.bytes(), 78_000);
        cluster.call(leader, &Write::clear(), WITHIN)??;
    }
    Ok(())
}

/// Like a queue, the state loses a third of its size every few seconds. That is more often than a
/// snapshot can be sent.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_state_that_keeps_shrinking_starves_no_follower_in_ci() -> Result {
    let (mut cluster, leader) = with_small_disks(0)?;
    let follower = NodeId((leader.0 + 1) % 3);
    cluster.crash(follower, Crash::Kill);
    for key in 0..90 {
        cluster.call(leader, &Write::put(key, VALUE), WITHIN)??;
    }
    let token = cluster.admin(leader, Admin::Compact);
    assert!(cluster.run_until(WITHIN, |cluster| cluster.reply(token).is_some())?);
    cluster.set_bandwidth(follower, 18_000);
    cluster.start(follower);
    for _ in 0..12 {
        for bytes in [0, VALUE] {
            for key in 0..30 {
                cluster.call(leader, &Write::put(key, bytes), WITHIN)??;
            }
            cluster.run_for(3 * SECOND)?;
        }
    }
    assert_eq!(cluster.counts(follower).snapshots, 1);
    assert_eq!(cluster.read(follower, WITHIN)?.bytes(), 90 * VALUE);
    Ok(())
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_that_stores_nothing_opens_only_one_session_in_ci() -> Result {
    on_both_transports(open_a_session_on_a_full_disk)
}

fn open_a_session_on_a_full_disk(mut setup: Setup) -> Result {
    setup.limits.log = SEGMENT;
    let mut cluster = Ledger::cluster(&setup, 0)?;
    let leader = cluster.elect(WITHIN)?;
    cluster.run_for(2 * SECOND)?;
    let follower = NodeId((leader.0 + 1) % 3);
    let last = |cluster: &Cluster<'_, Ledger>| {
        let member = cluster.member(leader).unwrap().member();
        member.state().last_log().index.0
    };
    let before = last(&cluster);
    cluster.crash(follower, Crash::Kill);
    cluster.start(follower);
    cluster.disk(follower).fill(0);
    cluster.run_for(60 * SECOND)?;
    assert_eq!(last(&cluster), before + 1);
    cluster.disk(follower).end_faults();
    cluster.run_for(WITHIN)?;
    cluster.call(follower, &Write::pad(0), WITHIN)??;
    Ok(())
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_download_that_pauses_continues_or_is_resumed_in_ci() -> Result {
    on_both_transports(pause_a_download_twice)
}

fn pause_a_download_twice(mut setup: Setup) -> Result {
    setup.limits.log = SEGMENT;
    setup.limits.packet = VALUE;
    setup.window = 2 * VALUE;
    let timeout = setup.options.election_timeout;
    let mut cluster = Ledger::cluster(&setup, 1)?;
    let leader = cluster.elect(WITHIN)?;
    let follower = NodeId((leader.0 + 1) % 3);
    cluster.crash(follower, Crash::Kill);
    for key in 0..200 {
        cluster.call(leader, &Write::put(key, VALUE), WITHIN)??;
    }
    cluster.admin(leader, Admin::Compact);
    cluster.run_for(WITHIN)?;
    cluster.set_bandwidth(follower, 100_000);
    cluster.start(follower);
    for (bytes, pause) in [(50_000, timeout * 7 / 4), (100_000, 4 * timeout)] {
        assert!(cluster.run_until(WITHIN, |cluster| cluster.disk(follower).used() > bytes)?);
        cluster.set_stalled(leader, Lane::Transfer, true);
        cluster.run_for(pause)?;
        cluster.set_stalled(leader, Lane::Transfer, false);
    }
    assert_eq!(cluster.read(follower, WITHIN)?.bytes(), 200 * VALUE);
    let (names, reached) = cluster.member(follower).unwrap().member().markers();
    let has = |name| reached >> names.iter().position(|marker| *marker == name).unwrap() & 1 == 1;
    assert_eq!(has("DownloadTimedOut"), has("DownloadResumed"));
    Ok(())
}

/// It has no reason to try a snapshot of its own, and the leader has none to delete the entry.
#[test]
fn a_full_follower_with_nothing_to_compact_asks_for_a_snapshot_instead_of_a_large_entry() -> Result
{
    let mut setup = setup();
    setup.limits.log = 4 * SEGMENT;
    let mut cluster = Ledger::cluster(&setup, 1)?;
    let leader = cluster.elect(WITHIN)?;
    let follower = NodeId((leader.0 + 1) % 3);
    cluster.call(leader, &Write::put(0, VALUE), WITHIN)??;
    cluster.run_for(WITHIN)?;
    cluster.admin(follower, Admin::Compact);
    cluster.run_for(WITHIN)?;
    let disk = cluster.disk(follower);
    disk.set_capacity(disk.used());
    cluster.run_for(WITHIN)?;
    cluster.call(leader, &Write::pad(SEGMENT as usize), WITHIN)??;
    assert_eq!(cluster.read(follower, WITHIN)?.bytes(), VALUE);
    assert_eq!(cluster.counts(follower).snapshots, 1);
    Ok(())
}
