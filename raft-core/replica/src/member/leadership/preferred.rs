//! Tells when a preferred voter (`--take-back`) is ready to have the leadership back.
//!
//! Each transfer interrupts the leader's work, so the voter must first respond steadily.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{Message, NodeId};

use crate::member::context::Context;
use crate::member::times;

/// Since when each preferred voter has responded to this leader without a gap, and when it last did.
#[derive(Debug, Default)]
pub(super) struct PreferredLeaders(BTreeMap<NodeId, (Duration, Duration)>);

/// The place of a voter among those that are preferred to this node.
fn place(cx: &Context, id: NodeId) -> Option<usize> {
    let mut before = cx.settings.take_back.iter().take_while(|it| **it != cx.id);
    before.position(|it| *it == id)
}

impl PreferredLeaders {
    /// Records a message that the core has accepted.
    pub(super) fn note(&mut self, cx: &Context, from: NodeId, message: &Message) {
        if let (Message::HeartbeatResponse(response), Some(_)) = (message, place(cx, from)) {
            let since = self.responds_since(cx, from).unwrap_or(cx.now);
            match response.can_campaign {
                true => self.0.insert(from, (since, cx.now)),
                false => self.0.remove(&from),
            };
        }
    }

    fn responds_since(&self, cx: &Context, id: NodeId) -> Option<Duration> {
        let (since, last) = *self.0.get(&id)?;
        (cx.since(last) <= cx.election_timeout()).then_some(since)
    }

    /// Whether a preferred voter is responding, and so may soon be the successor.
    pub(super) fn has_candidate(&self, cx: &Context) -> bool {
        self.0
            .keys()
            .any(|id| self.responds_since(cx, *id).is_some())
    }

    /// The place of a voter in the operator's order, once it has responded steadily.
    pub(super) fn rank(&self, cx: &Context, id: NodeId) -> Option<u64> {
        let is_steady = cx.since(self.responds_since(cx, id)?)
            >= times::PREFERRED_TIMEOUTS * cx.election_timeout();
        Some(place(cx, id).filter(|_| is_steady)? as u64)
    }
}
