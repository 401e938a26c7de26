//! Runs of the core are runs of the proved specification.

use raft_driver_sim::campaign::conformance::{run, sample};
use raft_driver_sim::explore::{Bounds, Walk, walk};

/// These tests fail only if the specification is violated, so that `mutants/run.py` shows which
/// planted bugs that checker finds by itself.
mod follows {
    use std::ops::RangeInclusive;

    use raft_driver_sim::Invariant;

    fn follows_the_specification(seeds: RangeInclusive<u64>) {
        for violation in seeds.filter_map(|seed| super::run(seed).err()) {
            assert_ne!(violation.invariant, Invariant::Specification, "{violation}");
        }
    }

    #[test]
    fn in_a_few_runs() {
        follows_the_specification(1..=30);
    }

    #[test]
    #[ignore = "slow: .ci/run runs it"]
    fn in_many_runs_in_ci() {
        follows_the_specification(31..=400);
    }
}

#[test]
fn a_run_combines_changes_snapshots_and_crashes_and_keeps_all_invariants() {
    for seed in 1..=5 {
        let counts = run(seed).unwrap_or_else(|violation| panic!("{violation}"));
        assert!(counts.elections > 5 && counts.commits > 5, "{counts:?}");
        assert!(counts.changes > 0 && counts.snapshots > 0, "{counts:?}");
        assert!(counts.restarts > 0 && counts.steps > 1_000, "{counts:?}");
    }
}

#[test]
fn the_seed_determines_the_sample() {
    let lines = |seed| sample(seed, 100).expect("the run conforms");
    assert_eq!(lines(1), lines(1));
    assert_ne!(lines(1), lines(2));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn walks_through_many_terms_conform_in_ci() {
    let bounds = Bounds {
        rounds: 10,
        entries: Some(5),
        facts: true,
        ..Bounds::standard(5, 50)
    };
    let with_changes = Bounds {
        changes: 2,
        slow_log: true,
        ..bounds
    };
    let with_snapshots = Bounds {
        snapshots: true,
        ..bounds
    };
    // Three nodes of plain Raft elect many leaders whose earlier writes still wait.
    let with_waiting_writes = Bounds {
        rounds: 10,
        entries: Some(5),
        changes: 2,
        slow_log: true,
        ..Bounds::plain(3, 50)
    };
    let options = Walk {
        steps: 300_000,
        seed: 1,
        threads: 2,
        dead_ends: false,
    };
    for bounds in [with_changes, with_snapshots, with_waiting_writes] {
        let walked = walk(bounds, options, &|_| {}).expect("there is such a box");
        assert_eq!(walked.violation, None, "{bounds}");
        assert!(walked.elections > 50 && walked.term > 10, "{walked:?}");
    }
}
