//! Prevents a bootstrap while the listed nodes have different initial states.
//!
//! The first state in the log wins, so two nodes that were started empty could otherwise outvote
//! the one that was given the data.

use std::collections::BTreeSet;

use raft_core::NodeId;

use crate::member::context::Context;
use crate::request::InitialState;

/// The listed node whose initial state differs from that of most others, and one of those.
pub(super) fn find_difference(
    cx: &Context,
    listed: &BTreeSet<NodeId>,
    own: InitialState,
) -> Option<(NodeId, NodeId)> {
    let announced = |id| {
        if id == cx.id {
            Some((id, own))
        } else {
            Some((
                id,
                cx.handshakes
                    .get(&id)?
                    .0
                    .process
                    .as_ref()?
                    .health
                    .initial_state?,
            ))
        }
    };
    let states: Vec<_> = listed.iter().copied().filter_map(announced).collect();
    let others = |state: InitialState| {
        states
            .iter()
            .filter(move |(_, initial)| initial.differs_from(state))
    };
    let (odd, state) = states
        .iter()
        .max_by_key(|(_, initial)| others(*initial).count())?;
    Some((*odd, others(*state).next()?.0))
}
