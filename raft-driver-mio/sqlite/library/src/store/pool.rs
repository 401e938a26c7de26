//! The connections that read a database file.

use std::sync::{Arc, Mutex, MutexGuard, RwLock};
use std::{fs::File, io, ops::Deref, path::PathBuf};

use rusqlite::Connection;

use super::{Session, errors::failure, files, script};

/// Each connection has two file descriptors and up to 2 MB of cache.
pub(crate) const MAX_IDLE_READERS: usize = 16;

/// Closing any descriptor of a file releases the POSIX locks of the whole process, including those of SQLite. So every connection is
/// closed before the files are.
pub(super) struct OpenFile<S> {
    pub(super) path: PathBuf,
    idle: Mutex<Vec<S>>,
    /// For checkpoints and the progress, which must work when no more files can be opened.
    spare: Mutex<Connection>,
    pub(super) database: File,
    pub(super) wal: File,
    /// Guards the positions in these two files.
    pub(super) cursor: Mutex<()>,
    pub(super) lock: Arc<Option<File>>,
}

impl<S> OpenFile<S> {
    pub(super) fn new(path: PathBuf, lock: Arc<Option<File>>) -> io::Result<Self> {
        let spare = Connection::open(&path).map_err(failure)?;
        // This opens the write-ahead log.
        script(&spare, "PRAGMA schema_version")?;
        Ok(OpenFile {
            idle: Mutex::default(),
            spare: Mutex::new(spare),
            database: File::open(&path)?,
            wal: files::open(&files::with_suffix(&path, "-wal"))?,
            cursor: Mutex::default(),
            path,
            lock,
        })
    }

    pub(super) fn spare(&self) -> MutexGuard<'_, Connection> {
        self.spare.lock().unwrap()
    }
}

/// Hands out connections to the current file, without waiting for the writer.
pub(crate) struct Readers<S>(Arc<RwLock<Arc<OpenFile<S>>>>);

impl<S: Session> Readers<S> {
    pub(super) fn new(file: Arc<OpenFile<S>>) -> Self {
        Readers(Arc::new(RwLock::new(file)))
    }

    /// Once this has returned, no connection opens the previous file, so it can be deleted.
    pub(super) fn switch_to(&self, file: Arc<OpenFile<S>>) {
        *self.0.write().unwrap() = file;
    }

    pub(crate) fn take(&self) -> io::Result<Pooled<S>> {
        let file = self.0.read().unwrap();
        let idle = file.idle.lock().unwrap().pop();
        let session = idle
            .map_or_else(|| S::open(&file.path, false), Ok)
            .map_err(failure)?;
        // The query pins the state. It also loads a new schema, which some pragmas do not notice by themselves.
        script(session.db(), "BEGIN; SELECT 1 FROM sqlite_schema LIMIT 0")?;
        Ok(Pooled {
            session: Some(session),
            file: Arc::clone(&file),
        })
    }
}

impl<S> Clone for Readers<S> {
    fn clone(&self) -> Self {
        Readers(Arc::clone(&self.0))
    }
}

/// A connection that keeps seeing one committed state. Dropping it returns it to the pool.
pub struct Pooled<S: Session> {
    session: Option<S>,
    pub(super) file: Arc<OpenFile<S>>,
}

impl<S: Session> Deref for Pooled<S> {
    type Target = S;

    fn deref(&self) -> &S {
        self.session.as_ref().expect("only `drop` takes it")
    }
}

impl<S: Session> Drop for Pooled<S> {
    fn drop(&mut self) {
        // A connection with an unfinished statement would keep its old state.
        if script(self.db(), "COMMIT").is_ok() && !self.db().is_busy() {
            let mut idle = self.file.idle.lock().unwrap();
            if idle.len() < MAX_IDLE_READERS {
                idle.extend(self.session.take());
            }
        }
    }
}
