//! The inputs that are not [events](crate::Event): what a driver has learned about terms and commits without a Raft message.
//!
//! `Event` cannot gain variants, so they have an enum of their own. [`Raft::learn`] is their only way into the state machine, which lets
//! traces, the model checker and the fuzzer cover them.

use rand_core::Rng;

use crate::action::Actions;
use crate::raft::Raft;
use crate::role::Role;
use crate::types::{LogPosition, Term};
use crate::{commit, removed};

/// The highest term that a fact can set. It leaves plenty of terms for elections below the upper half of the range, which drivers treat as
/// corruption.
const MAX_RAISED_TERM: Term = Term(u64::MAX / 4);

/// For `raft-replica` and the simulator: an input for [`Raft::learn`]. Not a stable interface.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Fact {
    /// The term must be at least this high: see [`Raft::raise_term`].
    Term { at_least: Term },
    /// The entry at `position` is committed. A node whose log does not have it ignores this.
    Committed {
        position: LogPosition,
        /// The entry was committed in this term or an earlier one. If that is unknown, only a leader commits the entry: see
        /// [`Node::learn_commit`](crate::Node::learn_commit).
        term: Option<Term>,
    },
}

impl<R: Rng> Raft<R> {
    /// For `raft-replica` and the simulator: handles a fact as [`step`](Raft::step) handles an event. Not a stable interface.
    #[doc(hidden)]
    pub fn learn(&mut self, fact: Fact) -> Actions {
        let mut actions = Actions::default();
        self.learn_onto(fact, &mut actions);
        actions
    }

    /// Handles a fact, and appends the resulting actions to the list.
    pub(crate) fn learn_onto(&mut self, fact: Fact, actions: &mut Actions) {
        match fact {
            Fact::Term { at_least } => raise_term(self, at_least, actions),
            Fact::Committed { position, term } => learn_commit(self, position, term, actions),
        }
        debug_assert_eq!(self.state.check(&self.config), Ok(()));
    }
}

fn raise_term(raft: &mut Raft<impl Rng>, at_least: Term, actions: &mut Actions) {
    let term = at_least.min(MAX_RAISED_TERM);
    if term > raft.state.hard.current_term {
        raft.learn_term(term, actions);
    }
}

fn learn_commit(
    raft: &mut Raft<impl Rng>,
    position: LogPosition,
    term: Option<Term>,
    actions: &mut Actions,
) {
    let earlier = raft.state.commit();
    if position.index <= earlier || !raft.state.log().is_some_and(|log| log.holds(position)) {
        return;
    }
    // A leader of an earlier term may not have the entry. This node must not follow it, or its messages would contradict a committed entry.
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
