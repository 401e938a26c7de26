//! The settings of a simulated cluster: its nodes, network, disks and log.

use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::config::Protocol;
use raft_core::{NodeId, Options};
use serde::{Deserialize, Serialize};

use crate::random::Chance;

/// The settings of a [`World`](crate::World), which together with a seed determine a run. The nodes
/// have the ids 0 to `nodes` - 1. All of them are voters, except for those in
/// [`LogOptions::joining`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// The number of nodes, 1 to [`Membership::MAX_MEMBERS`](raft_core::Membership::MAX_MEMBERS).
    /// Default: 3.
    pub nodes: usize,
    /// The options of every node that has no entry in `node_options`.
    pub options: Options,
    /// Options for individual nodes. Default: none. All nodes must use the same [`Protocol`].
    pub node_options: BTreeMap<NodeId, Options>,
    /// The network conditions for requests (see
    /// [`MessageKind::is_request`](raft_core::message::MessageKind::is_request)).
    pub requests: Conditions,
    /// The network conditions for responses.
    pub responses: Conditions,
    /// The behaviour of every node's disk.
    pub disk: DiskOptions,
    /// Whether and how the nodes replicate a log. Default: they only elect leaders.
    #[serde(default)]
    pub log: Option<LogOptions>,
    /// Whether heartbeats and granted votes reset the election timer (section 5.2 of the paper).
    /// Default: yes. If false, the simulated driver ignores those resets, and a running election
    /// timer keeps its deadline. That makes leases unsafe, so use it only with [`Protocol::Plain`].
    pub postponing: bool,
    /// A factor by which the simulated driver multiplies the heartbeat interval. Default: 1. Use it
    /// to see what happens when the interval exceeds a third of the election timeout, which the
    /// core does not accept as a configuration.
    pub heartbeat_stretch: u32,
    /// Whether all nodes get the same random numbers, and therefore the same election timeouts.
    /// Default: no.
    pub same_draws: bool,
    /// Whether invariants are checked after every step. Default: yes.
    pub check: bool,
    /// Whether [`Stats`](crate::Stats) counts bytes. Default: no.
    pub meter: bool,
    /// The command that reproduces the run. It is included in the message of a violation.
    pub replay: Option<String>,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            nodes: 3,
            options: Options::default(),
            node_options: BTreeMap::new(),
            requests: Conditions::default(),
            responses: Conditions::default(),
            disk: DiskOptions::default(),
            log: None,
            postponing: true,
            heartbeat_stretch: 1,
            same_draws: false,
            check: true,
            meter: false,
            replay: None,
        }
    }
}

impl Settings {
    /// Sets the same network conditions for requests and responses.
    #[must_use]
    pub fn with_conditions(mut self, conditions: Conditions) -> Self {
        self.requests = conditions;
        self.responses = conditions;
        self
    }

    /// Returns the options of a node.
    pub fn options_of(&self, node: NodeId) -> Options {
        *self.node_options.get(&node).unwrap_or(&self.options)
    }

    /// The longest heartbeat interval of any node.
    pub(crate) fn longest_heartbeat(&self) -> Duration {
        let intervals = self.all_options().map(|options| options.heartbeat_interval);
        intervals.max().unwrap_or_default()
    }

    /// The longest election timeout of any node.
    pub(crate) fn longest_timeout(&self) -> Duration {
        let timeouts = self.all_options().map(|options| options.election_timeout);
        timeouts.max().unwrap_or_default()
    }

    /// The configurations of all nodes, ascending by id.
    pub(crate) fn all_options(&self) -> impl Iterator<Item = Options> {
        (0..self.nodes as u64).map(|id| self.options_of(NodeId(id)))
    }
}

/// The duration of leases with these options, in whole microseconds: the configured one, or 0.8 T.
/// Plain Raft has none, and zero means none.
pub(crate) fn lease(options: &Options) -> Option<Duration> {
    let lease = options.lease.unwrap_or(options.election_timeout * 4 / 5);
    let lease = Duration::from_micros(lease.as_micros() as u64);
    (options.protocol == Protocol::Standard && !lease.is_zero()).then_some(lease)
}

/// The delays and faults of a network. Each message has its own delay, so messages can be
/// reordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conditions {
    /// The shortest delay.
    pub delay_min: Duration,
    /// The longest delay. Delays are uniform between the two.
    pub delay_max: Duration,
    /// The probability that a message is lost.
    pub loss: Chance,
    /// The probability that a message is delivered twice. Each copy has its own delay.
    pub duplication: Chance,
    /// The probability that a copy is a straggler, which is delayed for longer than `delay_max`.
    pub straggling: Chance,
    /// The shortest delay of a straggler. Values below `delay_max` are raised to it. Default: 0.
    #[serde(default)]
    pub straggler_delay_min: Duration,
    /// The longest delay of a straggler.
    pub straggler_delay_max: Duration,
}

impl Conditions {
    /// A network with these delays and without faults.
    pub const fn delay(range: RangeInclusive<Duration>) -> Self {
        Conditions {
            delay_min: *range.start(),
            delay_max: *range.end(),
            loss: Chance::NEVER,
            duplication: Chance::NEVER,
            straggling: Chance::NEVER,
            straggler_delay_min: Duration::ZERO,
            straggler_delay_max: *range.end(),
        }
    }

    /// Sets the probability that a message is lost.
    #[must_use]
    pub const fn with_loss(mut self, loss: Chance) -> Self {
        self.loss = loss;
        self
    }

    /// Sets the probability that a message is delivered twice.
    #[must_use]
    pub const fn with_duplication(mut self, duplication: Chance) -> Self {
        self.duplication = duplication;
        self
    }

    /// Sets the probability of stragglers, and their longest delay.
    #[must_use]
    pub const fn with_stragglers(mut self, straggling: Chance, delay_max: Duration) -> Self {
        self.straggling = straggling;
        self.straggler_delay_max = delay_max;
        self
    }
}

impl Default for Conditions {
    /// A local network: 0.1 to 1 ms, and no faults.
    fn default() -> Self {
        Self::delay(Duration::from_micros(100)..=Duration::from_millis(1))
    }
}

/// How the nodes replicate and compact their log, and how clients load it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOptions {
    /// How many nodes, those with the highest ids, are not initial members. They wait until they
    /// are added. Default: 0.
    pub joining: usize,
    /// The number of committed entries between two snapshots. Default: no snapshots.
    pub snapshot_every: Option<u64>,
    /// How many entries that its snapshot covers a node keeps in its log. Default: 0.
    pub keep: u64,
    /// The interval at which clients send a command and a read to every node that believes it is
    /// the leader. Default: never.
    pub propose_every: Option<Duration>,
    /// The longest duration of a log sync. Default: as in [`Settings::disk`].
    pub sync_max: Option<Duration>,
    /// The size of a command in bytes, for [`Settings::meter`]. Default: 8.
    pub command_bytes: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions {
            joining: 0,
            snapshot_every: None,
            keep: 0,
            propose_every: None,
            sync_max: None,
            command_bytes: 8,
        }
    }
}

/// The behaviour of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskOptions {
    /// The shortest sync. Default: 0.
    pub sync_min: Duration,
    /// The longest sync. Durations are uniform between the two. Default: 0.
    pub sync_max: Duration,
    /// The behaviour of the node during a sync.
    pub syncing: Syncing,
}

impl Default for DiskOptions {
    fn default() -> Self {
        DiskOptions {
            sync_min: Duration::ZERO,
            sync_max: Duration::ZERO,
            syncing: Syncing::Blocks,
        }
    }
}

/// The behaviour of a node during a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Syncing {
    /// The node blocks until the sync completes, like a single-threaded driver.
    Blocks,
    /// The node keeps handling events, but the resulting actions wait for the sync.
    Pipelines,
    /// The node continues as if the write were already durable, like a disk that acknowledges a
    /// sync too early. This violates the core's contract, so the checker will find lost votes.
    IsIgnored,
}
