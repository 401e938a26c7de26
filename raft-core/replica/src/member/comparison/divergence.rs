//! What is known about the state of each member, for the rules that keep a differing state from
//! spreading.
//!
//! A follower takes snapshots only from its leader. If a differing member led, each node that heals
//! would copy its state, until the last correct copy was the one that differs. So a member of the
//! *minority* leaves the leadership to the other voters. So does one whose database is damaged,
//! because no node could heal from it at all.
//!
//! A member of the minority also refuses its own clients, even if nobody else can serve them. A
//! damaged one does so only while they have another voter to go to, because its repair needs a
//! command.
//!
//! This member knows the results of the comparisons that it has seen. In addition, each peer states
//! its own divergence status in its handshakes, because only the peer knows whose snapshot it has
//! received.

use std::time::Duration;

use raft_core::NodeId;

use crate::files::differences::Differences;
use crate::member::context::Context;
use crate::member::node_map::NodeMap;
use crate::member::peers::Peer;
use crate::member::wire::handshake::DivergenceStatus;

#[derive(Default)]
pub(crate) struct Divergence {
    pub(super) differences: Differences,
    /// When a comparison last found each member equal. What it has stated until then is outdated.
    pub(super) confirmed: NodeMap<Duration>,
}

impl Divergence {
    pub(crate) fn of(&self, cx: &Context, id: NodeId) -> DivergenceStatus {
        if self.differences.minority.contains(&id) {
            return DivergenceStatus::Minority;
        }
        let found = if self.differences.differing.contains(&id) {
            DivergenceStatus::Differs
        } else {
            DivergenceStatus::Clear
        };
        let handshake = cx
            .handshakes
            .get(&id)
            .filter(|(_, at)| Some(at) > self.confirmed.get(&id));
        let stated = handshake.and_then(|(handshake, _)| {
            Some(handshake.process.as_ref()?.findings.divergence_status)
        });
        stated
            .filter(|divergence| *divergence > found && !cx.peer(id).is_excluded())
            .unwrap_or(found)
    }

    /// Whether a member leads only if no other voter can. If all voters are damaged, another leader
    /// would be no better.
    pub(crate) fn should_not_lead(&self, cx: &Context, id: NodeId) -> bool {
        let is_intact = |peer: Peer<'_>| {
            !peer.is_damaged() && !peer.is_excluded() && !self.is_outvoted(cx, peer.id)
        };
        self.is_outvoted(cx, id) || cx.peer(id).is_damaged() && cx.voters().any(is_intact)
    }

    /// How many voters are not of the minority.
    pub(crate) fn trusted_voters(&self, cx: &Context) -> usize {
        let is_trusted = |voter: &Peer<'_>| self.of(cx, voter.id) != DivergenceStatus::Minority;
        cx.voters().filter(is_trusted).count()
    }

    pub(crate) fn refuses_clients(&self, cx: &Context) -> bool {
        let is_minority = |id| self.of(cx, id) == DivergenceStatus::Minority;
        if is_minority(cx.id) {
            return true;
        }
        let is_wrong = |voter: Peer<'_>| voter.is_damaged() || is_minority(voter.id);
        // Without a leader nobody serves, and a command that was accepted then would get its result
        // from this state later.
        let can_serve = |peer: Peer<'_>| match cx.known_leader() {
            Some(leader) if leader == cx.id => peer.can_serve(),
            Some(leader) => {
                leader == peer.id || peer.recent_handshake().is_some() && !peer.is_stopping()
            }
            None => true,
        };
        cx.peer(cx.id).is_damaged()
            && cx
                .voters()
                .any(|peer| !is_wrong(peer) && !peer.is_excluded() && can_serve(peer))
    }

    /// Whether a member is of the minority. If no voter may still have the majority's state, there
    /// is nothing to protect.
    pub(super) fn is_outvoted(&self, cx: &Context, id: NodeId) -> bool {
        let is_trusted =
            |id| self.of(cx, id) != DivergenceStatus::Minority && !cx.peer(id).is_excluded();
        self.of(cx, id) == DivergenceStatus::Minority
            && cx.state().membership().voters().any(is_trusted)
    }
}
