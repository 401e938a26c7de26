//! Decides when to send handshakes.
//!
//! Handshakes are datagrams and may be lost, so they are repeated instead of acknowledged. Members
//! that agree send one every few election timeouts. While something is unsettled, a member sends
//! one with each heartbeat interval, and asks for a response.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::NodeId;

use super::rules::LocalNode;
use crate::files::disk_identity::DiskId;
use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::times;
use crate::member::wire::handshake::{
    DivergenceStatus, Handshake, History, Process, configured_ids,
};
use crate::member::wire::packet::Packet;

#[derive(Default)]
pub(super) struct Announcer {
    /// The peers that have asked for a response.
    waiting_peers: BTreeSet<NodeId>,
    /// The peers whose handshake is needed at once.
    awaited_peers: BTreeSet<NodeId>,
    /// When the current identity was first announced.
    identity_announced: Option<Duration>,
    /// When all peers were last sent a handshake. `None` if the next one is due at once.
    last_broadcast: Option<Duration>,
    /// When the unsettled peers were last asked for a response.
    last_request: Duration,
    /// The divergence status that was announced last. The peers must learn of a change before the
    /// next comparison.
    divergence_status: DivergenceStatus,
}

impl Announcer {
    pub(super) fn received(&mut self, cx: &mut Context, from: NodeId, handshake: Handshake) {
        self.waiting_peers
            .extend(handshake.wants_response.then_some(from));
        if !is_overtaken(cx, from, &handshake) {
            cx.handshakes.insert(from, (handshake, cx.now));
        }
    }

    pub(super) fn request(&mut self, peer: NodeId) {
        self.awaited_peers.insert(peer);
    }

    pub(super) fn identity_changed(&mut self) {
        self.identity_announced = None;
    }

    pub(super) fn broadcast_now(&mut self) {
        self.last_broadcast = None;
    }

    /// Sends the handshakes that are due. Returns when the next ones are, or `None` if the next
    /// election timeout is early enough.
    pub(super) fn send(
        &mut self,
        cx: &mut Context,
        local: &LocalNode<'_>,
        book: &AddressBook,
        history: impl Fn(&Context, NodeId) -> History,
        process: impl Fn(&Context) -> Process,
        may_join: impl Fn(&Context, NodeId) -> bool,
    ) -> Option<Duration> {
        cx.handshakes.retain(|id, _| book.of_peer(*id).is_some());
        let period = times::HANDSHAKE_TIMEOUTS * cx.election_timeout();
        let heartbeat = cx.settings.config.heartbeat_interval();
        let divergence_status = process(cx).findings.divergence_status;
        let broadcasts = std::mem::replace(&mut self.divergence_status, divergence_status)
            != divergence_status
            || self.identity_announced.is_none()
            || self.last_broadcast.is_none_or(|at| cx.since(at) >= period);
        let is_new_identity = cx.since(*self.identity_announced.get_or_insert(cx.now)) < period;
        let requests = broadcasts || cx.since(self.last_request) >= heartbeat;
        // Each handshake of a learner makes the leader check whether it can be promoted.
        let stays_learner = book.is_read_replica(cx, cx.id) && !local.asks_to_join();
        let awaits_vote = !local.votes && !stays_learner && !book.is_removed();
        let cluster_id = local.disk_identity.effective_cluster_id();
        let mut is_urgent = awaits_vote;
        for peer in book.peers() {
            let is_fenced = cx.gate.is_fenced(peer.id) && !peer.is_former;
            let theirs = cx
                .handshakes
                .get(&peer.id)
                .map(|(handshake, _)| &handshake.disk_identity);
            let is_unchecked = local.disk_identity.is_admitted() && !cx.gate.is_checked(peer.id);
            let disagrees = !peer.is_former
                && (is_unchecked
                    || theirs.is_none_or(|identity| identity.effective_cluster_id() != cluster_id));
            is_urgent |= is_fenced || disagrees && is_new_identity;
            let wants_response = requests && (awaits_vote || is_fenced || disagrees)
                || self.awaited_peers.contains(&peer.id);
            if broadcasts || wants_response || self.waiting_peers.contains(&peer.id) {
                let handshake = Handshake {
                    asks_to_join: local.asks_to_join() && may_join(cx, peer.id),
                    wants_response,
                    history: Some(history(cx, peer.id)),
                    process: Some(process(cx)),
                    ..handshake_for(cx, local, book, peer.id)
                };
                cx.send(peer.id, Packet::Hello(handshake.encode()));
            }
        }
        self.waiting_peers.clear();
        self.awaited_peers.clear();
        if broadcasts {
            self.last_broadcast = Some(cx.now);
        }
        if requests {
            self.last_request = cx.now;
        }
        is_urgent.then_some(self.last_request + heartbeat)
    }
}

/// Whether this process has since said that it is leaving. If the older handshake replaced that
/// one, the leader would count on a voter that it has already released. A process that stays for
/// longer is a clone of its memory, and is believed again.
fn is_overtaken(cx: &Context, from: NodeId, handshake: &Handshake) -> bool {
    cx.handshakes.get(&from).is_some_and(|(known, at)| {
        known.is_leaving()
            && !handshake.is_leaving()
            && known.process_id() == handshake.process_id()
            && cx.since(*at) < cx.election_timeout()
    })
}

fn handshake_for(cx: &Context, local: &LocalNode<'_>, book: &AddressBook, to: NodeId) -> Handshake {
    let theirs = cx.handshakes.get(&to).map(|(handshake, _)| handshake);
    let asks_to_join = theirs.is_some_and(|handshake| handshake.asks_to_join);
    let address = |id| book.of_peer(id).filter(|_| asks_to_join).cloned();
    Handshake {
        disk_identity: local.disk_identity.clone(),
        configured_ids: configured_ids(&cx.settings),
        asks_to_join: false,
        wants_response: false,
        echo: theirs.map_or(DiskId::NONE, |handshake| handshake.disk_identity.disk_id()),
        leader: cx.known_leader().map(|id| (id, address(id))),
        incarnation: book.committed_incarnation(cx, to),
        fenced: cx.gate.fenced(to),
        history: None,
        process: None,
    }
}
