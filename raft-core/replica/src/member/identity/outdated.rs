//! Keeps out the peers whose protocol is older than [`Level::OWN`], and tells the operator how to
//! upgrade them.
//!
//! This member would send them messages that they drop or misread, so the cluster would fail in
//! ways that name no cause. Most show their level in their handshakes. The oldest release sends
//! none, so a packet without a header passes only after its sender's handshake.

use std::time::Duration;

use raft_core::NodeId;
use tracing::error;

use super::waiting::is_remembered;
use crate::member::context::Context;
use crate::member::gate::UNCHECKED;
use crate::member::node_map::NodeMap;
use crate::member::times;
#[cfg(doc)]
use crate::member::wire::handshake::Level;
use crate::member::wire::packet::Packet;

const OUTDATED: &str = "outdated_peer";

pub(super) const REMEDY: &str = "it runs a release before 0.1.6, or its handshakes do not arrive. Stop all nodes of such a cluster, \
    and start this release on all of them";

#[derive(Default)]
pub(super) struct OutdatedPeers(NodeMap<Suspect>);

struct Suspect {
    first_heard: Duration,
    last_heard: Duration,
    is_refused: bool,
}

impl OutdatedPeers {
    /// Sees each handshake.
    pub(super) fn greeted(&mut self, cx: &mut Context, from: NodeId, is_outdated: bool) {
        if is_outdated {
            cx.handshakes.remove(&from);
            let reason = self.heard(cx, from, Duration::ZERO);
            cx.count_drop(reason);
        } else {
            self.0.remove(&from);
        }
    }

    /// Sees every other packet, and returns the reason for dropping it, if there is one.
    pub(super) fn refuses(
        &mut self,
        cx: &Context,
        from: NodeId,
        packet: &Packet,
    ) -> Option<&'static str> {
        let lacks_header = matches!(packet, Packet::Message(_)) || !cx.gate.uses_headers(from);
        let is_refused = self.0.get(&from).is_some_and(|suspect| suspect.is_refused);
        let patience = times::RECENT_HANDSHAKE_TIMEOUTS * cx.election_timeout();
        (is_refused || lacks_header && !cx.has_handshake_of(from))
            .then(|| self.heard(cx, from, patience))
    }

    /// Refuses a peer once it has been heard for this long without a current handshake.
    fn heard(&mut self, cx: &Context, from: NodeId, patience: Duration) -> &'static str {
        self.0
            .retain(|_, suspect| is_remembered(cx, suspect.last_heard));
        let suspect = self.0.get_or_insert_with(from, || Suspect {
            first_heard: cx.now,
            last_heard: cx.now,
            is_refused: false,
        });
        suspect.last_heard = cx.now;
        if !suspect.is_refused && cx.since(suspect.first_heard) >= patience {
            suspect.is_refused = true;
            let node = cx.id.0;
            let peer = from.0;
            error!(event = "outdated_peer", node, peer, remedy = REMEDY);
        }
        if suspect.is_refused {
            OUTDATED
        } else {
            UNCHECKED
        }
    }

    /// A refused peer that was heard lately.
    pub(super) fn find(&self, cx: &Context) -> Option<NodeId> {
        let is_current =
            |suspect: &Suspect| suspect.is_refused && is_remembered(cx, suspect.last_heard);
        self.0
            .iter()
            .find_map(|(id, suspect)| is_current(suspect).then_some(*id))
    }
}
