//! Runs the example's loop and storage in simulated clusters.

use std::ops::Range;

use raft_driver_sim::driver::{Bounds, DEFAULT_SEEDS};
use raft_driver_sim::timeline::Timeline;
use raft_driver_sim::{check_driver, search_driver};

use crate::checked::Checked;

fn check(seeds: Range<u64>) {
    let totals = check_driver::<Checked>(seeds.clone()).unwrap_or_else(|failure| {
        let page = format!(
            "{}/kv-example-{}.html",
            env!("CARGO_TARGET_TMPDIR"),
            failure.seed
        );
        std::fs::write(&page, Timeline::new(&failure.recording).page())
            .expect("the page is written");
        panic!("{failure}\nThe run is drawn in {page}");
    });
    println!("seeds {seeds:?}: {totals:?}");
    assert!(
        totals.crashes > 0 && totals.writes > 0 && totals.changes > 0 && totals.jobs > 0,
        "{totals:?}"
    );
}

#[test]
fn the_example_survives_a_few_seeds() {
    check(0..4);
}

/// `SEEDS=17..18` selects other seeds, to replay one or for a long run.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_example_survives_many_seeds_in_ci() {
    check(testkit::seeded::seeds_or(DEFAULT_SEEDS));
}

/// `DEPARTURES=2` selects a deeper search, which needs `--release`.
#[test]
fn the_example_survives_a_search() {
    let departures = std::env::var("DEPARTURES").map_or(1, |text| text.parse().unwrap());
    let report = search_driver::<Checked>(Bounds::departures(departures)).unwrap();
    println!("{report}");
    assert!(report.exhausted && report.totals.crashes > 0, "{report:?}");
}
