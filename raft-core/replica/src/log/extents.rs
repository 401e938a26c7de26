//! A sparse index from log indexes to file offsets, for reading entries back from disk.

use std::collections::VecDeque;

use bytes::Bytes;
use raft_core::LogIndex;
use raft_core::engine::Entry;

use super::fields::entries_in;
use super::frame::Cursor;

/// Consecutive frames share an extent up to this many bytes, which keeps the index small.
const MAX_SHARED_LEN: u64 = 64 << 10;

/// The extents in ascending order. An extent supersedes earlier ones from its first entry on.
#[derive(Clone, Debug, Default)]
pub(super) struct Extents(VecDeque<Extent>);

/// A run of consecutive frames in one segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    /// The index that precedes the first entry.
    pub(super) after: LogIndex,
    pub(super) segment: u64,
    pub(super) begin: Cursor,
    pub(super) end: u64,
}

impl Extent {
    /// Decodes the entries from the bytes of this extent. Returns `None` if they are corrupt.
    pub(super) fn read(&self, bytes: &Bytes) -> Option<Vec<Entry<Bytes>>> {
        let mut at = self.begin;
        let mut entries = Vec::new();
        while at.length < self.end {
            let rest = bytes.get((at.length - self.begin.length) as usize..)?;
            let (record, next) = at.read_first(rest).ok()?;
            at = next;
            if let Some((after, mut fields)) = entries_in(record) {
                entries.truncate(after.0.checked_sub(self.after.0)? as usize);
                while !fields.0.is_empty() {
                    entries.push(fields.entry(|command| Some(bytes.slice_ref(command)))?);
                }
            }
        }
        Some(entries)
    }
}

impl Extents {
    pub(super) fn wrote(&mut self, new: Extent) {
        self.0
            .truncate(self.0.partition_point(|extent| extent.after < new.after));
        match self.0.back_mut() {
            Some(last)
                if last.segment == new.segment && new.end - last.begin.length <= MAX_SHARED_LEN =>
            {
                last.end = new.end
            }
            _ => self.0.push_back(new),
        }
    }

    pub(super) fn segment_removed(&mut self, number: u64) {
        self.0
            .drain(..self.0.partition_point(|extent| extent.segment <= number));
    }

    /// The extent that holds an entry, and the last index in it that no later extent has
    /// overwritten.
    pub(super) fn find(&self, index: LogIndex) -> Option<(Extent, LogIndex)> {
        let next = self.0.partition_point(|extent| extent.after < index);
        let last = self
            .0
            .get(next)
            .map_or(LogIndex(u64::MAX), |next| next.after);
        Some((*self.0.get(next.checked_sub(1)?)?, last))
    }
}
