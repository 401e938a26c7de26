//! Why entries do not fit a log.

use core::fmt;

use crate::membership::Change;
use crate::types::{LogIndex, LogPosition, Term};

/// Why a log cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogError {
    /// The log of a node that has not joined yet holds no entries.
    NoBase,
    /// Terms never fall in a log, and no entry has term 0.
    Term {
        /// The term of the entries.
        term: Term,
        /// The entry before them.
        after: LogPosition,
    },
    /// A change of members is one entry, and is possible among the members before it.
    Change {
        /// The change.
        change: Change,
        /// Its index.
        index: LogIndex,
    },
    /// No index follows the last one.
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
                f.write_str("log: it has entries, but no snapshot that they follow")
            }
            LogError::Term { term, after } => write!(
                f,
                "log: an entry of term {term} follows entry {} of term {}",
                after.index, after.term
            ),
            LogError::Change { change, index } => {
                write!(
                    f,
                    "log: entry {index} cannot change the members like this: {change:?}"
                )
            }
            LogError::TooLong => f.write_str("log: no index follows the last one"),
            LogError::Gap { snapshot, base } => write!(
                f,
                "log: it begins behind entry {}, but the snapshot ends at entry {}: restore the \
                 snapshot that belongs to this log",
                base.index, snapshot.index
            ),
        }
    }
}

impl core::error::Error for LogError {}
