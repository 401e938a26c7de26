//! Lets a member have several requests with ordered commands in flight, without a gap or a
//! reordering.
//!
//! Any request can be lost: a link breaks, a queue or a disk is full, or the leader changes. If the
//! next one were proposed all the same, its commands would run first. So the
//! [`Caller`](crate::Caller) numbers its requests, and marks each one that it sends while earlier
//! ordered commands have no result. **A leader proposes a marked request only if it has itself
//! proposed the previous number, in the same term.**
//!
//! A leader only appends to its log, so every log that has the request then has its predecessor at
//! a lower index, and by induction all requests back to an unmarked one. That one needs no
//! predecessor: when it was sent, every earlier ordered command had ended, or was in the same
//! request. After a loss, the caller sends all pending commands again, beginning with an unmarked
//! request.
//!
//! The numbers never reach the log. Applying an entry, snapshots and the progress are therefore the
//! same as in earlier releases, and only the current leader must know the rule.

use std::collections::BTreeMap;

use raft_core::{NodeId, Term};
use serde::{Deserialize, Serialize};

/// The place of a request among those of its caller. The order of the fields is part of the wire
/// format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sequence {
    /// It starts at a random value, so that a request of an earlier process is not taken for a
    /// predecessor.
    pub(crate) number: u64,
    /// Whether the request must follow the one with the previous number.
    pub(crate) follows: bool,
}

/// On a leader: the latest numbered request of each member that it has proposed in one term.
#[derive(Default)]
pub(crate) struct Proposed {
    term: Term,
    latest: BTreeMap<NodeId, u64>,
}

impl Proposed {
    /// Whether the leader of `term` may propose this request now.
    pub(crate) fn allows(&self, term: Term, from: NodeId, sequence: Sequence) -> bool {
        // The entries of an earlier term may have been overwritten since.
        let latest = self.latest.get(&from).filter(|_| self.term == term);
        !sequence.follows || latest == Some(&sequence.number.wrapping_sub(1))
    }

    pub(crate) fn record(&mut self, term: Term, from: NodeId, sequence: Sequence) {
        if std::mem::replace(&mut self.term, term) != term {
            self.latest.clear();
        }
        self.latest.insert(from, sequence.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_follows_only_its_own_predecessor_of_the_same_term() {
        let mut proposed = Proposed::default();
        let [a, b] = [1, 2].map(NodeId);
        let sequence = |number, follows| Sequence { number, follows };
        assert!(proposed.allows(Term(1), a, sequence(u64::MAX, false)));
        proposed.record(Term(1), a, sequence(u64::MAX, false));
        assert!(proposed.allows(Term(1), a, sequence(0, true)));
        assert!(!proposed.allows(Term(1), a, sequence(1, true)));
        assert!(!proposed.allows(Term(1), b, sequence(0, true)));
        assert!(!proposed.allows(Term(3), a, sequence(0, true)));
        proposed.record(Term(3), b, sequence(7, false));
        assert!(!proposed.allows(Term(3), a, sequence(0, true)));
    }
}
