//! The liveness checks of the recovery phase, in which only a minority has faults and the others
//! must make progress.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{Admin, Cause, CompactError, MemberStatus, Reply};

use super::operator::Change;
use super::plan::{Disks, ENTRY_OVERHEAD, MAX_PENDING_COMMANDS};
use super::run::{Phase, Run};
use super::step::{Check, Load};
use crate::cluster::exemptions::Exemption;
use crate::cluster::{Crash, Failure, Promise, Write};

/// Time limits in election timeouts, for [`Run::wait`].
const CATCH_UP_TIMEOUTS: u32 = 8;
pub(super) const RESPONSE_TIMEOUTS: u32 = 20;
/// The longest pause between two retries of a command.
const BACKOFF_TIMEOUTS: u32 = 128;
const CHANGE_TIMEOUTS: u32 = 40;
const LEARN_REMOVAL_TIMEOUTS: u32 = 12;
const FREE_SPACE_WAIT: Duration = Duration::from_secs(10);
/// A leader keeps entries for a follower whose disk hangs until that falls silent, which takes up
/// to this many election timeouts.
const STALLED_FOLLOWER_TIMEOUTS: u32 = 50;
const QUIET_LOAD: Load = Load::Light(4);

impl Run<'_> {
    pub(super) fn end_faults(&mut self) -> Result<(), Failure> {
        self.await_stops()?;
        if self.phase == Phase::Faults && self.plan.heals() {
            self.expect_healing()?;
        }
        if self.phase == Phase::Faults && self.plan.disks == Disks::TooSmall {
            // A member whose disk cannot hold the state counts as faulty, so the state shrinks
            // before other faults begin.
            if !self.databases.lost.is_empty() {
                self.make_space_for_exports();
            }
            self.repair_all();
            self.elect()?;
            self.delete_all()?;
            // A member that has rejected an export pauses for longer than it may take to catch up.
            self.set_load(QUIET_LOAD);
            self.expect_databases()?;
            self.catch_up(QUIET_LOAD)?;
        }
        self.expect_databases()?;
        self.repair_all();
        if self.may_be_bootstrapping() {
            // A bootstrap needs all nodes, so no lasting fault may begin before it has ended.
            self.elect()?;
        }
        self.phase = Phase::Recovering;
        Ok(())
    }

    /// First establishes what the time limit of the check assumes.
    pub(super) fn check(&mut self, check: Check) -> Result<(), Failure> {
        if self.phase == Phase::Faults {
            self.end_faults()?;
        }
        if self.phase == Phase::Recovering {
            self.elect()?;
            self.catch_up(if let Check::CatchUp(load) = check {
                load
            } else {
                QUIET_LOAD
            })?;
            self.phase = Phase::Recovered;
        }
        self.restore_service()?;
        match check {
            Check::CatchUp(_) => Ok(()),
            Check::Responses => self.expect_responses(),
            Check::Change(node) => self.complete_change(Some(node)),
            Check::Removal(node) => {
                self.complete_change(None)?;
                self.expect_removal_known(node)
            }
            Check::StableLeader(load, periods, percent, idle) => {
                self.complete_change(None)?;
                self.expect_stable_leader(load, periods, percent, idle)
            }
            Check::FreeSpace => {
                self.complete_change(None)?;
                self.expect_free_space()
            }
            Check::OversizedWrite(node) => self.expect_end_of_oversized_write(node),
            Check::Compaction(node) => self.settle().and_then(|()| self.expect_compaction(node)),
            Check::Divergence(node) => self.expect_report_of_divergence(node),
            Check::SlowDisks(syncs, load) => {
                self.complete_change(None)?;
                self.expect_progress_on_slow_disks(syncs, load)
            }
            Check::SlowLeader(slowness) => {
                self.complete_change(None)?;
                self.expect_normal_latency(slowness)
            }
            Check::SlowLinks(percent) => {
                self.complete_change(None)?;
                self.expect_report_of_slow_links(percent)
            }
            Check::MovedPod(node) => {
                self.complete_change(None)?;
                self.phase = Phase::Faults;
                self.expect_moved_pod(node)
            }
            Check::BlockedExport(node, error) => self.expect_snapshot_from_successor(node, error),
            Check::LastDatabase(node) => self.expect_leader_with_last_database(node),
            Check::SmallReplacement(node) => self.expect_no_eviction(node),
            Check::FilledDisks => self.expect_service_on_filled_disks(),
            Check::LastSave(node) => self.expect_last_save(node),
            Check::Idle => self.expect_idle_cluster(),
            Check::ExportWarnings => self.expect_export_warnings(),
        }
    }

    pub(super) fn elect(&mut self) -> Result<(), Failure> {
        self.wait(Promise::Elects, 0, &mut |run| {
            run.leader()
                .is_none()
                .then(|| format!("{:?} have no healthy leader", run.healthy()))
        })
    }

    pub(super) fn catch_up(&mut self, load: Load) -> Result<(), Failure> {
        self.set_load(load);
        let applied = self.cluster.node_ids().map(|id| self.applied(id));
        let goal = applied.max().unwrap_or_default();
        self.wait(Promise::CatchesUp, CATCH_UP_TIMEOUTS, &mut |run| {
            let node = run
                .healthy()
                .into_iter()
                .find(|id| run.applied(*id) < goal)?;
            Some(format!("node {node} has not applied entry {goal}"))
        })?;
        if self.plan.disks != Disks::Ample {
            self.set_load(QUIET_LOAD);
        }
        Ok(())
    }

    /// Waits for the commands that are pending on healthy members, which may date from the fault
    /// phase. Then abandons any later ones.
    pub(super) fn finish_commands(&mut self) -> Result<(), Failure> {
        let next = self.clients.submitted();
        let limit = BACKOFF_TIMEOUTS + RESPONSE_TIMEOUTS;
        self.wait(Promise::Answers, limit, &mut |run| {
            run.healthy().into_iter().find_map(|node| {
                let id = run
                    .clients
                    .oldest(&run.cluster, node)
                    .filter(|id| *id < next)?;
                let is_exempt = run
                    .cluster
                    .exempts(Exemption::FullDisk, run.is_blocked_by_full_disk(node))
                    || run
                        .cluster
                        .exempts(Exemption::StuckFollower, run.is_stuck(node));
                (!is_exempt).then(|| format!("node {node} has not completed command {id}"))
            })
        })?;
        self.forget_commands()
    }

    /// Whether a member says that its disk is full, and the disk agrees: without the log, it has no
    /// space for another copy of the state and the reserve. A member that only believes so must not
    /// excuse itself.
    pub(super) fn is_full(&self, node: NodeId) -> bool {
        let log = self.cluster.disk(node).files("log/");
        self.reports_full_disk(node) && self.lacks_space(node, log.iter().map(|file| file.1).sum())
    }

    /// The same, but a compaction of the log may still help.
    pub(super) fn is_full_for_now(&self, node: NodeId) -> bool {
        self.reports_full_disk(node) && self.lacks_space(node, 0)
    }

    /// Whether the simulated disk could not hold another copy of the state and the reserve, even
    /// with `freed` more bytes.
    pub(super) fn lacks_space(&self, node: NodeId, freed: u64) -> bool {
        let disk = self.cluster.disk(node);
        let size = |folder| disk.files(folder).iter().map(|file| file.1).sum::<u64>();
        let states = self
            .operator
            .members()
            .into_iter()
            .map(|id| self.state_size(id));
        let copy = states.fold(size("snapshots/"), u64::max);
        disk.lacks_inodes()
            || disk.available().saturating_add(freed) < copy + 2 * self.plan.limits().segment()
    }

    pub(super) fn reports_full_disk(&self, node: NodeId) -> bool {
        let member = self.cluster.member(node);
        member.is_some_and(|running| {
            running
                .member()
                .stats()
                .log
                .is_some_and(|log| !log.has_room)
        })
    }

    /// Whether full disks keep the writes of this node from being committed and applied.
    fn is_blocked_by_full_disk(&self, node: NodeId) -> bool {
        let voters = &self.operator.voters;
        let healthy = self.healthy();
        let can_store = |id: &&NodeId| healthy.contains(id) && !self.is_full(**id);
        self.is_full(node)
            || self.leader().is_some_and(|id| self.is_full(id))
            || 2 * voters.iter().filter(can_store).count() <= voters.len()
                && healthy.iter().any(|id| self.is_full(*id))
    }

    /// Abandons all pending commands, so that the next result is that of a new one.
    pub(super) fn forget_commands(&mut self) -> Result<(), Failure> {
        for node in self.operator.members() {
            self.clients.abandon(&mut self.cluster, node)?;
        }
        self.clients.have_responded.clear();
        self.clients.have_read.clear();
        Ok(())
    }

    /// Where the clients of a node go. If it refuses them because of its state, another member must
    /// serve them.
    pub(super) fn server_for(&self, node: NodeId) -> NodeId {
        let refuses = |id: &NodeId| self.cluster.view(*id).map(|view| view.has_wrong_state);
        if refuses(&node) != Some(true) {
            return node;
        }
        let mut others = self
            .leader()
            .into_iter()
            .chain(self.healthy())
            .chain(self.operator.members());
        others.find(|id| refuses(id) == Some(false)).unwrap_or(node)
    }

    /// Sends a command unless one is pending, and returns whether the node has completed any.
    pub(super) fn has_responded(&mut self, node: NodeId, write: &Write) -> bool {
        let node = self.server_for(node);
        let has_responded = self.clients.have_responded.contains(&node);
        if !has_responded && self.clients.is_idle(&self.cluster, node) {
            self.clients.write(&mut self.cluster, node, write.clone());
        }
        has_responded
    }

    /// Every healthy member completes a command and a read.
    pub(super) fn expect_responses(&mut self) -> Result<(), Failure> {
        self.finish_commands()?;
        let counters = self.own_counters();
        self.wait(
            Promise::Answers,
            RESPONSE_TIMEOUTS,
            &mut Self::missing_response,
        )?;
        self.expect_readiness()?;
        self.expect_stored_counters(&counters)
    }

    /// Sends a command and a read to each healthy member that has not completed one, and names such
    /// a member.
    pub(super) fn missing_response(&mut self) -> Option<String> {
        let mut missing = None;
        for node in self.healthy() {
            let node = self.server_for(node);
            if !self.clients.have_read.contains(&node) {
                self.clients.read(&mut self.cluster, node);
                missing = Some(format!("node {node} has served no read"));
            }
            if !self.has_responded(node, &Write::pad(0)) {
                missing = Some(format!("node {node} has completed no command"));
            }
        }
        missing
    }

    /// Every healthy member says that it is ready, unless its disk is full.
    fn expect_readiness(&mut self) -> Result<(), Failure> {
        self.wait(Promise::ReportsHealth, CATCH_UP_TIMEOUTS, &mut |run| {
            run.healthy().into_iter().find_map(|node| {
                let node = run.server_for(node);
                let log = run.cluster.member(node)?.member().stats().log?;
                let is_full =
                    log.cannot_commit == Some(Cause::DiskFull) && run.is_blocked_by_full_disk(node);
                (!log.is_ready(node) && !run.cluster.exempts(Exemption::FullDisk, is_full))
                    .then(|| format!("node {node} does not say that it is ready: {log:?}"))
            })
        })
    }

    /// Runs one command through any healthy member, without other load.
    pub(super) fn call(&mut self, write: &Write, name: &str) -> Result<(), Failure> {
        self.set_load(Load::None);
        self.finish_commands()?;
        let healthy = self.healthy();
        let node = self.dice.pick(&healthy);
        self.wait(Promise::Answers, RESPONSE_TIMEOUTS, &mut |run| {
            if run.majority_awaits_export() == Some(true) {
                run.make_space_for_exports();
            }
            let is_stuck = run
                .cluster
                .exempts(Exemption::StuckFollower, run.is_stuck(node));
            let node = run.leader().filter(|_| is_stuck).unwrap_or(node);
            (!run.has_responded(node, write))
                .then(|| format!("node {node} has not completed {name}"))
        })
    }

    /// Whether a follower applies nothing, so that it cannot open a session. Either the state has
    /// grown on a leader with a larger disk, or a database leaves no space to import or export it.
    fn is_stuck(&self, node: NodeId) -> bool {
        let Some(leader) = self.leader().filter(|id| *id != node) else {
            return false;
        };
        let is_smaller = self.is_full(node) && self.cluster.disk(leader).is_unlimited();
        let has_database = self.plan.has_database(node) || self.plan.has_database(leader);
        let lags = self.applied(node) < self.log_status(leader).snapshot || self.is_full(node);
        is_smaller || self.plan.disks == Disks::TooSmall && has_database && lags
    }

    pub(super) fn delete_all(&mut self) -> Result<(), Failure> {
        self.call(&Write::clear(), "a deletion")
    }

    /// Whether the leader is to be removed, and each other voter is faulty or differs.
    fn leader_has_no_successor(&self) -> bool {
        let Some(Change::Remove(leader)) = self.operator.change else {
            return false;
        };
        let log = self.log_status(leader);
        let is_unfit = |status: &MemberStatus| {
            !status.votes
                || status.id == leader
                || log.differing.contains(&status.id)
                || self.minority.faulty.contains(&status.id)
        };
        self.leader() == Some(leader) && log.members.iter().all(is_unfit)
    }

    /// Repeats the pending membership change at the `preferred` node, or else at another healthy
    /// one.
    pub(super) fn complete_change(&mut self, preferred: Option<NodeId>) -> Result<(), Failure> {
        while let Some(change) = self.operator.change {
            let healthy = self.healthy();
            let node = preferred
                .filter(|id| healthy.contains(id))
                .unwrap_or(healthy[0]);
            let pending = |run: &mut Self| {
                run.request_change(node);
                (run.operator.change == Some(change)).then(|| format!("{change:?} is not done"))
            };
            self.wait(Promise::ChangesMembers, CHANGE_TIMEOUTS, &mut |run| {
                let is_stuck = run.leader_has_no_successor();
                pending(run).filter(|_| !run.cluster.exempts(Exemption::NoTrustedVoter, is_stuck))
            })?;
            if self.operator.change == Some(change) {
                self.repair_all();
                self.elect()?;
                self.catch_up(QUIET_LOAD)?;
                self.repair_differences(node)?;
                self.wait(Promise::ChangesMembers, CHANGE_TIMEOUTS, &mut { pending })?;
            }
        }
        Ok(())
    }

    /// A removed node restarts. It learns of its removal if it has the address of a healthy member.
    fn expect_removal_known(&mut self, node: NodeId) -> Result<(), Failure> {
        self.cluster.disk(node).undo_damage();
        self.start(node);
        self.wait(Promise::LearnsRemoval, LEARN_REMOVAL_TIMEOUTS, &mut |run| {
            let peers = &run.cluster.host(node).peers;
            // A node does not connect to former members, and cannot know that one of them has been
            // added again.
            let removed = run.cluster.member(node)?.member();
            let is_known = |id: &NodeId| peers.contains(id) && !removed.is_former_member(*id);
            let can_ask = run.healthy().iter().any(is_known);
            // A node with an empty log has never been a member.
            let has_log = run.cluster.member(node)?.member().state().log()?.has_base();
            let is_unaware = has_log && !run.cluster.view(node)?.removed;
            (is_unaware && !run.cluster.exempts(Exemption::NoKnownPeer, !can_ask))
                .then(|| format!("node {node} does not know that it was removed"))
        })?;
        self.dispose_of_removed(node);
        Ok(())
    }

    /// The operator is done with a removed node. With scaling it keeps asking to join, and
    /// otherwise its machine becomes a spare one.
    pub(super) fn dispose_of_removed(&mut self, node: NodeId) {
        self.cluster.crash(node, Crash::Kill);
        self.operator.removed.retain(|id| *id != node);
        if self.plan.scales {
            self.wipe(node);
            self.cluster.settings_mut(node).learners.clear();
            let commit = self.cluster.agreement.commit();
            self.operator.banned.push((node, commit));
            self.start(node);
        } else if self.plan.heals() {
            // Its node id may be used again.
            self.wipe(node);
            self.disks.remove(&node);
            self.operator.spares.push(node);
        }
    }

    /// Waits for the delayed packets and leadership transfers of the fault phase to finish.
    pub(super) fn settle(&mut self) -> Result<(), Failure> {
        self.set_load(QUIET_LOAD);
        self.pass(4 * self.plan.timeout())?;
        self.supervise()?;
        self.elect()
    }

    /// A request to compact the log gets a reply. It succeeds unless the disk is small, and then no
    /// applied entry is left.
    pub(super) fn expect_compaction(&mut self, node: NodeId) -> Result<(), Failure> {
        let applied = self.applied(node);
        let mut reply = None;
        let token = self.cluster.admin(node, Admin::Compact);
        self.wait(Promise::FreesSpace, RESPONSE_TIMEOUTS, &mut |run| {
            reply = run.cluster.reply(token);
            reply
                .is_none()
                .then(|| format!("node {node} has not compacted its log"))
        })?;
        let member = self.cluster.member(node);
        let base = member.and_then(|running| Some(running.member().state().log()?.base().index));
        match reply {
            Some(Reply::Compacted(Ok(through))) if applied <= through && Some(through) <= base => {
                Ok(())
            }
            Some(Reply::Compacted(Err(CompactError::SnapshotFailed | CompactError::NoState)))
                if self.cluster.exempts(
                    Exemption::NoSpaceForSnapshot,
                    self.plan.disks != Disks::Ample,
                ) =>
            {
                Ok(())
            }
            reply => {
                let text = format!(
                    "node {node} has applied entry {applied}, and compacts to {base:?} with {reply:?}"
                );
                Err(self.cluster.broken(Promise::FreesSpace, text))
            }
        }
    }

    /// After all values are deleted, two segments and a snapshot remain.
    fn expect_free_space(&mut self) -> Result<(), Failure> {
        let largest_state = |run: &Self| {
            let members = run
                .healthy()
                .into_iter()
                .filter_map(|id| run.cluster.member(id));
            members
                .map(|running| running.machine().replica().state().ledger().bytes())
                .max()
        };
        let before = largest_state(self);
        self.delete_all()?;
        self.catch_up(QUIET_LOAD)?;
        self.set_load(Load::None);
        let began = self.cluster.now();
        self.pass(FREE_SPACE_WAIT)?;
        if !self.minority.faulty.is_empty() {
            self.pass(self.plan.timeout() * STALLED_FOLLOWER_TIMEOUTS)?;
        }
        self.was_checked(Promise::FreesSpace, began);
        if before == Some(0) || largest_state(self) != Some(0) {
            return Ok(());
        }
        // The files in `reserve/` take an eighth of a segment, and space for a vote.
        let reserve = self.plan.limits().segment() / 8 + 512;
        let bound =
            2 * self.plan.limits().segment() + reserve + self.empty_snapshot() + 4 * ENTRY_OVERHEAD;
        // Without a hint, a member keeps the usual entries until its next checkpoint. A file ends
        // with a whole write, which may hold a request of large writes, or all entries that have
        // arrived during a slow sync.
        let large_request = MAX_PENDING_COMMANDS as u64 * self.plan.large_write();
        let last_write = large_request.max(self.plan.limits().uncommitted as u64);
        let unnoticed = self.plan.limits().log + last_write;
        for node in self.healthy() {
            let used = self.cluster.disk(node).used();
            // It also keeps the export that it has offered to a member whose disk is full, and the
            // entries after that export.
            let snapshots = self.cluster.disk(node).files("snapshots/").into_iter();
            let mut faulty = self.minority.faulty.iter();
            let is_offered = faulty.any(|id| self.cluster.disk(*id).is_filled());
            let export = snapshots.map(|file| file.1).max().filter(|_| is_offered);
            let unnoticed =
                unnoticed + export.map_or(0, |bytes| bytes + self.plan.retained_log(bytes));
            let is_unnoticed =
                self.plan.hides_size && self.plan.has_database(node) && used <= bound + unnoticed;
            if used > bound && !self.cluster.exempts(Exemption::NoSizeHint, is_unnoticed) {
                let text = format!(
                    "node {node} holds {used} bytes for an empty state, and the bound is {bound}"
                );
                return Err(self.cluster.broken(Promise::FreesSpace, text));
            }
        }
        Ok(())
    }
}
