//! Reconstructs how a node's log changed over time from the states in a recording.

use raft_core::log::Log;
use raft_core::{LogIndex, LogPosition};
use serde::Serialize;

use super::Span;

/// The history of a node's log. Without a log, the lists are empty.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct LogHistory {
    /// The positions of the log over time.
    pub positions: Vec<Positions>,
    /// The entries, sorted by the time at which they were appended.
    pub entries: Vec<Batch>,
    /// Snapshots and membership changes.
    pub marks: Vec<Mark>,
}

/// The key indexes of a log during a period in which they did not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Positions {
    /// The period during which these indexes applied.
    #[serde(flatten)]
    pub span: Span,
    /// The last entry that was compacted into a snapshot.
    pub base: u64,
    /// The last committed entry.
    pub committed: u64,
    /// The last entry that the node has acknowledged to the leader of its term.
    pub acknowledged: u64,
    /// The last entry.
    pub last: u64,
}

/// Consecutive entries of one term that were appended together and removed together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Batch {
    /// The period during which they were in the log.
    #[serde(flatten)]
    pub span: Span,
    /// The index of the first entry.
    pub first: u64,
    /// The index of the last entry.
    pub last: u64,
    /// The term of the entries.
    pub term: u64,
    /// Whether the entries were truncated because they conflicted with the leader's log.
    pub cut: bool,
}

/// A label for a snapshot or a membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Mark {
    /// The time.
    pub t: u64,
    /// A description of the event.
    pub text: String,
}

/// The last entry of `term` between `first` and `last`, or `None` if `first` has another term. This
/// is a binary search, because a log may hold billions of entries.
fn last_of_term(log: &Log, term: u64, first: u64, last: u64) -> Option<u64> {
    let is_of_term = |index| {
        log.term_at(LogIndex(index))
            .is_some_and(|found| found.0 == term)
    };
    if !is_of_term(first) {
        return None;
    }
    let mut known = first;
    let mut end = last;
    while known < end {
        let middle = end - (end - known) / 2;
        if is_of_term(middle) {
            known = middle;
        } else {
            end = middle - 1;
        }
    }
    Some(known)
}

/// Tracks the log of a running node.
#[derive(Default)]
pub(super) struct LogTracker {
    positions: Option<Positions>,
    last: LogPosition,
    /// The entries currently in the log, in order.
    entries: Vec<Batch>,
}

impl LogTracker {
    /// Records the state of the log, and returns the entries that were truncated since the last
    /// call.
    pub(super) fn update(&mut self, t: u64, log: &Log, history: &mut LogHistory) -> Vec<Batch> {
        if !log.has_base() {
            return Vec::new();
        }
        let now = Positions {
            span: Span { from: t, to: t },
            base: log.base().index.0,
            committed: log.commit().0,
            acknowledged: log.verified().0,
            last: log.last().index.0,
        };
        let base = self.positions.map_or(now.base, |before| before.base);
        if now.base > base {
            let text = format!("snapshot up to {}", now.base);
            history.marks.push(Mark { t, text });
            self.compact(t, now.base, history);
        }
        let mut cut = Vec::new();
        if self.last != log.last() {
            cut = self.cut(t, log);
            history.entries.extend(&cut);
            self.append(t, log);
            self.last = log.last();
        }
        let unchanged = |before: &Positions| {
            let span = before.span;
            *before == Positions { span, ..now }
        };
        if !self.positions.as_ref().is_some_and(unchanged) {
            self.end_positions(t, history);
            self.positions = Some(now);
        }
        cut
    }

    /// Removes the entries up to `base`, which were compacted into a snapshot.
    fn compact(&mut self, t: u64, base: u64, history: &mut LogHistory) {
        for batch in &mut self.entries {
            if batch.first <= base {
                let mut gone = *batch;
                gone.last = gone.last.min(base);
                gone.span.to = t;
                history.entries.push(gone);
                batch.first = base + 1;
            }
        }
        self.entries.retain(|batch| batch.first <= batch.last);
    }

    /// Removes the entries that the log does not hold any more.
    fn cut(&mut self, t: u64, log: &Log) -> Vec<Batch> {
        let mut all = Vec::new();
        while let Some(batch) = self.entries.last_mut() {
            let kept = last_of_term(log, batch.term, batch.first, batch.last);
            if kept == Some(batch.last) {
                break;
            }
            let mut gone = *batch;
            gone.first = kept.map_or(batch.first, |kept| kept + 1);
            gone.span.to = t;
            gone.cut = true;
            all.push(gone);
            if let Some(kept) = kept {
                batch.last = kept;
                break;
            }
            self.entries.pop();
        }
        all
    }

    fn append(&mut self, t: u64, log: &Log) {
        let known = self
            .entries
            .last()
            .map_or(log.base().index.0, |batch| batch.last);
        let mut first = known + 1;
        let end = log.last().index.0;
        while first <= end {
            let term = log.term_at(LogIndex(first)).unwrap_or_default().0;
            let last = last_of_term(log, term, first, end).unwrap_or(end);
            match self.entries.last_mut() {
                Some(batch) if batch.term == term && batch.span.from == t => batch.last = last,
                _ => self.entries.push(Batch {
                    span: Span { from: t, to: t },
                    first,
                    last,
                    term,
                    cut: false,
                }),
            }
            first = last + 1;
        }
    }

    fn end_positions(&mut self, t: u64, history: &mut LogHistory) {
        if let Some(mut positions) = self.positions.take()
            && positions.span.from < t
        {
            positions.span.to = t;
            history.positions.push(positions);
        }
    }

    /// Closes all open spans when the node's process exits.
    pub(super) fn end(&mut self, t: u64, history: &mut LogHistory) {
        self.end_positions(t, history);
        for mut batch in core::mem::take(self).entries {
            batch.span.to = t;
            history.entries.push(batch);
        }
    }
}
