//! The connections that read a database file.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock};
use std::time::{Duration, Instant};
use std::{fs::File, io, ops::Deref, path::PathBuf};

use rusqlite::Connection;

use super::damage::{self, Damage};
use super::{errors::failure, files, health::SetCondition, number, script, turns::Turns};
use super::{schedule, schedule::LongRead, schedule::Sizes, upkeep};
use crate::{Procedure, admission::Published, culprits::Culprits, session::Guarded};

/// Each connection has two file descriptors and up to 2 MB of cache.
pub(crate) const MAX_IDLE_READERS: usize = 16;
/// Further ones stay for this long, because queries come in bursts, and a new connection parses the
/// whole schema.
const IDLE_TIME: Duration = Duration::from_secs(10);
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// Sizes in [the file format](https://sqlite.org/fileformat2.html#the_write_ahead_log).
const WAL_HEADER: u64 = 32;
pub(super) const FRAME_HEADER: u64 = 24;

/// What outlasts an import.
#[derive(Default)]
pub(super) struct Owner {
    pub(super) _lock: Option<File>,
    pub(super) set_condition: OnceLock<SetCondition>,
    pub(super) facts: Published,
    pub(super) culprits: Culprits,
}

/// Closing any descriptor of a file releases the POSIX locks of the whole process, including those
/// of SQLite. So every connection is closed before the files are.
pub(super) struct OpenFile<P> {
    pub(super) path: PathBuf,
    /// Each connection with the time of its last use, beginning with the oldest.
    idle: Mutex<Vec<(Guarded<P>, Instant)>>,
    /// For the upkeep and the progress, which must work when no more files can be opened.
    spare: Mutex<Connection>,
    pub(super) database: File,
    pub(super) wal: File,
    /// Guards the positions in these two files.
    pub(super) cursor: Mutex<()>,
    /// Holds new queries back while a checkpoint waits for the running ones. Lock `spare` first.
    pub(super) gate: RwLock<()>,
    pub(super) turns: Turns,
    pub(super) damage: Damage,
    pub(super) page_size: u64,
    /// The size of the committed database, which the file has only after a checkpoint.
    pub(super) size: AtomicU64,
    /// The size of the committed part of the WAL, when it was last counted.
    wal_used: AtomicU64,
    pub(super) owner: Arc<Owner>,
}

impl<P> OpenFile<P> {
    pub(super) fn new(path: PathBuf, owner: Arc<Owner>) -> io::Result<Self> {
        let spare = Connection::open(&path).map_err(failure)?;
        script(&spare, super::COMMITS)?;
        // This opens the write-ahead log.
        let pages = number(&spare, "PRAGMA page_count")?;
        let page_size = number(&spare, "PRAGMA page_size")?;
        Ok(OpenFile {
            idle: Mutex::default(),
            spare: Mutex::new(spare),
            database: files::open(&path)?,
            wal: files::open(&files::with_suffix(&path, "-wal"))?,
            cursor: Mutex::default(),
            gate: RwLock::default(),
            turns: Turns::default(),
            damage: Damage::default(),
            page_size,
            size: (pages * page_size).into(),
            wal_used: 0.into(),
            path,
            owner,
        })
    }

    pub(super) fn spare(&self) -> MutexGuard<'_, Connection> {
        self.spare.lock().unwrap()
    }

    /// The length of a WAL with this many pages.
    pub(super) fn wal_size(&self, frames: u64) -> u64 {
        WAL_HEADER + frames * (FRAME_HEADER + self.page_size)
    }

    /// Updates the size of the WAL. The connection must not be in a transaction.
    pub(super) fn count_wal(&self, db: &Connection) -> io::Result<u64> {
        let size = self.wal_size(upkeep::checkpoint(db, "NOOP")?.frames);
        self.wal_used.store(size, Relaxed);
        Ok(size)
    }

    /// False if even a whole database of this size would fit. That spares most commits asking for
    /// the lengths of the files.
    pub(super) fn is_tight(&self, database: u64) -> bool {
        files::free_space(&self.database).is_some_and(|free| free < database + schedule::MARGIN)
    }

    /// The sizes that need no connection.
    pub(super) fn sizes(&self) -> io::Result<Sizes> {
        Ok(Sizes {
            wal: self.wal_used.load(Relaxed),
            wal_file: self.wal.metadata()?.len(),
            database: self.size.load(Relaxed),
            file: self.database.metadata()?.len(),
            free: files::free_space(&self.database).unwrap_or(u64::MAX),
            ..Sizes::default()
        })
    }

    /// Uses the spare connection, on which SQLite meanwhile waits for no lock.
    pub(super) fn without_waiting<T>(
        &self,
        work: impl FnOnce(&Connection) -> io::Result<T>,
    ) -> io::Result<T> {
        let db = self.spare();
        db.busy_timeout(Duration::ZERO).map_err(failure)?;
        let result = work(&db);
        db.busy_timeout(BUSY_TIMEOUT).map_err(failure)?;
        result
    }

    pub(super) fn close_idle_readers(&self) {
        let mut idle = self.idle.lock().unwrap();
        let surplus = &idle[..idle.len().saturating_sub(MAX_IDLE_READERS)];
        let count = surplus.partition_point(|idle| idle.1.elapsed() >= IDLE_TIME);
        // They close after the lock is released.
        let _closing = Vec::from_iter(idle.drain(..count));
        drop(idle);
    }

    /// Takes the result of a complete check.
    pub(super) fn checked(&self, began: Instant, finding: Option<String>) {
        self.damage.checked(began, finding);
        self.turns.request_round();
    }
}

/// Hands out connections to the current file, without waiting for the writer.
pub(crate) struct Readers<P>(Arc<RwLock<Arc<OpenFile<P>>>>);

impl<P: Procedure> Readers<P> {
    pub(super) fn new(file: Arc<OpenFile<P>>) -> Self {
        Readers(Arc::new(RwLock::new(file)))
    }

    /// Once this has returned, no connection opens the previous file, so it can be deleted.
    pub(super) fn switch_to(&self, file: Arc<OpenFile<P>>) {
        *self.0.write().unwrap() = file;
    }

    pub(crate) fn report_to(&self, set_condition: SetCondition) {
        let file = self.0.read().unwrap();
        file.owner.set_condition.get_or_init(|| set_condition);
        file.turns.request_round();
    }

    pub(crate) fn take(&self) -> io::Result<Pooled<P>> {
        let file = self.0.read().unwrap();
        drop(file.gate.read());
        let began = Instant::now();
        let idle = file.idle.lock().unwrap().pop();
        let session = idle.map_or_else(|| Guarded::<P>::open(&file.path, false), |idle| Ok(idle.0));
        // The query pins the state. It also loads a new schema, which some pragmas do not notice by
        // themselves.
        let pin = "BEGIN; SELECT 1 FROM sqlite_schema LIMIT 0";
        let session = session.and_then(|session| session.db().execute_batch(pin).map(|()| session));
        let session = session
            .inspect_err(|error| file.damage.note(error))
            .map_err(failure)?;
        Ok(Pooled {
            session: Some(session),
            file: Arc::clone(&file),
            began,
        })
    }
}

impl<P> Clone for Readers<P> {
    fn clone(&self) -> Self {
        Readers(Arc::clone(&self.0))
    }
}

/// A connection that keeps seeing one committed state. Dropping it returns it to the pool.
pub struct Pooled<P: Procedure> {
    session: Option<Guarded<P>>,
    pub(super) file: Arc<OpenFile<P>>,
    began: Instant,
}

impl<P: Procedure> Pooled<P> {
    /// Fails if the file is damaged. The result also becomes the member's condition.
    pub(crate) fn verify(&self) -> io::Result<()> {
        let finding = damage::find(self.db()).map_err(failure)?;
        self.file.checked(self.began, finding.clone());
        finding.map_or(Ok(()), |report| Err(damage::error(&report)))
    }

    /// After a long query, this may block for a checkpoint, so it is no part of `drop`. Nobody
    /// awaits a cancelled query.
    pub(crate) fn end_query(self, is_cancelled: bool) {
        if self.began.elapsed() >= schedule::MAX_WAIT {
            let file = Arc::clone(&self.file);
            let began = self.began;
            drop(self);
            let waits = !is_cancelled && file.sizes().is_ok_and(|sizes| sizes.delays_long_read());
            file.turns.end_long_read(LongRead { began, waits });
        }
    }

    /// Has the file checked if this error may mean damage.
    pub(crate) fn note(&self, error: &rusqlite::Error) {
        self.file.damage.note(error);
    }
}

impl<P: Procedure> Deref for Pooled<P> {
    type Target = Guarded<P>;

    fn deref(&self) -> &Guarded<P> {
        self.session.as_ref().expect("only `drop` takes it")
    }
}

impl<P: Procedure> Drop for Pooled<P> {
    fn drop(&mut self) {
        // SQLite fails this if a statement has met corruption, so it does not matter whether the
        // query has passed that error on.
        let ended = self.db().execute_batch("COMMIT");
        // A connection with an unfinished statement would keep its old state.
        if ended.inspect_err(|error| self.note(error)).is_ok()
            && !self.db().is_busy()
            && self.is_reusable()
        {
            let mut idle = self.file.idle.lock().unwrap();
            idle.extend(self.session.take().map(|session| (session, Instant::now())));
        }
    }
}
