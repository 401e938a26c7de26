//! `raft-sim explore --members`: systematic fault injection for complete nodes.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use clap::Args;
use raft_driver_sim::cluster::search::{Coverage, Search};
use raft_driver_sim::timeline::Timeline;
use raft_driver_sim::{CheckFailure, Time};
use serde_json::json;

use crate::files;

/// The options of `explore` that apply only to model checking the core, and so conflict with
/// `--members`.
const CORE_OPTIONS: [&str; 19] = [
    "nodes",
    "terms",
    "rounds",
    "entries",
    "snapshots",
    "changes",
    "slow_log",
    "plain",
    "no_crash",
    "no_transfer",
    "pause",
    "no_dead_ends",
    "network",
    "no_symmetry",
    "no_forget",
    "max_states",
    "memory",
    "dump",
    "trace",
];

#[derive(Debug, Args)]
#[command(next_help_heading = "Complete nodes")]
pub(crate) struct Members {
    /// Test complete nodes, including their storage: replay short scenarios with every kind of
    /// fault injected at every point.
    #[arg(long, conflicts_with_all = CORE_OPTIONS)]
    pub(crate) members: bool,
    /// Run only these scenarios, such as failover,healing [default: all].
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        requires = "members"
    )]
    scenario: Vec<String>,
    /// The maximum number of faults in one run.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(..=3), requires = "members")]
    faults: u8,
    /// Inject only these kinds of faults, such as power-cut,partition [default: all].
    #[arg(
        long,
        value_name = "KINDS",
        value_delimiter = ',',
        requires = "members"
    )]
    only: Vec<String>,
    /// Run only this fault plan. A failed search prints the plan that reproduces it.
    #[arg(long, value_name = "PLAN", requires = "scenario", conflicts_with_all = ["faults", "only"])]
    plan: Option<String>,
    /// If a run fails, write its timeline to this HTML file.
    #[arg(long, value_name = "FILE", value_parser = files::path(), requires = "members")]
    html: Option<PathBuf>,
}

type Outcome = Result<Coverage, CheckFailure>;

impl Members {
    pub(crate) fn run(&self, seed: u64, threads: usize, as_json: bool) -> Result<ExitCode, String> {
        let searches = self.searches(seed)?;
        let outcomes = run_all(&searches, threads);
        let failures: Vec<_> = outcomes
            .iter()
            .filter_map(|result| result.as_ref().err())
            .collect();
        failures.iter().for_each(|failure| explain(failure));
        if as_json {
            let scenarios: Vec<_> = searches.iter().zip(&outcomes).map(to_json).collect();
            say!("{}", json!({ "seed": seed, "scenarios": scenarios }));
        } else {
            for (search, outcome) in searches.iter().zip(&outcomes) {
                say!("{}", summary(search, outcome));
            }
            match (failures.is_empty(), &self.plan) {
                (false, _) => say!("VIOLATED"),
                (true, None) => say!("exhausted: no violation"),
                (true, Some(_)) => say!("no violation"),
            }
        }
        if let (Some(failure), Some(file)) = (failures.first(), &self.html) {
            fs::write(file, Timeline::new(&failure.recording).page())
                .map_err(|error| format!("{}: {error}", file.display()))?;
        }
        Ok(ExitCode::from(u8::from(!failures.is_empty())))
    }

    fn searches(&self, seed: u64) -> Result<Vec<Search>, String> {
        let chosen: Result<Vec<_>, _> = match &self.scenario[..] {
            [] => Ok(Search::all().collect()),
            names => names.iter().map(|name| Search::new(name)).collect(),
        };
        let configure = |search: Search| {
            let search = search.seed(seed).faults(self.faults.into());
            match (&self.plan, &self.only[..]) {
                (Some(plan), _) => search.replay(plan),
                (None, []) => Ok(search),
                (None, kinds) => search.only(kinds),
            }
        };
        chosen?.into_iter().map(configure).collect()
    }
}

/// Runs the searches in parallel, one scenario per thread at a time, and returns the outcomes in
/// the order of `searches`.
fn run_all(searches: &[Search], threads: usize) -> Vec<Outcome> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut outcomes = Vec::new();
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(search) = searches.get(index) else {
                return outcomes;
            };
            eprintln!("searching {}", search.scenario());
            outcomes.push((index, search.run()));
        }
    };
    let mut outcomes: Vec<_> = thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let join =
            |thread: thread::ScopedJoinHandle<'_, _>| thread.join().expect("a run catches panics");
        workers.into_iter().flat_map::<Vec<_>, _>(join).collect()
    });
    outcomes.sort_by_key(|(index, _)| *index);
    outcomes.into_iter().map(|(_, outcome)| outcome).collect()
}

fn summary(search: &Search, outcome: &Outcome) -> String {
    let name = search.scenario();
    match outcome {
        Ok(Coverage { points, runs, .. }) => format!("{name}: {points} points, {runs} runs"),
        Err(failure) => format!("{name}: {failure}"),
    }
}

fn to_json((search, outcome): (&Search, &Outcome)) -> serde_json::Value {
    let name = search.scenario();
    match outcome {
        Ok(report) => {
            json!({ "name": name, "points": report.points, "runs": report.runs, "faults": report.faults })
        }
        Err(failure) => {
            json!({ "name": name, "violation": failure.explanation, "replay": failure.recording.header.command })
        }
    }
}

/// Prints the steps and faults of a failed run, and the command that repeats it.
fn explain(failure: &CheckFailure) {
    let header = &failure.recording.header;
    for (time, note) in &header.notes {
        eprintln!("{} {note}", Time::from_nanos(*time));
    }
    if let Some(command) = &header.command {
        eprintln!("to replay it: {command}");
    }
}
