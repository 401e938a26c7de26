//! Tracks which entries each segment holds, to decide when its file can be removed.

use std::collections::VecDeque;

use raft_core::LogIndex;

/// The segments of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Segments(VecDeque<Segment>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Segment {
    number: u64,
    /// Zero for the last segment, which is still growing.
    length: u64,
    /// All entries from this index on are in this segment or later ones.
    first: LogIndex,
    is_damaged: bool,
}

impl Segments {
    pub(super) fn begin(&mut self, number: u64) {
        self.0.push_back(Segment {
            number,
            length: 0,
            first: LogIndex(u64::MAX),
            is_damaged: false,
        });
    }

    /// Records the final length of the last segment.
    pub(super) fn end(&mut self, length: u64) {
        if let Some(last) = self.0.back_mut() {
            last.length = length;
        }
    }

    /// Records that the last segment holds entries after the index `after`, which overwrite any
    /// earlier ones.
    pub(super) fn wrote(&mut self, after: LogIndex) {
        if let Some(last) = self.0.back_mut() {
            last.first = last.first.min(LogIndex(after.0.saturating_add(1)));
        }
    }

    pub(super) fn damaged(&mut self, number: u64) {
        for segment in &mut self.0 {
            segment.is_damaged |= segment.number == number;
        }
    }

    /// Records that a snapshot has replaced all entries.
    pub(super) fn installed(&mut self) {
        self.wrote(LogIndex(0));
    }

    /// The number of the last segment.
    pub(super) fn last(&self) -> u64 {
        self.0.back().map_or(0, |last| last.number)
    }

    /// The length of all segments but the last.
    pub(super) fn bytes_before_last(&self) -> u64 {
        self.0.iter().map(|segment| segment.length).sum()
    }

    /// If the first segment holds no live entry after `through`, returns its number and whether it
    /// is damaged.
    pub(super) fn unneeded(&self, through: LogIndex) -> Option<(u64, bool)> {
        let mut later = self.0.iter().skip(1);
        let suffices = later.any(|segment| segment.first.0 <= through.0.saturating_add(1));
        let first = self.0.front().filter(|_| suffices)?;
        Some((first.number, first.is_damaged))
    }

    pub(super) fn remove_first(&mut self) {
        self.0.pop_front();
    }
}
