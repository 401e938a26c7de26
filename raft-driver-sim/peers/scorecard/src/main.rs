//! The scorecard of raft-core beside those of crate `raft`: `scorecard [--quick] [--json]`.

mod theirs;

use std::process::ExitCode;

use raft_driver_sim::campaign::scorecard::{Card, Ours, Sizes, best, compare};
use raft_driver_sim::raft_core::config::Protocol;
use theirs::Theirs;

fn main() -> ExitCode {
    let mut sizes = Sizes::FULL;
    let mut json = false;
    for argument in std::env::args().skip(1) {
        match argument.as_str() {
            "--quick" => sizes = Sizes::QUICK,
            "--json" => json = true,
            other => {
                eprintln!("scorecard: {other} is neither --quick nor --json");
                return ExitCode::from(2);
            }
        }
    }
    let ours = Card::measure(&Ours(Protocol::Standard), sizes);
    let theirs = Theirs::ALL.map(|theirs| Card::measure(&theirs, sizes));
    let best = best("raft, the better setting in each cell", &theirs);
    let comparisons: Vec<_> = theirs
        .iter()
        .chain([&best])
        .map(|theirs| compare(&ours, theirs))
        .collect();
    if json {
        let text = serde_json::to_string_pretty(&comparisons).expect("plain data");
        println!("{text}");
    } else {
        for comparison in &comparisons {
            println!("## {} beside {}\n", comparison.ours, comparison.theirs);
            println!("{comparison}\n");
        }
    }
    ExitCode::SUCCESS
}
