//! The entries and the members' addresses, as of the latest record. The state of `Raft` may be
//! ahead of them.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::data::{Batch, Data, PREFIX};
use crate::engine::Payload;
use crate::log::{Append, Change, Entries, LogError, StoredLog};
use crate::membership::Membership;
use crate::shrink::Shrink;
use crate::types::{LogIndex, LogPosition, NodeId};

/// The memory that the log needs for a run, apart from the bytes of its entries.
pub(super) const RUN_OVERHEAD: usize = 128;

/// A hash of the initial members, their addresses and the initial state. Nodes that began
/// differently can have entries with equal terms and indexes, and would take each other's logs for
/// their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct ClusterId(pub(super) u32);

/// Everything about a snapshot except its state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Header {
    pub(super) cluster: ClusterId,
    /// The last entry in the snapshot.
    pub(super) position: LogPosition,
    pub(super) members: Membership,
    pub(super) addresses: Vec<(NodeId, Data)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Snapshot {
    pub(super) header: Header,
    pub(super) state: Data,
}

/// Consecutive entries of one term, or a single membership change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Run {
    pub(super) append: Append,
    pub(super) batch: Batch,
}

impl Run {
    #[inline]
    fn end(&self) -> LogIndex {
        LogIndex(self.append.after.0.saturating_add(self.batch.count.into()))
    }

    /// The part of the run after an index, which must be below its end.
    #[inline]
    fn after(&self, index: LogIndex) -> Run {
        let mut run = self.clone();
        run.batch.skip(distance(run.append.after, index));
        run.append.after = index.max(run.append.after);
        run.append.entries.count = run.batch.count;
        run
    }
}

/// The number of entries after `after`, up to and including `through`.
#[inline]
pub(super) fn distance(after: LogIndex, through: LogIndex) -> u32 {
    u32::try_from(through.0.saturating_sub(after.0)).unwrap_or(u32::MAX)
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Address {
    /// The entry that gave the address, or the last entry of a snapshot that lists it.
    since: LogIndex,
    id: NodeId,
    text: Data,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Placed {
    /// How many bytes of entries precede the run, from an arbitrary origin.
    offset: u64,
    run: Run,
}

impl Placed {
    #[inline]
    fn end_offset(&self) -> u64 {
        self.offset + self.run.batch.bytes.len() as u64
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Log {
    /// The last compacted entry.
    base: LogIndex,
    /// The first run may begin before the base.
    runs: VecDeque<Placed>,
    /// In the order of the log.
    addresses: Vec<Address>,
}

impl Log {
    /// An empty log that continues a snapshot.
    pub(super) fn behind(header: &Header) -> Self {
        let mut log = Log::default();
        log.free(header.position.index);
        log.take_addresses(header);
        log
    }

    pub(super) fn base(&self) -> LogIndex {
        self.base
    }

    #[inline]
    pub(super) fn last(&self) -> LogIndex {
        self.runs
            .back()
            .map_or(self.base, |newest| newest.run.end())
    }

    /// Deletes the entries after `run.append.after`, which the log must reach, and appends the run.
    /// Returns the member whose address the run gives.
    #[inline]
    pub(super) fn write(&mut self, run: Run) -> Option<NodeId> {
        let after = run.append.after;
        debug_assert!((self.base..=self.last()).contains(&after));
        if after < self.last() {
            self.truncate(after);
        }
        let mut addressed = None;
        if let Some(Change::AddLearner(id)) = run.append.change {
            let text = run.batch.clone().pop().unwrap_or_default();
            addressed = Some(self.add_address(after.next(), id, &text));
        } else if let Some((id, text)) = run.batch.new_address() {
            addressed = Some(self.add_address(after.next(), id, text));
        }
        let offset = self.end_offset();
        self.runs.push_back(Placed { offset, run });
        addressed
    }

    #[cold]
    fn add_address(&mut self, since: LogIndex, id: NodeId, text: &[u8]) -> NodeId {
        let text = Data::new(text.to_vec());
        self.addresses.push(Address { since, id, text });
        id
    }

    #[cold]
    fn truncate(&mut self, after: LogIndex) {
        self.addresses.retain(|address| address.since <= after);
        let kept = self
            .runs
            .partition_point(|placed| placed.run.append.after < after);
        self.runs.truncate(kept);
        if let Some(Placed { run, .. }) = self.runs.back_mut() {
            run.batch
                .truncate(distance(run.append.after, after), usize::MAX);
            run.append.entries.count = run.batch.count;
        }
    }

    /// Deletes the entries up to this one.
    pub(super) fn free(&mut self, through: LogIndex) {
        self.base = through;
        self.runs.drain(..self.first_after(through));
    }

    /// Replaces the addresses of the entries that a snapshot covers, and so forgets those of
    /// removed members.
    pub(super) fn take_addresses(&mut self, header: &Header) {
        let since = header.position.index;
        let covered = self
            .addresses
            .partition_point(|address| address.since <= since);
        let members = header.addresses.iter().cloned();
        self.addresses.splice(
            ..covered,
            members.map(|(id, text)| Address { since, id, text }),
        );
    }

    pub(super) fn shrink(&mut self) {
        self.runs.shrink();
    }

    /// The place of the first run that has entries after this one.
    #[inline]
    fn first_after(&self, index: LogIndex) -> usize {
        // Most requests are for the newest run.
        match self.runs.back() {
            Some(newest) if newest.run.append.after == index => self.runs.len() - 1,
            _ => self
                .runs
                .partition_point(|placed| placed.run.end() <= index),
        }
    }

    /// The entries after an index, which must not be below the base.
    #[inline]
    pub(super) fn after(&self, index: LogIndex) -> impl Iterator<Item = Run> {
        let runs = self.runs.range(self.first_after(index)..);
        runs.map(move |placed| placed.run.after(index))
    }

    #[inline]
    fn end_offset(&self) -> u64 {
        self.runs.back().map_or(0, Placed::end_offset)
    }

    /// The bytes of the entries after this one, as far as they are in memory.
    pub(super) fn bytes_after(&self, index: LogIndex) -> usize {
        let Some(Placed { offset, run }) = self.runs.get(self.first_after(index)) else {
            return 0;
        };
        let skipped = run.batch.length_of(distance(run.append.after, index));
        (self.end_offset() - offset) as usize - skipped
    }

    /// The memory of all entries.
    pub(super) fn memory(&self) -> usize {
        self.memory_from(0)
    }

    fn memory_from(&self, place: usize) -> usize {
        let Some(first) = self.runs.get(place) else {
            return 0;
        };
        (self.end_offset() - first.offset) as usize + (self.runs.len() - place) * RUN_OVERHEAD
    }

    /// The entry up to which the log must be freed, so that the rest takes at most this much
    /// memory.
    pub(super) fn base_for(&self, memory: usize) -> LogIndex {
        let runs = self.runs.iter().enumerate();
        let excess = runs.take_while(|(place, _)| self.memory_from(*place) > memory);
        excess
            .last()
            .map_or(self.base, |(_, placed)| placed.run.end())
    }

    /// As many of these entries as fit into one batch of `most_bytes`, but at least one. Returns
    /// `None` if they were compacted or overwritten.
    #[inline]
    pub(super) fn read(
        &self,
        after: LogIndex,
        entries: Entries,
        most_bytes: usize,
    ) -> Option<Batch> {
        let mut runs = self
            .after(after)
            .take_while(|run| run.append.entries.term == entries.term);
        let mut batch = runs.next().filter(|_| after >= self.base)?.batch;
        let available = batch.count;
        batch.truncate(entries.count, batch.first_length().max(most_bytes));
        if batch.count == entries.count || batch.count < available || batch.new_address().is_some()
        {
            return Some(batch);
        }
        let mut count = batch.count;
        let mut bytes = batch.bytes.to_vec();
        for Run { mut batch, .. } in runs.take_while(|run| run.batch.new_address().is_none()) {
            let available = batch.count;
            batch.truncate(
                entries.count - count,
                most_bytes.saturating_sub(bytes.len()),
            );
            count += batch.count;
            bytes.extend_from_slice(&batch.bytes);
            if batch.count < available || bytes.len() + PREFIX > most_bytes {
                break;
            }
        }
        Some(Batch {
            count,
            bytes: Data::new(bytes),
        })
    }

    /// The address of a node as of an entry.
    pub(super) fn address(&self, id: NodeId, index: LogIndex) -> Option<&Data> {
        let found = self
            .addresses
            .iter()
            .rfind(|address| address.id == id && address.since <= index)?;
        Some(&found.text)
    }

    /// The metadata of the log, which continues this snapshot. A node that has not joined its
    /// cluster yet has none.
    pub(super) fn stored(&self, header: Option<&Header>) -> Result<StoredLog, LogError> {
        let mut stored = header.map_or_else(StoredLog::joining, |header| {
            StoredLog::behind(header.position, header.members.clone())
        });
        for Run { append, .. } in self.after(self.base) {
            stored.append(append.entries, append.change)?;
        }
        Ok(stored)
    }
}
