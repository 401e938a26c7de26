//! Random clusters of whole members under random faults. `docs/campaign.md` describes the method and states the limits.
//!
//! A run alternates between *storms*, in which any fault may happen, and *calms*, in which only a minority has faults and the
//! others must make progress.
//!
//! ```
//! use raft_driver_sim::cluster::swarm::Swarm;
//!
//! let (totals, result) = Swarm::new(4).brief().run(None);
//! assert!(result.is_ok() && totals.commands > 0);
//! ```

mod calm;
mod clients;
mod dice;
mod disaster;
mod losses;
mod majority;
mod operator;
mod plan;
mod run;
#[cfg(feature = "kv")]
mod store;
mod storm;
mod totals;

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::failure::{Failure, Promise};
use crate::timeline::{Recorder, Recording};
use crate::world::Observer;
use dice::Dice;
use plan::Plan;
use run::Run;
#[cfg(feature = "kv")]
pub use store::StoreSwarm;
pub use totals::Totals;

/// How many storms a run has, and a brief one.
const ROUNDS: usize = 6;
const BRIEF_ROUNDS: usize = 2;

/// A run of a random cluster.
#[derive(Clone, Debug)]
pub struct Swarm {
    seed: u64,
    dice: Dice,
    plan: Plan,
}

impl Swarm {
    /// The run of a seed.
    pub fn new(seed: u64) -> Self {
        Swarm::with_dice(seed, Dice::new(seed, None))
    }

    /// For a fuzzer: each byte decides a choice of the cluster or of a fault. The run is [brief](Self::brief).
    pub fn from_choices(choices: &[u8]) -> Self {
        Swarm::with_dice(0, Dice::new(0, Some(choices))).brief()
    }

    /// A run with two storms and without long calms, for tests that are not optimized.
    #[must_use]
    pub fn brief(mut self) -> Self {
        self.plan.is_brief = true;
        self
    }

    /// The same run over the real transport. Its links carry at least 64 KiB in an election timeout, because QUIC's datagrams
    /// do not shrink with the limits of the members.
    #[cfg(feature = "wire")]
    #[must_use]
    pub fn on_wire(mut self) -> Self {
        let least = (64 << 10) * 1_000 / self.plan.timeout().as_millis() as u64;
        let setup = &mut self.plan.setup;
        setup.twins = 0;
        (setup.wire, setup.bandwidth) = (true, setup.bandwidth.max(least));
        self
    }

    /// Whether this run loses and heals disks.
    pub fn heals(&self) -> bool {
        self.plan.heals
    }

    fn with_dice(seed: u64, mut dice: Dice) -> Self {
        Swarm {
            seed,
            plan: Plan::draw(&mut dice).draw_healing(&mut dice),
            dice,
        }
    }

    /// Runs to the end, or to the first broken promise.
    pub fn run(&self, observer: Option<&mut dyn Observer>) -> (Totals, Result<(), Failure>) {
        let (run, result) = self.play(observer.map(|it| it as _));
        (run.totals(), result)
    }

    /// Runs and records everything, for a [timeline](crate::timeline). The notes of the header name the phases and the faults.
    pub fn record(&self) -> Recording {
        let (mut recorder, mut header) = (Recorder::default(), self.plan.setup.header(self.seed));
        let (run, result) = self.play(Some(&mut recorder));
        let end = run.cluster.now();
        header.notes.clone_from(&run.notes);
        header.failure = result.err().map(|failure| failure.to_string());
        drop(run);
        recorder.finish(header, end)
    }

    fn play<'a>(&self, observer: Option<&'a mut dyn Observer>) -> (Run<'a>, Result<(), Failure>) {
        let mut run = Run::new(self.plan.clone(), self.dice.clone(), self.seed, observer);
        let rounds = catch_unwind(AssertUnwindSafe(|| {
            for _ in 0..if self.plan.is_brief {
                BRIEF_ROUNDS
            } else {
                ROUNDS
            } {
                losses::choose_victims(&mut run);
                storm::run(&mut run)?;
                losses::settle(&mut run)?;
                calm::run(&mut run)?;
                if run.dice.is_used_up() {
                    return Ok(());
                }
            }
            // Without a majority nothing heals, but nothing may be lost either.
            let heals = losses::choose_all_but_one(&mut run);
            storm::run(&mut run)?;
            if heals {
                Ok(())
            } else {
                disaster::run(&mut run)
            }
        }));
        let result = rounds.unwrap_or_else(|_| {
            Err(run
                .cluster
                .broken(Promise::Runs, "the run has panicked".to_owned()))
        });
        if result.is_err() {
            run.note_members();
        }
        (run, result)
    }
}
