//! The `raft-sim` binary: the command-line interface of the simulator.

/// Like `println!`, but exits instead of panicking when the reader closes the pipe.
macro_rules! say {
    ($($argument:tt)*) => {
        $crate::write_line(format_args!($($argument)*))
    };
}

mod conform;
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
use raft_driver_sim::campaign::lab::Part;

/// A deterministic simulator for Raft clusters. The same seed produces the same run on any machine.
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
    /// Run the tests of MIT 6.5840 Lab 3B in simulated time: log replication.
    #[command(name = "lab3b", after_help = EXIT_STATUS, mut_arg("test", lab::only(Part::B)))]
    Lab3b(lab::Arguments),
    /// Run the tests of MIT 6.5840 Lab 3C in simulated time: persistence.
    #[command(name = "lab3c", after_help = EXIT_STATUS, mut_arg("test", lab::only(Part::C)))]
    Lab3c(lab::Arguments),
    /// Run the tests of MIT 6.5840 Lab 3D in simulated time: log compaction.
    #[command(name = "lab3d", after_help = EXIT_STATUS, mut_arg("test", lab::only(Part::D)))]
    Lab3d(lab::Arguments),
    /// Run the tests of MIT 6.5840 Lab 4 in simulated time: a key/value service.
    #[command(name = "lab4", after_help = EXIT_STATUS, mut_arg("test", lab::only(Part::Service)))]
    Lab4(lab::Arguments),
    /// Run random clusters under random faults, and check that they stay safe and recover.
    #[command(after_help = EXIT_STATUS)]
    Swarm(swarm::Arguments),
    /// Model-check a small cluster. With --members, inject every fault at every point of a
    /// scenario.
    #[command(after_help = explore::EXIT_STATUS)]
    Explore(explore::Arguments),
    /// Check runs of the core, with membership changes, snapshots and crashes, against the proved
    /// specification.
    #[command(after_help = EXIT_STATUS)]
    Conform(conform::Arguments),
    /// Record one run and draw its timeline.
    #[command(after_help = run::EXIT_STATUS)]
    Run(run::Arguments),
    /// Draw the timeline of existing traces, from the simulator or from real nodes.
    #[command(after_help = run::EXIT_STATUS)]
    View(view::Arguments),
    /// Compare plain Raft with the default protocol on known network and machine failures.
    #[command(after_help = EXIT_STATUS)]
    Scenarios(scenarios::Arguments),
    /// Benchmark elections: failover time, spurious leader changes, message counts and partial
    /// partitions.
    Scorecard(scorecard::Arguments),
}

const EXIT_STATUS: &str =
    "Exit status: 0 if every run passed, 1 if a run failed, 2 for a usage error.";

fn main() -> ExitCode {
    // On a usage error, clap prints a message and exits with status 2.
    match Arguments::parse().command {
        Command::Lab3a(arguments) => lab::run_3a(&arguments),
        Command::Lab3b(arguments) => lab::run(&arguments, Part::B),
        Command::Lab3c(arguments) => lab::run(&arguments, Part::C),
        Command::Lab3d(arguments) => lab::run(&arguments, Part::D),
        Command::Lab4(arguments) => lab::run(&arguments, Part::Service),
        Command::Swarm(arguments) => swarm::run(&arguments),
        Command::Explore(arguments) => explore::run(&arguments),
        Command::Conform(arguments) => conform::conform(&arguments),
        Command::Run(arguments) => run::run(&arguments),
        Command::View(arguments) => view::run(&arguments),
        Command::Scenarios(arguments) => scenarios::run(&arguments),
        Command::Scorecard(arguments) => scorecard::run(&arguments),
    }
}

fn write_line(line: std::fmt::Arguments<'_>) {
    if writeln!(std::io::stdout(), "{line}").is_err() {
        std::process::exit(1);
    }
}
