//! Draws the directories that are attached to a host by mistake.

use raft_core::NodeId;

use super::{Draw, RECOVER_CALLS};
use crate::cluster::Failure;
use crate::cluster::shelf::Kept;
use crate::cluster::swarm::step::{Check, Loss, Recovering, Step};

impl Draw<'_, '_> {
    pub(super) fn copy_directories(&mut self) -> Result<(), Failure> {
        let mut members = self.run.operator.established().into_iter();
        members.try_for_each(|node| self.run.perform(Step::CopyDirectory(node)))
    }

    /// Any directory may be drawn. But most are harmless, so it is often one that has just been
    /// recovered, or that can lead alone.
    pub(super) fn wrong_directory(&mut self) -> Result<(), Failure> {
        let before = self.run.cluster.kept().len();
        let machines = self.run.machines();
        let node = self.dice.pick(&machines);
        let interrupted = Recovering::Interrupted(self.dice.below(RECOVER_CALLS));
        match self.dice.below(8) {
            0 => self.attach_one_of(Some(node), |_, _| true),
            1 | 2 => self.attach_one_of(None, |_, _| true),
            3 | 4 => self.attach_copy_of_only_voter(),
            kind => {
                let how = [Recovering::AsRehearsal, Recovering::Undeclared, interrupted];
                self.run
                    .perform(Step::RecoverCopy(node, how[kind as usize - 5]))?;
                self.attach_one_of(None, |number, kept| number >= before && !kept.is_undeclared)
            }
        }
    }

    /// The copy of the survivor is an old one, and may also be of a disk that has been replaced
    /// since.
    pub(super) fn attach_after_recovery(&mut self) -> Result<(), Failure> {
        if !self.run.plan.heals() || self.dice.one_in(3) {
            return Ok(());
        }
        if self.dice.one_in(2) {
            let survivor = self.run.operator.voters[0];
            self.run.perform(Step::Loss(survivor, Loss::Wipe))?;
            self.run.perform(Step::Expect(Check::Responses))?;
        }
        self.attach_copy_of_only_voter()?;
        self.run.perform(Step::Expect(Check::Responses))
    }

    fn attach_copy_of_only_voter(&mut self) -> Result<(), Failure> {
        let numbers = self.run.old_copies.of_only_voter.clone();
        self.attach_one_of(None, |number, _| numbers.contains(&number))
    }

    /// Attaches a directory to `host`, or else to the host of its own node id. Any other host
    /// refuses it at the start.
    fn attach_one_of(
        &mut self,
        host: Option<NodeId>,
        matches: impl Fn(usize, &Kept) -> bool,
    ) -> Result<(), Failure> {
        let kept = self.run.cluster.kept().iter().enumerate();
        let steps: Vec<_> = kept
            .filter(|(number, kept)| matches(*number, kept))
            .map(|(number, kept)| (host.unwrap_or(kept.owner), number as u64))
            .filter(|(node, number)| self.run.may_attach(*node, *number))
            .collect();
        if steps.is_empty() {
            return Ok(());
        }
        let (node, number) = self.dice.pick(&steps);
        self.run.perform(Step::Attach(node, number))
    }
}
