//! What a node has on its disk: its state, its log, and the newest snapshot.

use raft_core::log::{Append, Change, Entries, StoredLog};
use raft_core::{HardState, LogIndex, LogPosition, Membership, Term};

#[derive(Clone)]
pub(super) struct Disk {
    pub(super) state: HardState,
    /// The end of a log that is replicated by other means.
    pub(super) last_log: LogPosition,
    /// None if the node only elects leaders.
    pub(super) log: Option<LogFiles>,
}

/// The log as it was written, and what a crash leaves of it.
#[derive(Clone)]
pub(super) struct LogFiles {
    written: Log,
    /// The log at the start of the current sync.
    syncing: Option<Log>,
    pub(super) durable: Log,
    pub(super) snapshot: Option<(LogPosition, Membership)>,
}

impl LogFiles {
    pub(super) fn new(log: Log) -> Self {
        LogFiles {
            written: log.clone(),
            syncing: None,
            durable: log,
            snapshot: None,
        }
    }

    pub(super) fn write(&mut self, append: &Append) {
        self.written.truncate(append.after);
        let last = self.written.last();
        assert_eq!(last, append.after, "a gap in the log");
        self.written.runs.push((append.entries, append.change));
    }

    pub(super) fn begin_sync(&mut self) {
        assert!(self.syncing.is_none(), "two syncs at once");
        self.syncing = Some(self.written.clone());
    }

    /// Returns whether a sync was under way.
    pub(super) fn synced(&mut self) -> bool {
        let Some(synced) = self.syncing.take() else {
            return false;
        };
        self.durable = synced;
        true
    }

    /// Deletes the entries up to `through`.
    pub(super) fn compact(&mut self, through: LogPosition, members: &Membership) {
        let syncing = self.syncing.as_mut();
        for log in [&mut self.written, &mut self.durable]
            .into_iter()
            .chain(syncing)
        {
            log.compact(through, members);
        }
    }

    /// Replaces the log by the newest snapshot.
    pub(super) fn install(&mut self, position: LogPosition) {
        assert!(self.syncing.is_none(), "a snapshot passes a write");
        let (last, members) = self.snapshot.clone().expect("a snapshot");
        assert_eq!(position, last);
        self.written = Log::behind(last, Some(members));
        self.durable = self.written.clone();
    }

    /// The machine stops. What was written since the last sync may be there or not.
    pub(super) fn crash(&mut self, keeps_writes: bool) {
        if keeps_writes {
            self.durable = self.written.clone();
        }
        self.written = self.durable.clone();
        self.syncing = None;
    }
}

/// A run-length encoded log, because a fuzzed message may describe four billion entries.
#[derive(Clone, Debug)]
pub(super) struct Log {
    base: LogPosition,
    /// None for a node that joins a cluster.
    members: Option<Membership>,
    runs: Vec<(Entries, Option<Change>)>,
}

impl Log {
    pub(super) fn behind(base: LogPosition, members: Option<Membership>) -> Self {
        let runs = Vec::new();
        Log {
            base,
            members,
            runs,
        }
    }

    pub(super) fn push(&mut self, entries: Entries, change: Option<Change>) {
        self.runs.push((entries, change));
    }

    pub(super) fn last(&self) -> LogIndex {
        let entries = self
            .runs
            .iter()
            .map(|(entries, _)| u64::from(entries.count));
        LogIndex(self.base.index.0 + entries.sum::<u64>())
    }

    pub(super) fn term_at(&self, index: LogIndex) -> Option<Term> {
        let mut last = self.base.index.0;
        if index == self.base.index {
            return Some(self.base.term);
        }
        self.runs.iter().find_map(|(entries, _)| {
            let first = last + 1;
            last += u64::from(entries.count);
            (first..=last).contains(&index.0).then_some(entries.term)
        })
    }

    fn truncate(&mut self, after: LogIndex) {
        assert!(after >= self.base.index, "entries before the log are cut");
        let mut remaining = after.0 - self.base.index.0;
        self.runs.retain_mut(|(entries, _)| {
            let kept = remaining.min(entries.count.into());
            remaining -= kept;
            entries.count = kept as u32;
            kept > 0
        });
    }

    fn compact(&mut self, through: LogPosition, members: &Membership) {
        if through.index <= self.base.index {
            return;
        }
        let mut gone = through.index.0 - self.base.index.0;
        self.runs.retain_mut(|(entries, _)| {
            let deleted = gone.min(entries.count.into());
            gone -= deleted;
            entries.count -= deleted as u32;
            entries.count > 0
        });
        self.base = through;
        self.members = Some(members.clone());
    }

    /// The log for the core.
    pub(super) fn found(&self) -> StoredLog {
        let Some(members) = self.members.clone() else {
            return StoredLog::joining();
        };
        let mut log = StoredLog::behind(self.base, members);
        for (entries, change) in &self.runs {
            let read = log.append(*entries, *change);
            read.expect("a node reads the log that it wrote");
        }
        log
    }
}
