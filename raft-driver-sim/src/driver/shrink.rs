//! Reduces a failing script to the steps that its failure needs.
//!
//! The removal of one step shifts the timing of all later ones, which can hide a failure although
//! the step is irrelevant. So while the script is long, each change is also tried with other seeds.

use core::mem::discriminant;
use core::time::Duration;

use rand_core::Rng;

use super::run::Run;
use super::script::{Action, Moment, Script, Step, ms};
use super::{Driver, bytes};
use crate::random::{Random, Stream};
use crate::time::Time;

/// Shrinking stops after this many events in all, which take up to a minute. It counts no real
/// time, so that the same failure always gives the same script.
const MAX_EVENTS: u64 = 20_000_000;

/// A script of this many steps is not worth more seeds.
const FEW_STEPS: usize = 5;

/// Each round tries this many times as many seeds as the one before, up to the limit.
const SEED_GROWTH: u64 = 4;
const MAX_SEEDS: u64 = 256;

/// The lengths of the excerpts that are tried alone, in steps.
const EXCERPT_LENGTHS: [usize; 3] = [16, 64, 256];

/// A long script is divided into at most this many ranges, because other seeds then gain more than
/// finer ranges would. Only a script of at most this many steps is simplified step by step.
const MAX_PARTS: usize = 24;

/// While a script has more steps than this, random inputs of this length are tried in its place.
const LONG_SCRIPT_STEPS: usize = 100;
const SHORT_INPUT_BYTES: usize = 24;

/// The gaps between two steps that are tried in place of a longer one.
const SHORT_GAPS: [Duration; 3] = [ms(10), ms(100), ms(1_000)];

struct Shrinker {
    script: Script,
    explanation: String,
    events: u64,
    /// How many seeds each change is tried with.
    seeds: u64,
    run: fn(&Script) -> (Result<(), String>, u64),
}

/// Returns a smaller script with the same kind of failure, and its explanation.
pub(super) fn shrink<D: Driver>(script: &Script, explanation: String) -> (Script, String) {
    let mut shrinker = Shrinker {
        script: script.clone(),
        explanation,
        events: 0,
        seeds: 1,
        run: |script| {
            let mut run = Run::<D>::new(script);
            (run.complete(), run.events)
        },
    };
    shrinker.attempt(|script| script.setup.drill = None);
    shrinker.remove_end();
    shrinker.keep_excerpt();
    shrinker.try_short_scripts();
    loop {
        let before = shrinker.script.clone();
        shrinker.keep_excerpt();
        shrinker.remove_kinds();
        shrinker.remove_ranges();
        shrinker.simplify();
        if shrinker.script == before {
            if before.steps.len() <= FEW_STEPS || shrinker.seeds >= MAX_SEEDS {
                return (shrinker.script, shrinker.explanation);
            }
            shrinker.seeds *= SEED_GROWTH;
        }
    }
}

/// Two failures are of one kind if their plain words are equal. Numbers and requests may differ.
fn is_same_kind(one: &str, other: &str) -> bool {
    let is_plain = |word: &&str| word.bytes().all(|byte| byte.is_ascii_lowercase());
    let words = |text| {
        str::split_whitespace(text)
            .filter(is_plain)
            .collect::<Vec<_>>()
    };
    words(one) == words(other)
}

/// Moves the steps from this place on, so that the first of them comes at an earlier time.
fn advance(script: &mut Script, place: usize, time: Time) {
    let Some(&Step(first, _)) = script.steps.get(place) else {
        return;
    };
    for Step(moved, _) in &mut script.steps[place..] {
        *moved = time.min(first) + (*moved - first);
    }
}

impl Shrinker {
    /// Keeps a change if the script still fails. Returns whether it did.
    fn attempt(&mut self, change: impl FnOnce(&mut Script)) -> bool {
        if self.events >= MAX_EVENTS {
            return false;
        }
        let mut script = self.script.clone();
        change(&mut script);
        if script == self.script {
            return false;
        }
        for _ in 0..self.seeds {
            let (result, events) = (self.run)(&script);
            self.events += events;
            if let Err(explanation) = result
                && is_same_kind(&explanation, &self.explanation)
            {
                self.script = script;
                self.explanation = explanation;
                return true;
            }
            script.setup.seed = script.setup.seed.wrapping_add(1);
        }
        false
    }

    /// This comes first, because it leaves the run up to the failure exactly as it was.
    fn remove_end(&mut self) {
        let mut count = self.script.steps.len();
        while count > 0 {
            let kept = self.script.steps.len().saturating_sub(count);
            if !self.attempt(|script| script.steps.truncate(kept)) {
                count /= 2;
            }
        }
    }

    /// A failure is often caused within a short time, and a short run is cheap to try.
    fn keep_excerpt(&mut self) {
        let count = self.script.steps.len();
        let is_lasting = |action| matches!(action, Action::Jitter { .. } | Action::Noise { .. });
        for length in EXCERPT_LENGTHS
            .into_iter()
            .filter(|length| 2 * length <= count)
        {
            for start in (0..=count - length).rev().step_by(length / 2) {
                let keep = |script: &mut Script| {
                    script.steps.truncate(start + length);
                    let excerpt = script.steps.split_off(start);
                    script.steps.retain(|Step(_, action)| is_lasting(*action));
                    let place = script.steps.len();
                    let time = script.steps.last().map(|Step(time, _)| *time);
                    script.steps.extend(excerpt);
                    advance(script, place, time.unwrap_or_default());
                };
                if self.attempt(keep) {
                    return;
                }
            }
        }
    }

    /// A bug that a long run has found by chance is often easier to find again than to isolate.
    fn try_short_scripts(&mut self) {
        let mut random = Random::new(self.script.setup.seed, Stream::Script);
        let mut input = [0; SHORT_INPUT_BYTES];
        while self.script.steps.len() > LONG_SCRIPT_STEPS
            && self.script.setup.drill.is_none()
            && self.events < MAX_EVENTS / 2
        {
            random.fill_bytes(&mut input);
            self.attempt(|script| *script = bytes::script(&input));
        }
    }

    fn remove_kinds(&mut self) {
        let mut tried = Vec::new();
        for Step(_, action) in self.script.steps.clone() {
            let kind = discriminant(&action);
            if !tried.contains(&kind) {
                tried.push(kind);
                self.attempt(|script| {
                    script
                        .steps
                        .retain(|Step(_, other)| discriminant(other) != kind);
                });
            }
        }
    }

    fn remove_ranges(&mut self) {
        let mut count = self.script.steps.len() / 2;
        while count > 0 && count >= self.script.steps.len() / MAX_PARTS {
            let mut start = 0;
            while start < self.script.steps.len() {
                if !self.remove_range(start, count) {
                    start += count;
                }
            }
            count /= 2;
        }
    }

    /// Tries it without the time that these steps take, and then with that time.
    fn remove_range(&mut self, start: usize, count: usize) -> bool {
        let range = start..self.script.steps.len().min(start + count);
        let Step(time, _) = self.script.steps[start];
        let is_shorter = self.attempt(|script| {
            script.steps.drain(range.clone());
            advance(script, start, time);
        });
        is_shorter || self.attempt(|script| drop(script.steps.drain(range)))
    }

    fn simplify(&mut self) {
        self.attempt(|script| script.setup.drill = None);
        self.attempt(|script| {
            script.setup.nodes = 3;
            script.setup.voters = script.setup.voters.min(3);
        });
        if self.script.steps.len() > MAX_PARTS {
            return;
        }
        let mut previous = Time::default();
        for place in 0..self.script.steps.len() {
            for gap in SHORT_GAPS {
                self.attempt(|script| advance(script, place, previous + gap));
            }
            self.attempt(|script| {
                if let Step(_, Action::Crash { when, .. }) = &mut script.steps[place] {
                    *when = Moment::Now;
                }
            });
            previous = self.script.steps[place].0;
        }
    }
}
