//! `raft-sim swarm --members`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use raft_driver_sim::cluster::Failure;
use raft_driver_sim::cluster::swarm::{StoreSwarm, Swarm, Totals};
use raft_driver_sim::timeline::{Recording, Timeline};
use raft_driver_sim::{Observer, Time, Trace};
use serde_json::json;

type Outcome = (Totals, Result<(), Failure>);

/// A kind of swarm.
#[derive(Clone, Copy)]
pub(crate) struct Mode {
    run: fn(u64, Option<&mut dyn Observer>) -> Outcome,
    record: fn(u64) -> Recording,
    flags: &'static str,
}

impl Mode {
    pub(crate) const LEDGER: Mode = Mode {
        run: |seed, observer| Swarm::new(seed).run(observer),
        record: |seed| Swarm::new(seed).record(),
        flags: "--members",
    };
    #[cfg(feature = "wire")]
    pub(crate) const WIRE: Option<Mode> = Some(Mode {
        run: |seed, observer| Swarm::new(seed).on_wire().run(observer),
        record: |seed| Swarm::new(seed).on_wire().record(),
        flags: "--members --wire",
    });
    #[cfg(not(feature = "wire"))]
    pub(crate) const WIRE: Option<Mode> = None;
    pub(crate) const STORE: Mode = Mode {
        run: |seed, observer| StoreSwarm::new(seed).run(observer),
        record: |seed| StoreSwarm::new(seed).record(),
        flags: "--members --kv",
    };
}

/// The results of many runs.
#[derive(Default)]
pub(crate) struct Campaign {
    runs: u64,
    totals: Totals,
    /// The seeds that broke each promise.
    failed: BTreeMap<String, Vec<u64>>,
}

impl Campaign {
    pub(crate) fn hours(&self) -> f64 {
        self.totals.simulated.as_secs_f64() / 3_600.0
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.failed.is_empty()
    }

    pub(crate) fn run(&mut self, mode: Mode, seed: u64, trace: bool) {
        let mut trace = trace.then(|| Trace::new(io::BufWriter::new(io::stderr().lock())));
        let (totals, result) = (mode.run)(seed, trace.as_mut().map(|it| it as _));
        drop(trace);
        self.runs += 1;
        self.totals.add(totals);
        if let Err(failure) = result {
            eprintln!("FAILED: {failure}");
            if self.has_passed() {
                eprintln!(
                    "to see it: raft-sim swarm {} --seed {seed} --html failure.html",
                    mode.flags
                );
            }
            self.failed
                .entry(format!("{:?}", failure.promise))
                .or_default()
                .push(seed);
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
            ..
        } = &self.totals;
        let (runs, hours, minutes) = (
            self.runs,
            self.hours(),
            cpu.map(|time| time.as_secs_f64() / 60.0),
        );
        let failed: Vec<_> = self.failed.values().flatten().collect();
        if as_json {
            let report = json!({
                "seed": first_seed, "runs": runs, "failed": failed, "failed_by_promise": self.failed,
                "cluster_hours": hours, "cpu_minutes": minutes, "commands": commands, "reads": reads,
                "leaderships": leaderships, "snapshots_sent": snapshots, "changes_of_members": changes, "healed": healed, "faults": faults,
            });
            say!("{report}");
            return;
        }
        let (passed, faults) = (runs - failed.len() as u64, faults.values().sum::<u64>());
        say!(
            "{passed} of {runs} runs passed: {hours:.1} cluster-hours, {commands} commands, {reads} reads, {faults} faults"
        );
        say!(
            "{leaderships} leaderships, {snapshots} snapshots sent, {changes} changes of members, {healed} voters healed"
        );
        for (promise, seeds) in &self.failed {
            say!(
                "{promise} is broken in {} runs, first with seed {}",
                seeds.len(),
                seeds[0]
            );
        }
        if let Some(minutes) = minutes {
            say!(
                "{minutes:.2} minutes of CPU: {:.0} cluster-hours a minute",
                hours / minutes
            );
        }
        say!("{}", if self.has_passed() { "PASS" } else { "FAIL" });
    }
}

/// Prints the phases and faults of a run, and writes its timeline.
pub(crate) fn explain(mode: Mode, seed: u64, page: &Path) -> Result<(), String> {
    let mut recording = (mode.record)(seed);
    recording.header.command = Some(format!("raft-sim swarm {} --seed {seed}", mode.flags));
    for (time, note) in &recording.header.notes {
        eprintln!("{} {note}", Time::from_nanos(*time));
    }
    fs::write(page, Timeline::new(&recording).page())
        .map_err(|error| format!("{}: {error}", page.display()))
}
