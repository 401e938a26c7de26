//! Checks of leases. Each lease counts on the clock of its holder.

use core::time::Duration;

use raft_core::{Round, Term};

use super::{Checker, Invariant};
use crate::settings::lease;
use crate::time::{LocalTime, Time};

/// The time after the start of a confirmed round in which no other node can lead, on the clock of the leader.
///
/// A voter that answers the round does not vote for its T. With a drift of 1 % on both clocks, 99/101 of T remain.
/// It answers only if this is at least the lease of the leader.
fn promised(checker: &Checker, index: usize) -> Duration {
    let promised = checker.shortest_timeout * 99 / 101;
    lease(&checker.options[index]).map_or(promised, |lease| lease.max(promised))
}

/// A majority confirmed a round of a leader. `ends` is the end of its lease on its own clock.
///
/// This checks the whole time in which no other node can lead, not only the lease: the rest is for work to stop.
/// The time begins only here, and clocks never go back, so one look at the other leaders is enough.
pub(crate) fn confirmed(
    checker: &mut Checker,
    time: Time,
    index: usize,
    (term, round): (Term, Round),
    ends: Option<LocalTime>,
    clocks: impl Fn(usize) -> LocalTime,
) {
    let promised = promised(checker, index);
    let seen = &mut checker.seen[index];
    let leading = seen.leading;
    // A missing round began before the check-quorum window.
    let begun = checker.rounds[index]
        .iter()
        .rev()
        .find(|(begun, _)| *begun == round);
    let undisturbed = begun.map(|(_, at)| *at + promised);
    let length = lease(&checker.options[index]).unwrap_or_default();
    let latest_end = begun.map(|(_, at)| *at + length);
    if let Some(until) = undisturbed {
        seen.undisturbed = Some((term, until));
    }
    if leading != Some(term) {
        checker.violate(time, index, Invariant::LeadershipOrder, || {
            format!("round {round} of term {term} is confirmed while it leads in {leading:?}")
        });
    }
    let local = clocks(index);
    if ends.is_some_and(|ends| local < ends && latest_end.is_none_or(|latest| latest < ends)) {
        checker.violate(time, index, Invariant::OneLease, || {
            format!("its lease lasts longer than {length:?} from the beginning of round {round}")
        });
    }
    if undisturbed.is_some_and(|until| local < until) {
        for other in (0..checker.seen.len()).filter(|other| *other != index) {
            not_disturbed(checker, time, index, term, other, None, &clocks);
        }
    }
}

/// A node gained leadership. The work of all earlier leaders must have had time to stop.
pub(super) fn none_disturbed(
    checker: &mut Checker,
    time: Time,
    index: usize,
    term: Term,
    clocks: impl Fn(usize) -> LocalTime,
) {
    for other in (0..checker.seen.len()).filter(|other| *other != index) {
        not_disturbed(checker, time, index, term, other, Some(term), &clocks);
    }
}

fn not_disturbed(
    checker: &mut Checker,
    time: Time,
    index: usize,
    term: Term,
    other: usize,
    below: Option<Term>,
    clocks: &impl Fn(usize) -> LocalTime,
) {
    let Some((other_term, until)) = checker.seen[other].undisturbed else {
        return;
    };
    let counts = checker.check_leases && below.is_none_or(|below| other_term < below);
    let local = clocks(other);
    if counts && local < until {
        checker.violate(time, index, Invariant::OneLease, || {
            format!(
                "it leads in term {term}, but no other node may lead for another {:?}, on the clock of node {other}, \
                 the leader of term {other_term}",
                until - local
            )
        });
    }
}
