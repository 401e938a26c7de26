//! The operations of a replica whose state machine is a [`Database`](crate::Database).
//!
//! Between batches, the progress in memory equals the one that the database has committed.

use std::collections::BTreeMap;
use std::io::{self, Read};

use raft_core::LogPosition;

use super::{Durability, Replica};
use crate::database::Transactions;
use crate::image::ChunkReader;
use crate::progress::Progress;
use crate::storage::Storage;

type Handle<'a, S> = &'a mut dyn Transactions<<S as crate::StateMachine>::Command, <S as crate::StateMachine>::Answer>;

fn database<S: Storage>(state: &mut S) -> io::Result<Handle<'_, S>> {
    let error = || io::Error::other("the state machine is not a database");
    state.database_mut().ok_or_else(error)
}

impl<S: Storage> Replica<S> {
    pub(crate) fn is_database(&self) -> bool {
        self.state.database().is_some()
    }

    /// False if the database has no progress, or if its contents must not be used.
    pub(crate) fn has_contents(&self) -> bool {
        self.durability != Durability::Foreign
    }

    /// The last entry that the state includes. Unlike [`applied`](Replica::applied), it may be an entry without a request.
    pub(crate) fn position(&self) -> LogPosition {
        self.through.max(self.progress.applied)
    }

    /// Reads the progress from the database.
    pub(super) fn read_records(&mut self) -> io::Result<()> {
        let records = database(&mut self.state)?.progress()?;
        // At index 0, the progress of a `Storage` implementation does not have the fingerprint of the initial state.
        let stored = Progress::from_records::<S>(records)?
            .filter(|it| it.through.is_some() || it.applied != LogPosition::default());
        self.durability = match stored {
            Some(_) => Durability::Saved,
            None => Durability::Foreign,
        };
        self.progress = stored.unwrap_or_else(Progress::new);
        self.progress.changed.get_or_insert_default();
        self.through = self.progress.through.take().unwrap_or_default();
        let disk = self.progress.disk.take();
        self.disk = self.disk.or(disk);
        Ok(())
    }

    /// Commits the entries that were applied, and records that the log has no other request up to `through`.
    pub(crate) fn commit(&mut self, through: LogPosition) -> io::Result<()> {
        let through = through.max(self.position());
        let records = self
            .progress
            .changed_records(through, self.disk, self.record_part)?;
        database(&mut self.state)?.commit(&records)?;
        self.progress
            .records_stored(records.iter().map(|(key, it)| (*key, it.as_ref())));
        self.through = through;
        self.durability = Durability::Saved;
        Ok(())
    }

    /// Returns to the latest commit.
    pub(crate) fn roll_back(&mut self) -> io::Result<()> {
        database(&mut self.state)?.rollback()?;
        self.read_records()?;
        self.stopped = None;
        Ok(())
    }

    pub(crate) fn sync(&mut self) -> io::Result<()> {
        database(&mut self.state)?.sync()
    }

    /// Replaces the contents by an image that includes the entries up to `through`. This does not sync.
    pub(crate) fn import(&mut self, image: impl Read, through: LogPosition) -> io::Result<()> {
        let mut chunks = ChunkReader::new(image)?;
        let mut progress = Progress::read::<S>(&mut chunks)?;
        progress.track_all_sessions();
        let through = through.max(progress.applied);
        let records = progress
            .changed_records(through, self.disk, self.record_part)?
            .into_iter();
        let records: BTreeMap<_, _> = records.filter_map(|(key, it)| Some((key, it?))).collect();
        database(&mut self.state)?.import(&mut chunks, &records)?;
        progress.records_stored(records.iter().map(|(key, it)| (*key, Some(it))));
        self.progress = progress;
        self.through = through;
        self.stopped = None;
        self.durability = Durability::Saved;
        Ok(())
    }

    /// Stores the initial progress of a database.
    pub(super) fn commit_initial_state(&mut self) -> io::Result<()> {
        self.commit(LogPosition::default())?;
        self.sync()
    }
}
