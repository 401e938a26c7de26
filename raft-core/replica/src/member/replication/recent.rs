//! The entries in memory: the new ones, and a few applied ones for followers that lag a little. The
//! disk has all earlier ones.

use std::collections::VecDeque;

use bytes::Bytes;
use raft_core::engine::Entry;
use raft_core::log::Append;
use raft_core::{LogIndex, LogPosition};

use crate::invariants::{MAX_RECOUNTED, Violation, ensure};
use crate::member::wire::frames::Contents;

#[derive(Default)]
pub(crate) struct Recent {
    /// The entry before these.
    after: LogIndex,
    entries: VecDeque<Entry<Bytes>>,
    last: LogPosition,
    bytes: usize,
    /// How many of them the state machine has been given, and their size.
    applying_count: usize,
    applying_bytes: usize,
    /// Earlier entries that were read for the state machine.
    pub(crate) old: Chunk,
}

/// Entries that were read from the disk.
#[derive(Default)]
pub(crate) struct Chunk {
    pub(crate) first: LogIndex,
    pub(crate) entries: Vec<Entry<Bytes>>,
}

pub(crate) fn size(entry: &Entry<Bytes>) -> usize {
    entry.command.as_ref().map_or(0, Bytes::len)
}

impl Chunk {
    pub(crate) fn entry(&self, index: LogIndex) -> Option<&Entry<Bytes>> {
        self.entries
            .get(usize::try_from(index.0.checked_sub(self.first.0)?).ok()?)
    }

    pub(crate) fn last(&self) -> Option<LogPosition> {
        let term = self.entries.last()?.term;
        let index = LogIndex(self.first.0 + self.entries.len() as u64 - 1);
        Some(LogPosition { term, index })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.entries.iter().map(size).sum()
    }
}

impl Recent {
    /// Starts empty after this entry, and returns the former entries.
    pub(crate) fn reset(&mut self, last: LogPosition) -> VecDeque<Entry<Bytes>> {
        let former = std::mem::take(self);
        self.after = last.index;
        self.last = last;
        former.entries
    }

    /// The last entry that is only on disk.
    pub(crate) fn after(&self) -> LogIndex {
        self.after
    }

    pub(crate) fn last(&self) -> LogPosition {
        self.last
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn entry(&self, index: LogIndex) -> Option<&Entry<Bytes>> {
        match index.0.checked_sub(self.after.0 + 1) {
            Some(place) => self.entries.get(usize::try_from(place).ok()?),
            None => self.old.entry(index),
        }
    }

    pub(crate) fn check(&self) -> Result<(), Violation> {
        let count = self.entries.len();
        let applying = self.applying_count;
        ensure(
            self.last.index.0 == self.after.0 + count as u64 && applying <= count,
            "the entries in memory end at the last index",
        )?;
        let bytes = |count| self.entries.iter().take(count).map(size).sum::<usize>();
        ensure(
            count > MAX_RECOUNTED
                || (bytes(count), bytes(applying)) == (self.bytes, self.applying_bytes),
            "the byte counters of the log match its entries",
        )
    }

    fn count_through(&self, index: LogIndex) -> usize {
        index
            .0
            .saturating_sub(self.after.0)
            .min(self.entries.len() as u64) as usize
    }

    pub(crate) fn write(&mut self, append: &Append, contents: Contents) {
        for replaced in self.entries.drain(self.count_through(append.after)..) {
            self.bytes -= size(&replaced);
        }
        self.after = self.after.min(append.after);
        let term = append.entries.term;
        let change = append.change;
        for command in contents {
            let entry = Entry {
                term,
                change,
                command,
            };
            self.bytes += size(&entry);
            self.entries.push_back(entry);
        }
        let index = LogIndex(self.after.0 + self.entries.len() as u64);
        self.last = LogPosition { term, index };
    }

    /// Releases entries that the state machine has been given, which are committed and on disk. The
    /// latest `kept` bytes stay.
    pub(crate) fn release(&mut self, through: LogIndex, kept: usize) {
        self.old = Chunk::default();
        let count = self.count_through(through).max(self.applying_count);
        let new: usize = self
            .entries
            .range(self.applying_count..count)
            .map(size)
            .sum();
        self.applying_count = count;
        self.applying_bytes += new;
        while self.applying_count * size_of::<Entry<Bytes>>() + self.applying_bytes > kept
            && let Some(entry) = self.entries.pop_front()
        {
            self.applying_count -= 1;
            self.applying_bytes -= size(&entry);
            self.bytes -= size(&entry);
            self.after.0 += 1;
        }
    }
}
