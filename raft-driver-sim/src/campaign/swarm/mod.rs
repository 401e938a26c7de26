//! Randomized testing of the Raft core. A seed determines the nodes, the network and a script of
//! faults.
//!
//! Each seed enables only about half of the kinds of faults ("swarm testing"), because a run
//! without partitions, for example, explores crashes more deeply. This fault phase is followed by a
//! recovery phase without faults, in which the cluster must elect a leader within a [time
//! limit](Swarm::recovery_bound) and keep it. If the nodes replicate a log, every member must also
//! apply a new command within a second time limit.
//!
//! A run is plain data, so it can be saved to a file, replayed, and [shrunk](Swarm::shrink) to a
//! smaller run that still fails.
//!
//! A cluster has up to 64 nodes, sometimes with a different election timeout on each. Most clusters
//! replicate a log, with reads, snapshots and membership changes. The faults include crashes
//! between any two actions, lost unsynced writes, pauses, clock drift, slow disks, partitions, lost
//! or late messages, prepared transfers and false hints. Invariants are checked after every step.

mod bound;
mod draw;
mod shrink;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use crate::campaign::scenario::Step;
pub use shrink::Shrunk;

use core::fmt;
use core::time::Duration;

use raft_core::state::{Role, State};
use raft_core::{Membership, NodeId, Options};
use serde::{Deserialize, Serialize};

use crate::campaign::scenario::{self, Fault, NodeFault, ScenarioError};
use crate::checker::Violation;
use crate::random::Chance;
use crate::settings::{Conditions, Settings, lease};
use crate::time::Time;
use crate::timeline::Recording;
use crate::world::{Observer, Stats, World};

/// The longest delay of a straggler, in election timeouts.
const STRAGGLER_DELAY_TIMEOUTS: u32 = 10;
/// How long the leader must keep its leadership in the recovery phase, in election timeouts.
const STABLE_TIMEOUTS: u32 = 10;

/// The complete description of one randomized run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Swarm {
    /// The seed of the network, the disks and the timers.
    pub seed: u64,
    /// The settings during the fault phase.
    pub settings: Settings,
    /// The faults, sorted by time.
    pub steps: Vec<Step>,
    /// The length of the fault phase.
    pub duration: Duration,
}

/// Statistics of a run that passed.
#[derive(Clone, Debug, PartialEq)]
pub struct Passed {
    /// How much of its time limit the recovery used, as a fraction. This is the larger of two
    /// values: one for all members to follow one leader, and one for all members to apply a new
    /// command.
    pub recovery: f64,
    /// The simulated duration of the whole run.
    pub simulated: Duration,
    /// The counters of the whole run.
    pub stats: Stats,
}

/// Why a run failed.
#[derive(Clone, Debug, PartialEq)]
pub enum Failure {
    /// An invariant was violated.
    Violation(Violation),
    /// The nodes did not agree on a leader in the recovery phase.
    NoLeader {
        /// The time limit.
        within: Duration,
        /// The command that reproduces the run.
        replay: String,
    },
    /// Some members did not apply a new command in the recovery phase.
    NotReplicated {
        /// The time limit.
        within: Duration,
        /// The command that reproduces the run.
        replay: String,
    },
    /// The leader of the recovery phase lost its leadership, or held no lease.
    LeaderLeft {
        /// The leader.
        leader: NodeId,
        /// The command that reproduces the run.
        replay: String,
    },
}

impl Failure {
    /// Whether both failures are of the same kind and, if they are violations, concern the same
    /// invariant.
    pub fn is_like(&self, other: &Failure) -> bool {
        match (self, other) {
            (Failure::Violation(a), Failure::Violation(b)) => a.invariant == b.invariant,
            (Failure::NoLeader { .. }, Failure::NoLeader { .. })
            | (Failure::NotReplicated { .. }, Failure::NotReplicated { .. })
            | (Failure::LeaderLeft { .. }, Failure::LeaderLeft { .. }) => true,
            _ => false,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Violation(violation) => write!(f, "{violation}"),
            Failure::NoLeader { within, replay } => write!(
                f,
                "after the faults ended, the nodes did not agree on a leader within {within:?}; to repeat it: {replay}"
            ),
            Failure::NotReplicated { within, replay } => write!(
                f,
                "after the faults ended, some members did not apply a new command within {within:?}; to repeat it: {replay}"
            ),
            Failure::LeaderLeft { leader, replay } => write!(
                f,
                "after the faults ended, leader {leader} lost its leadership or held no lease; to repeat it: {replay}"
            ),
        }
    }
}

impl core::error::Error for Failure {}

impl From<Violation> for Failure {
    fn from(violation: Violation) -> Self {
        Failure::Violation(violation)
    }
}

impl Swarm {
    /// Generates the run for a seed.
    pub fn new(seed: u64) -> Self {
        draw::draw(seed, None)
    }

    /// Generates the run for a seed, with a given number of nodes.
    pub fn with_nodes(seed: u64, nodes: usize) -> Self {
        draw::draw(seed, Some(nodes))
    }

    /// Validates the settings and steps. Call this on a run that was loaded from a file.
    ///
    /// # Errors
    ///
    /// Returns a [`ScenarioError`] that names an invalid option or step.
    pub fn check(&self) -> Result<(), ScenarioError> {
        World::new(&self.settings, self.seed)?;
        scenario::check_script(&self.steps, &self.settings)
    }

    /// Runs the cluster.
    ///
    /// # Errors
    ///
    /// Returns a [`Failure`] if an invariant is violated or the cluster does not recover.
    ///
    /// # Panics
    ///
    /// If the settings are invalid ([`Swarm::check`]).
    pub fn run(&self) -> Result<Passed, Failure> {
        self.run_observed(()).0
    }

    /// Runs the cluster with an observer, and returns both.
    ///
    /// # Panics
    ///
    /// If the settings are invalid ([`Swarm::check`]).
    pub fn run_observed<O: Observer>(&self, observer: O) -> (Result<Passed, Failure>, O) {
        let mut world =
            World::observed(&self.settings, self.seed, observer).expect("valid settings");
        let outcome = self.run_in(&mut world);
        (outcome, world.into_observer())
    }

    /// Runs the cluster and records everything.
    ///
    /// # Panics
    ///
    /// If the settings are invalid ([`Swarm::check`]).
    pub fn record(&self) -> Recording {
        let mut recording = scenario::record(&self.settings, self.seed, |world| {
            self.run_in(world).map(drop)
        });
        recording.header.title = Some(format!("Swarm, seed {}", self.seed));
        recording.header.notes = scenario::notes(Time::default(), &self.steps, &recording);
        recording
    }

    fn run_in<O: Observer>(&self, world: &mut World<O>) -> Result<Passed, Failure> {
        let begin = Time::default();
        let in_time = self.steps.partition_point(|step| step.at <= self.duration);
        world.run_script(begin, &self.steps[..in_time])?;
        world.run_until(begin + self.duration)?;
        world.end_faults(&self.recovery_settings());
        world.run_for(self.aftermath())?;
        let begin = world.now();
        let within = self.recovery_bound();
        world.run_until_or(begin + within, |world| self.settled_leader(world).is_some())?;
        let replay = || self.settings.replay.clone().unwrap_or_default();
        let Some(leader) = self.settled_leader(world) else {
            let replay = replay();
            return Err(Failure::NoLeader { within, replay });
        };
        let elected = share(world.now() - begin, within);
        let term = world.leading(leader);
        let replicated = match self.settings.log {
            Some(_) => self.replicate(world, leader)?,
            None => 0.0,
        };
        world.run_for(self.settings.options.election_timeout * STABLE_TIMEOUTS)?;
        if self.settled_leader(world) != Some(leader) || world.leading(leader) != term {
            let replay = replay();
            return Err(Failure::LeaderLeft { leader, replay });
        }
        Ok(Passed {
            recovery: elected.max(replicated),
            simulated: world.now() - Time::default(),
            stats: *world.stats(),
        })
    }

    /// The leader that all members follow, provided that it holds a lease if it takes one. A
    /// witness leads only until a regular voter has caught up, so it is accepted only if all
    /// regular voters have been removed.
    fn settled_leader<O: Observer>(&self, world: &World<O>) -> Option<NodeId> {
        let leader = world.agreed_leader()?;
        let state = world.state(leader)?;
        let is_settled = if matches!(state.role(), Role::Leader(role) if !role.takes_lease) {
            let mut voters = state.membership().voters();
            voters.all(|voter| self.settings.options_of(voter).witness)
        } else {
            lease(&self.settings.options_of(leader)).is_none()
                || world.lease(leader) == world.leading(leader)
        };
        is_settled.then_some(leader)
    }

    /// Proposes a command until the leader accepts it, and waits until every member has applied it.
    /// Returns the time taken, as a fraction of its limit.
    fn replicate<O: Observer>(&self, world: &mut World<O>, leader: NodeId) -> Result<f64, Failure> {
        let begin = world.now();
        let within = self.replication_bound(world, leader);
        let end = begin + within;
        let retry = self.recovery_settings().requests.delay_max;
        let proposed = loop {
            match world.propose_next(leader, 1) {
                Ok(proposed) => break Some((proposed.index, world.newest_command())),
                Err(_) if world.now() >= end => break None,
                Err(_) => world.run_for(retry)?,
            }
        };
        let applied = |world: &World<O>| {
            let members = world.state(leader).map(State::membership);
            let mut members = members.into_iter().flat_map(Membership::iter);
            proposed.is_some_and(|(index, _)| members.all(|member| world.applied(member) >= index))
        };
        let all = world.run_until_or(end, applied)?;
        let is_kept = |(index, command)| {
            let committed = world.committed(index);
            committed.is_some_and(|entry| entry.command == Some(command))
        };
        if !all || !proposed.is_some_and(is_kept) {
            let replay = self.settings.replay.clone().unwrap_or_default();
            return Err(Failure::NotReplicated { within, replay });
        }
        Ok(share(world.now() - begin, within))
    }

    /// How long the faults can still have effects after they end: until all earlier messages have
    /// arrived, slow syncs have completed and the leader's next round is acknowledged. Before that,
    /// a follower may appear to follow the leader although it has heard nothing for almost 2T and
    /// is about to campaign.
    fn aftermath(&self) -> Duration {
        let quiet = self.recovery_settings();
        let syncs = self.steps.iter().filter_map(|step| match &step.fault {
            Fault::Node(_, NodeFault::Disk(sync) | NodeFault::LogDisk(sync)) => Some(*sync.end()),
            _ => None,
        });
        let own = self.settings.log.and_then(|log| log.sync_max);
        let sync = syncs.fold(self.settings.disk.sync_max, Duration::max);
        let sync = sync.max(own.unwrap_or_default());
        let round = quiet.longest_heartbeat() + quiet.requests.delay_max * 2;
        // A leader with a log waits up to T for the target of a transfer to catch up.
        let transfer = match self.settings.log {
            Some(_) => quiet.longest_timeout() + round,
            None => Duration::ZERO,
        };
        // The sender of a prepared transfer waits for less than T.
        let delay = quiet.longest_timeout() + self.longest_delay();
        delay.max(sync) + round + quiet.disk.sync_max + transfer
    }

    /// The longest delay of a message during the faults.
    fn longest_delay(&self) -> Duration {
        let delay = |conditions: &Conditions| {
            if conditions.straggling == Chance::NEVER {
                conditions.delay_max
            } else {
                conditions.straggler_delay_max
            }
        };
        delay(&self.settings.requests).max(delay(&self.settings.responses))
    }

    /// The settings for the recovery phase: no message is lost, and no message or sync takes longer
    /// than T/100.
    fn recovery_settings(&self) -> Settings {
        let mut settings = self.settings.clone();
        let t = settings.options.election_timeout;
        settings.disk.sync_max = t / 100;
        if let Some(log) = &mut settings.log {
            log.sync_max = None;
        }
        settings.with_conditions(Conditions::delay(t / 1_000..=t / 100))
    }
}

fn share(time: Duration, limit: Duration) -> f64 {
    time.as_secs_f64() / limit.as_secs_f64()
}

impl fmt::Display for Swarm {
    /// The settings, and a line for each fault.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Settings {
            nodes,
            requests,
            disk,
            log,
            ..
        } = &self.settings;
        let protocol = self.settings.options.protocol;
        writeln!(f, "seed {}: {nodes} nodes, {protocol:?}", self.seed)?;
        for (id, options) in self.settings.all_options().enumerate() {
            writeln!(
                f,
                "  node {id}: T {:?}, heartbeat {:?}, lease {:?}{}",
                options.election_timeout,
                options.heartbeat_interval,
                options.lease,
                if options.witness { ", witness" } else { "" }
            )?;
        }
        writeln!(f, "  network: {requests:?}\n  disks: {disk:?}")?;
        if let Some(log) = log {
            let Options {
                window,
                uncommitted,
                ..
            } = self.settings.options;
            writeln!(f, "  {log:?}, window: {window}, uncommitted: {uncommitted}")?;
        }
        for step in &self.steps {
            writeln!(f, "  {step}")?;
        }
        write!(f, "  after {:?} all faults end", self.duration)
    }
}
