//! Handles what a driver has learned about terms and commits without a Raft message.

use rand_core::Rng;

use crate::action::Actions;
use crate::raft::Raft;
use crate::role::Role;
use crate::types::{LogPosition, Term};
use crate::{commit, removed};

/// The highest term that a driver can set. It leaves plenty of terms for elections below the upper
/// half of the range, which drivers treat as corruption.
const MAX_RAISED_TERM: Term = Term(u64::MAX / 4);

pub(crate) fn raise_term(raft: &mut Raft<impl Rng>, at_least: Term, actions: &mut Actions) {
    let term = at_least.min(MAX_RAISED_TERM);
    if term > raft.state.hard.current_term {
        raft.learn_term(term, actions);
    }
}

pub(crate) fn learn_commit(
    raft: &mut Raft<impl Rng>,
    position: LogPosition,
    term: Option<Term>,
    actions: &mut Actions,
) {
    let earlier = raft.state.commit();
    if position.index <= earlier || !raft.state.log().is_some_and(|log| log.holds(position)) {
        return;
    }
    // A leader of an earlier term may not have the entry. This node must not follow it, or its
    // messages would contradict a committed entry.
    if let Some(term) = term {
        raise_term(raft, term, actions);
    }
    let may_commit = match raft.state.role {
        // It commits the entries of its own term by counting replicas.
        Role::Leader(_) => position.term < raft.state.hard.current_term,
        Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => term.is_some(),
    };
    if may_commit {
        commit::restore(raft, position, actions);
        let changed = raft.state.membership.since();
        if earlier < changed && changed <= position.index {
            removed::removal_committed(raft, actions);
        }
    }
}
