//! Errors for entries that cannot be part of a valid log.

use core::fmt;

use crate::membership::Change;
use crate::types::{LogIndex, LogPosition, Term};

/// Why a log cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogError {
    /// The log has entries, but the node has not yet received the snapshot with which it joins its
    /// cluster.
    NoBase,
    /// An entry has term 0, or a lower term than the entry before it.
    Term {
        /// The term of the entries.
        term: Term,
        /// The entry before them.
        after: LogPosition,
    },
    /// A membership change spans several entries, or is invalid for the membership before it.
    Change {
        /// The change.
        change: Change,
        /// Its index.
        index: LogIndex,
    },
    /// The log has run out of indexes.
    TooLong,
    /// The entries between the snapshot and the log are missing.
    Gap {
        /// The last entry in the snapshot.
        snapshot: LogPosition,
        /// The last entry that was deleted from the log.
        base: LogPosition,
    },
}

impl fmt::Display for LogError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            LogError::NoBase => {
                f.write_str("log: it has entries, but the snapshot that precedes them is missing")
            }
            LogError::Term { term, after } => write!(
                f,
                "log: an entry of term {term} follows entry {} of term {}",
                after.index, after.term
            ),
            LogError::Change { change, index } => {
                write!(
                    f,
                    "log: entry {index} is an invalid membership change: {change:?}"
                )
            }
            LogError::TooLong => f.write_str("log: it has run out of indexes"),
            LogError::Gap { snapshot, base } => write!(
                f,
                "log: it begins after entry {}, but the snapshot ends at entry {}: restore the \
                 snapshot that belongs to this log",
                base.index, snapshot.index
            ),
        }
    }
}

impl core::error::Error for LogError {}
