//! The names of sessions and commands, and the outcomes that refer to them.

use raft_core::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};

/// The identity of a session: the entry that opened it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SessionId(pub(crate) LogIndex);

/// A command under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub(crate) u64);

/// The outcome of a part of an entry, for the session that waits for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Outcome<A> {
    /// A session was opened.
    Opened {
        /// The number by which its owner recognizes it.
        nonce: u64,
        /// Its identity.
        session: SessionId,
        /// The version that all members know.
        version: u32,
    },
    /// All members know this version from now on.
    Upgraded {
        /// The version.
        version: u32,
    },
    /// A command has run, now or earlier.
    Answered {
        /// The session.
        session: SessionId,
        /// The number of the command.
        number: u64,
        /// The answer of its first run.
        answer: A,
    },
    /// The session is unknown. None of the commands ran.
    Forgotten {
        /// The session.
        session: SessionId,
    },
    /// A member has begun with another founding state than this replica. Tell the operator.
    FoundersDiffer {
        /// That member.
        member: NodeId,
    },
}
