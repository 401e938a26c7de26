//! Changes that are shared with clones, and forgotten, together.
//!
//! A busy member keeps half a million changes. So most take only four bytes beside their key, and no allocation.

use super::change::{Change, Event, Place};

/// The changes and bytes at which a block is full.
const CHANGES: usize = 256;
const BYTES: usize = 64 * 1024;

/// A longer key is shared instead of copied. The copies of a block stay below 64 KiB.
const COPIED: usize = 128;

#[derive(Clone, Debug, Default)]
pub(super) struct Block {
    marks: Vec<Mark>,
    keys: Vec<u8>,
    /// For each run of consecutive places: the first place, and the position of its mark.
    runs: Vec<(Place, u8)>,
    /// A message or a change of a long key is here whole. The others share one for each event, which has no key.
    patterns: Vec<Change>,
    /// The bytes of keys and messages.
    pub(super) size: usize,
    /// The cluster's time of the last change.
    pub(super) time: u64,
}

/// A change, as positions in the lists of its block.
#[derive(Clone, Copy, Debug)]
struct Mark {
    key_end: u16,
    run: u8,
    pattern: u8,
}

/// A change in a block.
#[derive(Clone, Copy)]
pub(crate) struct Kept<'a> {
    pub(crate) place: Place,
    pub(crate) key: &'a [u8],
    pattern: &'a Change,
}

impl Kept<'_> {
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
        self.len() >= CHANGES || self.size >= BYTES
    }

    pub(super) fn push(&mut self, place: Place, mut change: Change) {
        self.size += change.size();
        let Place(index, number) = self.last();
        if self.runs.is_empty() || (place.0, place.1.checked_sub(1)) != (index, Some(number)) {
            self.runs.push((place, self.len() as u8));
        }
        let mut known = None;
        if change.key.len() <= COPIED && !matches!(change.event, Event::Message(_)) {
            self.keys
                .extend_from_slice(&std::mem::take(&mut change.key));
            let is_same = |it: &Change| it.key.is_empty() && it.event == change.event;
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

    fn place(&self, at: usize) -> Place {
        let (Place(index, number), first) = self.runs[usize::from(self.marks[at].run)];
        Place(index, number + (at - usize::from(first)) as u64)
    }

    pub(super) fn last(&self) -> Place {
        self.len()
            .checked_sub(1)
            .map_or(Place::default(), |at| self.place(at))
    }

    /// How many changes are not after this place.
    pub(super) fn count_through(&self, place: Place) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            match self.place(middle) <= place {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        low
    }

    /// The changes from this position on.
    pub(super) fn from(&self, first: usize) -> impl DoubleEndedIterator<Item = Kept<'_>> {
        (first..self.len()).map(|at| {
            let end = |at: usize| usize::from(self.marks[at].key_end);
            let pattern = &self.patterns[usize::from(self.marks[at].pattern)];
            let key = match &pattern.key[..] {
                [] => &self.keys[at.checked_sub(1).map_or(0, end)..end(at)],
                whole => whole,
            };
            Kept {
                place: self.place(at),
                key,
                pattern,
            }
        })
    }
}
