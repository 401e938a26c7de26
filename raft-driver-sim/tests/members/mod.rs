//! Whole members keep their promises under random faults.

mod dir;
mod healing;
mod limits;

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
fn random_clusters_keep_all_promises() {
    let totals = run(1..=8);
    // The faults have effects.
    assert!(
        totals.leaderships > 16 && totals.snapshots > 2 && totals.changes > 0,
        "{totals:?}"
    );
}

#[test]
fn a_run_repeats_and_has_a_timeline() {
    let swarm = Swarm::from_choices(&[70; 40]);
    let recording = swarm.record();
    assert!(recording == swarm.record());
    let timeline = Timeline::new(&recording);
    assert_eq!(timeline.leaderships() as u64, swarm.run(None).0.leaderships);
    assert!(
        timeline
            .messages
            .iter()
            .any(|it| it.entries > 0 && it.taken.is_some())
    );
}
