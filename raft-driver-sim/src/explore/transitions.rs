//! Enumerates and checks the transitions from a global state, using the memoized steps in the
//! tables.

use super::history::{History, contradiction};
use super::messages::{contains, insert, members};
use super::outcome::{QuorumEvents, Written};
use super::step::{Crash, Step};
use super::symmetry::Global;
use super::tables::Tables;

/// A transition: the number of an input, and the node that gets it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Taken {
    pub(super) node: u8,
    pub(super) input: u32,
    /// Which piece is delivered, if the message covers several.
    pub(super) piece: u16,
    pub(super) crash: Option<Crash>,
}

impl Taken {
    pub(super) fn step(&self, tables: &Tables) -> Step {
        Step {
            node: self.node,
            input: tables.piece(self.input, self.piece),
            crash: self.crash,
        }
    }
}

/// Why the transitions of a state could not all be listed.
#[derive(Clone, Debug)]
pub(super) enum Interrupt {
    /// This step has not been memoized yet.
    Missing { local: u32, input: u32 },
    /// A transition violates an invariant.
    Violation { taken: Taken, what: String },
}

/// Visits all states that are one transition away, and checks each transition.
pub(super) fn successors(
    tables: &Tables,
    state: &Global,
    visit: &mut impl FnMut(Taken, &Global),
) -> Result<(), Interrupt> {
    for node in 0..tables.bounds.nodes {
        let local = state.locals[node];
        for input in tables.inputs(local) {
            if !tables.is_false(*input, state) {
                take(tables, state, node, *input, visit)?;
            }
        }
        let received = tables.messages.received_by(node);
        let inert = tables.inert(local);
        for word in 0..tables.messages.words() {
            let mut rest = state.sent[word] & received[word] & !inert[word];
            while rest != 0 {
                let message = word * 64 + rest.trailing_zeros() as usize;
                rest &= rest - 1;
                take(tables, state, node, tables.message_number(message), visit)?;
            }
        }
    }
    Ok(())
}

fn take(
    tables: &Tables,
    state: &Global,
    node: usize,
    input: u32,
    visit: &mut impl FnMut(Taken, &Global),
) -> Result<(), Interrupt> {
    let local = state.locals[node];
    let Some(transitions) = tables.look_up(local, input) else {
        return Err(Interrupt::Missing { local, input });
    };
    for transition in transitions {
        let taken = Taken {
            node: node as u8,
            input,
            piece: transition.piece,
            crash: transition.crash,
        };
        let mut next = *state;
        next.locals[node] = transition.local;
        let violation = |what| Interrupt::Violation { taken, what };
        for message in &transition.sends {
            send(tables, &mut next, *message as usize).map_err(violation)?;
        }
        if transition.quorum_events != QuorumEvents::default() {
            let history = history(tables, &next);
            history
                .check(node, &transition.quorum_events)
                .map_err(violation)?;
        }
        if transition.written != Written::default() || transition.quorum_events.gained.is_some() {
            let keys = next.locals[..tables.bounds.nodes].iter();
            let keys = keys.map(|local| tables.key(*local));
            let quorum_events = &transition.quorum_events;
            let written = &transition.written;
            let committed = state.committed.check(keys, node, quorum_events, written);
            next.committed = committed.map_err(violation)?;
        }
        tables.forget_obsolete(&mut next);
        if next != *state {
            visit(taken, &next);
        }
    }
    Ok(())
}

#[cold]
fn history<'a>(tables: &'a Tables, state: &Global) -> History<'a> {
    let nodes = state.locals[..tables.bounds.nodes].iter();
    let sent = members(&state.sent).map(|message| tables.messages.get(message));
    History {
        nodes: nodes.map(|local| tables.key(*local)).collect(),
        sent: sent.collect(),
    }
}

/// Adds a message to those ever sent.
fn send(tables: &Tables, state: &mut Global, message: usize) -> Result<(), String> {
    let messages = &tables.messages;
    if contains(&state.sent, message) {
        return Ok(());
    }
    if let Some(contradictions) = messages.contradictions(message) {
        let sent = |word: usize| state.sent[word] & contradictions[word];
        if (0..messages.words()).any(|word| sent(word) != 0) {
            let mut other = members(&state.sent).filter(|other| contains(contradictions, *other));
            let other = other.next().unwrap_or(message);
            return Err(contradiction(&messages.get(message), &messages.get(other)));
        }
    }
    if let Some([covering, covered]) = messages.cover(message) {
        if (0..messages.words()).any(|word| state.sent[word] & covering[word] != 0) {
            return Ok(());
        }
        for (sent, covered) in state.sent.iter_mut().zip(covered) {
            *sent &= !covered;
        }
    }
    insert(&mut state.sent, message);
    Ok(())
}
