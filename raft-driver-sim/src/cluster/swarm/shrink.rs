//! Shortens a failing run: fewer steps, a simpler cluster, less waiting.
//!
//! Removing a step shifts all later timing, which can hide a race even though the step was
//! irrelevant. So when no step can be removed, the search tries again with other seeds.

use super::plan::Plan;
use super::script::Script;
use super::step::{Check, Load, Step};
use crate::cluster::Failure;

/// The work that the search may spend, in turns of members. This takes a few minutes in a release
/// build, longest on the real transport. Simulated time is no measure, because an election timeout
/// costs a hundred times as much in one run as in another.
pub(super) const BUDGET: u64 = 15_000_000;
/// What starting a run costs, in the same unit.
const COST_OF_RUN: u64 = 200;
/// How many other seeds a candidate gets in the second round.
const OTHER_SEEDS: u64 = 6;

/// `failure` is the failure of `script`. Returns the text of the shortest script with a similar
/// failure that the budget has found.
pub(super) fn shrink(script: Script, failure: Failure, budget: u64) -> String {
    let mut search = Search {
        best: script,
        failure,
        other_seeds: 0,
        budget,
    };
    for other_seeds in [0, OTHER_SEEDS] {
        search.other_seeds = other_seeds;
        loop {
            let before = search.best.clone();
            search.fewer_steps();
            search.simpler_cluster();
            search.simpler_steps();
            if search.best == before {
                break;
            }
        }
    }
    let mut comment = search.failure.to_string();
    if search.budget == 0 {
        comment += "\nThe search has reached its limit, so a shorter run may exist.";
    }
    format!(
        "# {}\n{}",
        comment.replace('\n', "\n# "),
        search.best.print()
    )
}

struct Search {
    best: Script,
    failure: Failure,
    other_seeds: u64,
    budget: u64,
}

impl Search {
    /// Runs a changed script, and keeps it if it fails in the same way. Steps that were skipped or
    /// never reached are dropped.
    fn keeps(&mut self, change: impl FnOnce(&mut Script)) -> bool {
        if self.budget == 0 {
            return false;
        }
        let mut script = self.best.clone();
        change(&mut script);
        if script == self.best || script.plan.validate().is_err() {
            return false;
        }
        for seed in std::iter::once(script.seed).chain(1..=self.other_seeds) {
            if self.budget == 0 {
                break;
            }
            script.seed = seed;
            let (run, result) = script.replay(None);
            self.budget = self.budget.saturating_sub(COST_OF_RUN + run.cluster.turns);
            if let Some(failure) = result
                .err()
                .filter(|failure| is_similar(failure, &self.failure))
            {
                script.steps = run.steps;
                self.best = script;
                self.failure = failure;
                return true;
            }
        }
        false
    }

    /// Removes half of the steps, a quarter, and so on down to single steps.
    fn fewer_steps(&mut self) {
        let mut group = self.best.steps.len() / 2;
        while group > 0 {
            let mut begin = 0;
            while begin < self.best.steps.len() {
                let end = (begin + group).min(self.best.steps.len());
                if !self.keeps(|script| drop(script.steps.drain(begin..end))) {
                    begin += group;
                }
            }
            group = (group / 2).min(self.best.steps.len());
        }
    }

    /// Resets all settings to their defaults, or else one at a time.
    fn simpler_cluster(&mut self) {
        self.keeps(|script| script.plan = Plan::default());
        for key in self.best.plan.to_table().keys() {
            let mut table = self.best.plan.to_table();
            table.remove(key);
            if let Ok(plan) = table.try_into() {
                self.keeps(|script| script.plan = plan);
            }
        }
    }

    fn simpler_steps(&mut self) {
        let mut index = 0;
        while let Some(&step) = self.best.steps.get(index) {
            if let (Step::Wait(first), Some(&Step::Wait(second))) =
                (step, self.best.steps.get(index + 1))
                && self.keeps(|script| {
                    drop(
                        script
                            .steps
                            .splice(index..index + 2, [Step::Wait(first + second)]),
                    )
                })
            {
                continue;
            }
            if !simpler(step)
                .into_iter()
                .any(|step| self.keeps(|script| script.steps[index] = step))
            {
                index += 1;
            }
        }
    }
}

/// Each of these is strictly simpler than `step`, so that the search ends.
fn simpler(step: Step) -> Vec<Step> {
    use core::time::Duration;

    let whole_millis = |time: Duration| Duration::from_millis(time.as_millis() as u64);
    match step {
        Step::Wait(time) => [time / 2, time]
            .map(|time| Step::Wait(whole_millis(time)))
            .into(),
        Step::Load(Load::Busy | Load::Queue) => vec![Step::Load(Load::Light(1))],
        Step::Expect(Check::StableLeader(load, periods, percent, idle)) => {
            let shorter = [(periods, Duration::ZERO), (periods / 2, idle)];
            let check =
                |(periods, idle)| Step::Expect(Check::StableLeader(load, periods, percent, idle));
            shorter.map(check).into()
        }
        _ => Vec::new(),
    }
}

/// Whether two failures differ only in node ids, indexes and times.
fn is_similar(a: &Failure, b: &Failure) -> bool {
    let words = |failure: &Failure| -> Vec<String> {
        let words = failure.explanation.split_whitespace();
        let without_numbers =
            words.filter(|word| !word.contains(|character: char| character.is_ascii_digit()));
        without_numbers.map(str::to_owned).collect()
    };
    a.promise == b.promise && words(a) == words(b)
}
