//! The latest changes, for clients that follow them.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::kv::bytes::Bytes;

/// How many changes an image has, and how many bytes of them. A client that lags further reads all keys again.
const KEPT: usize = 10_000;
const KEPT_BYTES: usize = 16 * 1024 * 1024;

/// One command can make more changes than that. So a member also keeps those of the last seconds, in microseconds, while they fit
/// into this memory. No entry depends on them.
const RECENT: u64 = 3_000_000;
const RECENT_MEMORY: usize = 64 * 1024 * 1024;

/// The memory of a change beside its key and its message.
const CHANGE: usize = 80;

/// The changes and bytes at which a block is full.
const BLOCK: usize = 256;
const BLOCK_BYTES: usize = 64 * 1024;

/// The place of a change: its log entry, and its number in there. Clients know it as the id in a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Place(pub(crate) u64, pub(crate) u64);

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.0, self.1)
    }
}

/// What happened to a key, by the names of Redis.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Event {
    #[serde(rename = "S")]
    Set,
    #[serde(rename = "I")]
    Increased,
    #[serde(rename = "A")]
    Appended,
    #[serde(rename = "D")]
    Deleted,
    #[serde(rename = "E")]
    Expires,
    #[serde(rename = "P")]
    Persists,
    #[serde(rename = "X")]
    Expired,
    /// All keys are deleted. The key is empty.
    #[serde(rename = "F")]
    Flushed,
    /// `PUBLISH`. The key is the channel.
    #[serde(rename = "M")]
    Message(Bytes),
}

impl Event {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Event::Set => "set",
            Event::Increased => "incrby",
            Event::Appended => "append",
            Event::Deleted => "del",
            Event::Expires => "expire",
            Event::Persists => "persist",
            Event::Expired => "expired",
            Event::Flushed => "flushall",
            Event::Message(_) => "message",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Change {
    #[serde(rename = "e")]
    pub(crate) event: Event,
    #[serde(rename = "k")]
    pub(crate) key: Bytes,
}

impl Change {
    fn size(&self) -> usize {
        let message = match &self.event {
            Event::Message(message) => message.len(),
            _ => 0,
        };
        self.key.len() + message
    }
}

/// Changes that are shared with clones, and forgotten, together.
#[derive(Clone, Debug, Default)]
struct Block {
    changes: Vec<(Place, Change)>,
    size: usize,
    /// The cluster's time of the last one.
    time: u64,
}

impl Block {
    fn last(&self) -> Place {
        self.changes.last().map_or(Place::default(), |it| it.0)
    }
}

/// The latest changes. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    /// None of them is empty.
    blocks: VecDeque<Arc<Block>>,
    count: usize,
    size: usize,
    time: u64,
    /// How many keys have expired since the state was loaded.
    pub(crate) expired: u64,
    /// Whether an image leaves out the changes before a flush, so that a flush frees a full disk.
    pub(super) ends_at_flush: bool,
    last: Place,
    /// The last one that is no longer kept.
    forgotten: Place,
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
        self.insert(Place(index, number), Change { event, key });
    }

    fn insert(&mut self, place: Place, change: Change) {
        self.last = place;
        self.size += change.size();
        self.count += 1;
        let is_full = |it: &Arc<Block>| it.changes.len() >= BLOCK || it.size >= BLOCK_BYTES;
        if self.blocks.back().is_none_or(is_full) {
            self.blocks.push_back(Arc::default());
        }
        if let Some(block) = self.blocks.back_mut().map(Arc::make_mut) {
            block.size += change.size();
            block.time = self.time;
            block.changes.push((place, change));
        }
    }

    /// A command begins at this time. Forgets old changes.
    pub(super) fn advance(&mut self, time: u64) {
        self.time = time;
        while let Some(first) = self.blocks.front() {
            let (count, size) = (self.count - first.changes.len(), self.size - first.size);
            let is_in_image = count < KEPT && size <= KEPT_BYTES;
            let fits = self.size + self.count * CHANGE <= RECENT_MEMORY;
            if is_in_image || (fits && time.saturating_sub(first.time) < RECENT) {
                return;
            }
            (self.count, self.size, self.forgotten) = (count, size, first.last());
            self.blocks.pop_front();
        }
    }

    /// Takes back the changes of a transaction.
    pub(super) fn undo_after(&mut self, last: Place) {
        self.last = last;
        while let Some(block) = self.blocks.back_mut().map(Arc::make_mut)
            && let Some((_, change)) = block.changes.pop_if(|(place, _)| *place > last)
        {
            block.size -= change.size();
            self.size -= change.size();
            self.count -= 1;
            self.expired -= u64::from(change.event == Event::Expired);
            if block.changes.is_empty() {
                self.blocks.pop_back();
            }
        }
    }

    /// The place of the last change.
    pub(crate) fn last(&self) -> Place {
        self.last
    }

    /// The changes after a place. None if some of them are no longer kept, or if the place belongs to a store that was lost.
    pub(crate) fn after(&self, place: Place) -> Option<impl Iterator<Item = &(Place, Change)>> {
        let seen = self.blocks.partition_point(|block| block.last() <= place);
        let changes = self.blocks.range(seen..).flat_map(move |block| {
            let seen = block.changes.partition_point(|(it, _)| *it <= place);
            &block.changes[seen..]
        });
        (self.forgotten..=self.last)
            .contains(&place)
            .then_some(changes)
    }
}

/// Changes in an image.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Saved {
    kept: Vec<(Place, Change)>,
    last: Place,
    forgotten: Place,
}

impl From<&Changes> for Saved {
    fn from(changes: &Changes) -> Self {
        let (mut kept, mut size, mut forgotten) = (Vec::new(), 0, changes.forgotten);
        for (place, change) in changes.blocks.iter().flat_map(|it| &it.changes).rev() {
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
            if kept.len() == KEPT || is_flushed && changes.ends_at_flush || size > KEPT_BYTES {
                forgotten = *place;
                break;
            }
            kept.push((*place, change.clone()));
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
        for (place, change) in saved.kept {
            changes.insert(place, change);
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
    fn an_image_has_no_change_from_before_a_flush() {
        let mut changes = Changes {
            ends_at_flush: true,
            ..Changes::default()
        };
        for (index, event) in (1..).zip([Event::Set, Event::Flushed, Event::Set]) {
            changes.add(index, event, &Bytes::default());
        }
        let loaded = Changes::from(Saved::from(&changes));
        assert!(loaded.after(Place(0, 0)).is_none());
        assert_eq!(loaded.after(Place(1, 0)).map(Iterator::count), Some(2));
    }
}
