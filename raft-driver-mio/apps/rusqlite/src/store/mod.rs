//! SQLite as a [`Database`]: batches, the progress, checkpoints, exports and imports. One
//! connection applies the commands, and queries run on other connections, which see only committed
//! batches. What a command does is left to a [`Session`].

pub(crate) mod damage;
pub(crate) mod errors;
mod export;
pub(crate) mod files;
mod health;
mod import;
mod pool;
mod schedule;
mod turns;
mod upkeep;

use std::io::{self, Read};
use std::sync::{Arc, Mutex, atomic::Ordering::Relaxed};
use std::{collections::BTreeMap, fs, fs::File, mem, path::Path, path::PathBuf};

use raft_driver_mio::{At, Database, Fingerprinter, WriteImage};
use rusqlite::{Connection, Row};

use crate::culprits::{Culprit, Culprits};
use crate::session::{Guarded, schema, text};
use crate::{
    Command, Procedure, admission::Published, command::Work, error::Failure, outcome::Output,
};
use errors::failure;
pub(crate) use pool::Pooled;
pub(crate) use pool::{MAX_IDLE_READERS, Readers};
use pool::{OpenFile, Owner};
use upkeep::Upkeep;

/// If an operator's shell holds a lock, the member waits.
const WAIT_FOR_LOCKS: &str = "PRAGMA busy_timeout = 2000000000";
/// In WAL mode, `synchronous = NORMAL` does not sync a commit, but a power cut corrupts nothing.
/// SQLite's automatic checkpoints would run inside a commit.
const COMMITS: &str =
    "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 0";
/// With this `auto_vacuum`, the upkeep returns the space of deleted rows in steps. `FULL` would do
/// that in their commit, which doubles the space that a large deletion needs.
const INCREMENTAL: u64 = 2;
pub(crate) const PROGRESS_TABLE: &str =
    "CREATE TABLE IF NOT EXISTS raft_progress(key INTEGER PRIMARY KEY, value BLOB)";
/// The growth of the file at the next checkpoint counts once the free space is at most this
/// multiple of it.
const GROWTH_FACTOR: u64 = 8;

type Progress = BTreeMap<u64, Vec<u8>>;

/// Why a command is being run.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Pass {
    /// It is new.
    First,
    /// It has come close to the step limit.
    Recount,
    /// SQLite has reported corruption, which may be an index that does not match its table.
    Reindex,
    /// It has succeeded in its first pass, but was rolled back together with a later command.
    Replay,
}

/// How a command has ended.
pub(crate) enum Written<P: Procedure> {
    /// Its changes stay.
    Done(Output<P::Output>),
    /// It fails on every member, and must be undone.
    Failed(Failure),
    /// The same, because SQLite reports corruption although the database is intact.
    FalseReport(Failure, Option<Culprit>),
    /// It must be undone, and run again in a later pass.
    Undecided(Pass),
    /// The session has rolled the whole batch back, which must run again as before. It does that at
    /// most once for each batch.
    Restarted,
}

/// The database of one member.
pub struct Store<P: Procedure> {
    _upkeep: Upkeep<P>,
    writer: Mutex<Guarded<P>>,
    file: Arc<OpenFile<P>>,
    readers: Readers<P>,
    /// The commands of the open transaction, and how many of them precede its savepoint.
    batch: Vec<(Command<P>, At, Pass)>,
    saved: usize,
    /// The size of the database without its free pages, which the upkeep is going to return.
    used: u64,
    is_import_delayed: bool,
}

impl<P: Procedure> Store<P> {
    /// Opens or creates the database in a directory of its own.
    pub fn open(dir: &Path) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        Self::open_locked(dir, None)
    }

    pub(crate) fn open_locked(dir: &Path, lock: Option<File>) -> io::Result<Self> {
        let path = files::current(dir)?;
        if path.try_exists()? {
            Guarded::<P>::admit(&path)?;
        } else {
            files::create(&path)?;
        }
        let owner = Owner {
            _lock: lock,
            ..Owner::default()
        };
        let store = Self::open_file(path, Arc::new(owner)).map_err(damage::add_remedy)?;
        files::remove_others(&store.file.path).map(|()| store)
    }

    fn open_file(path: PathBuf, owner: Arc<Owner>) -> io::Result<Self> {
        let mut writer = Guarded::<P>::open(&path, true).map_err(failure)?;
        script(writer.db(), WAIT_FOR_LOCKS)?;
        // Setting it is a write, which would fail a start on a full disk.
        if number(writer.db(), "PRAGMA auto_vacuum")? != INCREMENTAL {
            script(writer.db(), "PRAGMA auto_vacuum = INCREMENTAL")?;
        }
        script(writer.db(), COMMITS)?;
        script(writer.db(), PROGRESS_TABLE)?;
        writer.set_up()?;
        let file = Arc::new(OpenFile::new(path, owner)?);
        file.count_wal(writer.db())?;
        files::sync_dir(&file.path.with_file_name(""))?;
        let used = count_pages(writer.db())?.used;
        let upkeep = Upkeep::start(&file)?;
        file.owner.facts.set(writer.facts().map_err(failure)?);
        file.owner.culprits.forget();
        Ok(Store {
            used: used * file.page_size,
            _upkeep: upkeep,
            writer: Mutex::new(writer),
            readers: Readers::new(Arc::clone(&file)),
            file,
            batch: Vec::new(),
            saved: 0,
            is_import_delayed: false,
        })
    }

    /// Takes a connection from the pool, or opens one.
    #[doc(hidden)]
    pub fn reader(&self) -> io::Result<Pooled<P>> {
        self.readers.take()
    }

    pub(crate) fn readers(&self) -> Readers<P> {
        self.readers.clone()
    }

    pub(crate) fn facts(&self) -> Published {
        self.file.owner.facts.clone()
    }

    pub(crate) fn culprits(&self) -> Culprits {
        self.file.owner.culprits.clone()
    }

    fn begin(&mut self) -> io::Result<&mut Guarded<P>> {
        let writer = self.writer.get_mut().unwrap();
        if writer.db().is_autocommit() {
            self.file.turns.begin_batch();
            // This takes the lock now, where no command can see that fail.
            script(writer.db(), "BEGIN IMMEDIATE")?;
            self.saved = 0;
        }
        Ok(writer)
    }

    /// Undoes a failed command, by repeating those after the savepoint. That is cheaper than a
    /// savepoint for each, and also works if the error has ended the transaction.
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
            match writer.write(command, at, pass)? {
                Written::Done(_) => {}
                Written::Restarted => return self.undo(),
                Written::Failed(_) | Written::FalseReport(..) | Written::Undecided(_) => {
                    let entry = at.index.0;
                    return Err(io::Error::other(format!(
                        "a command of entry {entry} has failed when it was repeated: make its procedure and functions deterministic"
                    )));
                }
            }
        }
        self.saved = self.batch.len();
        match self.saved {
            0 => Ok(()),
            _ => script(writer.db(), "SAVEPOINT saved"),
        }
    }

    fn run(
        &mut self,
        command: Command<P>,
        at: &At,
    ) -> io::Result<Result<Output<P::Output>, Failure>> {
        let mut pass = Pass::First;
        loop {
            match self.begin()?.write(&command, at, pass)? {
                Written::Done(output) => {
                    if let Work::Migrate(..) = command.work {
                        self.file.owner.culprits.forget();
                    }
                    self.batch.push((command, *at, pass));
                    return Ok(Ok(output));
                }
                Written::Failed(error) => return self.undo().map(|()| Err(error)),
                Written::FalseReport(error, culprit) => {
                    if let Some(culprit) = culprit {
                        self.file.owner.culprits.add(culprit);
                    }
                    return self.undo().map(|()| Err(error));
                }
                Written::Undecided(next) => pass = next,
                Written::Restarted => {}
            }
            self.undo()?;
        }
    }

    fn commit_batch(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<Pages> {
        self.file.turns.check()?;
        let file = Arc::clone(&self.file);
        let changes_facts =
            |work: &Work<P>| matches!(work, Work::Migrate(..) | Work::Announce { .. });
        if self
            .batch
            .iter()
            .any(|pending| changes_facts(&pending.0.work))
        {
            file.owner
                .facts
                .set(self.begin()?.facts().map_err(failure)?);
        }
        let db = self.begin()?.db();
        progress
            .iter()
            .try_for_each(|(key, record)| store(db, *key, record.as_ref()))?;
        let pages = count_pages(db)?;
        // `free_space` stops ordinary writes earlier, but not deletions, or one that changes many
        // pages.
        let size = pages.all * file.page_size;
        if file.is_tight(size) && file.sizes()?.blocks_checkpoint(size) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        script(db, "COMMIT").map(|()| pages)
    }

    /// Tells the upkeep of a lack of space, and adds the remedy to corruption.
    fn explain(&self, error: io::Error) -> io::Error {
        self.file.turns.note_error(&error);
        damage::add_remedy(error)
    }
}

impl<P: Procedure> Database for Store<P> {
    type Command = Command<P>;
    type Answer = Result<Output<P::Output>, Failure>;

    const VERSION: u32 = P::VERSION;

    fn apply(&mut self, command: Command<P>, at: &At) -> io::Result<Self::Answer> {
        self.run(command, at).map_err(|error| self.explain(error))
    }

    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        let pages = self
            .commit_batch(progress)
            .map_err(|error| self.explain(error))?;
        let writer = self.writer.get_mut().unwrap();
        let file = &self.file;
        self.batch.clear();
        let size = pages.all * file.page_size;
        let used = pages.used * file.page_size;
        let unused = file.size.swap(size, Relaxed).saturating_sub(self.used);
        self.used = used;
        // The batch is committed, so the member must not retry it as it would for a full disk.
        writer.committed().map_err(io::Error::other)?;
        let wal = file.count_wal(writer.db()).unwrap_or(0);
        file.turns
            .end_batch(Some(wal), schedule::debt(unused, size - used));
        Ok(())
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.batch.clear();
        let writer = self.begin()?;
        script(writer.db(), "ROLLBACK")?;
        writer.rolled_back(true).map_err(failure)?;
        self.file.turns.end_batch(None, 0);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.turns.check()?;
        // A failed sync must stop the member, so it must not look like a full disk.
        self.file.wal.sync_data().map_err(io::Error::other)
    }

    fn progress(&self) -> io::Result<Progress> {
        let record = |row: &Row| Ok((row.get::<_, i64>(0)? as u64, row.get(1)?));
        let records = select(&self.file.spare(), "SELECT * FROM raft_progress", record);
        records.map(Progress::from_iter).map_err(failure)
    }

    fn export(&self) -> io::Result<WriteImage> {
        export::export(&self.file, &self.readers)
    }

    fn import(&mut self, export: &mut dyn Read, progress: &Progress) -> io::Result<()> {
        let path = files::next(&self.file.path);
        let opened = import::write::<P>(&path, export, progress)
            .and_then(|()| Self::open_file(path.clone(), Arc::clone(&self.file.owner)));
        let result = match opened {
            Ok(mut new) => {
                self.readers.switch_to(Arc::clone(&new.file));
                new.readers = self.readers();
                *self = new;
                Ok(())
            }
            Err(error) => files::remove(&path).and(Err(error)),
        };
        let result = result.and(files::remove_others(&self.file.path));
        // The member reports every shortage as a full disk, and retries.
        result.map_err(errors::of_new_file).inspect_err(|error| {
            let is_full = error.kind() == io::ErrorKind::StorageFull;
            if is_full && !mem::replace(&mut self.is_import_delayed, true) {
                let remedy = "free disk space or memory, or raise the limit on open files, as the error says";
                tracing::warn!(event = "sqlite_import_delayed", %error, remedy);
            }
        })
    }

    fn pin_fingerprint(&self) -> io::Result<Option<Fingerprinter>> {
        let pin = self.readers.take()?;
        Ok(Some(Box::new(move || {
            pin.verify()?;
            schema::fingerprint(pin.db()).map_err(failure)
        })))
    }

    /// Until it has applied an entry, the database is empty or a copy. So a member that has lost
    /// its disk can start from the file again, and import the cluster's data.
    fn holds_data(&self) -> io::Result<Option<bool>> {
        has_progress(&self.file.spare()).map(Some).map_err(failure)
    }

    /// During a long read, new pages stay in the WAL. If that took all free space, the file could
    /// never grow to take them.
    fn free_space(&self) -> Option<u64> {
        let stored = self.file.database.metadata().ok()?.len();
        let growth = self.file.size.load(Relaxed).checked_sub(stored)?;
        let free = files::free_space(&self.file.database)?;
        (free < GROWTH_FACTOR * growth).then(|| free.saturating_sub(growth))
    }

    fn size_hint(&self) -> Option<u64> {
        Some(self.used)
    }

    fn needs(command: &Command<P>) -> u32 {
        match &command.work {
            Work::Call(procedure) => procedure.needs(),
            _ => 1,
        }
    }

    fn shrinks(command: &Command<P>) -> bool {
        match &command.work {
            Work::Sql(all) => all.iter().all(|statement| text::only_deletes(&statement.0)),
            Work::Migrate(_, script) => script.split(';').all(text::only_deletes),
            Work::Call(procedure) => procedure.shrinks(),
            // It replaces one row.
            Work::Announce { .. } => true,
        }
    }
}

struct Pages {
    all: u64,
    used: u64,
}

fn count_pages(db: &Connection) -> io::Result<Pages> {
    let all = number(db, "PRAGMA page_count")?;
    let used = all.saturating_sub(number(db, "PRAGMA freelist_count")?);
    Ok(Pages { all, used })
}

fn store(db: &Connection, key: u64, record: Option<&Vec<u8>>) -> io::Result<()> {
    let put = "INSERT INTO raft_progress VALUES(?1, ?2) ON CONFLICT DO UPDATE SET value = ?2";
    let delete = "DELETE FROM raft_progress WHERE key = ?1 AND ?2 IS NULL";
    let sql = if record.is_some() { put } else { delete };
    let stored = db
        .prepare_cached(sql)
        .and_then(|mut statement| statement.execute((key as i64, record)));
    stored.map(drop).map_err(failure)
}

/// Whether a member has applied an entry to this database.
pub(crate) fn has_progress(db: &Connection) -> rusqlite::Result<bool> {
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
pub(crate) fn select<T>(
    db: &Connection,
    sql: &str,
    map: fn(&Row) -> rusqlite::Result<T>,
) -> rusqlite::Result<Vec<T>> {
    db.prepare(sql)?.query_map([], map)?.collect()
}
