//! Replays a copy of a data directory.

use std::fmt;
use std::path::Path;

use raft_core::{LogIndex, LogPosition};
use raft_files::ReadOnlyDir;
use raft_replica::member::{self, HistoryEntry, ReplayError, ReplayWarning};
use raft_replica::{Replica, StateMachine, Storage, WriteImage};
use tracing::warn;

use super::backup::{self, BackupError};

/// The log of a stopped member. Use it to list the commands, and to rebuild the state before any
/// entry without a cluster.
///
/// It never writes to the directory. No node can start there until the history and its replays have
/// been dropped.
///
/// A replay runs on the calling thread. Give that a [stack](std::thread::Builder::stack_size) of
/// 64 MiB, as a member has, or a recursive `apply` may overflow it at an entry that the members
/// have applied.
///
/// # If a command stops every member
///
/// If you can fix `apply` quickly, do that, and restart the members. Otherwise:
///
/// 1. Make sure that no member has ever got past the entry. If one still runs, keep the cluster and
///    heal the others. If a new binary fails on an entry that the previous one has applied, go back
///    to that binary, because a restore would lose acknowledged commands.
/// 2. Stop all members, and whatever sends the command.
/// 3. Copy the directory of a member that has logged the failure, or else the one with the highest
///    [`last`](History::last) entry. Replay it from the start, and print
///    [`next_index`](Replay::next_index) before each [`step`](Replay::step). If no step fails, do
///    not restore.
/// 4. Write a [`backup`](Replay::backup) from before the entry that fails, and
///    [`restore`](crate::restore) it.
///
/// This crate's `docs/reference/replay.md` has the code for these steps. A migration that fails
/// needs other steps, which are there too, because it would run again after the restore.
#[derive(Debug)]
pub struct History(member::History);

/// A state that advances through a [`History`], one entry at a time.
pub struct Replay<S: StateMachine>(member::Replay<S>);

impl History {
    /// Opens a copy of a member's data directory.
    ///
    /// # Errors
    ///
    /// The node is running, or the directory cannot be read.
    pub fn open(state_dir: impl AsRef<Path>) -> Result<History, ReplayError> {
        member::History::open(ReadOnlyDir::open(state_dir.as_ref())?).map(History)
    }

    /// The last entry of the log. Among a majority of the voters, the intact log with the highest
    /// one has every committed entry.
    pub fn last(&self) -> LogPosition {
        self.0.last()
    }

    /// Lists the entries that have commands, without applying them. The list continues after an
    /// entry that `S` cannot decode, and ends with any other error.
    pub fn entries<S: StateMachine>(
        &self,
    ) -> impl Iterator<Item = Result<HistoryEntry<S::Command>, ReplayError>> + use<S> {
        self.0.entries::<S>()
    }

    /// Rebuilds the state before the entry `index`.
    ///
    /// A `state` in memory is replaced by the directory's snapshot. For a database, pass a **copy**
    /// of the same member's files. The replay continues from their last entry and changes them, and
    /// the member refuses them afterwards.
    ///
    /// # Errors
    ///
    /// The files do not reach that entry, or an earlier one cannot be applied.
    pub fn replay<S: Storage>(&self, state: S, index: LogIndex) -> Result<Replay<S>, ReplayError> {
        self.0.replay(state, Some(index)).map(Replay)
    }

    /// As [`replay`](History::replay), but stops at the earliest state that the files hold, and so
    /// applies nothing.
    ///
    /// # Errors
    ///
    /// No state can be loaded from which the log continues.
    pub fn replay_from_start<S: Storage>(&self, state: S) -> Result<Replay<S>, ReplayError> {
        self.0.replay(state, None).map(Replay)
    }
}

impl<S: Storage> Replay<S> {
    /// The state before the [next entry](Replay::next_index). After a failed step, it is as `apply`
    /// has left it.
    pub fn state(&self) -> &S {
        self.0.replica().state()
    }

    /// The entry that the next step applies, or `None` at the end of the log.
    pub fn next_index(&self) -> Option<LogIndex> {
        self.0.next_index()
    }

    /// Applies the next entry on the calling thread, and returns the results of its commands. Some
    /// entries have none. A command that was retried does not run again, but its first result may
    /// be repeated.
    ///
    /// # Errors
    ///
    /// The entry cannot be read or applied, for example because `apply` has panicked. A replay
    /// never skips an entry.
    pub fn step(&mut self) -> Result<Vec<S::Answer>, ReplayError> {
        self.0.step()
    }

    /// Writes the present state to a new file, for [`restore`](crate::restore). Returns
    /// [`ReplayWarning::Unconfirmed`] if that applies, and also logs it.
    ///
    /// # Errors
    ///
    /// [`BackupError::MayLoseData`] for any other [`ReplayWarning`]. [`BackupError::Write`] if a
    /// step has failed, or if the file exists or cannot be written.
    pub fn backup(&self, path: impl AsRef<Path>) -> Result<Vec<ReplayWarning>, BackupError> {
        let path = path.as_ref();
        let (image, warnings) = self.prepare_backup(path)?;
        if let Some(loss) = warnings.iter().find(|warning| warning.may_lose_data()) {
            return Err(BackupError::MayLoseData(loss.clone()));
        }
        Self::write_backup(path, image, warnings)
    }

    /// Like [`backup`](Replay::backup), but also if the backup may lack acknowledged commands.
    /// Returns everything that speaks against restoring it, which is also logged.
    ///
    /// # Errors
    ///
    /// A step has failed, or the file exists or cannot be written.
    pub fn force_backup(&self, path: impl AsRef<Path>) -> Result<Vec<ReplayWarning>, BackupError> {
        let path = path.as_ref();
        let (image, warnings) = self.prepare_backup(path)?;
        Self::write_backup(path, image, warnings)
    }

    fn prepare_backup(&self, path: &Path) -> Result<(WriteImage, Vec<ReplayWarning>), BackupError> {
        backup::require_new(path)
            .and_then(|()| self.0.backup())
            .map_err(|error| BackupError::Write(path.to_owned(), error))
    }

    fn write_backup(
        path: &Path,
        image: WriteImage,
        warnings: Vec<ReplayWarning>,
    ) -> Result<Vec<ReplayWarning>, BackupError> {
        backup::write::<S>(path, Replica::<S>::checked(image), None)
            .map_err(|error| BackupError::Write(path.to_owned(), error))?;
        for reason in &warnings {
            warn!(event = "replay_backup_in_doubt", path = %path.display(), %reason);
        }
        Ok(warnings)
    }
}

impl<S: Storage> fmt::Debug for Replay<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replay")
            .field("next_index", &self.next_index())
            .finish_non_exhaustive()
    }
}
