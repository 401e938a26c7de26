//! **Deprecated:** use `raft_rusqlite::Db`. The README shows how to move the data.
//!
//! SQL and JSON from HTTP clients, on the storage of `raft_rusqlite`. The commands, the rules and the
//! hash are the example's own, because its clusters may include earlier releases.

mod errors;
pub mod legacy;
mod listener;
mod rules;
mod sql;
mod values;

use std::hash::{Hash, Hasher};
use std::{io, path::Path, time::Duration};

use raft_rusqlite::internal::{self, Pass, Pooled, Store, Written, failure, select};
use raft_rusqlite::{At, Error};
use rusqlite::ffi::{SQLITE_CORRUPT, SQLITE_CORRUPT_INDEX};
use rusqlite::{Connection, Row};

use crate::{errors::answer, sql::Session, values::to_json};
pub use crate::{listener::Listener, sql::Command, sql::Output};

const MISMATCH: &str = "the request makes an index mismatch its table: drop that index";

/// The result of a command, or why SQLite has rejected it.
pub type Answer = Result<Output, String>;

/// The `Database`. `Sqlite::open(dir)` opens it, and `reader()` returns a [`Reader`].
pub type Sqlite = Store<Session>;

/// A connection from the pool.
pub struct Reader(Pooled<Session>);

impl From<Pooled<Session>> for Reader {
    fn from(session: Pooled<Session>) -> Reader {
        Reader(session)
    }
}

impl Reader {
    /// Runs read-only statements on one consistent state.
    pub fn query(self, command: &Command) -> io::Result<Answer> {
        // The state is that of this call, however long ago the connection was taken.
        let renew = "COMMIT; BEGIN; SELECT 1 FROM sqlite_schema LIMIT 0";
        self.0.db.execute_batch(renew).map_err(failure)?;
        answer(self.0.run(command, None))
    }
}

impl internal::Session for Session {
    type Command = Command;
    type Output = Output;
    type Error = String;
    type Reader = Reader;

    /// The example of release 0.1.2 has version 1, that of 0.1.3 has version 2, and later ones have version 3.
    const VERSION: u32 = 3;

    /// A file that a cluster already uses must keep opening, so it only gets a warning.
    fn admit(path: &Path) -> io::Result<()> {
        let db = Connection::open(path).map_err(failure)?;
        let Err(reason) = check(&db) else {
            return Ok(());
        };
        if !internal::has_progress(&db).map_err(failure)? {
            return Err(io::Error::other(format!("{}: {reason}", path.display())));
        }
        tracing::warn!(event = "sqlite_schema_unsafe", path = %path.display(), %reason);
        Ok(())
    }

    fn open(path: &Path, writes: bool) -> rusqlite::Result<Session> {
        Session::open(path, writes)
    }

    fn db(&self) -> &Connection {
        &self.db
    }

    fn write(&mut self, command: &Command, at: &At, pass: Pass) -> io::Result<Written<Self>> {
        if pass == Pass::Reindex {
            let remedy = "check the disk, unless all nodes log this";
            tracing::warn!(event = "sqlite_reindex", index = at.index.0, remedy);
            self.db.execute_batch("REINDEX").map_err(failure)?;
        }
        internal::reset_cause();
        let run = || self.run(command, Some(at));
        let result = legacy::run(self, command, at).unwrap_or_else(run);
        // Some SQL makes an index mismatch its table on every node. Earlier releases stop at that
        // entry, so it has no result that would have to stay the same.
        let error = result.as_ref().err();
        Ok(
            match (error.and_then(|it| it.sqlite_extended_error_code()), pass) {
                (Some(SQLITE_CORRUPT_INDEX), Pass::Reindex) => Written::Failed(MISMATCH.into()),
                (Some(SQLITE_CORRUPT_INDEX), _) => Written::Undecided(Pass::Reindex),
                (Some(SQLITE_CORRUPT), Pass::First) if is_intact(&self.db).map_err(failure)? => {
                    Written::Undecided(Pass::Reindex)
                }
                _ => answer(result)?.map_or_else(Written::Failed, Written::Done),
            },
        )
    }

    fn rolled_back(&mut self, _: bool) -> rusqlite::Result<()> {
        self.db.flush_prepared_statement_cache();
        Ok(())
    }

    fn fingerprint(db: &Connection) -> rusqlite::Result<u64> {
        let mut hasher = siphasher::sip::SipHasher13::new();
        // Members of all versions compare this hash, so it must not change.
        let to_json = |row: &Row| Ok(to_json(row, false));
        select(db, "SELECT sql FROM sqlite_schema", to_json)?.hash(&mut hasher);
        let tables = r#"SELECT format('SELECT * FROM "%w"', name) FROM sqlite_schema
        WHERE type = 'table' AND name != 'raft_progress'"#;
        for sql in select(db, tables, |row| row.get::<_, String>(0))? {
            let mut rows = db.prepare(&sql)?;
            (rows.query_map([], to_json)?)
                .try_for_each(|row| row.map(|it| it.hash(&mut hasher)))?;
        }
        Ok(hasher.finish())
    }

    fn holds_data(db: &Connection) -> rusqlite::Result<bool> {
        db.prepare("SELECT 1 FROM sqlite_schema WHERE tbl_name != 'raft_progress'")?
            .exists([])
    }

    fn needs(command: &Command) -> u32 {
        1 + u32::from(command.unix_millis.is_some())
    }

    fn shrinks(command: &Command) -> bool {
        command.sql.iter().all(|it| internal::only_deletes(&it.0))
    }
}

/// Tells a mismatched index from a damaged page. This ends the transaction, in which SQLite would
/// refuse any further write.
fn is_intact(db: &Connection) -> rusqlite::Result<bool> {
    if !db.is_autocommit() {
        db.execute_batch("ROLLBACK")?;
    }
    Ok(internal::find_damage(db)?.is_none())
}

/// Accepts only a database that clients could have created.
fn check(db: &Connection) -> Result<(), Error> {
    let empty = Session::open(":memory:".as_ref(), true)?;
    let at = At {
        version: 3,
        ..At::new(0, Duration::ZERO)
    };
    internal::check_schema(db, |sql| {
        if !sql.starts_with("CREATE TABLE raft_progress(") {
            empty.run(&Command::new(vec![(sql.into(), Vec::new())]), Some(&at))?;
        }
        Ok(())
    })?;
    internal::check_rowids(db)
}
