//! The terms and changes of a log, without most of its commands. So a start needs no memory for each entry.

use std::collections::VecDeque;

use raft_core::{
    Append, Entries, Entry, LogError, LogIndex, LogPosition, Membership, MemoryLog, StoredLog, Term,
};

/// Entries in a row. Those of one term that hold nothing share a run.
#[derive(Debug)]
pub(super) struct Runs<T> {
    /// The entry before the first one.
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

    /// `None` if there is no next index.
    pub(super) fn push(&mut self, entry: Entry<T>) -> Option<()> {
        let index = LogIndex(self.last().0.checked_add(1)?);
        let is_plain = |it: &Entry<T>| it.change.is_none() && it.command.is_none();
        match self.runs.back_mut() {
            Some((last, run)) if run.term == entry.term && is_plain(run) && is_plain(&entry) => {
                *last = index
            }
            _ => self.runs.push_back((index, entry)),
        }
        Some(())
    }

    /// Deletes the entries behind `after`. `None` if they end before it.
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

    /// Whether there are entries after a snapshot, and they do not belong to a log that the snapshot replaces.
    ///
    /// The term at the snapshot's index may be unknown. If it differs although the next term is not lower, a still later leader
    /// has committed the snapshot. These entries then win no election, and every leader replaces them.
    pub(super) fn continue_after(&self, snapshot: LogPosition) -> bool {
        let next = self.term_at(LogIndex(snapshot.index.0.saturating_add(1)));
        next >= Some(snapshot.term)
            && self
                .term_at(snapshot.index)
                .is_none_or(|term| term == snapshot.term)
    }
}

/// A log as a start finds it. It has only the commands that its reader has asked for.
#[derive(Debug)]
pub(crate) struct Outline<T> {
    pub(super) base: LogPosition,
    /// The members as of the base. `None` if the node has not joined its cluster yet.
    pub(super) members: Option<Membership>,
    pub(super) entries: Runs<T>,
}

impl<T> Outline<T> {
    /// The empty log of a founder, or of a node that joins.
    pub(crate) fn new(founders: Option<Membership>) -> Self {
        Outline {
            base: LogPosition::default(),
            members: founders,
            entries: Runs::after(LogIndex(0)),
        }
    }

    pub(crate) fn is_joining(&self) -> bool {
        self.members.is_none()
    }

    /// The last deleted entry.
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

    /// The commands behind `after`, each with the index before its own.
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
                let (term, change) = (entry.term, entry.change);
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
