//! A run-length encoded view of the log: terms and membership changes, but few or no commands. It
//! lets a node start without allocating memory for every entry.

use std::collections::VecDeque;

use raft_core::engine::{Entry, MemoryLog};
use raft_core::log::{Append, Entries, LogError, StoredLog};
use raft_core::{LogIndex, LogPosition, Membership, Term};

/// Consecutive entries. Neighbours that have the same term and carry neither a command nor a change
/// are merged into one run.
#[derive(Debug)]
pub(super) struct Runs<T> {
    /// The index that precedes the first entry.
    pub(super) after: LogIndex,
    /// Each run with the index of its last entry.
    runs: VecDeque<(LogIndex, Entry<T>)>,
}

impl<T> Runs<T> {
    pub(super) fn after(after: LogIndex) -> Self {
        Runs {
            after,
            runs: VecDeque::new(),
        }
    }

    pub(super) fn last(&self) -> LogIndex {
        self.runs.back().map_or(self.after, |(last, _)| *last)
    }

    fn run_of(&self, index: LogIndex) -> usize {
        self.runs.partition_point(|(last, _)| *last < index)
    }

    fn term_at(&self, index: LogIndex) -> Option<Term> {
        let (_, entry) = self.runs.get(self.run_of(index))?;
        (index > self.after).then_some(entry.term)
    }

    /// Appends an entry. Returns `None` if the index would overflow.
    pub(super) fn push(&mut self, entry: Entry<T>) -> Option<()> {
        let index = LogIndex(self.last().0.checked_add(1)?);
        let is_plain = |entry: &Entry<T>| entry.change.is_none() && entry.command.is_none();
        match self.runs.back_mut() {
            Some((last, run)) if run.term == entry.term && is_plain(run) && is_plain(&entry) => {
                *last = index
            }
            _ => self.runs.push_back((index, entry)),
        }
        Some(())
    }

    /// Deletes all entries after the index `after`. Returns `None` if the entries end before that
    /// index.
    pub(super) fn cut(&mut self, after: LogIndex) -> Option<()> {
        if after <= self.after {
            *self = Runs::after(after);
        } else {
            let run = self.run_of(after);
            self.runs.get_mut(run)?.0 = after;
            self.runs.truncate(run + 1);
        }
        Some(())
    }

    /// Deletes the entries up to `through`.
    pub(super) fn delete(&mut self, through: LogIndex) {
        self.runs
            .drain(..self.runs.partition_point(|(last, _)| *last <= through));
        self.after = self.after.max(through);
    }

    /// Whether these entries continue the log after a snapshot, rather than belonging to a
    /// conflicting log that the snapshot replaces.
    ///
    /// The term of the entry at the snapshot's index may be unknown, and then only the next entry's
    /// term is checked. That is safe: if the unknown term differs although the next term is not
    /// lower, a still later leader committed the snapshot. These entries then cannot win an
    /// election, and any leader overwrites them.
    pub(super) fn continue_after(&self, snapshot: LogPosition) -> bool {
        let next = self.term_at(LogIndex(snapshot.index.0.saturating_add(1)));
        next >= Some(snapshot.term)
            && self
                .term_at(snapshot.index)
                .is_none_or(|term| term == snapshot.term)
    }
}

/// The log as read at startup. It holds only the commands that the reader asked for.
#[derive(Debug)]
pub(crate) struct Outline<T> {
    pub(super) base: LogPosition,
    /// The configuration as of the base. `None` if the node has not joined its cluster yet.
    pub(super) members: Option<Membership>,
    pub(super) entries: Runs<T>,
}

impl<T> Outline<T> {
    /// The empty log of an initial member or, with `None`, of a joining node.
    pub(crate) fn new(initial_members: Option<Membership>) -> Self {
        Outline {
            base: LogPosition::default(),
            members: initial_members,
            entries: Runs::after(LogIndex(0)),
        }
    }

    pub(crate) fn is_joining(&self) -> bool {
        self.members.is_none()
    }

    /// The last entry that compaction has deleted.
    pub(crate) fn base(&self) -> LogPosition {
        self.base
    }

    pub(crate) fn last(&self) -> LogPosition {
        self.position(self.entries.last()).unwrap_or(self.base)
    }

    pub(crate) fn position(&self, index: LogIndex) -> Option<LogPosition> {
        let entry = self
            .entries
            .term_at(index)
            .map(|term| LogPosition { term, index });
        entry.or((index == self.base.index).then_some(self.base))
    }

    /// The retained commands after the index `after`, each paired with the index that precedes it.
    pub(crate) fn commands(&self, after: LogIndex) -> impl Iterator<Item = (LogIndex, &Option<T>)> {
        let runs = self.entries.runs.iter();
        runs.filter(move |(index, entry)| *index > after && entry.command.is_some())
            .map(|(index, entry)| (LogIndex(index.0 - 1), &entry.command))
    }

    /// The log as the core sees it.
    pub(crate) fn stored(&self) -> Result<StoredLog, LogError> {
        let Some(members) = self.members.clone() else {
            return Ok(StoredLog::joining());
        };
        let mut log = StoredLog::behind(self.base, members);
        for &(last, Entry { term, change, .. }) in &self.entries.runs {
            while log.last().index < last {
                let count = u32::try_from(last.0 - log.last().index.0).unwrap_or(u32::MAX);
                log.append(Entries { term, count }, change)?;
            }
        }
        Ok(log)
    }

    pub(super) fn into_memory(self) -> MemoryLog<T> {
        let Some(members) = self.members else {
            return MemoryLog::joining();
        };
        let mut log = MemoryLog::behind(self.base, members);
        for (last, mut entry) in self.entries.runs {
            for after in (log.last().index.0..last.0).map(LogIndex) {
                let term = entry.term;
                let change = entry.change;
                let entries = Entries { term, count: 1 };
                log.write(
                    &Append {
                        after,
                        entries,
                        change,
                    },
                    vec![entry.command.take()],
                );
            }
        }
        log
    }
}
