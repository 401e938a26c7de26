//! The invariants of replicated logs (Figure 3 of the paper).

use std::collections::{BTreeMap, VecDeque};

use raft_core::{LogIndex, LogPosition, State, Term};

use super::{Checker, Invariant};
use crate::time::Time;

type Entry = raft_core::Entry<u64>;

/// The number of committed entries that the checker remembers, so that long runs take no more memory.
const MOST: usize = 1 << 16;

/// The entries that any node has written or applied.
#[derive(Clone, Debug, Default)]
pub(crate) struct Logs {
    /// Each entry, and the term of the entry before it.
    written: BTreeMap<(LogIndex, Term), (Entry, Term)>,
    /// The last committed entry that is forgotten.
    forgotten: LogIndex,
    /// The committed entries behind it. Each was committed in this term or earlier.
    committed: VecDeque<(Entry, Term)>,
}

impl Logs {
    fn committed(&self, at: LogIndex) -> Option<&(Entry, Term)> {
        let offset = at.0.checked_sub(self.forgotten.0 + 1)?;
        self.committed.get(offset as usize)
    }

    fn commit(&mut self, entry: Entry, term: Term) {
        self.committed.push_back((entry, term));
        if self.committed.len() > MOST {
            self.committed.pop_front();
            self.forgotten = LogIndex(self.forgotten.0 + 1);
            while let Some(first) = self.written.first_entry()
                && first.key().0 <= self.forgotten
            {
                first.remove();
            }
        }
    }
}

impl Checker {
    /// Log matching: "if two logs contain an entry with the same index and term, then the logs are identical in all entries up
    /// through the given index."
    pub(crate) fn wrote(
        &mut self,
        time: Time,
        index: usize,
        before: Option<LogPosition>,
        entries: &[Entry],
    ) {
        let Some(LogPosition {
            mut term,
            index: mut at,
        }) = before
        else {
            self.violate(time, index, Invariant::LogMatching, || {
                "it writes entries behind a gap".to_owned()
            });
            return;
        };
        for entry in entries {
            at = LogIndex(at.0 + 1);
            let written = (*entry, core::mem::replace(&mut term, entry.term));
            if at <= self.logs.forgotten {
                continue;
            }
            let earlier = *self.logs.written.entry((at, entry.term)).or_insert(written);
            if earlier != written {
                self.violate(time, index, Invariant::LogMatching, || {
                    format!("entry {at} is {written:?} here and {earlier:?} elsewhere")
                });
            }
        }
    }

    /// A node tells the leader that its log equals the leader's up to an entry.
    pub(crate) fn acknowledged(
        &mut self,
        time: Time,
        index: usize,
        through: LogIndex,
        is_durable: bool,
    ) {
        if !is_durable {
            self.violate(time, index, Invariant::Durability, || {
                format!("it acknowledges entry {through}, which is not on its disk")
            });
        }
    }

    /// State machine safety: "if a server has applied a log entry at a given index to its state machine, no other server will
    /// ever apply a different log entry for the same index." `term` is the current term of the node.
    pub(crate) fn applied(
        &mut self,
        time: Time,
        index: usize,
        at: LogIndex,
        entry: Option<&Entry>,
        term: Term,
    ) {
        let Some(entry) = entry else {
            self.violate(time, index, Invariant::StateMachineSafety, || {
                format!("it applies entry {at}, which its log lacks")
            });
            return;
        };
        match self.logs.committed(at) {
            Some((first, _)) => {
                let first = *first;
                if first != *entry {
                    self.violate(time, index, Invariant::StateMachineSafety, || {
                        format!("it applies {entry:?} as entry {at}, which is {first:?}")
                    });
                }
            }
            None if at > self.logs.forgotten => self.logs.commit(*entry, term),
            None => {}
        }
    }

    pub(crate) fn committed_entry(&self, at: LogIndex) -> Option<Entry> {
        self.logs.committed(at).map(|(entry, _)| *entry)
    }

    /// The last entry that any node has applied.
    pub(crate) fn committed(&self) -> LogIndex {
        LogIndex(self.logs.forgotten.0 + self.logs.committed.len() as u64)
    }

    /// A read shows everything that was committed before it began.
    pub(crate) fn answered_read(
        &mut self,
        time: Time,
        index: usize,
        applied: LogIndex,
        committed: LogIndex,
    ) {
        if applied < committed && self.check_leases {
            self.violate(time, index, Invariant::LinearizableReads, || {
                format!("it answers a read after entry {applied}; {committed} was committed before")
            });
        }
    }

    /// A snapshot holds committed entries only.
    pub(crate) fn installed(&mut self, time: Time, index: usize, position: LogPosition) {
        let committed = self.logs.committed(position.index).copied();
        let known = position.index > self.logs.forgotten;
        if known && committed.is_none_or(|(entry, _)| entry.term != position.term) {
            self.violate(time, index, Invariant::StateMachineSafety, || {
                format!(
                    "it installs a snapshot up to {position:?}, where {committed:?} is committed"
                )
            });
        }
    }

    /// Leader completeness: "if a log entry is committed in a given term, then that entry will be present in the logs of the
    /// leaders for all higher-numbered terms." So nothing committed is ever lost. A leader of a lower term may lack the
    /// entry.
    pub(super) fn leader_completeness(&mut self, time: Time, index: usize, state: &State) {
        let Some(log) = state.log() else {
            return;
        };
        let earlier = |(_, (_, term)): &(usize, &(Entry, Term))| *term < state.current_term();
        // By log matching, the log holds all entries before this one, too.
        let Some((offset, (entry, _))) = (self.logs.committed.iter().enumerate()).rfind(earlier)
        else {
            return;
        };
        let at = LogIndex(self.logs.forgotten.0 + 1 + offset as u64);
        let (entry, held) = (*entry, log.term_at(at));
        if at > log.base().index && held != Some(entry.term) {
            self.violate(time, index, Invariant::LeaderCompleteness, || {
                format!("it leads without the committed entry {at}, {entry:?}: its log has {held:?} there")
            });
        }
    }
}
