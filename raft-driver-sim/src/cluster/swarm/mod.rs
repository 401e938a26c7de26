//! Random clusters of complete members under random faults. `raft-core/docs/internals/campaign.md` describes the method and its
//! limits, and [`Promise`](crate::cluster::Promise) gives the bounds.
//!
//! A run alternates between a *fault phase*, in which any fault may happen, and a *recovery phase*, in which only a minority has faults
//! and the others must make progress.
//!
//! ```
//! use raft_driver_sim::cluster::swarm::Swarm;
//!
//! let (totals, result) = Swarm::new(4).brief().run(None);
//! assert!(result.is_ok() && totals.commands > 0);
//! ```

mod aim;
mod bounds;
mod clients;
mod comparisons;
mod coverage;
mod databases;
mod dice;
mod disaster;
mod draw;
mod exports;
mod faults;
mod healing;
mod hosts;
mod learners;
mod lists;
mod liveness;
mod majority;
mod mistakes;
mod old_copies;
mod operator;
mod perform;
mod plan;
mod rehearsals;
mod round_trips;
mod run;
mod salvage;
mod scaling;
mod script;
mod shrink;
mod slow;
mod small_disks;
mod stability;
mod stalls;
mod step;
mod stops;
#[cfg(feature = "kv")]
mod store;
mod syntax;
#[cfg(test)]
mod tests;
mod time;
mod tolerance;
mod totals;
mod upgrades;
mod wrong_directories;

use super::failure::Failure;
use crate::timeline::{Recorder, Recording};
use crate::world::Observer;
use dice::Dice;
use draw::{Draw, Style};
use plan::Plan;
use run::Run;
use script::Script;
#[cfg(feature = "kv")]
pub use store::StoreSwarm;
pub use totals::Totals;

/// A run of a random cluster.
#[derive(Clone, Debug)]
pub struct Swarm {
    script: Script,
    /// Draws the steps, unless they come from a file.
    dice: Option<Dice>,
    style: Style,
}

impl Swarm {
    /// The run of a seed. One in three aims its faults. With the feature `wire`, three of five seeds use the real transport.
    pub fn new(seed: u64) -> Self {
        let mut swarm = Swarm::with_dice(seed, None);
        if cfg!(feature = "wire") && seed % 5 < 3 {
            swarm.use_real_transport();
        }
        swarm
    }

    /// Creates a run for a fuzzer: each byte decides one choice about the cluster or a fault. The run is [brief](Self::brief).
    pub fn from_choices(choices: &[u8]) -> Self {
        Swarm::with_dice(0, Some(choices)).brief()
    }

    /// Parses a run from the text that [`shrink`](Self::shrink) returned.
    ///
    /// # Errors
    ///
    /// The text is not a valid run. The error names the invalid setting or step.
    pub fn from_script(text: &str) -> Result<Self, String> {
        Ok(Swarm {
            script: Script::parse(text)?,
            dice: None,
            style: Style::Random,
        })
    }

    /// A run with fewer and shorter phases, for tests that are not optimized.
    #[must_use]
    pub fn brief(mut self) -> Self {
        self.style = Style::Brief;
        self
    }

    /// The same run over the real transport. Its links carry at least 64 KiB in an election timeout, because QUIC's datagrams
    /// do not shrink with the limits of the members.
    #[cfg(feature = "wire")]
    #[must_use]
    pub fn on_wire(mut self) -> Self {
        self.use_real_transport();
        self
    }

    fn use_real_transport(&mut self) {
        let Script { seed, plan, .. } = &mut self.script;
        plan.draw_real_transport(&mut Dice::new(*seed ^ 1 << 61, None));
    }

    /// Whether this run loses and heals disks.
    pub fn heals(&self) -> bool {
        self.script.plan.heals()
    }

    fn with_dice(seed: u64, choices: Option<&[u8]>) -> Self {
        let mut dice = Dice::new(seed, choices);
        let (mut plan, steps) = (Plan::draw(&mut dice), Vec::new());
        // With dice of their own, these choices leave the runs of all other seeds as they are.
        plan.draw_scaling(&mut Dice::new(seed ^ 1 << 62, choices));
        plan.unequal_settings = Dice::new(seed ^ 1 << 57, choices).one_in(3);
        plan.upgrades = Dice::new(seed ^ 1 << 56, choices).one_in(3);
        plan.draw_release(&mut Dice::new(seed ^ 1 << 55, choices));
        plan.hides_size = Dice::new(seed ^ 1 << 58, choices).one_in(3);
        Swarm {
            script: Script { seed, plan, steps },
            dice: Some(dice),
            style: if seed % 3 == 1 {
                Style::Aimed
            } else {
                Style::Random
            },
        }
    }

    /// Runs to the end, or to the first violated invariant.
    pub fn run(&self, observer: Option<&mut dyn Observer>) -> (Totals, Result<(), Failure>) {
        let (run, result) = self.play(observer.map(|it| it as _));
        (run.totals(), result)
    }

    /// Runs and records everything, for a [timeline](crate::timeline). The notes of the header name the steps.
    pub fn record(&self) -> Recording {
        let Script { seed, plan, .. } = &self.script;
        let (mut recorder, mut header) = (Recorder::default(), plan.setup().header(*seed));
        let (mut run, result) = self.play(Some(&mut recorder));
        if result.is_err() {
            run.note_members();
        }
        let end = run.cluster.now();
        header.notes.clone_from(&run.notes);
        header.failure = result.err().map(|failure| failure.to_string());
        drop(run);
        recorder.finish(header, end)
    }

    /// If this run fails, searches for a shorter one that fails in the same way, and returns it as TOML for
    /// [`from_script`](Self::from_script). The search ends after a few minutes, with the shortest run so far.
    pub fn shrink(&self) -> Option<String> {
        let (run, result) = self.play(None);
        let script = Script {
            steps: run.steps,
            ..self.script.clone()
        };
        Some(shrink::shrink(script, result.err()?, shrink::BUDGET))
    }

    fn play<'a>(&self, observer: Option<&'a mut dyn Observer>) -> (Run<'a>, Result<(), Failure>) {
        match self.dice.clone() {
            Some(dice) => Run::new(&self.script, observer)
                .play(|run| Draw::new(run, dice, self.style).all_phases()),
            None => self.script.replay(observer),
        }
    }
}
