//! Applies commands one at a time without a cluster, checks the invariants after each, and shortens
//! a sequence that fails.
//!
//! A step keeps its [`At`] when others are removed, so the ids and deadlines that `apply` derives
//! from it stay valid.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use raft_core::LogIndex;
use raft_replica::{At, Prepared, Shape, Storage};

use super::clusters::Judge;
use super::difference::{Difference, show};
use super::workload::{Clock, NEVER, next_command};
use super::{Check, Coverage, NOT_DETERMINISTIC, attempt, refused, written};
use crate::random::{Chance, Random, Stream};

/// The commands in the sequences of one seed. Short ones suit a state that is soon used up, such as
/// a hall with ten seats.
const LENGTHS: [usize; 5] = [30, 30, 30, 60, 350];
const LOADS_SNAPSHOT: Chance = Chance::percent(5);
/// The most steps that are spent on removing steps, and again on the search for another sequence
/// that fails sooner.
const SHRINK_BUDGET: usize = 10_000;
/// A list of this length is not worth that search.
const SHORT: usize = 5;
const MAX_LISTED: usize = 30;
/// How many alarms fire at most after the last command. A periodic one never ends.
const MAX_FINAL_ALARMS: u64 = 60;
/// How late they fire, so that it does not matter how `apply` rounds or compares a deadline.
const ALARM_DELAY: Duration = Duration::from_hours(1);
/// An alarm is stuck after this many commands in a row without an effect. One is not enough,
/// because the effect may depend on the seed.
const STUCK_AFTER: usize = 30;

#[derive(Clone)]
pub(super) enum Step<C> {
    Apply(C, At),
    /// The second copy of the state loads a snapshot of the first.
    LoadSnapshot,
    /// No client sends a command after this entry, and only the alarms fire. No step follows.
    FireAlarms(At),
}

#[derive(PartialEq, Eq)]
enum Kind {
    /// By its position among the invariants.
    Invariant(usize),
    /// A call of the state machine has panicked, or returned an error.
    Stop,
    Divergence,
    StuckAlarm,
}

pub(super) struct Finding {
    kind: Kind,
    text: String,
}

fn stop(action: &str) -> impl Fn(String) -> Finding {
    move |error| Finding {
        kind: Kind::Stop,
        text: format!("the state machine fails to {action} ({error})"),
    }
}

fn describe(command: &impl serde::Serialize) -> String {
    Shape::of(command).map_or_else(|error| error.to_string(), |shape| show(&shape))
}

/// Steps, the last of which has failed.
type Failed<C> = (Vec<Step<C>>, Finding);

/// Makes the state visible to its fingerprint, its image and the invariants.
fn commit<S: Storage>(state: &mut S) -> io::Result<()> {
    match state.database_mut() {
        Some(database) => database.commit(&BTreeMap::from([(0, Some(vec![0]))])),
        None => state.save(&[0]).map(drop),
    }
}

pub(super) fn load<S: Storage>(state: &mut S, mut image: &[u8]) -> Result<(), String> {
    attempt(|| {
        state.restore(&mut image)?;
        state.save(&[0]).map(drop)
    })
}

/// Returns the result.
pub(super) fn apply<S: Storage>(
    state: &mut S,
    command: &S::Command,
    at: &At,
) -> Result<Shape, String> {
    attempt(|| {
        let result = match state.database_mut() {
            Some(database) => database.try_apply(command.clone(), at)?,
            None => state.apply(command.clone(), at),
        };
        commit(state)?;
        // A member asks for it after each batch, so a panic there would stop it too.
        state.alarm();
        Shape::of(&result)
    })
}

/// Two copies of the state, which must stay equal.
struct Pair<'a, S: Storage, P> {
    check: &'a Check<'a, S, P>,
    states: [S; 2],
    /// They are dropped after the states, so a database is closed before its files are deleted.
    _places: [P; 2],
    fingerprint: Option<u64>,
    /// Whether the invariants applied to the latest command.
    is_active: bool,
}

impl<'a, S: Storage, P: Default> Pair<'a, S, P> {
    /// Begins with an image, or else with the initial state.
    fn open(check: &'a Check<'a, S, P>, image: Option<&[u8]>) -> Result<Self, Finding> {
        let mut places = [P::default(), P::default()];
        let mut states = places.each_mut().map(&check.open);
        for state in &mut states {
            match image {
                Some(image) => load(state, image),
                None => attempt(|| commit(state)),
            }
            .map_err(stop("start"))?;
        }
        Ok(Pair {
            check,
            fingerprint: check.fingerprint(&states[0]).map_err(stop("start"))?,
            states,
            _places: places,
            is_active: false,
        })
    }

    fn take(&mut self, step: &Step<S::Command>, coverage: &mut Coverage) -> Result<(), Finding> {
        let mut results = Vec::new();
        match step {
            Step::Apply(command, at) => {
                for state in &mut self.states {
                    results.push(apply(state, command, at).map_err(stop("apply a command"))?);
                }
                self.is_active = at.version >= S::VERSION;
            }
            Step::LoadSnapshot => attempt(|| written(self.states[0].image()))
                .and_then(|image| load(&mut self.states[1], &image))
                .map_err(stop("load its own snapshot"))?,
            Step::FireAlarms(at) => return self.fire_alarms(*at),
        }
        if self.is_active {
            self.states
                .iter()
                .try_for_each(|state| self.check.invariants_hold(state))?;
        }
        let hash = |state| {
            self.check
                .fingerprint(state)
                .map_err(stop("hash its state"))
        };
        let fingerprint = hash(&self.states[0])?;
        if fingerprint != hash(&self.states[1])? || results.first() != results.last() {
            return Err(self.divergence(&results));
        }
        if let Step::Apply(command, _) = step {
            coverage.count(command, fingerprint != self.fingerprint);
        }
        self.fingerprint = fingerprint;
        Ok(())
    }

    /// Fails if an alarm stays due although its command changes nothing. The index and the time
    /// stand still while the same alarm is repeated, so that storing them does not count as a
    /// change.
    fn fire_alarms(&mut self, mut at: At) -> Result<(), Finding> {
        let mut random = Random::new(at.seed, Stream::Script);
        let state = &mut self.states[0];
        let mut previous = None;
        let mut repeats = 0;
        for _ in 0..MAX_FINAL_ALARMS {
            let alarm = attempt(|| Ok(state.alarm())).map_err(stop("set its alarm"))?;
            let alarm =
                alarm.filter(|(due, command)| *due < NEVER && S::needs(command) <= at.version);
            let hash = self
                .check
                .fingerprint(state)
                .map_err(stop("hash its state"))?;
            let (Some((due, command)), Some(hash)) = (alarm, hash) else {
                break;
            };
            let is_unchanged = previous.replace((due, hash)) == Some((due, hash));
            repeats = if is_unchanged { repeats + 1 } else { 0 };
            if repeats == STUCK_AFTER {
                let command = describe(&command);
                return Err(Finding {
                    kind: Kind::StuckAlarm,
                    text: format!(
                        "the alarm for time {due:?} is never cleared, because its command {command} changes nothing, so a leader would propose it for ever: let `alarm` return only deadlines that this command removes or postpones"
                    ),
                });
            }
            if at.time < due + ALARM_DELAY {
                at.index = LogIndex(at.index.0 + 1);
                at.time = due + ALARM_DELAY;
            }
            at.seed = random.below(u64::MAX);
            apply(state, &command, &at).map_err(stop("apply the command of its alarm"))?;
        }
        Ok(())
    }

    fn divergence(&self, results: &[Shape]) -> Finding {
        let detail = match (self.states.each_ref().map(self.check.shape), results) {
            ([Some(a), Some(b)], _) if a != b => {
                let difference = Difference::between([&a, &b], None);
                format!(
                    "{} ({} and {})",
                    difference.place(),
                    difference.values[0],
                    difference.values[1]
                )
            }
            (_, [a, b]) if a != b => format!("a result ({} and {})", show(a), show(b)),
            _ => "their fingerprints".to_owned(),
        };
        Finding {
            kind: Kind::Divergence,
            text: format!("two members differ in {detail}: {NOT_DETERMINISTIC}"),
        }
    }
}

impl<S: Storage, P: Default> Check<'_, S, P> {
    pub(super) fn fingerprint(&self, state: &S) -> Result<Option<u64>, String> {
        attempt(|| self.comparison.fingerprint(state))
    }

    pub(super) fn invariants_hold(&self, state: &S) -> Result<(), Finding> {
        for (position, (name, holds)) in self.invariants.iter().enumerate() {
            let detail = match attempt(|| Ok(holds(state))) {
                Ok(true) => continue,
                Ok(false) => String::new(),
                Err(panic) => format!(" ({panic})"),
            };
            return Err(Finding {
                kind: Kind::Invariant(position),
                text: format!("the invariant \"{name}\" is broken{detail}"),
            });
        }
        Ok(())
    }

    fn replay(
        &self,
        image: Option<&[u8]>,
        steps: &[Step<S::Command>],
        coverage: &mut Coverage,
    ) -> Result<(), Failed<S::Command>> {
        let mut pair = Pair::open(self, image).map_err(|finding| (Vec::new(), finding))?;
        steps.iter().enumerate().try_for_each(|(last, step)| {
            pair.take(step, coverage)
                .map_err(|finding| (steps[..=last].to_vec(), finding))
        })
    }

    fn generate(
        &self,
        length: usize,
        random: &mut Random,
        coverage: &mut Coverage,
    ) -> Result<(), Failed<S::Command>> {
        let mut pair = Pair::open(self, None).map_err(|finding| (Vec::new(), finding))?;
        let mut steps = Vec::new();
        let mut delayed = Vec::new();
        let mut clock = Clock::default();
        let mut at = At::new(1, clock.now);
        for _ in 0..length {
            let state = &pair.states[0];
            let command = next_command(state, &self.command, &mut delayed, &mut clock, random);
            let loads = random.chance(LOADS_SNAPSHOT);
            at = At {
                // Commands of the same moment share an entry.
                index: LogIndex(at.index.0 + u64::from(loads || clock.now > at.time)),
                time: clock.now,
                seed: random.below(u64::MAX),
                version: S::VERSION,
                ..at
            };
            if let Err(refusal) = Prepared::<S>::new(&command) {
                let finding = stop("send a command")(refused(refusal));
                return Err((vec![Step::Apply(command, at)], finding));
            }
            let apply = (S::needs(&command) <= at.version).then_some(Step::Apply(command, at));
            for step in loads.then_some(Step::LoadSnapshot).into_iter().chain(apply) {
                let result = pair.take(&step, coverage);
                steps.push(step);
                result.map_err(|finding| (std::mem::take(&mut steps), finding))?;
            }
        }
        steps.push(Step::FireAlarms(at));
        pair.fire_alarms(at).map_err(|finding| (steps, finding))
    }

    /// Removes ever smaller runs of steps, as long as the rest fails in the same way.
    fn shrink(&self, image: Option<&[u8]>, mut best: Failed<S::Command>) -> Failed<S::Command> {
        let mut size = best.0.len().div_ceil(2);
        let mut spent = 0;
        while size > 0 {
            let before = best.0.len();
            let mut end = best.0.len().saturating_sub(1);
            while end > 0 && spent < SHRINK_BUDGET {
                let start = end.saturating_sub(size);
                let rest = [&best.0[..start], &best.0[end..]].concat();
                spent += rest.len();
                let failed = self.replay(image, &rest, &mut Coverage::default()).err();
                best = failed
                    .filter(|failed| failed.1.kind == best.1.kind)
                    .unwrap_or(best);
                end = start.min(best.0.len().saturating_sub(1));
            }
            size = (size / 2).max(usize::from(best.0.len() < before));
        }
        best
    }

    /// If ids are consecutive, no command that has taken one can be removed. So this also looks for
    /// sequences that fail sooner.
    fn shortest(&self, failed: Failed<S::Command>) -> Failed<S::Command> {
        let mut best = self.shrink(None, failed);
        let mut spent = 0;
        let mut random = Random::new(0, Stream::Script);
        while best.0.len() > SHORT && spent < SHRINK_BUDGET {
            spent += best.0.len();
            if let Err(other) = self.generate(best.0.len(), &mut random, &mut Coverage::default())
                && other.1.kind == best.1.kind
                && other.0.len() < best.0.len()
            {
                best = self.shrink(None, other);
            }
        }
        best
    }

    /// The message for steps that have failed, beginning with an image or else with the initial
    /// state.
    pub(super) fn explain(&self, image: Option<&[u8]>, failed: Failed<S::Command>) -> String {
        let (steps, Finding { mut text, .. }) = match image {
            Some(_) => self.shrink(image, failed),
            None => self.shortest(failed),
        };
        text += "\nThese commands lead there:";
        let omitted = steps.len().saturating_sub(MAX_LISTED);
        if omitted > 0 {
            text += &format!("\n  ({omitted} earlier ones are not shown)");
        }
        for step in &steps[omitted..] {
            match step {
                Step::Apply(command, at) => {
                    text += &format!(
                        "\n  {} at index {}, time {:?}, version {}, seed {}",
                        describe(command),
                        at.index,
                        at.time,
                        at.version,
                        at.seed
                    );
                }
                Step::LoadSnapshot => text += "\n  (a member loads a snapshot)",
                Step::FireAlarms(_) => text += "\n  (time passes, and the alarms fire)",
            }
        }
        text
    }

    /// Checks the commands that a cluster has applied.
    pub(super) fn judge(
        &self,
        steps: Vec<Step<S::Command>>,
        coverage: &mut Coverage,
    ) -> Result<(), String> {
        self.replay(None, &steps, coverage)
            .map_err(|failed| self.explain(None, failed))
    }
}

impl<S: Storage, P: Default> Judge<S::Command> for (&Check<'_, S, P>, Coverage) {
    fn history(&mut self, steps: Vec<Step<S::Command>>) -> Result<(), String> {
        self.0.judge(steps, &mut self.1)
    }

    fn sequences(&mut self, seed: u64) -> Result<(), String> {
        let (check, coverage) = self;
        let mut random = Random::new(seed, Stream::Script);
        LENGTHS
            .into_iter()
            .try_for_each(|length| check.generate(length, &mut random, coverage))
            .map_err(|failed| check.explain(None, failed))
    }
}
