//! Tests that discarding obsolete messages is sound, by comparing with searches that keep them.

use std::assert_matches;
use std::collections::HashSet;

use super::audit::audit;
use super::bounds::Bounds;
use super::outcome::Outcome;
use super::search::{End, Search, unpack};
use super::symmetry::Global;
use super::tables::Tables;
use super::transitions::{Interrupt, successors};
use super::{Options, explore};

/// The successors of a state as `view` shows them, except the state itself.
fn futures(
    tables: &mut Tables,
    state: &Global,
    view: impl Fn(&Tables, &Global) -> Global,
) -> HashSet<Global> {
    loop {
        let mut seen = HashSet::new();
        let result = successors(tables, state, &mut |_, next| {
            seen.insert(view(tables, next));
        });
        match result {
            Ok(()) => {
                seen.remove(&view(tables, state));
                return seen;
            }
            Err(Interrupt::Missing { local, input }) => {
                tables.fill(local, input).expect("no step is wrong");
            }
            Err(Interrupt::Violation { what, .. }) => panic!("{what}"),
        }
    }
}

/// All states within the bounds.
fn states(bounds: Bounds, options: Options) -> (Tables, Vec<Global>) {
    let mut search = Search::new(bounds, options).expect("the box can be searched");
    assert_matches!(search.run(None, &|_| {}), Ok(End::Exhausted));
    let mut states = Vec::new();
    let mut rows = Vec::new();
    let mut numbers = Vec::new();
    for chunk in search.store.all(1000) {
        search.store.read(chunk, &mut rows, &mut numbers);
        let width = search.store.width();
        states.extend(rows.chunks(width).map(|row| unpack(row, &bounds)));
    }
    (search.into_tables(), states)
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_state_has_the_same_future_without_its_obsolete_messages_in_ci() {
    for bounds in [
        Bounds::plain(2, 2),
        Bounds::plain(3, 1),
        Bounds::standard(2, 1),
        Bounds {
            entries: Some(1),
            ..Bounds::plain(2, 1)
        },
    ] {
        let full = Options {
            symmetry: false,
            forget: false,
            ..Options::default()
        };
        let (mut tables, all) = states(bounds, full);
        let useful = |tables: &Tables, state: &Global| {
            let mut useful = *state;
            tables.remove_obsolete(&mut useful);
            useful
        };
        let mut images = HashSet::new();
        for state in &all {
            let image = useful(&tables, state);
            images.insert(image);
            let expected = futures(&mut tables, &image, useful);
            assert_eq!(futures(&mut tables, state, useful), expected, "{bounds}");
        }
        let forgetting = Options {
            forget: true,
            ..full
        };
        let report = explore(bounds, forgetting, &|_| {}).expect("the box can be searched");
        assert_eq!(images.len() as u64, report.states, "{bounds}");
        assert!(images.len() < all.len());
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_audit_finds_a_message_that_was_wrongly_forgotten_in_ci() {
    let (mut tables, _) = states(Bounds::standard(3, 1), Options::default());
    assert_eq!(audit(&tables), Ok(()));
    let with_effect = |tables: &Tables, local: u32| {
        (0..tables.messages.len()).find(|message| {
            let to_it = tables.messages.get(*message).to == tables.key(local).me;
            let changes = |outcome: &Outcome| outcome.local.key() != *tables.key(local);
            let outcomes =
                || tables.outcomes(local, &tables.pieces(tables.message_number(*message))[0]);
            to_it
                && !tables.obsolete(local).is_certain(*message)
                && outcomes().is_ok_and(|outcomes| outcomes.iter().any(changes))
        })
    };
    let locals = 0..tables.len() as u32;
    let found: Vec<(u32, usize)> = locals
        .filter_map(|local| Some((local, with_effect(&tables, local)?)))
        .collect();
    assert!(found.len() > 10);
    for (local, message) in found {
        let before = tables.obsolete(local).clone();
        tables.obsolete_mut(local).declare(message);
        let error = audit(&tables).expect_err("the message has an effect");
        assert!(
            error.contains(" has an effect on ") || error.contains(" but not for "),
            "{error}"
        );
        *tables.obsolete_mut(local) = before;
    }
    assert_eq!(audit(&tables), Ok(()));
}
