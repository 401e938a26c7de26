//! The rare events with which a seed's run ends. They would break the checks if they met other
//! faults, so each stage of a drill begins when the cluster has recovered from the previous one.

use core::time::Duration;

use raft_core::state::State;
use raft_core::{Packet, Record};
use serde::{Deserialize, Serialize};

use super::durability::Durability;
use super::history::History;
use super::load::{self, Traffic};
use super::recovery::{Missing, is_voter};
use super::run::{Event, Run, id};
use super::script::{Loss, Setup, Who, ms};
use super::{Driver, Operation, Request, SimDir};
use crate::random::{Random, Stream};
use crate::time::Time;

/// A removed node has this long to learn of its removal, or to give up. It must then send nothing
/// for the second duration.
const TIME_TO_FALL_QUIET: Duration = Duration::from_secs(10);
const SILENCE: Duration = Duration::from_secs(2);

/// Longer than a packet takes, so that none of an earlier cluster reaches a node without identity.
const DOWNTIME: Duration = ms(100);

/// A job that syncs takes almost four election timeouts, which is the documented limit.
const SLOW_SYNC: Duration = ms(1_900);

/// The default of `Limits::request_timeout`.
pub(super) const USUAL_TIMEOUT_MS: u16 = 10_000;

/// The node that rejoins then needs many chunks.
const SMALL_CHUNK_BYTES: usize = 64;

const NEW_ADDRESS: &str = "198.51.100.1:7000";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Drill {
    OlderDisk,
    SlowJobs,
    Removal,
    EarlierCluster,
    Flood,
    SteadyInput,
    HungDisk,
    Move,
    Demotion,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    CopyDisk,
    /// The node loses the records since the copy, among them an entry that it has acknowledged.
    RestoreDisk,
    /// The leader also restarts, so that an election must succeed.
    SlowJobs,
    /// The node is down meanwhile, and so misses its removal.
    Remove,
    RestartRemoved,
    RejoinEmpty,
    BootstrapAgain,
    RestoreEarlierCluster,
    ReadEarlierCluster,
    /// These last for a fixed time, and concern the leader.
    Load(load::Stage),
    EndLoad,
    /// These nodes miss the move.
    StopMinority,
    Move,
    /// Only the node that has moved can win, and it needs the votes of those that have missed it.
    SwapMinority,
    Demote,
    Promote,
}

impl Drill {
    pub(super) const ALL: [Drill; 9] = [
        Drill::OlderDisk,
        Drill::SlowJobs,
        Drill::Removal,
        Drill::EarlierCluster,
        Drill::Flood,
        Drill::SteadyInput,
        Drill::HungDisk,
        Drill::Move,
        Drill::Demotion,
    ];

    fn stages(self) -> &'static [Stage] {
        use Stage::*;

        match self {
            Drill::OlderDisk => &[CopyDisk, RestoreDisk],
            Drill::SlowJobs => &[SlowJobs],
            Drill::Removal => &[Remove, RestartRemoved, RejoinEmpty],
            Drill::EarlierCluster => &[
                CopyDisk,
                BootstrapAgain,
                RestoreEarlierCluster,
                ReadEarlierCluster,
            ],
            Drill::Flood => &[Load(load::Stage::Flood), EndLoad],
            Drill::SteadyInput => &[Load(load::Stage::SteadyInput), EndLoad],
            Drill::HungDisk => &[
                Load(load::Stage::HangJobs),
                Load(load::Stage::WriteToHung),
                EndLoad,
            ],
            Drill::Move => &[StopMinority, Move, SwapMinority],
            Drill::Demotion => &[Demote, Promote],
        }
    }

    /// Sets the limits that the drill needs.
    pub(super) fn adapt(self, setup: &mut Setup) {
        match self {
            Drill::SlowJobs => setup.timeout_ms = USUAL_TIMEOUT_MS,
            Drill::Removal => setup.packet_bytes = SMALL_CHUNK_BYTES,
            Drill::Flood => {
                setup.packet_bytes = load::FLOOD_PACKET_BYTES;
                setup.snapshot_bytes = load::FLOOD_SNAPSHOT_BYTES;
            }
            _ => {}
        }
    }
}

/// How far the drill of a run has come.
#[derive(Default)]
pub(super) struct Drilling {
    remaining: &'static [Stage],
    /// `None` until the drill has begun.
    pub(super) stage: Option<Stage>,
    /// When the current stage began, or else when the faults ended.
    pub(super) since: Time,
    /// The leader when the drill began, and the follower that it concerns.
    pub(super) leader: usize,
    node: usize,
    /// The voters that are kept down.
    stopped: Vec<usize>,
    copy: Option<SimDir>,
    /// What has been sent in the current stage.
    pub(super) traffic: Traffic,
}

impl Drilling {
    pub(super) fn new(drill: Option<Drill>) -> Self {
        Drilling {
            remaining: drill.map_or(&[], Drill::stages),
            ..Drilling::default()
        }
    }

    /// Whether the stage ends after its time, even if the cluster has not recovered.
    pub(super) fn is_timed(&self) -> bool {
        matches!(self.stage, Some(Stage::Load(_)))
    }

    /// The node that must not be a member.
    fn removed(&self) -> Option<usize> {
        let is_removed = matches!(self.stage, Some(Stage::Remove | Stage::RestartRemoved));
        is_removed.then_some(self.node)
    }

    /// The node that need not be a voter.
    pub(super) fn demoted(&self) -> Option<usize> {
        (self.stage == Some(Stage::Demote)).then_some(self.node)
    }

    /// The node that belongs to an earlier cluster.
    pub(super) fn stranger(&self) -> Option<usize> {
        let is_stranger = matches!(
            self.stage,
            Some(Stage::RestoreEarlierCluster | Stage::ReadEarlierCluster)
        );
        is_stranger.then_some(self.node)
    }

    pub(super) fn takes_part(&self, node: usize) -> bool {
        self.removed().or(self.stranger()) != Some(node) && !self.stopped.contains(&node)
    }

    pub(super) fn poll_time(&self) -> Option<Duration> {
        let is_steady = self.stage == Some(Stage::Load(load::Stage::SteadyInput));
        is_steady.then_some(load::STEADY_POLL_TIME)
    }

    pub(super) fn job_time(&self, node: usize) -> Option<Duration> {
        let hangs = self.stage == Some(Stage::Load(load::Stage::HangJobs)) && node == self.leader;
        hangs.then_some(load::HUNG_JOB)
    }

    /// How much longer a job takes if it has synced. A driver may write in one job and sync in
    /// another.
    pub(super) fn sync_time(&self) -> Duration {
        if self.stage == Some(Stage::SlowJobs) {
            SLOW_SYNC
        } else {
            Duration::ZERO
        }
    }

    /// The event from which the cluster is recovering.
    pub(super) fn cause(&self) -> String {
        let node = self.node;
        match self.stage {
            None | Some(Stage::CopyDisk) => "the faults ended".to_owned(),
            Some(Stage::RestoreDisk) => {
                format!("node {node} returned with an older copy of its disk")
            }
            Some(Stage::SlowJobs) => format!("each job with a sync began to take {SLOW_SYNC:?}"),
            Some(Stage::Remove | Stage::RestartRemoved) => {
                format!("node {node} was stopped for its removal")
            }
            Some(Stage::RejoinEmpty) => {
                format!("the removed node {node} returned with an empty disk")
            }
            Some(Stage::BootstrapAgain) => "the cluster was bootstrapped again".to_owned(),
            Some(Stage::RestoreEarlierCluster | Stage::ReadEarlierCluster) => {
                format!("node {node} returned with the disk of an earlier cluster")
            }
            Some(Stage::Load(_) | Stage::EndLoad) => "the leader's overload ended".to_owned(),
            Some(Stage::StopMinority) => "only a minority was stopped".to_owned(),
            Some(Stage::Move) => format!("node {node} got a second address"),
            Some(Stage::SwapMinority) => {
                format!("the nodes that have missed the move of node {node} returned")
            }
            Some(Stage::Demote | Stage::Promote) => format!("the demotion of node {node} began"),
        }
    }

    /// Called for each packet, with the arrival of its first copy.
    pub(super) fn observe(
        &mut self,
        from: usize,
        to: usize,
        packet: &Packet,
        now: Time,
        arrival: Option<Time>,
    ) -> Result<(), String> {
        if self.stage.is_some() {
            self.traffic.add(to, packet, now, arrival);
        }
        if self.removed() == Some(from) && now > self.since + TIME_TO_FALL_QUIET {
            return Err(format!(
                "node {from} was removed, but still sends packets {TIME_TO_FALL_QUIET:?} after its restart"
            ));
        }
        Ok(())
    }
}

impl<D: Driver> Run<D> {
    /// Called when the cluster has recovered. Returns whether the drill is over.
    pub(super) fn advance_drill(&mut self) -> Result<bool, String> {
        let elapsed = self.now - self.drilling.since;
        match self.drilling.stage {
            None => self.pick_nodes(),
            Some(Stage::RestartRemoved) if elapsed < TIME_TO_FALL_QUIET + SILENCE => {
                return Ok(false);
            }
            Some(Stage::Load(stage)) if elapsed < stage.length() => return Ok(false),
            Some(Stage::Load(stage)) => self.check_load(stage)?,
            Some(Stage::RejoinEmpty) => self.drilling.traffic.check_window()?,
            Some(_) => {}
        }
        let Some(&stage) = self.drilling.remaining.split_off_first() else {
            return Ok(true);
        };
        let has_moved = self.history.has_set_address(self.first_recovery_request);
        if let Some((_, listener)) = self.links.former_address.as_mut().filter(|_| has_moved) {
            *listener = None;
        }
        self.drilling.stage = Some(stage);
        self.drilling.traffic = Traffic::default();
        self.begin_stage(stage, self.drilling.node)?;
        self.begin_recovery();
        Ok(false)
    }

    fn pick_nodes(&mut self) {
        let followers = self.resolve(Who::Followers);
        self.drilling.leader = self.last_leader;
        self.drilling.node = followers[(self.setup.seed % followers.len() as u64) as usize];
    }

    /// The change of the members that the current stage still needs.
    pub(super) fn missing_for_drill(&self, leader: usize, state: &State) -> Option<Missing> {
        let node = self.drilling.node;
        let (change, operation) = match self.drilling.stage? {
            Stage::Remove | Stage::RestartRemoved if is_voter(state, node) => {
                let problem = format!("node {node} cannot be removed");
                return Some(Missing::new(problem, leader, Request::Remove(id(node))));
            }
            Stage::Demote if is_voter(state, node) => ("demoted", Operation::Demote(id(node))),
            Stage::Move if !self.history.has_set_address(self.first_recovery_request) => {
                ("moved", self.set_address(node))
            }
            _ => return None,
        };
        let is_offered = !self.totals.not_offered.contains(operation.kind());
        is_offered
            .then(|| Missing::new(format!("node {node} cannot be {change}"), leader, operation))
    }

    fn begin_stage(&mut self, stage: Stage, node: usize) -> Result<(), String> {
        match stage {
            Stage::CopyDisk => self.drilling.copy = Some(self.machines[node].disk.copy()),
            Stage::RestoreDisk | Stage::RestoreEarlierCluster => {
                let copy = self.drilling.copy.take();
                self.replace_disk(node, copy.expect("an earlier stage has copied the disk"));
            }
            Stage::SlowJobs => {
                let leader = self.drilling.leader;
                self.halt(leader, Loss::Nothing);
                self.agenda.push(self.now + DOWNTIME, Event::Start(leader));
            }
            Stage::Remove => self.halt(node, Loss::AllUnsynced),
            Stage::RestartRemoved => {
                // In every other run, only the followers can tell the node to fall quiet.
                if self.setup.seed.is_multiple_of(2) {
                    let link = self.links.link(node, self.drilling.leader);
                    link.cut_until = self.now + TIME_TO_FALL_QUIET + SILENCE;
                }
                self.agenda.push(self.now, Event::Start(node));
            }
            Stage::RejoinEmpty => self.wipe(node, Record::joining(id(node))),
            Stage::BootstrapAgain => {
                self.history.check_order()?;
                self.history = History::default();
                self.durability = Durability::default();
                for node in self.nodes() {
                    self.wipe(node, self.first_record(node)?);
                }
            }
            Stage::ReadEarlierCluster => self.submit(node, Request::Read),
            Stage::Load(stage) => self.begin_load(stage),
            Stage::StopMinority | Stage::SwapMinority => self.stop_minority(),
            Stage::Move => {
                let former =
                    core::mem::replace(&mut self.links.addresses[node], NEW_ADDRESS.into());
                self.links.former_address = Some((former, Some(node)));
            }
            Stage::EndLoad | Stage::Demote | Stage::Promote => {}
        }
        Ok(())
    }

    /// Stops the largest minority without the drill's node, and starts those that were stopped.
    /// The leader is among the second minority.
    fn stop_minority(&mut self) {
        let returning = core::mem::take(&mut self.drilling.stopped);
        let mut others = self.resolve(Who::Followers);
        others.push(self.last_leader);
        others.retain(|node| *node != self.drilling.node && !returning.contains(node));
        others.truncate((self.setup.nodes - 1) / 2);
        for &node in &others {
            self.halt(node, Loss::AllUnsynced);
        }
        for node in returning {
            self.agenda.push(self.now + DOWNTIME, Event::Start(node));
        }
        self.drilling.stopped = others;
    }

    fn wipe(&mut self, node: usize, first: Record) {
        let random = Random::new(self.setup.seed, Stream::Disk { index: node });
        self.replace_disk(node, SimDir::new(random));
        self.machines[node].first = Some(first);
    }

    fn replace_disk(&mut self, node: usize, disk: SimDir) {
        self.halt(node, Loss::AllUnsynced);
        self.machines[node].disk = disk;
        self.durability.forget(id(node));
        self.agenda.push(self.now + DOWNTIME, Event::Start(node));
    }
}
