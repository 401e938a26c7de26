//! A compact block of changes. Clones of the store share whole blocks, and old changes are
//! discarded a block at a time.
//!
//! A busy member keeps half a million changes, so a typical change uses only four bytes in addition
//! to its key, and no allocation.

use super::change::{Change, ChangeId, Event};

/// A block is full when it reaches either of these limits.
const MAX_CHANGES: usize = 256;
const MAX_BYTES: usize = 64 * 1024;

/// A longer key is shared instead of copied. This keeps the copied keys of a block below 64 KiB, so
/// that offsets fit into a `u16`.
const MAX_COPIED_KEY_BYTES: usize = 128;

#[derive(Clone, Debug, Default)]
pub(super) struct Block {
    marks: Vec<Mark>,
    keys: Vec<u8>,
    /// For each run of consecutive ids, the first id and the position of its mark.
    runs: Vec<(ChangeId, u8)>,
    /// Messages and changes of long keys are stored here in full. All other changes share one
    /// keyless element per kind of event.
    patterns: Vec<Change>,
    /// The bytes of keys and messages.
    pub(super) size: usize,
    /// The cluster time of the last change.
    pub(super) time: u64,
}

/// A change, encoded as indexes into the lists of its block.
#[derive(Clone, Copy, Debug)]
struct Mark {
    key_end: u16,
    run: u8,
    pattern: u8,
}

/// A borrowed view of a change in a block.
#[derive(Clone, Copy)]
pub(crate) struct ChangeRef<'a> {
    pub(crate) id: ChangeId,
    pub(crate) key: &'a [u8],
    pattern: &'a Change,
}

impl ChangeRef<'_> {
    pub(crate) fn event(&self) -> &Event {
        &self.pattern.event
    }

    pub(crate) fn to_change(self) -> Change {
        let mut change = self.pattern.clone();
        if change.key.is_empty() {
            change.key = self.key.into();
        }
        change
    }
}

impl Block {
    pub(super) fn len(&self) -> usize {
        self.marks.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.len() >= MAX_CHANGES || self.size >= MAX_BYTES
    }

    pub(super) fn push(&mut self, id: ChangeId, mut change: Change) {
        self.size += change.size();
        let ChangeId(index, number) = self.last();
        if self.runs.is_empty() || (id.0, id.1.checked_sub(1)) != (index, Some(number)) {
            self.runs.push((id, self.len() as u8));
        }
        let mut known = None;
        if change.key.len() <= MAX_COPIED_KEY_BYTES && !matches!(change.event, Event::Message(_)) {
            self.keys
                .extend_from_slice(&std::mem::take(&mut change.key));
            let is_same = |other: &Change| other.key.is_empty() && other.event == change.event;
            known = self.patterns.iter().position(is_same);
        }
        let pattern = known.unwrap_or_else(|| {
            self.patterns.push(change);
            self.patterns.len() - 1
        });
        self.marks.push(Mark {
            key_end: self.keys.len() as u16,
            run: (self.runs.len() - 1) as u8,
            pattern: pattern as u8,
        });
        if self.is_full() {
            self.keys.shrink_to_fit();
        }
    }

    fn id(&self, at: usize) -> ChangeId {
        let (ChangeId(index, number), first) = self.runs[usize::from(self.marks[at].run)];
        ChangeId(index, number + (at - usize::from(first)) as u64)
    }

    pub(super) fn last(&self) -> ChangeId {
        self.len()
            .checked_sub(1)
            .map_or(ChangeId::default(), |at| self.id(at))
    }

    /// Counts the changes up to and including `id`.
    pub(super) fn count_through(&self, id: ChangeId) -> usize {
        let mut low = 0;
        let mut high = self.len();
        while low < high {
            let middle = low.midpoint(high);
            if self.id(middle) <= id {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// The changes from this position on.
    pub(super) fn from(&self, first: usize) -> impl DoubleEndedIterator<Item = ChangeRef<'_>> {
        (first..self.len()).map(|at| {
            let end = |at: usize| usize::from(self.marks[at].key_end);
            let pattern = &self.patterns[usize::from(self.marks[at].pattern)];
            let key = match &pattern.key[..] {
                [] => &self.keys[at.checked_sub(1).map_or(0, end)..end(at)],
                whole => whole,
            };
            ChangeRef {
                id: self.id(at),
                key,
                pattern,
            }
        })
    }
}
