//! The folder `reserve/`, whose files only occupy space.
//!
//! Leaving space free is no protection against a limit that the member cannot see, or that it
//! shares with other programs. So it holds some bytes and inodes in files, and gives them up when a
//! write fails. No content is ever read, and any of the files may be missing.
//!
//! All lanes share the files, and only the holder of a [`Stock`] resizes them. A lane that saw
//! another one's change halfway would take the files for lost and delete them, or would take back
//! the space that the other has just released.
#![allow(
    clippy::disallowed_types,
    reason = "the lanes share the files, and no decision of the member depends on their order"
)]

use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use twox_hash::XxHash64;

use super::dir::{Dir, File, length};

const FOLDER: &str = "reserve";
/// An inode each for a segment, a snapshot, and the temporary files of the state and of the disk
/// record.
const SPARES: [&str; 4] = ["reserve/1", "reserve/2", "reserve/3", "reserve/4"];
/// Released only for the state file, so that no other write can take its space.
const VOTE: &str = "reserve/vote";
/// It occupies a whole block, as the state file does.
const VOTE_LEN: usize = 512;
/// Released only in order to delete the log, so that a database cannot take the space that this
/// needs.
const COMPACTION: &str = "reserve/compaction";
const PROBE: &str = "reserve/probe";
const MISSING: u64 = u64::MAX;
const CHUNK: u64 = 1 << 16;

#[derive(Debug)]
pub(super) struct Spares {
    dir: Arc<dyn Dir>,
    /// The total length of the [`SPARES`], or [`MISSING`]. Reading it never waits for a lane that
    /// resizes them.
    held: AtomicU64,
    /// Whether they have held any bytes in this process.
    was_filled: Mutex<bool>,
}

/// Exclusive access to the [`SPARES`].
pub(super) struct Stock<'a> {
    spares: &'a Spares,
    was_filled: MutexGuard<'a, bool>,
}

/// Extends a file by writing, for a file system that cannot [allocate](File::allocate). The bytes
/// do not compress.
fn fill(file: &dyn File, length: u64) -> io::Result<()> {
    let mut offset = file.length()?;
    while offset < length {
        let count = CHUNK.min(length - offset);
        let word = |number| XxHash64::oneshot(number, &[]).to_le_bytes();
        let words = Vec::from_iter((offset..offset + count.div_ceil(8)).map(word));
        file.write_at(offset, &words.as_flattened()[..count as usize])?;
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
        Spares {
            dir,
            held: AtomicU64::new(MISSING),
            was_filled: Mutex::new(false),
        }
    }

    /// Waits until no other lane resizes the files.
    pub(super) fn stock(&self) -> Stock<'_> {
        Stock {
            spares: self,
            was_filled: self
                .was_filled
                .lock()
                .unwrap_or_else(PoisonError::into_inner),
        }
    }

    /// The bytes that [`release`](Stock::release) would free. `None` if the files are not known to
    /// exist.
    pub(super) fn held(&self) -> Option<u64> {
        Some(self.held.load(Relaxed)).filter(|bytes| *bytes != MISSING)
    }

    /// Whether all files exist, with any length.
    pub(super) fn exist(&self) -> bool {
        SPARES.iter().all(|name| self.dir.open(name).is_ok())
    }

    /// The total length of the files that an earlier process has left, as far as
    /// [`hold`](Stock::hold) can keep it without growing one.
    pub(super) fn measure(&self) -> u64 {
        let lengths = SPARES.iter().map(|name| length(&*self.dir, name));
        lengths.min().unwrap_or(0) * SPARES.len() as u64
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

impl Stock<'_> {
    /// Whether the files have held any bytes in this process, even if an earlier one wrote them.
    pub(super) fn was_filled(&self) -> bool {
        *self.was_filled
    }

    /// Frees this many bytes and keeps the rest. Returns false if fewer are held.
    pub(super) fn give(&mut self, bytes: u64) -> bool {
        // A start writes before it has looked at the files.
        let held = self.spares.held().unwrap_or_else(|| self.spares.measure());
        let rest = held.checked_sub(bytes);
        rest.is_some_and(|rest| self.hold(rest).is_ok())
    }

    /// Makes the spare files exist, with about this total length.
    pub(super) fn hold(&mut self, bytes: u64) -> io::Result<()> {
        let spares = self.spares;
        let each = bytes / SPARES.len() as u64;
        let total = each * SPARES.len() as u64;
        if spares.held() == Some(total) {
            return Ok(());
        }
        let resized = self.resize(each);
        let held = if resized.is_ok() { total } else { MISSING };
        spares.held.store(held, Relaxed);
        resized?;
        *self.was_filled |= total > 0;
        spares.dir.sync(FOLDER)
    }

    fn resize(&self, each: u64) -> io::Result<()> {
        let files = SPARES.iter().map(|name| self.spares.open(name));
        for file in files.collect::<io::Result<Vec<_>>>()? {
            match file.length()? {
                length if length < each => grow(&*file, each)?,
                length if length > each => file.truncate(each)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Deletes the spare files, and returns their total length.
    pub(super) fn release(&mut self) -> u64 {
        let spares = self.spares;
        spares.held.store(MISSING, Relaxed);
        SPARES
            .iter()
            .filter_map(|name| spares.delete(name).ok())
            .sum()
    }
}
