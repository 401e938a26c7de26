//! Decides how far a node believes a cluster that was recovered from another one.
//!
//! After a real disaster, the nodes of the former cluster must stop, and empty nodes must join the recovered one. But a rehearsal on a
//! copy of a disk looks the same: it has the key, and its log has the addresses of the real members. So a *successor* gets its authority
//! only from the addresses and the membership that the receiver itself holds. Any other successor is reported as a second cluster.

use raft_core::NodeId;

use crate::files::disk_identity::{DiskIdentity, DiskStatus};
use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::wire::handshake::configured_ids;

/// Whether the handshake of a successor, which has not come through a detour, comes from the address of a current member.
///
/// The transport delivers a handshake only if it echoes a challenge that was sent to the peer's address. So that address must not be a
/// hint, which any caller can supply.
pub(super) fn is_at_member_address(cx: &Context, book: &AddressBook, from: NodeId) -> bool {
    let state = cx.state();
    // While an addition is not committed, a handshake from the address of a caller may still be waiting in the inbox.
    let committed = state.members_at(state.commit());
    // A node that is being added is a stranger until it has been admitted. It may still have the directory of a rehearsal.
    let is_admitted = !(book.incarnation(cx, from)).is_some_and(|it| it.is_unassigned());
    let has_address = cx.settings.peers.contains_key(&from) || book.stored(from).is_some();
    has_address
        && is_admitted
        && cx.votes(from).is_some()
        && committed.is_some_and(|it| it.slot_of(from).is_some())
}

/// Whether a self-healing node that belongs to no cluster may join that of `theirs`.
///
/// A rehearsal has a vacant place for every other member, and would admit a wiped one sooner than its own cluster does. That node would
/// then stop its former peers from a member's address. So the listed nodes must vouch for a recovered cluster: one of them is in it, or
/// all of them are empty, as for a bootstrap.
pub(super) fn may_join(cx: &Context, own: &DiskIdentity, theirs: &DiskIdentity) -> bool {
    let is_open = own.cluster_id.is_none() && !theirs.former_cluster_ids.is_empty();
    let Some(voters) = configured_ids(&cx.settings).filter(|_| is_open) else {
        return true;
    };
    let is_empty = |id: &NodeId| {
        *id == cx.id || recently_heard(cx, *id).is_some_and(|it| it.status == DiskStatus::Empty)
    };
    let has_listed_member = listed_clusters(cx).any(|id| Some(id) == theirs.cluster_id);
    is_uncontested(cx, theirs) && (has_listed_member || voters.iter().all(is_empty))
}

/// Whether no listed node still runs a cluster from which that of `theirs` was recovered.
pub(super) fn is_uncontested(cx: &Context, theirs: &DiskIdentity) -> bool {
    let mut others = listed_clusters(cx).filter(|id| Some(*id) != theirs.cluster_id);
    !others.any(|id| theirs.former_cluster_ids.contains(&id))
}

fn listed_clusters(cx: &Context) -> impl Iterator<Item = u64> {
    let listed = cx.settings.peers.keys();
    listed.filter_map(|id| {
        recently_heard(cx, *id)
            .filter(|it| it.is_admitted())?
            .cluster_id
    })
}

fn recently_heard(cx: &Context, id: NodeId) -> Option<&DiskIdentity> {
    Some(&cx.recent_handshake(id)?.disk_identity)
}
