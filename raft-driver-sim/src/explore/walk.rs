//! Random walks, which apply the same checks to bounds that are too large for an exhaustive search.
//!
//! A walk is divided into parts, each with its own random generator, so the result does not depend
//! on the number of threads. A part consists of runs from the initial state. A run ends after
//! [`MAX_RUN_STEPS`] steps, or when nothing has changed for a while. Each run chooses its own
//! weights for the kinds of steps, so that stale messages or crashes are rare in one run and
//! frequent in another. Liveness is checked from a sample of the states, and from the last state of
//! each run.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use raft_core::{Message, Timer};
use serde::Serialize;

use super::ExploreError;
use super::bounds::Bounds;
use super::facts;
use super::links::Links;
use super::ranges::{piece, snapshot};
use super::recovery::{DeadEnd, Recovery};
use super::run::{Effect, Run};
use super::shrink::shrink;
use super::step::{Crash, Input, Step};
use super::trace::Trace;
use crate::random::{Random, Stream};

/// The number of steps in a part.
const STEPS_PER_PART: u64 = 20_000;
/// The largest number of steps in a run.
const MAX_RUN_STEPS: usize = 1000;
/// A run ends after this many draws without a change.
const MAX_IDLE_DRAWS: usize = 200;
/// Liveness is checked after one in this many state changes, on average.
const CHANGES_PER_LIVENESS_CHECK: u64 = 128;
/// If the nodes learn facts, one in this many steps is one, on average.
const STEPS_PER_FACT: u64 = 16;
/// The same for a hint.
const STEPS_PER_HINT: u64 = 16;
/// The number of a node's latest messages that count as recent.
const RECENT_MESSAGES: u64 = 8;

/// The options of a random walk.
#[derive(Clone, Copy, Debug)]
pub struct Walk {
    /// The number of steps.
    pub steps: u64,
    /// The seed. The same seed produces the same steps.
    pub seed: u64,
    /// The number of threads, which does not affect the steps.
    pub threads: usize,
    /// Whether liveness is checked: with any node timing out first, the cluster must elect a leader
    /// again.
    #[doc(alias = "liveness")]
    pub dead_ends: bool,
}

/// The results of a random walk, or its progress.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Walked {
    /// The number of steps.
    pub steps: u64,
    /// The number of steps that changed a node or sent a new message.
    pub changes: u64,
    /// The number of runs, each of which starts from the initial state.
    pub runs: u64,
    /// The number of elections won.
    pub elections: u64,
    /// The number of confirmed rounds.
    pub confirmations: u64,
    /// The number of crashes.
    pub crashes: u64,
    /// The number of successful liveness checks.
    pub recoveries: u64,
    /// The highest term reached.
    pub term: u64,
    /// The wall-clock duration of the walk.
    pub seconds: f64,
    /// A shrunk counterexample, if an invariant is violated.
    pub violation: Option<Trace>,
}

/// Takes a random walk within `bounds`. `progress` is called about once per second, from any
/// thread.
///
/// # Errors
///
/// Returns [`ExploreError`] if the bounds are invalid.
pub fn walk(
    bounds: Bounds,
    walk: Walk,
    progress: &(dyn Fn(&Walked) + Sync),
) -> Result<Walked, ExploreError> {
    let first = Run::new(bounds)?;
    let walker = Walker {
        walk,
        first,
        next: AtomicU64::new(0),
        found: Mutex::new(None),
        sum: Mutex::default(),
        started: Instant::now(),
        reported: Mutex::new(Instant::now()),
    };
    std::thread::scope(|scope| {
        for _ in 1..walk.threads {
            scope.spawn(|| walker.work(progress));
        }
        walker.work(progress);
    });
    let mut walked = walker.walked();
    walked.violation = lock(&walker.found).take().map(|(_, trace)| shrink(trace));
    Ok(walked)
}

/// The state that the threads share.
struct Walker {
    walk: Walk,
    first: Run,
    /// The number of the next part.
    next: AtomicU64,
    /// The first part with a violation, and its trace.
    found: Mutex<Option<(u64, Trace)>>,
    sum: Mutex<Walked>,
    started: Instant,
    reported: Mutex<Instant>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Walker {
    /// Runs parts until none is left. All parts before the first violation are completed, so the
    /// result does not depend on thread timing.
    fn work(&self, progress: &(dyn Fn(&Walked) + Sync)) {
        loop {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let start = number.saturating_mul(STEPS_PER_PART);
            if start >= self.walk.steps || lock(&self.found).is_some() {
                return;
            }
            let stream = Stream::Walk { stint: number };
            let mut part = Part {
                walker: self,
                random: Random::new(self.walk.seed, stream),
                steps: STEPS_PER_PART.min(self.walk.steps - start),
                walked: Walked::default(),
            };
            let mut result = Ok(());
            while result.is_ok() && part.walked.steps < part.steps {
                result = part.run();
            }
            lock(&self.sum).add(&part.walked);
            if let Err(trace) = result {
                let mut first = lock(&self.found);
                if first.as_ref().is_none_or(|(earlier, _)| number < *earlier) {
                    *first = Some((number, *trace));
                }
                return;
            }
            let mut reported = lock(&self.reported);
            if reported.elapsed() >= Duration::from_secs(1) {
                *reported = Instant::now();
                drop(reported);
                progress(&self.walked());
            }
        }
    }

    fn walked(&self) -> Walked {
        Walked {
            seconds: self.started.elapsed().as_secs_f64(),
            ..lock(&self.sum).clone()
        }
    }
}

impl Walked {
    fn add(&mut self, more: &Walked) {
        self.steps += more.steps;
        self.changes += more.changes;
        self.runs += more.runs;
        self.elections += more.elections;
        self.confirmations += more.confirmations;
        self.crashes += more.crashes;
        self.recoveries += more.recoveries;
        self.term = self.term.max(more.term);
    }
}

struct Part<'a> {
    walker: &'a Walker,
    random: Random,
    /// The number of steps to take.
    steps: u64,
    walked: Walked,
}

impl Part<'_> {
    fn run(&mut self) -> Result<(), Box<Trace>> {
        let mut run = self.walker.first.clone();
        let weights = Weights::draw(&mut self.random, &run.bounds);
        let mut arrived = vec![0; run.bounds.nodes];
        let mut steps: Vec<Step> = Vec::new();
        let mut idle = 0;
        self.walked.runs += 1;
        while self.walked.steps < self.steps && steps.len() < MAX_RUN_STEPS && idle < MAX_IDLE_DRAWS
        {
            idle += 1;
            let Some(step) = weights.step(&mut self.random, &run, &mut arrived) else {
                continue;
            };
            let effect = run.take(&step);
            self.walked.steps += u64::from(effect != Ok(Effect::Impossible));
            match effect {
                Ok(Effect::Impossible | Effect::Nothing) => {}
                Ok(Effect::Change { quorum_events, .. }) => {
                    idle = 0;
                    let crashed = step.input == Input::Crash || step.crash.is_some();
                    self.walked.changes += 1;
                    self.walked.elections += u64::from(quorum_events.gained.is_some());
                    self.walked.confirmations += u64::from(quorum_events.confirmed.is_some());
                    self.walked.crashes += u64::from(crashed);
                    steps.push(step);
                    if self.random.below(CHANGES_PER_LIVENESS_CHECK) == 0 {
                        self.recover(&run, &steps)?;
                    }
                }
                Err(what) => {
                    steps.push(step);
                    return Err(trace(&run, &steps, what, None));
                }
            }
        }
        let terms = run.keys.iter().map(|key| key.term);
        self.walked.term = terms.fold(self.walked.term, u64::max);
        self.recover(&run, &steps)
    }

    /// Checks liveness, both with all links working and with a random subset of them.
    fn recover(&mut self, run: &Run, steps: &[Step]) -> Result<(), Box<Trace>> {
        if !self.walker.walk.dead_ends {
            return Ok(());
        }
        let nodes = run.bounds.nodes;
        let share = self.random.between(1, 3);
        let some = Links::only(nodes, |_, _| self.random.below(4) < share);
        let mut networks = vec![Links::all(nodes)];
        // Only the members need working links, and they may have changed.
        networks.extend((run.bounds.changes == 0).then_some(some));
        let recovery = Recovery::new(networks);
        let result = recovery.try_all(&run.rafts());
        self.walked.recoveries += recovery.counts().iter().sum::<u64>();
        result.map_err(|DeadEnd { what, links }| trace(run, steps, what, Some(links)))
    }
}

fn trace(run: &Run, steps: &[Step], violation: String, links: Option<Links>) -> Box<Trace> {
    Box::new(Trace {
        bounds: run.bounds,
        steps: steps.to_vec(),
        violation,
        links,
    })
}

/// The probabilities of the steps in a run.
struct Weights {
    /// The weights of the kinds of steps, in the order of [`Weights::input`].
    kinds: [u64; 8],
    /// The share of the election timer, in tenths of all timers.
    election: u64,
    /// The share of steps during which the node crashes, in 256ths.
    crash: u64,
    /// The share of steps that are inputs about the log, in 256ths.
    log: u64,
    /// These inputs, and their weights.
    log_inputs: Vec<(Input, u64)>,
}

/// A message that a driver may have sent for this one: some of its entries, or all.
fn any_piece(random: &mut Random, message: Message) -> Message {
    match &message {
        Message::AppendEntries(range) if random.below(2) == 0 => {
            let skipped = random.between(0, range.entries.count.into());
            let count = random.between(0, u64::from(range.entries.count) - skipped);
            let commit = random.between(0, range.leader_commit.0);
            piece(range, skipped as u32, count as u32, commit)
        }
        _ => message,
    }
}

impl Weights {
    fn draw(random: &mut Random, bounds: &Bounds) -> Weights {
        let mut pick = |weights: &[u64]| weights[random.below(weights.len() as u64) as usize];
        let crashes = u64::from(bounds.crashes);
        Weights {
            kinds: [
                pick(&[20, 60, 100]),
                pick(&[0, 5, 20]),
                pick(&[0, 10, 30]),
                pick(&[0, 2, 20]),
                pick(&[5, 15, 40]),
                pick(&[0, 1, 5]) * crashes,
                pick(&[0, 1, 4]) * u64::from(bounds.transfers),
                pick(&[0, 1, 4]) * u64::from(bounds.pauses),
            ],
            election: pick(&[1, 3, 7]),
            crash: pick(&[0, 4, 20]) * crashes,
            log: match bounds.entries {
                Some(_) => pick(&[4, 12, 40]),
                None => 0,
            },
            log_inputs: Input::about_log(bounds)
                .map(|input| match input {
                    Input::Change(_) => (input, pick(&[1, 4, 16])),
                    _ => (input, pick(&[10, 40, 160])),
                })
                .collect(),
        }
    }

    /// A random step, or `None` if the chosen kind of step is impossible. `arrived` counts the
    /// messages that were delivered to each node or skipped.
    fn step(&self, random: &mut Random, run: &Run, arrived: &mut [usize]) -> Option<Step> {
        let node = random.below(arrived.len() as u64) as usize;
        let mut input = self.input(random, run, node, &mut arrived[node])?;
        if let Input::Receive { message, .. } = &mut input {
            match snapshot(message) {
                Some(snapshot) if random.below(2) == 0 => input = snapshot,
                _ => *message = any_piece(random, *message),
            }
        }
        let crashes = !input.restarts() && random.below(256) < self.crash;
        let writes = crashes && run.bounds.entries.is_some() && random.below(2) == 0;
        Some(Step {
            node: node as u8,
            input,
            crash: crashes.then(|| Crash {
                after: random.between(1, 6) as usize,
                written: writes.then(|| random.below(3) as u32),
            }),
        })
    }

    fn input(
        &self,
        random: &mut Random,
        run: &Run,
        node: usize,
        arrived: &mut usize,
    ) -> Option<Input> {
        let received = &run.received[node];
        let receive = |index: u64| {
            let envelope = received.get(index as usize)?;
            let from = envelope.from;
            let message = envelope.message;
            Some(Input::Receive { from, message })
        };
        let len = received.len() as u64;
        if run.bounds.facts && random.below(STEPS_PER_FACT) == 0 {
            return facts::draw(random, &run.keys);
        }
        if run.bounds.hints && random.below(STEPS_PER_HINT) == 0 {
            return Some(Input::Suspect);
        }
        if !self.log_inputs.is_empty() && random.below(256) < self.log {
            let weights: Vec<u64> = self.log_inputs.iter().map(|(_, weight)| *weight).collect();
            return Some(self.log_inputs[draw(random, &weights)].0);
        }
        match draw(random, &self.kinds) {
            // The oldest undelivered message either arrives, or is skipped as lost or delayed.
            kind @ (0 | 1) => {
                *arrived += usize::from(*arrived < received.len());
                receive((*arrived as u64).checked_sub(1).filter(|_| kind == 0)?)
            }
            // A recent message.
            2 => receive(len.checked_sub(1 + random.below(RECENT_MESSAGES))?),
            // Any message.
            3 => receive(random.below(len)),
            4 => {
                let timer = match random.below(10) {
                    election if election < self.election => Timer::Election,
                    other if other % 2 == 0 => Timer::Heartbeat,
                    _ => Timer::Repeat,
                };
                Some(Input::TimerFired { timer })
            }
            5 if run.bounds.hints && random.below(2) == 0 => Some(Input::ToggleLease),
            5 => Some(Input::Crash),
            6 => {
                let to = random.below(run.keys.len() as u64) as u8;
                let transfers = [Input::Transfer { to }, Input::CrashWithTransfer { to }];
                Some(transfers[random.below(2) as usize])
            }
            _ if run.keys[node].paused => Some(Input::Resume),
            _ => Some(Input::Pause),
        }
    }
}

/// Draws an index by its weight.
fn draw(random: &mut Random, weights: &[u64]) -> usize {
    let mut left = random.below(weights.iter().sum());
    for (index, weight) in weights.iter().enumerate() {
        if left < *weight {
            return index;
        }
        left -= weight;
    }
    0
}
