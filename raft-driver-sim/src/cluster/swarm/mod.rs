//! Random clusters of complete members under random faults. [`Promise`](crate::cluster::Promise)
//! defines each invariant with its bounds. T is the election timeout.
//!
//! A run alternates between a *fault phase*, in which any fault may happen, and a *recovery phase*,
//! in which only a minority has faults and the others must make progress.
//!
//! ```
//! use raft_driver_sim::cluster::swarm::Swarm;
//!
//! let (totals, result) = Swarm::new(4).brief().run(None);
//! assert!(result.is_ok() && totals.commands > 0);
//! ```
//!
//! # What a run does
//!
//! A seed chooses the cluster: its size, its timing, any combination of features, and size limits
//! of a few KiB, so that snapshots and full queues are common. Clients write and read on every
//! member, while two phases alternate:
//!
//! - The **fault phase** injects a random half of the kinds of faults, on any number of nodes. They
//!   hit processes, disks, databases, links and clocks. Meanwhile an operator changes the
//!   membership, upgrades the application, and makes mistakes, such as attaching any data directory
//!   that the run has had to any one host.
//! - In the **recovery phase**, only a minority of the voters and any read replicas remain faulty.
//!   The other nodes must make progress under a load that their links can carry.
//!
//! Finally all machines lose power, and the cluster is recovered from one member. `step.rs` defines
//! each fault and each action of the operator.
//!
//! Three of five seeds use the real transport, on links that carry at least 64 KiB per T, and
//! `--wire` makes all seeds use it. Half of those runs have host names and DNS caches, a third have
//! a node behind NAT, and one in 16 has a key. Independently, a host's peers may share one uplink
//! that queues 2 T of traffic, datagrams may overtake each other, and those for an absent host may
//! wait for ARP in a bounded send buffer. A fifth of these runs have TCP connections, which keep
//! the order, stall and are reset. UDP is then either blocked, or each process draws whether it has
//! TCP.
//!
//! # Limits of the fault model
//!
//! - A power cut loses all unsynced file contents and names, or a random part of them. A killed
//!   process keeps its page cache, and after a failed sync the data is only in that cache.
//! - A quota or the inodes run out only on a node that has applied an entry. That node must keep
//!   running. Only if it has since lost its log may its next start fail.
//! - Bits never flip in the last write of a log segment, because that is indistinguishable from a
//!   torn write.
//! - An old copy is restored only with self-healing, only from the node's current incarnation, and
//!   only if another voter has stored a later counter for that disk, or must have by now. That
//!   voter is made reachable, in time or before any other, and the copy must then be refused. If
//!   the copy has new birth times, that voter stays unreachable for longer, and the copy restarts
//!   meanwhile.
//! - A node that moves to a current copy of its files is confirmed by the operator within 4 T.
//! - The clones that nothing stops are left out: a clone gets a new address, and is neither of an
//!   only voter nor of a node that has moved in order since the cluster was last complete. Stray
//!   hosts are switched off before `recover`.
//! - A removed node is recovered only while every member knows of the removal and none has lost its
//!   disk, because the others cannot tell that from a real recovery.
//! - A wrong directory is not started if it is one that the members cannot tell from a real one,
//!   and the report counts these as exemptions. The operator attaches a wrong directory only after
//!   the cluster has got its id, and while no two machines run with the same node id. With
//!   self-healing, all addresses must also be current. Removed nodes are switched off meanwhile.
//! - The operator shortens the peer lists of nodes only while no member is missing, and while the
//!   log has the current address of each. The run then waits for 2 T, so that the leader hears of
//!   the short lists. No host is replaced while a list is short.
//! - With scaling, the bootstrap nodes alone must be able to spare the lost disks and the stopped
//!   extra nodes, and the operator adds no voters.
//! - A follower that has returned over a slow link is paused before the checks that change the
//!   leader.
//! - `recover` is skipped if a member with an intact disk has no log position to compare.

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
    /// The run of a seed. One in three aims its faults. With the feature `wire`, three of five
    /// seeds use the real transport.
    pub fn new(seed: u64) -> Self {
        let mut swarm = Swarm::with_dice(seed, None);
        if cfg!(feature = "wire") && seed % 5 < 3 {
            swarm.use_real_transport();
        }
        swarm
    }

    /// Creates a run for a fuzzer: each byte decides one choice about the cluster or a fault. The
    /// run is [brief](Self::brief).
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

    /// The same run over the real transport. Its links carry at least 64 KiB in an election
    /// timeout, because QUIC's datagrams do not shrink with the limits of the members.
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
        let mut plan = Plan::draw(&mut dice);
        let steps = Vec::new();
        // With dice of their own, these choices leave the runs of all other seeds as they are.
        plan.draw_scaling(&mut Dice::new(seed ^ 1 << 62, choices));
        plan.unequal_settings = Dice::new(seed ^ 1 << 57, choices).one_in(3);
        plan.upgrades = Dice::new(seed ^ 1 << 56, choices).one_in(3);
        plan.draw_release(&mut Dice::new(seed ^ 1 << 55, choices));
        plan.is_new = Dice::new(seed ^ 1 << 50, choices).below(4) > 0;
        plan.prepares_transfers = Dice::new(seed ^ 1 << 43, choices).one_in(2);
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
        let (run, result) = self.play(observer.map(|observer| observer as _));
        (run.totals(), result)
    }

    /// Runs and records everything, for a [timeline](crate::timeline). The notes of the header name
    /// the steps.
    pub fn record(&self) -> Recording {
        let Script { seed, plan, .. } = &self.script;
        let mut recorder = Recorder::default();
        let mut header = plan.setup().header(*seed);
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

    /// If this run fails, searches for a shorter one that fails in the same way, and returns it as
    /// TOML for [`from_script`](Self::from_script). The search ends after a few minutes, with the
    /// shortest run so far.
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
