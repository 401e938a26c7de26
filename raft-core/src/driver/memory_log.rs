//! The entries of a log in memory. Most drivers keep them beside the file, to read what a message takes along.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::action::Append;
use crate::log::Entries;
use crate::log_error::LogError;
use crate::membership::{Change, Membership};
use crate::message::Message;
use crate::stored_log::StoredLog;
use crate::types::{LogIndex, LogPosition, Term};

/// After a deletion, a log keeps room for up to so many entries. It will grow to its former length again.
const MAX_RETAINED_CAPACITY: usize = 4_096;

/// An entry of a log, as a driver stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Entry<T> {
    /// The term in which a leader received the entry.
    pub term: Term,
    /// The change of members, if the entry is one.
    pub change: Option<Change>,
    /// The command for the state machine. A change of members and a leader's first entry have none.
    pub command: Option<T>,
}

/// The entries of a log behind the last deleted one. `T` is a command for the state machine.
///
/// ```
/// use raft_core::{Append, Entries, LogIndex, Membership, MemoryLog, NodeId, Term};
///
/// let mut log = MemoryLog::new(Membership::new(&[1, 2, 3].map(NodeId))?);
/// let entries = Entries { term: Term(1), count: 2 };
/// log.write(&Append { after: LogIndex(0), entries, change: None }, vec![Some("x = 3"), Some("y = 4")]);
/// let committed: Vec<&str> = log.commands(LogIndex(0), LogIndex(1)).copied().collect();
/// assert_eq!(committed, ["x = 3"]);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
///
/// With the feature `serde`, a driver can store the whole log after it has deleted entries, and single writes after that.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct MemoryLog<T> {
    base: LogPosition,
    /// The members as of the base. None if the node has not joined its cluster yet.
    members: Option<Membership>,
    entries: Vec<Entry<T>>,
}

impl<T> MemoryLog<T> {
    /// The empty log of a founding member. All founding members are given the same list.
    pub fn new(members: Membership) -> Self {
        Self::behind(LogPosition::default(), members)
    }

    /// The empty log of a node that joins a cluster. It learns the members from its first snapshot, which it
    /// [fetches](crate::LogAction::FetchSnapshot) even if the leader has deleted no entries.
    pub fn joining() -> Self {
        MemoryLog {
            base: LogPosition::default(),
            members: None,
            entries: Vec::new(),
        }
    }

    /// The empty log behind a snapshot, with the members as of its last entry.
    pub fn behind(position: LogPosition, members: Membership) -> Self {
        MemoryLog {
            base: position,
            members: Some(members),
            entries: Vec::new(),
        }
    }

    /// Carries out a [`Next::Write`](crate::Next::Write). After a restart, repeat the stored writes in order.
    pub fn write(&mut self, append: &Append, commands: Vec<Option<T>>) {
        let Append {
            after,
            entries: Entries { term, .. },
            change,
        } = *append;
        self.entries.truncate(self.count_through(after));
        self.entries
            .extend(commands.into_iter().map(|command| Entry {
                term,
                change,
                command,
            }));
    }

    /// The commands that travel beside a message. Most messages take none along.
    ///
    /// `None` if the log has lost or replaced these entries since the core asked for the message. Do not send it then.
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
        // Terms never fall within a log, so the first and the last entry tell for all.
        let (after, through) = (request.prev_log.index, request.end());
        for index in [after.next(), through] {
            self.entry(index).filter(|entry| entry.term == term)?;
        }
        Some(clone_commands(self.between(after, through)))
    }

    /// The commands behind the entry `after`, up to and including `through`. Those of deleted entries are missing.
    pub fn commands(&self, after: LogIndex, through: LogIndex) -> impl Iterator<Item = &T> {
        self.between(after, through)
            .iter()
            .filter_map(|entry| entry.command.as_ref())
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

    /// The position of an entry, if the log holds it or begins behind it.
    pub fn position(&self, index: LogIndex) -> Option<LogPosition> {
        if index == self.base.index {
            return Some(self.base);
        }
        let term = self.entry(index)?.term;
        Some(LogPosition { term, index })
    }

    /// The position of the last entry, or of the last deleted one.
    pub fn last(&self) -> LogPosition {
        let index = LogIndex(self.base.index.0 + self.entries.len() as u64);
        let term = self.entries.last().map_or(self.base.term, |last| last.term);
        LogPosition { term, index }
    }

    /// The last deleted entry.
    pub fn base(&self) -> LogPosition {
        self.base
    }

    /// Deletes the entries up to `through`, because a snapshot holds their effect. `members` are those as of this entry
    /// ([`State::members_at`](crate::State::members_at)). Step [`Event::Compacted`](crate::Event::Compacted) first.
    ///
    /// Returns the deleted entries. Freeing millions takes longer than a heartbeat may: drop them on another thread.
    pub fn delete(&mut self, through: LogPosition, members: Membership) -> VecDeque<Entry<T>> {
        let count = self.count_through(through.index);
        self.base = through;
        self.members = Some(members);
        let mut kept = Vec::with_capacity(self.entries.len().min(MAX_RETAINED_CAPACITY));
        kept.extend(self.entries.drain(count..));
        core::mem::replace(&mut self.entries, kept).into()
    }

    /// The positions of the log, to restore a node from.
    ///
    /// # Errors
    ///
    /// [`LogError`] if no node can have written these entries.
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

/// A processor stalls if it moves a value that it has only just written. So each clone is moved after the next one was made.
#[inline]
fn clone_commands<T: Clone>(mut entries: &[Entry<T>]) -> Vec<Option<T>> {
    let mut commands = Vec::with_capacity(entries.len());
    if let [
        Entry {
            command: Some(first),
            ..
        },
        rest @ ..,
    ] = entries
    {
        let mut even = first.clone();
        entries = rest;
        while let [
            Entry {
                command: Some(second),
                ..
            },
            Entry {
                command: Some(third),
                ..
            },
            rest @ ..,
        ] = entries
        {
            let odd = second.clone();
            commands.push(Some(even));
            even = third.clone();
            commands.push(Some(odd));
            entries = rest;
        }
        commands.push(Some(even));
    }
    commands.extend(entries.iter().map(|entry| entry.command.clone()));
    commands
}
