//! The file calls that a driver supplies, and buffered readers and writers on top of them.

use std::fmt::Debug;
use std::io::{self, ErrorKind, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// How much is written between two syncs. A large unsynced file would delay the syncs of the log.
const SYNC_EVERY: u64 = 1 << 20;

/// A directory that no other member uses. Names are relative to it, as in `log/0000000001`; its own
/// name is empty.
///
/// Nothing survives a power cut unless it was synced: content by [`File::sync`], and names by
/// [`Dir::sync`].
///
/// `raft_files::StateDir` uses real files. `raft_driver_sim::cluster::SimDir` keeps them in memory,
/// and simulates power cuts and full disks. Test your own implementation with
/// [`check_dir`](super::check_dir).
///
/// # Errors
///
/// The member handles two situations, which it recognizes by the kind of the error. It treats any
/// other error as a failure of the disk.
///
/// - A missing file must be [`ErrorKind::NotFound`], in `open` and in `remove`.
/// - A full disk must be [`ErrorKind::StorageFull`] or [`ErrorKind::QuotaExceeded`], in every call
///   of a `Dir` or a [`File`]. Otherwise the member stops, instead of refusing writes until there
///   is space.
pub trait Dir: Debug + Send + Sync {
    /// The path of a file, for error messages.
    fn path(&self, name: &str) -> PathBuf;
    /// Opens a file for reading and writing. It stays usable after it was renamed or removed.
    fn open(&self, name: &str) -> io::Result<Box<dyn File>>;
    /// Makes a new, empty file, in place of any file with this name.
    fn create(&self, name: &str) -> io::Result<Box<dyn File>>;
    /// Renames a file, and replaces `to` atomically. It may move to another folder, whose own name
    /// must be durable. After a power cut the file has either name, until both folders are synced.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// The names of the files and folders in a folder, in any order and without the folder's name.
    /// A missing folder has none.
    fn list(&self, folder: &str) -> io::Result<Vec<String>>;
    /// Makes a folder, unless it exists. The folder around it must exist.
    fn create_folder(&self, folder: &str) -> io::Result<()>;
    /// Brings the names in a folder to stable storage.
    fn sync(&self, folder: &str) -> io::Result<()>;
    /// The free space in bytes, or `u64::MAX` if it is unknown.
    fn free(&self) -> io::Result<u64>;
    /// Whether file descriptors are short, so that the member should keep no more files open than
    /// it needs.
    fn is_short_of_descriptors(&self) -> bool {
        false
    }
    /// When the file system created a file, as the time since 1970. The member compares it with the
    /// time that it has recorded, to detect a directory that was copied. So only a copy may have
    /// another time: writing, renaming, a restart and a new mount must not change it. Return `None`
    /// if there is no such time.
    fn birth_time(&self, name: &str) -> Option<Duration> {
        let _ = name;
        None
    }
}

/// An open file of a [`Dir`].
pub trait File: Debug + Send + Sync {
    /// Reads some bytes, and returns their number: 0 at the end of the file.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;
    /// Writes all bytes. After an error the file may hold a part of them.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// The length in bytes.
    fn length(&self) -> io::Result<u64>;
    /// Truncates the file to this length.
    fn truncate(&self, length: u64) -> io::Result<()>;
    /// Brings the content and the length to stable storage.
    fn sync(&self) -> io::Result<()>;
    /// Makes the next read come from the disk. After a failed sync, the cache can hold bytes that
    /// never reached the disk.
    fn drop_cache(&self) -> io::Result<()>;
    /// Extends the file to this length and occupies that space without writing it, like
    /// `fallocate`. This must be fast. Without it, a member finds a quota only when a write fails.
    fn allocate(&self, length: u64) -> io::Result<()> {
        let _ = length;
        Err(ErrorKind::Unsupported.into())
    }
}

/// Replaces a file at the top of the directory. After an error, stable storage holds the old or the
/// new content.
pub(super) fn replace(dir: &dyn Dir, temporary: &str, name: &str, bytes: &[u8]) -> io::Result<()> {
    replace_with(dir, temporary, name, || bytes)
}

/// The same for a content that can be known only once the temporary file exists.
pub(super) fn replace_with<B: AsRef<[u8]>>(
    dir: &dyn Dir,
    temporary: &str,
    name: &str,
    content: impl FnOnce() -> B,
) -> io::Result<()> {
    let replace = || {
        let file = dir.create(temporary)?;
        file.write_at(0, content().as_ref())?;
        file.sync()?;
        dir.rename(temporary, name)?;
        dir.sync("")
    };
    replace().inspect_err(|_| drop(dir.remove(temporary)))
}

/// Removes a file, and syncs its folder.
pub(super) fn remove_durably(dir: &dyn Dir, name: &str) -> io::Result<()> {
    dir.remove(name)?;
    dir.sync(name.rsplit_once('/').map_or("", |(folder, _)| folder))
}

/// The names in a folder, with the folder's name.
pub(super) fn paths(dir: &dyn Dir, folder: &str) -> io::Result<Vec<String>> {
    let names = dir.list(folder)?.into_iter();
    Ok(names.map(|name| format!("{folder}/{name}")).collect())
}

/// The length of a file, or zero if it cannot be opened.
pub(super) fn length(dir: &dyn Dir, name: &str) -> u64 {
    dir.open(name).and_then(|file| file.length()).unwrap_or(0)
}

/// Reads a file from an offset on.
pub(super) struct Reader {
    pub(super) file: Box<dyn File>,
    pub(super) offset: u64,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read_at(self.offset, buffer)?;
        self.offset += length as u64;
        Ok(length)
    }
}

/// Reads at most `limit` bytes, fewer only at the end of the file.
pub(super) fn read_part(file: Box<dyn File>, offset: u64, limit: u64) -> io::Result<Vec<u8>> {
    let length = limit.min(file.length()?.saturating_sub(offset));
    let mut bytes = vec![0; length as usize];
    Reader { file, offset }.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Whether the error means that the disk is full, which may be temporary.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

/// Appends to a file, and syncs now and then.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) file: Box<dyn File>,
    pub(super) length: u64,
    synced: u64,
    floor: Option<(Arc<dyn Dir>, u64)>,
    /// The length up to which the file may grow before the free space is measured again.
    allowed: u64,
    /// The first error. An encoder may hide it in an error of its own.
    pub(super) error: Option<io::Error>,
}

impl Writer {
    pub(super) fn new(file: Box<dyn File>, length: u64) -> Writer {
        Writer {
            file,
            length,
            synced: length,
            floor: None,
            allowed: 0,
            error: None,
        }
    }

    /// The same writer, which fails before less than `floor` of the disk is free.
    pub(super) fn leaving(self, dir: &Arc<dyn Dir>, floor: u64) -> Writer {
        Writer {
            floor: Some((Arc::clone(dir), floor)),
            ..self
        }
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let end = self.length + bytes.len() as u64;
        if let Some((dir, floor)) = self.floor.as_ref().filter(|_| end > self.allowed) {
            let left = dir.free()?.checked_sub(floor + bytes.len() as u64);
            // The log grows meanwhile.
            self.allowed = end + SYNC_EVERY.min(left.ok_or(ErrorKind::StorageFull)? / 256);
        }
        self.file.write_at(self.length, bytes)?;
        self.length += bytes.len() as u64;
        if self.length >= self.synced + SYNC_EVERY {
            self.file.sync()?;
            self.synced = self.length;
        }
        Ok(bytes.len())
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.append(bytes).inspect_err(|error| {
            self.error
                .get_or_insert(io::Error::new(error.kind(), error.to_string()));
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
