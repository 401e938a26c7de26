//! Checks the invariants of the replicated log (Figure 3 of the Raft paper).

use std::collections::{BTreeMap, VecDeque};

use raft_core::state::State;
use raft_core::{LogIndex, LogPosition, Term};

use super::{Checker, Invariant};
use crate::time::Time;

type Entry = raft_core::engine::Entry<u64>;

/// How many committed entries the checker remembers. The limit keeps its memory bounded in long
/// runs.
const MAX_REMEMBERED_ENTRIES: usize = 1 << 16;

/// The entries that any node has written or applied.
#[derive(Clone, Debug, Default)]
pub(crate) struct Logs {
    /// Each entry, and the term of the entry before it.
    written: BTreeMap<(LogIndex, Term), (Entry, Term)>,
    /// The last committed entry that was dropped from `committed`.
    forgotten: LogIndex,
    /// The committed entries after `forgotten`, each with a term in or before which it was
    /// committed.
    committed: VecDeque<(Entry, Term)>,
}

impl Logs {
    fn committed(&self, at: LogIndex) -> Option<&(Entry, Term)> {
        let offset = at.0.checked_sub(self.forgotten.0 + 1)?;
        self.committed.get(offset as usize)
    }

    fn commit(&mut self, entry: Entry, term: Term) {
        self.committed.push_back((entry, term));
        if self.committed.len() > MAX_REMEMBERED_ENTRIES {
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

/// Log matching: "if two logs contain an entry with the same index and term, then the logs are
/// identical in all entries up through the given index."
pub(crate) fn wrote(
    checker: &mut Checker,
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
        checker.violate(time, index, Invariant::LogMatching, || {
            "it writes entries after a gap".to_owned()
        });
        return;
    };
    for entry in entries {
        at = LogIndex(at.0 + 1);
        let written = (*entry, core::mem::replace(&mut term, entry.term));
        if at <= checker.logs.forgotten {
            continue;
        }
        let earlier = *checker
            .logs
            .written
            .entry((at, entry.term))
            .or_insert(written);
        if earlier != written {
            checker.violate(time, index, Invariant::LogMatching, || {
                format!("entry {at} is {written:?} here and {earlier:?} elsewhere")
            });
        }
    }
}

/// State machine safety: "if a server has applied a log entry at a given index to its state
/// machine, no other server will ever apply a different log entry for the same index." `term` is
/// the current term of the node.
pub(crate) fn applied(
    checker: &mut Checker,
    time: Time,
    index: usize,
    at: LogIndex,
    entry: Option<&Entry>,
    term: Term,
) {
    let Some(entry) = entry else {
        checker.violate(time, index, Invariant::StateMachineSafety, || {
            format!("it applies entry {at}, which is not in its log")
        });
        return;
    };
    match checker.logs.committed(at) {
        Some((first, _)) => {
            let first = *first;
            if first != *entry {
                checker.violate(time, index, Invariant::StateMachineSafety, || {
                    format!("it applies {entry:?} as entry {at}, which is {first:?}")
                });
            }
        }
        None if at > checker.logs.forgotten => checker.logs.commit(*entry, term),
        None => {}
    }
}

pub(crate) fn committed_entry(checker: &Checker, at: LogIndex) -> Option<Entry> {
    checker.logs.committed(at).map(|(entry, _)| *entry)
}

/// The last entry that any node has applied.
pub(crate) fn committed(checker: &Checker) -> LogIndex {
    LogIndex(checker.logs.forgotten.0 + checker.logs.committed.len() as u64)
}

/// Checks that a read observes every entry that was committed before the read began.
pub(crate) fn read_served(
    checker: &mut Checker,
    time: Time,
    index: usize,
    applied: LogIndex,
    committed: LogIndex,
) {
    if applied < committed && checker.check_leases {
        checker.violate(time, index, Invariant::LinearizableReads, || {
            format!("it serves a read at entry {applied}, but entry {committed} was committed before the read began")
        });
    }
}

/// Leader completeness: "if a log entry is committed in a given term, then that entry will be
/// present in the logs of the leaders for all higher-numbered terms." This is why a committed entry
/// is never lost. A leader of a lower term need not have the entry.
pub(super) fn leader_completeness(checker: &mut Checker, time: Time, index: usize, state: &State) {
    let Some(log) = state.log() else {
        return;
    };
    let earlier = |(_, (_, term)): &(usize, &(Entry, Term))| *term < state.current_term();
    // By log matching, the log holds all entries before this one, too.
    let Some((offset, (entry, _))) = checker.logs.committed.iter().enumerate().rfind(earlier)
    else {
        return;
    };
    let at = LogIndex(checker.logs.forgotten.0 + 1 + offset as u64);
    let entry = *entry;
    let held = log.term_at(at);
    if at > log.base().index && held != Some(entry.term) {
        checker.violate(time, index, Invariant::LeaderCompleteness, || {
            format!(
                "it leads without the committed entry {at}, {entry:?}: its log has {held:?} there"
            )
        });
    }
}
