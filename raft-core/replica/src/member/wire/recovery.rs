//! Lets a recovered cluster and its former cluster learn of each other, wherever their nodes are.
//!
//! The node id of a former node usually belongs to a new host, so the transport never sends to it,
//! and none of its frames is fresh. Without a response, a majority of such nodes would lead beside
//! the recovered cluster for ever. A survivor that has moved is a stranger to the former cluster in
//! the same way. It stops nobody, but both clusters must report the other.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::NodeId;

use super::handshake::Handshake;
use crate::files::disk_identity::{DiskId, DiskIdentity, DiskStatus};

/// What a transport needs to respond to a node on the other side of a
/// [recovery](crate::member::recover).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery(Arc<(NodeId, DiskIdentity)>);

impl Recovery {
    /// `None` unless this disk is a member of a cluster that has its id.
    pub(crate) fn of(id: NodeId, own: &DiskIdentity) -> Option<Recovery> {
        (own.is_admitted() && own.cluster_id.is_some())
            .then(|| Recovery(Arc::new((id, own.clone()))))
    }

    /// If this content of a [`Packet::Hello`](crate::member::Packet::Hello) comes from a former
    /// cluster, or from one that was recovered from this cluster, returns the content of one that
    /// tells its sender so. It is no longer than the request. The request may be a replay from any
    /// address, so limit the rate.
    pub fn response(&self, from: NodeId, handshake: &[u8]) -> Option<Bytes> {
        let (id, own) = &*self.0;
        let theirs = Handshake::decode(handshake)?.disk_identity;
        let is_former = supersedes((*id, own), (from, &theirs), false);
        let is_successor = supersedes((from, &theirs), (*id, own), false);
        if theirs.status == DiskStatus::Empty || !is_former && !is_successor {
            return None;
        }
        let mut bootstrap = own.bootstrap.clone();
        bootstrap.0.retain(|id, _| Some(*id) == own.survivor());
        let response = Handshake::without_process(DiskIdentity {
            bootstrap,
            former_cluster_ids: Vec::from_iter(is_former.then(|| theirs.effective_cluster_id())),
            ..own.clone()
        });
        Some(response.encode()).filter(|encoded| encoded.len() <= handshake.len())
    }
}

/// Whether the cluster of the first node is a recovery of that of the second. `old_has_entries` is
/// about the log of the second.
pub(crate) fn supersedes(
    (new_id, new): (NodeId, &DiskIdentity),
    (old_id, old): (NodeId, &DiskIdentity),
    old_has_entries: bool,
) -> bool {
    if new.former_cluster_ids.is_empty()
        || old.cluster_id == new.cluster_id
        || old.former_cluster_ids.contains(&new.effective_cluster_id())
    {
        return false;
    }
    // The survivor or the old node may have had no cluster id at the time of the recovery.
    let was_left_out = old.cluster_id.is_none()
        && old_has_entries
        && new.bootstrap.disk(old_id) == Some(DiskId::NONE);
    let knows_survivor = old.bootstrap.disk(new_id) == Some(new.disk_id());
    old.cluster_id
        .is_some_and(|id| new.former_cluster_ids.contains(&id))
        || knows_survivor
        || was_left_out
}
