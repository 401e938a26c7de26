//! `raft-sim swarm --members`: random faults for complete nodes, with storage, snapshots and
//! clients.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use std::{fs, io, panic};

use raft_driver_sim::cluster::Failure;
use raft_driver_sim::cluster::swarm::{StoreSwarm, Swarm, Totals};
use raft_driver_sim::timeline::{Recording, Timeline};
use raft_driver_sim::{Observer, Time, Trace};
use serde_json::json;

use crate::files::{in_file, quoted, read_text};

type Outcome = (Totals, Result<(), Failure>);

/// A campaign of at least this many cluster-hours fails unless it reaches every coverage marker. A
/// shorter campaign may miss the rarest markers by chance.
const FULL_CAMPAIGN_HOURS: f64 = 500.0;

/// How many stalls on full disks a campaign may count in a thousand runs. A shorter campaign gets
/// its share, rounded up.
const STALLS_PER_THOUSAND_RUNS: u64 = 2;

/// The workload and transport that a campaign tests.
#[derive(Clone, Copy)]
pub(crate) struct Mode {
    run: fn(u64, Option<&mut dyn Observer>) -> Outcome,
    record: fn(u64) -> Recording,
    shrink: fn(u64) -> Option<String>,
    flags: &'static str,
}

impl Mode {
    pub(crate) const LEDGER: Mode = Mode {
        run: |seed, observer| Swarm::new(seed).run(observer),
        record: |seed| Swarm::new(seed).record(),
        shrink: |seed| Swarm::new(seed).shrink(),
        flags: "--members",
    };
    pub(crate) const WIRE: Mode = Mode {
        run: |seed, observer| Swarm::new(seed).on_wire().run(observer),
        record: |seed| Swarm::new(seed).on_wire().record(),
        shrink: |seed| Swarm::new(seed).on_wire().shrink(),
        flags: "--members --wire",
    };
    pub(crate) const STORE: Mode = Mode {
        run: |seed, observer| StoreSwarm::new(seed).run(observer),
        record: |seed| StoreSwarm::new(seed).record(),
        shrink: |_| None,
        flags: "--members --kv",
    };
}

/// The results of many runs.
#[derive(Default)]
pub(crate) struct Campaign {
    runs: u64,
    totals: Totals,
    /// How many runs have used each exemption.
    exempted_runs: BTreeMap<&'static str, u64>,
    /// The seeds that violated each invariant.
    failed: BTreeMap<String, Vec<u64>>,
    /// The seed of each stall on full disks.
    stalled: Vec<u64>,
}

impl Campaign {
    pub(crate) fn hours(&self) -> f64 {
        self.totals.simulated.as_secs_f64() / 3_600.0
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.failed.is_empty()
            && self.totals.stalls <= self.allowed_stalls()
            && (self.hours() < FULL_CAMPAIGN_HOURS || self.unreached().is_empty())
    }

    fn allowed_stalls(&self) -> u64 {
        (self.runs * STALLS_PER_THOUSAND_RUNS).div_ceil(1_000)
    }

    fn unreached(&self) -> Vec<&'static str> {
        let markers = self.totals.markers.iter();
        markers
            .filter(|(_, runs)| **runs == 0)
            .map(|(name, _)| *name)
            .collect()
    }

    /// Runs one seed. The first failure is shrunk and written to `file`.
    pub(crate) fn run(
        &mut self,
        mode: Mode,
        seed: u64,
        trace: bool,
        file: &Path,
    ) -> Result<(), String> {
        let (totals, result) = traced(trace, |observer| (mode.run)(seed, observer));
        self.runs += 1;
        for (cause, uses) in &totals.exemptions {
            *self.exempted_runs.entry(cause).or_default() += u64::from(*uses > 0);
        }
        self.stalled.extend((0..totals.stalls).map(|_| seed));
        self.totals.add(totals);
        if let Err(failure) = result {
            eprintln!("FAILED: {failure}");
            if self.failed.is_empty() {
                eprintln!(
                    "to see it: raft-sim swarm {} --seed {seed} --html failure.html",
                    mode.flags
                );
                shrink(mode, seed, file)?;
            }
            self.failed
                .entry(format!("{:?}", failure.promise))
                .or_default()
                .push(seed);
        }
        Ok(())
    }

    /// The share of the simulated time for which each invariant was checked.
    fn checked_shares(&self) -> BTreeMap<String, f64> {
        let share = |time: &Duration| time.div_duration_f64(self.totals.simulated);
        let checked = self.totals.checked.iter();
        checked
            .map(|(promise, time)| (format!("{promise:?}"), share(time)))
            .collect()
    }

    fn report_coverage(&self) {
        for (invariant, share) in self.checked_shares() {
            say!(
                "{invariant} was checked for {:.1} % of the time",
                100.0 * share
            );
        }
        for (cause, uses) in self
            .totals
            .exemptions
            .iter()
            .filter(|exemption| *exemption.1 > 0)
        {
            let runs = self.exempted_runs[cause];
            say!("the exemption {cause} was used in {runs} of the runs, for a total of {uses}");
        }
    }

    fn report_failures(&self) {
        if !self.stalled.is_empty() {
            say!(
                "{} stalls on full disks ended when the disks were enlarged, and {} are allowed: seeds {:?}",
                self.stalled.len(),
                self.allowed_stalls(),
                self.stalled
            );
        }
        for (invariant, seeds) in &self.failed {
            say!(
                "{invariant} is violated in {} runs, first with seed {}",
                seeds.len(),
                seeds[0]
            );
        }
    }

    pub(crate) fn report(&self, first_seed: u64, cpu: Option<Duration>, as_json: bool) {
        let Totals {
            commands,
            reads,
            leaderships,
            snapshots,
            changes,
            healed,
            faults,
            markers,
            ..
        } = &self.totals;
        let runs = self.runs;
        let hours = self.hours();
        let minutes = cpu.map(|time| time.as_secs_f64() / 60.0);
        let failed: Vec<_> = self.failed.values().flatten().collect();
        if as_json {
            let report = json!({
                "seed": first_seed, "runs": runs, "failed": failed, "failed_by_promise": self.failed,
                "cluster_hours": hours, "cpu_minutes": minutes, "commands": commands, "reads": reads,
                "leaderships": leaderships, "snapshots_sent": snapshots, "changes_of_members": changes, "healed": healed, "faults": faults,
                "markers": markers, "exemptions": self.totals.exemptions, "runs_with_exemption": self.exempted_runs,
                "checked_share": self.checked_shares(), "stalled": self.stalled,
            });
            say!("{report}");
            return;
        }
        let passed = runs - failed.len() as u64;
        let faults = faults.values().sum::<u64>();
        say!(
            "{passed} of {runs} runs passed: {hours:.1} cluster-hours, {commands} commands, {reads} reads, {faults} faults"
        );
        say!(
            "{leaderships} leaderships, {snapshots} snapshots sent, {changes} changes of members, {healed} voters healed"
        );
        match (
            self.unreached(),
            markers.iter().min_by_key(|(_, runs)| **runs),
        ) {
            (_, None) => {}
            (unreached, Some((name, runs))) if unreached.is_empty() => {
                say!(
                    "all {} markers reached; the rarest is {name}, in {runs} runs",
                    markers.len()
                )
            }
            (unreached, _) => say!(
                "markers not reached, which fails a campaign of {FULL_CAMPAIGN_HOURS} hours: {}",
                unreached.join(", ")
            ),
        }
        self.report_coverage();
        self.report_failures();
        if let Some(minutes) = minutes {
            say!(
                "{minutes:.2} minutes of CPU: {:.0} cluster-hours a minute",
                hours / minutes
            );
        }
        say!("{}", if self.has_passed() { "PASS" } else { "FAIL" });
    }
}

fn traced(trace: bool, run: impl FnOnce(Option<&mut dyn Observer>) -> Outcome) -> Outcome {
    let mut trace = trace.then(|| Trace::new(io::BufWriter::new(io::stderr().lock())));
    run(trace.as_mut().map(|trace| trace as _))
}

fn shrink(mode: Mode, seed: u64, file: &Path) -> Result<(), String> {
    // Shrinking repeats the run hundreds of times. If the failure is a panic, each of these runs
    // would print it.
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| {}));
    let script = (mode.shrink)(seed);
    panic::set_hook(hook);
    if let Some(script) = script {
        fs::write(file, &script).map_err(|error| in_file(file, &error))?;
        eprintln!("The shortest run found with the same failure:\n{script}");
        eprintln!("to repeat it: {}", replay_command(file));
    }
    Ok(())
}

fn replay_command(file: &Path) -> String {
    format!("raft-sim swarm --members --replay {}", quoted(file))
}

/// Replays a shrunk failure from its file, and returns whether the run passes.
pub(crate) fn replay(file: &Path, trace: bool, page: Option<&Path>) -> Result<bool, String> {
    let swarm = Swarm::from_script(&read_text(file)?).map_err(|error| {
        let remedy =
            "correct it, or use a file of this version; `--seed N --html FILE` prints valid steps";
        in_file(file, &format!("{error}: {remedy}"))
    })?;
    if let Some(page) = page {
        write_timeline(swarm.record(), replay_command(file), page)?;
    }
    let (totals, result) = traced(trace, |observer| swarm.run(observer));
    match &result {
        Ok(()) if totals.stalls > 0 => {
            say!("all invariants hold, but full disks had to be enlarged")
        }
        Ok(()) => say!("all invariants hold"),
        Err(failure) => say!("FAILED: {failure}"),
    }
    Ok(result.is_ok())
}

/// Prints the steps of a seed, and writes its timeline.
pub(crate) fn explain(mode: Mode, seed: u64, page: &Path) -> Result<(), String> {
    let command = format!("raft-sim swarm {} --seed {seed}", mode.flags);
    write_timeline((mode.record)(seed), command, page)
}

fn write_timeline(mut recording: Recording, command: String, page: &Path) -> Result<(), String> {
    recording.header.command = Some(command);
    for (time, note) in &recording.header.notes {
        eprintln!("{} {note}", Time::from_nanos(*time));
    }
    fs::write(page, Timeline::new(&recording).page()).map_err(|error| in_file(page, &error))
}
