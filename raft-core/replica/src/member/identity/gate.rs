//! Stamps outgoing packets, and lets only those of the right cluster and the right disks reach the core.
//!
//! `docs/healing.md` in raft-core argues why the core is safe behind these rules.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Buf;
use raft_core::{LogPosition, NodeId, wire};

use super::header::Header;
use crate::files::disk_identity::DiskIdentity;
use crate::member::membership::incarnations::Incarnations;
use crate::member::packet::Packet;

/// Up to this size, a copy of a frame is cheaper than a further part.
const MAX_COPIED: usize = 1 << 10;

/// The default lets all packets pass unstamped, for a member that only elects.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    cluster_id: Option<u64>,
    /// The present tag is the last. The others are those of fewer pins, which peers may still use.
    accepted_ids: Vec<u64>,
    incarnation: u32,
    since: LogPosition,
    /// Without an identity: the peers that use stamps, and those whose pins differ. All others may run a release without hellos.
    known_disks: BTreeSet<NodeId>,
    foreign_peers: BTreeSet<NodeId>,
    peers: BTreeMap<NodeId, PeerIncarnations>,
}

#[derive(Clone, Copy, Debug, Default)]
struct PeerIncarnations {
    /// The node that the core means by this number.
    logged: u32,
    /// All earlier nodes have left for good.
    newest: u32,
    /// The node that has lost entries.
    fenced: Option<u32>,
    /// The incarnation whose latest handshake has shown an older disk than before.
    suspected: Option<u32>,
}

impl Gate {
    pub(crate) fn follow_identity(&mut self, own: NodeId, disk_identity: &DiskIdentity) {
        (self.cluster_id, self.incarnation) = (disk_identity.cluster_id, disk_identity.incarnation);
        self.since = disk_identity.since;
        self.accepted_ids.push(disk_identity.effective_cluster_id());
        self.accepted_ids.dedup();
        self.known_disks = disk_identity
            .bootstrap
            .0
            .keys()
            .copied()
            .filter(|_| disk_identity.is_initial_disk(own))
            .collect();
    }

    pub(crate) fn follow_log(&mut self, logged: Option<&Incarnations>) {
        self.peers.values_mut().for_each(|peer| peer.logged = 0);
        for (id, it) in logged.iter().flat_map(|it| &it.all) {
            self.peers.entry(*id).or_default().logged = it.number;
            self.expect(*id, it.number);
        }
    }

    /// Earlier nodes of this seat have left for good.
    pub(crate) fn expect(&mut self, id: NodeId, incarnation: u32) {
        let peer = self.peers.entry(id).or_default();
        peer.newest = peer.newest.max(incarnation);
    }

    pub(crate) fn set_foreign(&mut self, id: NodeId, is_foreign: bool) {
        match is_foreign {
            true => self.foreign_peers.insert(id),
            false => self.foreign_peers.remove(&id),
        };
    }

    /// Stops hearing a node that has lost entries. A release without hellos could not be told.
    pub(crate) fn fence(&mut self, id: NodeId) {
        if self.uses_headers(id) {
            let peer = self.peers.entry(id).or_default();
            peer.fenced = Some(peer.logged);
        }
    }

    /// The generation of a seat's latest node, if that has lost entries.
    pub(crate) fn fenced(&self, id: NodeId) -> Option<u32> {
        let peer = self.peer(id);
        peer.fenced.filter(|fenced| *fenced == peer.newest)
    }

    /// Ignores a node while its disk seems to be an old copy.
    pub(crate) fn set_suspected(&mut self, id: NodeId, incarnation: Option<u32>) {
        self.peers.entry(id).or_default().suspected = incarnation;
    }

    /// Whether a node is ignored because its disk has lost entries, or seems to have.
    pub(crate) fn is_fenced(&self, id: NodeId) -> bool {
        let peer = self.peer(id);
        [peer.fenced, peer.suspected].contains(&Some(peer.newest))
    }

    /// Whether no later incarnation of this node is known.
    pub(crate) fn is_newest(&self, id: NodeId, incarnation: u32) -> bool {
        self.peer(id).newest <= incarnation
    }

    pub(crate) fn cluster_id(&self) -> Option<u64> {
        self.cluster_id
    }

    /// The oldest snapshot that this node may install.
    pub(crate) fn since(&self) -> LogPosition {
        self.since
    }

    /// Whether the log means the latest node of this seat.
    pub(crate) fn is_current(&self, id: NodeId) -> bool {
        let peer = self.peer(id);
        peer.logged == peer.newest
    }

    fn peer(&self, id: NodeId) -> PeerIncarnations {
        self.peers.get(&id).copied().unwrap_or_default()
    }

    pub(super) fn uses_headers(&self, id: NodeId) -> bool {
        self.cluster_id.is_some() || self.known_disks.contains(&id)
    }

    pub(crate) fn add_header(&self, to: NodeId, packet: Packet) -> Packet {
        let Some(&cluster_id) = self.accepted_ids.last().filter(|_| self.uses_headers(to)) else {
            return packet;
        };
        let header = Header {
            cluster_id,
            from: self.incarnation,
            to: self.peer(to).newest,
        };
        match packet {
            Packet::Message(message) => Packet::Datagram(
                header
                    .before(wire::encode(&message, &mut [0; wire::MAX_LEN]))
                    .into(),
            ),
            Packet::Frame(mut parts) => {
                match parts.first_mut().filter(|first| first.len() <= MAX_COPIED) {
                    Some(first) => *first = header.before(first).into(),
                    None => parts.insert(0, header.before(&[]).into()),
                }
                Packet::Frame(parts)
            }
            Packet::BulkBegan(start) => Packet::BulkBegan(header.before(&start).into()),
            other => other,
        }
    }

    /// The packet without its stamp, or the name of the counter for its drop.
    pub(crate) fn admit(
        &mut self,
        from: NodeId,
        mut packet: Packet,
    ) -> Result<Packet, &'static str> {
        let uses_headers = self.uses_headers(from);
        let first = match &mut packet {
            // Pieces count only after their header.
            Packet::Bulk(_) | Packet::BulkEnded { .. } | Packet::Hello(_) => return Ok(packet),
            Packet::Message(_) => None,
            Packet::Datagram(bytes) => Some(bytes),
            Packet::BulkBegan(header) => Some(header).filter(|_| uses_headers),
            Packet::Frame(parts) => parts.first_mut(),
        };
        let header = match first
            .and_then(|first| Header::read(first).inspect(|_| first.advance(Header::LENGTH)))
        {
            Some(header) if uses_headers && self.accepted_ids.contains(&header.cluster_id) => {
                header
            }
            None if !uses_headers
                && !self.foreign_peers.contains(&from)
                && !matches!(packet, Packet::Datagram(_)) =>
            {
                return Ok(packet);
            }
            _ => return Err("other_identity"),
        };
        let peer = self.peers.entry(from).or_default();
        // A node runs only after its generation was committed.
        peer.newest = peer.newest.max(header.from);
        if header.from < peer.newest
            || header.to != self.incarnation
            || peer.fenced == Some(header.from)
            || peer.suspected == Some(header.from)
        {
            return Err("other_disk");
        }
        match packet {
            Packet::Datagram(bytes) => match wire::decode(&bytes) {
                // A member that lags follows a healed leader, but must not count its vote as that of its predecessor.
                Ok(message) if message.kind().is_request() || header.from == peer.logged => {
                    Ok(Packet::Message(message))
                }
                Ok(_) => Err("other_disk"),
                Err(_) => Err("malformed"),
            },
            Packet::Frame(mut parts) => {
                parts.retain(|part| !part.is_empty());
                Ok(Packet::Frame(parts))
            }
            other => Ok(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{Message, RequestVote, RequestVoteResponse, Term};

    use super::*;
    use crate::files::disk_identity::DiskStatus;

    const REQUEST: Message = Message::RequestVote(RequestVote {
        term: Term(1),
        last_log: LogPosition {
            term: Term(0),
            index: raft_core::LogIndex(0),
        },
        leadership_transfer: false,
    });
    const VOTE: Message = Message::RequestVoteResponse(RequestVoteResponse {
        term: Term(1),
        vote_granted: true,
    });

    fn node(id: u64, cluster_id: u64, incarnation: u32) -> (NodeId, Gate) {
        let mut gate = Gate::default();
        gate.follow_identity(
            NodeId(id),
            &DiskIdentity {
                cluster_id: Some(cluster_id),
                incarnation,
                ..DiskIdentity::new(DiskStatus::Admitted, 1)
            },
        );
        (NodeId(id), gate)
    }

    fn passes(from: &(NodeId, Gate), to: &mut (NodeId, Gate), message: Message) -> bool {
        to.1.admit(from.0, from.1.add_header(to.0, Packet::Message(message)))
            == Ok(Packet::Message(message))
    }

    #[test]
    fn a_member_that_lags_never_mixes_up_the_disks_of_a_seat() {
        let (mut stale, mut old, mut new) = (node(1, 7, 0), node(2, 7, 0), node(2, 7, 1));
        assert!(passes(&old, &mut stale, VOTE) && !passes(&stale, &mut new, REQUEST));
        assert!(passes(&new, &mut stale, REQUEST) && !passes(&new, &mut stale, VOTE));
        assert!(passes(&stale, &mut new, VOTE) && !passes(&stale, &mut old, VOTE));
        assert!(!passes(&old, &mut stale, VOTE));
    }

    #[test]
    fn only_the_own_identity_passes() {
        let mut own = node(1, 7, 0);
        for (sender, is_heard) in [
            (node(2, 7, 0).1, true),
            (node(2, 8, 0).1, false),
            (Gate::default(), false),
        ] {
            let frames = [3, 2 * MAX_COPIED].map(|size| Packet::Frame(vec![vec![1; size].into()]));
            for packet in frames
                .into_iter()
                .chain([Packet::Message(REQUEST), Packet::BulkBegan("header".into())])
            {
                assert_eq!(
                    own.1
                        .admit(NodeId(2), sender.add_header(own.0, packet.clone()))
                        .ok(),
                    is_heard.then_some(packet)
                );
            }
        }
    }
}
