//! A database for the tests of an application. It is a real member, so that a test meets the same
//! rules as production.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use raft_driver_mio::Handle;
use raft_driver_mio::Keyring;
use tempfile::TempDir;

use crate::{Db, Error, NodeId, Procedure, Settings, Start, db::TemporaryFiles};

/// Even a lone node waits for one or two election timeouts before it leads. It has no rival, so a
/// short one does no harm.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(21);
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(7);
/// A member reserves disk space in proportion to this, and on some file systems it has to write all
/// of that at its start.
const MAX_LOG: u64 = 1 << 20;

/// Stops the member before its directory is deleted.
pub(crate) struct Cleanup {
    member: Handle,
    _dir: TempDir,
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        self.member.abort();
        let _ = self.member.join();
    }
}

impl Db {
    /// Starts an empty database for a test: a cluster of one member, with a temporary directory and
    /// a free port on the loopback interface.
    ///
    /// Dropping the last clone waits for the write that is running, stops the member, and **deletes
    /// the data**.
    ///
    /// ```
    /// let db = raft_rusqlite::Db::temporary()?;
    /// db.migrate(&["CREATE TABLE notes(body TEXT)"])?;
    /// assert_eq!(db.execute("INSERT INTO notes VALUES('hello')", ())?.changes(), 1);
    /// # Ok::<(), raft_rusqlite::Error>(())
    /// ```
    #[doc(alias = "open_in_memory")]
    pub fn temporary() -> Result<Db, Error> {
        Db::temporary_with_procedures()
    }
}

impl<P: Procedure> Db<P> {
    /// [`temporary`](Db::temporary) for an application with procedures, functions or collations.
    pub fn temporary_with_procedures() -> Result<Self, Error> {
        let dir = TempDir::with_prefix("raft-rusqlite-")?;
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut settings = Settings::new("temporary", NodeId(1), address, dir.path());
        settings.alone = true;
        // A test must not need a home for the key of its user.
        let key = dir.path().join("key");
        let keys = Keyring::write_new(&key).and_then(|()| Keyring::read(&key));
        settings.keys = Some(keys.map_err(std::io::Error::other)?);
        settings.max_log = MAX_LOG;
        settings.options.election_timeout = ELECTION_TIMEOUT;
        settings.options.heartbeat_interval = HEARTBEAT_INTERVAL;
        let db = Db::start(
            settings.with_start(Start::Found),
            None,
            TemporaryFiles::Unchanged,
        )?;
        let member = Handle::clone(db.member());
        let db = Db(db.0, Some(Arc::new(Cleanup { member, _dir: dir })));
        // A cluster begins at version 1. The first write raises it, unless a busy machine causes an
        // election just then.
        let version = || db.member().latest().log.map_or(1, |log| log.active_version);
        while P::VERSION > version().max(1) {
            db.execute("SELECT 1", ())?;
        }
        Ok(db)
    }
}
