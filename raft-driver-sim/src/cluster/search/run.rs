//! One run: a scenario from its first step, with the faults of a plan.
//!
//! Runs are deterministic. So a run also reports the faults that are possible at each of its
//! points, and a run with one of them added is the same up to that point.

use core::time::Duration;
use std::collections::BTreeSet;

use raft_core::{LogIndex, LogPosition, NodeId};
use raft_replica::Storage;
use raft_replica::member::{Admin, Lane, Member};

use super::fault::{Fault, Injection, Nodes};
use super::outages::{Outage, Outages, Until};
use super::scenario::{Scenario, T};
use super::scenarios::EPILOGUE;
use super::script::Progress;
use super::step::Step;
use crate::cluster::Clients;
use crate::cluster::placement::Placement;
use crate::cluster::traffic::PacketFault;
use crate::cluster::{Cluster, Crash, Failure, Moment, Promise, SimDir, hash};
use crate::time::Time;

/// How often stopped nodes are restarted, and every node gets a read.
pub(super) const TICK: Duration = T.checked_div(2).unwrap();
/// A short partition ends while the rest elects a leader, or just after that.
const SHORT_PARTITION: Duration = T.saturating_mul(2);
/// A delayed job or packet outlasts an election, and the time after which a member gives up on its
/// disk.
const INJECTED_DELAY: Duration = T.saturating_mul(3);
/// How long a step may take without any outage. Self-healing waits for 10 T, and twice as long when
/// it is repeated.
const STEP_TIMEOUT: Duration = T.saturating_mul(100);

/// Makes the command with this number. It should have about this size, if the state machine has
/// such commands. It gets the state of the node that will propose it, unless that is down.
pub(super) type Commands<'a, S> =
    &'a dyn Fn(u64, usize, Option<&S>) -> <S as raft_replica::StateMachine>::Command;

pub(super) struct Run<'a, S: Storage> {
    pub(super) cluster: Cluster<'a, S>,
    pub(super) commands: Commands<'a, S>,
    pub(super) clients: Clients,
    pub(super) outages: Outages,
    /// The nodes that should be running.
    pub(super) members: BTreeSet<NodeId>,
    /// Those among them that must not vote.
    pub(super) learners: BTreeSet<NodeId>,
    /// The members whose disks were wiped, until they are ready again.
    pub(super) wiped: BTreeSet<NodeId>,
    /// An extra node that is off, and may still be a voter.
    pub(super) leaving: Option<NodeId>,
    /// A copy of a data directory, and its disk id once it was restored. That disk must be
    /// replaced, so it does not count as a voter.
    pub(super) copy: Option<SimDir>,
    pub(super) old_disk: Option<u64>,
    /// The steps and faults so far, if the run is recorded.
    pub(super) notes: Option<Vec<(u64, String)>>,
    /// The faults that were possible at the points so far.
    pub(super) possible: Vec<Injection>,
    pub(super) points: usize,
    plan: &'a [Injection],
    /// Whether the scenario is in the steps that get faults.
    has_points: bool,
    /// A digest of each member's state after its latest turn.
    digests: Vec<u64>,
    /// The jobs since the latest point, each with its number of file operations.
    jobs: BTreeSet<(NodeId, Lane, u64)>,
    calls: Vec<u64>,
    next_tick: Time,
}

impl<'a, S: Storage> Run<'a, S> {
    pub(super) fn new(
        cluster: Cluster<'a, S>,
        commands: Commands<'a, S>,
        plan: &'a [Injection],
    ) -> Self {
        let ids = cluster.node_ids();
        Run {
            members: ids.clone().take(cluster.setup.founders).collect(),
            digests: ids.clone().map(|_| 0).collect(),
            calls: ids.map(|id| cluster.disk(id).calls()).collect(),
            next_tick: cluster.now() + TICK,
            cluster,
            commands,
            plan,
            clients: Clients::default(),
            outages: Outages::default(),
            learners: BTreeSet::new(),
            wiped: BTreeSet::new(),
            leaving: None,
            copy: None,
            old_disk: None,
            notes: None,
            possible: Vec::new(),
            points: 0,
            has_points: false,
            jobs: BTreeSet::new(),
        }
    }

    pub(super) fn play(&mut self, scenario: &Scenario) -> Result<(), Failure> {
        self.take_all(scenario.before)?;
        self.has_points = true;
        self.point();
        self.take_all(scenario.steps)?;
        self.close_point();
        self.has_points = false;
        self.take_all(scenario.after)?;
        self.take_all(EPILOGUE)
    }

    fn take_all(&mut self, steps: &[Step]) -> Result<(), Failure> {
        steps.iter().try_for_each(|step| self.take(*step))
    }

    /// Lets time pass until a step is done.
    fn take(&mut self, step: Step) -> Result<(), Failure> {
        self.note(|| format!("{step:?}"));
        let mut progress = Progress::new(self);
        let mut waits_since = self.cluster.now();
        let mut acknowledged = self.clients.acknowledged;
        while let Some(missing) = self.advance(step, &mut progress)? {
            let now = self.cluster.now();
            if std::mem::replace(&mut acknowledged, self.clients.acknowledged) != acknowledged {
                waits_since = now;
            }
            let is_stuck = now.since(waits_since) > step.stuck_timeout();
            if is_stuck && self.outages.end_first(&mut self.cluster) {
                self.note(|| format!("an outage ends, because {missing}"));
                waits_since = now;
            }
            if now.since(waits_since) > STEP_TIMEOUT {
                let text = format!("after {STEP_TIMEOUT:?} without faults, {missing}");
                return Err(self.cluster.broken(step.invariant(), text));
            }
            if now >= self.next_tick {
                self.tick();
            }
            self.wait_for_change(self.next_tick)?;
        }
        Ok(())
    }

    /// Lets less than a tick pass.
    pub(super) fn pass(&mut self, time: Duration) -> Result<(), Failure> {
        let until = self.cluster.now() + time;
        while self.cluster.now() < until {
            self.wait_for_change(until)?;
        }
        Ok(())
    }

    /// Runs members until the state of one changes, or until this time.
    fn wait_for_change(&mut self, until: Time) -> Result<(), Failure> {
        while let Some(node) = self.cluster.step(until)? {
            if self.cluster.host(node).placement != Placement::Configured {
                continue;
            }
            let observed = self.clients.observe(&mut self.cluster, node);
            observed.map_err(|(invariant, text)| self.cluster.broken(invariant, text))?;
            self.check_learners(node)?;
            let index = node.0 as usize;
            let calls = self.cluster.disk(node).calls();
            let new_calls = calls.saturating_sub(std::mem::replace(&mut self.calls[index], calls));
            if let Some(lane) = self.cluster.last_lane.filter(|_| self.has_points) {
                self.jobs.insert((node, lane, new_calls));
            }
            let member = self.cluster.member(node);
            let digest = member.map_or(0, |running| {
                digest(running.member(), running.machine().applied())
            });
            if std::mem::replace(&mut self.digests[index], digest) != digest || new_calls > 0 {
                self.point();
                break;
            }
        }
        Ok(())
    }

    fn check_learners(&self, node: NodeId) -> Result<(), Failure> {
        let member = self.cluster.member(node).into_iter();
        let mut voters = member.flat_map(|running| running.member().state().membership().voters());
        match voters.find(|id| self.learners.contains(id)) {
            Some(id) => {
                let text = format!("the read replica {id} is a voter on node {node}");
                Err(self.cluster.broken(Promise::StaysLearner, text))
            }
            None => Ok(()),
        }
    }

    fn tick(&mut self) {
        let now = self.cluster.now();
        self.next_tick = now + TICK;
        let is_over = |until, _| until <= Until::Time(now);
        self.outages.end_if(&mut self.cluster, is_over);
        self.restart_members();
        self.confirm_moves();
        for node in self.wiped.clone() {
            if self.is_ready(node) {
                self.wiped.remove(&node);
            }
        }
        self.clients.read_everywhere(&mut self.cluster);
    }

    /// An empty disk cannot show that a copy is current, so the operator says so.
    fn confirm_moves(&mut self) {
        if self.wiped.is_empty() || self.old_disk.is_some() {
            return;
        }
        for &node in &self.members {
            if self.cluster.disk(node).was_copied() {
                self.cluster.admin(node, Admin::ConfirmCopy);
            }
        }
    }

    pub(super) fn restart_members(&mut self) {
        if self.await_exits().is_some() {
            return;
        }
        for &node in &self.members {
            if self.cluster.view(node).is_none() && !self.outages.contains(Outage::Down(node)) {
                self.clients.forget(node);
                self.cluster.start(node);
                self.calls[node.0 as usize] = self.cluster.disk(node).calls();
            }
        }
    }

    /// Whether a committed entry gives this node its role, and it is in contact with a leader.
    pub(super) fn is_ready(&self, node: NodeId) -> bool {
        self.cluster.member(node).is_some_and(|running| {
            let member = running.member();
            let state = running.member().state();
            state.membership().since() <= state.commit()
                && (self.learners.contains(&node)
                    || state.membership().voters().any(|id| id == node))
                && member.disk() != self.old_disk
                && (member.view().has_wrong_state
                    || member.stats().log.is_some_and(|log| log.is_ready(node)))
        })
    }

    /// Healing needs a majority of the voters, so only a minority may have lost its disks at a
    /// time.
    pub(super) fn may_wipe(&self, node: NodeId) -> bool {
        let missing = self.wiped.iter().chain(&self.leaving);
        let others = missing.filter(|id| **id != node).count();
        2 * (others + 1) < self.cluster.setup.founders
    }

    pub(super) fn wipe(&mut self, node: NodeId) {
        self.cluster.wipe(node);
        self.wiped.insert(node);
    }

    pub(super) fn note(&mut self, text: impl FnOnce() -> String) {
        if let Some(notes) = &mut self.notes {
            notes.push((self.cluster.now().as_nanos(), text()));
        }
    }

    /// Injects the faults that the plan has for this point, and lists those that hit machines.
    fn point(&mut self) {
        if !self.has_points {
            return;
        }
        self.close_point();
        let point = self.points;
        for &(_, fault) in self.plan.iter().filter(|injection| injection.0 == point) {
            self.note(|| format!("point {point}: {fault}"));
            self.inject(fault);
        }
        self.points += 1;
        self.cluster.wires.traffic.used = Some(BTreeSet::new());
        let all: Nodes = self.members.iter().copied().collect();
        let mut faults = vec![Fault::PowerCut(all)];
        for node in all.iter() {
            faults.push(Fault::PowerCut(Nodes::only(node)));
            faults.extend(self.may_wipe(node).then_some(Fault::Wipe(node)));
        }
        // A node cannot begin without space for its first files.
        let has_begun = |id: &NodeId| {
            self.cluster
                .member(*id)
                .is_some_and(|running| running.machine().applied().0 > 0)
        };
        let begun: Nodes = all.iter().filter(has_begun).collect();
        if begun.0 != 0 {
            faults.extend([Fault::Quota(begun), Fault::NoInodes(begun)]);
        }
        // Each split in two is named by the side without the last node.
        for side in (1..1 << all.0.ilog2()).filter(|side| side & !all.0 == 0) {
            faults.extend(
                [Fault::Partition, Fault::ShortPartition].map(|partition| partition(Nodes(side))),
            );
        }
        self.possible
            .extend(faults.iter().map(|fault| (point, *fault)));
    }

    /// Lists the faults that could hit a packet or a job after the latest point. They are known
    /// only once the next point is reached.
    fn close_point(&mut self) {
        let mut faults = BTreeSet::new();
        for flow in self.cluster.wires.traffic.used.take().into_iter().flatten() {
            faults.extend([Fault::DroppedPacket(flow), Fault::DelayedPacket(flow)]);
        }
        for (node, lane, calls) in std::mem::take(&mut self.jobs) {
            faults.insert(Fault::DelayedJob(node, lane));
            for call in 0..calls {
                faults.extend([
                    Fault::TornJob(node, lane, call),
                    Fault::FailedJob(node, call),
                ]);
            }
        }
        let point = self.points.saturating_sub(1);
        self.possible
            .extend(faults.iter().map(|fault| (point, *fault)));
    }

    fn inject(&mut self, fault: Fault) {
        let hosts = &mut *self.cluster;
        let outages = &mut self.outages;
        let now = hosts.now();
        match fault {
            Fault::PowerCut(nodes) => nodes.iter().for_each(|id| hosts.crash(id, Crash::PowerCut)),
            Fault::Wipe(node) => self.wipe(node),
            Fault::Partition(side) => outages.begin(hosts, Outage::Split(side), Until::Stuck),
            Fault::ShortPartition(side) => {
                let until = Until::Time(now + SHORT_PARTITION);
                outages.begin(hosts, Outage::Split(side), until);
            }
            Fault::Quota(nodes) => nodes
                .iter()
                .for_each(|id| outages.begin(hosts, Outage::Quota(id), Until::Stuck)),
            Fault::NoInodes(nodes) => nodes
                .iter()
                .for_each(|id| outages.begin(hosts, Outage::NoInodes(id), Until::Stuck)),
            Fault::TornJob(node, lane, calls) => {
                hosts.crash_at(node, Moment::InJob(lane, calls), Crash::TornPowerCut);
            }
            Fault::FailedJob(node, calls) => hosts.disk(node).fail_after(calls),
            Fault::DelayedJob(node, lane) => {
                outages.begin(
                    hosts,
                    Outage::Stalled(node, lane),
                    Until::Time(now + INJECTED_DELAY),
                );
            }
            Fault::DroppedPacket(flow) => hosts
                .wires
                .traffic
                .packet_faults
                .push((flow, PacketFault::Drop)),
            Fault::DelayedPacket(flow) => hosts
                .wires
                .traffic
                .packet_faults
                .push((flow, PacketFault::Delay(INJECTED_DELAY))),
        }
    }

    /// Adds the state of every node to the notes, after a failure.
    pub(super) fn note_members(&mut self) {
        for node in self.cluster.node_ids() {
            let text = match self.cluster.member(node).map(|running| running.member()) {
                Some(member) => describe(member),
                None => format!("down. {}", self.cluster.error(node).unwrap_or_default()),
            };
            self.note(|| format!("node {node}: {text}"));
        }
    }

    pub(super) fn panicked(&self) -> Failure {
        let text = "the run has panicked".to_owned();
        self.cluster.broken(Promise::Runs, text)
    }
}

/// A turn that changes this digest, or writes to the disk, is a point.
fn digest(member: &Member, applied: LogIndex) -> u64 {
    let state = member.state();
    let view = member.view();
    let LogPosition { term, index } = state.last_log();
    let election = (state.hard_state(), view.role as u8, view.leader);
    hash(&(election, term, index, state.commit(), applied))
}

fn describe(member: &Member) -> String {
    let view = member.view();
    let log = member.stats().log.unwrap_or_default();
    let voters: Vec<_> = member
        .state()
        .membership()
        .voters()
        .map(|id| id.0)
        .collect();
    format!(
        "{:?} in term {}, voters {voters:?}, last entry {}, committed {}, applied {}, snapshot {}. {}",
        view.role,
        view.term,
        log.last,
        log.commit,
        log.applied,
        log.snapshot,
        log.waits_for.unwrap_or_default()
    )
}
