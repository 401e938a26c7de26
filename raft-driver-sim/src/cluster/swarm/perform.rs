//! Runs one step and records it, or skips it if it would make the test unfair.

use core::fmt::Debug;

use super::operator::Change;
use super::plan::{Disks, State};
use super::round_trips::{DISTANT_PERCENT, LEASELESS_PERCENT, MAX_ROUND_TRIP_PERCENT};
use super::run::{Phase, Run};
use super::slow::MAX_SYNC_PERCENT;
use super::step::{Check, DatabaseFault, Lasting, OtherHosts, Slowness, Step, Syncs, Target};
use super::syntax;
use crate::cluster::Failure;
use crate::cluster::exemptions::Exemption;

impl Run<'_> {
    pub(super) fn perform(&mut self, step: Step) -> Result<(), Failure> {
        if self.has_ended || !self.is_possible(step) || self.is_exempt(step) {
            return Ok(());
        }
        self.begin_step(step);
        match step {
            Step::Wait(time) => self.pass(time)?,
            Step::WaitFor(window, turns, time) => self.wait_for(window, turns, time)?,
            Step::Load(load) => self.set_load(load),
            Step::Fault(Target::Node(node), fault) => self.inject(node, fault)?,
            Step::Fault(Target::Leader, fault) => {
                if let Some(leader) = self.cluster.leader() {
                    self.inject(leader, fault)?;
                }
            }
            Step::Network(network) => self.degrade_network(network),
            Step::Loss(node, loss) => self.lose_disk(node, loss),
            Step::CopyDirectory(node) => self.copy_directory(node),
            Step::OldCopy(node, delay) => self.restore_copy(node, delay)?,
            Step::LateOldCopy(node) => self.restore_copy_late(node)?,
            Step::OldFiles(node) => self.restore_files(node)?,
            Step::MoveFiles(node, delay) => self.move_files(node, delay)?,
            Step::Host(node, fault) => self.change_host(node, fault)?,
            Step::Mistake(node, mistake) => self.make_mistake(node, mistake)?,
            Step::RecoverCopy(node, how) => self.recover_copy(node, how)?,
            Step::Attach(node, number) => self.attach(node, number)?,
            Step::PowerOnStrays => self.power_on_strays(),
            Step::Split(machines) => self.split(machines),
            Step::ShortenLists(owners) => self.shorten_lists(owners)?,
            Step::Rebuild(listens) => self.rebuild(listens)?,
            Step::Database(node, fault) => self.change_database(node, fault)?,
            Step::EnableHealing(node) => self.enable_healing(node),
            Step::Install(node, binary) => self.install(node, binary),
            Step::KeepTwin(node) => self.remove_twin(node, true),
            Step::RiskMajority => self.risk_majority(),
            Step::Repair(node) => self.repair(node),
            Step::AddMember => self
                .operator
                .add(&mut self.cluster, &mut self.dice, Change::Add),
            Step::AddLearner => self.add_learner(),
            Step::Promote(node) => self.operator.change = Some(Change::Promote(node)),
            Step::AddAgain(node, at) => {
                let request = Change::Add(node).request(&self.cluster);
                self.cluster.admin(at, request);
            }
            Step::RemoveMember(node) => self.operator.change = Some(Change::Remove(node)),
            Step::ReplaceMember(node) => {
                self.operator
                    .add(&mut self.cluster, &mut self.dice, Change::Add);
                self.operator.replaces = Some(node);
            }
            Step::Readmit(node) => self.readmit(node),
            Step::ScaleUp(node) => self.scale_up(node),
            Step::ScaleUpElsewhere(node) => self.scale_up_elsewhere(node),
            Step::ScaleDown(node, crash) => self.scale_down(node, crash)?,
            Step::RequestChange(node) => self.request_change(node),
            Step::Verdict(trial) => self.try_verdict(trial)?,
            Step::StopAll(pause) => self.stop_all(pause)?,
            Step::EndFaults => self.end_faults()?,
            Step::Lasting(node, fault) => self.inject_lasting(node, fault)?,
            Step::Expect(check) => self.check(check)?,
            Step::Recover(calls, others) => self.recover(calls, others)?,
            Step::Salvage(node, restoring) => self.salvage(node, restoring)?,
        }
        Ok(())
    }

    /// Whether a step that is possible is known to fail.
    fn is_exempt(&self, step: Step) -> bool {
        let (cause, applies) = match step {
            Step::Lasting(_, Lasting::SlowLink(_))
            | Step::Expect(
                Check::SlowLeader(_) | Check::BlockedExport(..) | Check::LastDatabase(_),
            ) => (Exemption::NoChoiceOfLeader, self.may_differ()),
            Step::Expect(Check::FilledDisks | Check::LastSave(_)) => (
                Exemption::UnprotectedReserve,
                self.plan.state != State::InMemory || self.plan.has_quota,
            ),
            Step::ReplaceMember(node) => (
                Exemption::FormerReadReplica,
                self.learners_since.contains_key(&node),
            ),
            Step::Expect(Check::OversizedWrite(_)) => {
                (Exemption::UnknownQuota, self.plan.has_quota)
            }
            Step::Expect(Check::MovedPod(node)) => (
                Exemption::UnprovenMove,
                self.plan.disks != Disks::Ample || self.is_extra(node),
            ),
            _ => return false,
        };
        self.cluster.exempts(cause, applies)
    }

    fn is_possible(&self, step: Step) -> bool {
        let operator = &self.operator;
        let is_live = !self.is_majority_at_risk;
        match step {
            Step::Wait(time) | Step::WaitFor(.., time) => !time.is_zero(),
            Step::Load(_) | Step::Network(_) | Step::Split(_) | Step::PowerOnStrays => true,
            Step::Host(node, fault) => self.may_change_host(node, fault),
            Step::Mistake(node, mistake) => self.may_make_mistake(node, mistake),
            Step::RecoverCopy(node, _) => {
                self.cluster_id_of_all().is_some() && operator.established().contains(&node)
            }
            Step::Attach(node, number) => self.may_attach(node, number),
            Step::ShortenLists(_) => self.may_shorten_lists(),
            Step::Rebuild(_) => self.may_rebuild(),
            Step::Fault(Target::Node(node), fault) => self.may_inject(node, fault),
            Step::Fault(Target::Leader, fault) => self
                .cluster
                .leader()
                .is_some_and(|leader| self.may_inject(leader, fault)),
            Step::Loss(node, _) => {
                operator.established().contains(&node) && self.may_lose_disk(node)
            }
            Step::CopyDirectory(node) => self.may_copy(node),
            Step::OldCopy(node, _) | Step::LateOldCopy(node) | Step::OldFiles(node) => {
                self.may_restore_copy(node)
            }
            Step::MoveFiles(node, _) => self.may_move_files(node),
            Step::Database(node, fault) => self.may_change_database(node, fault),
            Step::EnableHealing(node) => {
                self.machines().contains(&node) && self.may_enable_healing(node)
            }
            Step::KeepTwin(node) => self.twin_of(node).is_some(),
            Step::RiskMajority => self.plan.heals() && is_live,
            Step::Repair(node) | Step::Install(node, _) => self.machines().contains(&node),
            Step::AddMember | Step::AddLearner | Step::Promote(_) | Step::RemoveMember(_) => {
                self.may_begin_change(step)
            }
            Step::ReplaceMember(node) => {
                operator.voters.contains(&node) && self.may_begin_change(Step::AddMember)
            }
            Step::Readmit(node) => self.may_readmit(node) && self.short_list.is_none(),
            Step::ScaleUp(node) => self.may_scale_up(node),
            Step::ScaleUpElsewhere(node) => self.may_scale_up_elsewhere(node),
            Step::ScaleDown(node, _) => self.may_scale_down(node),
            Step::AddAgain(node, at) => {
                operator.learners.contains(&node)
                    && operator.change != Some(Change::Remove(node))
                    && self.machines().contains(&at)
            }
            Step::RequestChange(node) => {
                operator.change.is_some() && self.machines().contains(&node)
            }
            Step::Lasting(node, _) => {
                let faulty = &self.minority.faulty;
                is_live
                    && operator.established().contains(&node)
                    && !faulty.contains(&node)
                    && !self.change_needs(node)
                    && operator.can_spare(&[&faulty[..], &[node]].concat())
            }
            Step::Expect(check) => is_live && self.may_check(check),
            Step::Verdict(trial) => self.may_try_verdict(trial),
            Step::EndFaults | Step::StopAll(_) => is_live,
            Step::Salvage(node, _) => self.phase == Phase::Recovered && self.may_salvage(node),
            // Nothing heals before all members have recorded each other's disks.
            Step::Recover(..) => !self.plan.heals() || !self.disks.is_empty(),
        }
    }

    fn may_check(&self, check: Check) -> bool {
        let operator = &self.operator;
        let minority = &self.minority;
        match check {
            Check::Change(_) => operator.change.is_some(),
            Check::Removal(node) => {
                operator.removed.contains(&node) && !minority.faulty.contains(&node)
            }
            Check::Compaction(node) => self.healthy().contains(&node),
            // A comparison needs two members, and the commands need space.
            Check::Divergence(node) => {
                self.healthy().contains(&node)
                    && self.healthy().len() > 1
                    && operator.change.is_none()
                    && self.plan.disks == Disks::Ample
            }
            Check::OversizedWrite(node) => {
                self.healthy().contains(&node) && self.plan.disks == Disks::TooSmall
            }
            // The limits of the other plans are too small for a reserve.
            Check::FilledDisks => self.plan.disks == Disks::Small,
            Check::LastSave(node) => {
                self.plan.disks == Disks::Small
                    && self.healthy().contains(&node)
                    && operator.voters.contains(&node)
                    && operator.change.is_none()
            }
            Check::FreeSpace => minority.slow.is_empty(),
            Check::SlowDisks(Syncs::About(percent) | Syncs::UpTo(percent), _) => {
                percent <= MAX_SYNC_PERCENT
            }
            // A preferred leader stays while its lease works.
            Check::SlowLeader(Slowness::Link(percent)) if !self.plan.prefers_node_0 => {
                (DISTANT_PERCENT..=MAX_ROUND_TRIP_PERCENT).contains(&percent)
            }
            Check::SlowLeader(Slowness::Link(percent)) | Check::SlowLinks(percent) => {
                (LEASELESS_PERCENT..=MAX_ROUND_TRIP_PERCENT).contains(&percent)
            }
            // Small disks may refuse the writes that fill the leader's backlog.
            Check::SlowLeader(slowness) => {
                slowness != Slowness::StuckStateMachine || self.plan.disks == Disks::Ample
            }
            Check::MovedPod(node) => {
                self.plan.has_detours()
                    && minority.faulty.is_empty()
                    && self.healthy().contains(&node)
            }
            Check::BlockedExport(node, _)
            | Check::LastDatabase(node)
            | Check::SmallReplacement(node) => self.may_check_exports(node, check),
            Check::CatchUp(_)
            | Check::Responses
            | Check::Idle
            | Check::StableLeader(..)
            | Check::ExportWarnings => true,
        }
    }

    pub(super) fn may_begin_change(&self, step: Step) -> bool {
        let operator = &self.operator;
        let faulty = &self.minority.faulty;
        let unreliable = [&self.victims[..], faulty].concat();
        // Until the cluster has bootstrapped, its nodes list only the initial members.
        let may_change =
            operator.change.is_none() && !self.may_be_bootstrapping() && self.short_list.is_none();
        may_change
            && match step {
                Step::AddMember | Step::Promote(_) if self.plan.scales => false,
                Step::RemoveMember(node)
                    if self.plan.scales && node.0 < self.plan.initial_members as u64 =>
                {
                    false
                }
                // Removing a node id that has never joined changes nothing, and `raft remove`
                // refuses it.
                Step::RemoveMember(node)
                    if self.is_extra(node) && !self.disks.contains_key(&node) =>
                {
                    false
                }
                Step::AddLearner if operator.learners.is_empty() && !faulty.is_empty() => false,
                Step::Promote(node) => {
                    !faulty.contains(&node) && operator.can_promote(node, &unreliable)
                }
                Step::RemoveMember(node) => operator.can_remove(node, &unreliable),
                _ => !operator.spares.is_empty(),
            }
    }

    fn begin_step(&mut self, step: Step) {
        self.steps.push(step);
        if !matches!(step, Step::Wait(_) | Step::RequestChange(_)) {
            self.note(syntax::print(&step));
        }
        self.count_fault(step);
        if is_disruptive(step) {
            self.phase = Phase::Faults;
            self.minority = Default::default();
        }
    }

    fn count_fault(&mut self, step: Step) {
        let fault: &dyn Debug = match &step {
            Step::Fault(_, fault) => fault,
            Step::Network(fault) => fault,
            Step::Loss(_, fault) => fault,
            Step::Lasting(_, fault) => fault,
            Step::Host(_, fault) => fault,
            Step::Mistake(_, mistake) => mistake,
            Step::Recover(_, others @ (OtherHosts::Unreachable | OtherHosts::Returning)) => others,
            Step::Database(_, DatabaseFault::Copy) => return,
            Step::Database(..)
            | Step::OldCopy(..)
            | Step::RecoverCopy(..)
            | Step::EnableHealing(_)
            | Step::Install(..)
            | Step::LateOldCopy(_)
            | Step::OldFiles(_)
            | Step::MoveFiles(..)
            | Step::Split(_)
            | Step::ShortenLists(_)
            | Step::Rebuild(_)
            | Step::ReplaceMember(_)
            | Step::Recover(..)
            | Step::Salvage(..)
            | Step::StopAll(_)
            | Step::ScaleUp(_)
            | Step::ScaleUpElsewhere(_)
            | Step::ScaleDown(..) => &step,
            _ => return,
        };
        let mut kind = format!("{fault:?}");
        kind.truncate(kind.find('(').unwrap_or(kind.len()));
        *self.faults.entry(kind).or_default() += 1;
    }
}

/// Whether a step begins a fault phase, which the next liveness check must end first.
fn is_disruptive(step: Step) -> bool {
    !matches!(
        step,
        Step::Wait(_)
            | Step::WaitFor(..)
            | Step::CopyDirectory(_)
            | Step::RecoverCopy(..)
            | Step::Attach(..)
            | Step::Database(_, DatabaseFault::Copy)
            | Step::AddMember
            | Step::AddLearner
            | Step::Promote(_)
            | Step::AddAgain(..)
            | Step::RemoveMember(_)
            | Step::ReplaceMember(_)
            | Step::Readmit(_)
            | Step::RequestChange(_)
            | Step::EndFaults
            | Step::Lasting(..)
            | Step::Expect(_)
    )
}
