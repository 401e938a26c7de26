//! Checks log matching, state machine safety and leader completeness (Figure 3 of the paper) across
//! the cluster. The global state includes the last entry that any node saw committed, so these
//! checks also detect an entry that is lost in a crash.

use raft_core::{LogIndex, LogPosition, Term};

use super::ensure::ensure;
use super::key::{Key, KeyLog, is_majority};
use super::outcome::{QuorumEvents, Written};

/// The position of the last entry that any node saw committed, packed as `term << 16 | index`. Zero
/// if there is none.
///
/// Its term is the term of the leader that committed it, because a leader commits only entries of
/// its term directly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Committed(pub(super) u32);

impl Committed {
    fn position(self) -> LogPosition {
        LogPosition {
            term: Term((self.0 >> 16).into()),
            index: LogIndex((self.0 & 0xffff).into()),
        }
    }

    fn at(position: LogPosition) -> Committed {
        Committed((position.term.0 << 16 | position.index.0) as u32)
    }

    /// Checks the logs after a step of `node`, and returns the last committed entry.
    pub(super) fn check<'a>(
        self,
        nodes: impl Iterator<Item = &'a Key> + Clone,
        node: usize,
        quorum_events: &QuorumEvents,
        written: &Written,
    ) -> Result<Committed, String> {
        let logs = nodes.clone().filter_map(|key| key.log.as_deref());
        let Some((key, log)) = nodes.clone().nth(node).zip(logs.clone().nth(node)) else {
            return Ok(self);
        };
        if written.changed {
            for other in logs.clone() {
                ensure(log.matches(other), || {
                    format!(
                        "LogMatching: {log:?} and {other:?} have an equal entry behind different ones"
                    )
                })?;
            }
        }
        let last = self.position();
        let mut committed = self;
        if let Some(through) = written.committed {
            // The two committed prefixes must agree up to the earlier of their last entries.
            let holder = logs.clone().find(|log| log.holds(last));
            let equal = if through.index > last.index {
                log.holds(last)
            } else {
                holder.is_none_or(|holder| holder.holds(through))
            };
            ensure(equal, || {
                format!(
                    "StateMachineSafety: node {node} applies {through:?}, but {last:?} is committed"
                )
            })?;
            committed = committed.max(Committed::at(through));
        }
        if quorum_events.gained.is_some_and(|term| term > last.term) {
            // The new leader's own copy of the entry may not be on its disk yet.
            let index = last.index;
            let holds = index < log.base.index || log.term_in_memory(index.0) == Some(last.term);
            ensure(holds, || {
                format!(
                    "LeaderCompleteness: node {} leads without the committed {last:?}",
                    key.me
                )
            })?;
        }
        let last = committed.position();
        let holders = nodes.filter(|key| key.log.as_ref().is_some_and(|log| log.holds(last)));
        let holders = holders.fold(0, |mask, key| mask | 1 << key.me);
        // The majority is counted in the membership of a node that has the entry.
        let backed = |log: &KeyLog| log.holds(last) && is_majority(holders, log.voters);
        ensure(logs.clone().any(backed), || {
            format!("StateMachineSafety: no majority of the disks holds the committed {last:?}")
        })?;
        Ok(committed)
    }
}

impl KeyLog {
    pub(super) fn term_at(&self, index: u64) -> Option<Term> {
        match index.checked_sub(self.base.index.0)? {
            0 => Some(self.base.term),
            offset => self
                .entries
                .get(offset as usize - 1)
                .map(|entry| entry.term),
        }
    }

    /// Whether the log or the snapshot before it holds an entry.
    fn holds(&self, position: LogPosition) -> bool {
        position.index < self.base.index || self.term_at(position.index.0) == Some(position.term)
    }

    /// "If two logs contain an entry with the same index and term, then the logs are identical in
    /// all entries up through the given index."
    fn matches(&self, other: &KeyLog) -> bool {
        let first = self.base.index.max(other.base.index).0;
        let ends = [self, other].map(|log| log.base.index.0 + log.entries.len() as u64);
        let equal = |index: &u64| self.term_at(*index) == other.term_at(*index);
        let common = first..=ends[0].min(ends[1]);
        let differs = common.clone().find(|index| !equal(index));
        differs.is_none_or(|differs| {
            !common
                .into_iter()
                .any(|index| index > differs && equal(&index))
        })
    }
}
