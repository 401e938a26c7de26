//! The bounds that keep the state space finite. A set of bounds is also called a box.

use core::fmt;
use core::time::Duration;

use raft_core::config::{ConfigError, Protocol};
use raft_core::{Config, Membership, NodeId, Options};
use serde::{Deserialize, Serialize};

use super::ExploreError;

/// The bounds of a search, also called its box. A search that finds no violation says nothing about
/// runs outside these bounds.
#[doc(alias = "box")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// The number of nodes, 1 to [`Bounds::MAX_NODES`]. Default: 3.
    pub nodes: usize,
    /// The highest term. A node that has reached it starts no further election. Default: 1.
    pub terms: u64,
    /// The maximum number of heartbeat rounds that a leader starts in one term, at least 1.
    /// Default: 1.
    pub rounds: u64,
    /// The protocol. Default: [`Protocol::Standard`].
    pub protocol: Protocol,
    /// Whether a node may crash after any action and restart. Default: yes.
    pub crashes: bool,
    /// Whether leaders are asked to transfer leadership. With `crashes`, they also die and leave a
    /// prepared transfer. Plain Raft has no transfers. Default: yes.
    pub transfers: bool,
    /// Whether nodes are paused and resumed. Default: no.
    pub pauses: bool,
    /// The maximum number of commands in a log. Default: `None`, which means that the nodes have no
    /// log and only elect leaders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entries: Option<u64>,
    /// Whether nodes take snapshots and compact their logs. Default: no.
    #[serde(default)]
    pub snapshots: bool,
    /// The maximum number of membership changes in a log, at most 2. Default: 0.
    #[serde(default)]
    pub changes: u64,
    /// Whether log writes are asynchronous, so that votes, heartbeats and timers can overtake them.
    /// A campaign still waits for the commits that the node has counted as a leader. Default: no.
    #[serde(default)]
    pub slow_log: bool,
    /// Whether nodes also get [`RaiseTerm`](raft_core::Event::RaiseTerm) and any true
    /// [`LearnCommit`](raft_core::Event::LearnCommit). Default: no.
    #[serde(default)]
    pub facts: bool,
    /// Whether nodes get hints, true or false, that their leader has failed. They begin without
    /// leases, and may turn leases on or off at any restart. Default: no.
    #[serde(default)]
    pub hints: bool,
}

impl Default for Bounds {
    fn default() -> Self {
        Bounds {
            nodes: 3,
            terms: 1,
            rounds: 1,
            protocol: Protocol::Standard,
            crashes: true,
            transfers: true,
            pauses: false,
            entries: None,
            snapshots: false,
            changes: 0,
            slow_log: false,
            facts: false,
            hints: false,
        }
    }
}

impl Bounds {
    /// The largest cluster that can be explored.
    pub const MAX_NODES: usize = 6;

    /// Plain Raft (only section 5.2 of the paper).
    pub fn plain(nodes: usize, terms: u64) -> Self {
        Bounds {
            protocol: Protocol::Plain,
            transfers: false,
            ..Bounds::standard(nodes, terms)
        }
    }

    /// The default protocol with crashes and transfers, without pauses.
    pub fn standard(nodes: usize, terms: u64) -> Self {
        Bounds {
            nodes,
            terms,
            ..Bounds::default()
        }
    }

    /// The configurations of the nodes, whose ids are 0 to `nodes` - 1, and their membership.
    pub(super) fn configs(&self) -> Result<(Vec<Config>, Membership), ExploreError> {
        for (name, value, least, most) in [
            ("nodes", self.nodes as u64, 1, Self::MAX_NODES as u64),
            ("terms", self.terms, 1, 1000),
            ("rounds", self.rounds, 1, 1000),
            ("entries", self.entries.unwrap_or(0), 0, 1000),
            ("changes", self.changes, 0, 2),
        ] {
            if !(least..=most).contains(&value) {
                let message = format!("{name}: {value} is not between {least} and {most}");
                return Err(ExploreError::Bounds(message));
            }
        }
        // The model's snapshots carry no membership, and with a slow log one could arrive while
        // another is being installed.
        if self.snapshots && (self.changes > 0 || self.slow_log) {
            let message = "snapshots: cannot be combined with membership changes or a slow log: explore them separately";
            return Err(ExploreError::Bounds(message.to_owned()));
        }
        if self.hints && self.protocol == Protocol::Plain {
            let message = "hints: plain Raft ignores them: use the default protocol";
            return Err(ExploreError::Bounds(message.to_owned()));
        }
        let invalid = |error: ConfigError| ExploreError::Bounds(error.to_string());
        let voters: Vec<NodeId> = (0..self.nodes as u64).map(NodeId).collect();
        let configs = voters.iter().map(|id| Config::new(*id, self.options()));
        let configs: Result<Vec<Config>, ConfigError> = configs.collect();
        let members = Membership::new(&voters).map_err(invalid)?;
        Ok((configs.map_err(invalid)?, members))
    }

    /// Whether heartbeat acknowledgements have any effect, which they do on leases and on
    /// membership changes.
    pub(super) fn counts_acks(&self) -> bool {
        self.protocol == Protocol::Standard || self.changes > 0
    }

    /// Whether leaders transfer leadership.
    pub(super) fn transfers_leadership(&self) -> bool {
        self.transfers && self.protocol == Protocol::Standard
    }

    pub(super) fn options(&self) -> Options {
        Options {
            protocol: self.protocol,
            lease: self.hints.then_some(Duration::ZERO),
            ..Options::default()
        }
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let standard = self.protocol == Protocol::Standard;
        let protocol = if standard { "standard" } else { "plain" };
        let Bounds {
            nodes,
            terms,
            rounds,
            ..
        } = self;
        write!(f, "{protocol} nodes={nodes} terms={terms} rounds={rounds}")?;
        if let Some(entries) = self.entries {
            write!(f, " entries={entries}")?;
        }
        for (shown, word) in [
            (!self.crashes, " no-crash"),
            (!self.transfers && standard, " no-transfer"),
            (self.pauses, " pause"),
            (self.snapshots, " snapshots"),
            (self.changes == 1, " one change"),
            (self.changes == 2, " two changes"),
            (self.slow_log, " slow log"),
            (self.facts, " facts"),
            (self.hints, " hints"),
        ] {
            f.write_str(if shown { word } else { "" })?;
        }
        Ok(())
    }
}
