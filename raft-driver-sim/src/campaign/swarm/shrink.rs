//! Shrinks a failing run to fewer faults, fewer nodes and less time, so that a person can follow
//! it.

use core::time::Duration;

use super::{Failure, Swarm};
use crate::campaign::scenario::Step;
use crate::random::Chance;
use crate::settings::{DiskOptions, LogOptions, Settings};
use crate::time::Time;

/// The maximum number of runs that shrinking may try.
const MAX_RUNS: u32 = 4_000;
/// How many seeds to try after changing the settings. Such a change shifts all random numbers, so
/// the original seed may stop failing.
const SEEDS_TO_TRY: u64 = 16;

/// The result of [`Swarm::shrink`].
#[derive(Clone, Debug, PartialEq)]
pub struct Shrunk {
    /// The smallest failing run that was found.
    pub swarm: Swarm,
    /// Its failure.
    pub failure: Failure,
    /// The number of runs that were tried.
    pub runs: u32,
}

impl Swarm {
    /// Searches for a smaller run with a [similar](Failure::is_like) failure. `failure` must be the
    /// failure of this run.
    ///
    /// It first removes everything after the failure. It then removes ever smaller groups of steps,
    /// removes nodes, turns off network and disk faults, and shortens the gaps between steps. This
    /// repeats until nothing more can be removed.
    pub fn shrink(&self, failure: &Failure) -> Shrunk {
        let mut search = Search {
            best: self.clone(),
            failure: failure.clone(),
            runs: 0,
        };
        search.end_at_failure();
        loop {
            let before = search.best.clone();
            search.fewer_steps();
            search.fewer_nodes();
            search.simpler_world();
            search.shorter();
            search.end_at_failure();
            if search.best == before || search.runs >= MAX_RUNS {
                break;
            }
        }
        Shrunk {
            swarm: search.best,
            failure: search.failure,
            runs: search.runs,
        }
    }
}

struct Search {
    best: Swarm,
    failure: Failure,
    runs: u32,
}

impl Search {
    /// Tries a run, and keeps it if it fails in the same way.
    fn keeps(&mut self, swarm: Swarm) -> bool {
        if self.runs >= MAX_RUNS || swarm == self.best || swarm.check().is_err() {
            return false;
        }
        self.runs += 1;
        match swarm.run() {
            Err(failure) if failure.is_like(&self.failure) => {
                self.best = swarm;
                self.failure = failure;
                true
            }
            Ok(_) | Err(_) => false,
        }
    }

    /// Removes everything after a violation.
    fn end_at_failure(&mut self) {
        let Failure::Violation(violation) = &self.failure else {
            return;
        };
        let duration = violation.time - Time::default();
        let mut swarm = self.best.clone();
        swarm.steps.retain(|step| step.at <= duration);
        swarm.duration = swarm.duration.min(duration);
        self.keeps(swarm);
    }

    /// Removes steps: half of them, a quarter, and so on down to single steps.
    fn fewer_steps(&mut self) {
        let mut group = self.best.steps.len();
        while group > 0 {
            let mut begin = 0;
            while begin < self.best.steps.len() {
                let mut swarm = self.best.clone();
                let end = (begin + group).min(swarm.steps.len());
                swarm.steps.drain(begin..end);
                if !self.keeps(swarm) {
                    begin += group;
                }
            }
            group /= 2;
        }
    }

    /// Removes the last node as long as the run still fails.
    fn fewer_nodes(&mut self) {
        while self.best.settings.nodes > 1 {
            let nodes = self.best.settings.nodes - 1;
            let mut swarm = self.best.clone();
            swarm.settings.nodes = nodes;
            if let Some(log) = &mut swarm.settings.log {
                log.joining = log.joining.saturating_sub(1);
            }
            swarm
                .settings
                .node_options
                .retain(|node, _| node.0 < nodes as u64);
            swarm.steps = swarm
                .steps
                .iter()
                .filter_map(|Step { at, fault }| {
                    let fault = fault.renamed(|node| (node.0 < nodes as u64).then_some(node))?;
                    Some(Step { at: *at, fault })
                })
                .collect();
            if !self.keeps_with_some_seed(&swarm) {
                return;
            }
        }
    }

    fn keeps_with_some_seed(&mut self, swarm: &Swarm) -> bool {
        let seeds = std::iter::once(swarm.seed).chain(1..=SEEDS_TO_TRY);
        for seed in seeds {
            let swarm = Swarm {
                seed,
                ..swarm.clone()
            };
            if self.keeps(swarm) {
                return true;
            }
        }
        false
    }

    /// Removes special options, and the faults of the network and of the disks, one after the
    /// other.
    fn simpler_world(&mut self) {
        let simpler: [fn(&mut Settings); 9] = [
            |settings| settings.log = None,
            |settings| {
                settings.log = settings.log.map(|log| LogOptions {
                    propose_every: None,
                    ..log
                })
            },
            |settings| {
                settings.log = settings.log.map(|log| LogOptions {
                    snapshot_every: None,
                    sync_max: None,
                    ..log
                })
            },
            |settings| settings.node_options.clear(),
            |settings| settings.requests.loss = Chance::NEVER,
            |settings| settings.requests.duplication = Chance::NEVER,
            |settings| settings.requests.straggling = Chance::NEVER,
            |settings| settings.disk = DiskOptions::default(),
            |settings| settings.options.lease = None,
        ];
        for simplify in simpler {
            let mut swarm = self.best.clone();
            simplify(&mut swarm.settings);
            swarm.settings.responses = swarm.settings.requests;
            if swarm.settings != self.best.settings {
                self.keeps_with_some_seed(&swarm);
            }
        }
    }

    /// Shortens the gap before each step and before the end.
    fn shorter(&mut self) {
        for index in 0..=self.best.steps.len() {
            for share in [0, 1, 2] {
                let swarm = sooner(&self.best, index, share);
                if self.keeps(swarm) {
                    break;
                }
            }
        }
    }
}

/// The same run with the gap before step `index`, or before the end, reduced to `share` quarters of
/// its length.
fn sooner(swarm: &Swarm, index: usize, share: u32) -> Swarm {
    let mut swarm = swarm.clone();
    let before = index
        .checked_sub(1)
        .map_or(Duration::ZERO, |index| swarm.steps[index].at);
    let at = swarm
        .steps
        .get(index)
        .map_or(swarm.duration, |step| step.at);
    let gap = at.saturating_sub(before);
    let less = gap - gap / 4 * share;
    for step in &mut swarm.steps[index..] {
        step.at = step.at.saturating_sub(less);
    }
    swarm.duration = swarm.duration.saturating_sub(less);
    swarm
}
