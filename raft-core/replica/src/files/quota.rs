//! Makes a quota or a lack of inodes look like a small disk.
//!
//! The disk-space policy plans with the free space, but a write can fail although the file system
//! reports plenty. [`QuotaDir`] wraps the driver's directory, and takes the size of the log and the
//! snapshots at such a failure as their *limit*. From then on it reports no more free space than
//! that limit leaves. Each failure also releases the [spare files](super::spares), so that there is
//! space for votes and deletions even then. On a disk that is visibly full, a write gets only as
//! much of them as it needs, because the program that has filled the disk would take the rest.
//!
//! A [probe](QuotaDir::probe) finds a limit before the log reaches it, and notices when it has
//! changed. The limit is only an estimate, and no write is refused here because of it. So the lanes
//! may update it in any order.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tracing::{info, warn};

use super::dir::{Dir, File, is_full, length, paths};
use super::spares::{Spares, Stock, grow};
use super::{StoreError, last_state, segments, snapshots};

const NO_LIMIT: u64 = u64::MAX;
/// A probe grows in at most this many steps. It finds a limit to within one of them.
const PROBE_STEPS: u64 = 64;

/// The sizes that the policy gives to a [`QuotaDir`], in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Margins {
    /// The spare files are filled while this much is free. A limit is forgotten once it has risen
    /// by this much.
    pub(crate) ample: u64,
    /// The total length of the spare files.
    pub(crate) spare: u64,
    /// What a probe, or a write that is repeated, must leave free.
    pub(crate) floor: u64,
}

/// A directory that learns its real capacity. Clones share what they have learned.
#[derive(Clone, Debug)]
pub(crate) struct QuotaDir(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    dir: Arc<dyn Dir>,
    margins: Margins,
    spares: Spares,
    /// How large the log, the snapshots and the spare files can be together.
    limit: AtomicU64,
}

impl QuotaDir {
    pub(crate) fn new(dir: Arc<dyn Dir>, margins: Margins) -> QuotaDir {
        QuotaDir(Arc::new(Shared {
            spares: Spares::new(Arc::clone(&dir)),
            dir,
            margins,
            limit: AtomicU64::new(NO_LIMIT),
        }))
    }

    pub(crate) fn to_dir(&self) -> Arc<dyn Dir> {
        Arc::new(self.clone())
    }

    pub(crate) fn has_limit(&self) -> bool {
        self.0.limit.load(Relaxed) != NO_LIMIT
    }

    /// The size of the log and the snapshots.
    fn used(&self) -> u64 {
        let dir = &*self.0.dir;
        let names = [segments::FOLDER, snapshots::FOLDER].map(|folder| paths(dir, folder));
        let names = names.into_iter().flatten().flatten();
        names.map(|name| length(dir, &name)).sum()
    }

    /// The limit, if `left` more bytes can be written. It includes the space of the last state,
    /// because a snapshot deletes that file.
    fn limit_with(&self, left: u64) -> u64 {
        self.used() + last_state::size(&*self.0.dir) + left
    }

    /// Records that at most `left` more bytes can be written.
    fn lower_limit(&self, left: u64, error: &io::Error) {
        if self.0.limit.fetch_min(self.limit_with(left), Relaxed) == NO_LIMIT {
            let remedy = "raise the quota, or free some inodes";
            warn!(event = "quota_found", path = %self.path("").display(), %error, remedy);
        }
    }

    /// Records that a probe could write `left` more bytes, but not another `step`.
    ///
    /// A limit within that step stays, because the write that has found it is more exact. A higher
    /// one is outdated: a database that shares the quota may have grown. With that limit, the
    /// member would accept entries that it can never write.
    fn correct_limit(&self, left: u64, step: u64) {
        let reached = self.limit_with(left);
        if !(reached..=reached + step).contains(&self.0.limit.load(Relaxed)) {
            self.0.limit.store(reached, Relaxed);
        }
    }

    /// Whether the reported free space does not explain why `bytes` did not fit.
    fn is_hidden(&self, bytes: u64) -> bool {
        self.0.dir.free().is_ok_and(|free| free > bytes)
    }

    /// Handles a write of which `bytes` did not fit. Returns how much space that has released.
    fn write_failed(&self, stock: &mut Stock<'_>, bytes: u64, error: &io::Error) -> u64 {
        let is_hidden = self.is_hidden(bytes);
        let released = stock.release();
        if is_hidden {
            self.lower_limit(released, error);
        }
        released
    }

    /// Handles a name that could not be created. Existing files may still grow, so deletions get
    /// the usual space.
    fn create_failed(&self, stock: &mut Stock<'_>, error: &io::Error) {
        if self.is_hidden(0) {
            self.lower_limit(self.0.margins.spare, error);
        }
        stock.release();
    }

    fn with_inode<T>(&self, call: impl Fn(&dyn Dir) -> io::Result<T>) -> io::Result<T> {
        match call(&*self.0.dir) {
            Err(error) if is_full(&error) => self.create_failed(&mut self.0.spares.stock(), &error),
            result => return result,
        }
        call(&*self.0.dir)
    }

    fn wrap(&self, file: Box<dyn File>) -> Box<dyn File> {
        let dir = self.clone();
        Box::new(QuotaFile { dir, file })
    }

    /// Sets space aside for the state file, and deletes the probe of a process that has crashed.
    /// The member can run without either.
    pub(crate) fn prepare(&self) {
        self.0.spares.delete_probe();
        let _ = self.0.spares.hold_vote();
    }

    /// Writes the state file, with the space that was set aside for it if nothing else helps.
    pub(crate) fn with_space_for_vote(
        &self,
        mut write: impl FnMut() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        match write() {
            Err(error) if error.is_full() => self.0.spares.release_vote(),
            result => return result,
        }
        let result = write();
        // The previous state file has just left this space.
        let _ = self.0.spares.hold_vote();
        result
    }

    /// Sets these bytes aside for deleting the log, unless space or inodes are already short. The
    /// member can run without them.
    pub(crate) fn hold_for_compaction(&self, bytes: u64) {
        let spares = &self.0.spares;
        let margins = self.0.margins;
        if spares.held().is_some() && self.free().is_ok_and(|free| free >= margins.ample / 2) {
            let _ = spares.hold_compaction(bytes);
        }
    }

    /// Under a quota, the next probe finds the released space.
    pub(crate) fn release_for_compaction(&self) {
        self.0.spares.release_compaction();
    }

    /// Fills the spare files while space is ample. Otherwise keeps what is left of them, and
    /// refills them as space is freed.
    pub(crate) fn restock(&self) {
        let spares = &self.0.spares;
        let margins = self.0.margins;
        let stock = &mut spares.stock();
        let bytes = match self.free() {
            Ok(free) if free >= margins.ample => margins.spare,
            // They were released, and their inodes may be needed.
            Ok(_) if spares.held().is_none() && self.has_limit() => return,
            Ok(_) => spares.held().unwrap_or_else(|| spares.measure()),
            Err(_) => return,
        };
        let free = self.0.dir.free().unwrap_or(0);
        // Files that this process has only seen empty must not take the last free bytes. A program
        // that takes all freed space at once may have emptied them, and would get those bytes too.
        let may_grow = stock.was_filled() || free / 2 >= margins.spare;
        if bytes < margins.spare && may_grow && spares.held().is_some() && !self.has_limit() {
            // What a write has borrowed would go to another program once it is free again. Half
            // leaves a margin for whole blocks.
            let more = (margins.spare - bytes).min(free / 2);
            if stock.hold(bytes + more).is_ok() {
                return;
            }
        }
        let is_new = spares.held().is_none();
        match stock.hold(bytes) {
            Err(error) if is_full(&error) && !spares.exist() => self.create_failed(stock, &error),
            Err(error) if is_full(&error) => _ = self.write_failed(stock, bytes, &error),
            _ if is_new => _ = spares.hold_vote(),
            _ => {}
        }
    }

    /// Tries whether more can be written: `bytes` if no limit is known, and otherwise enough to
    /// forget that limit.
    pub(crate) fn probe(&self, bytes: u64) -> io::Result<()> {
        let Shared { dir, spares, .. } = &*self.0;
        let margins = self.0.margins;
        let has_limit = self.has_limit();
        let reported = dir.free()?;
        let goal = if has_limit {
            self.free()?
                .saturating_add(margins.ample)
                .min(reported.saturating_sub(margins.floor))
        } else if reported <= margins.ample {
            // The policy knows of a visible shortage, and a precaution must not make it worse.
            return Ok(());
        } else {
            bytes.min((reported - margins.ample) / 2)
        };
        // The inodes of the spare files are no sign that the shortage has ended.
        let mut stock = spares.stock();
        let held = spares.held().unwrap_or(0);
        let file = match stock.hold(held).and_then(|()| spares.create_probe()) {
            Ok(file) => file,
            Err(error) if is_full(&error) => {
                self.create_failed(&mut stock, &error);
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        drop(stock);
        let step = margins.floor.max(goal.div_ceil(PROBE_STEPS)).max(1);
        let grown = (1..=goal.div_ceil(step)).try_for_each(|count| {
            let length = goal.min(count * step);
            if has_limit {
                grow(&*file, length)
            } else {
                // A precaution is not worth writing that much.
                file.allocate(length)
            }
        });
        let left = held + file.length().unwrap_or(0);
        drop(file);
        spares.delete_probe();
        if has_limit || grown.as_ref().is_err_and(is_full) {
            spares.sync();
        }
        match grown {
            Ok(()) if has_limit => {
                self.0.limit.store(NO_LIMIT, Relaxed);
                info!(event = "quota_lifted", path = %self.path("").display());
            }
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::Unsupported => {}
            Err(error) if !is_full(&error) => return Err(error),
            Err(_) if has_limit => self.correct_limit(left, step),
            Err(error) => self.lower_limit(left, &error),
        }
        Ok(())
    }
}

impl Dir for QuotaDir {
    fn path(&self, name: &str) -> PathBuf {
        self.0.dir.path(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(self.wrap(self.0.dir.open(name)?))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(self.wrap(self.with_inode(|dir| dir.create(name))?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.with_inode(|dir| dir.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.dir.remove(name)
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        self.0.dir.list(folder)
    }

    fn create_folder(&self, folder: &str) -> io::Result<()> {
        self.with_inode(|dir| dir.create_folder(folder))
    }

    fn sync(&self, folder: &str) -> io::Result<()> {
        self.0.dir.sync(folder)
    }

    fn is_short_of_descriptors(&self) -> bool {
        self.0.dir.is_short_of_descriptors()
    }

    fn birth_time(&self, name: &str) -> Option<Duration> {
        self.0.dir.birth_time(name)
    }

    /// The spare files count as free, because a write that needs their space gets it.
    fn free(&self) -> io::Result<u64> {
        let held = self.0.spares.held().unwrap_or(0);
        let reported = self.0.dir.free()?.saturating_add(held);
        Ok(match self.0.limit.load(Relaxed) {
            NO_LIMIT => reported,
            limit => reported.min(limit.saturating_sub(self.used())),
        })
    }
}

#[derive(Debug)]
struct QuotaFile {
    dir: QuotaDir,
    file: Box<dyn File>,
}

impl File for QuotaFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let write = || self.file.write_at(offset, bytes);
        let Shared {
            spares, margins, ..
        } = &*self.dir.0;
        loop {
            let held = spares.held();
            let error = match write() {
                Err(error) if is_full(&error) => error,
                result => return result,
            };
            let stock = &mut spares.stock();
            if spares.held() != held {
                // Another lane has resized the files meanwhile. Space that it has released must not
                // be taken for the sign of a quota.
                continue;
            }
            let end = offset + bytes.len() as u64;
            let missing = end.saturating_sub(self.file.length().unwrap_or(offset));
            let needed = missing + margins.floor;
            if needed == 0 || self.dir.is_hidden(missing) || !stock.give(needed) {
                return if self.dir.write_failed(stock, missing, &error) >= needed {
                    write()
                } else {
                    Err(error)
                };
            }
        }
    }

    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.file.truncate(length)
    }

    /// A network file system may report a quota only now. A second sync would hide the loss of the
    /// bytes.
    fn sync(&self) -> io::Result<()> {
        self.file.sync().inspect_err(|error| {
            if is_full(error) {
                self.dir
                    .write_failed(&mut self.dir.0.spares.stock(), 0, error);
            }
        })
    }

    fn drop_cache(&self) -> io::Result<()> {
        self.file.drop_cache()
    }
}
