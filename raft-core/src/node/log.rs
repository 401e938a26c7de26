//! The entries and the members' addresses, as of the latest record. The state of `Raft` may be ahead of them.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::data::{Batch, Data, PREFIX};
use crate::engine::Payload;
use crate::log::{Append, Change, Entries, LogError, StoredLog};
use crate::membership::Membership;
use crate::types::{LogIndex, LogPosition, NodeId};

/// A hash of the initial members, their addresses and the initial state. Nodes that began differently can have entries with equal terms
/// and indexes, and would take each other's logs for their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct ClusterId(pub(super) u32);

/// Everything about a snapshot except its state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Header {
    pub(super) cluster: ClusterId,
    /// The last entry in the snapshot.
    pub(super) position: LogPosition,
    pub(super) members: Membership,
    pub(super) addresses: Vec<(NodeId, Data)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Snapshot {
    pub(super) header: Header,
    pub(super) state: Data,
}

/// Consecutive entries of one term, or a single membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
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

#[derive(Debug)]
struct Address {
    /// The entry that added the member, or the base of the log.
    since: LogIndex,
    id: NodeId,
    text: Data,
}

#[derive(Debug, Default)]
pub(super) struct Log {
    /// The last compacted entry.
    base: LogIndex,
    /// The first run may begin before the base.
    runs: VecDeque<Run>,
    /// In the order of the log.
    addresses: Vec<Address>,
}

impl Log {
    /// An empty log that continues a snapshot.
    pub(super) fn behind(header: &Header) -> Self {
        let mut log = Log::default();
        log.compact(header);
        log
    }

    pub(super) fn base(&self) -> LogIndex {
        self.base
    }

    #[inline]
    pub(super) fn last(&self) -> LogIndex {
        self.runs.back().map_or(self.base, Run::end)
    }

    /// Deletes the entries after `run.append.after`, which the log must reach, and appends the run.
    #[inline]
    pub(super) fn write(&mut self, run: Run) {
        let after = run.append.after;
        debug_assert!((self.base..=self.last()).contains(&after));
        if after < self.last() {
            self.truncate(after);
        }
        if let Some(Change::AddLearner(id)) = run.append.change {
            let text = run.batch.clone().pop().unwrap_or_default();
            self.addresses.push(Address {
                since: after.next(),
                id,
                text: Data::new(text.to_vec()),
            });
        }
        self.runs.push_back(run);
    }

    #[cold]
    fn truncate(&mut self, after: LogIndex) {
        self.addresses.retain(|it| it.since <= after);
        self.runs
            .truncate(self.runs.partition_point(|it| it.append.after < after));
        if let Some(Run { append, batch }) = self.runs.back_mut() {
            batch.truncate(distance(append.after, after), usize::MAX);
            append.entries.count = batch.count;
        }
    }

    /// Deletes the entries that a snapshot covers.
    pub(super) fn compact(&mut self, header: &Header) {
        let since = header.position.index;
        self.base = since;
        self.runs
            .drain(..self.runs.partition_point(|it| it.end() <= since));
        let covered = self.addresses.partition_point(|it| it.since <= since);
        let members = header.addresses.iter().cloned();
        self.addresses.splice(
            ..covered,
            members.map(|(id, text)| Address { since, id, text }),
        );
    }

    /// The entries after an index, which must not be below the base.
    #[inline]
    pub(super) fn after(&self, index: LogIndex) -> impl Iterator<Item = Run> {
        // Most requests are for the newest run.
        let first = match self.runs.back() {
            Some(newest) if newest.append.after == index => self.runs.len() - 1,
            _ => self.runs.partition_point(|it| it.end() <= index),
        };
        self.runs.range(first..).map(move |it| it.after(index))
    }

    /// As many of these entries as fit into `most_bytes`, but at least one. Returns `None` if they were compacted or overwritten.
    #[inline]
    pub(super) fn read(
        &self,
        after: LogIndex,
        entries: Entries,
        most_bytes: usize,
    ) -> Option<Batch> {
        let mut runs = self
            .after(after)
            .take_while(|it| it.append.entries.term == entries.term);
        let mut batch = runs.next().filter(|_| after >= self.base)?.batch;
        let available = batch.count;
        batch.truncate(entries.count, batch.first_length().max(most_bytes));
        if batch.count == entries.count || batch.count < available {
            return Some(batch);
        }
        let (mut count, mut bytes) = (batch.count, batch.bytes.to_vec());
        for Run { mut batch, .. } in runs {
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
            .rfind(|it| it.id == id && it.since <= index)?;
        Some(&found.text)
    }

    /// The metadata of the log, which continues this snapshot. A node that has not joined its cluster yet has none.
    pub(super) fn stored(&self, header: Option<&Header>) -> Result<StoredLog, LogError> {
        let mut stored = header.map_or_else(StoredLog::joining, |it| {
            StoredLog::behind(it.position, it.members.clone())
        });
        for Run { append, .. } in self.after(self.base) {
            stored.append(append.entries, append.change)?;
        }
        Ok(stored)
    }
}
