//! The fuzzer's bytes and the search find mistakes too, and all three ways report them alike.

use raft_driver_sim::driver::Bounds;
use raft_driver_sim::timeline::Timeline;
use raft_driver_sim::{
    CheckFailure, Random, Stream, check_driver, fuzz_driver, replay_driver, search_driver,
};
use rand_core::Rng;

use super::faulty::{Faulty, HIGHEST_TERM, Mistake, PLANTED};

/// The most steps that a simple mistake may need after shrinking.
const FEW_STEPS: usize = 5;

fn fuzz(inputs: u64) -> Result<(), CheckFailure> {
    let mut random = Random::new(0, Stream::Script);
    for _ in 0..inputs {
        let mut bytes = vec![0; random.below(40) as usize];
        random.fill_bytes(&mut bytes);
        fuzz_driver::<Faulty>(&bytes)?;
    }
    Ok(())
}

/// The text between the quotes of the call that a failure prints.
fn printed_steps(failure: &CheckFailure) -> &str {
    let (_, call) = failure.explanation.split_once("Faulty>(\"").unwrap();
    call.strip_suffix("\").unwrap();").unwrap()
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_correct_driver_passes_any_bytes_in_ci() {
    PLANTED.set(None);
    fuzz_driver::<Faulty>(&[]).unwrap();
    fuzz(100).unwrap();
}

#[test]
fn the_calm_schedule_adds_a_voter_and_replaces_the_leader() {
    PLANTED.set(None);
    let report = search_driver::<Faulty>(Bounds::departures(0)).unwrap();
    assert!(report.runs == 1 && report.exhausted);
    // The recovery adds a write, and a read on each node.
    let totals = report.totals;
    assert_eq!([totals.changes, totals.writes, totals.reads], [1, 5, 9]);
    assert_eq!(HIGHEST_TERM.get(), 2);
}

#[test]
fn a_search_says_when_it_is_not_exhausted() {
    PLANTED.set(None);
    let bounds = Bounds {
        departures: usize::MAX,
        max_runs: 20,
    };
    let report = search_driver::<Faulty>(bounds).unwrap();
    assert!(report.runs == 20 && !report.exhausted);
    let text = report.to_string();
    assert!(
        text.contains("20 runs") && text.contains("NOT exhausted"),
        "{text}"
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn one_departure_finds_each_missing_or_early_sync_in_ci() {
    use Mistake::*;

    for mistake in [
        SyncedWithoutSync,
        SyncedBeforeSync,
        OnlyVotesSynced,
        SyncErrorIgnored,
        RewriteIgnoredAtInstallation,
        VoteNotStored,
        NoDirectorySync,
        RewriteInPlace,
        RenameBeforeSync,
    ] {
        PLANTED.set(Some(mistake));
        assert!(
            search_driver::<Faulty>(Bounds::departures(1)).is_err(),
            "{mistake:?}"
        );
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn each_way_shrinks_a_failure_to_steps_that_can_be_replayed_and_drawn_in_ci() {
    PLANTED.set(Some(Mistake::SyncedWithoutSync));
    let failures = [
        check_driver::<Faulty>(0..1).unwrap_err(),
        fuzz(100).unwrap_err(),
        search_driver::<Faulty>(Bounds::departures(1)).unwrap_err(),
    ];
    for failure in &failures {
        let steps = printed_steps(failure);
        let count = steps
            .lines()
            .filter(|line| line.starts_with("        ("))
            .count();
        assert!(count <= FEW_STEPS, "{failure}");

        let replayed = replay_driver::<Faulty>(steps).unwrap_err();
        assert!(replayed.explanation.contains("has forgotten"), "{replayed}");
        assert!(failure.explanation.starts_with(&replayed.explanation));
        assert!(replayed.recording.records == failure.recording.records);

        let timeline = Timeline::new(&failure.recording);
        assert!(!timeline.messages.is_empty() && timeline.lanes.iter().all(|lane| lane.traced));
        assert!(timeline.page().contains("<canvas"));
    }
    PLANTED.set(None);
    for failure in &failures {
        replay_driver::<Faulty>(printed_steps(failure)).unwrap();
    }
}

#[test]
fn a_failure_names_what_was_not_synced() {
    for (mistake, expected) in [
        (
            Mistake::NoDirectorySync,
            "had not synced the directory entry `log`",
        ),
        (
            Mistake::SyncedWithoutSync,
            "had not synced the content of `log`",
        ),
    ] {
        PLANTED.set(Some(mistake));
        let failure = search_driver::<Faulty>(Bounds::departures(1)).unwrap_err();
        assert!(failure.explanation.contains(expected), "{failure}");
    }
}

#[test]
fn a_panic_is_reported_with_its_place() {
    PLANTED.set(Some(Mistake::Panics));
    let failure = fuzz_driver::<Faulty>(&[]).unwrap_err();
    let replayed = replay_driver::<Faulty>(printed_steps(&failure)).unwrap_err();
    assert!(
        failure.explanation.starts_with(&replayed.explanation),
        "{replayed}"
    );
    let text = failure.to_string();
    assert!(
        text.contains("the planted panic") && text.contains("faulty.rs:"),
        "{text}"
    );
}

#[test]
fn invalid_steps_are_refused_with_their_cause() {
    let setup =
        "seed: 0, voters: 3, packet_bytes: 64, snapshot_bytes: 64, timeout_ms: 500, leases: On";
    for (nodes, steps, cause) in [
        (9, "", "`nodes` must be in 3..=5"),
        (3, "(0.1, Explode)", "`Explode`"),
        (3, "(-1.0, Read(All))", "negative"),
        (3, "(1e6, Read(All))", "later than 600s"),
    ] {
        let text = format!("(setup: (nodes: {nodes}, {setup}), steps: [{steps}])");
        let failure = replay_driver::<Faulty>(&text).unwrap_err();
        assert!(failure.explanation.contains(cause), "{failure}");
    }
}
