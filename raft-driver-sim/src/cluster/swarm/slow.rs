//! The checks with slow machines: a cluster keeps working if all disks are slow, and replaces a
//! leader that alone is slow.

use core::time::Duration;

use raft_core::{LogIndex, NodeId};
use raft_replica::member::Lane;

use super::plan::ENTRY_OVERHEAD;
use super::run::{Phase, Run};
use super::step::{Load, Slowness, Syncs};
use crate::cluster::exemptions::Exemption;
use crate::cluster::{Crash, Failure, Promise, Write};

/// The slowest sync with which a cluster must make progress, in percent of the election timeout. By
/// default, this is 2 s.
pub(super) const MAX_SYNC_PERCENT: u32 = 400;
/// On slow disks, a response may take this many election timeouts and this many syncs. The segments
/// of the swarm are so small that most writes create one, which takes several syncs.
const RESPONSE_TIMEOUTS: u32 = 20;
const RESPONSE_SYNCS: u32 = 80;
/// Under overload a command also waits for one request of each other member. That time covers this
/// many members.
const MEMBERS_PER_LIMIT: usize = 5;
/// A slow leader may delay commands for this many election timeouts. By default, this is 10 s.
const SLOW_LEADER_TIMEOUTS: u32 = 20;
/// A stuttering disk stalls for this share of each period. A longer stall would end the leadership
/// by itself.
const STUTTER_PERCENT: u32 = 80;
const STUTTER_PERIOD_TIMEOUTS: u32 = 2;
/// A leader waits longer before its next transfer, unless it has been healthy for this long.
const HEALTHY_TENURE: Duration = Duration::from_secs(12);
/// Longer than a preferred voter needs to get the leadership back.
const STABLE_TIMEOUTS: u32 = 30;
/// Longer than a member may lag before it counts as not caught up.
const LAG_TIME: Duration = Duration::from_secs(4);
/// How often in an election timeout a client looks for the result of its command.
const COARSE_POLLS: u32 = 16;
const FINE_POLLS: u32 = 128;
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
        let sync = self.longest_sync(syncs);
        let timeout = self.plan.timeout();
        let limit = timeout * RESPONSE_TIMEOUTS + sync * RESPONSE_SYNCS;
        self.set_load(Load::None);
        self.finish_commands()?;
        self.slow_down(&healthy, syncs);
        let unmeasured = self.tenure();
        let snapshots_before = self.snapshots_received();
        for _ in 0..2 {
            self.expect_responses_within(2 * limit)?;
        }
        let has_elected = self.elections_since(&unmeasured) > 0;
        self.cluster
            .exempts(Exemption::UnmeasuredDisks, has_elected);
        let tenure = self.tenure();
        self.set_load(load);
        self.pass(10 * sync)?;
        self.expect_fair_shares(limit)?;
        self.set_load(Load::None);
        self.expect_responses_within(limit)?;
        let elections = self.elections_since(&tenure);
        let installs = elections.min((self.snapshots_received() - snapshots_before) as usize);
        let is_erratic = matches!(syncs, Syncs::UpTo(_)) && elections > 0;
        if !self.cluster.exempts(Exemption::ErraticDisks, is_erratic) {
            self.cluster
                .exempts(Exemption::SnapshotOnSlowDisks, installs > 0);
            self.expect_no_election(&tenure, installs, "among equally slow nodes")?;
        }
        if let Some(leader) = self.leader() {
            self.cluster.crash(leader, Crash::Kill);
            self.revive(leader);
            self.expect_responses_within(2 * limit)?;
        }
        self.end_slowness(&healthy);
        if let Some(leader) = self.cluster.leader().filter(|id| !healthy.contains(id)) {
            self.cluster.exempts(Exemption::KillsFaultyLeader, true);
            self.cluster.crash(leader, Crash::Kill);
        }
        Ok(())
    }

    /// The load may exceed what these disks can store, but the leader takes commands from every
    /// member. One that the majority does not need may fall behind, and then gets its results late.
    fn expect_fair_shares(&mut self, limit: Duration) -> Result<(), Failure> {
        let oldest = |run: &mut Self, node| run.clients.oldest_unapplied(&run.cluster, node);
        let nodes = self.healthy().into_iter();
        let commands = Vec::from_iter(nodes.filter_map(|id| Some((id, oldest(self, id)?))));
        let turns = self.operator.members().len().div_ceil(MEMBERS_PER_LIMIT);
        self.pass_until(limit * turns as u32, |this| {
            let mut commands = commands.iter();
            let (node, id) = commands.find(|(node, id)| oldest(this, *node) == Some(*id))?;
            Some(format!(
                "command {id} of node {node} has not run under load"
            ))
        })
    }

    fn expect_responses_within(&mut self, limit: Duration) -> Result<(), Failure> {
        let mut nodes = self.healthy().into_iter();
        let is_pending = nodes.any(|id| !self.clients.is_idle(&self.cluster, id));
        self.cluster.exempts(Exemption::RetryBackoff, is_pending);
        self.forget_commands()?;
        self.pass_until(limit, Self::missing_response)
    }

    fn snapshots_received(&self) -> u64 {
        let healthy = self.healthy().into_iter();
        healthy.map(|id| self.cluster.counts(id).snapshots).sum()
    }

    /// Lets time pass until nothing is `missing`. The limit begins anew while the slowest member
    /// works off the earlier entries. It doubles if a member needs a snapshot, which takes dozens
    /// of syncs.
    fn pass_until(
        &mut self,
        limit: Duration,
        mut missing: impl FnMut(&mut Self) -> Option<String>,
    ) -> Result<(), Failure> {
        let began = self.cluster.now();
        let snapshots = self.snapshots_received();
        let backlog = self.cluster.agreement.commit();
        let mut since = began;
        let lowest = |run: &Self| {
            let applied = run.healthy().into_iter().map(|id| run.applied(id));
            applied.fold(backlog, LogIndex::min)
        };
        let mut reached = lowest(self);
        while let Some(text) = missing(self) {
            let has_advanced = lowest(self) > reached;
            if self.cluster.exempts(Exemption::Transfer, has_advanced) {
                reached = lowest(self);
                since = self.cluster.now();
            }
            let waited = self.cluster.now().since(since);
            let is_delayed = self.snapshots_received() > snapshots && waited <= 2 * limit;
            if waited > limit
                && !self
                    .cluster
                    .exempts(Exemption::SnapshotOnSlowDisks, is_delayed)
            {
                let text = format!("with slow disks, {text} in {limit:?}");
                self.enlarge_disks_or_fail(self.cluster.broken(Promise::Answers, text))?;
                since = self.cluster.now();
            }
            self.pass(self.plan.timeout())?;
            self.healthy()
                .into_iter()
                .for_each(|node| self.revive(node));
        }
        self.was_checked(Promise::Answers, began);
        self.stalls.end();
        Ok(())
    }

    pub(super) fn keeps_slow_leader(&self, node: NodeId) -> bool {
        let member = self.cluster.member(node);
        member.is_some_and(|running| running.member().settings().keep_slow_leader)
    }

    /// Gives the leader a past in which each follower has lagged for a moment. That must not count
    /// against them for ever.
    fn let_followers_lag(&mut self) -> Result<(), Failure> {
        let mut followers = self.healthy();
        followers.retain(|id| Some(*id) != self.leader());
        for is_stalled in [true, false] {
            for &node in &followers {
                self.cluster.set_stalled(node, Lane::Apply, is_stalled);
            }
            self.pass(LAG_TIME + 8 * self.plan.timeout())?;
        }
        Ok(())
    }

    pub(super) fn expect_normal_latency(&mut self, slowness: Slowness) -> Result<(), Failure> {
        self.settle()?;
        self.set_load(Load::Light(1));
        if self.dice.one_in(2) {
            self.let_followers_lag()?;
        }
        self.pass(HEALTHY_TENURE + 4 * self.plan.timeout())?;
        self.settle()?;
        let (Some(leader), mut followers) = (self.leader(), self.healthy()) else {
            return Ok(());
        };
        followers.retain(|id| *id != leader);
        let voters = &self.operator.voters;
        if 2 * followers.iter().filter(|id| voters.contains(id)).count() <= voters.len()
            || self.keeps_slow_leader(leader)
        {
            return Ok(());
        }
        let client = self.dice.pick(&followers);
        let timeout = self.plan.timeout();
        self.set_load(Load::None);
        self.finish_commands()?;
        let began = self.cluster.now();
        let mut unsent = match slowness {
            Slowness::Disk(percent) => {
                self.slow_down(&[leader], Syncs::About(percent));
                0
            }
            Slowness::Stutter => return self.expect_stutterer_to_give_way(leader, client),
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
        self.was_checked(Promise::Latency, began);

        self.expect_no_return(leader, |run| {
            run.set_load(Load::Light(1));
            run.pass(timeout * STABLE_TIMEOUTS)
        })?;
        self.end_slowness(&[leader]);
        Ok(())
    }

    /// A former leader that is still slow does not lead again during `wait`.
    fn expect_no_return(
        &mut self,
        slow: NodeId,
        wait: impl FnOnce(&mut Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let leaderships = |run: &Self| {
            let leaders = run.cluster.leaders().values();
            leaders.filter(|id| **id == slow).count()
        };
        let before = leaderships(self);
        wait(self)?;
        if leaderships(self) > before {
            let text = format!("the leadership has returned to the slow node {slow}");
            return Err(self.cluster.broken(Promise::KeepsLeader, text));
        }
        Ok(())
    }

    fn expect_stutterer_to_give_way(
        &mut self,
        leader: NodeId,
        client: NodeId,
    ) -> Result<(), Failure> {
        let began = self.cluster.now();
        let timeout = self.plan.timeout();
        while self.leader() == Some(leader) {
            if self.cluster.now().since(began) > timeout * SLOW_LEADER_TIMEOUTS {
                let text = format!("node {leader} still leads, although its disk stutters");
                return Err(self.cluster.broken(Promise::Latency, text));
            }
            self.stutter(leader, client, timeout / COARSE_POLLS)?;
        }
        self.was_checked(Promise::Latency, began);
        let has_successor = self.leader().is_some();
        if self.plan.prefers_node_0 && leader == NodeId(0) && has_successor {
            self.expect_no_return(leader, |run| {
                // The fast acknowledgements must outnumber the samples that a leader keeps.
                let periods = STABLE_TIMEOUTS / STUTTER_PERIOD_TIMEOUTS;
                (0..periods).try_for_each(|_| run.stutter(leader, client, timeout / FINE_POLLS))
            })?;
        }
        self.end_slowness(&[leader]);
        Ok(())
    }

    /// One period of a stuttering disk. The client writes without a pause, so that the disk
    /// completes several fast syncs for each one that stalls.
    fn stutter(&mut self, node: NodeId, client: NodeId, poll: Duration) -> Result<(), Failure> {
        let period = self.plan.timeout() * STUTTER_PERIOD_TIMEOUTS;
        let end = self.cluster.now() + period;
        self.cluster.set_stalled(node, Lane::Log, true);
        self.clients.write(&mut self.cluster, client, Write::pad(0));
        self.pass(period * STUTTER_PERCENT / 100)?;
        self.cluster.set_stalled(node, Lane::Log, false);
        while self.cluster.now() < end {
            self.time_command_by(client, Write::pad(0), poll)?;
        }
        Ok(())
    }

    /// A normal command needs four trips over the network and a few jobs, and two links carry it.
    /// That is less than the shortest sync of a slow leader.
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
        self.time_command_by(node, write, self.plan.timeout() / COARSE_POLLS)
    }

    /// The same, looking for the result at this interval.
    fn time_command_by(
        &mut self,
        node: NodeId,
        write: Write,
        poll: Duration,
    ) -> Result<Duration, Failure> {
        let began = self.cluster.now();
        let timeout = self.plan.timeout();
        self.clients.write(&mut self.cluster, node, write);
        loop {
            self.pass(poll)?;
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
