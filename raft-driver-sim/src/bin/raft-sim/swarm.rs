//! `raft-sim swarm`: runs random clusters under random faults.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use raft_driver_sim::Trace;
use raft_driver_sim::campaign::swarm::{Failure, Passed, Swarm};
use serde_json::json;

use crate::files::{self, in_file, quoted, read_json};
use crate::members::{self, Campaign, Mode, explain};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The seed, or the first seed with --runs or --hours.
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// Run N consecutive seeds.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    runs: u64,
    /// The number of nodes [default: chosen by the seed, usually 1 to 9 and sometimes up to 64].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=64))]
    nodes: Option<u64>,
    /// Write every event and action to standard error, one per line.
    #[arg(long)]
    trace: bool,
    /// Print the results as one JSON object.
    #[arg(long)]
    json: bool,
    /// Where to write the first failing run, after shrinking it [default: raft-sim-failure.json, or
    /// raft-sim-failure.toml with --members].
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    failure: Option<PathBuf>,
    /// Replay the run in a file that --failure wrote.
    #[arg(long, value_name = "FILE", value_parser = files::path(), conflicts_with_all = ["seed", "runs", "nodes", "json", "failure", "hours", "wire", "kv"])]
    replay: Option<PathBuf>,
    /// Simulate complete nodes, with storage, snapshots and clients, instead of only the Raft core.
    #[arg(long, conflicts_with = "nodes")]
    members: bool,
    /// With --members: use the real transport in every run, instead of in three of five.
    #[arg(long, requires = "members", conflicts_with = "kv")]
    wire: bool,
    /// With --members: keep running seeds until N hours of cluster time have been simulated.
    #[arg(long, value_name = "N", requires = "members", conflicts_with = "runs")]
    hours: Option<u32>,
    /// With --members: print the steps of one seed or replayed file, and write its timeline to this
    /// HTML file.
    #[arg(long, value_name = "FILE", value_parser = files::path(), requires = "members", conflicts_with_all = ["runs", "hours"])]
    html: Option<PathBuf>,
    /// With --members: test the key/value store through the Redis protocol.
    #[arg(long, requires = "members", conflicts_with = "failure")]
    kv: bool,
}

pub(crate) fn run(arguments: &Arguments) -> ExitCode {
    let passed = match &arguments.replay {
        Some(file) if arguments.members => {
            members::replay(file, arguments.trace, arguments.html.as_deref())
        }
        Some(file) => replay(file, arguments.trace),
        None if arguments.members => campaign_of_members(arguments),
        None => campaign(arguments),
    };
    match passed {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("raft-sim: {error}");
            ExitCode::from(2)
        }
    }
}

fn campaign_of_members(arguments: &Arguments) -> Result<bool, String> {
    let mode = if arguments.kv {
        Mode::STORE
    } else if arguments.wire {
        Mode::WIRE
    } else {
        Mode::LEDGER
    };
    if let Some(page) = &arguments.html {
        explain(mode, arguments.seed, page)?;
    }
    let file = arguments
        .failure
        .as_deref()
        .unwrap_or("raft-sim-failure.toml".as_ref());
    let mut campaign = Campaign::default();
    let mut runs = 0;
    while runs < arguments.runs || campaign.hours() < arguments.hours.unwrap_or(0).into() {
        campaign.run(
            mode,
            arguments.seed.wrapping_add(runs),
            arguments.trace,
            file,
        )?;
        runs += 1;
    }
    campaign.report(arguments.seed, cpu_time(), arguments.json);
    Ok(campaign.has_passed())
}

fn run_one(swarm: &Swarm, trace: bool) -> Result<Passed, Failure> {
    let trace = trace.then(|| Trace::new(io::BufWriter::new(io::stderr().lock())));
    swarm.run_observed(trace).0
}

/// The results of many runs.
#[derive(Default)]
struct Sum {
    events: u64,
    leaderships: u64,
    simulated: Duration,
    /// The longest recovery, as a fraction of its time limit.
    recovery: f64,
    failed: Vec<u64>,
}

fn campaign(arguments: &Arguments) -> Result<bool, String> {
    let mut sum = Sum::default();
    for number in 0..arguments.runs {
        let seed = arguments.seed.wrapping_add(number);
        let swarm = match arguments.nodes {
            Some(nodes) => Swarm::with_nodes(seed, nodes as usize),
            None => Swarm::new(seed),
        };
        match run_one(&swarm, arguments.trace) {
            Ok(passed) => {
                sum.events += passed.stats.events;
                sum.leaderships += passed.stats.leaderships;
                sum.simulated += passed.simulated;
                sum.recovery = sum.recovery.max(passed.recovery);
            }
            Err(failure) => {
                eprintln!("FAILED: {failure}");
                if sum.failed.is_empty() {
                    let file = arguments.failure.as_deref();
                    shrink(
                        &swarm,
                        &failure,
                        file.unwrap_or("raft-sim-failure.json".as_ref()),
                    )?;
                }
                sum.failed.push(seed);
            }
        }
    }
    report(arguments, &sum);
    Ok(sum.failed.is_empty())
}

fn report(arguments: &Arguments, sum: &Sum) {
    let hours = sum.simulated.as_secs_f64() / 3_600.0;
    let minutes = cpu_time().map(|time| time.as_secs_f64() / 60.0);
    if arguments.json {
        say!(
            "{}",
            json!({
                "seed": arguments.seed,
                "runs": arguments.runs,
                "nodes": arguments.nodes,
                "failed": sum.failed,
                "events": sum.events,
                "leaderships": sum.leaderships,
                "cluster_hours": hours,
                "cpu_minutes": minutes,
                "longest_recovery_of_bound": sum.recovery,
            })
        );
        return;
    }
    say!(
        "{} of {} runs passed: {} events, {} leaderships, {hours:.1} cluster-hours",
        arguments.runs - sum.failed.len() as u64,
        arguments.runs,
        sum.events,
        sum.leaderships
    );
    say!(
        "the longest recovery took {:.0} % of its time limit",
        sum.recovery * 100.0
    );
    if let Some(minutes) = minutes {
        say!(
            "{minutes:.2} minutes of CPU: {:.0} cluster-hours a minute",
            hours / minutes
        );
    }
    let passed = sum.failed.is_empty();
    say!("{}", if passed { "PASS" } else { "FAIL" });
}

/// The CPU time of this thread, on Linux.
fn cpu_time() -> Option<Duration> {
    let text = fs::read_to_string("/proc/self/schedstat").ok()?;
    let nanos = text.split(' ').next()?.parse().ok()?;
    Some(Duration::from_nanos(nanos))
}

/// Shrinks a failing run, prints it and writes it to a file.
fn shrink(swarm: &Swarm, failure: &Failure, file: &Path) -> Result<(), String> {
    let mut shrunk = swarm.shrink(failure);
    shrunk.swarm.settings.replay = Some(format!("raft-sim swarm --replay {}", quoted(file)));
    let text = serde_json::to_string_pretty(&shrunk.swarm).map_err(|error| error.to_string())?;
    fs::write(file, text + "\n").map_err(|error| format!("{}: {error}", file.display()))?;
    eprintln!(
        "The shortest run with the same failure, found in {} runs:",
        shrunk.runs
    );
    eprintln!("{}", shrunk.swarm);
    eprintln!("{}", shrunk.failure);
    eprintln!("to repeat it: raft-sim swarm --replay {}", quoted(file));
    Ok(())
}

fn replay(file: &Path, trace: bool) -> Result<bool, String> {
    let swarm: Swarm = read_json(file)?;
    swarm.check().map_err(|error| in_file(file, &error))?;
    say!("{swarm}");
    match run_one(&swarm, trace) {
        Ok(_) => {
            say!("all invariants hold, and the cluster has a stable leader");
            Ok(true)
        }
        Err(failure) => {
            say!("FAILED: {failure}");
            Ok(false)
        }
    }
}
