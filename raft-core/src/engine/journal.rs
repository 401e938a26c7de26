//! Records what a [`Node`](crate::Node) does, so that `raft-driver-sim` can check it against the
//! proved specification.
//!
//! Without the feature `conformance`, the journal has no size and its calls compile to nothing.
//! With it, nothing is recorded until the first `Node::take_journal`. So a program behaves the same
//! if another crate in its build enables the feature.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::action::Action;
use crate::event::Event;
use crate::state::State;
use crate::types::{HardState, LogIndex, LogPosition, NodeId, Term};

/// One thing that a node has done.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Entry {
    /// The node was restored from records with this hard state. Its first step follows.
    Restored(HardState),
    /// The core has taken a step.
    Stepped(Box<Step>),
    /// The node has executed an action. A message is recorded as it leaves, after any splitting.
    Executed(Action),
    /// The node has asked for a sync of all its records.
    SyncBegan,
    /// The driver has completed that sync.
    Synced,
    /// A read has made progress.
    Read(ReadStep),
}

/// A step of the core.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Step {
    /// `None` for the step that restores the core.
    pub event: Option<Event>,
    /// The actions of the step, which the node executes later.
    pub actions: Vec<Action>,
    /// The state after the step.
    pub state: State,
}

impl Entry {
    pub(crate) fn stepped(event: Option<Event>, actions: &[Action], state: &State) -> Entry {
        Entry::Stepped(Box::new(Step {
            event,
            actions: actions.to_vec(),
            state: state.clone(),
        }))
    }
}

/// Identifies a request for terms or for a read index: its sender, the start of that node, and a
/// count. A repeated request has the same id.
pub type RequestId = (NodeId, u64, u64);

/// A step of the protocol for reads. Each start of a node numbers its own reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReadStep {
    /// The node has accepted this read.
    Began(u64),
    /// It has asked a voter for its term, or the leader for a read index.
    Asked(RequestId),
    /// As the leader, it has accepted a request for a read index.
    Accepted(RequestId),
    /// It has responded to a request with this term.
    Answered(RequestId, Term),
    /// As the leader, it has confirmed reads with this read index, because a majority has answered.
    Confirmed(Reader, LogIndex),
    /// It has confirmed reads because its lease is valid.
    Leased(Reader),
    /// It has served this read from the entries up to this one.
    Served(u64, LogPosition),
    /// This read has failed.
    Failed(u64),
}

/// What a leader confirms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reader {
    /// One of its own reads.
    Local(u64),
    /// A follower's request for a read index.
    Follower(RequestId),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Journal {
    /// `None` until the recording begins.
    #[cfg(feature = "conformance")]
    pub(crate) entries: Option<Vec<Entry>>,
}

impl Journal {
    #[inline(always)]
    pub(crate) fn is_recording(&self) -> bool {
        cfg_select! {
            feature = "conformance" => self.entries.is_some(),
            _ => false,
        }
    }

    /// Adds an entry during a recording.
    #[inline(always)]
    pub(crate) fn note(&mut self, entry: impl FnOnce() -> Entry) {
        #[cfg(feature = "conformance")]
        if let Some(entries) = &mut self.entries {
            entries.push(entry());
        }
        #[cfg(not(feature = "conformance"))]
        let _ = entry;
    }

    #[inline(always)]
    pub(crate) fn note_read(&mut self, step: ReadStep) {
        self.note(|| Entry::Read(step));
    }
}
