//! The checks of the exports of databases. Each sets up a sequence that independent faults almost
//! never produce.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{Lane, LogStatus};

use super::plan::{Disks, State};
use super::run::{Phase, Run};
use super::step::{Check, Load};
use crate::cluster::database::{ExportError, Stored};
use crate::cluster::{Crash, Failure, Promise, Write};

/// In election timeouts: a leader notices a hang after 15 s, which are up to 30 of them, and its
/// successor must then export.
const SUCCESSOR_TIMEOUTS: u32 = 60;
/// For the search for an export, and the import.
const RESTORE_TIMEOUTS: u32 = 20;
/// Longer than a leader waits before it first replaces a silent disk.
const EVICTION_TIMEOUTS: u32 = 25;
/// Members measure their disks once a second.
const MEASURE_TIME: Duration = Duration::from_secs(3);
/// A member that warns because of a quota tries at least this often whether it was raised.
const PROBE_TIME: Duration = Duration::from_secs(35);

impl Run<'_> {
    pub(super) fn may_check_exports(&self, node: NodeId, check: Check) -> bool {
        let plan = &self.plan;
        let voters = &self.operator.voters;
        let faulty = [&self.minority.faulty[..], &[node]].concat();
        // The leader would remove a silent extra node.
        let is_possible = self.healthy().contains(&node)
            && voters.contains(&node)
            && voters.iter().all(|id| !self.is_extra(*id))
            && self.operator.change.is_none()
            && self.operator.can_spare(&faulty)
            && plan.disks == Disks::Ample;
        is_possible
            && match check {
                // Only a database can reject an export.
                Check::BlockedExport(_, Some(ExportError::UnnoticedDamage)) => {
                    plan.state == State::Database
                }
                // A leader without a database returns the leadership even while it sends a
                // snapshot.
                Check::BlockedExport(..) => plan.state == State::Database || !plan.prefers_node_0,
                Check::LastDatabase(_) => voters.len() == 3 && self.victims.is_empty(),
                _ => plan.heals() && plan.state == State::Database,
            }
    }

    pub(super) fn log_status(&self, node: NodeId) -> LogStatus {
        let member = self.cluster.member(node);
        member
            .and_then(|running| running.member().stats().log)
            .unwrap_or_default()
    }

    /// Waits for a quiet cluster, and returns its leader if that has a database and is not this
    /// node.
    fn leader_with_database(&mut self, follower: NodeId) -> Result<Option<NodeId>, Failure> {
        self.complete_change(None)?;
        self.settle()?;
        let leader = self.leader();
        Ok(leader.filter(|id| *id != follower && self.plan.has_database(*id)))
    }

    /// Lets the healthy members commit a command without this follower, and compact their logs.
    fn leave_behind(&mut self, follower: NodeId) -> Result<(), Failure> {
        self.cluster.crash(follower, Crash::PowerCut);
        self.minority.faulty.push(follower);
        self.call(&Write::pad(0), "a command")?;
        let mut members = self.healthy().into_iter();
        members.try_for_each(|node| self.expect_compaction(node))
    }

    pub(super) fn expect_snapshot_from_successor(
        &mut self,
        follower: NodeId,
        error: Option<ExportError>,
    ) -> Result<(), Failure> {
        // A process that has transferred leadership for this reason waits longer the next time.
        for node in self.healthy() {
            self.cluster.crash(node, Crash::Kill);
            self.revive(node);
        }
        self.phase = Phase::Recovering;
        self.elect()?;
        let Some(leader) = self.leader_with_database(follower)? else {
            return Ok(());
        };
        let is_damaged = matches!(
            error,
            Some(ExportError::Damage | ExportError::UnnoticedDamage)
        );
        if !is_damaged && self.keeps_slow_leader(leader) {
            return Ok(());
        }
        self.leave_behind(follower)?;
        match error {
            Some(error) => self.cluster.disk(leader).fail_exports(error),
            None => self.cluster.set_stalled(leader, Lane::Image, true),
        }
        let goal = self.applied(leader);
        self.minority.faulty.retain(|id| *id != follower);
        self.revive(follower);
        // The bound on the leader's disk holds meanwhile.
        self.set_load(Load::Busy);
        self.wait(Promise::CatchesUp, SUCCESSOR_TIMEOUTS, &mut |run| {
            (run.applied(follower) < goal)
                .then(|| format!("node {follower} gets no snapshot while {leader} cannot export"))
        })?;
        self.cluster.disk(leader).end_faults();
        self.cluster.set_stalled(leader, Lane::Image, false);
        self.minority.received = None;
        Ok(())
    }

    pub(super) fn expect_leader_with_last_database(
        &mut self,
        intact: NodeId,
    ) -> Result<(), Failure> {
        let Some(longest) = self.leader_with_database(intact)? else {
            return Ok(());
        };
        self.call(&Write::pad(0), "a command")?;
        self.pass(self.plan.timeout() / 8)?;
        self.cluster.crash(intact, Crash::PowerCut);
        self.minority.faulty.push(intact);
        self.expect_compaction(longest)?;
        self.call(&Write::pad(0), "a command")?;
        let checkpoint = self.log_status(longest).snapshot;
        self.phase = Phase::Faults;
        self.minority.faulty = self.operator.established();
        for node in self.minority.faulty.clone() {
            self.cluster.crash(node, Crash::Kill);
        }
        self.minority
            .faulty
            .retain(|id| ![longest, intact].contains(id));
        self.add_victim(longest);
        self.databases.lose(longest);
        self.put_database(longest, Stored::deleted());
        self.revive(longest);
        self.revive(intact);
        // Otherwise the two do not have all data.
        if self.last(intact) >= checkpoint {
            self.wait(Promise::CatchesUp, RESTORE_TIMEOUTS, &mut |run| {
                (run.leader().is_none() || run.applied(longest) <= checkpoint)
                    .then(|| format!("node {longest} gets no database from node {intact}"))
            })?;
        }
        self.minority = Default::default();
        Ok(())
    }

    pub(super) fn expect_no_eviction(&mut self, node: NodeId) -> Result<(), Failure> {
        let Some(leader) = self.leader_with_database(node)? else {
            return Ok(());
        };
        let size = self.state_size(leader);
        let reserve = self.plan.least_reserve();
        let volume = self.cluster.wipe(node);
        self.cluster.disk(node).set_capacity(size * 3 / 2 + reserve);
        self.start(node);
        self.avoided.push(node);
        self.pass(self.plan.timeout() * EVICTION_TIMEOUTS)?;
        self.avoided.clear();
        let member = self.cluster.member(node);
        if member.is_some_and(|running| running.member().identity().is_some()) {
            let text =
                format!("node {node} is admitted with a disk that cannot import {size} bytes");
            return Err(self.cluster.broken(Promise::Heals, text));
        }
        self.cluster.swap_disk(node, volume);
        self.revive(node);
        // The leader must hear this disk before a deletion lets the last request of the small one
        // succeed.
        self.pass(4 * self.plan.timeout())?;
        self.minority.received = None;
        self.phase = Phase::Recovering;
        Ok(())
    }

    pub(super) fn state_size(&self, node: NodeId) -> u64 {
        let member = self.cluster.member(node);
        member.map_or(0, |running| {
            running.machine().replica().state().ledger().bytes() as u64
        })
    }

    pub(super) fn expect_export_warnings(&mut self) -> Result<(), Failure> {
        self.settle()?;
        self.pass(MEASURE_TIME)?;
        let is_outdated = |id: &NodeId| {
            self.cluster.disk(*id).is_unlimited() && self.log_status(*id).cannot_export.is_some()
        };
        if self.healthy().iter().any(is_outdated) {
            self.pass(PROBE_TIME)?;
        }
        self.wait(Promise::ReportsHealth, RESTORE_TIMEOUTS, &mut |run| {
            run.healthy()
                .into_iter()
                .find_map(|id| run.wrong_warning(id))
        })
    }

    fn wrong_warning(&self, node: NodeId) -> Option<String> {
        let plan = &self.plan;
        let disk = self.cluster.disk(node);
        let status = self.log_status(node);
        let snapshots: u64 = disk.files("snapshots/").iter().map(|file| file.1).sum();
        let needed = self.state_size(node) + plan.least_reserve();
        let is_short = disk.available().saturating_add(snapshots) < needed;
        // A member cannot see a quota in advance, and a full disk has its own warning.
        let can_know =
            plan.has_database(node) && !plan.hides_size && !plan.has_quota && status.has_room;
        match status.cannot_export {
            Some(text) if disk.is_unlimited() && !plan.has_quota => Some(format!(
                "node {node} has an unlimited disk, but says that {text}"
            )),
            None if is_short && can_know => Some(format!(
                "node {node} does not warn that an export needs {needed} bytes"
            )),
            _ => None,
        }
    }
}
