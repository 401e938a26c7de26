//! The set of an endpoint's peers.

use std::net::SocketAddr;
use std::time::Duration;

use raft_core::NodeId;

use super::{MAX_REPORTS_PER_SECOND, Peer, SECOND};
use crate::address::PeerAddress;
use crate::rate::RateLimit;

/// All peers, by ascending id.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    list: Vec<Peer>,
    report_requests: RateLimit,
}

impl Peers {
    /// Replaces the set of peers. Returns those that are new or whose destination changed
    /// immediately, without a lookup.
    pub(crate) fn set(
        &mut self,
        peers: &[(NodeId, PeerAddress)],
        listen: SocketAddr,
    ) -> Vec<NodeId> {
        let stays = |peer: &Peer| peers.iter().any(|(id, _)| *id == peer.id);
        self.list.retain(stays);
        let mut moved = Vec::new();
        for (id, name) in peers {
            let is_moved = match self.list.binary_search_by_key(id, |peer| peer.id) {
                Ok(index) => {
                    let peer = self.list.get_mut(index);
                    peer.is_some_and(|peer| peer.move_to(name, listen))
                }
                Err(index) => {
                    self.list.insert(index, Peer::new(*id, name, listen));
                    true
                }
            };
            if is_moved {
                moved.push(*id);
            }
        }
        moved
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<&Peer> {
        let index = self.list.binary_search_by_key(&id, |peer| peer.id).ok()?;
        self.list.get(index)
    }

    pub(crate) fn get_mut(&mut self, id: NodeId) -> Option<&mut Peer> {
        let index = self.list.binary_search_by_key(&id, |peer| peer.id).ok()?;
        self.list.get_mut(index)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Peer> {
        self.list.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Peer> {
        self.list.iter_mut()
    }

    /// The ids of the peers that match the predicate.
    pub(crate) fn ids(&self, which: impl Fn(&Peer) -> bool) -> Vec<NodeId> {
        let peers = self.list.iter().filter(|peer| which(peer));
        peers.map(|peer| peer.id).collect()
    }

    /// Counts a request for reports, and returns whether it is within the rate limit.
    pub(crate) fn may_request_reports(&mut self, now: Duration) -> bool {
        self.report_requests
            .allows(MAX_REPORTS_PER_SECOND, SECOND, now)
    }
}
