//! Decides which voters would lead better than a leader behind a slow link, from their [quorum
//! RTTs](super::quorum_rtt).
//!
//! Such a leader stays in office, because its heartbeats still arrive. But every write waits for
//! its link, and its lease may end before a majority has confirmed it.
//!
//! These rules never undo a transfer to a preferred voter: that voter gets the leadership only if
//! its lease will work, and keeps it for as long as it does.

use std::time::Duration;

use raft_core::NodeId;

use super::quorum_rtt::QuorumRtts;
use super::quorum_rtt::lease::{Headroom, headroom};
use crate::member::context::Context;
use crate::member::context::latency::SLOW_FACTOR;
use crate::member::times;

/// Distances that differ by at most this fraction count as equal.
const TOLERANCE_DIVISOR: u32 = 8;

/// Whether this leader's links are slow enough that another voter might be better. Only then is a
/// survey worth its traffic.
pub(super) fn is_distant(cx: &Context, quorum_rtts: &QuorumRtts) -> bool {
    let own = quorum_rtts.report_of(cx, cx.id);
    own.is_some_and(|report| report.loses_lease || report.quorum_rtt > times::SLOW_LINK_MARGIN)
}

/// How long a successor may need to receive the last entries over this leader's link, beyond the
/// usual allowance.
pub(super) fn catch_up_time(cx: &Context, quorum_rtts: &QuorumRtts) -> Duration {
    let mut voters = cx.state().membership().voters();
    if cx.leads() && voters.any(|id| better_quorum_rtt(cx, quorum_rtts, id).is_some()) {
        return times::SLOW_LINK_BACKLOG_TIMEOUTS * cx.election_timeout();
    }
    let own = quorum_rtts
        .report_of(cx, cx.id)
        .filter(|report| report.loses_lease);
    // An entry may need a second round trip. On links that have just become slow, the leader would
    // take that for a stall.
    let is_slow =
        |round_trip: &Duration| headroom(&cx.settings.config, *round_trip) == Headroom::None;
    let latest = quorum_rtts.latest(cx).filter(is_slow);
    own.map(|report| report.quorum_rtt)
        .max(latest)
        .unwrap_or_default()
}

/// Whether the operator prefers this leader to that voter.
fn is_preferred_to(cx: &Context, id: NodeId) -> bool {
    [&cx.settings.prefer, &cx.settings.take_back]
        .iter()
        .any(|list| list.iter().find(|listed| [cx.id, id].contains(listed)) == Some(&cx.id))
}

/// The quorum RTT of a voter, if it is so much shorter than this leader's that a transfer is worth
/// the interruption.
pub(super) fn better_quorum_rtt(
    cx: &Context,
    quorum_rtts: &QuorumRtts,
    id: NodeId,
) -> Option<Duration> {
    let own = quorum_rtts.report_of(cx, cx.id)?;
    let other = quorum_rtts.report_of(cx, id)?.quorum_rtt;
    let is_far_closer =
        own.quorum_rtt.saturating_sub(times::SLOW_LINK_MARGIN) / SLOW_FACTOR > other;
    let has_lease = headroom(&cx.settings.config, other) != Headroom::None;
    let is_better = if own.loses_lease {
        is_far_closer || has_lease && other + other / TOLERANCE_DIVISOR < own.quorum_rtt
    } else {
        is_far_closer && !is_preferred_to(cx, id)
    };
    is_better.then_some(other)
}

/// Whether the links of a preferred voter are good enough for it to take the leadership back: its
/// lease would work with ease, or would work and be no worse than this leader's. A voter that
/// cannot report its quorum RTT is judged by its link to this leader.
pub(super) fn may_take_back(cx: &Context, quorum_rtts: &QuorumRtts, id: NodeId) -> bool {
    let reported = quorum_rtts
        .report_of(cx, id)
        .map(|report| report.quorum_rtt);
    let Some(other) = reported.or_else(|| cx.peer(id).shortest_round_trip()) else {
        return false;
    };
    match headroom(&cx.settings.config, other) {
        Headroom::Ample => true,
        Headroom::Fair | Headroom::Tight => quorum_rtts
            .report_of(cx, cx.id)
            .is_some_and(|own| other <= own.quorum_rtt + own.quorum_rtt / TOLERANCE_DIVISOR),
        Headroom::None => false,
    }
}
