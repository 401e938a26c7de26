//! The invariants of an orderly stop: it leaves no command in doubt before its time limit, it lets
//! a program save its progress, and it ends.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::Storage;
use raft_replica::member::{Admin, Work};

use super::liveness::RESPONSE_TIMEOUTS;
use super::run::{Phase, Run};
use super::small_disks::MEASURE_TIME;
use super::step::{Check, Load};
use crate::cluster::{Cluster, Crash, Failure, Promise, Write};

/// How many election timeouts a member waits for its commands.
const DRAIN_TIMEOUTS: u32 = 10;
/// How many election timeouts the whole stop may take, including slow jobs that have already begun.
const EXIT_TIMEOUTS: u32 = 6 * DRAIN_TIMEOUTS;

/// In this many election timeouts, handshakes tell all voters of the leader's program, even if some
/// are lost.
const ANNOUNCE_TIMEOUTS: u32 = 12;
/// How many election timeouts a program takes to stop at most.
const PROGRAM_TIMEOUTS: u32 = 6;

/// A request to stop one process.
#[derive(Clone, Copy)]
pub(super) struct Stop {
    starts: u32,
    /// The time on the node's clock until which it must wait for its commands.
    waits_until: Duration,
}

impl Stop {
    /// Shuts a member down, or aborts it if there is no `work`. `latest` holds the node's latest
    /// request.
    pub(super) fn request<S: Storage>(
        latest: &mut Option<Stop>,
        cluster: &mut Cluster<'_, S>,
        node: NodeId,
        work: Option<Work>,
    ) {
        cluster.admin(node, work.map_or(Admin::Abort, Admin::ShutDown));
        Stop::record(latest, cluster, node, work);
    }

    fn record<S: Storage>(
        latest: &mut Option<Stop>,
        cluster: &mut Cluster<'_, S>,
        node: NodeId,
        work: Option<Work>,
    ) {
        cluster.host_mut(node).told_to_stop = Some(cluster.now());
        let is_first = !latest.is_some_and(|stop| stop.is_under_way(cluster, node));
        if cluster.host(node).runs() && (is_first || work.is_none()) {
            let limit = cluster.host(node).settings.config.election_timeout() * DRAIN_TIMEOUTS;
            *latest = Some(Stop {
                starts: cluster.counts(node).starts,
                waits_until: work.map_or(Duration::ZERO, |_| cluster.local_time(node) + limit),
            });
        }
    }

    pub(super) fn is_under_way<S: Storage>(self, cluster: &Cluster<'_, S>, node: NodeId) -> bool {
        cluster.view(node).is_some() && cluster.counts(node).starts == self.starts
    }

    /// Whether it is too early for this process to give up on a command.
    pub(super) fn must_wait<S: Storage>(self, cluster: &Cluster<'_, S>, node: NodeId) -> bool {
        cluster.counts(node).starts == self.starts
            && cluster.error(node).is_none()
            && cluster.local_time(node) < self.waits_until
            && !may_stop_with_cluster(cluster, node)
    }
}

/// A member without a leader gives up sooner if its peers' handshakes say that they have exited.
fn may_stop_with_cluster<S: Storage>(cluster: &Cluster<'_, S>, node: NodeId) -> bool {
    let timeout = cluster.host(node).settings.config.election_timeout();
    let is_recent = |at| cluster.now().since(at) < timeout * (EXIT_TIMEOUTS + ANNOUNCE_TIMEOUTS);
    let stops = |peer| peer != node && cluster.host(peer).told_to_stop.is_some_and(is_recent);
    cluster.view(node).is_none_or(|view| view.leader.is_none()) && cluster.node_ids().any(stops)
}

impl Run<'_> {
    /// The [model of the supervisor](crate::cluster::programs) checks the invariants.
    pub(super) fn stop_all(&mut self, pause: Duration) -> Result<(), Failure> {
        self.check(Check::Responses)?;
        let mut members = self.operator.members();
        for node in &members {
            let stop_time = self.dice.up_to(self.plan.timeout() * PROGRAM_TIMEOUTS);
            self.cluster.run_program(*node, stop_time);
        }
        self.pass(self.plan.timeout() * ANNOUNCE_TIMEOUTS)?;
        self.phase = Phase::Faults;
        while !members.is_empty() {
            let node = members.remove(self.dice.below(members.len() as u64) as usize);
            self.sites.stopped.insert(node);
            self.cluster.terminate(node);
            Stop::record(
                self.clients.stop(&self.cluster, node),
                &mut self.cluster,
                node,
                Some(Work::Ended),
            );
            let pause = self.dice.up_to(pause);
            self.pass(pause)?;
        }
        self.check(Check::Responses)
    }

    pub(super) fn expect_last_save(&mut self, node: NodeId) -> Result<(), Failure> {
        let stop_time = self.plan.timeout() * PROGRAM_TIMEOUTS;
        self.restart_with_stop_timeout(node, Some(2 * stop_time));
        self.cluster.run_program(node, stop_time);
        self.settle()?;
        if let Some(leader) = self.leader() {
            self.cluster.admin(leader, Admin::Transfer(Some(node)));
        }
        self.settle()?;
        self.set_load(Load::None);
        self.finish_commands()?;
        self.expect_compaction(node)?;
        self.pass(MEASURE_TIME)?;
        let is_full = self.healthy().iter().any(|id| self.reports_full_disk(*id));
        if self.leader() == Some(node) && !is_full {
            self.fill_leader_and_save(node)?;
        }
        self.restart_with_stop_timeout(node, None);
        self.phase = Phase::Recovering;
        Ok(())
    }

    fn restart_with_stop_timeout(&mut self, node: NodeId, stop_timeout: Option<Duration>) {
        self.cluster.crash(node, Crash::Kill);
        self.cluster.settings_mut(node).stop_timeout = stop_timeout;
        self.revive(node);
    }

    fn fill_leader_and_save(&mut self, leader: NodeId) -> Result<(), Failure> {
        let disk = self.cluster.disk(leader);
        let timeout = self.plan.timeout();
        let snapshot: u64 = disk.files("snapshots/").iter().map(|file| file.1).sum();
        // That is too little for another snapshot and the reserve, but enough for a write.
        let reserve = self.cluster.host(leader).settings.limits.segment();
        disk.take_free_space(snapshot + reserve / 2);
        let stops = |run: &Self| {
            run.cluster
                .view(leader)
                .is_some_and(|view| view.handing_over)
        };
        let end = self.cluster.now() + MEASURE_TIME + timeout * PROGRAM_TIMEOUTS;
        // A leader without a successor does not stop its program.
        while !stops(self) && self.cluster.now() < end {
            self.pass(timeout / 4)?;
        }
        if stops(self) {
            let before = self.clients.count;
            self.clients.write(&mut self.cluster, leader, Write::pad(0));
            self.wait(Promise::Answers, RESPONSE_TIMEOUTS, &mut |run| {
                (run.clients.count == before)
                    .then(|| format!("node {leader} has not stored its program's last write"))
            })?;
        }
        let capacity = self.plan.capacity(leader);
        self.cluster.disk(leader).set_capacity(capacity);
        Ok(())
    }

    /// Waits for the members that are stopping, so that none exits during a later check.
    pub(super) fn await_stops(&mut self) -> Result<(), Failure> {
        for node in self.cluster.node_ids() {
            let Some(stop) = *self.clients.stop(&self.cluster, node) else {
                continue;
            };
            let end = self.cluster.now() + self.plan.timeout() * EXIT_TIMEOUTS;
            while stop.is_under_way(&self.cluster, node) {
                if self.cluster.now() > end {
                    let text = format!("node {node} was told to stop, and is still running");
                    return Err(self.cluster.broken(Promise::Runs, text));
                }
                self.cluster.heal(node);
                self.pass(self.plan.timeout() / 2)?;
            }
        }
        Ok(())
    }
}
