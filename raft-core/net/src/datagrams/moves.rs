//! Responds to stale frames, and finds peers that have moved before their names say so. See
//! [`Detour`](crate::detour::Detour).
//!
//! Two peers that have both moved cannot reach each other at all, although each reaches a third
//! node. A rollout would then take that node away, and with it the majority. So the third node
//! sends *referrals*: it names the new address of each peer to the others. A referral may be a
//! replay, so it only causes a trial.
//!
//! The frames of a former cluster's host are stale too, because a new host has its node id. So a
//! member reads the handshakes in stale frames, and responds to their source. That response is
//! fresh for the old node only if it has sent its challenge there. A survivor that has moved, or a
//! rehearsal, gets the same kind of response, which only lets both sides report a second cluster.

use std::mem::take;
use std::net::SocketAddr;
use std::time::Duration;

use raft_core::NodeId;
use raft_replica::member::LinkEvent;

use super::Datagrams;
use crate::address::reachable_as;
use crate::io::{Carrier, Event};
use crate::transport::Piece;

impl Datagrams {
    pub(super) fn respond_to_stale(
        &mut self,
        now: Duration,
        from: NodeId,
        source: SocketAddr,
        carrier: Carrier,
    ) {
        let silence_timeout = self.silence_timeout();
        let Some(peer) = self.peers.get_mut(from) else {
            return;
        };
        peer.record_stale(now);
        self.lookups.extend(peer.hint(source, silence_timeout, now));
        let is_heard = peer.is_heard_within(silence_timeout, now);
        let is_elsewhere = match carrier {
            Carrier::Udp => peer.is_elsewhere(source),
            // The source of a connection says nothing. But a peer whose frames are fresh does not
            // keep sending stale ones.
            Carrier::Tcp => is_heard,
        };
        let series = peer.continue_stale_series(is_elsewhere, silence_timeout, now);
        let reason = if is_elsewhere {
            "stale_elsewhere"
        } else {
            "stale"
        };
        // A few are normal after each start of a peer.
        if series < 2 * silence_timeout {
            self.drops.count(reason);
        } else {
            self.drops.warn(now, reason, Some(from), Some(source), None);
        }
        if !peer.may_get_response(now) {
            return;
        }
        // A peer behind NAT receives the response at its configured address, and is heard again
        // before it gets a trial. Over TCP, a frame from elsewhere implies that the peer is heard,
        // so there is never a trial.
        let needs_trial = peer.may_try(source, self.interval, now)
            && is_elsewhere
            && series >= self.interval
            && !is_heard;
        // This response does not count as having delivered our challenge. If the stale frame came
        // from a clone of the peer, the response echoes the clone's challenge, and the real peer
        // rejects it.
        if let Some(address) = peer.response_address(source) {
            let response = self.transport.take_encoded(take(&mut self.spare));
            self.queue(address, response);
        }
        if needs_trial {
            self.send_trial(now, from, source, true);
        }
    }

    /// Responds to the sender of the latest stale frame if it belongs to a former cluster, or to
    /// one that was recovered from ours.
    pub(super) fn respond_to_other_cluster(
        &mut self,
        now: Duration,
        from: NodeId,
        source: SocketAddr,
        carrier: Carrier,
    ) -> Option<Event> {
        let piece = self.transport.take_stale_piece()?;
        let response = self.peers.get_mut(from)?.news_of_recovery(piece, now)?;
        for piece in Piece::split(&response) {
            _ = self.transport.seal_to_stranger(from, piece);
            let datagram = self.transport.take_encoded(take(&mut self.spare));
            match carrier {
                Carrier::Udp => self.queue(source, datagram),
                Carrier::Tcp => self.responses.push(datagram),
            }
        }
        Some(Event::link(from, LinkEvent::OtherCluster))
    }

    fn send_trial(&mut self, now: Duration, to: NodeId, address: SocketAddr, is_response: bool) {
        let Some(peer) = self.peers.get_mut(to).filter(|_| address != self.listen) else {
            return;
        };
        if peer.begin_trial(address, now) {
            self.transport.forget_trial(to);
        }
        _ = self.transport.seal_trial(to, is_response);
        let trial = self.transport.take_encoded(take(&mut self.spare));
        self.queue(address, trial);
    }

    /// Tells each responsive peer where the others are that may have moved.
    pub(super) fn send_referrals(&mut self, now: Duration) {
        let silence_timeout = self.silence_timeout();
        let responsive = self
            .peers
            .ids(|peer| peer.is_heard_within(silence_timeout, now) && !peer.is_former);
        for &moved in &responsive {
            let peer = self.peers.get(moved).filter(|peer| peer.may_move);
            let Some(address) = peer.and_then(|peer| peer.address) else {
                continue;
            };
            let address = SocketAddr::new(address.ip().to_canonical(), address.port());
            for &to in responsive.iter().filter(|id| **id != moved) {
                _ = self.transport.seal_referral(to, moved, address);
                self.send_encoded(to);
            }
        }
    }

    pub(crate) fn referred(&mut self, now: Duration, id: NodeId, address: SocketAddr) {
        let silence_timeout = self.silence_timeout();
        let may_contact = self.sends_to(now, id);
        if let Some(address) = reachable_as(address, self.listen)
            && let Some(peer) = self.peers.get_mut(id).filter(|_| may_contact)
            && peer.may_try(address, self.interval, now)
            && peer.is_elsewhere(address)
            && !peer.is_heard_within(silence_timeout, now)
            && peer.may_get_response(now)
        {
            self.send_trial(now, id, address, false);
        }
    }
}
