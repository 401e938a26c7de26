//! The simulated world: machines, a network, and a queue of events.

mod clock;
mod disk;
mod driver;
mod faults;
mod log;
mod machine;
mod network;
mod observer;
mod queue;
mod replicate;
mod stats;
mod status;
mod trace;

use raft_core::{Config, ConfigError, Membership, Node, NodeId};

use crate::checker::{Checker, Violation};
use crate::random::{Random, Stream};
use crate::settings::Settings;
use crate::time::{LocalTime, Time};
pub(crate) use clock::Clock;
use disk::Disk;
use log::LogDisk;
use machine::{Machine, Process};
pub(crate) use network::Network;
use queue::{Due, Queue};

pub use clock::ClockRate;
pub use log::Entry;
pub use observer::{Observation, ObservedFault, Observer};
pub use stats::Stats;
pub use trace::Trace;
pub(crate) use trace::write_message;

/// A deterministic simulation of a cluster. The [crate's documentation](crate) has an example.
///
/// Methods with a [`NodeId`] panic if the world has no such node.
#[derive(Debug)]
pub struct World<O = ()> {
    now: Time,
    machines: Vec<Machine>,
    network: Network,
    checker: Checker,
    stats: Stats,
    /// The number of commands that clients have proposed.
    commands: u64,
    seed: u64,
    queue: Queue,
    observer: O,
    settings: Settings,
}

impl World<()> {
    /// Makes a world and starts all nodes at time 0.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if no node can have these settings.
    pub fn new(settings: &Settings, seed: u64) -> Result<Self, ConfigError> {
        Self::observed(settings, seed, ())
    }
}

impl<O: Observer> World<O> {
    /// [`World::new`] with an [`Observer`].
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if no node can have these settings.
    pub fn observed(settings: &Settings, seed: u64, observer: O) -> Result<Self, ConfigError> {
        let ids: Vec<NodeId> = (0..settings.nodes as u64).map(NodeId).collect();
        let joining = settings.log.map_or(0, |log| log.joining);
        let founders = settings.nodes.saturating_sub(joining);
        let members = Membership::new(&ids[..founders])?;
        let machines = ids
            .iter()
            .enumerate()
            .map(|(index, id)| make_machine(settings, seed, index, *id, &members))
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
            machines,
            stats: Stats::default(),
            seed,
            queue: Queue::default(),
            observer,
            settings: settings.clone(),
        };
        for index in 0..world.machines.len() {
            world.start(index);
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
    /// The first [`Violation`] of an invariant. The world stops there.
    pub fn run_until(&mut self, time: Time) -> Result<(), Violation> {
        self.run_until_or(time, |_| false).map(|_| ())
    }

    /// Runs for this duration.
    ///
    /// # Errors
    ///
    /// The first [`Violation`] of an invariant.
    pub fn run_for(&mut self, duration: core::time::Duration) -> Result<(), Violation> {
        self.run_until(self.now + duration)
    }

    /// Runs until `time` or until `condition` holds, and returns whether it does. The condition is checked before the
    /// first event and after each.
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
            self.handle(due);
        }
    }

    /// The observer.
    pub fn observer(&self) -> &O {
        &self.observer
    }

    /// The observer, for changes.
    pub fn observer_mut(&mut self) -> &mut O {
        &mut self.observer
    }

    /// Ends the world and returns the observer.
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

    fn handle(&mut self, due: Due) {
        match due {
            Due::Delivery {
                from,
                to,
                message,
                entries,
            } => {
                let accepted = self.machines[to]
                    .process
                    .as_mut()
                    .is_some_and(|process| process.accept(from, message, entries));
                if accepted {
                    self.stats.count_delivered(&message, self.settings.meter);
                    self.serve(to);
                } else {
                    self.lose(from, to, &message);
                }
            }
            Due::Propose => self.clients_propose(),
            Due::Snapshot { from, to, starts } => self.snapshot_arrives(from, to, starts),
            Due::LogSynced { node, starts } => {
                if self.machines[node].starts == starts && self.machines[node].process.is_some() {
                    self.log_synced(node);
                    self.serve(node);
                }
            }
            Due::Wake { node } => {
                if self.machines[node].wake == Some(self.now) {
                    self.machines[node].wake = None;
                    self.serve(node);
                }
            }
            Due::Synced { node, starts } => {
                if self.machines[node].starts == starts && self.machines[node].process.is_some() {
                    self.machines[node].disk.synced();
                    self.observe(node, Observation::Synced);
                    self.serve(node);
                }
            }
        }
    }

    /// Starts a process from its disk.
    pub(crate) fn start(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let starts = machine.starts;
        machine.starts += 1;
        let stream = if self.settings.same_draws {
            Stream::Node { index: 0, starts }
        } else {
            Stream::Node { index, starts }
        };
        let random = Random::new(self.seed, stream);
        let durable = machine.disk.open();
        machine.log_syncs = false;
        let config = machine.config.clone();
        let restored = match &mut machine.log {
            Some(log) => Node::restore_with_log(config, durable, log.open(), random),
            None => {
                let (members, last_log) = (machine.members.clone(), machine.disk.last_log);
                let node = Node::restore(config, members, durable, last_log, random);
                node.map(Node::without_log)
            }
        };
        let local = machine.clock.read(self.now);
        match restored {
            Ok(node) => {
                let state = node.raft().state();
                if self.settings.check {
                    self.checker
                        .restored(self.now, index, local, state, &durable);
                }
                let started = Observation::State(state);
                self.observer
                    .observe(self.now, NodeId(index as u64), started);
                machine.process = Some(Process::new(node));
                self.load_snapshot(index);
                self.serve(index);
            }
            Err(error) => self.checker.refused_restore(self.now, index, &error),
        }
    }
}

fn make_machine(
    settings: &Settings,
    seed: u64,
    index: usize,
    id: NodeId,
    members: &Membership,
) -> Result<Machine, ConfigError> {
    // Clocks show different times, so that code that compares them fails.
    let shown = LocalTime::from_nanos((index as u64 + 1) * 1_000_000_007);
    Ok(Machine {
        config: Config::new(id, settings.options_of(id))?,
        members: members.clone(),
        log: settings.log.map(|log| {
            let founds = members.slot_of(id).is_some();
            LogDisk::new(id, founds.then(|| members.clone()), log.sync_max)
        }),
        log_syncs: false,
        clock: Clock::new(shown),
        disk: Disk::new(settings.disk, Random::new(seed, Stream::Disk { index })),
        process: None,
        starts: 0,
        paused: false,
        interrupt: None,
        wake: None,
    })
}
