//! Decides when to checkpoint the write-ahead log (WAL), how long writes may wait for that, and when to return free pages. It sees only
//! sizes in bytes and a time, so tests can drive it. The reference states the numbers that are defined here.
//!
//! SQLite starts the WAL over only at a moment when no query uses it. Overlapping queries leave no such moment, so the member has to make
//! one, by holding writes and new queries back. It must not do that again and again for a read that outlasts the wait.

use std::time::Duration;

/// The size of the WAL at which writes wait for the running queries. It is at most a quarter of the space that the WAL could take.
const MAX_LIMIT: u64 = 64 << 20;
const MIN_LIMIT: u64 = 1 << 20;
/// For the pages of a batch that are still in SQLite's cache of 2 MB, and for the entries that the log stores while the batch waits.
pub(crate) const MARGIN: u64 = 4 << 20;
/// Twice the time of the longest query for which the limit holds, and less than the time after which a leader counts as slow.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// Most queries are short, so this is tried at each quarter of the limit.
const BRIEF_WAIT: Duration = Duration::from_millis(100);
/// After a full wait has failed. Otherwise a series of long reads would stall the writes for most of the time.
const PAUSE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sizes {
    /// The committed pages in the WAL, and the length of its file.
    pub(crate) wal: u64,
    pub(crate) wal_file: u64,
    /// The committed database, the free pages in it, and the length of its file.
    pub(crate) database: u64,
    pub(crate) unused: u64,
    pub(crate) file: u64,
    /// The free space of the disk.
    pub(crate) free: u64,
    /// Whether a write has just found no space. `free` does not show a quota.
    pub(crate) has_overflowed: bool,
    pub(crate) load: Load,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Load {
    /// The commits have stopped, as they do on a full disk.
    Idle,
    #[default]
    Light,
    /// The syncs of a checkpoint would delay many commits.
    Heavy,
}

impl Sizes {
    pub(crate) fn limit(&self) -> u64 {
        match self.has_overflowed {
            true => MIN_LIMIT,
            false => (self.free.saturating_add(self.wal_file) / 4).clamp(MIN_LIMIT, MAX_LIMIT),
        }
    }

    /// A checkpoint costs three syncs, so less space than this is not worth one.
    fn step(&self) -> u64 {
        self.limit() / 16
    }

    /// What a checkpoint adds to the file.
    pub(crate) fn growth(&self) -> u64 {
        self.database.saturating_sub(self.file)
    }

    /// A checkpoint that does not fit would take the space of the member's log, and free nothing. It can have the end of the WAL's file,
    /// which a batch that was rolled back may have filled.
    pub(crate) fn checkpoint_fits(&self) -> bool {
        self.growth() <= (self.free).saturating_add(self.wal_file.saturating_sub(self.wal))
    }

    /// Whether a batch must wait for a checkpoint, because that would never fit after its commit. Most of the batch is in the WAL's file,
    /// and it gives the database this size. If no checkpoint could free space first, the batch commits, so that queries continue.
    pub(crate) fn blocks_checkpoint(&self, database: u64) -> bool {
        let growth = Sizes { database, ..*self }.growth();
        growth > self.free.saturating_sub(MARGIN) && self.wal >= MIN_LIMIT && self.checkpoint_fits()
    }

    /// Under load the WAL's file is kept, because overwriting it is faster than extending it.
    pub(crate) fn truncates(&self) -> bool {
        self.load == Load::Idle || self.wal_file > self.limit()
    }

    pub(crate) fn is_checkpoint_due(&self) -> bool {
        let wal = if self.truncates() {
            self.wal_file
        } else {
            self.wal
        };
        let least = match self.load {
            Load::Idle | Load::Light => self.step(),
            Load::Heavy => self.limit() / 2,
        };
        wal + self.file.saturating_sub(self.database) >= least && self.checkpoint_fits()
    }

    /// A rebuild stores a table twice more: in the WAL, and then in the file. Only a scan could tell the size of the largest table, so
    /// this takes that of all data. It warns early, and an earlier warning ends only with a margin.
    pub(crate) fn rebuild_fits(&self, has_warned: bool) -> bool {
        let data = self.database.saturating_sub(self.unused);
        let capacity = self.free.saturating_add(self.wal_file + self.file);
        let tenths = if has_warned { 36 } else { 35 };
        data * tenths / 10 <= capacity
    }
}

/// What earlier checkpoints have shown about the readers, including those of other processes.
#[derive(Default)]
pub(crate) struct Schedule {
    obstacle: Option<Obstacle>,
    /// The size of the WAL when writes last waited in vain.
    waited_at: u64,
    paused_until: Duration,
}

/// The oldest reader, which no checkpoint can pass.
#[derive(Clone, Copy)]
struct Obstacle {
    position: u64,
    first_seen: Duration,
    last_seen: Duration,
}

impl Schedule {
    /// A checkpoint beside the writes has moved the WAL up to `moved`.
    pub(crate) fn checkpointed(&mut self, now: Duration, moved: u64, wal: u64) {
        let earlier = self.obstacle.filter(|it| it.position == moved);
        self.obstacle = (moved < wal).then_some(Obstacle {
            position: moved,
            first_seen: earlier.map_or(now, |it| it.first_seen),
            last_seen: now,
        });
    }

    fn has_long_read(&self) -> bool {
        (self.obstacle).is_some_and(|it| it.last_seen - it.first_seen >= MAX_WAIT)
    }

    /// Whether writes wait when the WAL has reached its limit.
    pub(crate) fn enforces_limit(&self, now: Duration, sizes: &Sizes) -> bool {
        !self.has_long_read() && now >= self.paused_until && sizes.checkpoint_fits()
    }

    /// For how long to try to start the WAL over. Without commits, the readers leave it by themselves.
    pub(crate) fn wait(&self, now: Duration, sizes: &Sizes) -> Option<Duration> {
        let may_wait = sizes.load != Load::Idle && !self.has_long_read();
        if may_wait && sizes.wal >= sizes.limit() && now >= self.paused_until {
            Some(MAX_WAIT)
        } else if may_wait && sizes.wal >= self.waited_at + sizes.limit() / 4 {
            Some(BRIEF_WAIT)
        } else {
            self.obstacle.is_none().then_some(Duration::ZERO)
        }
    }

    pub(crate) fn waited_in_vain(&mut self, now: Duration, sizes: &Sizes, wait: Duration) {
        if !wait.is_zero() {
            self.waited_at = sizes.wal;
        }
        if wait == MAX_WAIT {
            self.paused_until = now + PAUSE;
        }
    }

    pub(crate) fn started_over(&mut self) {
        *self = Schedule::default();
    }

    /// How much to take off the end of the database. That passes through the WAL, so it waits while the WAL cannot start over. But a
    /// smaller database may be just what lets the checkpoint fit.
    pub(crate) fn vacuum(&self, sizes: &Sizes) -> Option<u64> {
        let helps = match sizes.checkpoint_fits() {
            true => sizes.wal < sizes.limit() && !self.has_long_read(),
            false => sizes.free >= MIN_LIMIT,
        };
        (helps && sizes.unused >= sizes.step()).then(|| sizes.step().min(sizes.free / 4))
    }
}
