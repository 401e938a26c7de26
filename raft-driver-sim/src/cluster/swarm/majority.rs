//! The lasting faults of a minority in the recovery phase, and the time that the majority gets to
//! make progress.

use core::time::Duration;

use raft_core::{LogIndex, NodeId};

use super::operator::Change;
use super::plan::Disks;
use super::run::{Phase, Run};
use super::step::{Lasting, Load};
use crate::cluster::exemptions::Exemption;
use crate::cluster::{Crash, Failure, Promise};

/// How many election timeouts of a wait may pass without a leader.
const LEADERLESS_TIMEOUTS: u32 = 30;
/// For how many election timeouts a member remembers slow syncs. Until then, a leader may take a
/// hang for a long job.
const SLOW_DISK_TIMEOUTS: u32 = 60;
/// The limit of each wait, including the time in which data flows.
const MAX_WAIT_TIMEOUTS: u32 = 600;
/// A member measures its disk and repeats a failed write once a second.
const HOUSEKEEPING: Duration = Duration::from_secs(3);
/// How many snapshots a member may receive from one leader: an old one that was in transit, a
/// corrupt one, and an intact one.
pub(super) const MAX_SNAPSHOTS_PER_LEADER: u64 = 3;

#[derive(Default)]
pub(super) struct Minority {
    pub(super) faulty: Vec<NodeId>,
    /// The faulty nodes that will return over a slow link.
    pub(super) slow: Vec<NodeId>,
    /// The number of leaders so far, and how many snapshots each node had received when the last
    /// one was elected.
    pub(super) received: Option<(usize, Vec<u64>)>,
}

impl Run<'_> {
    /// The voters and read replicas without a fault, except one that is being removed.
    pub(super) fn healthy(&self) -> Vec<NodeId> {
        let operator = &self.operator;
        let is_healthy = |id: &NodeId| {
            !self.minority.faulty.contains(id) && operator.change != Some(Change::Remove(*id))
        };
        operator
            .established()
            .into_iter()
            .filter(is_healthy)
            .collect()
    }

    pub(super) fn applied(&self, node: NodeId) -> LogIndex {
        self.cluster
            .member(node)
            .map_or(LogIndex(0), |running| running.machine().applied())
    }

    pub(super) fn last(&self, node: NodeId) -> LogIndex {
        self.cluster.member(node).map_or(LogIndex(0), |running| {
            running.member().state().last_log().index
        })
    }

    /// A leader without a fault whom all healthy members follow.
    pub(super) fn leader(&self) -> Option<NodeId> {
        let cluster = &self.cluster;
        let leader = cluster
            .leader()
            .filter(|id| !self.minority.faulty.contains(id))?;
        let follows = |id: &NodeId| {
            cluster
                .view(*id)
                .is_some_and(|view| view.leader == Some(leader))
        };
        self.healthy().iter().all(follows).then_some(leader)
    }

    pub(super) fn repair_all(&mut self) {
        self.minority = Minority::default();
        self.cluster
            .set_conditions(self.plan.network(), self.plan.network());
        self.cluster.partition(&[]);
        for node in self.operator.members() {
            self.repair(node);
        }
        self.power_on_strays();
        for &node in &self.operator.removed {
            self.cluster.heal(node);
            self.cluster.set_bandwidth(node, self.plan.bandwidth());
            if self.dice.one_in(2) {
                self.cluster.crash(node, Crash::Kill);
            }
        }
        self.update_addresses();
        self.set_load(Load::Light(1));
    }

    pub(super) fn inject_lasting(&mut self, node: NodeId, fault: Lasting) -> Result<(), Failure> {
        if self.phase == Phase::Faults {
            self.end_faults()?;
        }
        self.phase = Phase::Recovering;
        self.minority.faulty.push(node);
        let cluster = &mut self.cluster;
        match fault {
            Lasting::Down(crash) => cluster.crash(node, crash),
            Lasting::SlowLink(crash) => {
                cluster.crash(node, crash);
                self.minority.slow.push(node);
            }
            Lasting::Suspended => cluster.set_paused(node, true),
            Lasting::HangingDisk => cluster.stall_disk(node),
            Lasting::FilledDisk(bytes) => cluster.disk(node).fill(bytes),
            Lasting::Isolated | Lasting::Deaf | Lasting::Mute => {
                for peer in cluster.node_ids() {
                    if fault != Lasting::Deaf {
                        cluster.set_cut(node, peer, true);
                    }
                    if fault != Lasting::Mute {
                        cluster.set_cut(peer, node, true);
                    }
                }
            }
        }
        Ok(())
    }

    /// Whether the running process of a node has taken the branch of this name.
    pub(super) fn has_marker(&self, node: NodeId, marker: &str) -> bool {
        let markers = self
            .cluster
            .member(node)
            .map(|running| running.member().markers());
        let (names, bits) = markers.unwrap_or_default();
        (0..)
            .zip(names)
            .any(|(bit, name)| bits >> bit & 1 == 1 && *name == marker)
    }

    /// Checks the number of snapshot transfers, and restarts any member that has exited late
    /// because of a fault from the fault phase. Also undoes what the operator no longer needs.
    pub(super) fn supervise(&mut self) -> Result<(), Failure> {
        let leaders = self.cluster.leaders().len();
        // On a small disk, writes win over a transfer, so a follower may need any number of
        // snapshots until they pause.
        let writes_win = self.phase == Phase::Recovering
            && self.load == Load::Busy
            && self.plan.disks != Disks::Ample;
        let mut before = match self.minority.received.take() {
            Some((known, counts))
                if known == leaders && !self.cluster.exempts(Exemption::UnevenLoad, writes_win) =>
            {
                counts
            }
            _ => self
                .cluster
                .node_ids()
                .map(|id| self.cluster.counts(id).snapshots)
                .collect(),
        };
        for node in self.operator.members() {
            if self.minority.faulty.contains(&node) {
                continue;
            }
            self.revive(node);
            let count = self.cluster.counts(node).snapshots - before[node.0 as usize];
            // A full follower cannot store entries, so it may need a snapshot for each of them.
            if count > 0
                && self
                    .cluster
                    .exempts(Exemption::FullDisk, self.is_full(node))
            {
                before[node.0 as usize] += count;
                continue;
            }
            if count > MAX_SNAPSHOTS_PER_LEADER && self.phase != Phase::Faults {
                let text = format!("node {node} has received {count} snapshots from one leader");
                return Err(self.cluster.broken(Promise::FewSnapshots, text));
            }
        }
        self.minority.received = Some((leaders, before));
        self.shrink_enlarged_disks();
        Ok(())
    }

    pub(super) fn watch_slow_disks(&mut self) {
        let voters = &self.operator.voters;
        let is_slow = |id: &&NodeId| self.cluster.host(**id).sync_time.is_some();
        if 2 * voters.iter().filter(is_slow).count() > voters.len() {
            self.all_slow_at = Some(self.cluster.now());
        }
    }

    /// Waits until `missing` returns `None`. Elections have a limit of their own, and the clock
    /// stands during some transfers.
    pub(super) fn wait(
        &mut self,
        invariant: Promise,
        timeouts: u32,
        missing: &mut dyn FnMut(&mut Self) -> Option<String>,
    ) -> Result<(), Failure> {
        let timeout = self.plan.timeout();
        let mut began = self.cluster.now();
        let limit = timeout * timeouts + HOUSEKEEPING;
        let mut idle = Duration::ZERO;
        let mut before = Vec::new();
        let mut leaderless = Duration::ZERO;
        self.note(format!("waiting for {invariant:?}"));
        let commit = self.cluster.agreement.commit();
        // Without load, whatever is transferred is needed for the awaited command.
        let backlog = (self.load != Load::None).then_some(commit);
        // An outvoted state may spread during this wait, and leave nobody who answers.
        let mut may_restore = invariant == Promise::Answers;
        while let Some(text) = missing(self) {
            let step_began = self.cluster.now();
            let waited = self.cluster.now().since(began);
            if idle > limit
                || self.is_election_overdue(leaderless)
                || waited > timeout * MAX_WAIT_TIMEOUTS
            {
                let text = format!("{text} after {waited:?}, with T = {timeout:?}");
                if may_restore && self.restore_service()? {
                    may_restore = false;
                } else {
                    self.enlarge_disks_or_fail(self.cluster.broken(invariant, text))?;
                }
                began = step_began;
                idle = Duration::ZERO;
                leaderless = Duration::ZERO;
            }
            self.pause_writes_if_advised();
            self.pass(timeout / 2)?;
            self.supervise()?;
            let progress = self.progress();
            let has_progressed = has_progressed(&before, &progress, backlog);
            before = progress;
            if self.cluster.exempts(Exemption::Transfer, has_progressed) {
                continue;
            }
            let (clock, checked) = match self.leader() {
                Some(_) => (&mut idle, invariant),
                None => (&mut leaderless, Promise::Elects),
            };
            *clock += timeout / 2;
            self.was_checked(checked, step_began);
        }
        self.stalls.end();
        Ok(())
    }

    fn is_election_overdue(&self, leaderless: Duration) -> bool {
        let timeout = self.plan.timeout();
        let limit = timeout * LEADERLESS_TIMEOUTS + HOUSEKEEPING;
        let memory = timeout * SLOW_DISK_TIMEOUTS;
        let is_recent = |at| self.cluster.now().since(at) <= memory + limit;
        let were_slow = self.all_slow_at.is_some_and(is_recent);
        leaderless > limit && !self.cluster.exempts(Exemption::RecentSlowDisks, were_slow)
    }

    fn progress(&self) -> Vec<Progress> {
        let mut members = self.operator.members();
        members.retain(|id| !self.minority.faulty.contains(id));
        let progress = |id: &NodeId| Progress {
            chunks: self.cluster.counts(*id).pieces,
            last: self.last(*id),
            applied: self.applied(*id),
        };
        members.iter().map(progress).collect()
    }
}

#[derive(PartialEq)]
struct Progress {
    chunks: u64,
    last: LogIndex,
    applied: LogIndex,
}

/// Whether a member has received a chunk of a large transfer, or has advanced and still lags behind
/// where another member was before. Only those count that have yet to apply the `backlog`.
fn has_progressed(before: &[Progress], after: &[Progress], backlog: Option<LogIndex>) -> bool {
    let end = before
        .iter()
        .map(|progress| progress.last)
        .max()
        .unwrap_or_default();
    before
        .iter()
        .zip(after)
        .filter(|(old, _)| backlog.is_none_or(|index| old.applied < index))
        .any(|(old, new)| new.chunks > old.chunks || new != old && new.last < end)
}
