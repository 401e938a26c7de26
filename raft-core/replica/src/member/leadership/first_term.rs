//! Begins a new cluster at a term above those of any cluster that it replaces.
//!
//! Terms serve as fencing tokens. If all volumes are lost, nothing remembers the earlier ones, so a
//! cluster that began at term 1 would be fenced off while a former leader is not. Only the time of
//! day is known to have risen, so the first term is [derived from it](crate::term_after_loss).
//!
//! A node raises its term just before it would first become a candidate. A majority has then
//! granted it a pre-vote for term 1, so the cluster has never had a leader. A node that is merely
//! new to an existing cluster never gets that far. The invariant is that no member with a wall
//! clock campaigns in term 1, so no such term is ever a token.

use raft_core::config::Protocol;
use raft_core::state::Role;
use raft_core::{Message, NodeId, Term, Timer};

use crate::files::MAX_TERM;
use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::term_after_loss;

/// The term, if the election timer is about to fire, and this voter needs no pre-vote of another.
pub(crate) fn before_timeout(cx: &Context) -> Option<Term> {
    let term = first_term(cx)?;
    let is_alone = cx.state().membership().majority() == 1;
    let needs_none = is_alone || cx.settings.config.protocol() == Protocol::Plain;
    let is_due = cx.node.deadlines().get(Timer::Election)? <= cx.now;
    let is_held = cx.state().paused() && !cx.state().stands_in();
    (is_due && needs_none && !is_held && cx.votes(cx.id) == Some(true)).then_some(term)
}

/// The term, if this message would win the pre-vote.
pub(crate) fn before_message(cx: &Context, from: NodeId, message: &Message) -> Option<Term> {
    let term = first_term(cx)?;
    let (Message::RequestPreVoteResponse(response), Role::PreCandidate(own)) =
        (message, cx.state().role())
    else {
        return None;
    };
    let members = cx.state().membership();
    let slot = members.slot_of(from)?;
    let counts = response.vote_granted && members.is_voter(slot) && !own.granted.contains(slot);
    (counts && own.granted.len() + 1 >= members.majority()).then_some(term)
}

fn first_term(cx: &Context) -> Option<Term> {
    if cx.state().current_term() > Term(0) {
        return None;
    }
    Some(term_after_loss(Term(0), cx.wall_clock.read(cx.now)?).min(MAX_TERM))
}

pub(crate) fn check(cx: &Context) -> Result<(), Violation> {
    let has_campaigned = matches!(cx.state().role(), Role::Candidate(_) | Role::Leader(_));
    ensure(
        !(has_campaigned
            && cx.state().current_term() == Term(1)
            && cx.wall_clock.was_set_in_term_0),
        "a member with a wall clock does not campaign in term 1",
    )
}
