//! Checks that leases never overlap. Each lease is measured on the clock of the leader that holds
//! it.

use core::time::Duration;

use raft_core::Term;
use raft_core::message::Round;

use super::{Checker, Invariant};
use crate::settings::lease;
use crate::time::{LocalTime, Time};

/// How long after the start of a confirmed round no other node can become leader, measured on the
/// leader's clock.
///
/// A voter that acknowledges the round refuses to vote for its minimum election timeout T. With 1 %
/// drift on both clocks, at least 99/101 of T passes on the leader's clock. A voter acknowledges
/// the round only if that covers the leader's lease.
fn exclusive_period(checker: &Checker, index: usize) -> Duration {
    let exclusive_period = checker.shortest_timeout * 99 / 101;
    lease(&checker.options[index]).map_or(exclusive_period, |lease| lease.max(exclusive_period))
}

/// Checks a round that a majority has confirmed. `ends` is the end of the lease on the leader's
/// clock.
///
/// This checks the whole period in which no other node may lead. That is longer than the lease, and
/// the remainder gives the application time to stop. The period takes effect only now and clocks
/// never go back, so it is enough to check the other leaders once.
pub(crate) fn confirmed(
    checker: &mut Checker,
    time: Time,
    index: usize,
    (term, round): (Term, Round),
    ends: Option<LocalTime>,
    clocks: impl Fn(usize) -> LocalTime,
) {
    let exclusive_period = exclusive_period(checker, index);
    let seen = &mut checker.seen[index];
    let leading = seen.leading;
    // A round that is not in the list began before the check-quorum window.
    let begun = checker.rounds[index]
        .iter()
        .rev()
        .find(|(begun, _)| *begun == round);
    let length = lease(&checker.options[index]).unwrap_or_default();
    // The followers of a leader without a lease may act on hints.
    let exclusive_until = begun
        .filter(|_| !length.is_zero())
        .map(|(_, at)| *at + exclusive_period);
    let latest_end = begun.map(|(_, at)| *at + length);
    if let Some(until) = exclusive_until {
        seen.exclusive_until = Some((term, until));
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
    if exclusive_until.is_some_and(|until| local < until) {
        for other in (0..checker.seen.len()).filter(|other| *other != index) {
            check_no_overlap(checker, time, index, term, other, None, &clocks);
        }
    }
}

/// Checks that the applications of all earlier leaders have had time to stop when a new leader is
/// elected.
pub(super) fn check_predecessors_stopped(
    checker: &mut Checker,
    time: Time,
    index: usize,
    term: Term,
    clocks: impl Fn(usize) -> LocalTime,
) {
    for other in (0..checker.seen.len()).filter(|other| *other != index) {
        check_no_overlap(checker, time, index, term, other, Some(term), &clocks);
    }
}

fn check_no_overlap(
    checker: &mut Checker,
    time: Time,
    index: usize,
    term: Term,
    other: usize,
    below: Option<Term>,
    clocks: &impl Fn(usize) -> LocalTime,
) {
    let Some((other_term, until)) = checker.seen[other].exclusive_until else {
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
