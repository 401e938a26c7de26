//! Checks a single step in isolation. The explorer uses this, because its states have no history
//! and no clocks.

use raft_core::message::Round;
use raft_core::state::{Role, State};

use super::{Checker, Invariant, NodeRecord, Step, transfer, transitions};
use crate::settings::Settings;
use crate::time::Time;

/// Checks one step from the state `before`, assuming that clocks and the other nodes are consistent
/// with that state.
pub(crate) fn check_alone(
    settings: &Settings,
    index: usize,
    before: &State,
    step: &Step<'_>,
) -> Result<(), (Invariant, String)> {
    let mut checker = Checker::new(settings, 0);
    let mut seen = NodeRecord {
        term: before.current_term(),
        voted_for: before.voted_for(),
        kind: before.role().kind(),
        in_part_one: before.in_part_one(),
        paused: before.paused(),
        heard: before.round(),
        may_yield: !before.in_part_one(),
        ..NodeRecord::default()
    };
    if let Role::Leader(leader) = before.role() {
        seen.armed_at = leader.armed_at;
        if let Some(transfer) = leader.transfer {
            transfer::transfer_in_progress(
                &mut checker,
                before.current_term(),
                transfer.to,
                transfer.stopped,
            );
        }
    }
    checker.seen[index] = seen;
    // There is no clock, so every round may have begun just now.
    let begun = 1..=before.round().0;
    checker.rounds[index] = begun.map(|round| (Round(round), step.local)).collect();
    transitions::stepped(&mut checker, Time::default(), index, step);
    match checker.violation {
        Some(violation) => Err((violation.invariant, violation.explanation)),
        None => Ok(()),
    }
}
