//! The thread that checkpoints the write-ahead log (WAL) and returns free pages, as the
//! [schedule](super::schedule) says. It needs no commit for that, because a full disk allows none.

use std::io::{self, ErrorKind::StorageFull};
use std::sync::{Arc, atomic::Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rusqlite::{Connection, ErrorCode};

use super::errors::{failure, sqlite_error};
use super::health::Monitor;
use super::schedule::{Load, LongRead, Schedule, Sizes};
use super::turns::Round;
use super::{number, pool::OpenFile, script};
use crate::Procedure;

/// The time between two rounds of upkeep, for which no client waits.
const INTERVAL: Duration = Duration::from_secs(1);
/// The load is heavy if the latest commit is more recent than this.
const HEAVY_GAP: Duration = Duration::from_millis(100);
/// While free pages are being returned.
const VACUUM_INTERVAL: Duration = Duration::from_millis(250);
/// SQLite searches the whole list of free pages for each page, so a step also has a limit on its
/// time. A debt has none, because the list is short then.
const MAX_VACUUM_TIME: Duration = Duration::from_millis(50);
/// Each pass moves what was committed during the previous one, so less is left for the time in
/// which the writer waits.
const PASSES: usize = 3;
/// How often a checkpoint tries again while readers hold the log. SQLite does not say when they
/// have left.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Dropping this ends the thread.
pub(super) struct Upkeep<P> {
    file: Arc<OpenFile<P>>,
    thread: Option<JoinHandle<()>>,
}

impl<P: Procedure> Upkeep<P> {
    pub(super) fn start(file: &Arc<OpenFile<P>>) -> io::Result<Self> {
        let worker = Worker {
            file: Arc::clone(file),
            monitor: Monitor::new(Arc::clone(file)),
            schedule: Schedule::default(),
            began: Instant::now(),
            is_vacuuming: false,
        };
        // The first round tells the writer the limit.
        file.turns.request_round();
        let thread = thread::Builder::new().name("raft-checkpoint".into());
        Ok(Upkeep {
            file: Arc::clone(file),
            thread: Some(thread.spawn(|| worker.run())?),
        })
    }
}

impl<P> Drop for Upkeep<P> {
    fn drop(&mut self) {
        self.file.turns.close();
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

struct Worker<P> {
    file: Arc<OpenFile<P>>,
    monitor: Monitor<P>,
    schedule: Schedule,
    began: Instant,
    is_vacuuming: bool,
}

impl<P: Procedure> Worker<P> {
    fn run(mut self) {
        let mut interval = INTERVAL;
        while let Some(round) = self.file.turns.begin_round(interval) {
            let ended = round.long_reads.iter().map(|read| LongRead {
                began: read.began.duration_since(self.began),
                waits: read.waits,
            });
            self.schedule.begin_round(self.began.elapsed(), ended);
            let result = self.file.turns.check().and_then(|()| self.round(&round));
            let sizes = result.inspect_err(|error| self.handle(error)).ok();
            let limited =
                sizes.filter(|sizes| self.schedule.enforces_limit(self.began.elapsed(), sizes));
            let wal = sizes.map_or(0, |sizes| sizes.wal);
            let max_debt = sizes.and_then(|sizes| self.schedule.max_debt(&sizes));
            self.file
                .turns
                .end_round(wal, limited.map(|sizes| sizes.limit()), max_debt);
            if let Some(cause) =
                sizes.and_then(|sizes| self.schedule.warning(self.began.elapsed(), &sizes))
            {
                let remedy =
                    "shorten the long reads, leave pauses between them, or enlarge the disk";
                tracing::warn!(
                    event = "sqlite_wal_too_large",
                    path = %self.file.path.display(),
                    bytes = wal,
                    cause,
                    remedy
                );
            }
            self.monitor.poll(sizes);
            self.file.close_idle_readers();
            interval = if self.is_vacuuming {
                VACUUM_INTERVAL
            } else {
                INTERVAL
            };
        }
        self.monitor.stop();
    }

    /// The next round repeats whatever has failed for lack of space or because of a lock.
    fn handle(&self, error: &io::Error) {
        self.file.turns.note_error(error);
        if let Some(cause) = sqlite_error(error) {
            self.file.damage.note(cause);
            if cause.sqlite_error_code() == Some(ErrorCode::SystemIoFailure)
                && error.kind() != StorageFull
            {
                self.file.turns.fail(error);
            }
        }
    }

    fn round(&mut self, round: &Round) -> io::Result<Sizes> {
        let mut sizes = self.measure(round)?;
        self.is_vacuuming = false;
        if sizes.is_checkpoint_due() {
            match self.checkpoint(&sizes) {
                Ok(true) => {
                    // SQLite counts the old pages until the next commit.
                    sizes = self.measure(round)?;
                    sizes.wal = 0;
                }
                Ok(false) => {}
                // Under a quota, returning free pages may be what lets it fit.
                Err(error) if error.kind() == StorageFull && sizes.unused > 0 => {
                    self.handle(&error);
                    sizes.wal = 0;
                }
                Err(error) => return Err(error),
            }
        } else {
            self.schedule.started_over();
        }
        // Moving the pages of a damaged file could destroy more of its rows.
        if let Some(bytes) = self.schedule.vacuum(&sizes)
            && self.file.damage.finding().is_none()
        {
            let vacuum = || self.vacuum(bytes, sizes.debt);
            self.is_vacuuming = self.file.turns.pause_writer()
                && vacuum().inspect_err(|error| self.handle(error)).is_ok();
        }
        Ok(sizes)
    }

    fn measure(&self, round: &Round) -> io::Result<Sizes> {
        let file = &self.file;
        let db = self.file.spare();
        // The example also opens files without `auto_vacuum`, which cannot return their free pages.
        let unused = match number(&db, "PRAGMA auto_vacuum")? {
            0 => 0,
            _ => number(&db, "PRAGMA freelist_count")?,
        };
        file.count_wal(&db)?;
        Ok(Sizes {
            unused: unused * file.page_size,
            has_overflowed: round.has_overflowed,
            debt: round.debt,
            load: match round.committed_at.map(|time| time.elapsed()) {
                _ if self.is_vacuuming && round.debt == 0 => Load::Light,
                Some(gap) if gap < HEAVY_GAP => Load::Heavy,
                Some(gap) if gap < INTERVAL => Load::Light,
                _ => Load::Idle,
            },
            ..file.sizes()?
        })
    }

    /// Returns whether the next commit starts the WAL over.
    fn checkpoint(&mut self, sizes: &Sizes) -> io::Result<bool> {
        for number in 1..=PASSES {
            if !self.make_space()? {
                return Ok(false);
            }
            let pass = checkpoint(&self.file.spare(), "PASSIVE")?;
            self.schedule
                .checkpointed(self.began.elapsed(), pass.moved, pass.frames);
            // SQLite syncs the file only in the pass that moves the last page, for which the writer
            // waits.
            if number < PASSES {
                self.file
                    .database
                    .sync_data()
                    .inspect_err(|error| self.file.turns.fail(error))?;
            }
        }
        let wait = self.schedule.wait(self.began.elapsed(), sizes);
        let Some(wait) = wait.filter(|_| self.file.turns.pause_writer()) else {
            return Ok(false);
        };
        if !self.make_space()? {
            return Ok(false);
        }
        let mode = if sizes.truncates() {
            "TRUNCATE"
        } else {
            "RESTART"
        };
        let is_done = self.file.without_waiting(|db| {
            let mut is_busy = checkpoint(db, mode)?.is_busy;
            let _gate = self.file.gate.write();
            let began = Instant::now();
            let mut waited = Duration::ZERO;
            // SQLite's own wait is for one lock at a time, which later readers can keep taking.
            while is_busy && waited < wait {
                thread::sleep(POLL_INTERVAL);
                waited = began.elapsed();
                is_busy = checkpoint(db, mode)?.is_busy;
            }
            Ok(!is_busy)
        })?;
        if is_done {
            self.schedule.started_over();
        } else {
            self.schedule
                .waited_in_vain(self.began.elapsed(), sizes, wait);
        }
        Ok(is_done)
    }

    /// Returns whether a checkpoint fits now, because a large batch may have committed since the
    /// round began. If necessary, this cuts the pages of a failed batch off the WAL, which SQLite
    /// would do only after a checkpoint.
    fn make_space(&self) -> io::Result<bool> {
        let fits = || self.file.sizes().map(|sizes| sizes.growth() <= sizes.free);
        if !fits()? && self.file.turns.pause_writer() {
            let committed = self.file.count_wal(&self.file.spare())?;
            if committed < self.file.wal.metadata()?.len() {
                self.file.wal.set_len(committed)?;
            }
        }
        fits()
    }

    /// This moves no root page and changes no row, so it may happen at different times on different
    /// members.
    fn vacuum(&self, bytes: u64, debt: u64) -> io::Result<()> {
        let pages = (bytes / self.file.page_size).max(1);
        self.file.without_waiting(|db| {
            let transaction = db.unchecked_transaction().map_err(failure)?;
            let began = Instant::now();
            let sql = format!("PRAGMA incremental_vacuum({pages})");
            let moved = db.prepare(&sql).and_then(|mut statement| {
                let mut pages = statement.raw_query();
                let mut owed = debt / self.file.page_size;
                while pages.next()?.is_some() && (owed > 0 || began.elapsed() < MAX_VACUUM_TIME) {
                    owed = owed.saturating_sub(1);
                }
                Ok(())
            });
            moved.map_err(failure)?;
            let size = number(db, "PRAGMA page_count")? * self.file.page_size;
            script(&transaction, "COMMIT")?;
            self.file.size.store(size, Relaxed);
            Ok(())
        })
    }
}

/// How many pages the WAL had at the start of a checkpoint, and how many of them the file has now.
pub(super) struct Checkpoint {
    is_busy: bool,
    pub(super) frames: u64,
    pub(super) moved: u64,
}

pub(super) fn checkpoint(db: &Connection, mode: &str) -> io::Result<Checkpoint> {
    let result = db.query_row(&format!("PRAGMA wal_checkpoint({mode})"), [], |row| {
        // The counts are negative if another process holds a lock, and that fails the conversion.
        Ok(Checkpoint {
            is_busy: row.get(0)?,
            frames: row.get::<_, u32>(1)?.into(),
            moved: row.get::<_, u32>(2)?.into(),
        })
    });
    result.map_err(failure)
}
