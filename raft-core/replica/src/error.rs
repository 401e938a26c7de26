//! Why a command has no answer, and why a replica stops.

use std::fmt;

use raft_core::{LogIndex, NodeId};
use thiserror::Error;

use crate::At;
use crate::outcome::Ticket;

/// Why a command has no answer, told apart by what its caller may conclude.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
pub enum CommandError {
    /// The command has not run, and never will.
    #[error("the command has not run: {0}")]
    Refused(Refusal),
    /// The command may have run. Ask for its [answer](crate::Session::answer) later, with the ticket. There is none if the members have forgotten
    /// the session, because it was idle for an hour.
    #[error("the command may have run or not")]
    Unknown(Option<Ticket>),
}

/// Why a command will never run.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Refusal {
    /// There was no leader in time.
    #[error("there was no leader in time")]
    NoLeader,
    /// Serde cannot write the command.
    #[error("serde cannot write it")]
    NotWritable,
    /// Too many commands wait already.
    #[error("too many commands wait: try again later")]
    Busy,
    /// The command is larger than an entry may be.
    #[error("it has {size} bytes, and at most {limit} are possible")]
    TooLarge {
        /// The size of the command in bytes.
        size: usize,
        /// The largest size.
        limit: usize,
    },
    /// The disk of the leader is full.
    #[error("the disk of this member or of the leader is full: free it")]
    Full,
    /// This member has stopped.
    #[error("this member has stopped")]
    Stopped,
    /// This node is no member any more.
    #[error("this node was removed from the cluster: stop it")]
    Removed,
    /// Not all members know the command.
    #[error("it needs version {needs}, and not all members know more than {version}")]
    TooNew {
        /// The version that the command needs.
        needs: u32,
        /// The version that all members know.
        version: u32,
    },
    /// The members would read another command, or none: see [Types](crate#types).
    #[error(
        "serde does not read it back equal: replace an option in an option by an enum, and use no tag, untagged or flatten around an address or a 128-bit number"
    )]
    NotReadable,
    /// The parts of the command are nested too deeply.
    #[error("it is nested more than {limit} levels deep: keep its parts in a flat list")]
    TooDeep {
        /// The largest depth.
        limit: usize,
    },
}

// `main` prints the error that it returns with `Debug`, so that is the message, too.
impl fmt::Debug for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A committed entry that cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ApplyError {
    /// The state machine panicked.
    #[error("the state machine panicked at entry {} ({reason}): correct it on all members, and start them again", at.index)]
    Panicked {
        /// The place of the command.
        at: At,
        /// The command. `rmp_serde::from_slice` reads it.
        command: Vec<u8>,
        /// The message of the panic.
        reason: String,
    },
    /// The members have agreed on a version that this program does not know.
    #[error(
        "the members have agreed on version {version}, which this program does not know: upgrade it"
    )]
    TooOld {
        /// The version.
        version: u32,
    },
    /// The entry has another format.
    #[error("entry {index} is not readable: {reason}")]
    Unreadable {
        /// The entry.
        index: LogIndex,
        /// The reason.
        reason: String,
    },
    /// A command has a field or variant that this program would ignore. No command of the entry has run.
    #[error(
        "a command of entry {index} has the field or variant {name:?}, which this program does not know: upgrade it"
    )]
    UnknownPart {
        /// The entry.
        index: LogIndex,
        /// The name of the field or variant.
        name: String,
    },
    /// The log begins from another founding state than this replica. No command has run here.
    #[error(
        "the founding state of this member differs from that of member {member}, with which the log begins: found the cluster anew with equal states, or replace this member by a node that joins"
    )]
    FoundersDiffer {
        /// The founder whose state counts.
        member: NodeId,
    },
}
