//! Checks a caller's own property.
//!
//! The tables keep neither events nor actions, and omit the steps that change nothing. So each step
//! of each state is executed again here, and a search without a property pays nothing.

use raft_core::state::State;
use raft_core::{Action, Event, NodeId};

use super::messages::{contains, members};
use super::outcome::exceeds_bounds;
use super::symmetry::Global;
use super::tables::Tables;
use super::transitions::Taken;

/// One call of [`Raft::step`](raft_core::Raft::step) in a reachable state of the cluster.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Transition<'a> {
    /// The node that takes the step. Ids count from 0.
    pub node: NodeId,
    /// Its state before the step.
    pub before: &'a State,
    /// The event that it gets.
    pub event: &'a Event,
    /// The actions that it returns.
    pub actions: &'a [Action],
    /// Its state after the step.
    pub after: &'a State,
    /// The states of all nodes after the step, by node id.
    pub cluster: &'a [&'a State],
}

pub(super) type Property<'a> = &'a (dyn Fn(&Transition<'_>) -> Result<(), String> + Sync);

/// Checks every step that is possible in a state.
pub(super) fn check(
    tables: &Tables,
    state: &Global,
    property: Property<'_>,
) -> Result<(), (Taken, String)> {
    for node in 0..tables.bounds.nodes {
        let received = members(&state.sent)
            .filter(|message| contains(tables.messages.received_by(node), *message));
        let own = tables.inputs(state.locals[node]).iter().copied();
        let own = own.filter(|input| !tables.is_false(*input, state));
        for input in own.chain(received.map(|message| tables.message_number(message))) {
            for (piece, delivered) in (0..).zip(tables.pieces(input)) {
                if let Some(event) = tables.local(state.locals[node]).event(&delivered) {
                    let taken = Taken {
                        node: node as u8,
                        input,
                        piece,
                        crash: None,
                    };
                    check_step(tables, state, node, &event, property)
                        .map_err(|what| (taken, what))?;
                }
            }
        }
    }
    Ok(())
}

fn check_step(
    tables: &Tables,
    state: &Global,
    node: usize,
    event: &Event,
    property: Property<'_>,
) -> Result<(), String> {
    let raft = |node: usize| &tables.local(state.locals[node]).raft;
    let mut stepped = raft(node).clone();
    let actions = stepped.step(event.clone());
    if exceeds_bounds(stepped.state(), &tables.bounds) {
        return Ok(());
    }
    let mut cluster = Vec::from_iter((0..tables.bounds.nodes).map(|index| raft(index).state()));
    cluster[node] = stepped.state();
    property(&Transition {
        node: NodeId(node as u64),
        before: raft(node).state(),
        event,
        actions: &actions,
        after: stepped.state(),
        cluster: &cluster,
    })
}
