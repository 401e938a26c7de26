//! `check_driver` passes a correct driver, and finds each mistake that a driver of a `Node` can
//! still make.

mod faulty;
mod files;
mod in_place;
mod scripts;
mod styles;
mod ways;

use std::ops::Range;

use raft_driver_sim::driver::{DEFAULT_SEEDS, Totals};
use raft_driver_sim::{CheckFailure, check_driver};

use faulty::{CHUNKS, Faulty, Mistake, PLANTED};
use in_place::InPlace;

fn check(mistake: Option<Mistake>, seeds: Range<u64>) -> Result<Totals, CheckFailure> {
    PLANTED.set(mistake);
    check_driver::<Faulty>(seeds)
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_correct_driver_passes_and_a_seed_repeats_its_run_in_ci() {
    let totals = check(None, 0..1).unwrap();
    let Totals {
        crashes,
        writes,
        reads,
        changes,
        jobs,
        ..
    } = totals;
    assert!(
        [crashes, writes, reads, changes, jobs]
            .iter()
            .all(|count| *count > 0),
        "{totals:?}"
    );
    assert_eq!(check(None, 0..1).unwrap(), totals);
    assert_ne!(check(None, 1..2).unwrap(), totals);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_correct_driver_passes_the_default_seeds_in_ci() {
    let totals = check(None, testkit::seeded::seeds_or(DEFAULT_SEEDS)).unwrap();
    println!("{totals:?}, and {} chunks", CHUNKS.get());
    assert!(totals.unknown > 0 && totals.disk_errors > 0 && CHUNKS.get() > 0);
    assert!(totals.not_offered().is_empty(), "{totals:?}");
}

#[test]
fn the_manual_shows_the_driver_that_the_module_tests() {
    let rustdoc = include_str!("../../src/driver.rs")
        .replace("//! ", "")
        .replace("//!", "");
    let code =
        &rustdoc[rustdoc.find("use std::time").unwrap()..rustdoc.find("\n// A real test").unwrap()];
    assert!(include_str!("../../../raft-driver-mio/docs/manual/core.md").contains(code));
}

/// Each mistake, with a part of the explanation that it gets most often.
const MISTAKES: [(Mistake, &str); 17] = [
    (Mistake::SyncedWithoutSync, "has forgotten"),
    (Mistake::SyncedBeforeSync, "has forgotten"),
    (Mistake::OnlyVotesSynced, "has forgotten entry"),
    (Mistake::SyncErrorIgnored, "has forgotten"),
    (Mistake::LoadIgnoredAtRestart, "where an earlier read had"),
    (Mistake::RewriteIgnoredAtInstallation, "are missing"),
    (Mistake::VoteNotStored, "are missing"),
    (Mistake::SnapshotIgnored, "cannot be added"),
    (Mistake::NoDirectorySync, "fails to start"),
    (Mistake::RewriteInPlace, "there are no records"),
    (Mistake::RenameBeforeSync, "there are no records"),
    (Mistake::LateCapture, "where an earlier read had"),
    (Mistake::UnknownTreatedAsLost, "its reply was `NoEffect`"),
    (Mistake::FailureIgnored, "has no reply"),
    (Mistake::RepliesTwice, "a second reply"),
    (Mistake::ReadsLocally, "not linearizable"),
    (Mistake::Panics, "the planted panic"),
];

fn explanations(mistake: Mistake) -> impl Iterator<Item = String> {
    DEFAULT_SEEDS
        .filter_map(move |seed| Some(check(Some(mistake), seed..seed + 1).err()?.explanation))
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn each_mistake_is_found_within_the_default_seeds_in_ci() {
    for (mistake, expected) in MISTAKES {
        assert!(
            explanations(mistake).any(|explanation| explanation.contains(expected)),
            "{mistake:?}"
        );
    }
}

/// A mistake that only one or two seeds find would be missed in a slightly different driver.
#[test]
#[ignore = "slow: .ci/full runs it"]
fn each_mistake_is_found_by_several_seeds() {
    const SEVERAL: usize = 5;
    for (mistake, _) in MISTAKES {
        let failures = explanations(mistake).take(SEVERAL).count();
        assert_eq!(failures, SEVERAL, "{mistake:?}");
    }
}

/// `SEEDS=17..18` selects other seeds.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_database_beside_its_records_passes_the_default_seeds_in_ci() {
    let seeds = testkit::seeded::seeds_or(DEFAULT_SEEDS);
    let totals = check_driver::<InPlace>(seeds).unwrap_or_else(|failure| panic!("{failure}"));
    assert!(totals.writes > 0 && totals.changes > 0, "{totals:?}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn states_travel_as_files_and_the_report_names_what_a_driver_does_not_offer_in_ci() {
    let totals = check_driver::<files::Files>(0..2).unwrap();
    assert!(totals.exports > 0, "{totals:?}");
    assert_eq!(totals.not_offered()[..2], ["AppendLarge", "AddLearner"]);
    assert!(format!("{totals:?}").contains(r#"not_offered: ["AppendLarge", "#));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn each_mistake_with_a_database_is_found_in_ci() {
    use in_place::Mistake::*;

    for (mistake, expected) in [
        (RecordsSyncedFirst, "behind its snapshot"),
        (SnapshotIndexNotStored, "behind its snapshot"),
        (AppliedIndexIgnored, "reads"),
        (ImportedIndexIgnored, "reads"),
    ] {
        in_place::PLANTED.set(Some(mistake));
        let mut failures =
            DEFAULT_SEEDS.filter_map(|seed| check_driver::<InPlace>(seed..seed + 1).err());
        assert!(
            failures.any(|failure| failure.explanation.contains(expected)),
            "{mistake:?}"
        );
    }
}
