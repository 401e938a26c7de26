//! Complete members keep their invariants under random faults.

mod clock;
mod compaction;
mod comparisons;
mod database;
mod dir;
mod healing;
mod helpers;
mod history;
mod large_states;
mod last_writes;
mod limits;
mod lost_data;
mod on_disk;
mod outages;
mod overload;
mod packets;
mod pipelining;
mod prepared;
mod programs;
mod quotas;
mod readiness;
mod removed;
mod restored;
mod slow;
mod slow_links;
mod stops;
mod successors;
mod transfers;
mod verdicts;
mod versions;

use raft_driver_sim::cluster::Promise;
use raft_driver_sim::cluster::swarm::{Swarm, Totals};
use raft_driver_sim::timeline::Timeline;

fn run(seeds: impl IntoIterator<Item = u64>) -> Totals {
    let mut sum = Totals::default();
    for seed in seeds {
        let (totals, result) = Swarm::new(seed).brief().run(None);
        result.unwrap();
        sum.add(totals);
    }
    sum
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn random_clusters_keep_all_invariants_in_ci() {
    let totals = run(1..=8);
    assert_eq!(totals.stalls, 0, "the disks had to be enlarged");
    // The faults have effects.
    assert!(
        totals.leaderships > 16 && totals.snapshots > 2 && totals.changes > 0,
        "{totals:?}"
    );
    // Exemptions are counted, and leave most of the time checked.
    assert!(totals.exemptions.values().any(|count| *count > 0));
    let share = |promise| totals.checked[&promise].div_duration_f64(totals.simulated);
    assert!(share(Promise::EqualStates) > 0.9, "{totals:?}");
    assert!(
        (0.01..0.9).contains(&share(Promise::KeepsLeader)),
        "{totals:?}"
    );
    // Each run counts a marker once, and a few brief runs take only some of the rare branches.
    let runs = || totals.markers.values();
    assert!(
        runs().any(|count| *count > 0)
            && runs().any(|count| *count == 0)
            && runs().all(|count| *count <= 8),
        "{totals:?}"
    );
}

/// Entries that the follower must drop would fill its slow link, and starve its download.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_that_has_discarded_its_state_gets_a_snapshot_over_a_slow_link_in_ci() {
    let (totals, result) = Swarm::new(350_172).run(None);
    result.unwrap();
    assert!(totals.markers["StateDiscarded"] > 0);
}

#[track_caller]
fn replay(script: &str) -> Totals {
    let (totals, result) = Swarm::from_script(script).unwrap().run(None);
    result.unwrap();
    assert_eq!(totals.stalls, 0, "the disks had to be enlarged");
    totals
}

/// Runs the scripts in `scripts/`. Each has a comment that describes it.
///
/// A step that cannot apply is skipped, so a change of timing could make a script pass without
/// testing anything. Each therefore names a marker, an exemption or a fault that it must reach. If
/// it no longer does, find another seed.
macro_rules! scripts {
    ($($(#[$attribute:meta])* $name:ident: $file:literal reaches $marker:ident,)*) => {$(
        #[test]
        $(#[$attribute])*
        fn $name() {
            replay_to(include_str!(concat!("scripts/", $file, ".toml")), stringify!($marker));
        }
    )*};
}

#[test]
#[cfg(feature = "wire")]
fn a_clone_serves_the_clients_that_the_other_members_refuse() {
    let totals = replay(include_str!("scripts/clone-beside-wrong-states.toml"));
    assert!(totals.commands > 0);
}

#[track_caller]
fn replay_to(script: &str, name: &str) {
    let totals = replay(script);
    let counts = [
        totals.markers.get(name),
        totals.exemptions.get(name),
        totals.faults.get(name),
    ];
    assert!(
        counts.into_iter().flatten().any(|count| *count > 0),
        "{name} is not reached"
    );
}

scripts! {
    #[ignore = "slow: .ci/run runs it"]
    a_follower_whose_disk_a_snapshot_has_filled_asks_for_a_smaller_one_in_ci: "full-after-snapshot" reaches StuckFollower,
    #[ignore = "slow: .ci/run runs it"]
    an_export_that_a_full_member_asks_for_makes_way_for_a_newer_one_in_ci: "export-for-a-full-disk" reaches ExportDeleted,
    a_preferred_voter_whose_disk_stutters_stays_a_follower: "preferred-disk-stutters" reaches SlowDiskTransfers,
    a_leader_gives_way_although_some_stalls_hit_its_compactions: "stutter-beside-compactions" reaches SlowDiskTransfers,
    a_comparison_during_a_replay_skips_no_entry: "comparison-during-replay" reaches ComparisonSplitsReplay,
    a_rejected_export_of_the_initial_state_is_replaced: "rejected-initial-export" reaches ExportRejected,
    the_only_sender_is_asked_again_after_a_rejected_export: "rejected-export-on-small-disks" reaches ExportRejected,
    an_export_with_unnoticed_damage_is_replaced_by_that_of_a_follower: "unnoticed-damage" reaches ExportRejected,
    large_results_fit_into_the_records_of_a_database: "large-results" reaches LargeResults,
    #[ignore = "slow: .ci/run runs it"]
    deletions_from_a_slow_log_do_not_hold_up_its_writes_in_ci: "deletions-on-slow-disks" reaches SlowSyncTolerated,
    #[cfg(feature = "wire")]
    a_rehearsal_does_not_hide_the_leader_from_a_wiped_member: "rehearsal-of-an-unlisted-leader" reaches ReplacementPromoted,
    without_a_hint_a_long_write_stays_until_the_next_checkpoint: "long-write-without-hint" reaches NoSizeHint,
    a_transfer_to_an_old_copy_loses_no_write: "transfer-to-old-copy" reaches OldCopyRefused,
    #[ignore = "slow: .ci/run runs it"]
    a_permanent_voter_returns_after_a_recovery_without_it_in_ci: "recovery-with-a-vacant-id" reaches ExtraNodeReturned,
    a_leader_accepts_only_what_a_smaller_follower_can_store: "unequal-disks" reaches FollowerIsTight,
    #[ignore = "slow: .ci/run runs it"]
    a_replaced_node_notices_that_its_quota_is_gone_in_ci: "replacement-after-a-quota" reaches QuotaFound,
    #[ignore = "slow: .ci/run runs it"]
    a_database_without_a_hint_is_exported_again_for_a_full_follower_in_ci: "full-follower-without-hint" reaches DownloadFailed,
    a_read_replica_stays_one_whatever_its_settings: "rollout" reaches PowerCutOfAll,
    #[cfg(feature = "wire")]
    #[ignore = "slow: .ci/run runs it"]
    a_recovered_read_replica_takes_part_in_a_bootstrap_in_ci: "rebuild-with-a-former-replica" reaches Rebuild,
    #[ignore = "slow: .ci/run runs it"]
    overload_starves_the_clients_of_no_member_in_ci: "overload" reaches RetryBackoff,
    #[ignore = "slow: .ci/run runs it"]
    a_failed_export_is_repeated_as_soon_as_it_fits_in_ci: "export-after-deletion" reaches ExportFailed,
    a_later_lack_of_inodes_excuses_a_verdict: "inodes-after-a-verdict" reaches LateFault,
    #[ignore = "slow: .ci/run runs it"]
    a_hung_leader_that_the_operator_keeps_excuses_a_verdict_in_ci: "kept-slow-leader" reaches KeptSlowLeader,
    #[ignore = "slow: .ci/run runs it"]
    a_removed_node_without_a_database_makes_no_member_keep_an_export_in_ci: "export-for-a-removed-node" reaches CompactedOnDemand,
    #[ignore = "slow: .ci/run runs it"]
    the_warning_about_exports_ends_when_a_quota_is_gone_in_ci: "warning-after-a-quota" reaches QuotaFound,
    #[ignore = "slow: .ci/run runs it"]
    a_follower_on_a_thin_link_needs_few_snapshots_in_ci: "thin-link" reaches EntriesKeptForFollower,
    a_candidate_whose_disk_has_hung_does_not_hold_up_the_election: "candidate-after-a-hang" reaches HungVoteDiscounted,
    a_snapshot_that_was_sent_for_a_lost_database_makes_way_for_entries: "sent-snapshot-in-the-way" reaches DatabaseRestored,
    a_hung_export_does_not_prolong_the_pause_before_the_next_one: "export-after-a-hang" reaches LongAttemptDiscounted,
    an_export_that_fails_after_a_hang_is_repeated_soon: "retry-after-a-hang" reaches LongAttemptDiscounted,
    a_verdict_is_tested_only_after_a_hung_vote_could_show: "verdict-beside-hung-vote" reaches LaneStall,
    #[ignore = "slow: .ci/run runs it"]
    the_end_of_a_detour_behind_nat_does_not_interrupt_the_lease_in_ci: "detour-behind-nat" reaches DetourUsed,
    #[ignore = "slow: .ci/run runs it"]
    a_wrong_estimate_of_an_export_does_not_keep_entries_in_ci: "overestimated-export" reaches DownloadOutdated,
    #[ignore = "slow: .ci/run runs it"]
    followers_get_time_for_the_entries_that_a_slow_disk_has_held_back_in_ci: "held-entries-on-slow-disks" reaches SlowSyncTolerated,
    #[ignore = "slow: .ci/run runs it"]
    an_export_that_a_full_follower_never_fetches_makes_way_for_entries_in_ci: "export-that-is-never-fetched" reaches DownloadFailed,
    #[ignore = "slow: .ci/run runs it"]
    a_full_follower_opens_a_session_although_its_leader_cannot_write_a_snapshot_in_ci: "session-on-full-disks" reaches FollowerUsesReserve,
    an_export_that_is_not_fetched_makes_way_for_a_later_one: "export-that-blocks-a-later-one" reaches ExportFailed,
    #[ignore = "slow: .ci/run runs it"]
    a_log_that_a_full_database_cannot_apply_makes_way_for_an_export_in_ci: "log-in-the-way-of-an-export" reaches DatabaseOutOfSpace,
    #[ignore = "slow: .ci/run runs it"]
    a_link_that_has_become_thin_carries_no_jumbo_frames_in_ci: "thinned-link" reaches EntryInTransit,
    #[ignore = "slow: .ci/run runs it"]
    the_operator_deletes_files_from_before_the_cluster_id_in_ci: "aside-without-cluster-id" reaches DeletesAside,
    #[ignore = "slow: .ci/run runs it"]
    the_operator_deletes_files_from_before_a_recovery_in_ci: "aside-before-recovery" reaches DeletesAside,
    #[ignore = "slow: .ci/run runs it"]
    a_large_write_is_not_retried_while_it_is_in_transit_in_ci: "large-write-on-a-slow-link" reaches EntryInTransit,
    #[ignore = "slow: .ci/run runs it"]
    a_node_that_is_added_again_is_not_told_of_its_earlier_removal_in_ci: "removal-note-for-a-new-disk" reaches RemovedMemberRejoins,
    #[ignore = "slow: .ci/run runs it"]
    a_slow_leader_is_replaced_during_a_long_deletion_in_ci: "long-deletion-on-a-slow-leader" reaches SlowDeletionNotExcused,
    a_stall_counts_even_if_it_hits_the_job_before_a_sync: "stall-before-the-sync" reaches SlowDiskTransfers,
    #[ignore = "slow: .ci/run runs it"]
    a_deletion_that_begins_a_segment_costs_no_election_in_ci: "deletion-begins-a-segment" reaches SlowSyncTolerated,
    #[ignore = "slow: .ci/run runs it"]
    a_comparison_that_begins_during_a_transfer_does_not_continue_in_a_later_term_in_ci: "comparison-during-a-transfer" reaches ComparisonRepeated,
    an_oversized_write_ends_after_the_disks_have_shrunk: "oversized-write-on-a-shrunk-disk" reaches RequestFitsNowhere,
    #[ignore = "slow: .ci/run runs it"]
    a_follower_notices_that_its_database_has_used_up_a_known_quota_in_ci: "database-grows-under-a-quota" reaches QuotaFound,
    new_leaders_pile_up_no_more_than_a_smaller_follower_can_store: "new-leaders-and-a-smaller-disk" reaches FollowerUsesReserve,
    #[ignore = "slow: .ci/run runs it"]
    resent_entries_do_not_keep_a_dropped_export_alive_in_ci: "export-dropped-halfway" reaches DownloadTimedOut,
    #[ignore = "slow: .ci/run runs it"]
    a_leader_reports_that_its_disk_is_too_small_for_a_catch_up_in_ci: "starved-follower" reaches FollowerStarved,
    #[ignore = "slow: .ci/run runs it"]
    a_leader_reports_a_read_replica_that_its_disk_starves_in_ci: "starved-read-replica" reaches FollowerStarved,
    a_download_that_hangs_does_not_keep_deleted_data_on_the_leader: "download-that-hangs" reaches ShrunkStateKeepsEntries,
    a_database_from_before_the_cluster_id_is_refused_without_its_directory: "database-without-cluster-id" reaches ForeignDatabase,
    the_last_equal_voter_is_removed_only_after_a_repair: "removal-of-the-last-equal-voter" reaches NoTrustedVoter,
    an_outvoted_state_that_has_spread_serves_nobody_until_the_operator_acts: "outvoted-state-spreads" reaches NoTrustedVoter,
    a_cluster_that_is_recovered_from_an_outvoted_member_serves_after_a_comparison: "recovery-from-outvoted" reaches NoTrustedVoter,
    last_state_leaves_space_for_the_next_snapshot: "last-state-on-small-disks" reaches LastStateStored,
    a_packet_limit_that_only_a_new_leader_reaches_is_a_late_fault: "verdict-beside-a-packet-limit" reaches LateFault,
    no_member_is_healthy_beside_failing_snapshots_or_short_memory: "verdict-beside-conditions" reaches SnapshotWriteFailed,
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_next_leader_finishes_an_interrupted_promotion_in_ci() {
    for millis in (4..=24).step_by(2) {
        let script = include_str!("scripts/interrupted-promotion.toml");
        replay(&script.replace("wait 14ms", &format!("wait {millis}ms")));
    }
}

#[test]
fn a_cluster_is_restored_from_one_database_and_no_member_runs_without_the_backup() {
    for restoring in ["restore-all", "restore-all-but 0", "restore-all-but 2"] {
        let script = include_str!("scripts/salvage.toml").replace("restore-all-but 2", restoring);
        assert_eq!(replay(&script).faults["Salvage"], 1);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_run_repeats_and_has_a_timeline_in_ci() {
    let swarm = Swarm::from_choices(&[70; 40]);
    let recording = swarm.record();
    assert!(recording == swarm.record());
    let timeline = Timeline::new(&recording);
    assert_eq!(timeline.leaderships() as u64, swarm.run(None).0.leaderships);
    assert!(
        timeline
            .messages
            .iter()
            .any(|arrow| arrow.entries > 0 && arrow.taken.is_some())
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_failure_shrinks_to_the_steps_that_cause_it_in_ci() {
    let long = Swarm::from_script(include_str!("scripts/slow-clock.toml")).unwrap();
    let text = long.shrink().unwrap();
    let failure = Swarm::from_script(&text).unwrap().run(None).1.unwrap_err();
    assert_eq!(failure.promise, Promise::OneLeader);
    assert!(text.starts_with(&format!("# {failure}\n")), "{text}");
    let steps = text.lines().filter(|line| line.starts_with("    \""));
    assert!(
        steps.count() <= 5 && text.contains("leader clock-percent 10"),
        "{text}"
    );
    assert!(!text.contains("keys"), "{text}");

    let without_cause = text.replace("clock-percent 10", "clock-percent 100");
    assert_eq!(Swarm::from_script(&without_cause).unwrap().shrink(), None);
}
