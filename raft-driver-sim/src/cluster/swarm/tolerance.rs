//! Takes a verdict at its word: if any member says that the cluster tolerates N failures, N voters
//! are stopped, and the rest must commit.
//!
//! All other faults stay as they are. A command first gives each disk a reason to show its fault,
//! and the members get some time to notice.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use raft_core::{LogIndex, NodeId};
use raft_replica::member::{Admin, CompactError, Condition, DriverHealth, Lane, Reply};

use super::plan::Disks;
use super::run::{Phase, Run};
use super::step::{Check, Load, Trial};
use crate::cluster::exemptions::Exemption;
use crate::cluster::{Crash, Failure, Promise, Write};

/// After this many election timeouts, a verdict must reflect a fault. The slowest signs are missing
/// handshakes, after 12, and a stuck state machine beside slow commits, after 15.
const NOTICE_TIMEOUTS: u32 = 16;
/// How long the rest may take to commit. Each of their syncs may take 4 election timeouts, and a
/// quarter of their datagrams may be lost.
const COMMIT_TIMEOUTS: u32 = 300;
/// Commands in this many election timeouts after the stop do not count, because a new leader has
/// yet to learn which disks are full.
const STEADY_TIMEOUTS: u32 = 12;
/// After this many election timeouts the clients give up, and send new commands.
const PATIENCE_TIMEOUTS: u32 = 30;
/// In this many election timeouts the last commands finish, and a member measures its free space.
const QUIET_TIMEOUTS: u32 = 8;
/// For how long `raft members` repeats its survey.
const SURVEY_TIME: Duration = Duration::from_secs(1);

/// A verdict that promises to tolerate a failure.
struct Claim {
    machine: NodeId,
    text: String,
    tolerates: usize,
    /// The voters without a problem. To stop any other one is a weaker test.
    counted: Vec<NodeId>,
}

/// What shows that a fault has struck a running machine.
struct Vitals {
    starts: u32,
    disk_id: Option<u64>,
    has_free_space: bool,
    do_packets_fit: bool,
}

type Signs = BTreeMap<NodeId, Vitals>;

impl Run<'_> {
    pub(super) fn may_try_verdict(&self, trial: Trial) -> bool {
        !self.is_majority_at_risk
            && match trial {
                Trial::AsItIs(_) => true,
                Trial::BesideFullDisk(node) => self.machines().contains(&node),
                // The reports alone do not show a full disk.
                Trial::BesideFailingSnapshots(node) | Trial::BesideMemoryShortage(node) => {
                    self.plan.disks == Disks::Ample && self.operator.voters.contains(&node)
                }
            }
    }

    pub(super) fn try_verdict(&mut self, trial: Trial) -> Result<(), Failure> {
        let load = match trial {
            Trial::BesideFailingSnapshots(node) => return self.fail_snapshots(node),
            Trial::BesideMemoryShortage(node) => return self.run_short_of_memory(node),
            Trial::AsItIs(load) => load,
            Trial::BesideFullDisk(_) => Load::None,
        };
        let former_load = self.load;
        self.expose_hung_votes();
        self.touch_disks()?;
        self.set_load(load);
        if let Trial::BesideFullDisk(node) = trial {
            self.pass(self.plan.timeout() * QUIET_TIMEOUTS)?;
            self.cluster.disk(node).fill(0);
            self.pass(self.plan.timeout() * QUIET_TIMEOUTS)?;
        }
        let before = self.signs();
        self.pass(self.plan.timeout() * NOTICE_TIMEOUTS)?;
        if let Some(claim) = self.boldest_claim()? {
            let is_recent = self.is_struck_since(&before);
            if !self.cluster.exempts(Exemption::LateFault, is_recent) {
                self.test_claim(&claim)?;
            }
        }
        self.set_load(former_load);
        Ok(())
    }

    fn fail_snapshots(&mut self, node: NodeId) -> Result<(), Failure> {
        self.check(Check::Responses)?;
        self.phase = Phase::Faults;
        self.cluster.disk(node).fail_snapshots(true);
        self.touch_disks()?;
        let token = self.cluster.admin(node, Admin::Compact);
        self.pass(self.plan.timeout() * QUIET_TIMEOUTS)?;
        if self.cluster.reply(token) == Some(Reply::Compacted(Err(CompactError::SnapshotFailed))) {
            self.expect_unhealthy(node, Condition::SnapshotFailed)?;
        }
        self.cluster.disk(node).fail_snapshots(false);
        Ok(())
    }

    fn run_short_of_memory(&mut self, node: NodeId) -> Result<(), Failure> {
        self.check(Check::Responses)?;
        self.phase = Phase::Faults;
        let health = DriverHealth {
            conditions: [Condition::MemoryShort].into(),
            program: None,
        };
        self.cluster.admin(node, Admin::SetHealth(health));
        self.expect_unhealthy(node, Condition::MemoryShort)?;
        self.cluster
            .admin(node, Admin::SetHealth(DriverHealth::default()));
        Ok(())
    }

    /// The leadership moves, and all members must notice that the service does not work.
    fn expect_unhealthy(&mut self, node: NodeId, condition: Condition) -> Result<(), Failure> {
        let before = self.signs();
        if let Some(leader) = self.cluster.leader() {
            self.cluster.admin(leader, Admin::Transfer(None));
        }
        self.pass(self.plan.timeout() * NOTICE_TIMEOUTS)?;
        let is_wrong = |id: &NodeId| {
            self.cluster
                .verdict(*id)
                .is_some_and(|verdict| verdict.text.starts_with("healthy"))
        };
        if let Some(wrong) = self.operator.members().into_iter().find(is_wrong)
            && !self
                .cluster
                .exempts(Exemption::LateFault, self.is_struck_since(&before))
        {
            let text = format!("node {wrong} says \"healthy\", but node {node} {condition}");
            return Err(self.cluster.broken(Promise::ReportsHealth, text));
        }
        Ok(())
    }

    /// The running machines of this cluster, including those that nobody has configured.
    fn running(&self) -> Vec<NodeId> {
        let runs = |id: &NodeId| {
            let host = self.cluster.host(*id);
            host.runs() && !host.placement.has_own_history()
        };
        self.cluster.node_ids().filter(runs).collect()
    }

    fn node_id_of(&self, machine: NodeId) -> NodeId {
        self.cluster.host(machine).settings.config.id()
    }

    fn signs(&self) -> Signs {
        let of = |id| {
            let is_recent =
                |at| self.cluster.now().since(at) < self.plan.timeout() * QUIET_TIMEOUTS;
            let vitals = Vitals {
                starts: self.cluster.counts(id).starts,
                disk_id: self
                    .cluster
                    .member(id)
                    .and_then(|running| running.member().disk()),
                has_free_space: !self.reports_full_disk(id),
                do_packets_fit: !self
                    .cluster
                    .host(id)
                    .oversized_packet_at
                    .is_some_and(is_recent),
            };
            (id, vitals)
        };
        self.running().into_iter().map(of).collect()
    }

    /// Whether a machine has since exited, given up its disk, run out of space, or begun to send
    /// packets that are too large.
    fn is_struck_since(&self, before: &Signs) -> bool {
        let signs = self.signs();
        before.iter().any(|(id, then)| {
            signs.get(id).is_none_or(|now| {
                (now.starts, now.disk_id) != (then.starts, then.disk_id)
                    || then.has_free_space && self.is_full_for_now(*id)
                    || then.do_packets_fit && !now.do_packets_fit
            })
        })
    }

    /// Sends a command through each member that has none pending. Those that have waited for long
    /// are abandoned first.
    fn send_commands(&mut self, timeouts: u32) -> Result<(), Failure> {
        if timeouts.is_multiple_of(PATIENCE_TIMEOUTS) {
            self.forget_commands()?;
        }
        // A clone may have taken a member's place, and the other members may refuse their clients
        // because of a wrong state.
        let members = self.operator.members();
        let is_clone = |machine: &NodeId| {
            !members.contains(machine) && members.contains(&self.node_id_of(*machine))
        };
        let clones = Vec::from_iter(self.running().into_iter().filter(is_clone));
        for node in members.into_iter().chain(clones) {
            if self.clients.is_idle(&self.cluster, node) {
                self.clients.write(&mut self.cluster, node, Write::pad(0));
            }
        }
        self.pass(self.plan.timeout())
    }

    /// No command writes the state file, so no verdict can know that only its lane hangs. Such a
    /// fault spreads to the file `disk`, which is replaced in the same way and in the same
    /// directory.
    fn expose_hung_votes(&mut self) {
        for machine in self.cluster.node_ids() {
            if self.cluster.host(machine).stalled[Lane::State as usize] {
                self.cluster.set_stalled(machine, Lane::Transfer, true);
            }
        }
    }

    /// Commits a new entry, if the cluster can.
    fn touch_disks(&mut self) -> Result<(), Failure> {
        let last = self.last_of_all();
        for timeouts in 0..PATIENCE_TIMEOUTS {
            if self.cluster.agreement.commit() <= last {
                self.send_commands(timeouts)?;
            }
        }
        Ok(())
    }

    fn last_of_all(&self) -> LogIndex {
        let indexes = self.running().into_iter().map(|id| self.last(id));
        indexes.max().unwrap_or_default()
    }

    /// Asks every machine as `raft members` does, and returns the verdict that promises most.
    fn boldest_claim(&mut self) -> Result<Option<Claim>, Failure> {
        let goal = |id| {
            let stats = self.cluster.member(id)?.member().stats();
            Some((id, self.cluster.survey(id, &stats, None)?.next_goal()))
        };
        let goals: Vec<_> = self.machines().into_iter().filter_map(goal).collect();
        self.pass(SURVEY_TIME)?;
        let claim = |(machine, goal)| {
            let stats = self.cluster.member(machine)?.member().stats();
            let mut survey = self.cluster.survey(machine, &stats, goal)?;
            survey.goal = survey.next_goal();
            let counts = |id: &NodeId| {
                survey.member(*id).is_some_and(|status| status.votes)
                    && survey.problem(*id).is_none()
            };
            let verdict = survey.verdict();
            (verdict.tolerates > 0).then(|| Claim {
                machine,
                text: verdict.text,
                tolerates: verdict.tolerates,
                counted: survey.ids().filter(counts).collect(),
            })
        };
        Ok(goals
            .into_iter()
            .filter_map(claim)
            .max_by_key(|claim| claim.tolerates))
    }

    /// The leader is often among them, because the others then need each other.
    fn choose_voters(&mut self, claim: &Claim) -> Vec<NodeId> {
        let leader = self
            .cluster
            .leader()
            .map(|machine| self.node_id_of(machine));
        let mut chosen = Vec::from_iter(leader.filter(|_| !self.dice.one_in(3)));
        while chosen.len() < claim.tolerates {
            let mut rest = claim.counted.clone();
            rest.retain(|id| !chosen.contains(id));
            chosen.push(self.dice.pick(&rest));
        }
        chosen
    }

    fn test_claim(&mut self, claim: &Claim) -> Result<(), Failure> {
        let voters = self.choose_voters(claim);
        let mut stopped = self.running();
        let machine = claim.machine;
        let text = &claim.text;
        let text = format!("node {machine} has said \"{text}\", and {voters:?} were stopped");
        self.note(text.clone());
        stopped.retain(|id| voters.contains(&self.node_id_of(*id)));
        for &machine in &stopped {
            self.cluster.crash(machine, Crash::Kill);
        }
        self.set_load(Load::None);
        let before = self.signs();
        let began = self.cluster.now();
        let commits = self.rest_commits(&before)?;
        self.was_checked(Promise::ToleratesFailures, began);
        let is_blocking = |leader| {
            self.keeps_slow_leader(leader)
                && self.cluster.host(leader).stalled[Lane::Apply as usize]
        };
        let is_blocked = self.cluster.leader().is_some_and(is_blocking);
        if !commits
            && !self
                .cluster
                .exempts(Exemption::LateFault, self.is_struck_since(&before))
            && !self.cluster.exempts(Exemption::KeptSlowLeader, is_blocked)
        {
            let text = format!("{text}, but no majority of the voters applies a new command");
            return Err(self.cluster.broken(Promise::ToleratesFailures, text));
        }
        for machine in stopped {
            if self.machines().contains(&machine) {
                self.start(machine);
            }
        }
        Ok(())
    }

    fn commands_of(&self, machine: NodeId) -> u64 {
        let member = self.cluster.member(machine);
        member.map_or(0, |running| {
            running.machine().replica().state().ledger().count()
        })
    }

    /// Whether a majority of the voters applies a command that follows all present entries.
    fn rest_commits(&mut self, before: &Signs) -> Result<bool, Failure> {
        let last = self.last_of_all();
        let mut earlier = None;
        for timeouts in 0..COMMIT_TIMEOUTS {
            self.send_commands(timeouts)?;
            let mut done = self.running();
            done.retain(|id| self.applied(*id) > last);
            if timeouts < STEADY_TIMEOUTS {
                continue;
            }
            earlier = earlier.or(done.iter().map(|id| self.commands_of(*id)).max());
            done.retain(|id| Some(self.commands_of(*id)) > earlier);
            let ids: BTreeSet<_> = done.iter().map(|id| self.node_id_of(*id)).collect();
            let mut members = done.iter().filter_map(|id| self.cluster.member(*id));
            if members.any(|running| {
                let members = running.member().state().membership();
                members.voters().filter(|id| ids.contains(id)).count() >= members.majority()
            }) {
                return Ok(true);
            }
            if self.is_struck_since(before) {
                break;
            }
        }
        Ok(false)
    }
}
