//! The recent history of changes, for `XREAD` and subscribers.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::bytes::Bytes;

use super::block::{Block, ChangeRef};
use super::change::{Change, ChangeId, Event};

/// How many changes a snapshot contains at most, and their maximum size. A client that lags further
/// must read all keys again.
const SNAPSHOT_CHANGES: usize = 10_000;
const SNAPSHOT_CHANGE_BYTES: usize = 16 * 1024 * 1024;

/// A single command can produce more changes than a snapshot contains. So a member also keeps all
/// changes of this many microseconds, as long as they fit into [`RECENT_MEMORY`] and into a quarter
/// of the memory limit. This may differ between members, because no log entry depends on these
/// changes.
const RECENT_MICROS: u64 = 3_000_000;
const RECENT_MEMORY: usize = 64 * 1024 * 1024;

/// An upper bound for the memory of a change, excluding its key and message.
const CHANGE_OVERHEAD: usize = 80;

/// The recent changes. Cloning is cheap.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "Saved", into = "Saved")]
pub(crate) struct Changes {
    /// No block is empty.
    blocks: VecDeque<Arc<Block>>,
    count: usize,
    size: usize,
    time: u64,
    /// How many keys have expired since the state was loaded.
    pub(crate) expired: u64,
    /// Whether a snapshot omits the changes before a flush, so that `FLUSHALL` frees space on a
    /// full disk.
    pub(super) ends_at_flush: bool,
    last: ChangeId,
    /// The id of the last change that has been discarded.
    forgotten: ChangeId,
}

impl Changes {
    pub(super) fn add(&mut self, index: u64, event: Event, key: &Bytes) {
        let number = if self.last.0 == index {
            self.last.1 + 1
        } else {
            0
        };
        self.expired += u64::from(event == Event::Expired);
        let key = key.clone();
        self.insert(ChangeId(index, number), Change { event, key });
    }

    fn insert(&mut self, id: ChangeId, change: Change) {
        self.last = id;
        self.size += change.size();
        self.count += 1;
        if self.blocks.back().is_none_or(|block| block.is_full()) {
            self.blocks.push_back(Arc::default());
        }
        if let Some(block) = self.blocks.back_mut().map(Arc::make_mut) {
            block.time = self.time;
            block.push(id, change);
        }
    }

    /// Discards old changes. Called before the entry at `index` is applied at `time`. `memory` is
    /// the entry's memory limit, or 0 if it has no commands.
    pub(super) fn advance(&mut self, index: u64, time: u64, memory: u64) {
        if index < self.last.0 {
            // This state was used to bootstrap a new cluster, whose log indexes start over.
            *self = Changes::default();
        }
        self.time = time;
        let max_memory = match memory {
            0 => RECENT_MEMORY,
            _ => (memory / 4).clamp(SNAPSHOT_CHANGE_BYTES as u64, RECENT_MEMORY as u64) as usize,
        };
        while let Some(first) = self.blocks.front() {
            let count = self.count - first.len();
            let size = self.size - first.size;
            let is_in_image = count < SNAPSHOT_CHANGES && size <= SNAPSHOT_CHANGE_BYTES;
            let fits = self.size + self.count * CHANGE_OVERHEAD <= max_memory;
            if is_in_image || (fits && time.saturating_sub(first.time) < RECENT_MICROS) {
                return;
            }
            self.count = count;
            self.size = size;
            self.forgotten = first.last();
            self.blocks.pop_front();
        }
    }

    /// Removes the changes after `last`, to roll back a transaction.
    pub(super) fn undo_after(&mut self, last: ChangeId) {
        while let Some(block) = self.blocks.pop_back_if(|block| block.last() > last) {
            self.count -= block.len();
            self.size -= block.size;
            for kept in block.from(0) {
                if kept.id <= last {
                    self.insert(kept.id, kept.to_change());
                } else {
                    self.expired -= u64::from(*kept.event() == Event::Expired);
                }
            }
        }
        self.last = last;
    }

    /// The id of the last change.
    pub(crate) fn last(&self) -> ChangeId {
        self.last
    }

    /// The changes after `id`. Returns `None` if some of them have been discarded, or if `id` is in
    /// the future, which means that it came from a cluster that was lost.
    pub(crate) fn after(&self, id: ChangeId) -> Option<impl Iterator<Item = ChangeRef<'_>>> {
        let seen = self.blocks.partition_point(|block| block.last() <= id);
        let changes = self
            .blocks
            .range(seen..)
            .flat_map(move |block| block.from(block.count_through(id)));
        (self.forgotten..=self.last)
            .contains(&id)
            .then_some(changes)
    }
}

/// The form in which a snapshot stores changes.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Saved {
    kept: Vec<(ChangeId, Change)>,
    last: ChangeId,
    forgotten: ChangeId,
}

impl From<Changes> for Saved {
    fn from(changes: Changes) -> Self {
        let mut kept = Vec::new();
        let mut size = 0;
        let mut forgotten = changes.forgotten;
        for change in changes.blocks.iter().flat_map(|block| block.from(0)).rev() {
            let id = change.id;
            let change = change.to_change();
            size += change.size();
            let is_flushed = matches!(
                kept.last(),
                Some((
                    _,
                    Change {
                        event: Event::Flushed,
                        ..
                    }
                ))
            );
            if kept.len() == SNAPSHOT_CHANGES
                || is_flushed && changes.ends_at_flush
                || size > SNAPSHOT_CHANGE_BYTES
            {
                forgotten = id;
                break;
            }
            kept.push((id, change));
        }
        kept.reverse();
        let last = changes.last;
        Saved {
            kept,
            last,
            forgotten,
        }
    }
}

impl From<Saved> for Changes {
    fn from(saved: Saved) -> Self {
        let mut changes = Changes::default();
        for (id, change) in saved.kept {
            changes.insert(id, change);
        }
        Changes {
            last: saved.last,
            forgotten: saved.forgotten,
            ..changes
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_of_all_sizes_read_back_from_any_id_and_after_an_undo() {
        let mut changes = Changes::default();
        let mut model = Vec::new();
        for number in 0..2_000 {
            let key = Bytes::from(vec![number as u8; number % 150]);
            let event =
                [Event::Set, Event::Expired, Event::Message(key.clone())][number % 3].clone();
            changes.add(1 + number as u64 / 7, event.clone(), &key);
            model.push((changes.last(), Change { event, key }));
            if number % 700 == 699 {
                model.truncate(model.len() - 300);
                changes.undo_after(model[model.len() - 1].0);
            }
        }
        for (at, (id, _)) in model.iter().enumerate().step_by(17) {
            let read = changes
                .after(*id)
                .unwrap()
                .map(|change| (change.id, change.to_change()));
            assert!(read.eq(model[at + 1..].iter().cloned()));
        }
        assert_eq!(
            changes.size,
            model.iter().map(|(_, change)| change.size()).sum::<usize>()
        );
        changes.advance(1, 0, 0);
        assert_eq!(changes.last(), ChangeId::default(), "a new log has new ids");
    }

    #[test]
    fn an_image_has_no_change_from_before_a_flush() {
        let mut changes = Changes {
            ends_at_flush: true,
            ..Changes::default()
        };
        for (index, event) in (1..).zip([Event::Set, Event::Flushed, Event::Set]) {
            changes.add(index, event, &Bytes::default());
        }
        let loaded = Changes::from(Saved::from(changes));
        assert!(loaded.after(ChangeId(0, 0)).is_none());
        assert_eq!(loaded.after(ChangeId(1, 0)).map(Iterator::count), Some(2));
    }
}
