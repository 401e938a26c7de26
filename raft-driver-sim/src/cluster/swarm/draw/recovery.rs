//! Draws a recovery phase: the lasting faults of a minority, and the liveness checks that the
//! others must pass.

use core::time::Duration;

use super::{Draw, slow_syncs};
use crate::cluster::Failure;
use crate::cluster::database::ExportError;
use crate::cluster::swarm::plan::{Disks, ENTRY_OVERHEAD, State};
use crate::cluster::swarm::run::CRASHES;
use crate::cluster::swarm::step::{Check, Lasting, Load, Slowness, Step};

impl Draw<'_, '_> {
    pub(super) fn recovery_phase(&mut self) -> Result<(), Failure> {
        for node in self.run.victims.clone() {
            if self.dice.one_in(2) {
                self.run.perform(Step::KeepTwin(node))?;
            }
        }
        if self.run.plan.has_learners && self.run.operator.learners.is_empty() {
            self.run.perform(Step::EndFaults)?;
            self.run.perform(Step::AddLearner)?;
            let node = self.dice.pick(&self.run.healthy());
            self.run.perform(Step::Expect(Check::Change(node)))?;
        }
        // The lasting faults may begin while members catch up.
        let pause = self.dice.pick(&[0, 0, 1, 2]);
        self.choose_minority(pause)?;
        for node in self.run.operator.established() {
            if self.dice.one_in(2) {
                self.run.perform(Step::CopyDirectory(node))?;
            }
        }
        self.run.perform(Step::Expect(Check::Responses))?;
        for _ in 0..self
            .dice
            .below(4)
            .max(self.run.operator.change.is_some().into())
        {
            self.begin_change()?;
            let node = self.dice.pick(&self.run.healthy());
            self.run.perform(Step::Expect(Check::Change(node)))?;
        }
        if !self.run.minority.faulty.is_empty() && self.dice.one_in(2) {
            // Choose another minority, so that the members that missed all of this are needed
            // immediately.
            self.choose_minority(0)?;
        }
        for node in self.run.operator.removed.clone() {
            if self.dice.one_in(2) {
                self.run.perform(Step::Expect(Check::Removal(node)))?;
            }
        }
        self.stable_leader()?;
        if self.dice.one_in(6) {
            self.run.perform(Step::Expect(Check::FreeSpace))?;
        }
        if self.run.plan.disks == Disks::TooSmall && self.dice.one_in(4) {
            let node = self.dice.pick(&self.run.healthy());
            self.run
                .perform(Step::Expect(Check::OversizedWrite(node)))?;
        }
        if self.dice.one_in(4) {
            let node = self.dice.pick(&self.run.healthy());
            self.run.perform(Step::Expect(Check::Compaction(node)))?;
        }
        if self.dice.one_in(4) {
            let node = self.dice.pick(&self.run.healthy());
            self.run.perform(Step::Expect(Check::Divergence(node)))?;
        }
        if self.run.plan.disks == Disks::Small {
            self.filled_disks()?;
        }
        if self.run.plan.upgrades {
            self.run.perform(Step::Expect(Check::Idle))?;
        }
        self.slow_machines()?;
        if self.run.plan.has_names && self.dice.one_in(2) {
            let node = self.dice.pick(&self.run.healthy());
            self.run.perform(Step::Expect(Check::MovedPod(node)))?;
        }
        if self.run.plan.state != State::InMemory {
            self.exports()?;
        }
        Ok(())
    }

    fn filled_disks(&mut self) -> Result<(), Failure> {
        if self.dice.one_in(3) {
            self.run.perform(Step::Expect(Check::FilledDisks))?;
        }
        if self.dice.one_in(2) {
            let node = self.dice.pick(&self.run.healthy());
            self.run.perform(Step::Expect(Check::LastSave(node)))?;
        }
        Ok(())
    }

    fn exports(&mut self) -> Result<(), Failure> {
        let node = self.dice.pick(&self.run.healthy());
        let check = match self.dice.below(5) {
            0 => Check::BlockedExport(node, self.export_error()),
            1 => Check::LastDatabase(node),
            2 => Check::SmallReplacement(node),
            3 => Check::BlockedExport(node, Some(ExportError::UnnoticedDamage)),
            _ => Check::ExportWarnings,
        };
        self.run.perform(Step::Expect(check))
    }

    fn slow_machines(&mut self) -> Result<(), Failure> {
        let check = match self.dice.below(12) {
            0 | 1 => {
                let load = self.steady_load(self.run.plan.disks != Disks::TooSmall);
                Check::SlowDisks(slow_syncs(&mut self.dice), load)
            }
            2 => Check::SlowLeader(Slowness::Disk(self.dice.pick(&[60, 100, 180, 400]))),
            3 => Check::SlowLeader(Slowness::StuckStateMachine),
            4 => Check::SlowLeader(Slowness::Link(self.dice.pick(&[50, 70, 120]))),
            5 => Check::SlowLinks(self.dice.pick(&[70, 120])),
            6 => Check::SlowLeader(Slowness::Stutter),
            _ => return Ok(()),
        };
        self.run.perform(Step::Expect(check))
    }

    /// Ends all faults. After `pause` election timeouts, injects lasting faults into a new
    /// minority.
    fn choose_minority(&mut self, pause: u32) -> Result<(), Failure> {
        let dice = &mut self.dice;
        let run = &mut *self.run;
        let former = run.minority.faulty.clone();
        run.perform(Step::EndFaults)?;
        run.perform(Step::Wait(run.plan.timeout() * pause))?;
        for _ in 0..dice.below(4) {
            let any = dice.pick(&run.operator.established());
            let node = run
                .cluster
                .leader()
                .filter(|_| dice.one_in(2))
                .unwrap_or(any);
            let fault = match dice.below(11) {
                0..3 => Lasting::Down(dice.pick(&CRASHES)),
                3 => Lasting::Suspended,
                4 => Lasting::Isolated,
                5 => Lasting::Deaf,
                6 => Lasting::Mute,
                7 => Lasting::HangingDisk,
                8 => Lasting::FilledDisk(dice.below(2 * ENTRY_OVERHEAD)),
                _ => Lasting::SlowLink(dice.pick(&CRASHES)),
            };
            if !former.contains(&node) {
                run.perform(Step::Lasting(node, fault))?;
            }
        }
        let load = self.steady_load(self.run.plan.disks != Disks::TooSmall);
        self.run.perform(Step::Expect(Check::CatchUp(load)))
    }

    fn steady_load(&mut self, may_be_busy: bool) -> Load {
        if may_be_busy && self.dice.one_in(2) {
            Load::Busy
        } else {
            Load::Light(4)
        }
    }

    fn stable_leader(&mut self) -> Result<(), Failure> {
        let load = match self.steady_load(self.run.plan.disks != Disks::TooSmall) {
            Load::Busy if self.dice.one_in(4) => Load::Queue,
            load => load,
        };
        let percent = self.dice.pick(&[6, 12, 50, 115, 115]);
        let periods = if self.is_brief() {
            1
        } else if self.run.minority.slow.is_empty() {
            self.dice.pick(&[1, 2, 4, 16])
        } else {
            self.dice.pick(&[8, 40])
        };
        let idle = if !self.is_brief() && self.dice.one_in(3) {
            self.dice.up_to(600 * self.run.plan.timeout())
        } else {
            Duration::ZERO
        };
        self.run.perform(Step::Expect(Check::StableLeader(
            load, periods, percent, idle,
        )))
    }
}
