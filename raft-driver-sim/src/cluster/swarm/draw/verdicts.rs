//! Draws the trials of the verdict. Amid many faults it rarely promises anything, so some trials
//! follow only a few.

use raft_replica::member::Lane;

use super::{Draw, FAULT_KINDS};
use crate::cluster::swarm::step::{Fault, Load, Step, Target, Transfer, Trial};
use crate::cluster::{Crash, Failure};

impl Draw<'_, '_> {
    /// Tests the verdict under the present faults.
    pub(super) fn try_verdict(&mut self) -> Result<(), Failure> {
        let load = self.dice.pick(&[Load::None, Load::None, self.run.load]);
        self.run.perform(Step::Verdict(Trial::AsItIs(load)))
    }

    /// Tests it after a few faults, most of which leave a voter running. The leader may change
    /// before the verdict is given.
    pub(super) fn try_verdict_after_few_faults(&mut self) -> Result<(), Failure> {
        let voters = self.run.operator.voters.clone();
        if voters.len() < 3 {
            return Ok(());
        }
        if self.dice.one_in(4) {
            self.run.perform(Step::EndFaults)?;
            let trial = Trial::BesideFullDisk(self.dice.pick(&voters));
            self.run.perform(Step::Verdict(trial))?;
        }
        if self.dice.one_in(3) {
            let node = self.dice.pick(&voters);
            let trial = self.dice.pick(&[
                Trial::BesideFailingSnapshots(node),
                Trial::BesideMemoryShortage(node),
            ]);
            self.run.perform(Step::Verdict(trial))?;
        }
        // A larger cluster offers more combinations.
        for _ in 0..if self.is_brief() { 1 } else { voters.len() / 2 } {
            self.run.perform(Step::EndFaults)?;
            self.run.perform(Step::Wait(self.run.plan.timeout() * 8))?;
            let faults = if voters.len() >= 5 && self.dice.one_in(2) {
                self.hang_follower()?
            } else {
                1 + self.dice.below(voters.len().div_ceil(2) as u64)
            };
            for _ in 0..faults {
                let step = self.quiet_fault();
                self.run.perform(step)?;
            }
            if self.dice.one_in(2) {
                let transfer = Fault::HandOver(Transfer::Requested, None);
                self.run.perform(Step::Fault(Target::Leader, transfer))?;
            }
            self.try_verdict()?;
        }
        Ok(())
    }

    fn quiet_fault(&mut self) -> Step {
        let nodes = self.run.operator.established();
        let node = self.dice.pick(&nodes);
        let other = self.dice.pick(&nodes);
        let fault = match self.dice.below(8) {
            0 => Fault::DiskStall,
            1 => Fault::DiskFull(0),
            2 => Fault::LaneStall(Lane::Apply),
            3 => Fault::LongRoundTrips(250),
            4 => Fault::OneWayCut(other),
            5 => Fault::RenameStall,
            6 => Fault::OneWayDelay(other, self.dice.pick(&[195, 400])),
            _ => {
                let kind = self.dice.below(FAULT_KINDS);
                return self.fault(kind, node, other);
            }
        };
        Step::Fault(Target::Node(node), fault)
    }

    /// A hung follower may hide other faults, from itself or from the count of the voters that each
    /// one hears. Independent faults almost never produce these sequences. Returns how many faults
    /// should follow.
    fn hang_follower(&mut self) -> Result<u64, Failure> {
        let mut followers = self.run.operator.voters.clone();
        let timeout = self.run.plan.timeout();
        followers.retain(|id| Some(*id) != self.run.cluster.leader());
        let hung = followers.remove(self.dice.below(followers.len() as u64) as usize);
        let on = |node, fault| Step::Fault(Target::Node(node), fault);
        let (steps, further) = match self.dice.below(3) {
            0 => (vec![on(hung, Fault::DiskStall)], 1),
            // It hangs while it installs a snapshot.
            1 => {
                let steps = vec![
                    on(hung, Fault::Crash(Crash::Kill)),
                    Step::Wait(timeout * 8),
                    Step::Fault(Target::Leader, Fault::Compact),
                    Step::Wait(timeout * 4),
                    on(hung, Fault::LaneStall(Lane::Log)),
                    on(hung, Fault::Restart(Crash::Kill)),
                    Step::Wait(timeout * 8),
                ];
                (steps, 1)
            }
            // It falls silent, and each of the other followers misses one more voter.
            _ => {
                let ring = followers.iter().zip(followers.iter().cycle().skip(1));
                let cuts = ring.map(|(from, to)| on(*from, Fault::OneWayCut(*to)));
                let silence = [on(hung, Fault::DiskStall), Step::Wait(timeout * 24)];
                (cuts.chain(silence).collect(), 0)
            }
        };
        steps
            .into_iter()
            .try_for_each(|step| self.run.perform(step))?;
        Ok(further)
    }
}
