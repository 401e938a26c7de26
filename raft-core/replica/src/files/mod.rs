//! The data directory of a member: which files it holds, and in which order they are written and
//! synced.
//!
//! A process can be killed, or lose power, between any two file calls. So a file gets its final
//! name only after its content is synced, and the member relies on it only after that name is
//! synced too. The log is appended in place, and has its own [recovery](crate::log). Every file has
//! checksums, and a damaged one is moved aside instead of deleted.
//!
//! | name | content |
//! |---|---|
//! | `state` | the term, the vote, the disk id and the cluster id ([`StateFile`]) |
//! | `disk` | the disk id that the state machine's progress names, and the evidence of old copies and lost writes |
//! | `differences`, `minority` | the members whose states differ, if a comparison has found any |
//! | `founding` | the initial state of the cluster |
//! | `log/` | the segments of the [log](crate::log) |
//! | `log-end` | how long the log is at least, and how far it is committed |
//! | `snapshots/` | a file for each snapshot |
//! | `last-state` | a recent image of a small state |
//! | `reserve/` | files that only occupy space, and are deleted when a write fails |
//! | `aside/` | files that were damaged or replaced. A member deletes its own cluster's if it needs the space |
//!
//! Files of other programs are left alone.
//!
//! The driver supplies the file calls as a [`Dir`]. The crate `raft-files` implements it for Unix
//! and Windows, and [`check_dir`] tests your own.

pub(crate) mod aside;
mod conformance;
pub(crate) mod differences;
mod dir;
pub(crate) mod disk_identity;
pub(crate) mod disk_record;
mod draft;
mod error;
pub(crate) mod founding;
mod identity;
pub(crate) mod last_state;
pub(crate) mod log_end;
pub(crate) mod own;
pub(crate) mod quota;
pub(crate) mod segments;
pub(crate) mod snapshots;
mod spares;
mod state_file;
mod state_format;
#[cfg(test)]
pub(crate) mod tests;

pub use conformance::check_dir;
pub use dir::{Dir, File};
#[doc(hidden)]
pub use disk_record::{has_seen_later_disk, stored_counter};
pub use error::{MAX_TERM, StoreError, file_system_remedy};
pub use identity::Identity;
pub use state_file::StateFile;

pub(crate) use dir::is_full;
pub(crate) use error::ADDED_AGAIN;
