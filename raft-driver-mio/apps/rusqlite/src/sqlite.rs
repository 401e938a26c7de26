//! The database of one member, without the member.

use std::{collections::BTreeMap, path::Path, time::Duration};

use raft_driver_mio::Database;

use crate::{At, Command, Connection, Error, Procedure, store::Store};

/// The [`Database`] that a [`Db`](crate::Db) replicates. Give it to `Check::database` of the crate
/// raft-driver-sim, with a generator of [`Command`]s, to test your procedures.
pub type Sqlite<P = ()> = Store<P>;

impl<P: Procedure> Sqlite<P> {
    /// Opens or creates a database in a directory of its own, and runs the missing migrations on it
    /// alone. Never use this on the files of a real member, which would then differ from the
    /// others.
    pub fn for_test(dir: impl AsRef<Path>, migrations: &[&str]) -> Result<Self, Error> {
        let mut database = Self::open(dir.as_ref())?;
        for (number, script) in (1..).zip(migrations) {
            let at = At::new(number.into(), Duration::ZERO);
            database.apply(Command::migration(number, script), &at)??;
        }
        database.commit(&BTreeMap::new())?;
        Ok(database)
    }

    /// Queries the committed state of this member, which may be stale.
    pub fn read<T>(
        &self,
        look: impl FnOnce(&Connection) -> rusqlite::Result<T>,
    ) -> Result<T, Error> {
        self.reader()?.read(None, look)
    }
}
