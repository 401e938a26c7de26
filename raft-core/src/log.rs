//! The core's view of the log: indexes, terms and membership changes. The driver stores the content
//! of the entries.
//!
//! Terms are run-length encoded, so memory use grows with the number of terms and membership
//! changes, not with the number of entries. The indexes always satisfy base <= commit <=
//! verified <= last.

use alloc::vec::Vec;

use smallvec::SmallVec;

use crate::membership::Membership;
use crate::types::{LogIndex, LogPosition, NodeId, Term};

pub use crate::action::{Append, LogAction};
pub use crate::log_error::LogError;
pub use crate::membership::Change;
pub use crate::stored_log::StoredLog;

/// A range of consecutive entries of one term. The driver transports their content alongside the
/// message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Entries {
    /// The term in which a leader received the entries.
    pub term: Term,
    /// The number of entries.
    pub count: u32,
}

/// The first entry of a run of entries with the same term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Run {
    first: LogIndex,
    term: Term,
}

/// The metadata of a node's log: where it begins and ends, and the term of each entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Log {
    /// The last compacted entry.
    base: LogPosition,
    /// In ascending order. Empty if the log has no entries.
    runs: SmallVec<Run, 2>,
    last: LogPosition,
    /// The membership before each change that is still in the log, oldest first.
    /// [`State`](crate::state::State) holds the current one.
    earlier: Vec<Membership>,
    /// Figure 2's commitIndex. It never decreases.
    pub(crate) commit: LogIndex,
    /// The index up to which this log is known to match that of the current term's leader.
    pub(crate) verified: LogIndex,
    /// The highest commit index received from the current term's leader.
    pub(crate) leader_commit: LogIndex,
    /// False for a node that joins a cluster and has no snapshot yet.
    pub(crate) has_base: bool,
    /// Whether this node campaigns although it is a witness or paused, because no other voter seems
    /// able to.
    pub(crate) stands_in: bool,
    /// How often this node has stepped down because replication stalled, since the last commit.
    pub(crate) stalls: u8,
}

impl Log {
    /// An empty log that starts after `base`.
    pub(crate) fn behind(base: LogPosition, has_base: bool) -> Self {
        Log {
            base,
            runs: SmallVec::new(),
            last: base,
            earlier: Vec::new(),
            commit: base.index,
            verified: base.index,
            leader_commit: base.index,
            has_base,
            stands_in: false,
            stalls: 0,
        }
    }

    /// The last entry, or the base if the log is empty.
    #[inline]
    pub fn last(&self) -> LogPosition {
        self.last
    }

    /// The last compacted entry: the end of the snapshot that this log follows.
    pub fn base(&self) -> LogPosition {
        self.base
    }

    /// Whether the log has a base. A node that joins a cluster has none until it installs its first
    /// snapshot.
    pub fn has_base(&self) -> bool {
        self.has_base
    }

    /// Figure 2's commitIndex, "index of highest log entry known to be committed". After a restart
    /// it starts at the base, unless the driver restores it with
    /// [`StoredLog::with_commit`](crate::log::StoredLog::with_commit).
    pub fn commit(&self) -> LogIndex {
        self.commit
    }

    /// The index up to which this log is known to match that of the current term's leader.
    pub fn verified(&self) -> LogIndex {
        self.verified
    }

    /// The highest commit index received from the current term's leader. It may be beyond the end
    /// of this log.
    pub fn leader_commit(&self) -> LogIndex {
        self.leader_commit
    }

    /// The term of an entry, if it is in the log or is the base.
    #[inline]
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.last.index {
            return Some(self.last.term);
        }
        if index < self.base.index || index > self.last.index {
            return None;
        }
        let run = self.runs.iter().rev().find(|run| run.first <= index);
        Some(run.map_or(self.base.term, |run| run.term))
    }

    /// The position of an entry, if the log holds it.
    #[inline]
    pub(crate) fn position(&self, index: LogIndex) -> Option<LogPosition> {
        let term = self.term_at(index)?;
        Some(LogPosition { term, index })
    }

    /// Whether the log holds this entry.
    #[inline]
    pub(crate) fn holds(&self, position: LogPosition) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    /// The last entry that could match a log that contains `position`: neither its index nor its
    /// term is greater than that of `position`. Returns the base if there is no such entry.
    pub(crate) fn last_possible_match(&self, position: LogPosition) -> LogPosition {
        let mut index = position.index.min(self.last.index);
        for run in self.runs.iter().rev() {
            if run.first <= index {
                if run.term <= position.term {
                    return LogPosition {
                        term: run.term,
                        index,
                    };
                }
                index = run.first.previous();
            }
        }
        self.base
    }

    /// The entries from `first` onwards that fit into one message: at most `most`, all of one term.
    /// A membership change is always sent alone. `members` is the current membership.
    #[inline]
    pub(crate) fn entries_from(
        &self,
        first: LogIndex,
        most: u32,
        members: &Membership,
    ) -> (Entries, Option<Change>) {
        let mut end = self.last.index.next();
        let mut term = self.last.term;
        for run in self.runs.iter().rev() {
            term = run.term;
            if run.first <= first {
                break;
            }
            end = run.first;
        }
        let mut change = None;
        let next = if members.since() >= first {
            self.change_from(first, members)
        } else {
            None
        };
        if let Some((index, next)) = next {
            if index == first {
                change = Some(next);
                end = first.next();
            } else {
                end = end.min(index);
            }
        }
        let count = end.0.saturating_sub(first.0).min(most.into());
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        (Entries { term, count }, change)
    }

    /// The first membership change at or after the index `first`.
    pub(crate) fn change_from(
        &self,
        first: LogIndex,
        members: &Membership,
    ) -> Option<(LogIndex, Change)> {
        let after = self.earlier.iter().skip(1).chain([members]);
        let mut steps = self.earlier.iter().zip(after);
        let (before, after) = steps.find(|(_, after)| after.since() >= first)?;
        Some((after.since(), before.change_to(after)?))
    }

    /// Appends entries. A membership change takes effect in `members` immediately.
    #[inline(always)]
    pub(crate) fn append(
        &mut self,
        entries: Entries,
        change: Option<Change>,
        members: &mut Membership,
    ) -> Result<(), LogError> {
        let Entries { term, count } = entries;
        if count == 0 {
            return Ok(());
        }
        if !self.has_base {
            return Err(LogError::NoBase);
        }
        if term < self.last.term || term == Term(0) {
            return Err(LogError::Term {
                term,
                after: self.last,
            });
        }
        let last = self.last.index.0.checked_add(count.into());
        let Some(last) = last.filter(|last| *last < u64::MAX) else {
            return Err(LogError::TooLong);
        };
        let first = self.last.index.next();
        if let Some(change) = change {
            if count != 1 || members.check(change).is_err() {
                return Err(LogError::Change {
                    change,
                    index: first,
                });
            }
            self.earlier.push(members.clone());
            members.apply(change, LogPosition { term, index: first });
        }
        if self.runs.last().is_none_or(|run| run.term < term) {
            self.runs.push(Run { first, term });
        }
        self.last = LogPosition {
            term,
            index: LogIndex(last),
        };
        Ok(())
    }

    /// Extends the log with entries of the same term as its last entry. The log must not be empty.
    #[inline]
    pub(crate) fn extend_to(&mut self, last: LogIndex) {
        self.last.index = last;
    }

    /// Removes all entries after `after`, and reverts the membership changes among them.
    pub(crate) fn truncate(&mut self, after: LogPosition, members: &mut Membership) {
        while self.runs.last().is_some_and(|run| run.first > after.index) {
            self.runs.pop();
        }
        while members.since() > after.index {
            let Some(earlier) = self.earlier.pop() else {
                break;
            };
            *members = earlier;
        }
        self.last = after;
    }

    /// Moves the base forward to a committed entry. `members` is the current membership.
    pub(crate) fn compact(&mut self, through: LogPosition, members: &Membership) {
        let first = through.index.next();
        while self.runs.get(1).is_some_and(|next| next.first <= first) {
            self.runs.remove(0);
        }
        if self.last.index <= through.index {
            self.runs.clear();
        }
        if let Some(run) = self.runs.first_mut() {
            run.first = run.first.max(first);
        }
        while !self.earlier.is_empty()
            && self.earlier.get(1).unwrap_or(members).since() <= through.index
        {
            self.earlier.remove(0);
        }
        self.base = through;
    }

    /// The membership as of an entry, if the log holds it. `members` is the current membership.
    pub(crate) fn members_at<'a>(
        &'a self,
        index: LogIndex,
        members: &'a Membership,
    ) -> Option<&'a Membership> {
        if !self.has_base || index < self.base.index || index > self.last.index {
            return None;
        }
        let mut from_latest = self.earlier.iter().chain([members]).rev();
        from_latest.find(|members| members.since() <= index)
    }

    /// Whether a node that is not in `members`, the current membership, was a member at this entry
    /// or at a later one.
    pub(crate) fn had_member_since(
        &self,
        index: LogIndex,
        id: NodeId,
        members: &Membership,
    ) -> bool {
        let after = self.earlier.iter().skip(1).chain([members]);
        let mut steps = self.earlier.iter().zip(after);
        steps.any(|(before, after)| after.since() > index && before.slot_of(id).is_some())
    }

    /// Whether the indexes, terms and membership changes are consistent. `members` is the current
    /// membership.
    pub(crate) fn is_sound(&self, members: &Membership) -> bool {
        let base = self.base;
        let last = self.last;
        let indexes = [base.index, self.commit, self.verified, last.index];
        let before = Run {
            first: base.index,
            term: base.term,
        };
        let mut before_run = core::iter::once(&before).chain(&self.runs);
        let runs_rise = self.runs.iter().all(|run| {
            let before = before_run.next();
            before.is_some_and(|before| before.first < run.first && before.term <= run.term)
        });
        let end = self.runs.last().map_or(base, |run| LogPosition {
            term: run.term,
            index: run.first.max(last.index),
        });
        let mut after = self.earlier.iter().skip(1).chain([members]);
        let changes_are_in_log = self.earlier.iter().all(|_| {
            let since = after.next().map(Membership::since);
            since.is_some_and(|since| base.index < since && since <= last.index)
        });
        indexes.is_sorted()
            && self.commit <= self.leader_commit
            && runs_rise
            && end == last
            && changes_are_in_log
            && (self.has_base || last == LogPosition::default())
    }

    /// Discards what was verified against the previous leader's log. A new leader may have
    /// different entries after the commit index.
    pub(crate) fn enter_term(&mut self) {
        self.verified = self.commit;
        self.leader_commit = self.commit;
    }

    /// Advances the commit index. Returns the newly committed position, or `None` if nothing
    /// changed.
    #[inline]
    pub(crate) fn commit_to(&mut self, index: LogIndex) -> Option<LogPosition> {
        if index <= self.commit {
            return None;
        }
        let through = self.position(index)?;
        self.commit = index;
        self.stalls = 0;
        self.verified = self.verified.max(index);
        self.leader_commit = self.leader_commit.max(index);
        Some(through)
    }
}
