//! The search over complete members. `.ci/run` searches two scenarios exhaustively and samples
//! every fault in the others, and `raft-sim explore --members` searches all of them exhaustively.

use raft_driver_sim::check_every_fault;
use raft_driver_sim::cluster::search::Search;

use crate::visits::{Flaw, Visits};

const EXHAUSTED: [&str; 2] = ["stop", "snapshot"];
/// A sample has faults at the multiples of this point.
const STRIDE: usize = 40;

fn exhaust(scenario: &str) {
    let coverage = Search::new(scenario).unwrap().run().unwrap();
    assert_eq!(coverage.faults.len(), 11, "{coverage:?}");
    assert_eq!(coverage.faults["power-cut"], 4 * coverage.points);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn every_scenario_survives_partitions_at_some_points_in_ci() {
    for search in Search::all() {
        let search = search.only(&["partition"]).unwrap().stride(STRIDE);
        let coverage = search.run().unwrap();
        assert!(coverage.faults["partition"] > 0, "{coverage:?}");
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn an_orderly_stop_survives_every_fault_in_ci() {
    exhaust(EXHAUSTED[0]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_snapshot_transfer_survives_every_fault_in_ci() {
    exhaust(EXHAUSTED[1]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_other_scenarios_survive_every_fault_at_some_points_in_ci() {
    for search in Search::all().filter(|search| !EXHAUSTED.contains(&search.scenario())) {
        let coverage = search.stride(STRIDE).run().unwrap();
        assert!(coverage.runs > 10, "{coverage:?}");
    }
}

#[test]
fn a_database_is_exported_again_after_a_quota_was_raised() {
    let search = Search::new("database-pipeline").unwrap().seed(5);
    search.replay("quota:0+1+2@25").unwrap().run().unwrap();
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn two_faults_are_tried_in_every_combination_in_ci() {
    // Only the first point: four power cuts, and the six pairs of them.
    let search = Search::new("stop").unwrap().only(&["power-cut"]).unwrap();
    let coverage = search.stride(usize::MAX).faults(2).run().unwrap();
    assert_eq!(coverage.runs, 1 + 4 + 6);
}

#[test]
fn the_documentation_lists_every_scenario() {
    let document = include_str!("../../raft-core/docs/internals/explorer.md");
    for name in Search::all().map(|search| search.scenario()) {
        assert!(document.contains(&format!("| `{name}` |")), "{name}");
    }
}

#[test]
fn a_sound_state_machine_passes_every_scenario() {
    for search in Search::all() {
        let command = |random: &mut raft_driver_sim::Random| random.below(100);
        search
            .faults(0)
            .run_with(Visits::default(), command)
            .unwrap();
    }
}

#[test]
fn a_failure_names_a_plan_that_repeats_it() {
    let search = Search::new("snapshot").unwrap();
    let failure = search
        .run_with(Visits::with(Flaw::ForgetsCount), |_| 0)
        .unwrap_err();
    let command = failure.recording.header.command.as_deref().unwrap();
    let plan = command.rsplit(' ').next().unwrap();
    let named = format!("scenario snapshot with plan {plan}");
    assert!(failure.explanation.contains(&named), "{failure}");
    let replay = search.replay(plan).unwrap();
    let again = replay
        .run_with(Visits::with(Flaw::ForgetsCount), |_| 0)
        .unwrap_err();
    assert!(again.recording == failure.recording);
}

#[test]
fn results_that_differ_between_nodes_are_found() {
    let failure = check_every_fault(Visits::with(Flaw::SharedResult), |_| 0).unwrap_err();
    assert!(failure.explanation.contains("differ"), "{failure}");
}
