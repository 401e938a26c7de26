//! Runs the tests of MIT 6.5840 with many seeds.

use std::time::Duration;

use raft_core::config::Protocol;
use raft_driver_sim::Trace;
use raft_driver_sim::campaign::lab::{Comparison, Lab, Network, Outcome, Part, Summary, Test};

const SEEDS: std::ops::RangeInclusive<u64> = 1..=200;

#[test]
#[ignore = "slow: .ci/run runs it"]
fn every_seed_passes_on_the_reliable_network_with_few_split_votes_in_ci() {
    for test in Part::A.tests() {
        let summary = Summary::run(&Lab::default(), test, SEEDS);
        assert!(summary.passed(), "{:?}", summary.failures);
        // Two candidates within one round trip split the vote.
        let most = SEEDS.count() / 100;
        let excess = summary.runs_with_excess_terms;
        assert!(
            excess <= most,
            "{test:?}: {excess} runs, {most} are allowed"
        );
        assert!(summary.seconds_to_leader.max < 5.0);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn every_seed_passes_on_the_unreliable_network_in_ci() {
    let lab = Lab {
        network: Network::Unreliable,
        ..Lab::default()
    };
    for test in Part::A.tests() {
        let summary = Summary::run(&lab, test, SEEDS);
        assert!(summary.passed(), "{:?}", summary.failures);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_log_passes_the_tests_of_the_other_parts_in_ci() {
    for part in [Part::B, Part::C, Part::D] {
        for test in part.tests() {
            let summary = Summary::run(&Lab::default(), test, 1..=5);
            assert!(summary.passed(), "{:?}", summary.failures);
        }
    }
}

#[test]
fn the_key_value_service_passes_lab_4() {
    let tests = [
        Test::OnePartition,
        Test::SnapshotRpc,
        Test::SnapshotUnreliableRecoverPartition,
        Test::UnreliableOneKey,
    ];
    for test in tests {
        let outcome = Lab::default().run(test, 1);
        assert!(outcome.passed(), "{outcome}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_run_takes_less_than_half_of_the_documents_bytes_in_ci() {
    for (test, document) in Part::A
        .tests()
        .into_iter()
        .zip([25_276.0, 32_837.0, 150_094.0])
    {
        let summary = Summary::run(&Lab::default(), test, SEEDS);
        assert!(summary.bytes.max < document / 2.0, "{:?}", summary.bytes);
    }
}

#[test]
fn postponed_elections_save_terms() {
    let comparison = Comparison::run(&Part::A.tests(), 1..=20);
    let terms = |test, variant: &str| {
        let mut rows = comparison.rows.iter();
        let row = rows.find(|row| row.test == test && row.variant.starts_with(variant));
        row.expect("a row for each variant").terms
    };
    for test in Part::A.tests() {
        let without = terms(test, "not postponed, plain");
        assert!(
            without >= 1.5 * terms(test, "postponed, plain"),
            "{comparison}"
        );
        assert!(terms(test, "postponed, all rules") <= terms(test, "postponed, plain"));
        assert!(terms(test, "postponed, all rules") <= terms(test, "postponed, the document"));
    }
}

#[test]
fn a_changed_term_fails_the_test() {
    let lab = Lab {
        protocol: Protocol::Plain,
        postponing: false,
        ..Lab::default()
    };
    let failure = lab.run(Test::Initial, 1).failure;
    let failure = failure.expect("elections are not postponed");
    assert!(failure.starts_with("the term changed"), "{failure}");
}

#[test]
fn the_same_seed_gives_the_same_trace_and_another_seed_another() {
    let trace = |seed| {
        let lab = Lab::default();
        let (outcome, trace) = lab.run_observed(Test::Reelection, seed, Trace::new(Vec::new()));
        (outcome, trace.finish().expect("writing to memory"))
    };
    let first = trace(5);
    let second = trace(5);
    let other = trace(6);
    assert!(first.1.len() > 10_000);
    assert_eq!(first, second);
    assert_ne!(first.1, other.1);
}

#[test]
fn a_passed_test_is_printed_as_the_lab_prints_it() {
    let outcome = Outcome {
        time: Duration::from_millis(3_013),
        rpcs: 100,
        bytes: 25_276,
        ..Lab::default().run(Test::Initial, 1)
    };
    let expected = "Test (3A): initial election ...\n  ... Passed --   3.0  3  100   25276    0";
    assert_eq!(outcome.to_string(), expected);
}
