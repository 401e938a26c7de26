//! One machine: its disk, and the process of its member.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use raft_core::{Config, LogIndex, NodeId, Options};
use raft_driver_sim::Random;
use raft_driver_sim::cluster::SimDir;
use raft_replica::Ticket;
use raft_replica::member::{Inline, Job, Lane, OpenError, Parts, Settings, Start, Token, open};

use super::history::{History, Journal, Write, disk_id};

/// Nodes 0 to 2 are the initial members, and node 3 can be added.
pub(super) const NODES: usize = 4;
pub(super) const INITIAL_MEMBERS: usize = 3;
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_millis(300);
pub(super) const LANES: [Lane; 5] = [
    Lane::State,
    Lane::Log,
    Lane::Apply,
    Lane::Image,
    Lane::Transfer,
];

/// What has been done to a data directory, and so which errors its member may report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    /// It belongs to a member, and must never be refused or replaced.
    Intact,
    /// It was empty, so the member may start over as a new disk.
    Replaceable,
    /// Its node may have been removed. If the node is added again, a process that has seen the
    /// removal stops and needs a restart.
    Removed,
    /// Its files were overwritten, so the member may report any error.
    Damaged,
}

pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) disk: SimDir,
    pub(super) condition: Condition,
    pub(super) process: Option<Process>,
}

pub(super) struct Process {
    pub(super) member: Inline<Journal>,
    /// The disk id that the member's outputs belong to.
    pub(super) disk: u64,
    pub(super) peers: Vec<NodeId>,
    pub(super) jobs: VecDeque<Job>,
    /// The jobs of this lane finish only when a step names them.
    pub(super) stalled: Option<Lane>,
    pub(super) wake: Duration,
    /// The member has stopped, and the process exits after its last job.
    pub(super) is_stopping: bool,
    /// An I/O error was injected, so the member may stop.
    pub(super) has_io_fault: bool,
    writes: BTreeMap<Ticket, Write>,
    /// For each read, how many writes it must see.
    reads: BTreeMap<Token, usize>,
    /// The disk id, and the last committed entry of it that was checked.
    compared: (Option<u64>, LogIndex),
}

pub(super) fn address(id: NodeId) -> String {
    id.0.to_string()
}

impl Node {
    /// Reads the files without changing them. The limits are tiny, so that a few writes cause a
    /// snapshot of several packets.
    pub(super) fn open(
        &self,
        start: Start,
        random: Random,
        now: Duration,
    ) -> Result<Parts<Journal>, OpenError> {
        let options = Options {
            election_timeout: ELECTION_TIMEOUT,
            heartbeat_interval: ELECTION_TIMEOUT / 3,
            ..Options::default()
        };
        let mut settings = Settings::new("fuzz", Config::new(self.id, options)?, start);
        let peers = (0..INITIAL_MEMBERS as u64).map(NodeId);
        let peers = peers.filter(|peer| *peer != self.id);
        settings.peers = peers.map(|peer| (peer, address(peer))).collect();
        settings.address = Some(address(self.id));
        let limits = &mut settings.limits;
        limits.log = 1024;
        limits.packet = 128;
        limits.backlog = 2048;
        limits.uncommitted = 2048;
        let disk = Arc::new(self.disk.clone());
        open(settings, disk, Journal::default(), Box::new(random), now)
    }
}

impl Process {
    pub(super) fn new(mut member: Inline<Journal>) -> Process {
        LANES.into_iter().for_each(|lane| member.defer(lane));
        Process {
            disk: disk_id(member.member()),
            member,
            peers: Vec::new(),
            jobs: VecDeque::new(),
            stalled: None,
            wake: Duration::ZERO,
            is_stopping: false,
            has_io_fault: false,
            writes: BTreeMap::new(),
            reads: BTreeMap::new(),
            compared: (None, LogIndex(0)),
        }
    }

    pub(super) fn write(&mut self, history: &mut History, padding: usize, now: Duration) {
        let write = history.begin_write();
        if let Ok(ticket) = self.member.propose(&(write.id, "p".repeat(padding)), now) {
            self.writes.insert(ticket, write);
        }
    }

    pub(super) fn read(&mut self, history: &History, now: Duration) {
        let token = self.member.begin_read(now);
        self.reads.insert(token, history.observed());
    }

    pub(super) fn check_state(&self, history: &mut History) {
        let machine = self.member.machine();
        if let Ok(state) = machine.state()
            && machine.replica().has_begun()
        {
            history.applied(machine.replica().applied().index, state);
        }
    }

    /// Checks the commits, responses and reads of the turn that has just ended.
    pub(super) fn check_turn(&mut self, history: &mut History) {
        let member = self.member.member();
        if self.compared.0 != member.disk() {
            self.compared = (member.disk(), LogIndex(0));
        }
        history.committed(member, &mut self.compared.1);
        while let Some((ticket, result)) = self.member.next_answer() {
            let write = self.writes.remove(&ticket);
            history.end_write(&write.expect("each write has one response"), result);
        }
        while let Some((token, result)) = self.member.next_read() {
            if let (Some(after), Ok(state)) = (self.reads.remove(&token), result) {
                history.end_read(after, state);
            }
        }
    }
}
