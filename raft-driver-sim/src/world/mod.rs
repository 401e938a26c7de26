//! A discrete-event simulation of Raft cores, with their machines and network. Every random choice
//! derives from the seed, and simultaneous events run in the order in which they were scheduled, so
//! a run can be reproduced exactly.

mod clients;
mod clock;
mod disk;
mod driver;
mod events;
mod faults;
mod log;
mod machine;
mod network;
mod observer;
mod prepared;
mod queue;
mod replicate;
mod stats;
mod step;
mod trace;

use core::time::Duration;

use raft_core::config::ConfigError;
use raft_core::log::Change;
use raft_core::report::ProposalRefusal;
use raft_core::state::{Role, RoleKind, State};
use raft_core::{Event, HardState, LogIndex, LogPosition, Membership, NodeId, Term, Timer};

use crate::checker::{Checker, Invariant, Violation, logs};
use crate::conformance::Conformance;
use crate::random::{Random, Stream};
use crate::settings::{Conditions, DiskOptions, Settings};
use crate::time::{LocalTime, Time};
pub(crate) use clock::Clock;
use machine::{Machine, Process};
pub(crate) use network::Network;
use queue::{Due, Queue};

pub use clock::ClockRate;
pub use log::Entry;
pub use observer::{Observation, ObservedFault, Observer};
pub use stats::Stats;
pub use trace::Trace;
pub(crate) use trace::write_message;

/// A deterministic simulation of a cluster of Raft cores. The [crate documentation](crate) has an
/// example.
///
/// Methods that take a [`NodeId`] panic if the world has no such node.
#[derive(Debug)]
pub struct World<O = ()> {
    now: Time,
    machines: Vec<Machine>,
    network: Network,
    checker: Checker,
    stats: Stats,
    /// The number of commands that clients have proposed.
    commands: u64,
    /// The number of reads that a leader has accepted.
    reads: u64,
    seed: u64,
    queue: Queue,
    observer: O,
    settings: Settings,
}

impl World<()> {
    /// Creates a world and starts all nodes at time 0.
    ///
    /// # Errors
    ///
    /// Returns [`ConfigError`] if the settings are invalid.
    pub fn new(settings: &Settings, seed: u64) -> Result<Self, ConfigError> {
        Self::observed(settings, seed, ())
    }
}

impl<O: Observer> World<O> {
    /// Like [`World::new`], with an [`Observer`] that receives everything that happens.
    ///
    /// # Errors
    ///
    /// Returns [`ConfigError`] if the settings are invalid.
    pub fn observed(settings: &Settings, seed: u64, observer: O) -> Result<Self, ConfigError> {
        let ids: Vec<NodeId> = (0..settings.nodes as u64).map(NodeId).collect();
        let joining = settings.log.map_or(0, |log| log.joining);
        let initial_members = settings.nodes.saturating_sub(joining);
        let members = Membership::new(&ids[..initial_members])?;
        let machines = ids
            .iter()
            .enumerate()
            .map(|(index, id)| Machine::new(settings, seed, index, *id, &members))
            .collect::<Result<Vec<Machine>, ConfigError>>()?;
        let mut world = World {
            now: Time::default(),
            network: Network::new(
                settings.nodes,
                settings.requests,
                settings.responses,
                Random::new(seed, Stream::Network),
            ),
            checker: Checker::new(settings, seed),
            commands: 0,
            reads: 0,
            machines,
            stats: Stats::default(),
            seed,
            queue: Queue::default(),
            observer,
            settings: settings.clone(),
        };
        if settings.check && settings.log.is_some() && settings.nodes <= Conformance::MAX_NODES {
            world.checker.conformance = Some(Conformance::new(settings.nodes, &members));
        }
        for index in 0..world.machines.len() {
            events::start(&mut world, index);
        }
        if settings.log.is_some_and(|log| log.propose_every.is_some()) {
            world.queue.push(world.now, Due::Propose);
        }
        Ok(world)
    }

    /// Runs all events up to `time`.
    ///
    /// # Errors
    ///
    /// Returns the first [`Violation`] of an invariant. The world does not advance past it.
    pub fn run_until(&mut self, time: Time) -> Result<(), Violation> {
        self.run_until_or(time, |_| false).map(|_| ())
    }

    /// Runs for this duration.
    ///
    /// # Errors
    ///
    /// The first [`Violation`] of an invariant.
    pub fn run_for(&mut self, duration: Duration) -> Result<(), Violation> {
        self.run_until(self.now + duration)
    }

    /// Runs until `time` or until `condition` holds, and returns whether it does. The condition is
    /// checked before the first event and after each.
    ///
    /// # Errors
    ///
    /// The first [`Violation`] of an invariant.
    pub fn run_until_or(
        &mut self,
        time: Time,
        mut condition: impl FnMut(&Self) -> bool,
    ) -> Result<bool, Violation> {
        loop {
            if let Some(violation) = self.checker.violation() {
                return Err(violation.clone());
            }
            if condition(self) {
                return Ok(true);
            }
            let Some((now, due)) = self.queue.pop(time) else {
                self.now = self.now.max(time);
                return Ok(false);
            };
            self.now = now;
            self.stats.events += 1;
            events::handle(self, due);
        }
    }

    /// The observer.
    pub fn observer(&self) -> &O {
        &self.observer
    }

    /// A mutable reference to the observer.
    pub fn observer_mut(&mut self) -> &mut O {
        &mut self.observer
    }

    /// Consumes the world and returns the observer.
    pub fn into_observer(self) -> O {
        self.observer
    }

    pub(crate) fn local_now(&self, index: usize) -> LocalTime {
        self.machines[index].clock.read(self.now)
    }

    pub(crate) fn fault(&mut self, index: usize, fault: ObservedFault) {
        self.observe(index, Observation::Fault(fault));
    }

    pub(crate) fn observe(&mut self, index: usize, observation: Observation<'_>) {
        self.observer
            .observe(self.now, NodeId(index as u64), observation);
    }

    /// Proposes commands to a node, and returns the log position of the last one. The commands are
    /// committed once an entry with that index and term is applied. Requires [`Settings::log`].
    ///
    /// # Errors
    ///
    /// Returns the reason if the node refuses. A node that is down or suspended refuses as if it
    /// were not the leader.
    pub fn propose(
        &mut self,
        node: NodeId,
        commands: &[u64],
    ) -> Result<LogPosition, ProposalRefusal> {
        clients::propose(self, node, commands)
    }

    /// Starts a linearizable read on a node, and returns whether the node accepted it. A newly
    /// elected leader may still reject it later. The checker verifies that the read observes
    /// everything that was committed before it started.
    pub fn read(&mut self, node: NodeId) -> bool {
        clients::read(self, node)
    }

    /// Makes a node take a snapshot of everything that it has applied, and compact its log except
    /// for the last `keep` entries that the snapshot covers. Entries that follow a snapshot just
    /// sent to another node are kept too.
    pub fn compact(&mut self, node: NodeId, keep: u64) {
        replicate::compact(self, node, keep)
    }

    /// Asks a node to change the membership (see [`Event::ChangeMembers`]).
    pub fn change_members(&mut self, node: NodeId, change: Change) {
        let since = None;
        self.deliver(node, Event::ChangeMembers { change, since });
    }

    /// Gives a running node an event that is neither a message nor a timer.
    pub(crate) fn deliver(&mut self, node: NodeId, event: Event) {
        let index = self.index(node);
        driver::deliver_event(self, index, event);
    }

    /// Ignores the violations of all other invariants.
    pub(crate) fn check_only(&mut self, invariant: Invariant) {
        self.checker.only = Some(invariant);
    }

    /// The checker of the specification, if the nodes have a log.
    pub(crate) fn conformance(&mut self) -> Option<&mut Conformance> {
        self.checker.conformance.as_mut()
    }

    /// Proposes `count` commands with unique values. The result is as for [`World::propose`].
    pub(crate) fn propose_next(
        &mut self,
        node: NodeId,
        count: u32,
    ) -> Result<LogPosition, ProposalRefusal> {
        let first = self.commands + 1;
        self.commands += u64::from(count);
        let commands: Vec<u64> = (first..=self.commands).collect();
        clients::propose(self, node, &commands)
    }

    /// An entry in a node's log. `None` if the log does not hold it.
    pub fn entry(&self, node: NodeId, index: LogIndex) -> Option<Entry> {
        let log = self.machines[self.index(node)].log.as_ref()?;
        log.written().entry(index).copied()
    }

    /// The entries in a node's log, excluding those that were compacted.
    pub fn entries(&self, node: NodeId) -> impl Iterator<Item = &Entry> {
        let log = self.machines[self.index(node)].log.as_ref();
        log.into_iter().flat_map(|log| log.written().entries())
    }

    /// The number of the newest command that was proposed.
    pub(crate) fn newest_command(&self) -> u64 {
        self.commands
    }

    /// The entry that nodes have applied at this index.
    pub(crate) fn committed(&self, index: LogIndex) -> Option<Entry> {
        logs::committed_entry(&self.checker, index)
    }

    /// The last entry that a node's state machine has applied. Zero while the node is down.
    pub fn applied(&self, node: NodeId) -> LogIndex {
        let process = self.machines[self.index(node)].process.as_ref();
        process.map_or(LogIndex(0), |process| process.applied)
    }

    /// The current simulated time.
    pub fn now(&self) -> Time {
        self.now
    }

    /// The seed of the world.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// The ids of all nodes, ascending.
    pub fn node_ids(&self) -> impl Iterator<Item = NodeId> + use<O> {
        (0..self.machines.len() as u64).map(NodeId)
    }

    /// Whether the links between two nodes work in both directions.
    pub fn are_linked(&self, a: NodeId, b: NodeId) -> bool {
        let a = self.index(a);
        let b = self.index(b);
        !self.network.is_cut(a, b) && !self.network.is_cut(b, a)
    }

    /// The state of a node. `None` while it is down.
    pub fn state(&self, node: NodeId) -> Option<&State> {
        self.process(node)
            .map(|process| process.node.raft().state())
    }

    /// The term and vote that are durable on a node's disk.
    pub fn durable(&self, node: NodeId) -> HardState {
        self.machines[self.index(node)].disk.durable
    }

    /// The last log position that was set with [`World::set_log_tail`].
    pub fn last_log(&self, node: NodeId) -> LogPosition {
        self.machines[self.index(node)].disk.last_log
    }

    /// The reading of a node's clock.
    pub fn local_time(&self, node: NodeId) -> LocalTime {
        self.local_now(self.index(node))
    }

    /// Whether the link from one node to another is cut.
    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.network.is_cut(self.index(from), self.index(to))
    }

    /// The remaining time of a node's election timer, and the duration that it was set to. `None`
    /// while it is not set.
    pub fn election_timer(&self, node: NodeId) -> Option<(Duration, Duration)> {
        let now = self.local_time(node);
        let process = self.process(node)?;
        let due = process.node.deadlines().get(Timer::Election)?;
        Some((due - now, process.election_set_to))
    }

    /// The behaviour of a node's disk.
    pub fn disk(&self, node: NodeId) -> DiskOptions {
        self.machines[self.index(node)].disk.options
    }

    /// The conditions of requests and responses on links without conditions of their own.
    pub fn conditions(&self) -> (Conditions, Conditions) {
        (self.network.requests, self.network.responses)
    }

    /// Whether a node's process is suspended.
    pub fn is_paused(&self, node: NodeId) -> bool {
        self.machines[self.index(node)].paused
    }

    /// The term in which a node is leader, according to the actions that it has executed. Another
    /// node may already lead a higher term.
    pub fn leading(&self, node: NodeId) -> Option<Term> {
        self.process(node).and_then(|process| process.leading)
    }

    /// The running leader of the highest term, and that term.
    pub fn leader(&self) -> Option<(NodeId, Term)> {
        self.node_ids()
            .filter_map(|node| Some((node, self.leading(node)?)))
            .max_by_key(|(_, term)| *term)
    }

    /// The term of a node's lease, if the lease is valid according to the node's own clock.
    pub fn lease(&self, node: NodeId) -> Option<Term> {
        let now = self.local_time(node);
        self.process(node)?.node.lease().valid_at(now)
    }

    /// The leader, if all members including learners are running, are in its term and follow it.
    pub fn agreed_leader(&self) -> Option<NodeId> {
        let (leader, term) = self.leader()?;
        self.state(leader)?
            .membership()
            .iter()
            .all(|node| {
                self.state(node).is_some_and(|state| {
                    let kind = state.role().kind();
                    state.current_term() == term
                        && state.leader() == Some(leader)
                        && matches!(kind, RoleKind::Follower | RoleKind::Leader)
                })
            })
            .then_some(leader)
    }

    /// The highest term of any node. For a node that is down, the term on its disk is used.
    pub fn highest_term(&self) -> Term {
        self.node_ids()
            .map(|node| match self.state(node) {
                Some(state) => state.current_term(),
                None => self.durable(node).current_term,
            })
            .max()
            .unwrap_or_default()
    }

    /// The role of a node. `None` while it is down.
    pub fn role(&self, node: NodeId) -> Option<&Role> {
        self.state(node).map(State::role)
    }

    /// The counters of the world.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The violation that stopped the world.
    pub fn violation(&self) -> Option<&Violation> {
        self.checker.violation()
    }

    fn process(&self, node: NodeId) -> Option<&Process> {
        self.machines[self.index(node)].process.as_ref()
    }

    pub(crate) fn index(&self, node: NodeId) -> usize {
        let index = node.0 as usize;
        assert!(
            index < self.machines.len(),
            "the world has the nodes 0 to {}, not {node}",
            self.machines.len() - 1
        );
        index
    }
}
