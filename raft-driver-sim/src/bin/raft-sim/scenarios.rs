//! `raft-sim scenarios`: measures plain Raft and the default protocol on known network and machine
//! failures.

use std::process::ExitCode;

use clap::Args;
use raft_driver_sim::campaign::scenario::bad_networks::Table;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The number of seeds to run for each row of the table.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Print the results as one JSON object.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(arguments: &Arguments) -> ExitCode {
    match Table::measure(arguments.seeds) {
        Ok(table) => {
            if arguments.json {
                say!("{}", serde_json::json!(table));
            } else {
                say!("{table}");
            }
            ExitCode::SUCCESS
        }
        Err(violation) => {
            eprintln!("raft-sim: {violation}");
            ExitCode::FAILURE
        }
    }
}
