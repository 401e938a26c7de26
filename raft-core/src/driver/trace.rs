//! The trace format: one JSON header line, followed by one JSON record per event. Drivers write
//! traces, and the simulator renders them as timelines. The records are in time order, and a node
//! appends a new header when it restarts.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::action::Action;
use crate::config::{Config, Protocol};
use crate::event::Event;
use crate::message::Message;
use crate::state::State;
use crate::types::NodeId;

/// The version of the format: the value of `raft_trace` in a header.
pub const TRACE_VERSION: u32 = 1;

/// The first line of a trace. Times and durations are in nanoseconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Header {
    /// [`TRACE_VERSION`].
    pub raft_trace: u32,
    /// The voters.
    pub voters: Vec<NodeId>,
    /// The node that wrote the trace. `None` for a simulation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The title of the rendered timeline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The seed of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    /// The command that reproduces the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// The election timeout T.
    pub election_timeout: u64,
    /// The interval between two heartbeat rounds.
    pub heartbeat_interval: u64,
    /// The length of a lease. None in plain Raft.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<u64>,
    /// The protocol.
    pub protocol: Protocol,
    /// Whether heartbeats and granted votes restart the election timeout. A correct driver has
    /// `true`.
    #[serde(default = "yes", skip_serializing_if = "is_true")]
    pub postponing: bool,
    /// The factor by which the driver lengthens the heartbeat interval. A correct driver has 1.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub heartbeats_stretched: u32,
    /// The Unix time at `t` = 0, for a real node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unix_time: Option<u64>,
    /// The end of the run. Default: the time of the last record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<u64>,
    /// The violation or failure of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The steps of the script and their times.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<(u64, String)>,
}

const fn yes() -> bool {
    true
}

const fn one() -> u32 {
    1
}

// serde passes references.
#[allow(clippy::trivially_copy_pass_by_ref)]
const fn is_true(value: &bool) -> bool {
    *value
}

#[allow(clippy::trivially_copy_pass_by_ref)]
const fn is_one(value: &u32) -> bool {
    *value == 1
}

impl Header {
    /// The header for a trace of these voters, which all use `config`.
    pub fn of_config(config: &Config, voters: impl IntoIterator<Item = NodeId>) -> Self {
        Header {
            raft_trace: TRACE_VERSION,
            voters: voters.into_iter().collect(),
            node: None,
            title: None,
            seed: None,
            command: None,
            election_timeout: nanos(config.election_timeout()),
            heartbeat_interval: nanos(config.heartbeat_interval()),
            lease: config.lease().map(nanos),
            protocol: config.protocol(),
            postponing: true,
            heartbeats_stretched: 1,
            unix_time: None,
            end: None,
            failure: None,
            notes: Vec::new(),
        }
    }
}

/// A line of a trace after the first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record<F = ()> {
    /// The time in nanoseconds since the trace began.
    pub t: u64,
    /// The node.
    pub node: NodeId,
    /// The event, action or fault.
    #[serde(flatten)]
    pub what: What<F>,
    /// The node's state after a start or an event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<State>,
}

/// The content of a record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum What<F = ()> {
    /// The node started from its disk.
    Started {},
    /// The core handled an event.
    Event(Event),
    /// The driver executed an action. For a `Persist`, this is the start of the write.
    Action(Action),
    /// A write is durable. Without this record, the write took no time.
    Synced {},
    /// A message was sent and will arrive. Only simulations record this.
    InFlight {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: Message,
        /// The time of arrival.
        arrives: u64,
    },
    /// A message from this node was lost. Only simulations record this.
    Lost {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// The node had a fault. Only simulated nodes record this.
    Fault(F),
    /// Records were dropped, because the trace could not be written fast enough.
    Dropped {
        /// The number of missing records. Traces of 0.1.8 and earlier have zero, with a state, in
        /// place of [`Event::RaiseTerm`] and [`Event::LearnCommit`].
        count: u64,
    },
    /// The node was shut down on request.
    Stopped {},
}

/// Nanoseconds; saturates on overflow.
fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
