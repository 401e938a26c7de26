//! Tests of generating and shrinking runs. Failures are provoked with disks that acknowledge syncs
//! too early.

use core::assert_matches;
use core::time::Duration;
use std::collections::BTreeSet;

use super::{Failure, Swarm};
use crate::campaign::scenario::{NodeFault, Step};
use crate::settings::{LogOptions, Settings, Syncing};

/// The first run that fails when no node waits for its disk.
fn with_lying_disks() -> (Swarm, Failure) {
    (1..500)
        .find_map(|seed| {
            let mut swarm = Swarm::with_nodes(seed, 5);
            let t = swarm.settings.options.election_timeout;
            swarm.settings.disk.syncing = Syncing::IsIgnored;
            swarm.settings.disk.sync_max = t;
            let failure = swarm.run().err()?;
            Some((swarm, failure))
        })
        .expect("the checker finds a forgotten vote")
}

#[test]
fn a_shrunk_run_fails_in_the_same_way_after_saving_and_loading() {
    let (swarm, failure) = with_lying_disks();
    assert_matches!(failure, Failure::Violation(_), "{failure}");
    let shrunk = swarm.shrink(&failure);
    assert!(shrunk.failure.is_like(&failure), "{}", shrunk.failure);
    let few = swarm.steps.len() / 4;
    assert!(shrunk.swarm.steps.len() <= few, "{}", shrunk.swarm);
    assert!(shrunk.swarm.settings.nodes < 5, "{}", shrunk.swarm);
    assert!(
        shrunk.swarm.duration < swarm.duration / 4,
        "{}",
        shrunk.swarm
    );
    let text = serde_json::to_string(&shrunk.swarm).expect("plain data");
    let read: Swarm = serde_json::from_str(&text).expect("what was written");
    assert_eq!(read, shrunk.swarm);
    assert_eq!(read.run(), Err(shrunk.failure));
}

#[test]
fn the_same_seed_draws_the_same_run() {
    for seed in 0..50 {
        assert_eq!(Swarm::new(seed), Swarm::new(seed));
    }
}

#[test]
fn seeds_cover_all_cluster_sizes_and_per_node_options() {
    let drawn: Vec<Settings> = (1..=200).map(|seed| Swarm::new(seed).settings).collect();
    let sizes: BTreeSet<usize> = drawn.iter().map(|settings| settings.nodes).collect();
    assert!((1..=9).all(|size| sizes.contains(&size)), "{sizes:?}");
    assert!(sizes.range(10..64).count() >= 2, "{sizes:?}");
    assert!(sizes.contains(&64), "{sizes:?}");
    let differ = |settings: &&Settings| {
        let mut timeouts = settings.all_options().map(|o| o.election_timeout);
        timeouts.any(|timeout| timeout != settings.options.election_timeout)
    };
    assert!(drawn.iter().filter(differ).count() > 50);
}

#[test]
fn steps_after_the_end_are_ignored() {
    let mut swarm = Swarm::with_nodes(1, 1);
    let second = Duration::from_secs(1);
    let half = swarm.duration / 2;
    let too_late = swarm.duration + second;
    swarm.steps = [half, too_late]
        .map(|at| Step {
            at,
            fault: NodeFault::Crash.of(raft_core::NodeId(0)),
        })
        .to_vec();
    let passed = swarm.run().expect("one node leads alone");
    // Once at first, and once more after the crash.
    assert_eq!(passed.stats.leaderships, 2);
}

#[test]
fn witnesses_without_other_voters_agree_on_a_leader_that_takes_no_lease() {
    let mut swarm = Swarm::with_nodes(1, 3);
    swarm.steps.clear();
    swarm.settings = Settings {
        nodes: 3,
        log: Some(LogOptions::default()),
        ..Settings::default()
    };
    swarm.settings.options.witness = true;
    assert!(swarm.run().is_ok(), "{swarm}");
}
