//! Why a replay cannot begin or continue.

use std::{fmt, io};

use raft_core::LogIndex;

use crate::ApplyError;
use crate::files::StoreError;

/// Why a data directory cannot be replayed. The directory is unchanged.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The directory cannot be read, or its node is running.
    #[error("{}; {}", .0.cause(), remedy(.0))]
    Store(#[from] StoreError),
    /// A replay cannot stop before this entry.
    #[error(
        "the state before entry {index} is out of reach: these files give the states before entries {first} to {last}; try those of another member, or an earlier copy"
    )]
    OutOfRange {
        /// The entry that was asked for.
        index: LogIndex,
        /// The first entry before which it can stop.
        first: LogIndex,
        /// The last one, which follows the end of the log.
        last: LogIndex,
    },
    /// The log is damaged.
    #[error(
        "{cause}; a replay of this directory reaches only the state before entry {index}, so use that of another member"
    )]
    Damaged {
        /// The first entry that cannot be read.
        index: LogIndex,
        /// The file and its damage.
        cause: String,
    },
    /// The directory has no state from which its log continues.
    #[error(
        "the directory has no snapshot from which its log continues: if the member keeps a database, pass a copy of that, and otherwise use the directory of another member"
    )]
    NoSnapshot,
    /// The state machine is on disk, and the log does not continue its files.
    #[error(
        "the log of this directory, which has the entries {first} to {last}, does not continue the files of the state machine: pass a copy of the same member's files, made together with the copy of its directory"
    )]
    OtherState {
        /// The first entry of the log.
        first: LogIndex,
        /// The last entry of the log.
        last: LogIndex,
    },
    /// The state machine cannot load the snapshot, or its own files have failed.
    #[error(
        "the state cannot be loaded or stored: {0}; check that this state machine has written the directory"
    )]
    State(io::Error),
    /// An entry cannot be decoded or applied.
    #[error(transparent)]
    Apply(ApplyError),
    /// The state makes `alarm` or `size_hint` panic, so no member can run with it.
    #[error(
        "the state machine panicked in `alarm` or `size_hint` after entry {index} ({reason}): fix the bug, or stop before the first entry whose step fails"
    )]
    Panicked {
        /// The last entry in that state.
        index: LogIndex,
        /// The message of the panic.
        reason: String,
    },
    /// The replay has applied the last entry.
    #[error("the replay has reached the end of the log: check `next_index` before each step")]
    End,
    /// An earlier step has failed, and may have left the state half changed.
    #[error("the replay has failed at entry {0}: begin another one, and stop it before that entry")]
    Stopped(LogIndex),
}

/// The remedies in a [`StoreError`] are meant for a start.
fn remedy(error: &StoreError) -> &'static str {
    match error {
        StoreError::Locked(_) => "stop the node, and replay a copy of its directory",
        _ => "check the path and its permissions, or use a copy of another member's data directory",
    }
}

// An error returned from `main` is printed with `Debug`, so `Debug` shows the message too.
impl fmt::Debug for ReplayError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
