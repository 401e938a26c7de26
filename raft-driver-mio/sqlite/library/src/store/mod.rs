//! SQLite as a [`Database`]: batches, the progress, checkpoints, exports and imports. One connection applies the commands, and queries run
//! on other connections, which see only committed batches. What a command does is left to a [`Session`].

pub(crate) mod errors;
mod export;
pub(crate) mod files;
mod pool;

use std::io::{self, BufReader, ErrorKind::StorageFull, Read};
use std::{collections::BTreeMap, fs, fs::File, path::Path, path::PathBuf};
use std::{sync::Arc, sync::Mutex, thread, time::Duration};

use raft_driver_mio::{At, Database, Fingerprinter, WriteImage};
use rusqlite::{Connection, Row};
use serde::{Serialize, de::DeserializeOwned};

use errors::failure;
use pool::OpenFile;
pub use pool::Pooled;
pub(crate) use pool::{MAX_IDLE_READERS, Readers};

/// In WAL mode, `synchronous = NORMAL` does not sync a commit, but a power cut corrupts nothing. `auto_vacuum` lets deletions relieve a
/// full disk. If an operator's shell holds a lock, the member waits.
const SETUP: &str = "
    PRAGMA busy_timeout = 2000000000; PRAGMA auto_vacuum = FULL; PRAGMA journal_mode = WAL;
    PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 0; PRAGMA journal_size_limit = 64000000";
pub(crate) const PROGRESS_TABLE: &str =
    "CREATE TABLE IF NOT EXISTS raft_progress(key INTEGER PRIMARY KEY, value BLOB)";
const CHECKPOINT: &str = "PRAGMA wal_checkpoint(PASSIVE)";
/// SQLite's automatic checkpoints would run inside a commit.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);
/// Each pass moves what was committed during the previous one, so less is left for the writer.
const CHECKPOINT_PASSES: usize = 3;

type Progress = BTreeMap<u64, Vec<u8>>;

/// A connection with its commands and rules. The undocumented items are those of [`Database`].
#[allow(missing_docs)]
pub trait Session: Sized + Send + 'static {
    type Command: Clone + Serialize + DeserializeOwned;
    type Output: Clone + Serialize + DeserializeOwned;
    type Error: Clone + Serialize + DeserializeOwned;
    /// What [`Store::reader`] returns.
    type Reader: From<Pooled<Self>>;
    const VERSION: u32;

    /// Checks a file that is found at the start, before anything changes it.
    fn admit(path: &Path) -> io::Result<()>;
    fn open(path: &Path, writes: bool) -> rusqlite::Result<Self>;
    /// Completes the writer, once the file has its settings.
    fn set_up(&mut self) -> io::Result<()> {
        Ok(())
    }
    fn db(&self) -> &Connection;
    /// Runs a command in the open transaction, which an error may end.
    fn write(&mut self, command: &Self::Command, at: &At, pass: Pass) -> io::Result<Written<Self>>;
    fn committed(&mut self) {}
    /// Forgets what the connection has cached about changes that were rolled back.
    fn rolled_back(&mut self, is_after_host_error: bool) -> rusqlite::Result<()>;
    fn fingerprint(db: &Connection) -> rusqlite::Result<u64>;
    fn holds_data(db: &Connection) -> rusqlite::Result<bool>;
    fn needs(command: &Self::Command) -> u32;
    fn shrinks(command: &Self::Command) -> bool;
}

/// Why a command is being run.
#[derive(Clone, Copy, PartialEq)]
pub enum Pass {
    /// It is new.
    First,
    /// It has come close to the step limit.
    Recount,
    /// It has found an index that does not match its table.
    Reindex,
    /// It has succeeded in its first pass, but was rolled back together with a later command.
    Replay,
}

/// How a command has ended.
pub enum Written<S: Session> {
    /// Its changes stay.
    Done(S::Output),
    /// It fails on every member, and must be undone.
    Failed(S::Error),
    /// It must be undone, and run again in a later pass.
    Undecided(Pass),
}

/// The database of one member.
pub struct Store<S: Session> {
    writer: Mutex<S>,
    file: Arc<OpenFile<S>>,
    readers: Readers<S>,
    checkpointer: Option<thread::JoinHandle<()>>,
    /// The commands of the open transaction, and how many of them precede its savepoint.
    batch: Vec<(S::Command, At, Pass)>,
    saved: usize,
    page_size: u64,
    pages: u64,
}

impl<S: Session> Store<S> {
    /// Opens or creates the database in a directory of its own.
    pub fn open(dir: &Path) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        Self::open_locked(dir, None)
    }

    pub(crate) fn open_locked(dir: &Path, lock: Option<File>) -> io::Result<Self> {
        let path = files::current(dir)?;
        if path.exists() {
            S::admit(&path)?;
        }
        let store = Self::open_file(path, Arc::new(lock))?;
        files::remove_others(&store.file.path).map(|()| store)
    }

    fn open_file(path: PathBuf, lock: Arc<Option<File>>) -> io::Result<Self> {
        let mut writer = S::open(&path, true).map_err(failure)?;
        script(writer.db(), SETUP)?;
        script(writer.db(), PROGRESS_TABLE)?;
        writer.set_up()?;
        let file = Arc::new(OpenFile::new(path, lock)?);
        files::sync_dir(&file.path.with_file_name(""))?;
        Ok(Store {
            page_size: number(writer.db(), "PRAGMA page_size")?,
            pages: number(writer.db(), "PRAGMA page_count")?,
            writer: Mutex::new(writer),
            readers: Readers::new(Arc::clone(&file)),
            file,
            checkpointer: None,
            batch: Vec::new(),
            saved: 0,
        })
    }

    /// Takes a connection from the pool, or opens one.
    #[doc(hidden)]
    pub fn reader(&self) -> io::Result<S::Reader> {
        self.readers.take().map(S::Reader::from)
    }

    pub(crate) fn readers(&self) -> Readers<S> {
        self.readers.clone()
    }

    fn begin(&mut self) -> io::Result<&mut S> {
        let writer = self.writer.get_mut().unwrap();
        if writer.db().is_autocommit() {
            // This takes the lock now, where no command can see that fail.
            script(writer.db(), "BEGIN IMMEDIATE")?;
            self.saved = 0;
        }
        Ok(writer)
    }

    /// Undoes a failed command, by repeating those after the savepoint. That is cheaper than a savepoint for each, and also works if the
    /// error has ended the transaction.
    fn undo(&mut self) -> io::Result<()> {
        self.begin()?;
        let writer = self.writer.get_mut().unwrap();
        match self.saved {
            0 => script(writer.db(), "ROLLBACK; BEGIN IMMEDIATE")?,
            _ => script(writer.db(), "ROLLBACK TO saved; RELEASE saved")?,
        }
        writer.rolled_back(false).map_err(failure)?;
        for (command, at, pass) in &self.batch[self.saved..] {
            let pass = if *pass == Pass::First {
                Pass::Replay
            } else {
                *pass
            };
            if !matches!(writer.write(command, at, pass)?, Written::Done(_)) {
                let entry = at.index.0;
                return Err(io::Error::other(format!(
                    "a command of entry {entry} has failed when it was repeated: make its procedure and functions deterministic"
                )));
            }
        }
        self.saved = self.batch.len();
        match self.saved {
            0 => Ok(()),
            _ => script(writer.db(), "SAVEPOINT saved"),
        }
    }

    /// Moves the WAL into the file. A thread does most of that, so that commits need not wait. But the WAL starts over only if the writer
    /// has moved the rest.
    fn checkpoint(&mut self) -> io::Result<()> {
        if self
            .checkpointer
            .as_ref()
            .is_some_and(|it| !it.is_finished())
        {
            return Ok(());
        }
        let error = script(self.writer.get_mut().unwrap().db(), CHECKPOINT).err();
        // On a full disk, the commits stay in the WAL.
        (error.filter(|it| it.kind() != StorageFull)).map_or(Ok(()), Err)?;
        let file = Arc::downgrade(&self.file);
        let thread = thread::Builder::new()
            .name("raft-checkpoint".into())
            .spawn(move || {
                thread::sleep(CHECKPOINT_INTERVAL);
                if let Some(file) = file.upgrade() {
                    (0..CHECKPOINT_PASSES).for_each(|_| _ = script(&file.spare(), CHECKPOINT));
                }
            });
        // The writer repeats whatever the thread fails to do.
        self.checkpointer = thread.ok();
        Ok(())
    }
}

impl<S: Session> Database for Store<S> {
    type Command = S::Command;
    type Answer = Result<S::Output, S::Error>;

    const VERSION: u32 = S::VERSION;

    fn apply(&mut self, command: S::Command, at: &At) -> io::Result<Self::Answer> {
        let mut pass = Pass::First;
        loop {
            match self.begin()?.write(&command, at, pass)? {
                Written::Done(output) => {
                    self.batch.push((command, *at, pass));
                    return Ok(Ok(output));
                }
                Written::Failed(error) => return self.undo().map(|()| Err(error)),
                Written::Undecided(next) => {
                    self.undo()?;
                    pass = next;
                }
            }
        }
    }

    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        let db = self.begin()?.db();
        (progress.iter()).try_for_each(|(key, record)| store(db, *key, record.as_ref()))?;
        let pages = number(db, "PRAGMA page_count")?;
        script(db, "COMMIT")?;
        self.writer.get_mut().unwrap().committed();
        self.pages = pages;
        self.batch.clear();
        // The batch is committed, so the member must not retry it as it would for a full disk.
        self.checkpoint().map_err(io::Error::other)
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.batch.clear();
        let writer = self.begin()?;
        script(writer.db(), "ROLLBACK")?;
        writer.rolled_back(true).map_err(failure)
    }

    fn sync(&mut self) -> io::Result<()> {
        // A failed sync must stop the member, so it must not look like a full disk.
        self.file.wal.sync_data().map_err(io::Error::other)
    }

    fn progress(&self) -> io::Result<Progress> {
        let record = |row: &Row| Ok((row.get::<_, i64>(0)? as u64, row.get(1)?));
        let records = select(&self.file.spare(), "SELECT * FROM raft_progress", record);
        records.map(Progress::from_iter).map_err(failure)
    }

    fn export(&self) -> io::Result<WriteImage> {
        export::export(self.readers.take()?)
    }

    fn import(&mut self, export: &mut dyn Read, progress: &Progress) -> io::Result<()> {
        let path = files::next(&self.file.path);
        let opened = write_import(&path, export, progress)
            .and_then(|()| Self::open_file(path.clone(), Arc::clone(&self.file.lock)));
        let result = match opened {
            Ok(mut new) => {
                self.readers.switch_to(Arc::clone(&new.file));
                new.readers = self.readers();
                *self = new;
                Ok(())
            }
            Err(error) => files::remove(&path).and(Err(error)),
        };
        files::remove_others(&self.file.path)
            .and(result)
            .map_err(errors::classify)
    }

    fn pin_fingerprint(&self) -> io::Result<Option<Fingerprinter>> {
        let pin = self.readers.take()?;
        Ok(Some(Box::new(move || {
            S::fingerprint(pin.db()).map_err(failure)
        })))
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        S::holds_data(&self.file.spare()).map(Some).map_err(failure)
    }

    fn size_hint(&self) -> Option<u64> {
        Some(self.pages * self.page_size)
    }

    fn needs(command: &S::Command) -> u32 {
        S::needs(command)
    }

    fn shrinks(command: &S::Command) -> bool {
        S::shrinks(command)
    }
}

fn write_import(database: &Path, export: &mut dyn Read, progress: &Progress) -> io::Result<()> {
    let path = database.with_extension("import");
    let mut export = BufReader::with_capacity(1 << 16, export);
    io::copy(&mut export, &mut File::create(&path)?)?;
    let db = Connection::open(&path).map_err(failure)?;
    script(&db, "BEGIN; DELETE FROM raft_progress")?;
    (progress.iter()).try_for_each(|(key, record)| store(&db, *key, Some(record)))?;
    // Unlike closing, this reports a failure to move the WAL into the file.
    script(&db, "COMMIT; PRAGMA wal_checkpoint(TRUNCATE)")?;
    drop(db);
    files::install(&path, database)
}

fn store(db: &Connection, key: u64, record: Option<&Vec<u8>>) -> io::Result<()> {
    let put = "INSERT INTO raft_progress VALUES(?1, ?2) ON CONFLICT DO UPDATE SET value = ?2";
    let delete = "DELETE FROM raft_progress WHERE key = ?1 AND ?2 IS NULL";
    let sql = if record.is_some() { put } else { delete };
    let stored = (db.prepare_cached(sql)).and_then(|mut it| it.execute((key as i64, record)));
    stored.map(drop).map_err(failure)
}

/// Whether a member has applied an entry to this database.
pub fn has_progress(db: &Connection) -> rusqlite::Result<bool> {
    Ok(db.table_exists(None, "raft_progress")?
        && db.prepare("SELECT 1 FROM raft_progress")?.exists([])?)
}

/// This bypasses the cache of statements, in which a client could find `COMMIT` already authorized.
fn script(db: &Connection, sql: &str) -> io::Result<()> {
    db.execute_batch(sql).map_err(failure)
}

fn number(db: &Connection, sql: &str) -> io::Result<u64> {
    db.query_row(sql, [], |row| row.get::<_, u32>(0))
        .map(u64::from)
        .map_err(failure)
}

/// Converts all rows of a query.
pub fn select<T>(
    db: &Connection,
    sql: &str,
    map: fn(&Row) -> rusqlite::Result<T>,
) -> rusqlite::Result<Vec<T>> {
    db.prepare(sql)?.query_map([], map)?.collect()
}
