//! SQLite as a replicated [`Database`]. One connection applies the commands, and queries run on
//! other connections, which see only committed batches.

mod errors;
mod foreign_keys;
mod functions;
pub mod legacy;
mod listener;
mod rules;
mod sql;
mod values;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufReader, ErrorKind::StorageFull, Read};
use std::{collections::BTreeMap, fs, fs::File, path::Path, path::PathBuf};
use std::{sync::Arc, sync::Mutex, thread, time::Duration};

use raft_driver_mio::raft_replica::{At, Database, Fingerprinter, WriteImage};
use rusqlite::{Connection, Row};

use crate::{errors::answer, errors::failure, sql::Session, sql::select, values::to_json};
pub use crate::{listener::Listener, sql::Command, sql::Output};

/// In WAL mode, `synchronous = NORMAL` does not sync a commit, but a power cut corrupts nothing.
/// `auto_vacuum` lets deletions relieve a full disk.
const SETUP: &str = "
    PRAGMA auto_vacuum = FULL; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
    PRAGMA wal_autocheckpoint = 0; PRAGMA journal_size_limit = 64000000;
    CREATE TABLE IF NOT EXISTS raft_progress(key INTEGER PRIMARY KEY, value BLOB);
    SELECT 1 FROM sqlite_dbpage LIMIT 0";
const CHECKPOINT: &str = "PRAGMA wal_checkpoint(PASSIVE)";
/// SQLite's automatic checkpoints would run inside a commit.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);
/// Each pass moves what was committed during the previous one, so less is left for the writer.
const CHECKPOINT_PASSES: usize = 3;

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
    /// For checkpoints and the progress, which must work when no more files can be opened.
    spare: Arc<Mutex<Connection>>,
    checkpointer: thread::JoinHandle<()>,
    /// The commands of the open transaction, and how many of them precede its latest savepoint.
    batch: Vec<(Command, At)>,
    saved: usize,
}

/// A connection from the pool.
pub struct Reader(Session, Arc<Mutex<Vec<Session>>>);

impl Reader {
    /// Runs read-only statements on one consistent state.
    pub fn query(self, command: &Command) -> io::Result<Answer> {
        // Some pragmas do not notice a new schema by themselves.
        script(&self.0.db, "BEGIN; SELECT 1 FROM sqlite_schema LIMIT 0")?;
        let answer = answer(self.0.run(command, None))?;
        script(&self.0.db, "COMMIT")?;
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
        let writer = Session::open(&path, true).map_err(failure)?;
        script(&writer.db, SETUP)?;
        let spare = Session::open(&path, false).map_err(failure)?.db;
        File::open(dir)?.sync_all()?;
        let sqlite = Sqlite {
            wal: File::open(path.with_extension("sqlite-wal"))?,
            spare: Arc::new(Mutex::new(spare)),
            path,
            writer: Mutex::new(writer),
            readers: Arc::default(),
            checkpointer: thread::spawn(|| ()),
            batch: Vec::new(),
            saved: 0,
        };
        // This comes last, because an import that fails returns to the previous file.
        remove_others(&sqlite.path).map(|()| sqlite)
    }

    /// Takes a connection from the pool, or opens one.
    pub fn reader(&self) -> io::Result<Reader> {
        let idle = self.readers.lock().unwrap().pop();
        let session = idle.map_or_else(|| Session::open(&self.path, false), Ok);
        Ok(Reader(session.map_err(failure)?, Arc::clone(&self.readers)))
    }

    /// Opens a connection that keeps seeing the present commit.
    fn pin(&self) -> io::Result<Connection> {
        let db = Connection::open(&self.path).map_err(failure)?;
        script(&db, "BEGIN; PRAGMA schema_version").map(|()| db)
    }

    fn begin(&mut self) -> io::Result<&Session> {
        let writer = self.writer.get_mut().unwrap();
        if writer.db.is_autocommit() {
            script(&writer.db, "SAVEPOINT saved")?;
            self.saved = 0;
            // This sets `errno` to `NotFound`, which `answer` relies on.
            let _ = fs::metadata("");
        }
        Ok(writer)
    }

    /// Undoes a failed command, by repeating those after the latest savepoint. That is cheaper than
    /// a savepoint for each, and also works if the error has ended the transaction.
    fn undo(&mut self) -> io::Result<()> {
        script(&self.begin()?.db, "ROLLBACK TO saved")?;
        let writer = self.writer.get_mut().unwrap();
        writer.db.flush_prepared_statement_cache();
        for (command, at) in &self.batch[self.saved..] {
            write(writer, command, at).map_err(failure)?;
        }
        self.saved = self.batch.len();
        script(&writer.db, "SAVEPOINT saved")
    }

    /// Moves the WAL into the file. A thread does most of that, so that commits need not wait. But
    /// the WAL starts over only if the writer has moved the rest.
    fn checkpoint(&mut self) -> io::Result<()> {
        if !self.checkpointer.is_finished() {
            return Ok(());
        }
        let error = script(&self.writer.get_mut().unwrap().db, CHECKPOINT).err();
        // On a full disk, the commits stay in the WAL.
        (error.filter(|it| it.kind() != StorageFull)).map_or(Ok(()), Err)?;
        let spare = Arc::clone(&self.spare);
        self.checkpointer = thread::spawn(move || {
            thread::sleep(CHECKPOINT_INTERVAL);
            // The writer repeats what fails here.
            (0..CHECKPOINT_PASSES).for_each(|_| _ = script(&spare.lock().unwrap(), CHECKPOINT));
        });
        Ok(())
    }
}

impl Database for Sqlite {
    type Command = Command;
    type Answer = Answer;

    /// The example of release 0.1.2 has version 1, that of 0.1.3 has version 2, and that of 0.1.4 has version 3.
    const VERSION: u32 = 3;

    fn apply(&mut self, command: Command, at: &At) -> io::Result<Answer> {
        let answer = answer(write(self.begin()?, &command, at))?;
        match answer {
            Ok(_) => self.batch.push((command, *at)),
            Err(_) => self.undo()?,
        }
        Ok(answer)
    }

    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        let db = &self.begin()?.db;
        (progress.iter()).try_for_each(|(key, record)| store(db, *key, record.as_ref()))?;
        script(db, "COMMIT")?;
        self.batch.clear();
        // The batch is committed, so the member must not retry it as it would for a full disk.
        self.checkpoint().map_err(io::Error::other)
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.batch.clear();
        let db = &self.begin()?.db;
        db.flush_prepared_statement_cache();
        script(db, "ROLLBACK")
    }

    fn sync(&mut self) -> io::Result<()> {
        // A failed sync must stop the member, so it must not look like a full disk.
        self.wal.sync_data().map_err(io::Error::other)
    }

    fn progress(&self) -> io::Result<Progress> {
        let record = |row: &Row| Ok((row.get::<_, i64>(0)? as u64, row.get(1)?));
        let db = self.spare.lock().unwrap();
        let records = select(&db, "SELECT * FROM raft_progress", record);
        records.map(Progress::from_iter).map_err(failure)
    }

    /// Writes the pages of the file, which is faster than rows, and preserves rowids.
    fn export(&self) -> io::Result<WriteImage> {
        let db = self.pin()?;
        Ok(Box::new(move |to| {
            let mut all = (db.prepare("SELECT data FROM sqlite_dbpage")).map_err(failure)?;
            let mut pages = (all.query_map([], |it| it.get::<_, Vec<u8>>(0))).map_err(failure)?;
            pages.try_for_each(|page| to.write_all(&page.map_err(failure)?))
        }))
    }

    fn import(&mut self, export: &mut dyn Read, progress: &Progress) -> io::Result<()> {
        let next = number(&self.path).unwrap_or(0) + 1;
        let new = self.path.with_file_name(format!("{next}.import"));
        let imported = write_import(&new, export, progress).map(|it| *self = it);
        let imported = imported.or_else(|error| remove_others(&self.path).and(Err(error)));
        imported.map_err(|error| io::Error::new(errors::kind(&error), error))
    }

    fn pin_fingerprint(&self) -> io::Result<Option<Fingerprinter>> {
        let db = self.pin()?;
        Ok(Some(Box::new(move || hash_rows(&db).map_err(failure))))
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        let sql = "SELECT 1 FROM sqlite_schema WHERE tbl_name != 'raft_progress' LIMIT 1";
        let found = select(&self.spare.lock().unwrap(), sql, |_| Ok(()));
        found.map(|it| Some(!it.is_empty())).map_err(failure)
    }

    fn needs(command: &Command) -> u32 {
        1 + u32::from(command.unix_millis.is_some())
    }

    fn shrinks(command: &Command) -> bool {
        command.sql.iter().all(|(sql, _)| {
            let sql = sql.replace("/*", "\n--").replace("*/", "\n");
            let mut lines = sql.lines().map(|it| it.trim().to_ascii_lowercase());
            let first = lines.find(|it| !it.is_empty() && !it.starts_with("--"));
            first.is_none_or(|it| it.starts_with("delete") || it.starts_with("drop"))
        })
    }
}

fn write(writer: &Session, command: &Command, at: &At) -> rusqlite::Result<Output> {
    let run = || writer.run(command, Some(at));
    let run = || legacy::run(writer, command, at).unwrap_or_else(run);
    run()
}

/// The file gets its final name only when it is complete and durable.
fn write_import(path: &Path, export: &mut dyn Read, progress: &Progress) -> io::Result<Sqlite> {
    let mut export = BufReader::with_capacity(1 << 16, export);
    io::copy(&mut export, &mut File::create(path)?)?;
    let db = Connection::open(path).map_err(failure)?;
    script(&db, "BEGIN; DELETE FROM raft_progress")?;
    (progress.iter()).try_for_each(|(key, record)| store(&db, *key, Some(record)))?;
    // Unlike closing, this reports a failure to move the WAL into the file.
    script(&db, "COMMIT; PRAGMA wal_checkpoint(TRUNCATE)")?;
    drop(db);
    File::open(path)?.sync_all()?;
    fs::rename(path, path.with_extension("sqlite"))?;
    Sqlite::open(&path.with_file_name(""))
}

fn store(db: &Connection, key: u64, record: Option<&Vec<u8>>) -> io::Result<()> {
    let put = "INSERT INTO raft_progress VALUES(?1, ?2) ON CONFLICT DO UPDATE SET value = ?2";
    let delete = "DELETE FROM raft_progress WHERE key = ?1 AND ?2 IS NULL";
    let sql = if record.is_some() { put } else { delete };
    let stored = (db.prepare_cached(sql)).and_then(|mut it| it.execute((key as i64, record)));
    stored.map(drop).map_err(failure)
}

fn hash_rows(db: &Connection) -> rusqlite::Result<u64> {
    let mut hasher = DefaultHasher::new();
    // Members of all versions compare this hash, so it must not change.
    let to_json = |row: &Row| Ok(to_json(row, false));
    select(db, "SELECT sql FROM sqlite_schema", to_json)?.hash(&mut hasher);
    let tables = r#"SELECT format('SELECT * FROM "%w"', name) FROM sqlite_schema
        WHERE type = 'table' AND name != 'raft_progress'"#;
    for sql in select(db, tables, |row| row.get::<_, String>(0))? {
        let mut rows = db.prepare(&sql)?;
        (rows.query_map([], to_json)?).try_for_each(|row| row.map(|it| it.hash(&mut hasher)))?;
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

/// This bypasses the cache of statements, in which a client could find `COMMIT` already authorized.
fn script(db: &Connection, sql: &str) -> io::Result<()> {
    db.execute_batch(sql).map_err(failure)
}
