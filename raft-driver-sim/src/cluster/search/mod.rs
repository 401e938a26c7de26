//! A systematic search over complete members: every fault at every point of a small scenario.
//!
//! A member has too many states to hash, so the search replays instead. It runs a scenario once
//! without faults, and notes each *point* at which the state of a member changes. Then it runs the
//! scenario again for every fault at every point. For a second fault it does the same with each of
//! those runs. `raft-core/docs/internals/explorer.md` lists the scenarios, the faults and the
//! checks.
//!
//! ```
//! use raft_driver_sim::cluster::search::Search;
//!
//! let coverage = Search::new("stop")?.only(&["power-cut"])?.run()?;
//! assert!(coverage.runs > coverage.points);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod fault;
mod outages;
mod run;
mod scenario;
mod scenarios;
mod script;
mod step;
mod stops;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use raft_replica::Storage;

use super::any_ledger::AnyLedger;
use super::{Cluster, Failure, Promise, SimDir, Write};
use crate::random::{Random, Stream};
use crate::timeline::Recorder;
use crate::world::Observer;
use crate::{Check, CheckFailure};
use fault::{Injection, KINDS, parse_plan, plan_text};
use run::{Commands, Run};
use scenario::Scenario;

/// Runs a state machine through every scenario of the [search](crate::cluster::search), with every
/// single fault at every point.
///
/// It checks the same invariants as [`check`](crate::check), and that reads are linearizable. That
/// takes tens of thousands of short runs, so build it with optimizations, or select a subset with
/// [`Search`]. It is a shorthand for [`Check::run_every_fault`].
///
/// ```no_run
/// use raft_replica::{At, StateMachine};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Default, Serialize, Deserialize)]
/// struct Sum(u64);
///
/// impl StateMachine for Sum {
///     type Command = u64;
///     type Answer = u64;
///
///     fn apply(&mut self, amount: u64, _: &At) -> u64 {
///         self.0 += amount;
///         self.0
///     }
/// }
///
/// raft_driver_sim::check_every_fault(Sum::default(), |random| random.below(100)).unwrap();
/// ```
///
/// # Errors
///
/// The first run that violates an invariant. The message names the scenario and the plan for
/// [`Search::replay`].
pub fn check_every_fault<S: Storage + Clone>(
    initial: S,
    command: impl Fn(&mut Random) -> S::Command,
) -> Result<(), CheckFailure> {
    let check = Check::cloning(initial, |random, _| command(random));
    check.run_every_fault().map(crate::Coverage::print)
}

/// The search of one scenario. By default each run has one fault, of any kind.
#[derive(Clone, Debug)]
pub struct Search {
    scenario: &'static Scenario,
    seed: u64,
    kinds: Vec<&'static str>,
    /// The faults that every run starts with. Up to `faults` more are added.
    plan: Vec<Injection>,
    faults: usize,
    /// Faults are injected at the points whose numbers are multiples of this.
    stride: usize,
}

/// What a search has covered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Coverage {
    /// The number of points in the first run.
    pub points: u64,
    /// The total number of runs.
    pub runs: u64,
    /// For each kind of fault, the number of runs in which it was the last fault.
    pub faults: BTreeMap<&'static str, u64>,
}

/// A state machine under test.
struct Subject<'a, S: Storage> {
    initial: &'a dyn Fn(&SimDir) -> S,
    commands: Commands<'a, S>,
    /// Compares states more quickly than by their images.
    digest: Option<fn(&S) -> u64>,
    /// Checks the application's own invariants after each run.
    judge: &'a dyn Fn() -> Result<(), String>,
}

impl Search {
    /// The search of the scenario with this name.
    ///
    /// # Errors
    ///
    /// There is no such scenario. The message lists the valid names.
    pub fn new(scenario: &str) -> Result<Search, String> {
        let found = Search::all().find(|search| search.scenario() == scenario);
        found.ok_or_else(|| {
            let names: Vec<_> = Search::all().map(|search| search.scenario()).collect();
            let names = names.join(", ");
            format!("there is no scenario {scenario:?}: choose one of {names}")
        })
    }

    /// A search for each scenario. Those with hosts that move need the feature `wire`.
    pub fn all() -> impl Iterator<Item = Search> {
        let is_built = |scenario: &&Scenario| !scenario.has_addresses || cfg!(feature = "wire");
        scenarios::all().filter(is_built).map(|scenario| Search {
            scenario,
            seed: 1,
            kinds: KINDS.to_vec(),
            plan: Vec::new(),
            faults: 1,
            stride: 1,
        })
    }

    /// The searches that work with any state in memory.
    pub(crate) fn for_applications() -> impl Iterator<Item = Search> {
        Search::all()
            .filter(|search| !search.scenario.has_database && !search.scenario.has_addresses)
    }

    /// The name of the scenario.
    pub fn scenario(&self) -> &'static str {
        self.scenario.name
    }

    /// Tries all combinations of up to this many faults. Each further fault multiplies the runs by
    /// several hundred.
    #[must_use]
    pub fn faults(self, faults: usize) -> Search {
        Search { faults, ..self }
    }

    /// Injects faults only at every `stride`-th point, beginning with the first. That is a sample,
    /// for a quick test.
    #[must_use]
    pub fn stride(self, stride: usize) -> Search {
        Search { stride, ..self }
    }

    /// Sets the seed, which determines the commands and the delays of packets and jobs. Default: 1.
    #[must_use]
    pub fn seed(self, seed: u64) -> Search {
        Search { seed, ..self }
    }

    /// Injects only these kinds of faults, such as `power-cut` and `partition`.
    ///
    /// # Errors
    ///
    /// There is no such kind. The message lists the valid names.
    pub fn only(self, kinds: &[impl AsRef<str>]) -> Result<Search, String> {
        let find = |name: &str| {
            KINDS.into_iter().find(|kind| *kind == name).ok_or_else(|| {
                let names = KINDS.join(", ");
                format!("there is no fault {name:?}: choose among {names}")
            })
        };
        let kinds = kinds.iter().map(|name| find(name.as_ref()));
        let kinds = kinds.collect::<Result<_, _>>()?;
        Ok(Search { kinds, ..self })
    }

    /// Performs only the run with this plan, as printed in a failure message.
    ///
    /// # Errors
    ///
    /// The text is not a plan for this scenario.
    pub fn replay(self, plan: &str) -> Result<Search, String> {
        let plan = parse_plan(plan, self.scenario.setup().nodes() as u64)?;
        Ok(Search { plan, ..self }.faults(0))
    }

    /// Searches with a [`Ledger`](super::Ledger) as the state machine. The `database-` scenarios
    /// keep it in a simulated database.
    ///
    /// # Errors
    ///
    /// The first run that violates an invariant. No run with fewer faults violates one.
    pub fn run(&self) -> Result<Coverage, CheckFailure> {
        let command = |number, bytes, _: Option<&AnyLedger>| {
            let mut write = Write::put(0, bytes);
            write.0 = number;
            write
        };
        self.search(&Subject {
            initial: &|dir| AnyLedger::open(dir, raft_core::NodeId(0), self.scenario.kind()),
            commands: &command,
            digest: Some(|ledger| ledger.ledger().digest()),
            judge: &|| Ok(()),
        })
    }

    /// Searches with your own state machine. `command` makes a random command, as for
    /// [`check`](crate::check).
    ///
    /// # Errors
    ///
    /// The first run that violates an invariant. No run with fewer faults violates one.
    pub fn run_with<S: Storage + Clone>(
        &self,
        initial: S,
        command: impl Fn(&mut Random) -> S::Command,
    ) -> Result<Coverage, CheckFailure> {
        self.run_judged(
            &|| initial.clone(),
            &|random, _| command(random),
            &|| Ok(()),
        )
    }

    pub(crate) fn run_judged<S: Storage>(
        &self,
        initial: &dyn Fn() -> S,
        command: &impl Fn(&mut Random, Option<&S>) -> S::Command,
        judge: &dyn Fn() -> Result<(), String>,
    ) -> Result<Coverage, CheckFailure> {
        let random = |number| Random::new(super::hash(&(self.seed, number)), Stream::Script);
        self.search(&Subject {
            initial: &|_| initial(),
            commands: &|number, _, state| command(&mut random(number), state),
            judge,
            digest: None,
        })
    }

    /// Searches breadth first, so that a failure has as few faults as possible. A level holds only
    /// the plans that the next one extends.
    fn search<S: Storage>(&self, subject: &Subject<'_, S>) -> Result<Coverage, CheckFailure> {
        let play = |plan: &[Injection]| {
            let mut run = self.start(subject, plan, None);
            match self.play(subject, &mut run) {
                Ok(()) => Ok((run.points, run.possible)),
                Err(failure) => Err(self.explain(subject, plan, failure)),
            }
        };
        let (points, possible) = play(&self.plan)?;
        let mut coverage = Coverage {
            points: points as u64,
            runs: 1,
            ..Coverage::default()
        };
        let mut level = vec![(self.plan.clone(), possible)];
        for remaining in (0..self.faults).rev() {
            for (plan, possible) in std::mem::take(&mut level) {
                let is_next = |injection: &Injection| {
                    plan.last().is_none_or(|last| last < injection)
                        && injection.0.is_multiple_of(self.stride)
                        && self.kinds.contains(&injection.1.kind())
                };
                for injection in possible.into_iter().filter(is_next) {
                    let plan = [&plan[..], &[injection]].concat();
                    let (_, possible) = play(&plan)?;
                    coverage.runs += 1;
                    *coverage.faults.entry(injection.1.kind()).or_default() += 1;
                    level.extend((remaining > 0).then_some((plan, possible)));
                }
            }
        }
        Ok(coverage)
    }

    fn start<'a, S: Storage>(
        &self,
        subject: &Subject<'a, S>,
        plan: &'a [Injection],
        observer: Option<&'a mut dyn Observer>,
    ) -> Run<'a, S> {
        let setup = self.scenario.setup();
        let initial = subject.initial;
        let open = Box::new(move |_, _, dir: &SimDir| initial(dir));
        let mut cluster = Cluster::on_disks(&setup, self.seed, open, observer)
            .expect("every scenario has a valid setup");
        if let Some(digest) = subject.digest {
            cluster.compare_by(move |replica| Ok(digest(replica.state())));
        }
        Run::new(cluster, subject.commands, plan)
    }

    fn play<S: Storage>(
        &self,
        subject: &Subject<'_, S>,
        run: &mut Run<'_, S>,
    ) -> Result<(), Failure> {
        let played = catch_unwind(AssertUnwindSafe(|| run.play(self.scenario)));
        let judged = (subject.judge)().map_err(|text| run.cluster.broken(Promise::Runs, text));
        played.unwrap_or_else(|_| Err(run.panicked())).and(judged)
    }

    /// Repeats a failed run, and records it.
    fn explain<S: Storage>(
        &self,
        subject: &Subject<'_, S>,
        plan: &[Injection],
        failure: Failure,
    ) -> CheckFailure {
        let setup = self.scenario.setup();
        let seed = self.seed;
        let mut recorder = Recorder::default();
        let mut run = self.start(subject, plan, Some(&mut recorder));
        run.notes = Some(Vec::new());
        // A state machine that draws random numbers may fail in another way, or not at all.
        let failure = self.play(subject, &mut run).err().unwrap_or(failure);
        run.note_members();
        let name = self.scenario();
        let plan = plan_text(plan);
        let mut header = setup.header(seed);
        let explanation = format!(
            "{:?} is broken at {} s in scenario {name} with plan {plan}: {}",
            failure.promise, failure.time, failure.explanation
        );
        header.notes = run.notes.take().unwrap_or_default();
        header.failure = Some(explanation.clone());
        header.command = Some(format!(
            "raft-sim explore --members --scenario {name} --seed {seed} --plan {plan}"
        ));
        let end = run.cluster.now();
        drop(run);
        CheckFailure {
            seed,
            explanation,
            recording: Box::new(recorder.finish(header, end)),
        }
    }
}
