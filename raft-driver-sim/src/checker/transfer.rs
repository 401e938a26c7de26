//! Checks leadership transfers (section 3.10 of the Raft thesis). A transfer bypasses leader
//! stickiness, so only its target may use it.

use core::time::Duration;

use raft_core::message::TimeoutNow;
use raft_core::{NodeId, Term};

use super::{Checker, Invariant, Step};
use crate::settings::lease;
use crate::time::{LocalTime, Time};

/// A leadership transfer. Each term has at most one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer {
    to: NodeId,
    stopped: bool,
    /// How long the leader's application needs to stop. Zero if it has already stopped.
    pub(super) time_to_stop: Duration,
    /// Whether a `TimeoutNow` was sent to the target.
    asked: bool,
}

impl Transfer {
    pub(super) fn has_stopped(&self) -> bool {
        self.stopped
    }
}

pub(super) fn transfer_begun(checker: &mut Checker, time: Time, index: usize, step: &Step<'_>) {
    let Some(raft_core::state::Transfer { to, stopped, .. }) = step.begins_transfer() else {
        return;
    };
    let term = step.state.current_term();
    let time_to_stop = match step.config.lease() {
        Some(lease) if !stopped => step.config.election_timeout().saturating_sub(lease),
        Some(_) | None => Duration::ZERO,
    };
    let transfer = Transfer {
        to,
        stopped,
        time_to_stop,
        asked: false,
    };
    if checker.transfers.insert(term, transfer).is_some() {
        checker.violate(time, index, Invariant::LeadershipOrder, || {
            format!("a second transfer begins in term {term}")
        });
    }
}

/// Registers the transfer that a leader has prepared, at the moment when its process dies.
pub(crate) fn leader_died(
    checker: &mut Checker,
    index: usize,
    to: NodeId,
    request: TimeoutNow,
    local: LocalTime,
) {
    let options = &checker.options[index];
    let time_to_stop = match lease(options) {
        Some(lease) if !request.stopped => options.election_timeout - lease,
        Some(_) | None => Duration::ZERO,
    };
    let transfer = Transfer {
        to,
        stopped: request.stopped,
        time_to_stop,
        asked: false,
    };
    checker.transfers.insert(request.term, transfer);
    if let Some((_, ends)) = &mut checker.seen[index].exclusive_until {
        *ends = (local + time_to_stop).min(*ends);
    }
}

/// Registers a transfer that was already in progress when the checker was created.
pub(super) fn transfer_in_progress(checker: &mut Checker, term: Term, to: NodeId, stopped: bool) {
    let transfer = Transfer {
        to,
        stopped,
        time_to_stop: Duration::ZERO,
        asked: false,
    };
    checker.transfers.insert(term, transfer);
}

/// Whether the leader of `term` started a transfer to a successor that would lead in `next`.
pub(super) fn started_transfer(checker: &Checker, term: Term, next: Term) -> bool {
    term.next() == Some(next) && checker.transfers.contains_key(&term)
}

/// The transfer, if any, that allows node `index` to become leader in `term`.
pub(super) fn transfer_to(checker: &Checker, index: usize, term: Term) -> Option<&Transfer> {
    let before = Term(term.0.checked_sub(1)?);
    let transfer = checker.transfers.get(&before)?;
    (transfer.asked && transfer.to == NodeId(index as u64)).then_some(transfer)
}

pub(crate) fn timeout_now_sent(
    checker: &mut Checker,
    time: Time,
    index: usize,
    to: NodeId,
    request: &TimeoutNow,
) {
    let term = request.term;
    let leads = checker.leaders.get(&term) == Some(&index);
    match checker.transfers.get_mut(&term) {
        Some(transfer) if leads && transfer.to == to && transfer.stopped == request.stopped => {
            transfer.asked = true;
        }
        transfer => {
            let transfer = transfer.copied();
            checker.violate(time, index, Invariant::Stickiness, || {
                format!("it sends {request:?} to node {to} in a transfer that is {transfer:?}")
            });
        }
    }
}

/// Checks a vote request that overrides leader stickiness. Only the target of a transfer may send
/// one.
pub(super) fn overrides_stickiness(checker: &mut Checker, time: Time, index: usize, term: Term) {
    if transfer_to(checker, index, term).is_none() {
        checker.violate(time, index, Invariant::Stickiness, || {
            format!("it overrides stickiness in term {term}, but no leader asked it to take over")
        });
    }
}
