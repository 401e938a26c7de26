//! The state directory of a member: which files it holds, and in which order they are written and synced.
//!
//! | name | content |
//! |---|---|
//! | `state` | the term, the vote, and the identities of the disk and its cluster ([`StateFile`]) |
//! | `disk` | the disk id that the state machine's progress names, and how far this disk and those of its peers have been |
//! | `founding` | the state with which the cluster began |
//! | `log/` | the segments of the [log](crate::log) |
//! | `log-end` | how long the log is at least, and how far it is committed |
//! | `snapshots/` | a file for each snapshot |
//! | `aside/` | files that were damaged or replaced. No member reads or deletes them |
//!
//! The host supplies the file calls as a [`Dir`]. The crate `raft-files` has those of Unix.

pub(crate) mod aside;
mod damaged;
mod dir;
pub(crate) mod disk_identity;
pub(crate) mod disk_record;
mod error;
pub(crate) mod founding;
mod identity;
pub(crate) mod log_end;
pub(crate) mod segments;
pub(crate) mod snapshots;
mod state_file;
mod state_format;
#[cfg(test)]
pub(crate) mod tests;

pub use dir::{Dir, File};
#[doc(hidden)]
pub use disk_record::has_seen_later_disk;
pub use error::{MAX_TERM, StoreError};
pub use identity::Identity;
pub use state_file::StateFile;

pub(crate) use dir::is_full;
