//! Recordings and their pictures. A [`Recording`] has everything that happened in a run. A [`Timeline`] is made from it,
//! and is drawn as a page to walk through ([`Timeline::page`]) or as a still picture ([`Timeline::svg`]).
//!
//! ```
//! use std::time::Duration;
//! use raft_driver_sim::timeline::{Recorder, Timeline, header_of};
//! use raft_driver_sim::{Settings, World};
//!
//! let settings = Settings::default();
//! let mut world = World::observed(&settings, 42, Recorder::default())?;
//! world.run_for(Duration::from_secs(2))?;
//! let now = world.now();
//! let recording = world.into_observer().finish(header_of(&settings, 42), now);
//! let timeline = Timeline::new(&recording);
//! assert!(timeline.page().contains("<canvas"));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod build;
mod lease;
mod log;
mod merge;
mod messages;
mod page;
mod record;
mod svg;
mod text;

use raft_core::{MessageKind, NodeId, RoleKind, Timer};
use serde::Serialize;

pub use crate::former::in_timeline::*;
pub use log::{Batch, LogHistory, Mark, Positions};
pub use merge::merge;
pub use raft_core::trace::{Header, TRACE_VERSION};
pub use record::{Record, Recorder, Recording, RecordingError, What, header_of};

/// The data of a picture. Times are in nanoseconds since the start of the recording.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Timeline {
    /// The header of the recording.
    pub header: Header,
    /// The end of the recording.
    pub end: u64,
    /// A lane for each voter.
    pub lanes: Vec<Lane>,
    /// The messages, ordered by the time of sending.
    pub messages: Vec<Arrow>,
    /// The cut links.
    pub cuts: Vec<Cut>,
    /// All events and faults, in order.
    pub moments: Vec<Moment>,
    /// The names of the values in [`Moment::state`].
    pub fields: Vec<&'static str>,
}

impl Timeline {
    /// The number of times that a node became the leader.
    pub fn leaderships(&self) -> usize {
        let roles = self.lanes.iter().flat_map(|lane| &lane.roles);
        roles.filter(|span| span.role == RoleKind::Leader).count()
    }
}

/// The lane of a node.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Lane {
    /// The node.
    pub node: NodeId,
    /// Whether the recording has events of this node. Otherwise only messages of other nodes tell of it.
    pub traced: bool,
    /// The roles. The node was down between two spans that do not touch.
    pub roles: Vec<RoleSpan>,
    /// The timers.
    pub timers: Vec<Bar>,
    /// The times of a valid lease.
    pub leases: Vec<Span>,
    /// The times of disk writes.
    pub writes: Vec<Span>,
    /// The times when the process was suspended.
    pub pauses: Vec<Span>,
    /// The log.
    pub log: LogHistory,
}

/// A span of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Span {
    /// The start.
    pub from: u64,
    /// The end.
    pub to: u64,
}

/// A role in a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct RoleSpan {
    /// The time in this role and term.
    #[serde(flatten)]
    pub span: Span,
    /// The role.
    pub role: RoleKind,
    /// The term.
    pub term: u64,
}

/// A running timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Bar {
    /// The time until the timer fired, was set again or was cancelled.
    #[serde(flatten)]
    pub span: Span,
    /// The time at which the timer was due.
    pub due: u64,
    /// The timer.
    pub timer: Timer,
    /// Whether the timer fired.
    pub fired: bool,
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Arrow {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The kind of message.
    pub kind: MessageKind,
    /// The time of sending.
    pub sent: u64,
    /// The time of the arrival or loss, if it is known.
    pub ends: Option<u64>,
    /// Whether the message was lost.
    pub lost: bool,
    /// The content in a few words.
    pub label: String,
    /// Whether the message is a refusal.
    pub refuses: bool,
    /// The number of log entries in the message.
    pub entries: u32,
    /// The index of the moment in which the receiver handled the message.
    pub taken: Option<u32>,
}

/// A cut link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Cut {
    /// The time without messages.
    #[serde(flatten)]
    pub span: Span,
    /// The sender of the lost messages.
    pub sender: NodeId,
    /// Their receiver.
    pub receiver: NodeId,
}

/// An event with its effects, or a fault.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Moment {
    /// The time.
    pub t: u64,
    /// The node.
    pub node: NodeId,
    /// The event or fault.
    pub what: String,
    /// The kind of the received message, if the event is a message.
    pub kind: Option<MessageKind>,
    /// The change of role, term or leader, if there was one.
    pub change: Option<Change>,
    /// The actions.
    pub actions: Vec<String>,
    /// The state of the node, in the order of [`Timeline::fields`], if it changed.
    pub state: Option<Vec<String>>,
}

/// A change of role, term or leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Change {
    /// The new role.
    pub role: RoleKind,
    /// The new term.
    pub term: u64,
    /// The new leader.
    pub leader: Option<NodeId>,
    /// The reason.
    pub reason: String,
}
