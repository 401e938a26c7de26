//! The folder `reserve/`, whose files only occupy space.
//!
//! Leaving space free is no protection against a limit that the member cannot see, or that it shares with other programs. So it holds
//! some bytes and inodes in files, and gives them up when a write fails. No content is ever read, and any of the files may be missing.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::dir::{Dir, File, length};

const FOLDER: &str = "reserve";
/// An inode each for a segment, a snapshot, and the temporary files of the state and of the disk record.
const SPARES: [&str; 4] = ["reserve/1", "reserve/2", "reserve/3", "reserve/4"];
/// Released only for the state file, so that no other write can take its space.
const VOTE: &str = "reserve/vote";
/// It occupies a whole block, as the state file does.
const VOTE_LEN: usize = 512;
/// Released only in order to delete the log, so that a database cannot take the space that this needs.
const COMPACTION: &str = "reserve/compaction";
const PROBE: &str = "reserve/probe";
const MISSING: u64 = u64::MAX;
const CHUNK: u64 = 1 << 16;

#[derive(Debug)]
pub(super) struct Spares {
    dir: Arc<dyn Dir>,
    /// The total length of the [`SPARES`], or [`MISSING`].
    held: AtomicU64,
    /// The largest such length in this process.
    most: AtomicU64,
}

/// Extends a file by writing, for a file system that cannot [allocate](File::allocate). The bytes do not compress.
fn fill(file: &dyn File, length: u64) -> io::Result<()> {
    let mut offset = file.length()?;
    while offset < length {
        let word = |at: u64| crc32fast::hash(&at.to_le_bytes()).to_le_bytes();
        let count = CHUNK.min(length - offset);
        let words = (offset..offset + count).step_by(4).flat_map(word);
        file.write_at(offset, &words.take(count as usize).collect::<Vec<_>>())?;
        offset += count;
    }
    file.sync()
}

/// Extends a file, so that it occupies this much space.
pub(super) fn grow(file: &dyn File, length: u64) -> io::Result<()> {
    match file.allocate(length) {
        Err(error) if error.kind() == ErrorKind::Unsupported => fill(file, length),
        allocated => allocated,
    }
}

impl Spares {
    pub(super) fn new(dir: Arc<dyn Dir>) -> Spares {
        let held = AtomicU64::new(MISSING);
        let most = AtomicU64::new(0);
        Spares { dir, held, most }
    }

    /// The bytes that [`release`](Self::release) would free. `None` if the files are not known to exist.
    pub(super) fn held(&self) -> Option<u64> {
        Some(self.held.load(Relaxed)).filter(|it| *it != MISSING)
    }

    /// The bytes that writes have taken from the files.
    pub(super) fn borrowed(&self) -> u64 {
        let most = self.most.load(Relaxed);
        self.held().map_or(0, |held| most.saturating_sub(held))
    }

    /// Whether all files exist, with any length.
    pub(super) fn exist(&self) -> bool {
        SPARES.iter().all(|name| self.dir.open(name).is_ok())
    }

    /// The total length of the files that an earlier process has left, as far as [`hold`](Self::hold) can keep it without growing one.
    pub(super) fn measure(&self) -> u64 {
        let lengths = SPARES.iter().map(|name| length(&*self.dir, name));
        lengths.min().unwrap_or(0) * SPARES.len() as u64
    }

    /// Frees this many bytes and keeps the rest. Returns false if fewer are held.
    pub(super) fn give(&self, bytes: u64) -> bool {
        let rest = self.held().and_then(|held| held.checked_sub(bytes));
        rest.is_some_and(|rest| self.hold(rest).is_ok())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        match self.dir.open(name) {
            Err(error) if error.kind() == ErrorKind::NotFound => self.create(name),
            opened => opened,
        }
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        if self.dir.list(FOLDER)?.is_empty() {
            self.dir.create_folder(FOLDER)?;
            self.dir.sync("")?;
        }
        self.dir.create(name)
    }

    /// Makes the spare files exist, with about this total length.
    pub(super) fn hold(&self, bytes: u64) -> io::Result<()> {
        let each = bytes / SPARES.len() as u64;
        let total = each * SPARES.len() as u64;
        if self.held() == Some(total) {
            return Ok(());
        }
        self.held.store(MISSING, Relaxed);
        let files = SPARES.iter().map(|name| self.open(name));
        for file in files.collect::<io::Result<Vec<_>>>()? {
            match file.length()? {
                length if length < each => grow(&*file, each)?,
                length if length > each => file.truncate(each)?,
                _ => {}
            }
        }
        self.held.store(total, Relaxed);
        self.most.fetch_max(total, Relaxed);
        self.dir.sync(FOLDER)
    }

    /// Deletes the spare files, and returns their total length.
    pub(super) fn release(&self) -> u64 {
        self.held.store(MISSING, Relaxed);
        SPARES.iter().filter_map(|it| self.delete(it).ok()).sum()
    }

    fn delete(&self, name: &str) -> io::Result<u64> {
        let file = self.dir.open(name)?;
        let length = file.length()?;
        // Some file systems free the blocks of a removed file only in the background.
        if length > 0 {
            let _ = file.truncate(0);
        }
        self.dir.remove(name).map(|()| length)
    }

    pub(super) fn hold_vote(&self) -> io::Result<()> {
        let file = self.open(VOTE)?;
        if file.length()? == VOTE_LEN as u64 {
            return Ok(());
        }
        // Even a part of it is worth keeping.
        let filled = fill(&*file, VOTE_LEN as u64).or_else(|_| file.sync());
        filled.and_then(|()| self.dir.sync(FOLDER))
    }

    pub(super) fn release_vote(&self) {
        let _ = self.delete(VOTE);
    }

    pub(super) fn hold_compaction(&self, length: u64) -> io::Result<()> {
        let file = self.open(COMPACTION)?;
        if file.length()? >= length {
            return Ok(());
        }
        grow(&*file, length).and_then(|()| self.dir.sync(FOLDER))
    }

    pub(super) fn release_compaction(&self) {
        if self.delete(COMPACTION).is_ok() {
            self.sync();
        }
    }

    /// A file with which to try how much more can be written.
    pub(super) fn create_probe(&self) -> io::Result<Box<dyn File>> {
        self.create(PROBE)
    }

    /// This does not sync, because writes to the log wait for a probe.
    pub(super) fn delete_probe(&self) {
        let _ = self.delete(PROBE);
    }

    /// Some file systems credit a quota only when a removal is durable.
    pub(super) fn sync(&self) {
        let _ = self.dir.sync(FOLDER);
    }
}
