//! A plain log in memory. The simulator keeps one for each node, and the tests of the log files
//! compare those with it.

use alloc::vec::Vec;

use crate::action::Append;
use crate::log::Entries;
use crate::log_error::LogError;
use crate::membership::{Change, Membership};
use crate::message::Message;
use crate::stored_log::StoredLog;
use crate::types::{LogIndex, LogPosition, Term};

/// An entry of a log, as a driver stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Entry<T> {
    /// The term in which a leader received the entry.
    pub term: Term,
    /// The membership change, if the entry is one.
    pub change: Option<Change>,
    /// The command for the state machine. Membership changes and a leader's no-op entry have none.
    pub command: Option<T>,
}

/// The log entries that have not been compacted, held in memory. `T` is a command for the state
/// machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryLog<T> {
    base: LogPosition,
    /// The membership as of the base. `None` if the node has not joined its cluster yet.
    members: Option<Membership>,
    entries: Vec<Entry<T>>,
}

impl<T> MemoryLog<T> {
    /// The empty log of an initial member. All initial members must be given the same list.
    pub fn new(members: Membership) -> Self {
        Self::behind(LogPosition::default(), members)
    }

    /// The empty log of a node that joins a cluster. It learns the membership from its first
    /// snapshot, so it [requests one](crate::log::LogAction::FetchSnapshot) even if the leader has
    /// not compacted its log.
    pub fn joining() -> Self {
        MemoryLog {
            base: LogPosition::default(),
            members: None,
            entries: Vec::new(),
        }
    }

    /// An empty log that starts after a snapshot, with the membership as of the snapshot's last
    /// entry.
    pub fn behind(position: LogPosition, members: Membership) -> Self {
        MemoryLog {
            base: position,
            members: Some(members),
            entries: Vec::new(),
        }
    }

    /// Executes a [`Next::Write`](crate::engine::Next::Write).
    ///
    /// # Panics
    ///
    /// If the write does not continue the log, because its entries would get other indexes.
    pub fn write(&mut self, append: &Append, commands: Vec<Option<T>>) {
        let Append {
            after,
            entries: Entries { term, .. },
            change,
        } = *append;
        assert!(self.position(after).is_some(), "a write continues the log");
        self.entries.truncate(self.count_through(after));
        self.entries
            .extend(commands.into_iter().map(|command| Entry {
                term,
                change,
                command,
            }));
    }

    /// The commands to send alongside a message. The list is empty unless the message is an
    /// `AppendEntries` with entries.
    ///
    /// Returns `None` if these entries have been compacted or overwritten since the core created
    /// the message. Drop the message in that case.
    #[inline]
    pub fn read(&self, message: &Message) -> Option<Vec<Option<T>>>
    where
        T: Clone,
    {
        let Message::AppendEntries(request) = message else {
            return Some(Vec::new());
        };
        let Entries { term, count } = request.entries;
        if count == 0 {
            return Some(Vec::new());
        }
        // Terms never decrease within a log, so it is enough to check the first and the last entry.
        let after = request.prev_log.index;
        let through = request.end();
        for index in [after.next(), through] {
            self.entry(index).filter(|entry| entry.term == term)?;
        }
        Some(
            self.between(after, through)
                .iter()
                .map(|entry| entry.command.clone())
                .collect(),
        )
    }

    fn between(&self, after: LogIndex, through: LogIndex) -> &[Entry<T>] {
        let end = self.count_through(through);
        self.entries
            .get(self.count_through(after)..end)
            .unwrap_or_default()
    }

    /// All entries, in order.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &Entry<T>> {
        self.entries.iter()
    }

    /// An entry, if the log holds it.
    pub fn entry(&self, index: LogIndex) -> Option<&Entry<T>> {
        let offset = index.0.checked_sub(self.base.index.next().0)?;
        self.entries.get(usize::try_from(offset).ok()?)
    }

    /// The position of an entry, if it is in the log or is the base.
    pub fn position(&self, index: LogIndex) -> Option<LogPosition> {
        if index == self.base.index {
            return Some(self.base);
        }
        let term = self.entry(index)?.term;
        Some(LogPosition { term, index })
    }

    /// The position of the last entry, or the base if the log is empty.
    pub fn last(&self) -> LogPosition {
        let index = LogIndex(self.base.index.0 + self.entries.len() as u64);
        let term = self.entries.last().map_or(self.base.term, |last| last.term);
        LogPosition { term, index }
    }

    /// The last compacted entry.
    pub fn base(&self) -> LogPosition {
        self.base
    }

    /// Compacts the log: deletes the entries up to and including `through`, which a snapshot
    /// covers. `members` is the membership as of that entry
    /// ([`State::members_at`](crate::state::State::members_at)). Step
    /// [`Event::Compacted`](crate::Event::Compacted) first.
    pub fn delete(&mut self, through: LogPosition, members: Membership) {
        self.entries.drain(..self.count_through(through.index));
        self.base = through;
        self.members = Some(members);
    }

    /// The metadata of the log, for restoring a node.
    ///
    /// # Errors
    ///
    /// [`LogError`] if the entries do not form a valid log.
    pub fn stored(&self) -> Result<StoredLog, LogError> {
        let Some(members) = self.members.clone() else {
            return Ok(StoredLog::joining());
        };
        let mut log = StoredLog::behind(self.base, members);
        for Entry { term, change, .. } in &self.entries {
            let entries = Entries {
                term: *term,
                count: 1,
            };
            log.append(entries, *change)?;
        }
        Ok(log)
    }

    /// The number of entries up to this one.
    fn count_through(&self, index: LogIndex) -> usize {
        let count = index.0.saturating_sub(self.base.index.0);
        usize::try_from(count).map_or(self.entries.len(), |count| count.min(self.entries.len()))
    }
}
