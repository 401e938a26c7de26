//! Writes the state graph, one JSON object per line, so that it can be compared with a formal
//! specification.
//!
//! The first line holds the bounds. It is followed by the states, `{"state", "nodes", "sent"}`, and
//! the transitions, `{"from", "to", "node", "what"}`. The initial state has new nodes and no
//! messages. To compare graphs state by state, disable symmetry reduction and keep obsolete
//! messages.

use std::io::{self, Write};

use serde_json::json;

use super::messages::members;
use super::search::{Search, pack, unpack};
use super::symmetry::Global;
use super::tables::Tables;
use super::transitions::{Interrupt, Taken, successors};

/// Writes all states that the search found, and the transitions between them.
pub(super) fn write(search: &Search, out: &mut dyn Write) -> io::Result<()> {
    let mut tables = search.tables_mut();
    let bounds = tables.bounds;
    let width = search.store.width();
    writeln!(out, "{}", json!({ "box": bounds }))?;
    for transitions in [false, true] {
        let mut rows = Vec::new();
        let mut numbers = Vec::new();
        for chunk in search.store.all(1000) {
            search.store.read(chunk, &mut rows, &mut numbers);
            for (row, number) in rows.chunks(width).zip(&numbers) {
                let state = unpack(row, &bounds);
                if !transitions {
                    writeln!(out, "{}", describe(&tables, number.0, &state))?;
                    continue;
                }
                for (taken, next) in successors_of(&mut tables, &state) {
                    let (next, _) = tables.permutations.canonical(&next);
                    let to = search.store.find(&pack(&next, &bounds, width));
                    let to = to.map(|number| number.0);
                    let what = taken.step(&tables).input;
                    let line =
                        json!({ "from": number.0, "to": to, "node": taken.node, "what": what });
                    writeln!(out, "{line}")?;
                }
            }
        }
    }
    Ok(())
}

fn describe(tables: &Tables, number: u64, state: &Global) -> serde_json::Value {
    let locals = state.locals[..tables.bounds.nodes].iter();
    let nodes: Vec<_> = locals.map(|local| tables.key(*local)).collect();
    let sent = members(&state.sent).map(|message| tables.messages.get(message));
    let sent: Vec<_> = sent.collect();
    json!({ "state": number, "nodes": nodes, "sent": sent })
}

/// The transitions from a state. If the search stopped before expanding the state, a violation may
/// cut the list short.
fn successors_of(tables: &mut Tables, state: &Global) -> Vec<(Taken, Global)> {
    loop {
        let mut found = Vec::new();
        let result = successors(tables, state, &mut |taken, next| found.push((taken, *next)));
        match result {
            Err(Interrupt::Missing { local, input }) if tables.fill(local, input).is_ok() => {}
            Ok(()) | Err(_) => return found,
        }
    }
}
