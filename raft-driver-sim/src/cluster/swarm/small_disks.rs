//! Disks that the state outgrows: what the operator does when they block the cluster, and a write
//! that fits on none of them.

use std::time::Duration;

use raft_core::NodeId;
use raft_replica::files::Dir;
use raft_replica::member::Admin;

use super::liveness::RESPONSE_TIMEOUTS;
use super::plan::Disks;
use super::run::{Phase, Run};
use super::step::Load;
use crate::cluster::exemptions::Exemption;
use crate::cluster::{Failure, Promise, Write};

/// The time in which a write that fits nowhere must end, in election timeouts. It is retried on
/// each voter, with growing pauses.
const OVERSIZED_TIMEOUTS: u32 = 500;
/// The time in which a member notices that its free space has changed.
pub(super) const MEASURE_TIME: Duration = Duration::from_secs(2);

impl Run<'_> {
    /// A replacement disk that cannot hold the state never becomes a voter, so the operator deletes
    /// data. That needs a majority, which may wait for an export. If full disks and lost ones
    /// together leave none, no protocol can commit, and only larger disks help.
    pub(super) fn make_space(&mut self, has_tried_deleting: bool) -> Result<(), Failure> {
        let is_stuck = has_tried_deleting && !self.has_majority_with_space();
        for node in self.operator.members() {
            let is_full = is_stuck && self.is_full(node);
            if self.cluster.exempts(Exemption::EnlargesFullDisk, is_full) {
                self.cluster.disk(node).set_capacity(u64::MAX);
            }
        }
        if has_tried_deleting {
            self.make_space_for_exports();
        }
        if let Some(leader) = self.cluster.leader() {
            self.cluster.exempts(Exemption::DeletesData, true);
            self.clients.abandon(&mut self.cluster, leader)?;
            self.clients
                .write(&mut self.cluster, leader, Write::clear());
        }
        Ok(())
    }

    /// Whether most voters of the latest membership have their data and free space.
    fn has_majority_with_space(&self) -> bool {
        let state = |id| Some(self.cluster.member(id)?.member().state());
        let states = self.operator.members().into_iter().filter_map(state);
        let can_store = |id: &NodeId| {
            state(*id).is_some()
                && self.log_status(*id).waits_for.is_none()
                && !self.is_full_for_now(*id)
        };
        states
            .max_by_key(|state| state.last_log())
            .is_some_and(|state| {
                state.membership().voters().filter(can_store).count()
                    >= state.membership().majority()
            })
    }

    /// A member keeps the files that lack its cluster id, because they may be the only copy. A
    /// small disk has no space for them.
    pub(super) fn delete_files_aside(&self, node: NodeId) {
        let disk = self.cluster.disk(node);
        let mut files = disk.files("aside/");
        files.retain(|(_, length)| *length > 0);
        let is_in_the_way = self.plan.capacity(node) < u64::MAX && !files.is_empty();
        if self.cluster.exempts(Exemption::DeletesAside, is_in_the_way) {
            for (name, _) in files {
                let folder = name.rsplit_once('/').map_or("", |(folder, _)| folder);
                let deleted = disk.remove(&name).and_then(|()| disk.sync(folder));
                deleted.expect("the faults have ended");
            }
        }
    }

    /// Gives the enlarged disks their former size, once the data is deleted and they have freed its
    /// space.
    pub(super) fn shrink_enlarged_disks(&self) {
        let members = self.operator.members();
        let is_empty = |id: &NodeId| self.applied(*id).0 > 0 && self.state_size(*id) == 0;
        if self.plan.disks == Disks::Ample
            || self.stalls.is_pending
            || !self.healthy().iter().all(is_empty)
        {
            return;
        }
        for node in members {
            let disk = self.cluster.disk(node);
            let capacity = self.plan.capacity(node);
            let is_freed = || {
                disk.used() <= capacity / 2
                    && disk.with_database(|stored| stored.is_durably_empty())
            };
            if disk.is_unlimited() && is_freed() {
                disk.set_capacity(capacity);
            }
        }
    }

    pub(super) fn expect_service_on_filled_disks(&mut self) -> Result<(), Failure> {
        self.complete_change(None)?;
        self.settle()?;
        self.set_load(Load::None);
        self.finish_commands()?;
        self.catch_up(Load::None)?;
        let healthy = self.healthy();
        let reserve = self.plan.least_reserve();
        let fill = |run: &mut Self, left| {
            healthy
                .iter()
                .for_each(|id| run.cluster.disk(*id).take_free_space(left));
            run.pass(MEASURE_TIME)
        };
        self.pass(MEASURE_TIME)?;
        let is_full = healthy.iter().any(|id| self.is_full_for_now(*id));
        if self.cluster.exempts(Exemption::FullDisk, is_full) {
            return Ok(());
        }
        for left in [reserve / 4, reserve / 8, 0, 0] {
            fill(self, left)?;
        }
        self.delete_all()?;
        fill(self, 0)?;
        if let Some(leader) = self.leader() {
            self.cluster.admin(leader, Admin::Transfer(None));
            self.pass(self.plan.timeout())?;
        }
        self.forget_commands()?;
        self.wait(Promise::Answers, RESPONSE_TIMEOUTS, &mut |run| {
            let mut servers = healthy.iter().map(|id| run.server_for(*id));
            let node = servers.find(|id| !run.clients.have_read.contains(id))?;
            run.clients.read(&mut run.cluster, node);
            Some(format!("node {node} serves no read on a filled disk"))
        })?;
        for node in healthy {
            self.cluster
                .disk(node)
                .set_capacity(self.plan.capacity(node));
        }
        self.phase = Phase::Recovering;
        Ok(())
    }

    pub(super) fn expect_end_of_oversized_write(&mut self, node: NodeId) -> Result<(), Failure> {
        self.complete_change(None)?;
        self.settle()?;
        self.set_load(Load::None);
        self.finish_commands()?;
        let members = self.operator.members();
        // On full disks, any write waits.
        let is_full = members.iter().any(|id| self.is_full_for_now(*id));
        if members
            .iter()
            .any(|id| self.cluster.disk(*id).is_unlimited())
            || !self.healthy().contains(&node)
            || self.cluster.exempts(Exemption::FullDisk, is_full)
        {
            return Ok(());
        }
        // A disk may just have shrunk. A leader that has not measured it yet would accept the
        // write.
        self.pass(MEASURE_TIME)?;
        let tenure = self.tenure();
        let size = self.plan.capacity(node);
        self.oversized_write = size;
        self.clients
            .write(&mut self.cluster, node, Write::pad(size as usize));
        self.wait(Promise::Answers, OVERSIZED_TIMEOUTS, &mut |run| {
            (!run.clients.is_idle(&run.cluster, node))
                .then(|| format!("node {node} has not ended a write of {size} bytes"))
        })?;
        self.expect_responses()?;
        self.oversized_write = 0;
        // Each voter tries once whether another has more space, and the preferred one takes the
        // leadership back.
        let transfers = self.operator.voters.len() * (1 + usize::from(self.plan.prefers_node_0));
        self.expect_no_election(&tenure, transfers, "too many after an oversized write")
    }
}
