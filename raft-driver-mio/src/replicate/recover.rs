//! Disaster recovery for a cluster that has permanently lost its majority.

use std::path::Path;
use std::time::UNIX_EPOCH;

use getrandom::SysRng;
use raft_core::LogIndex;
use raft_files::StateDir;
use raft_replica::member::{self, Survivor};
use raft_replica::{Replica, Storage};
use rand_core::UnwrapErr;

use super::backup::{self, BackupError};
use crate::error::StartError;

/// Makes a stopped member the only voter, after its cluster has permanently lost its majority.
/// Returns whether `confirm` agreed. If it did not, nothing has changed.
///
/// Restart the member afterwards. Other nodes can then join it under new ids. The removed members
/// must never run again with their old data, because together they could still elect a leader. The
/// term [jumps ahead](raft_replica::term_after_loss), so that no fencing token is issued twice. If
/// no data directory is left, but a database is, see [`salvage`].
///
/// The other members exit for good when they reach this one, even if they are healthy. For a copy,
/// use [`rehearse_recovery`] instead.
///
/// # Errors
///
/// The node is running, its files are unusable, or it has never received the log. If the call fails
/// or is interrupted after it has begun to write, the member refuses to start until another call
/// has finished.
pub fn recover(
    state_dir: &Path,
    confirm: impl FnOnce(&Survivor) -> bool,
) -> Result<bool, StartError> {
    let dir = StateDir::open(state_dir).map_err(StartError::Store)?;
    let unix = UNIX_EPOCH.elapsed().unwrap_or_default();
    Ok(member::recover(
        dir,
        Box::new(UnwrapErr(SysRng)),
        unix,
        confirm,
    )?)
}

/// As [`recover`], for a copy of a member's data directory, with which you rehearse a recovery or
/// make a test cluster.
///
/// The new cluster stops no member of the original one, even if one of its directories ends up on
/// that cluster's host, and its status says that it is a rehearsal. Also start it with [another
/// key](crate::Settings::keys), so that the two clusters cannot hear each other.
///
/// # Errors
///
/// As for [`recover`].
pub fn rehearse_recovery(
    state_dir: &Path,
    confirm: impl FnOnce(&Survivor) -> bool,
) -> Result<bool, StartError> {
    let dir = StateDir::open(state_dir).map_err(StartError::Store)?;
    let unix = UNIX_EPOCH.elapsed().unwrap_or_default();
    let rng = Box::new(UnwrapErr(SysRng));
    Ok(member::rehearse_recovery(dir, rng, unix, confirm)?)
}

/// Writes a backup from the database of a stopped member alone, for a cluster that has lost all its
/// data directories. Pass the file to [`restore`](crate::restore), with a new data directory and a
/// new database on each member. The old database is not changed.
///
/// Returns the last entry that the database has. Of several databases, use the one with the highest
/// index. Even that one may lack the latest acknowledged commands, so prefer [`recover`] if any
/// data directory is left.
///
/// # Errors
///
/// The database has stored no entry or cannot be read, or the file exists or cannot be written.
pub fn salvage<S: Storage>(state: S, path: impl AsRef<Path>) -> Result<LogIndex, BackupError> {
    let path = path.as_ref();
    let write = || {
        backup::require_new(path)?;
        // The image may need the database to stay open.
        let mut replica = Replica::open(state)?;
        let (image, index) = replica.salvage()?;
        backup::write::<S>(path, Replica::<S>::checked(image), None)?;
        Ok(index)
    };
    write().map_err(|error| BackupError::Write(path.to_owned(), error))
}
