//! The rare events with which a run ends. They would break the checks if they met other faults, so each stage of a drill begins when the
//! cluster has recovered from the previous one.

use core::time::Duration;

use raft_core::Record;
use raft_core::state::RoleKind;

use super::history::History;
use super::run::{Event, NODES, Run, id};
use super::votes::Votes;
use super::{Driver, Request, SimDir};
use crate::random::{Chance, Random, Stream};
use crate::time::Time;
use crate::world::ObservedFault;

/// A removed node has this long to learn of its removal, or to give up. It must then send nothing for the second duration.
const TIME_TO_FALL_QUIET: Duration = Duration::from_secs(10);
const SILENCE: Duration = Duration::from_secs(2);

/// Longer than a packet takes, so that none of an earlier cluster reaches a node that has no identity yet.
const DOWNTIME: Duration = Duration::from_millis(100);

/// Each half of a slow job, so that a sync takes more than two election timeouts.
pub(super) const SLOW_JOB: Duration = Duration::from_millis(600);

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
}

const DRILLS: [&[Stage]; 4] = [
    &[Stage::CopyDisk, Stage::RestoreDisk],
    &[Stage::SlowJobs],
    &[Stage::Remove, Stage::RestartRemoved, Stage::RejoinEmpty],
    &[
        Stage::CopyDisk,
        Stage::BootstrapAgain,
        Stage::RestoreEarlierCluster,
        Stage::ReadEarlierCluster,
    ],
];

pub(super) struct Drill {
    remaining: &'static [Stage],
    /// `None` until the drill has begun.
    pub(super) stage: Option<Stage>,
    /// When the current stage began, or else when the faults end.
    pub(super) since: Time,
    /// The follower that the drill concerns.
    node: usize,
    copy: Option<SimDir>,
}

impl Drill {
    pub(super) fn new(seed: u64, faults_end: Time) -> Self {
        Drill {
            remaining: DRILLS[(seed % DRILLS.len() as u64) as usize],
            stage: None,
            since: faults_end,
            node: 0,
            copy: None,
        }
    }

    pub(super) fn will_slow_jobs(&self) -> bool {
        self.remaining.contains(&Stage::SlowJobs)
    }

    /// The node that must not be a member.
    pub(super) fn removed(&self) -> Option<usize> {
        let is_removed = matches!(self.stage, Some(Stage::Remove | Stage::RestartRemoved));
        is_removed.then_some(self.node)
    }

    /// The node that belongs to an earlier cluster.
    pub(super) fn stranger(&self) -> Option<usize> {
        let is_stranger = matches!(
            self.stage,
            Some(Stage::RestoreEarlierCluster | Stage::ReadEarlierCluster)
        );
        is_stranger.then_some(self.node)
    }

    /// The event from which the cluster is recovering.
    pub(super) fn cause(&self) -> String {
        let node = self.node;
        match self.stage {
            None | Some(Stage::CopyDisk) => "the faults ended".to_owned(),
            Some(Stage::RestoreDisk) => {
                format!("node {node} returned with an older copy of its disk")
            }
            Some(Stage::SlowJobs) => format!("each job began to take {:?}", 2 * SLOW_JOB),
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
        }
    }

    pub(super) fn check_sender(&self, from: usize, now: Time) -> Result<(), String> {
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
        let silence_end = self.drill.since + TIME_TO_FALL_QUIET + SILENCE;
        if self.drill.stage == Some(Stage::RestartRemoved) && self.now < silence_end {
            return Ok(false);
        }
        let Some(&stage) = self.drill.remaining.split_off_first() else {
            return Ok(true);
        };
        if self.drill.stage.is_none() {
            self.drill.node = self.pick_follower();
        }
        self.drill.stage = Some(stage);
        self.drill.since = self.now;
        self.begin_stage(stage, self.drill.node)?;
        self.first_recovery_request = self.history.next_id();
        Ok(false)
    }

    fn pick_follower(&mut self) -> usize {
        let any = self.random.below(NODES as u64) as usize;
        let process = self.machines[any].process.as_ref();
        let leads =
            process.is_some_and(|process| process.driver.state().role().kind() == RoleKind::Leader);
        (any + usize::from(leads)) % NODES
    }

    fn begin_stage(&mut self, stage: Stage, node: usize) -> Result<(), String> {
        match stage {
            Stage::CopyDisk => self.drill.copy = Some(self.machines[node].disk.copy()),
            Stage::RestoreDisk | Stage::RestoreEarlierCluster => {
                let copy = self
                    .drill
                    .copy
                    .take()
                    .expect("an earlier stage has copied the disk");
                self.replace_disk(node, copy);
            }
            Stage::SlowJobs => {
                let leader = self.pick_node(Chance::percent(100));
                self.halt(leader, ObservedFault::Kill);
                self.agenda.push(self.now + DOWNTIME, Event::Start(leader));
            }
            Stage::Remove => _ = self.halt(node, ObservedFault::Crash),
            Stage::RestartRemoved => self.agenda.push(self.now, Event::Start(node)),
            Stage::RejoinEmpty => self.wipe(node, Record::joining(id(node))),
            Stage::BootstrapAgain => {
                self.history.check_order()?;
                self.history = History::default();
                self.votes = Votes::default();
                for node in 0..NODES {
                    self.wipe(node, Self::first_record(node)?);
                }
            }
            Stage::ReadEarlierCluster => self.submit(node, Request::Read),
        }
        Ok(())
    }

    fn wipe(&mut self, node: usize, first: Record) {
        let random = Random::new(self.random.below(u64::MAX), Stream::Disk { index: node });
        self.replace_disk(node, SimDir::new(random));
        self.machines[node].first = Some(first);
    }

    fn replace_disk(&mut self, node: usize, disk: SimDir) {
        self.halt(node, ObservedFault::Crash);
        self.machines[node].disk = disk;
        self.votes.forget(id(node));
        self.agenda.push(self.now + DOWNTIME, Event::Start(node));
    }
}
