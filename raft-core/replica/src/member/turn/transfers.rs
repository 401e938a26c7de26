//! Carries out the transfers that [`LeadershipState`] decides.

use raft_core::NodeId;
use tracing::info;

use super::components::Components;
use crate::member::admin::Work;
use crate::member::context::stepper::Stepper;
use crate::member::leadership::succession::Reason;
use crate::member::leadership::{LeadershipState, Successor};

fn begin(
    cx: &mut Stepper,
    leadership: &mut LeadershipState,
    to: Option<NodeId>,
    work: Work,
) -> Successor {
    let to = to.or_else(|| leadership.successor(cx));
    let successor = cx.node.raft().transfer_target(to);
    let event = leadership.transfer_event(cx, to, work);
    leadership.transfer_begun(cx.step(event), successor)
}

/// Begins a transfer, unless the driver must stop its work first.
pub(super) fn request(
    cx: &mut Stepper,
    leadership: &mut LeadershipState,
    to: Option<NodeId>,
) -> Successor {
    let successor = leadership.request(cx, to)?;
    if leadership.waits_for_host() {
        Ok(successor)
    } else {
        begin(cx, leadership, to, Work::MayRun)
    }
}

/// Continues a transfer after the driver has stopped its work, or has failed to. After a refusal
/// the driver resumes it.
pub(super) fn hand_over(
    cx: &mut Stepper,
    leadership: &mut LeadershipState,
    to: Option<NodeId>,
    work: Work,
) -> Successor {
    let named = leadership.take_request();
    begin(cx, leadership, to.or(named), work)
}

/// Continues a transfer whose driver has not stopped its work in time. Returns whether there was
/// one.
pub(super) fn expire(cx: &mut Stepper, leadership: &mut LeadershipState) -> bool {
    let is_overdue = leadership.is_overdue(cx);
    if is_overdue {
        // Nobody waits for the outcome.
        let _ = hand_over(cx, leadership, None, Work::MayRun);
    }
    is_overdue
}

/// Requests a transfer for this reason, if the rules allow one.
pub(super) fn consider(
    cx: &mut Stepper,
    leadership: &mut LeadershipState,
    components: Option<&Components>,
    reason: Reason,
) {
    if let Some(attempt) = leadership.consider(cx, components, reason)
        && request(cx, leadership, Some(attempt.to)).is_ok()
    {
        leadership.attempted(cx, attempt);
    }
}

/// Stops the member, after a transfer if it leads.
pub(super) fn shut_down(
    cx: &mut Stepper,
    leadership: &mut LeadershipState,
    to: Option<NodeId>,
    work: Work,
) {
    if !leadership.is_shutting_down() {
        info!(event = "stopping", node = cx.id.0);
        let begun = begin(cx, leadership, to, work);
        leadership.shut_down(cx, begun);
        leadership.departures.shut_down(cx);
    }
}
