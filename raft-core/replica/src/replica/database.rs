//! The operations of a replica whose state machine is a [`Database`](crate::Database).
//!
//! Between batches, the progress in memory equals the one that the database has committed.

use std::io::{self, Read};

use raft_core::LogPosition;

use super::{Durability, Replica};
use crate::StateMachine;
use crate::activity::Method;
use crate::collect::map_of;
use crate::database::Transactions;
use crate::error::CHOOSE_INITIAL_STATE;
use crate::image::ChunkReader;
use crate::progress::AppliedState;
use crate::storage::{Storage, StorageKind};

type Handle<'a, S> =
    &'a mut dyn Transactions<<S as StateMachine>::Command, <S as StateMachine>::Answer>;

fn database<S: Storage>(state: &mut S) -> io::Result<Handle<'_, S>> {
    let error = || io::Error::other("the state machine is not a database");
    state.database_mut().ok_or_else(error)
}

impl<S: Storage> Replica<S> {
    pub(crate) fn is_database(&self) -> bool {
        let kind = self.state.0.as_ref().map(S::storage_kind);
        matches!(kind, Some(StorageKind::Database(_)))
    }

    /// False if the database has no progress, or if its contents must not be used.
    pub(crate) fn has_contents(&self) -> bool {
        self.durability != Durability::Foreign
    }

    /// The last entry that the state includes. Unlike [`applied`](Replica::applied), it may be an
    /// entry without a request.
    pub(crate) fn position(&self) -> LogPosition {
        self.through.max(self.progress.applied)
    }

    /// Reads the progress from the database.
    pub(super) fn read_records(&mut self) -> io::Result<()> {
        let records = self.call_mut(Method::Progress, |state| database(state)?.progress())?;
        // At index 0, the progress of a `Storage` implementation does not have the fingerprint of
        // the initial state.
        let stored = AppliedState::from_records::<S>(records)?
            .filter(|stored| stored.through.is_some() || stored.applied != LogPosition::default());
        self.durability = match stored {
            Some(_) => Durability::Saved,
            None => Durability::Foreign,
        };
        self.progress = stored.unwrap_or_else(AppliedState::new);
        self.progress.changed.get_or_insert_default();
        self.through = self.progress.through.take().unwrap_or_default();
        let saved = self.progress.take_owner();
        self.owner.disk = self.owner.disk.or(saved.disk);
        self.owner.cluster = self.owner.cluster.or(saved.cluster);
        Ok(())
    }

    /// Commits the entries that were applied, and records that the log has no other request up to
    /// `through`.
    pub(crate) fn commit(&mut self, through: LogPosition) -> io::Result<()> {
        let through = through.max(self.position());
        let records = self
            .progress
            .changed_records(through, self.owner, self.record_part)?;
        self.call_mut(Method::Commit, |state| database(state)?.commit(&records))?;
        self.progress
            .records_stored(records.iter().map(|(key, record)| (*key, record.as_ref())));
        self.through = through;
        self.durability = Durability::Saved;
        Ok(())
    }

    /// Returns to the latest commit.
    pub(crate) fn roll_back(&mut self) -> io::Result<()> {
        self.call_mut(Method::Rollback, |state| database(state)?.rollback())?;
        self.read_records()?;
        self.stopped = None;
        Ok(())
    }

    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.call_mut(Method::Sync, |state| database(state)?.sync())
    }

    /// Replaces the contents by an image that includes the entries up to `through`. This does not
    /// sync.
    pub(crate) fn import(&mut self, image: impl Read, through: LogPosition) -> io::Result<()> {
        let mut chunks = ChunkReader::new(image)?;
        let mut progress = AppliedState::read::<S>(&mut chunks)?;
        // The first request compares the initial states, but an import skips it.
        if let Some((own, theirs)) = self.progress.founded.zip(progress.founded)
            && own != theirs
            && self.has_contents()
            && !self.has_begun()
        {
            return Err(io::Error::other(format!(
                "the initial state of this member differs from that of its cluster: {CHOOSE_INITIAL_STATE}"
            )));
        }
        progress.take_owner();
        progress.track_all_sessions();
        let through = through.max(progress.applied);
        let records = progress
            .changed_records(through, self.owner, self.record_part)?
            .into_iter();
        let records = map_of(records.filter_map(|(key, record)| Some((key, record?))));
        self.call_mut(Method::Import, |state| {
            database(state)?.import(&mut chunks, &records)
        })?;
        progress.records_stored(records.iter().map(|(key, record)| (*key, Some(record))));
        self.progress = progress;
        self.through = through;
        self.stopped = None;
        self.durability = Durability::Saved;
        Ok(())
    }

    /// Takes the contents for the initial state of a new cluster, and forgets any earlier bootstrap
    /// in which no request was applied. This writes nothing, because the node may yet find that its
    /// cluster is already running.
    pub(crate) fn prepare_bootstrap(&mut self) -> io::Result<()> {
        self.through = LogPosition::default();
        self.owner.cluster = None;
        // The fingerprint of a restored state includes the origin of its backup.
        if !self.initial_state().is_restored {
            self.progress.founded = self.state.fingerprint()?;
        }
        Ok(())
    }

    /// Discards a failed [`commit_initial_state`](Self::commit_initial_state), which can then be
    /// repeated.
    pub(crate) fn roll_back_initial_state(&mut self) -> io::Result<()> {
        self.call_mut(Method::Rollback, |state| database(state)?.rollback())
    }

    /// Stores the initial progress of a database.
    pub(crate) fn commit_initial_state(&mut self) -> io::Result<()> {
        self.commit(LogPosition::default())?;
        self.sync()
    }
}
