//! A step of the model: an input to one node, and optionally a crash while the node executes the
//! resulting actions.

use core::fmt;

use raft_core::log::Change;
use raft_core::{LogPosition, Message, NodeId, Term, Timer};
use serde::{Deserialize, Serialize};

use super::bounds::Bounds;

/// An input to a node. Nodes are numbered by their ids, from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Input {
    /// The node crashes between two steps and restarts from its disk.
    Crash,
    /// The same for a leader, whose prepared transfer is then sent.
    CrashWithTransfer {
        to: u8,
    },
    /// The same, and the node turns its leases on or off.
    ToggleLease,
    /// The node gets a hint that the leader it knows has failed.
    Suspect,
    Pause,
    Resume,
    /// A client proposes an entry.
    Propose,
    /// The node takes a snapshot of everything committed, and compacts its log.
    Compact,
    /// The oldest write of a slow log is complete.
    Write,
    /// The node has received a snapshot.
    Snapshot {
        position: LogPosition,
    },
    Change(Change),
    /// This input and the next are the [facts](super::facts).
    RaiseTerm(Term),
    LearnCommit(LogPosition, Option<Term>),
    TimerFired {
        timer: Timer,
    },
    Transfer {
        to: u8,
    },
    Receive {
        from: u8,
        message: Message,
    },
}

impl Input {
    /// All inputs but messages.
    pub(super) fn without_messages(bounds: &Bounds) -> Vec<Input> {
        let timers = Timer::ALL.map(|timer| Input::TimerFired { timer });
        let transfers = (0..bounds.nodes as u8)
            .flat_map(|to| [Input::Transfer { to }, Input::CrashWithTransfer { to }]);
        let others = [
            Input::Crash,
            Input::ToggleLease,
            Input::Suspect,
            Input::Pause,
            Input::Resume,
        ]
        .into_iter();
        let others = others.chain(Input::about_log(bounds));
        others.chain(timers).chain(transfers).collect()
    }

    /// Whether the input itself restarts the node.
    pub(super) fn restarts(self) -> bool {
        matches!(
            self,
            Input::Crash | Input::CrashWithTransfer { .. } | Input::ToggleLease
        )
    }

    /// The inputs that concern only a log.
    pub(super) fn about_log(bounds: &Bounds) -> impl Iterator<Item = Input> + use<> {
        let changes = bounds.changes > 0;
        let ids = (0..bounds.nodes as u64).filter(move |_| changes);
        let changes = ids.map(NodeId).flat_map(|id| {
            [
                Change::Remove(id),
                Change::AddLearner(id),
                Change::Promote(id),
            ]
        });
        let inputs = [
            (bounds.entries > Some(0), Input::Propose),
            (bounds.snapshots, Input::Compact),
            (bounds.slow_log, Input::Write),
        ];
        let inputs = inputs.into_iter().filter(|(exists, _)| *exists);
        inputs
            .map(|(_, input)| input)
            .chain(changes.map(Input::Change))
    }

    /// The same input with each node `i` renamed to `image[i]`.
    pub(super) fn renamed(self, image: &[u8]) -> Input {
        let name = |node: u8| image[usize::from(node)];
        match self {
            Input::Transfer { to } => Input::Transfer { to: name(to) },
            Input::CrashWithTransfer { to } => Input::CrashWithTransfer { to: name(to) },
            Input::Receive { from, message } => Input::Receive {
                from: name(from),
                message: message_renamed(message, image),
            },
            Input::Change(change) => Input::Change(change_renamed(change, image)),
            Input::Crash
            | Input::ToggleLease
            | Input::Suspect
            | Input::Pause
            | Input::Resume
            | Input::Propose
            | Input::Compact
            | Input::Write
            | Input::Snapshot { .. }
            | Input::RaiseTerm(_)
            | Input::LearnCommit(..)
            | Input::TimerFired { .. } => self,
        }
    }
}

/// The same message with each node `i` renamed to `image[i]`.
pub(super) fn message_renamed(mut message: Message, image: &[u8]) -> Message {
    if let Message::AppendEntries(request) = &mut message {
        request.change = request.change.map(|change| change_renamed(change, image));
    }
    message
}

pub(super) fn change_renamed(change: Change, image: &[u8]) -> Change {
    let name = |id: NodeId| NodeId(image[id.0 as usize].into());
    match change {
        Change::AddLearner(id) => Change::AddLearner(name(id)),
        Change::Promote(id) => Change::Promote(name(id)),
        Change::Remove(id) => Change::Remove(name(id)),
        Change::Demote(id) => Change::Demote(name(id)),
    }
}

/// The point in a step at which a node crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Crash {
    /// The number of actions that were executed before the crash.
    #[serde(rename = "crashed_after")]
    pub(super) after: usize,
    /// If the crash tears a log write: how many of its entries reached the disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) written: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Step {
    pub(super) node: u8,
    #[serde(rename = "what")]
    pub(super) input: Input,
    #[serde(flatten)]
    pub(super) crash: Option<Crash>,
}

impl Step {
    /// The same step with each node `i` renamed to `image[i]`.
    pub(super) fn renamed(&self, image: &[u8]) -> Step {
        Step {
            node: image[usize::from(self.node)],
            input: self.input.renamed(image),
            ..*self
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} ", self.node)?;
        match self.input {
            Input::Crash => f.write_str("crashes and restarts")?,
            Input::CrashWithTransfer { to } => {
                write!(f, "dies, leaves a transfer to {to}, and restarts")?
            }
            Input::ToggleLease => f.write_str("turns its leases on or off, and restarts")?,
            Input::Suspect => f.write_str("gets a hint that its leader has failed")?,
            Input::Pause => f.write_str("is paused")?,
            Input::Resume => f.write_str("is resumed")?,
            Input::Propose => f.write_str("gets a command")?,
            Input::Compact => f.write_str("takes a snapshot and compacts its log")?,
            Input::Write => f.write_str("has written entries")?,
            Input::Snapshot { position } => {
                write!(f, "has received a snapshot up to {position:?}")?
            }
            Input::Change(change) => write!(f, "is asked for a change: {change:?}")?,
            Input::RaiseTerm(term) => write!(f, "is asked to raise its term to {term}")?,
            Input::LearnCommit(position, term) => {
                write!(f, "learns that {position:?} was committed by {term:?}")?
            }
            Input::TimerFired { timer } => write!(f, "{timer:?} timer fires")?,
            Input::Transfer { to } => write!(f, "is asked to transfer leadership to {to}")?,
            Input::Receive { from, message } => write!(f, "receives from {from}: {message:?}")?,
        }
        let Some(Crash { after, written }) = self.crash else {
            return Ok(());
        };
        write!(f, "; crashes after {after} actions")?;
        if let Some(written) = written {
            write!(f, " and {written} entries of a write")?;
        }
        f.write_str(" and restarts")
    }
}
