//! `raft-sim conform`: checks runs of the core against the proved specification.

use std::process::ExitCode;

use clap::Args;
use raft_driver_sim::Violation;
use raft_driver_sim::campaign::conformance::{Counts, run, sample};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The first seed.
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// Run N consecutive seeds.
    #[arg(long, value_name = "N", default_value_t = 1)]
    runs: u64,
    /// Print about the first N actions of each run, one JSON object per line, for
    /// spec/proof/sample.py.
    #[arg(long, value_name = "N")]
    sample: Option<u64>,
}

pub(crate) fn conform(arguments: &Arguments) -> ExitCode {
    let mut seeds = (0..arguments.runs).map(|run| arguments.seed.wrapping_add(run));
    let result = match arguments.sample {
        Some(actions) => seeds
            .try_for_each(|seed| sample(seed, actions).map(|lines| say!("{}", lines.join("\n")))),
        None => seeds
            .map(run)
            .collect::<Result<Vec<Counts>, Violation>>()
            .map(|counts| summarize(&counts)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(violation) => {
            eprintln!("raft-sim: {violation}");
            ExitCode::FAILURE
        }
    }
}

fn summarize(runs: &[Counts]) {
    let sum = |count: fn(&Counts) -> u64| runs.iter().map(count).sum::<u64>();
    say!(
        "{} steps of the core conform, as {} actions: {} elections, {} commits, {} membership changes, {} installed snapshots, {} restarts",
        sum(|counts| counts.steps),
        sum(|counts| counts.actions),
        sum(|counts| counts.elections),
        sum(|counts| counts.commits),
        sum(|counts| counts.changes),
        sum(|counts| counts.snapshots),
        sum(|counts| counts.restarts),
    );
    say!(
        "{} of these steps are in runs that had changes, snapshots and restarts",
        sum(|counts| counts.steps
            * counts
                .changes
                .min(counts.snapshots)
                .min(counts.restarts)
                .min(1))
    );
}
