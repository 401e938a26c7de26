//! Draws the steps of a run.
//!
//! Each step runs before the next is drawn, so a choice can depend on the current members. Running
//! a step never uses these dice, which is why the recorded steps replay exactly.

mod aimed;
mod directories;
mod faults;
mod recovery;
mod verdicts;

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::Lane;

use super::aim::Window;
use super::dice::Dice;
use super::run::{CRASHES, Phase, Run};
use super::step::{
    Check, DatabaseFault, Fault, File, HostFault, Load, Loss, Mistake, OtherHosts, Restoring, Step,
    Stopping, Target,
};
use crate::cluster::Failure;
use crate::cluster::database::ExportError;
use crate::cluster::versions::Binary;
use faults::{FAULT_KINDS, slow_syncs};

/// The number of fault phases before the last one, in a full run and in a brief one.
const ROUNDS: usize = 6;
const BRIEF_ROUNDS: usize = 2;
/// The number of [episodes](aimed) after each recovery phase.
const EPISODES: usize = 8;
/// More file calls than `recover` makes.
const RECOVER_CALLS: u64 = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    /// Faults come at random times.
    Random,
    /// The same, without the long periods of steady load and of idleness.
    Brief,
    /// Further faults are [aimed].
    Aimed,
}

pub(super) struct Draw<'r, 'a> {
    run: &'r mut Run<'a>,
    dice: Dice,
    /// A bit for each kind of fault that this run uses. Leaving out about half of them lets the
    /// others go deeper.
    kinds: u64,
    style: Style,
}

impl<'r, 'a> Draw<'r, 'a> {
    pub(super) fn new(run: &'r mut Run<'a>, mut dice: Dice, style: Style) -> Self {
        let kinds = (0..FAULT_KINDS).map(|bit| dice.below(2) << bit).sum();
        Draw {
            run,
            dice,
            kinds,
            style,
        }
    }

    fn is_brief(&self) -> bool {
        self.style == Style::Brief
    }

    pub(super) fn all_phases(&mut self) -> Result<(), Failure> {
        let heals = self.run.plan.heals();
        let has_spares = self.run.plan.spares > 0;
        for _ in 0..if self.is_brief() {
            BRIEF_ROUNDS
        } else {
            ROUNDS
        } {
            self.fault_phase()?;
            if self.dice.one_in(2) {
                self.try_verdict()?;
            }
            // Without self-healing or spare machines, the cluster would spend the rest of the run
            // with one member.
            if (heals || has_spares) && self.dice.one_in(12) {
                self.recover()?;
                self.copy_directories()?;
            }
            self.recovery_phase()?;
            if self.style == Style::Aimed {
                self.episodes(EPISODES)?;
            }
            if self.dice.is_used_up() {
                return Ok(());
            }
        }
        let pause = self.run.plan.timeout() * self.dice.pick(&[0, 1, 8]);
        self.run.perform(Step::StopAll(pause))?;
        if heals && self.dice.one_in(3) {
            self.run.perform(Step::EndFaults)?;
            self.run.perform(Step::Expect(Check::Responses))?;
            self.run.perform(Step::ShortenLists(u32::MAX.into()))?;
            self.run.perform(Step::Rebuild(self.dice.one_in(2)))?;
        }
        self.run.perform(Step::RiskMajority)?;
        self.fault_phase()?;
        self.recover()?;
        self.copy_directories()?;
        self.run.perform(Step::Expect(Check::Responses))?;
        self.attach_after_recovery()?;
        let node = self.dice.pick(&self.run.machines());
        let other = NodeId(self.dice.below(3));
        let restoring = self.dice.pick(&[Restoring::All, Restoring::AllBut(other)]);
        self.run.perform(Step::Salvage(node, restoring))
    }

    fn recover(&mut self) -> Result<(), Failure> {
        use OtherHosts::{Returning, Unreachable, Wiped};

        let others = if self.run.plan.real_transport && self.run.plan.heals() {
            self.dice.pick(&[Wiped, Unreachable, Returning])
        } else {
            Wiped
        };
        self.run
            .perform(Step::Recover(self.dice.below(RECOVER_CALLS), others))
    }

    /// A bit set of machines.
    fn some_machines(&mut self) -> u64 {
        let machines = self.run.cluster.node_ids();
        machines.map(|id| self.dice.below(2) << id.0).sum()
    }

    /// Rolls a short list out, and often takes the disks of several nodes at once, so that their
    /// healings overlap.
    fn shorten_lists(&mut self) -> Result<(), Failure> {
        self.run.perform(Step::EndFaults)?;
        self.run.perform(Step::Expect(Check::Responses))?;
        let owners = self.some_machines() | self.some_machines();
        self.run.perform(Step::ShortenLists(owners))?;
        if self.dice.one_in(2) {
            for node in self.run.operator.voters.clone() {
                self.run.perform(Step::Loss(node, Loss::Wipe))?;
            }
        }
        Ok(())
    }

    /// A stray matters when it is on one side of a partition and its original on the other, for
    /// longer than an election takes.
    fn change_host(&mut self, node: NodeId) -> Result<(), Failure> {
        let some = self.some_machines();
        let timeout = self.run.plan.timeout();
        let informed = self.dice.pick(&[0, some, u32::MAX.into()]);
        let fault = self.dice.pick(&[
            HostFault::Move(Stopping::Orderly, informed),
            HostFault::Move(Stopping::Killed, informed),
            HostFault::Replace(informed),
            HostFault::Clone,
            HostFault::Clone,
            HostFault::CopySettings,
        ]);
        self.run.perform(Step::Host(node, fault))?;
        if self.dice.one_in(2) {
            self.run.perform(Step::PowerOnStrays)?;
            let side = self.some_machines();
            self.run.perform(Step::Split(side))?;
            self.run
                .perform(Step::Wait(self.dice.up_to(20 * timeout)))?;
        }
        Ok(())
    }

    /// Among other faults, an extra node rarely gets the time to join and to leave before it
    /// returns.
    fn move_extra_node(&mut self) -> Result<(), Failure> {
        let node = NodeId(self.run.plan.initial_members as u64);
        let pause = Step::Wait(self.run.plan.timeout() * 40);
        let down = Step::ScaleDown(node, self.dice.pick(&CRASHES));
        let steps = [
            Step::EndFaults,
            Step::ScaleUp(node),
            pause,
            down,
            pause,
            Step::ScaleUpElsewhere(node),
        ];
        steps
            .into_iter()
            .try_for_each(|step| self.run.perform(step))
    }

    /// The sequences that need a cluster which has recovered from its faults.
    fn begin_fault_phase(&mut self) -> Result<(), Failure> {
        let plan = &self.run.plan;
        let follows_recovery = self.run.phase != Phase::Faults;
        if self.run.phase == Phase::Recovered
            && plan.scales
            && plan.real_transport
            && !plan.has_names
        {
            self.move_extra_node()?;
        }
        if self.run.phase == Phase::Recovered && self.run.plan.heals() && self.dice.one_in(4) {
            self.shorten_lists()?;
        }
        if self.run.phase == Phase::Recovered && self.dice.one_in(2) {
            self.wrong_directory()?;
        }
        if follows_recovery && self.run.short_list.is_none() {
            self.try_verdict_after_few_faults()?;
        }
        Ok(())
    }

    fn fault_phase(&mut self) -> Result<(), Failure> {
        self.begin_fault_phase()?;
        let load = self.dice.pick(&[Load::Busy, Load::Busy, Load::Light(1)]);
        self.run.perform(Step::Load(load))?;
        if load == Load::Busy && !self.is_brief() && self.dice.one_in(16) {
            self.overtake_snapshot()?;
        }
        let pause = self.run.plan.timeout() * self.dice.pick(&[1, 4, 8]) / 4;
        for _ in 0..self.dice.pick(&[0, 5, 15, 50]) {
            let nodes = self.run.machines();
            let node = self.dice.pick(&nodes);
            let other = self.dice.pick(&nodes);
            let kind = self.dice.below(FAULT_KINDS);
            // These requests meet the earlier faults, and are still in flight at the next one.
            if self.dice.one_in(4) {
                let fault = Fault::Pipeline(self.dice.one_in(8));
                self.run.perform(Step::Fault(Target::Node(other), fault))?;
            }
            if self.run.plan.heals() && self.dice.one_in(4) {
                self.run.perform(Step::EnableHealing(node))?;
                self.loss()?;
            } else if self.kinds >> kind & 1 == 1 {
                let step = self.fault(kind, node, other);
                self.run.perform(step)?;
            } else {
                self.run.perform(Step::Repair(node))?;
            }
            if self.run.plan.heals() && self.dice.one_in(4) {
                self.old_copy(other)?;
            }
            if self.run.plan.real_transport && self.dice.one_in(12) {
                self.change_host(node)?;
            }
            if self.run.plan.heals() {
                self.mistake(node)?;
            }
            match self.dice.below(32) {
                0 => self.wrong_directory()?,
                1 | 2 => self.run.perform(Step::CopyDirectory(other))?,
                _ => {}
            }
            if self.run.plan.has_database(node) && self.dice.one_in(8) {
                self.database_fault(node, other)?;
            }
            if self.run.plan.has_database(node) && self.dice.one_in(8) {
                let fault = self
                    .export_error()
                    .map_or(Fault::ExportHang, Fault::ExportError);
                let target = self.dice.pick(&[Target::Leader, Target::Node(node)]);
                self.run.perform(Step::Fault(target, fault))?;
            }
            self.request(other)?;
            if self.run.plan.upgrades && self.dice.one_in(4) {
                self.roll_out(node)?;
            }
            if self.run.plan.scales && self.dice.one_in(4) {
                self.scale()?;
            }
            if self.dice.one_in(20) {
                self.begin_change()?;
            }
            if self.run.operator.learners.contains(&node) && self.dice.one_in(4) {
                self.run.perform(Step::AddAgain(node, other))?;
            }
            self.run.perform(Step::RequestChange(other))?;
            self.pause(pause)?;
        }
        Ok(())
    }

    fn pause(&mut self, longest: Duration) -> Result<(), Failure> {
        let time = self.dice.up_to(longest);
        match self.style {
            Style::Aimed => self.aim_at(Window::RareMarker, time),
            Style::Random | Style::Brief => self.run.perform(Step::Wait(time)),
        }
    }

    /// Often all other nodes get the new binary too, so that the limit of this one decides.
    fn roll_out(&mut self, node: NodeId) -> Result<(), Failure> {
        let binary = self.dice.pick(&[
            Binary::Old,
            Binary::Old,
            Binary::Limited,
            Binary::Limited,
            Binary::New,
        ]);
        self.run.perform(Step::Install(node, binary))?;
        if self.dice.one_in(4) {
            for other in self.run.machines().into_iter().filter(|id| *id != node) {
                self.run.perform(Step::Install(other, Binary::New))?;
                self.run
                    .perform(Step::Wait(self.dice.up_to(self.run.plan.timeout())))?;
            }
        }
        Ok(())
    }

    /// Few removed nodes meet the conditions for their recovery, so that is tried more often.
    fn mistake(&mut self, node: NodeId) -> Result<(), Failure> {
        let step = match self.run.operator.removed.last() {
            Some(removed) if self.dice.one_in(4) => {
                Step::Mistake(*removed, Mistake::RecoverRemoved)
            }
            _ if self.dice.one_in(32) => Step::Mistake(node, Mistake::Rehearse),
            _ => return Ok(()),
        };
        self.run.perform(step)
    }

    /// Something that the application or the operator does, and that the next fault then hits.
    fn request(&mut self, node: NodeId) -> Result<(), Failure> {
        let fault = match self.dice.below(40) {
            // The difference is found at once, so that the following faults hit a cluster that
            // knows it.
            0 => {
                self.run
                    .perform(Step::Fault(Target::Node(node), Fault::Diverge))?;
                self.run.perform(Step::Wait(self.run.plan.timeout()))?;
                Fault::Compare
            }
            1 => Fault::LargeResults,
            2..7 => Fault::Compare,
            7..15 => Fault::ClientsTimeOut,
            _ => return Ok(()),
        };
        self.run.perform(Step::Fault(Target::Node(node), fault))
    }

    /// Stalls a member's snapshot write while it falls behind and installs the leader's snapshot.
    /// Independent faults almost never produce this sequence.
    fn overtake_snapshot(&mut self) -> Result<(), Failure> {
        let node = self.dice.pick(&self.run.operator.voters);
        let plan = &self.run.plan;
        let between_snapshots = plan.limits().log_after(plan.state()).div_ceil(plan.rate());
        let interval = plan.timeout() * between_snapshots as u32;
        for (fault, time) in [
            (Fault::LaneStall(Lane::Image), interval / 2),
            (Fault::Partition(node), interval * 3),
            (Fault::Reconnect, interval / 2),
        ] {
            self.run.perform(Step::Fault(Target::Node(node), fault))?;
            self.run.perform(Step::Wait(time))?;
        }
        self.run.perform(Step::Repair(node))
    }

    fn database_fault(&mut self, node: NodeId, other: NodeId) -> Result<(), Failure> {
        let fault = self.dice.pick(&[
            DatabaseFault::Copy,
            DatabaseFault::Copy,
            DatabaseFault::RestoreCopy,
            DatabaseFault::RestoreCopy,
            DatabaseFault::Delete,
            DatabaseFault::DeleteAndReject,
            DatabaseFault::DeleteAndReject,
            DatabaseFault::WipeAndReject,
            DatabaseFault::Foreign(other),
            DatabaseFault::WipeDirectory(other),
            DatabaseFault::WipeDirectory(node),
            DatabaseFault::Unreplicated,
            DatabaseFault::WipeBesideUnreplicated,
            DatabaseFault::WipeBesideOtherCluster,
        ]);
        self.run.perform(Step::Database(node, fault))
    }

    /// `None` stands for a hang.
    fn export_error(&mut self) -> Option<ExportError> {
        use ExportError::{Damage, Pin, Write};

        let errors = [Pin, Write, Damage, Damage].map(Some);
        self.dice.pick(&[&errors[..], &[None; 2]].concat())
    }

    /// Restores a copy if it can, or else takes one of this node. So some copies are only a moment
    /// old, and others many phases. Sometimes the node first moves to a current copy.
    fn old_copy(&mut self, node: NodeId) -> Result<(), Failure> {
        if self.dice.one_in(3) {
            let delay = self.dice.up_to(4 * self.run.plan.timeout());
            self.run.perform(Step::MoveFiles(node, delay))?;
        }
        let mut candidates = self.run.operator.established();
        candidates.retain(|id| self.run.may_lose_disk(*id) && self.run.witness(*id).is_some());
        if candidates.is_empty() {
            return self.run.perform(Step::CopyDirectory(node));
        }
        let node = self.dice.pick(&candidates);
        let delay = self.dice.up_to(self.run.plan.timeout() / 2);
        let steps = [
            Step::OldCopy(node, delay),
            Step::LateOldCopy(node),
            Step::OldFiles(node),
        ];
        self.run.perform(self.dice.pick(&steps))
    }

    fn loss(&mut self) -> Result<(), Failure> {
        let dice = &mut self.dice;
        let run = &mut *self.run;
        let mut candidates = run.operator.established();
        candidates.retain(|id| run.may_lose_disk(*id));
        if candidates.is_empty() {
            return Ok(());
        }
        // Usually most senders reach the same one of the two machines.
        let odds = dice.pick(&[1, 4, 4]);
        let senders = run
            .cluster
            .node_ids()
            .map(|id| u64::from(dice.below(5) < odds) << id.0)
            .sum();
        let loss = match dice.below(6) {
            0 => Loss::Wipe,
            1 => Loss::DamageAndRestart(dice.pick(&[File::Log, File::Snapshot, File::State])),
            2 => Loss::Twin(senders),
            3 | 4 => Loss::Reroute(senders),
            _ => Loss::CrashInHealing(
                dice.pick(&CRASHES),
                dice.pick(&[Lane::Log, Lane::State]),
                dice.below(40),
            ),
        };
        run.perform(Step::Loss(dice.pick(&candidates), loss))?;
        // Time the next fault to hit a bootstrap within its few round trips, or self-healing close
        // to one of its steps.
        let (least, more) = dice.pick(&[(0, 1), (0, 20), (200, 60), (200, 400)]);
        let unit = run.plan.timeout() / 20;
        run.perform(Step::Wait(unit * least + dice.up_to(unit * more)))
    }

    /// Starts or stops a spare machine. The next fault then hits its join, or its removal.
    fn scale(&mut self) -> Result<(), Failure> {
        let dice = &mut self.dice;
        let run = &mut *self.run;
        let node = NodeId(run.plan.initial_members as u64 + dice.below(run.plan.spares as u64));
        let (step, timeouts) = if run.operator.voters.contains(&node) {
            (
                Step::ScaleDown(node, dice.pick(&CRASHES)),
                dice.pick(&[0, 10]),
            )
        } else if run.may_scale_up_elsewhere(node) {
            (Step::ScaleUpElsewhere(node), 0)
        } else {
            (Step::ScaleUp(node), 0)
        };
        run.perform(step)?;
        let timeout = run.plan.timeout();
        run.perform(Step::Wait(timeout * timeouts + dice.up_to(2 * timeout)))
    }

    fn begin_change(&mut self) -> Result<(), Failure> {
        let voters = &self.run.operator.voters;
        if self.run.plan.spares == 0 {
            Ok(())
        } else if let Some(&node) = self.run.operator.removed.last()
            && self.run.may_readmit(node)
            && self.dice.one_in(2)
        {
            self.run.perform(Step::Readmit(node))
        } else if self.run.plan.has_learners && !self.dice.one_in(3) {
            self.change_learners()
        } else if voters.len() as u64 <= 1 + self.dice.below(4) {
            let replacement = Step::ReplaceMember(self.dice.pick(voters));
            self.run.perform(
                self.dice
                    .pick(&[Step::AddMember, Step::AddMember, replacement]),
            )
        } else {
            self.run.perform(Step::RemoveMember(self.dice.pick(voters)))
        }
    }

    fn change_learners(&mut self) -> Result<(), Failure> {
        let learners = &self.run.operator.learners;
        let step = if learners.len() as u64 <= self.dice.below(3) {
            Step::AddLearner
        } else {
            let node = self.dice.pick(learners);
            self.dice
                .pick(&[Step::Promote(node), Step::RemoveMember(node)])
        };
        self.run.perform(step)
    }
}
