//! The identifiers of sessions and commands, and the outcomes of applying an entry.

use raft_core::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};

/// Identifies a client session. It is the index of the entry that opened the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SessionId(pub(crate) LogIndex);

/// Identifies a submitted command. Use it to get the command's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub(crate) u64);

/// One effect of applying an entry. Pass it to the [`Session`](crate::Session) that is waiting for
/// it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Outcome<A> {
    /// A session was opened.
    Opened {
        /// The random number by which the client recognizes its own session.
        nonce: u64,
        /// The id of the new session.
        session: SessionId,
        /// The version that all members support.
        version: u32,
    },
    /// The cluster has activated a new version, which all members support.
    Upgraded {
        /// The version.
        version: u32,
    },
    /// A command has run, in this entry or in an earlier one.
    Answered {
        /// The session.
        session: SessionId,
        /// The number of the command.
        number: u64,
        /// The result. A duplicate gets the result of the first execution.
        answer: A,
    },
    /// The session is unknown or has expired. None of the entry's commands ran.
    Forgotten {
        /// The session.
        session: SessionId,
    },
    /// Another member started with a different initial state than this replica. Report this to the
    /// operator.
    FoundersDiffer {
        /// That member.
        member: NodeId,
    },
    /// A command has run in an earlier entry, but this replica does not have its result. Either a
    /// binary with another [`Answer`](crate::StateMachine::Answer) type has stored it, or it could
    /// not be serialized.
    ResultLost {
        /// The session.
        session: SessionId,
        /// The number of the command.
        number: u64,
    },
}
