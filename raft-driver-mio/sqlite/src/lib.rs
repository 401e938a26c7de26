//! SQLite as a replicated [`Database`]. One connection applies the commands, and queries run on
//! other connections, which see only committed batches.

mod sql;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use raft_driver_mio::raft_replica::{At, Database, WriteImage};
use rusqlite::{Connection, Error, ErrorCode, ffi};

use sql::Session;
pub use sql::{Command, Output};

/// In WAL mode, `synchronous = NORMAL` does not sync a commit, but a power cut corrupts nothing.
/// `auto_vacuum` lets deletions relieve a full disk.
const SETUP: &str = "
    PRAGMA auto_vacuum = FULL; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
    PRAGMA wal_autocheckpoint = 0; PRAGMA journal_size_limit = 64000000;
    CREATE TABLE IF NOT EXISTS raft_progress(key INTEGER PRIMARY KEY, value BLOB);
    SELECT 1 FROM sqlite_dbpage LIMIT 0";
/// SQLite's automatic checkpoints would try again after every commit while a long query runs.
const CHECKPOINT_INTERVAL: Duration = Duration::from_millis(200);

/// The result of a command, or why SQLite has rejected it.
pub type Answer = Result<Output, String>;
type Progress = BTreeMap<u64, Vec<u8>>;

/// The database is the file `N.sqlite` with the highest number. An import creates the next one, so
/// queries and exports in progress can finish on the old file.
pub struct Sqlite {
    path: PathBuf,
    writer: Mutex<Session>,
    readers: Arc<Mutex<Vec<Session>>>,
    wal: File,
    checkpointed: Instant,
    /// The commands of the open transaction, and their seeds.
    batch: Vec<(Command, u64)>,
}

/// A connection from the pool.
pub struct Reader(Session, Arc<Mutex<Vec<Session>>>);

impl Reader {
    /// Runs read-only statements on one consistent state.
    pub fn query(self, command: &Command, seed: u64) -> io::Result<Answer> {
        execute(&self.0.db, "BEGIN")?;
        let answer = answer(self.0.run(command, seed, false))?;
        roll_back(&self.0.db)?;
        self.1.lock().unwrap().push(self.0);
        Ok(answer)
    }
}

impl Sqlite {
    /// Opens or creates the database in a directory of its own.
    pub fn open(dir: &Path) -> io::Result<Sqlite> {
        fs::create_dir_all(dir)?;
        let files = files(dir)?.into_iter();
        let complete = files.filter(|it| it.extension().is_some_and(|it| it == "sqlite"));
        let newest = complete.filter_map(|it| number(&it)).max();
        let path = dir.join(format!("{}.sqlite", newest.unwrap_or(0)));
        let writer = Session::open(&path).map_err(failure)?;
        writer.db.execute_batch(SETUP).map_err(failure)?;
        File::open(dir)?.sync_all()?;
        remove_others(&path)?;
        Ok(Sqlite {
            wal: File::open(path.with_extension("sqlite-wal"))?,
            path,
            writer: Mutex::new(writer),
            readers: Arc::default(),
            checkpointed: Instant::now(),
            batch: Vec::new(),
        })
    }

    /// Takes a connection from the pool, or opens one.
    pub fn reader(&self) -> io::Result<Reader> {
        let idle = self.readers.lock().unwrap().pop();
        let session = idle.map_or_else(|| Session::open(&self.path), Ok);
        Ok(Reader(session.map_err(failure)?, Arc::clone(&self.readers)))
    }

    /// Opens a connection that keeps seeing the present commit.
    fn pin(&self) -> io::Result<Connection> {
        let db = Connection::open(&self.path).map_err(failure)?;
        let pinned = db.execute_batch("BEGIN; PRAGMA schema_version");
        pinned.map(|()| db).map_err(failure)
    }

    /// Begins the transaction if there is none. Some errors of a client end it, such as
    /// `RAISE(ROLLBACK)`, so this repeats the commands that it had.
    fn begin(&mut self) -> io::Result<&Session> {
        let writer = self.writer.get_mut().unwrap();
        if writer.db.is_autocommit() {
            execute(&writer.db, "BEGIN IMMEDIATE")?;
            for (command, seed) in &self.batch {
                writer.run(command, *seed, true).map_err(failure)?;
            }
        }
        Ok(writer)
    }

    fn checkpoint(&mut self) -> io::Result<()> {
        let db = &self.writer.get_mut().unwrap().db;
        let result = db.execute_batch("PRAGMA wal_checkpoint(PASSIVE)");
        self.checkpointed = Instant::now();
        match result.map_err(failure) {
            // The commits stay in the WAL.
            Err(error) if error.kind() == ErrorKind::StorageFull => Ok(()),
            result => result,
        }
    }
}

impl Database for Sqlite {
    type Command = Command;
    type Answer = Answer;

    fn apply(&mut self, command: Command, at: &At) -> io::Result<Answer> {
        let writer = self.begin()?;
        execute(&writer.db, "SAVEPOINT command")?;
        let answer = answer(writer.run(&command, at.seed, true))?;
        if answer.is_ok() {
            execute(&writer.db, "RELEASE command")?;
            self.batch.push((command, at.seed));
        } else {
            if !writer.db.is_autocommit() {
                execute(&writer.db, "ROLLBACK TO command")?;
                execute(&writer.db, "RELEASE command")?;
            }
            writer.db.flush_prepared_statement_cache();
        }
        Ok(answer)
    }

    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        let db = &self.begin()?.db;
        let mut records = progress.iter().map(|(key, it)| (*key, it.as_ref()));
        records.try_for_each(|it| store(db, it)).map_err(failure)?;
        execute(db, "COMMIT")?;
        self.batch.clear();
        if self.checkpointed.elapsed() >= CHECKPOINT_INTERVAL {
            self.checkpoint()?;
        }
        Ok(())
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.batch.clear();
        let db = &self.writer.get_mut().unwrap().db;
        db.flush_prepared_statement_cache();
        roll_back(db)
    }

    fn sync(&mut self) -> io::Result<()> {
        // A failed sync must stop the member, so it must not look like a full disk.
        self.wal.sync_data().map_err(io::Error::other)?;
        self.checkpoint()
    }

    fn progress(&self) -> io::Result<Progress> {
        let db = self.pin()?;
        let mut select = db.prepare("SELECT * FROM raft_progress").map_err(failure)?;
        let records = select.query_map([], |it| Ok((it.get::<_, i64>(0)? as u64, it.get(1)?)));
        records.and_then(Iterator::collect).map_err(failure)
    }

    /// Writes the pages of the file, which is faster than rows, and preserves rowids.
    fn export(&self) -> io::Result<WriteImage> {
        let db = self.pin()?;
        Ok(Box::new(move |to| {
            let mut select = db
                .prepare("SELECT data FROM sqlite_dbpage")
                .map_err(failure)?;
            let mut pages = select
                .query_map([], |it| it.get::<_, Vec<u8>>(0))
                .map_err(failure)?;
            pages.try_for_each(|page| to.write_all(&page.map_err(failure)?))
        }))
    }

    fn import(&mut self, export: &mut dyn Read, progress: &Progress) -> io::Result<()> {
        let next = number(&self.path).unwrap_or(0) + 1;
        let new = self.path.with_file_name(format!("{next}.import"));
        match write_import(&new, export, progress) {
            Ok(sqlite) => *self = sqlite,
            Err(error) => return remove_others(&self.path).and(Err(error)),
        }
        Ok(())
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        hash_rows(&self.pin()?).map(Some).map_err(failure)
    }

    fn size_hint(&self) -> Option<u64> {
        self.path.metadata().ok().map(|it| it.len())
    }

    fn shrinks(command: &Command) -> bool {
        let mut words = command
            .statements
            .iter()
            .map(|it| sql::first_word(&it.0, true));
        words.all(|it| matches!(it, Ok("delete" | "drop")))
    }
}

/// The file gets its final name only when it is complete and durable.
fn write_import(path: &Path, export: &mut dyn Read, progress: &Progress) -> io::Result<Sqlite> {
    let mut file = File::create(path)?;
    io::copy(
        &mut io::BufReader::with_capacity(1 << 16, export),
        &mut file,
    )?;
    let db = Connection::open(path).map_err(failure)?;
    execute(&db, "BEGIN")?;
    execute(&db, "DELETE FROM raft_progress")?;
    let mut records = progress.iter().map(|(key, it)| (*key, Some(it)));
    records.try_for_each(|it| store(&db, it)).map_err(failure)?;
    // Unlike closing, this reports a failure to move the WAL into the file.
    let emptied = db.execute_batch("COMMIT; PRAGMA wal_checkpoint(TRUNCATE)");
    emptied.map_err(failure)?;
    drop(db);
    file.sync_all()?;
    drop(file);
    fs::rename(path, path.with_extension("sqlite"))?;
    Sqlite::open(&path.with_file_name(""))
}

fn store(db: &Connection, (key, value): (u64, Option<&Vec<u8>>)) -> rusqlite::Result<()> {
    let (replace, delete) = (
        "REPLACE INTO raft_progress VALUES(?, ?)",
        "DELETE FROM raft_progress WHERE key = ?",
    );
    match value {
        Some(value) => db.prepare_cached(replace)?.execute((key as i64, value))?,
        None => db.prepare_cached(delete)?.execute([key as i64])?,
    };
    Ok(())
}

fn hash_rows(db: &Connection) -> rusqlite::Result<u64> {
    let mut hasher = DefaultHasher::new();
    let sql = "SELECT type, name, sql FROM sqlite_schema WHERE name != 'raft_progress'";
    for object in db.prepare(sql)?.query_map([], |row| row.try_into())? {
        let (kind, name, sql): (String, String, Option<String>) = object?;
        sql.hash(&mut hasher);
        if kind == "table" {
            let select = format!("SELECT * FROM \"{}\"", name.replace('"', "\"\""));
            for row in db.prepare(&select)?.query_map([], sql::to_json)? {
                row?.hash(&mut hasher);
            }
        }
    }
    Ok(hasher.finish())
}

fn files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(dir)?.map(|it| Ok(it?.path())).collect()
}

fn number(file: &Path) -> Option<u64> {
    file.file_stem()?.to_str()?.parse().ok()
}

/// Deletes older databases and unfinished imports.
fn remove_others(path: &Path) -> io::Result<()> {
    let mut others = files(&path.with_file_name(""))?;
    others.retain(|it| number(it).is_some() && number(it) != number(path));
    others.into_iter().try_for_each(fs::remove_file)
}

fn execute(db: &Connection, sql: &str) -> io::Result<()> {
    let changes = db.prepare_cached(sql).and_then(|mut it| it.execute([]));
    changes.map(drop).map_err(failure)
}

fn roll_back(db: &Connection) -> io::Result<()> {
    if db.is_autocommit() {
        Ok(())
    } else {
        execute(db, "ROLLBACK")
    }
}

/// Separates the errors that every member gets from the failures of this host.
fn answer(result: rusqlite::Result<Output>) -> io::Result<Answer> {
    use ErrorCode::*;
    match result.as_ref().err().and_then(Error::sqlite_error_code) {
        None | Some(Unknown | ConstraintViolation | TypeMismatch | TooBig) => {}
        Some(AuthorizationForStatementDenied | OperationInterrupted) => {}
        Some(_) => return result.map(Ok).map_err(failure),
    }
    Ok(result.map_err(|error| error.to_string()))
}

fn failure(error: Error) -> io::Error {
    let kind = match error.sqlite_error().map(|it| it.extended_code) {
        Some(ffi::SQLITE_FULL | ffi::SQLITE_IOERR_SHMSIZE) => ErrorKind::StorageFull,
        _ => ErrorKind::Other,
    };
    io::Error::new(kind, error)
}
