//! Hosts the members. No packet arrives, no job finishes and no time passes unless a method here is
//! called for it.

use std::time::Duration;

use raft_core::NodeId;
use raft_driver_sim::cluster::SimDir;
use raft_driver_sim::{Random, Stream};
use raft_replica::files::StoreError;
use raft_replica::member::{
    Channel, Failure, Inline, Input, Lane, LinkEvent, LinkOrder, OpenError, Output, Start,
};

use super::history::{History, disk_id};
use super::network::{Network, Payload, Transit};
use super::node::{Condition, INITIAL_MEMBERS, NODES, Node, Process, address};

/// More outputs than these in one turn are an endless loop.
const MAX_OUTPUTS: u32 = 10_000;
/// The bytes that a member may send before it must ask again.
const SEND_CREDIT: usize = 256;

pub(super) struct Cluster {
    pub(super) nodes: [Node; NODES],
    pub(super) network: Network,
    pub(super) history: History,
    pub(super) now: Duration,
    /// The methods that run many events return when this reaches zero.
    pub(super) turns_left: u32,
    /// Seeds the random generator of each start.
    pub(super) starts: u64,
    pub(super) was_wiped: bool,
}

pub(super) fn empty_disk(index: usize) -> SimDir {
    SimDir::new(Random::new(0, Stream::Disk { index }))
}

impl Cluster {
    /// Empty disks, and no process.
    pub(super) fn new() -> Cluster {
        Cluster {
            nodes: std::array::from_fn(|index| Node {
                id: NodeId(index as u64),
                disk: empty_disk(index),
                condition: Condition::Replaceable,
                process: None,
            }),
            network: Network::default(),
            history: History::default(),
            now: Duration::ZERO,
            turns_left: u32::MAX,
            starts: 0,
            was_wiped: false,
        }
    }

    fn next_random(&mut self) -> Random {
        self.starts += 1;
        Random::new(self.starts, Stream::Script)
    }

    /// Starts the initial members, and the spare node if it has files.
    pub(super) fn start_all(&mut self) {
        for node in 0..NODES {
            if node < INITIAL_MEMBERS || !self.nodes[node].disk.files("").is_empty() {
                self.start(node);
            }
        }
    }

    pub(super) fn start(&mut self, index: usize) {
        let random = self.next_random();
        let node = &mut self.nodes[index];
        if node.process.is_some() {
            return;
        }
        // `Start::Auto` hides a refused file by starting over as a new disk, which shows as a
        // missing cluster id.
        match node
            .open(Start::Auto, random, self.now)
            .and_then(Inline::new)
        {
            Ok(member) => {
                let is_member = member.member().identity().is_some();
                assert!(
                    is_member || node.condition != Condition::Intact,
                    "node {index} has given up its intact files"
                );
                self.history.started(member.member());
                let process = node.process.insert(Process::new(member));
                process.check_state(&mut self.history);
                self.turn(index);
            }
            Err(_) if node.condition == Condition::Damaged => {}
            Err(error) => panic!("node {index} does not start: {error}"),
        }
    }

    /// Kills the process. Its unfinished jobs never run.
    pub(super) fn kill(&mut self, node: usize) {
        if self.nodes[node].process.take().is_some() {
            self.nodes[node].disk.end_faults();
            for peer in (0..NODES).filter(|peer| *peer != node) {
                self.disconnect(node, peer);
            }
        }
    }

    /// Replaces a disk by an empty one. Only one disk is ever lost, so a majority keeps its data.
    pub(super) fn wipe(&mut self, node: usize) {
        if !std::mem::replace(&mut self.was_wiped, true) {
            self.kill(node);
            self.nodes[node].disk = empty_disk(node);
            self.nodes[node].condition = self.nodes[node].condition.max(Condition::Replaceable);
        }
    }

    /// Ends a run: after a power cut, every member must accept its own files and find in them what
    /// it has acknowledged.
    pub(super) fn check_restart(mut self) {
        for index in 0..NODES {
            let random = self.next_random();
            let node = &mut self.nodes[index];
            node.process = None;
            if node.disk.files("").is_empty() {
                continue;
            }
            node.disk.end_faults();
            node.disk.cut_power(true);
            // Only `Start::Restart` reports why it refuses a file. A replacement that was
            // interrupted needs `Start::Auto`.
            let has_liar = self.history.has_liar;
            let start = if node.condition == Condition::Intact || has_liar {
                Start::Restart
            } else {
                Start::Auto
            };
            match node.open(start, random, self.now) {
                Ok(parts) => self.history.started(&parts.member),
                Err(OpenError::Store(
                    StoreError::Unfit(..) | StoreError::Retired(_) | StoreError::Diverged(_),
                )) if has_liar => {}
                Err(OpenError::Store(StoreError::Absent(_) | StoreError::NoLog(_)))
                    if node.condition == Condition::Replaceable && has_liar => {}
                Err(error) => panic!("node {index} refuses its own files: {error}"),
            }
        }
    }

    /// Gives a member an input and a turn, unless it is down.
    pub(super) fn handle(&mut self, node: usize, input: Input) {
        if let Some(process) = &mut self.nodes[node].process {
            process.member.handle(input);
            self.turn(node);
        }
    }

    /// Executes the outputs of a member until it waits.
    pub(super) fn turn(&mut self, from: usize) {
        self.turns_left = self.turns_left.saturating_sub(1);
        let now = self.now;
        for _ in 0..MAX_OUTPUTS {
            let node = &mut self.nodes[from];
            let Some(process) = &mut node.process else {
                return;
            };
            match process.member.next(|| now) {
                Output::Send { to, packet } => {
                    if let Some(message) = packet.message() {
                        self.history.sent(process.disk, to, &message);
                    }
                    self.send(from, to, Payload::Packet(packet));
                }
                Output::Link(LinkOrder::Connect(to, channel)) => {
                    self.send(from, to, Payload::Connect(channel));
                }
                Output::Link(LinkOrder::Peers(peers)) => {
                    process.peers = peers.iter().map(|peer| peer.id).collect();
                }
                // A transport may keep the packets, and a step can still drop them.
                Output::Link(LinkOrder::Reset(_)) | Output::Notice(_) => {}
                Output::Run(job) => {
                    // A member stores each new disk id. The outputs before that job still belong to
                    // the previous disk.
                    if job.lane() == Lane::State {
                        process.disk = disk_id(process.member.member());
                    }
                    process.jobs.push_back(job);
                }
                Output::Publish(view) => {
                    let member = process.member.member();
                    self.history.published(member, process.disk, &view);
                }
                Output::Stop(result) => {
                    process.is_stopping = true;
                    let may_fail = process.has_io_fault
                        || node.condition == Condition::Damaged
                        || node.condition == Condition::Removed
                            && matches!(result, Err(Failure::Lost(StoreError::Unfit(..))))
                        || self.history.has_liar;
                    // No packet, damaged file or failed call may make a member break a
                    // precondition.
                    let may_fail = may_fail && !matches!(result, Err(Failure::Violation(_)));
                    assert!(result.is_ok() || may_fail, "node {from}: {result:?}");
                }
                Output::Wait(time) => {
                    process.wake = now + time;
                    process.check_turn(&mut self.history);
                    if process.is_stopping && process.jobs.is_empty() {
                        self.kill(from);
                    }
                    return;
                }
            }
        }
        panic!("node {from} never waits");
    }

    fn knows(&self, node: usize, peer: NodeId) -> bool {
        let process = self.nodes[node].process.as_ref();
        process.is_some_and(|process| process.peers.contains(&peer))
    }

    fn send(&mut self, from: usize, to: NodeId, payload: Payload) {
        if to.0 < NODES as u64 && self.knows(from, to) {
            let to = to.0 as usize;
            self.network.send(Transit { from, to, payload });
        }
    }

    /// Breaks the connection between two nodes, and notifies both.
    pub(super) fn disconnect(&mut self, a: usize, b: usize) {
        self.network.disconnect(a, b);
        for (node, peer) in [(a, self.nodes[b].id), (b, self.nodes[a].id)] {
            if self.knows(node, peer) {
                let event = LinkEvent::Broken;
                self.handle(node, Input::Link { peer, event });
            }
        }
    }

    pub(super) fn can_deliver(&self, transit: &Transit) -> bool {
        let receiver = self.nodes[transit.to].process.as_ref();
        !self.network.is_cut(transit)
            && receiver.is_none_or(|process| process.member.member().takes(transit.channel()))
    }

    /// Delivers the packet at this position of the network.
    pub(super) fn deliver(&mut self, position: usize) {
        let Transit { from, to, payload } = self.network.in_flight.remove(position);
        let sender = self.nodes[from].id;
        let receiver = self.nodes[to].id;
        let link = |peer, event| Input::Link { peer, event };
        match payload {
            _ if !self.knows(to, sender) => {
                self.handle(to, link(sender, LinkEvent::Called(Some(address(sender)))));
                if matches!(payload, Payload::Packet(packet) if packet.channel() != Channel::Datagram)
                {
                    self.disconnect(from, to);
                }
            }
            Payload::Connect(channel) => {
                self.handle(from, link(receiver, LinkEvent::Room(channel, SEND_CREDIT)));
            }
            Payload::Packet(packet) => {
                let from = sender;
                self.handle(to, Input::Packet { from, packet });
            }
        }
    }

    /// Finishes a node's oldest job on one of these lanes. Returns whether there was one.
    pub(super) fn finish_job(&mut self, node: usize, is_due: impl Fn(Lane) -> bool) -> bool {
        let Some(process) = &mut self.nodes[node].process else {
            return false;
        };
        let position = process.jobs.iter().position(|job| is_due(job.lane()));
        let Some(job) = position.and_then(|index| process.jobs.remove(index)) else {
            return false;
        };
        let lane = job.lane();
        process.member.run(job);
        if lane == Lane::Apply {
            process.check_state(&mut self.history);
        }
        self.turn(node);
        true
    }

    /// Lets time pass until the next timer, and serves it. Returns `false` if the time has reached
    /// `until` instead.
    pub(super) fn fire_timer(&mut self, until: Duration) -> bool {
        let wake = |node: usize| Some((self.nodes[node].process.as_ref()?.wake, node));
        match (0..NODES).filter_map(wake).min() {
            Some((time, node)) if time <= until && self.turns_left > 0 => {
                self.now = self.now.max(time);
                self.turn(node);
                true
            }
            _ => {
                self.now = until;
                false
            }
        }
    }

    /// Runs the next event of a fast cluster: a job, else a packet, else a timer. Returns `false`
    /// if there is none before `until`.
    pub(super) fn advance(&mut self, until: Duration) -> bool {
        if self.turns_left == 0 {
            return false;
        }
        for node in 0..NODES {
            let stalled = self.nodes[node]
                .process
                .as_ref()
                .and_then(|process| process.stalled);
            if self.finish_job(node, |lane| Some(lane) != stalled) {
                return true;
            }
        }
        let in_flight = &self.network.in_flight;
        match in_flight
            .iter()
            .position(|transit| self.can_deliver(transit))
        {
            Some(position) => self.deliver(position),
            None => return self.fire_timer(until),
        }
        true
    }

    pub(super) fn run_for(&mut self, time: Duration) {
        let until = self.now + time;
        while self.advance(until) {}
    }

    pub(super) fn write(&mut self, node: usize, padding: usize) {
        if let Some(process) = &mut self.nodes[node].process {
            process.write(&mut self.history, padding, self.now);
            self.turn(node);
        }
    }

    /// Writes through a node, and waits for the acknowledgement.
    pub(super) fn write_and_wait(&mut self, node: usize, padding: usize) {
        let before = self.history.observed();
        let until = self.now + Duration::from_secs(20);
        self.write(node, padding);
        while self.history.observed() == before {
            assert!(self.advance(until), "a write is never acknowledged");
        }
    }
}
