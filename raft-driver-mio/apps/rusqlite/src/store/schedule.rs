//! Decides when to checkpoint the write-ahead log (WAL), how long writes may wait for that, and
//! when to return free pages. It sees only sizes in bytes and a time, so tests can drive it.
//!
//! SQLite starts the WAL over only at a moment when no query uses it. Overlapping queries leave no
//! such moment, so the member has to make one, by holding writes and new queries back. It must not
//! do that again and again for a read that outlasts the wait. A series of such reads leaves a
//! moment between two of them, so the caller of a long read waits for the checkpoint instead of
//! everybody else.
//!
//! With the full limit, the WAL is checkpointed once it has 4 MiB, or 32 MiB under continuous
//! writes, and is truncated when the writes stop. Calls wait for [`BRIEF_WAIT`] from 16 MiB, and
//! for [`MAX_WAIT`] at 64 MiB, in addition to the checkpoint's own writes and syncs. The caller of
//! a long read waits if the WAL has half of its limit. On a small disk, all these sizes shrink with
//! the limit.
//!
//! Free pages are returned after their commit, in steps of up to 4 MiB and at most four times a
//! second. Up to 4 MiB of them stay in the file for later rows. SQLite searches all free pages for
//! each one that it returns. So once they exceed 16 MiB, writes wait after each further deletion
//! until as much has been returned as it has freed. That works for parts of up to 50 MiB. During a
//! long read, the pages that a deletion moves stay in the WAL. If that reaches a quarter of the
//! free space, the remaining parts return their space slowly too.
//!
//! While one thread repeats a long query, other calls wait for up to 2 s only once, and not again
//! until ten seconds have passed without a long query.

use std::{ops::Range, time::Duration};

/// The size of the WAL at which writes wait for the running queries. It is at most a quarter of the
/// space that the WAL could take.
const MAX_LIMIT: u64 = 64 << 20;
const MIN_LIMIT: u64 = 1 << 20;
/// For the pages of a batch that are still in SQLite's cache of 2 MB, and for the entries that the
/// log stores while the batch waits.
pub(crate) const MARGIN: u64 = 4 << 20;
/// Twice the time of the longest query for which the limit holds, and less than the time after
/// which a leader counts as slow. A read that takes this long is a long read.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(2);
/// Most queries are short, so this is tried at a quarter of the limit, and again whenever the WAL
/// has doubled.
const BRIEF_WAIT: Duration = Duration::from_millis(100);
/// After a full wait has failed, and after each further long read. Otherwise a series of long reads
/// would stall the writes again and again.
const PAUSE: Duration = Duration::from_secs(10);
/// SQLite searches the list of free pages for each page that it returns. So while that list has
/// such a size, a deletion waits until as much has been returned as it has freed. With a longer
/// list, which only one large statement can leave, that would take too long.
const SHORT_LIST: Range<u64> = 16 << 20..128 << 20;
/// For how long the WAL may exceed its limit without a warning.
const WARNING_DELAY: Duration = Duration::from_secs(10);

/// How much must be returned before later writes, after a commit has changed the size of the free
/// pages. A single deletion owes nothing.
pub(crate) fn debt(before: u64, after: u64) -> u64 {
    if SHORT_LIST.contains(&before) && SHORT_LIST.contains(&after) {
        after.saturating_sub(before)
    } else {
        0
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sizes {
    /// The committed pages in the WAL, and the length of its file.
    pub(crate) wal: u64,
    pub(crate) wal_file: u64,
    /// The committed database, the free pages in it, and the length of its file.
    pub(crate) database: u64,
    pub(crate) unused: u64,
    pub(crate) file: u64,
    /// The [`debt`] of the commits since the previous round.
    pub(crate) debt: u64,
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
        if self.has_overflowed {
            MIN_LIMIT
        } else {
            (self.free.saturating_add(self.wal_file) / 4).clamp(MIN_LIMIT, MAX_LIMIT)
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

    /// A checkpoint that does not fit would take the space of the member's log, and free nothing.
    /// It can have the end of the WAL's file, which a batch that was rolled back may have filled.
    pub(crate) fn checkpoint_fits(&self) -> bool {
        self.growth()
            <= self
                .free
                .saturating_add(self.wal_file.saturating_sub(self.wal))
    }

    /// Whether a batch must wait for a checkpoint, because that would never fit after its commit.
    /// Most of the batch is in the WAL's file, and it gives the database this size. If no
    /// checkpoint could free space first, the batch commits, so that queries continue.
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

    /// Whether the caller of a long read that has just ended waits for a checkpoint.
    pub(crate) fn delays_long_read(&self) -> bool {
        self.wal >= self.limit() / 2 && self.checkpoint_fits()
    }

    /// A rebuild stores a table twice more: in the WAL, and then in the file. Only a scan could
    /// tell the size of the largest table, so this takes that of all data. It warns early, and an
    /// earlier warning ends only with a margin.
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
    long_read_ended: Option<Duration>,
    /// Whether this round lies between two long reads.
    is_in_gap: bool,
    /// Since when the WAL has exceeded its limit, and whether that was reported.
    excess: Option<(Duration, bool)>,
}

/// A long read of this process that has ended.
pub(crate) struct LongRead<Time = Duration> {
    pub(crate) began: Time,
    /// Whether its caller waits for this round, and so cannot begin another.
    pub(crate) waits: bool,
}

/// The oldest reader, which no checkpoint can pass.
#[derive(Clone, Copy)]
struct Obstacle {
    position: u64,
    first_seen: Duration,
    last_seen: Duration,
}

impl Schedule {
    pub(crate) fn begin_round(&mut self, now: Duration, ended: impl IntoIterator<Item = LongRead>) {
        self.is_in_gap = false;
        for read in ended {
            if read.began < self.paused_until {
                self.paused_until = now + PAUSE;
            }
            // If another long read has ended during this one, its caller has probably begun the
            // next.
            let overlaps = Some(read.began) < self.long_read_ended.replace(now);
            self.is_in_gap = read.waits && !overlaps;
        }
    }

    /// A checkpoint beside the writes has moved the WAL up to `moved`.
    pub(crate) fn checkpointed(&mut self, now: Duration, moved: u64, wal: u64) {
        let earlier = self.obstacle.filter(|obstacle| obstacle.position == moved);
        self.obstacle = (moved < wal).then_some(Obstacle {
            position: moved,
            first_seen: earlier.map_or(now, |obstacle| obstacle.first_seen),
            last_seen: now,
        });
    }

    fn has_long_read(&self) -> bool {
        self.obstacle
            .is_some_and(|obstacle| obstacle.last_seen - obstacle.first_seen >= MAX_WAIT)
    }

    /// Whether writes wait when the WAL has reached its limit.
    pub(crate) fn enforces_limit(&self, now: Duration, sizes: &Sizes) -> bool {
        !self.has_long_read() && now >= self.paused_until && sizes.checkpoint_fits()
    }

    /// For how long to try to start the WAL over. Without commits, the readers leave it by
    /// themselves.
    pub(crate) fn wait(&self, now: Duration, sizes: &Sizes) -> Option<Duration> {
        let may_wait = sizes.load != Load::Idle && !self.has_long_read();
        let is_paused = now < self.paused_until && !self.is_in_gap;
        let expects_long_read = is_paused
            && self
                .long_read_ended
                .is_some_and(|ended| now < ended + PAUSE);
        let is_worth_a_try =
            self.is_in_gap || !expects_long_read && sizes.wal >= 2 * self.waited_at;
        if may_wait && sizes.wal >= sizes.limit() && !is_paused {
            Some(MAX_WAIT)
        } else if may_wait && sizes.wal >= sizes.limit() / 4 && is_worth_a_try {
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

    /// The pause continues only after a long query, which its caller may repeat.
    pub(crate) fn started_over(&mut self) {
        self.obstacle = None;
        self.waited_at = 0;
        let latest = self
            .long_read_ended
            .map_or(Duration::ZERO, |ended| ended + PAUSE);
        self.paused_until = self.paused_until.min(latest);
    }

    /// Returns the cause, once, when the WAL has stayed above its limit.
    pub(crate) fn warning(&mut self, now: Duration, sizes: &Sizes) -> Option<&'static str> {
        let (since, has_warned) = self.excess.take().unwrap_or((now, false));
        let is_due = now >= since + WARNING_DELAY;
        self.excess = (sizes.wal >= sizes.limit()).then_some((since, is_due));
        (self.excess.is_some() && is_due && !has_warned).then_some(match self.obstacle {
            _ if !sizes.checkpoint_fits() => "the disk has no space for a checkpoint",
            Some(read) if read.first_seen <= since => {
                "one long query, backup, comparison or export is still reading"
            }
            _ => "long reads overlap, or follow each other without a gap",
        })
    }

    /// The [`debt`] at which writes wait for a round. The pages that this moves add to the WAL, so
    /// beside a long read it needs a disk that is known to have ample space. Without that, the list
    /// could become long during a single comparison.
    pub(crate) fn max_debt(&self, sizes: &Sizes) -> Option<u64> {
        let is_ample = sizes.wal < sizes.free / 4 && sizes.free < u64::MAX && !sizes.has_overflowed;
        (is_ample || self.can_start_over(sizes)).then(|| sizes.step())
    }

    fn can_start_over(&self, sizes: &Sizes) -> bool {
        sizes.wal < sizes.limit() && !self.has_long_read()
    }

    /// How much to take off the end of the database. That passes through the WAL, so it waits while
    /// the WAL cannot start over. But a smaller database may be just what lets the checkpoint fit.
    pub(crate) fn vacuum(&self, sizes: &Sizes) -> Option<u64> {
        let helps = if sizes.checkpoint_fits() {
            self.can_start_over(sizes)
                || self
                    .max_debt(sizes)
                    .is_some_and(|limit| sizes.debt >= limit)
        } else {
            sizes.free >= MIN_LIMIT
        };
        let bytes = sizes.debt.clamp(sizes.step(), sizes.limit());
        (helps && sizes.unused >= sizes.step()).then(|| bytes.min(sizes.free / 4))
    }
}
