//! The errors of commands, and the errors that stop a replica.

use std::fmt;

use raft_core::{LogIndex, NodeId};
use thiserror::Error;

use crate::At;
use crate::outcome::Ticket;

/// Why a command has no result. The variants differ in what the client may conclude.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
pub enum CommandError {
    /// The command has not run, and never will. It is safe to propose it again, and the [`Refusal`]
    /// says whether that can succeed.
    #[error("the command has not run: {0}")]
    Refused(Refusal),
    /// The command may have run, or may still run, so proposing it again could apply it twice.
    ///
    /// With a ticket, ask the same member for its [result](crate::Session::answer) later, as
    /// `Replicated::resume` in `raft-driver-mio` does.
    ///
    /// There is no ticket if the result can no longer be learned: the command was abandoned, as by
    /// `propose`, its session has expired after an idle hour, or the result has arrived in a
    /// snapshot from a binary with another [`Answer`](crate::StateMachine::Answer) type. Then
    /// propose it again only if it has an idempotency key, or is harmless to repeat.
    #[error("the command may have run or not: see Handle::diagnosis for the cause")]
    Unknown(Option<Ticket>),
}

/// Why a command or a read was rejected. It has not run and never will, so a retry is always safe.
/// Each variant says whether it helps.
#[derive(Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The client stopped waiting. Usually no leader was available, but the state machine may also
    /// have been busy.
    ///
    /// Retry on any member.
    #[error(
        "this member could not serve it in time: see Handle::diagnosis, which finds the cause in its status"
    )]
    NoLeader,
    /// The command failed to serialize.
    ///
    /// No retry helps, so change its type. The warning `command_not_readable` in the log names the
    /// field.
    #[error("it failed to serialize: the log event `command_not_readable` names the field")]
    NotWritable,
    /// Too many commands are already pending.
    ///
    /// Retry after a pause.
    #[error("too many commands wait: try again later")]
    Busy,
    /// The command exceeds the size limit.
    ///
    /// No retry helps, so split it.
    #[error(
        "it has {size} bytes, and at most {limit} are possible: split it, or use `serde_bytes` for binary data inside `tag`, `untagged` or `flatten`"
    )]
    TooLarge {
        /// The size of the command in bytes.
        size: usize,
        /// The maximum size in bytes.
        limit: usize,
    },
    /// The disk of this member, of the leader, or of a follower that the majority needs is full.
    ///
    /// Retry once there is space.
    #[error(
        "the disk of this member or of the leader is full, or one that the majority needs: free it"
    )]
    Full,
    /// This member has stopped, or is stopping. Use another one.
    #[error("this member has stopped: see Handle::failure for any error")]
    Stopped,
    /// This node has been removed from the cluster.
    ///
    /// Use another member.
    #[error("this node was removed from the cluster: stop it")]
    Removed,
    /// The command needs a version that some members do not support yet.
    ///
    /// Retry once that version is active.
    #[error(
        "it needs version {needs}, but the binary or the `max_version` of a member allows only version {version}"
    )]
    TooNew {
        /// The version that the command needs.
        needs: u32,
        /// The version that all members support.
        version: u32,
    },
    /// The command would change or fail when the members deserialize it. See [Types](crate#types).
    ///
    /// No retry helps, so change its type. The warning `command_not_readable` in the log names the
    /// field. A field that serde skips is not checked, and arrives as its default.
    #[error(
        "serde does not read it back unchanged: replace nested options with an enum, and do not use `tag`, `untagged` or `flatten` around an IP address or a 128-bit integer; the log event `command_not_readable` names the field"
    )]
    NotReadable,
    /// The command is nested too deeply.
    ///
    /// No retry helps, so flatten it.
    #[error("it is nested more than {limit} levels deep: keep its parts in a flat list")]
    TooDeep {
        /// The maximum depth.
        limit: usize,
    },
    /// The call would wait for the state machine, but comes from one of its methods, or from a
    /// closure that reads it.
    ///
    /// Repeat it after that method or closure has returned.
    #[error(
        "the call could deadlock, because it comes from inside `apply`, `read` or `peek` of the same member: make it after that has returned"
    )]
    Nested,
    /// A local read has come before this member has the cluster's state.
    ///
    /// The member is new or has lost its files. Retry later, or on another member.
    #[error(
        "this member has no data yet, because it is new or has lost its files: try again later, or use another member"
    )]
    NoData,
    /// A comparison has outvoted this member, or its database is damaged, and another voter can
    /// serve instead.
    ///
    /// Use another member.
    #[error(
        "the state of this member differs from the majority's, or is damaged: use another member, or force a backup if you need this state"
    )]
    WrongState,
}

// An error returned from `main` is printed with `Debug`, so `Debug` shows the message too.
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

/// The remedy for initial states that differ. The member that stops is not necessarily the one that
/// is wrong.
pub(crate) const CHOOSE_INITIAL_STATE: &str = "if this member has the state that you want, stop all members, give each a copy of it, \
    and bootstrap the cluster again with new data directories; if not, move its data directory and any database away, and let it join";

/// Why a committed entry cannot be applied. The replica stops, because skipping the entry would
/// make it diverge.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ApplyError {
    /// The state machine panicked. Every member with the same binary stops at this entry, also
    /// after a restart. If you cannot fix `apply` quickly, follow the procedure in the
    /// documentation of `raft_driver_mio::History`.
    #[error("the state machine panicked in `apply` at entry {} ({reason}): fix the bug, and restart all members with the new binary; to debug the command, or to continue from before it, see `History` and docs/reference/replay.md in raft-driver-mio", at.index)]
    Panicked {
        /// The command's position in the log, with its time and seed.
        at: At,
        /// The serialized command, which `rmp_serde::from_slice` can decode.
        command: Vec<u8>,
        /// The message of the panic.
        reason: String,
    },
    /// The cluster has activated a version that this binary does not support.
    ///
    /// A restart helps only with a binary that does.
    #[error(
        "the cluster has activated version {version}, which this binary does not support: upgrade it"
    )]
    TooOld {
        /// The version.
        version: u32,
    },
    /// The entry cannot be decoded.
    ///
    /// A restart helps only with a binary that understands the entry.
    #[error("entry {index} is not readable: {reason}")]
    Unreadable {
        /// The index of the entry.
        index: LogIndex,
        /// The decoder's error message.
        reason: String,
    },
    /// A command has a field or variant that this binary would silently ignore. None of the entry's
    /// commands has run.
    ///
    /// A restart helps only with a binary that understands the entry.
    #[error(
        "a command in entry {index} has the field or variant {name:?}, which this binary does not support: upgrade it"
    )]
    UnknownPart {
        /// The index of the entry.
        index: LogIndex,
        /// The name of the field or variant.
        name: String,
    },
    /// This replica's initial state differs from the one that the cluster was bootstrapped with. No
    /// command has run on this replica.
    ///
    /// A restart does not help. The replica keeps its state, so you can bootstrap the cluster again
    /// from it.
    #[error(
        "the initial state of this member differs from that of member {member}, on which the log is based: {CHOOSE_INITIAL_STATE}"
    )]
    FoundersDiffer {
        /// The initial member whose state the log is based on.
        member: NodeId,
    },
    /// A [`Database`](crate::Database) has returned an error instead of a result.
    ///
    /// A restart helps once the cause is fixed.
    #[error("the database has failed: {reason}")]
    Database {
        /// The kind of the error.
        kind: std::io::ErrorKind,
        /// Its message.
        reason: String,
    },
}
