//! Prepares a leadership transfer in advance, for the case that the leader's process dies.
//!
//! A dead process holds no lease, so its followers need not wait for one to expire. The invariant
//! is that the transfer never shortens the time that work outside the process has to stop.

use std::time::Duration;

use raft_core::NodeId;

use super::LeadershipState;
use crate::member::admin::Work;
use crate::member::context::Context;
use crate::member::wire::packet::Packet;

/// A leadership transfer that another process sends after the leader's process has exited. See
/// [`Member::prepare_transfer`](crate::member::Member::prepare_transfer).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PreparedTransfer {
    /// The successor.
    pub to: NodeId,
    /// The packet for the successor.
    pub packet: Packet,
    /// How long the sender must wait after the exit.
    pub wait: Duration,
}

impl LeadershipState {
    pub(crate) fn prepare_transfer(&self, cx: &Context, work: Work) -> Option<PreparedTransfer> {
        // Work with a kill delay counts on the rest of the lease, and on that delay after it. Only
        // with such a delay can this leader still be waiting for its predecessor's work.
        if !cx.settings.kill_delay.is_zero() {
            return None;
        }
        self.tenure?;
        let config = &cx.settings.config;
        let stopped = work == Work::Ended;
        let raft = cx.node.raft();
        let (to, message) = raft.prepare_transfer(self.successor(cx), stopped).ok()?;
        let wait = match work {
            Work::Ended => Duration::ZERO,
            Work::MayRun => config.election_timeout() - config.lease()?,
        };
        let packet = cx.gate.add_header(to, Packet::Message(message));
        Some(PreparedTransfer { to, packet, wait })
    }
}
