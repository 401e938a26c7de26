//! Random clusters under random faults keep all invariants, and elect a stable leader after the
//! faults.

use raft_driver_sim::Chance;
use raft_driver_sim::campaign::scenario::{NodeFault, Step};
use raft_driver_sim::campaign::swarm::Swarm;

/// About 13 simulated hours.
const SEEDS: std::ops::RangeInclusive<u64> = 1..=200;

/// Two tests share the seeds, because one alone would still run when all others have ended.
fn run_seeds(seeds: Vec<u64>) {
    let mut leaderships = 0;
    for &seed in &seeds {
        match Swarm::new(seed).run() {
            Ok(passed) => leaderships += passed.stats.leaderships,
            Err(failure) => panic!("{failure}"),
        }
    }
    // The faults have effects: leaders are replaced.
    assert!(leaderships > 5 * seeds.len() as u64, "{leaderships}");
}

#[test]
fn clusters_keep_the_invariants_and_recover_from_all_faults_with_odd_seeds() {
    run_seeds(SEEDS.step_by(2).collect());
}

#[test]
fn clusters_keep_the_invariants_and_recover_from_all_faults_with_even_seeds() {
    run_seeds(SEEDS.skip(1).step_by(2).collect());
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_that_is_about_to_campaign_does_not_count_as_recovered_in_ci() {
    // The link heals when the follower has heard nothing for up to 2T. It may campaign before a
    // heartbeat arrives.
    for tenths in 1..=20 {
        for seed in 0..10 {
            let mut swarm = Swarm::with_nodes(seed, 2);
            let before = swarm.settings.options.election_timeout / 10 * tenths;
            swarm.steps = vec![Step {
                at: swarm.duration - before,
                fault: NodeFault::Isolate.of(raft_core::NodeId(0)),
            }];
            swarm.settings.requests.straggling = Chance::NEVER;
            swarm.settings.responses = swarm.settings.requests;
            assert!(swarm.run().is_ok(), "seed {seed}, {before:?}");
        }
    }
}
