//! `raft-sim scorecard`: benchmarks elections.

use std::process::ExitCode;

use clap::Args;
use raft_core::config::Protocol;
use raft_driver_sim::campaign::scorecard::{Card, Ours, Sizes};
use serde_json::json;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Measure plain Raft, as in the paper, instead of the default protocol.
    #[arg(long)]
    plain: bool,
    /// Run at most a tenth of the seeds, for a quick but less precise result.
    #[arg(long)]
    quick: bool,
    /// Print the results as one JSON object, with 95 % confidence intervals.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(arguments: &Arguments) -> ExitCode {
    let sizes = if arguments.quick {
        Sizes::QUICK
    } else {
        Sizes::FULL
    };
    let protocol = if arguments.plain {
        Protocol::Plain
    } else {
        Protocol::Standard
    };
    let card = Card::measure(&Ours(protocol), sizes);
    if arguments.json {
        say!("{}", json!({ "sizes": sizes, "card": card }));
    } else {
        say!("{card}");
    }
    ExitCode::SUCCESS
}
