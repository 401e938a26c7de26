//! The checks with slow machines: a cluster keeps working if all disks are slow, and replaces a leader that alone is slow.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::Lane;

use super::plan::ENTRY_OVERHEAD;
use super::run::{Phase, Run};
use super::step::{Load, Slowness, Syncs};
use crate::cluster::{Crash, Failure, Promise, Write};

/// The slowest sync with which a cluster must make progress, in percent of the election timeout. By default, this is 2 s.
pub(super) const MAX_SYNC_PERCENT: u32 = 400;
/// On slow disks, a response may take this many election timeouts and this many syncs. The segments of the swarm are so small that
/// most writes create one, which takes several syncs.
const RESPONSE_TIMEOUTS: u32 = 20;
const RESPONSE_SYNCS: u32 = 80;
/// A slow leader may delay commands for this many election timeouts. By default, this is 10 s.
const SLOW_LEADER_TIMEOUTS: u32 = 20;
/// A leader waits longer before its next transfer, unless it has been healthy for this long.
const HEALTHY_TENURE: Duration = Duration::from_secs(12);
/// Longer than a preferred voter needs to get the leadership back.
const STABLE_TIMEOUTS: u32 = 30;
/// The number of commands whose median is the latency.
const LATENCY_SAMPLES: usize = 5;

impl Run<'_> {
    pub(super) fn slow_down(&mut self, nodes: &[NodeId], syncs: Syncs) {
        let most = self.longest_sync(syncs);
        let least = match syncs {
            Syncs::About(_) => most * 9 / 10,
            Syncs::UpTo(_) => most.min(Duration::from_millis(1)),
        };
        for &node in nodes {
            self.cluster.set_sync_time(node, least..=most);
        }
    }

    fn longest_sync(&self, syncs: Syncs) -> Duration {
        let (Syncs::About(percent) | Syncs::UpTo(percent)) = syncs;
        self.plan.timeout() * percent / 100
    }

    pub(super) fn expect_progress_on_slow_disks(
        &mut self,
        syncs: Syncs,
        load: Load,
    ) -> Result<(), Failure> {
        self.settle()?;
        let healthy = self.healthy();
        let (sync, timeout) = (self.longest_sync(syncs), self.plan.timeout());
        let limit = timeout * RESPONSE_TIMEOUTS + sync * RESPONSE_SYNCS;
        let snapshots_before = self.snapshots_received();
        self.slow_down(&healthy, syncs);
        // Until a member has measured a slow sync, a job with many of them looks like a hang, and may cost an election.
        self.set_load(Load::None);
        for _ in 0..2 {
            self.expect_responses_within(2 * limit)?;
        }
        let leaders = self.cluster.leaders().len();
        self.set_load(load);
        self.pass(10 * sync)?;
        // A busy load may exceed what these disks can store, so some clients may starve.
        let applied = self.clients.count;
        self.pass_until(limit, |it| {
            (load == Load::Busy && it.clients.count == applied)
                .then(|| "no command was applied".to_owned())
        })?;
        self.set_load(Load::None);
        self.expect_responses_within(limit)?;
        // With erratic disks, the followers can happen to be much faster than the leader. And a follower that the leader
        // needs for its majority is silent while it installs a snapshot.
        let is_steady =
            matches!(syncs, Syncs::About(_)) && self.snapshots_received() == snapshots_before;
        let elections = self.cluster.leaders().len() - leaders;
        if elections > 0 && is_steady && !self.plan.prefers_node_0 {
            let text = format!("{elections} elections among equally slow nodes");
            return Err(self.cluster.broken(Promise::KeepsLeader, text));
        }
        if let Some(leader) = self.leader() {
            self.cluster.crash(leader, Crash::Kill);
            self.revive(leader);
            self.expect_responses_within(2 * limit)?;
        }
        self.end_slowness(&healthy);
        // A faulty node that had returned may have won that election, but the later checks assume a healthy leader.
        if let Some(leader) = self.cluster.leader().filter(|id| !healthy.contains(id)) {
            self.cluster.crash(leader, Crash::Kill);
        }
        Ok(())
    }

    fn expect_responses_within(&mut self, limit: Duration) -> Result<(), Failure> {
        self.forget_commands()?;
        self.pass_until(limit, Self::missing_response)
    }

    fn snapshots_received(&self) -> u64 {
        let healthy = self.healthy().into_iter();
        healthy.map(|id| self.cluster.counts(id).snapshots).sum()
    }

    /// Lets time pass until nothing is `missing`. The limit doubles if a member needs a snapshot, which takes dozens of syncs.
    fn pass_until(
        &mut self,
        limit: Duration,
        mut missing: impl FnMut(&mut Self) -> Option<String>,
    ) -> Result<(), Failure> {
        let (began, snapshots) = (self.cluster.now(), self.snapshots_received());
        while let Some(text) = missing(self) {
            let limit = limit * (1 + u32::from(self.snapshots_received() > snapshots));
            if self.cluster.now().since(began) > limit {
                let text = format!("with slow disks, {text} in {limit:?}");
                return Err(self.cluster.broken(Promise::Answers, text));
            }
            self.pass(self.plan.timeout())?;
            self.healthy()
                .into_iter()
                .for_each(|node| self.revive(node));
        }
        Ok(())
    }

    pub(super) fn expect_normal_latency(&mut self, slowness: Slowness) -> Result<(), Failure> {
        self.settle()?;
        self.set_load(Load::Light(1));
        self.pass(HEALTHY_TENURE + 4 * self.plan.timeout())?;
        self.settle()?;
        let (Some(leader), mut followers) = (self.leader(), self.healthy()) else {
            return Ok(());
        };
        followers.retain(|id| *id != leader);
        let voters = &self.operator.voters;
        if 2 * followers.iter().filter(|id| voters.contains(id)).count() <= voters.len() {
            return Ok(());
        }
        let (client, timeout) = (self.dice.pick(&followers), self.plan.timeout());
        self.set_load(Load::None);
        self.forget_commands()?;
        let mut unsent = match slowness {
            Slowness::Disk(percent) => {
                self.slow_down(&[leader], Syncs::About(percent));
                0
            }
            Slowness::Link(percent) => {
                self.lengthen_round_trips(&[leader], percent);
                0
            }
            Slowness::StuckStateMachine => {
                self.cluster.set_stalled(leader, Lane::Apply, true);
                2 * self.plan.limits().uncommitted as u64
            }
        };
        let deadline = self.cluster.now() + timeout * SLOW_LEADER_TIMEOUTS;
        while unsent > 0 || self.cluster.now() < deadline {
            let size = unsent.min(self.plan.value());
            self.time_command(client, Write::pad(size as usize))?;
            unsent -= size;
        }
        self.expect_fast_commands(client)?;

        let leaderships = |it: &Self| {
            it.cluster
                .leaders()
                .values()
                .filter(|id| **id == leader)
                .count()
        };
        let before = leaderships(self);
        self.set_load(Load::Light(1));
        self.pass(timeout * STABLE_TIMEOUTS)?;
        if leaderships(self) > before {
            let text = format!("the leadership has returned to the slow node {leader}");
            return Err(self.cluster.broken(Promise::KeepsLeader, text));
        }
        self.end_slowness(&[leader]);
        Ok(())
    }

    /// A normal command needs four trips over the network and a few jobs, and two links carry it. That is less than the shortest
    /// sync of a slow leader.
    fn expect_fast_commands(&mut self, client: NodeId) -> Result<(), Failure> {
        let transmission =
            Duration::from_secs_f64(4.0 * ENTRY_OVERHEAD as f64 / self.plan.bandwidth() as f64);
        let normal = self.plan.timeout() / 4 + transmission;
        let times = (0..LATENCY_SAMPLES).map(|_| self.time_command(client, Write::pad(0)));
        let mut times = times.collect::<Result<Vec<_>, _>>()?;
        times.sort();
        match times[LATENCY_SAMPLES / 2] {
            median if median > normal => {
                let text = format!(
                    "commands on node {client} take {median:?}, and the bound is {normal:?}"
                );
                Err(self.cluster.broken(Promise::Latency, text))
            }
            _ => Ok(()),
        }
    }

    /// Runs one command, and returns how long it took.
    fn time_command(&mut self, node: NodeId, write: Write) -> Result<Duration, Failure> {
        let (began, timeout) = (self.cluster.now(), self.plan.timeout());
        self.clients.write(&mut self.cluster, node, write);
        loop {
            self.pass(timeout / 16)?;
            let took = self.cluster.now().since(began);
            if self.clients.is_idle(&self.cluster, node) {
                return Ok(took);
            }
            if took > timeout * SLOW_LEADER_TIMEOUTS {
                let text =
                    format!("a slow leader has delayed a command on node {node} for {took:?}");
                return Err(self.cluster.broken(Promise::Latency, text));
            }
        }
    }

    /// Restores the speed of these nodes. The next check first waits until they have caught up.
    fn end_slowness(&mut self, nodes: &[NodeId]) {
        let now = self.cluster.now();
        for &node in nodes {
            self.cluster.host_mut(node).end_slow_syncs(now);
            self.cluster.set_stalled(node, Lane::Apply, false);
            self.cluster.set_link_delay(node, Duration::ZERO);
        }
        self.minority.received = None;
        self.phase = Phase::Recovering;
    }
}
