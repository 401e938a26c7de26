//! The command line of the simulator.

/// `println!` without a panic if the reader closes the pipe.
macro_rules! say {
    ($($argument:tt)*) => {
        $crate::write_line(format_args!($($argument)*))
    };
}

mod bench;
mod explore;
mod files;
mod lab;
mod members;
mod run;
mod scenarios;
mod scorecard;
mod search;
mod swarm;
mod view;

use std::io::Write;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use raft_driver_sim::lab::Part;

/// Raft in a simulated world. The same seed gives the same run on any machine.
#[derive(Debug, Parser)]
#[command(name = "raft-sim", version, after_help = EXIT_STATUS)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the tests of MIT 6.5840 Lab 3A in simulated time: leader election.
    #[command(name = "lab3a", after_help = EXIT_STATUS)]
    Lab3a(lab::Lab3a),
    /// Run the tests of MIT 6.5840 Lab 3B in simulated time: the log.
    #[command(name = "lab3b", after_help = EXIT_STATUS, mut_arg("test", lab::only(Part::B)))]
    Lab3b(lab::Arguments),
    /// Run the tests of MIT 6.5840 Lab 3C in simulated time: persistence.
    #[command(name = "lab3c", after_help = EXIT_STATUS, mut_arg("test", lab::only(Part::C)))]
    Lab3c(lab::Arguments),
    /// Run the tests of MIT 6.5840 Lab 3D in simulated time: log compaction.
    #[command(name = "lab3d", after_help = EXIT_STATUS, mut_arg("test", lab::only(Part::D)))]
    Lab3d(lab::Arguments),
    /// Run the tests of Lab 4 (a key/value service).
    #[command(name = "lab4", after_help = EXIT_STATUS, mut_arg("test", lab::only(Part::Service)))]
    Lab4(lab::Arguments),
    /// Run random clusters under random faults, and check that they recover.
    #[command(after_help = EXIT_STATUS)]
    Swarm(swarm::Arguments),
    /// Search every reachable state of a small cluster, or with --members every fault in a scenario.
    #[command(after_help = explore::EXIT_STATUS)]
    Explore(explore::Arguments),
    /// Record a run and draw it.
    #[command(after_help = run::EXIT_STATUS)]
    Run(run::Arguments),
    /// Draw traces, also those of real nodes.
    #[command(after_help = run::EXIT_STATUS)]
    View(view::Arguments),
    /// Run the known bad networks and machines, with plain Raft and with the defaults.
    #[command(after_help = EXIT_STATUS)]
    Scenarios(scenarios::Arguments),
    /// Measure elections: failover, needless changes of the leader, messages, bad networks.
    Scorecard(scorecard::Arguments),
    /// Measure how many events a second the simulator handles on this machine.
    #[command(hide = true)]
    Bench(bench::Arguments),
}

const EXIT_STATUS: &str =
    "Exit status: 0 all passed, 1 something failed, 2 the command line is wrong.";

fn main() -> ExitCode {
    // clap ends the program with status 2 and a message if the command line is wrong.
    match Arguments::parse().command {
        Command::Lab3a(arguments) => lab::run_3a(&arguments),
        Command::Lab3b(arguments) => lab::run(&arguments, Part::B),
        Command::Lab3c(arguments) => lab::run(&arguments, Part::C),
        Command::Lab3d(arguments) => lab::run(&arguments, Part::D),
        Command::Lab4(arguments) => lab::run(&arguments, Part::Service),
        Command::Swarm(arguments) => swarm::run(&arguments),
        Command::Explore(arguments) => explore::run(&arguments),
        Command::Run(arguments) => run::run(&arguments),
        Command::View(arguments) => view::run(&arguments),
        Command::Scenarios(arguments) => scenarios::run(&arguments),
        Command::Scorecard(arguments) => scorecard::run(&arguments),
        Command::Bench(arguments) => bench::run(&arguments),
    }
}

fn write_line(line: std::fmt::Arguments<'_>) {
    if writeln!(std::io::stdout(), "{line}").is_err() {
        std::process::exit(1);
    }
}
