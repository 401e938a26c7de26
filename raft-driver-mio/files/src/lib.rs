//! File I/O for a Raft member that runs in your own event loop or runtime.
//!
//! This crate is for authors of drivers. To replicate an application, implement one of these
//! traits, and run it with `raft_driver_mio::replicate`, which includes this crate:
//!
//! | your state is | implement, from `raft-replica` |
//! |---|---|
//! | in memory | [`StateMachine`](raft_replica::StateMachine) |
//! | in a transactional database, such as SQLite | [`Database`](raft_replica::Database) |
//! | in other files | [`StateMachine`](raft_replica::StateMachine) and [`Storage`](raft_replica::Storage) |
//!
//! # For authors of drivers
//!
//! [`StateDir`] locks a data directory and implements [`Dir`], the trait through which a
//! [`raft_replica`] member reads and writes its files. The member decides what to write and when to
//! sync; this crate only makes the system calls.
//!
//! ```
//! use std::time::Duration;
//!
//! use raft_core::{Config, NodeId, Options};
//! use raft_files::StateDir;
//! use raft_replica::member::{Inline, Settings, Start};
//! use raft_replica::{At, StateMachine};
//!
//! #[derive(Clone, serde::Serialize, serde::Deserialize)]
//! struct Sum(u64);
//!
//! impl StateMachine for Sum {
//!     type Command = u64;
//!     type Answer = u64;
//!
//!     fn apply(&mut self, number: u64, _: &At) -> u64 {
//!         self.0 += number;
//!         self.0
//!     }
//! }
//!
//! # let temporary = tempfile::tempdir()?;
//! # let path = temporary.path();
//! let dir = StateDir::create(path)?;
//! let config = Config::new(NodeId(1), Options::default())?;
//! let mut settings = Settings::new("sum", config, Start::Auto);
//! settings.peers = [1, 2, 3].map(|id| (NodeId(id), format!("node{id}:7400"))).into();
//! let rng = Box::new(rand_core::UnwrapErr(getrandom::SysRng));
//! let member = Inline::open(settings, dir, Sum(0), rng, Duration::ZERO)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Your loop then passes packets to [`Inline::handle`](raft_replica::member::Inline::handle), and
//! executes the outputs of [`Inline::next`](raft_replica::member::Inline::next). The examples
//! `tokio` and `one_thread` are complete programs.

pub mod backups;
mod descriptors;
mod owner;
mod read_only;
#[cfg_attr(unix, path = "system/unix.rs")]
#[cfg_attr(windows, path = "system/windows.rs")]
mod system;

use std::fs::{self, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use raft_replica::files::{Dir, File, StoreError};

use descriptors::{Refill, Reserve};
pub use owner::Owner;
pub use read_only::ReadOnlyDir;

/// A locked data directory.
///
/// The lock keeps other processes out until this value is dropped or [closed](StateDir::close), or
/// the process exits. Files are created with mode 0600, and directories with mode 0700. If root
/// creates them, they go to the [`Owner`] of the state file. On Windows, they inherit the access
/// control list of their folder instead.
///
/// It keeps a few file descriptors in reserve. If the process runs out of them all the same, a call
/// blocks until one is free.
#[doc(alias = "DataDir")]
#[derive(Debug)]
pub struct StateDir {
    path: PathBuf,
    lock: RwLock<Option<fs::File>>,
    owner: Owner,
    descriptors: Arc<Reserve>,
}

impl StateDir {
    /// Locks a directory, and creates it if it is missing.
    ///
    /// # Errors
    ///
    /// [`StoreError::Locked`] if another process holds the lock, or an I/O error.
    pub fn create(path: &Path) -> Result<Arc<StateDir>, StoreError> {
        create_with_parents(path, &mut sync_folder)?;
        is_file(&path.join("state"))?;
        StateDir::lock(path)
    }

    /// Locks a directory that already contains a node's state.
    ///
    /// # Errors
    ///
    /// As for [`create`](StateDir::create). If there is no state, returns [`StoreError::Absent`]
    /// without creating a lock file.
    pub fn open(path: &Path) -> Result<Arc<StateDir>, StoreError> {
        let state = path.join("state");
        if !is_file(&state)? {
            return Err(StoreError::Absent(state));
        }
        StateDir::lock(path)
    }

    fn lock(directory: &Path) -> Result<Arc<StateDir>, StoreError> {
        let path = directory.join("lock");
        let existed = is_file(&path)?;
        let owner = Owner::of(&directory.join("state"));
        let file = system::open(options().create(true).truncate(false), &path)
            .map_err(failed("open", &path))?;
        if !existed {
            owner.give(&path);
        }
        match file.try_lock() {
            Ok(()) => Ok(Arc::new(StateDir {
                path: directory.to_owned(),
                lock: RwLock::new(Some(file)),
                owner,
                descriptors: Reserve::new(directory).map_err(failed("open", directory))?,
            })),
            Err(TryLockError::WouldBlock) => Err(StoreError::Locked(path)),
            Err(TryLockError::Error(error)) => Err(failed("lock", &path)(error)),
        }
    }

    /// The user who gets the files that root creates in this directory.
    pub fn owner(&self) -> Owner {
        self.owner
    }

    /// From now on, a call fails instead of waiting for a free file descriptor. Call this when the
    /// member is told to stop.
    pub fn stop_waiting(&self) {
        self.descriptors.stop_waiting();
    }

    /// Releases the lock. After this, a thread that is still writing a snapshot can neither open
    /// nor rename a file.
    pub fn close(&self) {
        self.descriptors.close();
        if let Some(lock) = self
            .lock
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
        {
            // Unlock explicitly: a child process between fork and exec shares the open file, and
            // would keep the lock held.
            let _ = lock.unlock();
        }
    }

    fn while_locked<T>(
        &self,
        name: &str,
        call: impl FnOnce(&Path) -> io::Result<T>,
    ) -> io::Result<T> {
        match &*self.lock.read().unwrap_or_else(PoisonError::into_inner) {
            Some(_) => call(&self.path(name)),
            None => Err(io::Error::other("the member has stopped")),
        }
    }

    fn open_file(
        &self,
        name: &str,
        open: fn(&Path) -> io::Result<fs::File>,
    ) -> io::Result<Box<dyn File>> {
        let (file, refill) = self.descriptors.open(|| self.while_locked(name, open))?;
        Ok(Box::new(OpenFile(file, Some(refill))))
    }
}

impl Drop for StateDir {
    fn drop(&mut self) {
        self.close();
    }
}

impl Dir for StateDir {
    fn path(&self, name: &str) -> PathBuf {
        join(&self.path, name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.open_file(name, |path| match system::open(&options(), path) {
            // A state file or a snapshot from a backup may be read-only, and is never written in
            // place.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => fs::File::open(path),
            opened => opened,
        })
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        // If the old file cannot be removed, `create_new` reports the error.
        let _ = self.remove(name);
        let file = self.open_file(name, |path| options().create_new(true).open(path))?;
        self.owner.give(&self.path(name));
        Ok(file)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.while_locked(from, |from| rename(from, &self.path(to)))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.while_locked(name, system::remove)
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let list = || empty_if_missing(system::list(&self.path(folder)));
        Ok(self.descriptors.open(list)?.0)
    }

    fn create_folder(&self, folder: &str) -> io::Result<()> {
        self.while_locked(folder, |path| create_folder(path, self.owner))
    }

    fn sync(&self, folder: &str) -> io::Result<()> {
        let sync = || sync_folder(&self.path(folder));
        self.descriptors.open(sync).map(drop)
    }

    fn is_short_of_descriptors(&self) -> bool {
        self.descriptors.is_in_use()
    }

    fn free(&self) -> io::Result<u64> {
        system::free_space(&self.path)
    }

    fn birth_time(&self, name: &str) -> Option<Duration> {
        system::birth_time(&self.path(name))
    }
}

#[derive(Debug)]
struct OpenFile(
    fs::File,
    #[expect(dead_code, reason = "it acts when it is dropped")] Option<Refill>,
);

impl File for OpenFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        system::read_at(&self.0, offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        system::write_at(&self.0, offset, bytes)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn drop_cache(&self) -> io::Result<()> {
        system::drop_cache(&self.0)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        system::allocate(&self.0, length)
    }
}

fn options() -> OpenOptions {
    let mut options = system::private_file();
    options.read(true).write(true);
    options
}

fn failed(action: &'static str, path: &Path) -> impl Fn(io::Error) -> StoreError {
    move |error| StoreError::Io(path.to_owned(), action, error)
}

/// Makes the names in a folder durable.
///
/// # Errors
///
/// The folder cannot be opened or synced.
pub fn sync_folder(path: &Path) -> io::Result<()> {
    match system::folder_options() {
        Some(options) => options.open(path)?.sync_all(),
        None => fs::File::open(path)?.sync_all(),
    }
}

/// Renames a file, and waits briefly if another program blocks that.
///
/// # Errors
///
/// As for [`std::fs::rename`].
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    system::rename(from, to)
}

fn names_in(folder: &Path) -> io::Result<Vec<String>> {
    let entries = folder.read_dir()?;
    entries
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect()
}

fn empty_if_missing(names: io::Result<Vec<String>>) -> io::Result<Vec<String>> {
    match names {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        names => names,
    }
}

fn create_folder(path: &Path, owner: Owner) -> io::Result<()> {
    match system::create_private_folder(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        made => made.map(|()| owner.give(path)),
    }
}

fn join(directory: &Path, name: &str) -> PathBuf {
    match name {
        "" => directory.to_owned(),
        name => directory.join(name),
    }
}

fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        Some(_) | None => Path::new("."),
    }
}

/// Creates a directory and its parents durably, if they are missing.
fn create_with_parents(
    path: &Path,
    sync: &mut dyn FnMut(&Path) -> io::Result<()>,
) -> Result<(), StoreError> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = parent(path);
    create_with_parents(parent, sync)?;
    create_folder(path, Owner::of(path)).map_err(failed("create directory", path))?;
    sync(parent).map_err(failed("sync directory", parent))
}

/// Whether `path` is a regular file or a link to one. Any other file type is an error, because
/// opening a FIFO would block forever.
fn is_file(path: &Path) -> Result<bool, StoreError> {
    let not_a_file = |kind| StoreError::NotAFile(path.to_owned(), kind);
    match (path.metadata(), path.symlink_metadata()) {
        (Ok(found), _) if found.is_file() => Ok(true),
        (Ok(found), _) if found.is_dir() => Err(not_a_file("a directory")),
        (Ok(_), _) => Err(not_a_file("a FIFO, a socket or a device")),
        (Err(error), Ok(_)) if error.kind() == ErrorKind::NotFound => {
            Err(not_a_file("a link to a missing file"))
        }
        (Err(error), _) if error.kind() == ErrorKind::NotFound => Ok(false),
        (Err(error), _) => Err(failed("stat", path)(error)),
    }
}

/// The syncs of files and directories are tested at the system call level, by `operator::syncs` and
/// `exec::hung` of the binary.
#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn the_name_of_each_new_directory_is_synced() {
        let root = tempfile::tempdir().unwrap();
        let mut synced = Vec::new();
        let mut sync = |folder: &Path| {
            synced.extend(folder.read_dir()?.flatten().map(|entry| entry.file_name()));
            Ok(())
        };
        create_with_parents(&root.path().join("a/b"), &mut sync).unwrap();
        assert_eq!(synced, ["a", "b"]);
    }

    #[test]
    fn a_file_system_that_cannot_sync_a_directory_is_named_as_the_cause() {
        let root = tempfile::tempdir().unwrap();
        let mut sync = |_: &Path| Err(ErrorKind::Unsupported.into());
        let error = create_with_parents(&root.path().join("a"), &mut sync).unwrap_err();
        let text = error.to_string();
        let start = root.path().display();
        assert!(
            text.starts_with(&format!("cannot sync directory {start}: ")),
            "{text}"
        );
        assert!(text.contains("this file system does not support"), "{text}");
    }

    #[test]
    #[cfg(unix)]
    fn the_remedy_follows_the_cause() {
        use rustix::io::Errno;

        for (errors, remedy) in [
            (&[Errno::NOSPC, Errno::DQUOT][..], "free some space"),
            (&[Errno::ACCESS, Errno::PERM], "let this user"),
            (&[Errno::ROFS], "mount the file system for writing"),
            (
                &[Errno::NOLCK, Errno::NOSYS, Errno::OPNOTSUPP, Errno::INVAL],
                "this file system does not support",
            ),
            (
                &[Errno::MFILE, Errno::NFILE],
                "raise the limit on open files",
            ),
            (&[Errno::IO], "check the disk"),
            (&[Errno::NOTDIR, Errno::LOOP], "check the path"),
        ] {
            for error in errors {
                let text = failed("lock", Path::new("lock"))((*error).into()).to_string();
                assert!(text.contains(&format!("; {remedy}")), "{text}");
            }
        }
    }

    #[test]
    fn a_removed_file_stays_readable_and_frees_its_name() {
        let root = tempfile::tempdir().unwrap();
        let dir = StateDir::create(root.path()).unwrap();
        let old = Dir::create(&*dir, "file").unwrap();
        old.write_at(0, b"old").unwrap();
        dir.remove("file").unwrap();
        assert_eq!(dir.list("").unwrap(), ["lock"]);
        assert_eq!(Dir::create(&*dir, "file").unwrap().length().unwrap(), 0);
        assert_eq!(old.read_at(0, &mut [0; 8]).unwrap(), 3);
    }

    #[test]
    fn a_closed_directory_rejects_new_files_and_is_unlocked_although_a_child_shares_its_lock() {
        let root = tempfile::tempdir().unwrap();
        let dir = StateDir::create(root.path()).unwrap();
        let _inherited = dir.lock.read().unwrap().as_ref().unwrap().try_clone();
        assert_matches!(StateDir::create(root.path()), Err(StoreError::Locked(_)));
        dir.close();
        assert!(Dir::create(&*dir, "late").is_err());
        StateDir::create(root.path()).unwrap();
    }
}
