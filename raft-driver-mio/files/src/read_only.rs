//! A view of a stopped member's data directory that cannot change it.

use std::fs::{self, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_replica::files::{Dir, File, StoreError};

use super::system::{self, open_read_only};
use super::{OpenFile, empty_if_missing, failed, is_file};

/// The data directory of a stopped member, for [`verify`](raft_replica::member::verify). It needs
/// no permission to write, and rejects every change. No member can start in the directory until
/// this value is dropped.
#[derive(Debug)]
pub struct ReadOnlyDir {
    path: PathBuf,
    /// `None` in a copy without the lock file, in which no member can be running.
    lock: Option<fs::File>,
}

impl ReadOnlyDir {
    /// Opens a directory that contains a node's state.
    ///
    /// # Errors
    ///
    /// As for [`StateDir::open`](crate::StateDir::open).
    pub fn open(directory: &Path) -> Result<Arc<ReadOnlyDir>, StoreError> {
        let [state, path] = ["state", "lock"].map(|name| directory.join(name));
        let lock = is_file(&path)?.then(|| open_read_only(&path)).transpose();
        let lock = lock.map_err(failed("open", &path))?;
        match lock.as_ref().map(fs::File::try_lock_shared) {
            Some(Err(TryLockError::WouldBlock)) => return Err(StoreError::Locked(path)),
            Some(Err(TryLockError::Error(error))) => return Err(failed("lock", &path)(error)),
            Some(Ok(())) | None => {}
        }
        let path = directory.to_owned();
        let dir = Arc::new(ReadOnlyDir { path, lock });
        if is_file(&state)? {
            Ok(dir)
        } else {
            Err(StoreError::Absent(state))
        }
    }
}

impl Drop for ReadOnlyDir {
    fn drop(&mut self) {
        // A child process between fork and exec shares the open file, and would keep the lock held.
        let _ = self.lock.as_ref().map(fs::File::unlock);
    }
}

fn refuse<T>() -> io::Result<T> {
    Err(system::read_only_error())
}

impl Dir for ReadOnlyDir {
    fn path(&self, name: &str) -> PathBuf {
        super::join(&self.path, name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        let file = OpenFile(open_read_only(&self.path(name))?, None);
        Ok(Box::new(ReadOnlyFile(file)))
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        empty_if_missing(system::list_read_only(&self.path(folder)))
    }

    fn create(&self, _: &str) -> io::Result<Box<dyn File>> {
        refuse()
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        refuse()
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        refuse()
    }

    fn create_folder(&self, _: &str) -> io::Result<()> {
        refuse()
    }

    fn sync(&self, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn free(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }
}

#[derive(Debug)]
struct ReadOnlyFile(OpenFile);

impl File for ReadOnlyFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(offset, buffer)
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn drop_cache(&self) -> io::Result<()> {
        self.0.drop_cache()
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        refuse()
    }

    fn truncate(&self, _: u64) -> io::Result<()> {
        refuse()
    }

    /// A start syncs what it reads, which some read-only file systems reject.
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
