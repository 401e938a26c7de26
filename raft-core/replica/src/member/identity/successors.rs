//! Decides how far a node believes a cluster that was recovered from another one.
//!
//! After a real disaster, the nodes of the former cluster must stop, and empty nodes must join the
//! recovered one. But a rehearsal on a copy of a disk looks the same: it has the key, and its log
//! has the addresses of the real members. So a *successor* gets its authority only from the
//! addresses and the membership that the receiver itself holds. Any other successor is reported as
//! a second cluster.
//!
//! [`trust`](super::trust) decides which disk may speak for a successor: the survivor's, or one
//! that has replaced it since. It excludes a declared rehearsal, whose mark is in the bootstrap
//! record that all its members store. The sender must also respond at the address of a current
//! member, which may be a read replica. A source address is no evidence, because NAT changes it.

use raft_core::{LogIndex, NodeId};

use crate::files::disk_identity::{DiskIdentity, DiskStatus};
use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::wire::handshake::{Handshake, configured_ids};

/// Whether the handshake of a successor, which has not come through a detour, comes from the
/// address of a current member.
///
/// The transport delivers a handshake only if it echoes a challenge that was sent to the peer's
/// address. So that address must not be a hint, which any caller can supply.
pub(super) fn is_at_member_address(cx: &Context, book: &AddressBook, from: NodeId) -> bool {
    let state = cx.state();
    // While an addition is not committed, a handshake from the address of a caller may still be
    // waiting in the inbox.
    let committed = state.members_at(state.commit());
    // A node that is being added is a stranger until it has been admitted. It may still have the
    // directory of a rehearsal.
    let is_admitted = !book
        .incarnation(cx, from)
        .is_some_and(|incarnation| incarnation.is_unassigned());
    let has_address = cx.settings.peers.contains_key(&from) || book.stored(from).is_some();
    has_address
        && is_admitted
        && cx.votes(from).is_some()
        && committed.is_some_and(|membership| membership.slot_of(from).is_some())
}

/// Whether a self-healing node that belongs to no cluster may join that of `theirs`.
///
/// A rehearsal has a vacant place for every other member, and would admit a wiped one sooner than
/// its own cluster does. That node would then stop its former peers from a member's address. So the
/// listed nodes must vouch for a recovered cluster: one of them is in it, or all of them are empty,
/// as for a bootstrap.
pub(super) fn may_join(cx: &Context, own: &DiskIdentity, theirs: &DiskIdentity) -> bool {
    let is_open = own.cluster_id.is_none() && !theirs.former_cluster_ids.is_empty();
    let Some(voters) = configured_ids(&cx.settings).filter(|_| is_open) else {
        return true;
    };
    let is_empty = |id: &NodeId| {
        *id == cx.id
            || recently_heard(cx, *id).is_some_and(|identity| identity.status == DiskStatus::Empty)
    };
    let has_listed_member = listed_members(cx)
        .any(|(_, handshake)| handshake.disk_identity.cluster_id == theirs.cluster_id);
    rival(cx, theirs).is_none() && (has_listed_member || voters.iter().all(is_empty))
}

/// A listed node that still runs a cluster from which that of `theirs` was recovered. A node that
/// has yet to receive the state does not count: it knows no members, so the survivor cannot stop
/// it, and it would keep the empty nodes out for ever.
pub(super) fn rival(cx: &Context, theirs: &DiskIdentity) -> Option<NodeId> {
    let is_former = |id| Some(id) != theirs.cluster_id && theirs.former_cluster_ids.contains(&id);
    let is_rival = |handshake: &Handshake| {
        let has_data = handshake
            .history
            .as_ref()
            .is_none_or(|history| history.commit > LogIndex(0));
        has_data && handshake.disk_identity.cluster_id.is_some_and(is_former)
    };
    listed_members(cx).find_map(|(id, handshake)| is_rival(handshake).then_some(id))
}

/// Whether the address that `from` gives for its `leader` replaces the one that this node has from
/// a hint.
///
/// A rehearsal has the node id of a real member. If it calls first, and that member leads, an empty
/// node would never reach its own cluster.
pub(super) fn overrules(cx: &Context, from: NodeId, theirs: &DiskIdentity, leader: NodeId) -> bool {
    let is_listed = |id| cx.settings.peers.contains_key(&id);
    let responds =
        recently_heard(cx, leader).is_some_and(|identity| identity.cluster_id == theirs.cluster_id);
    is_listed(from) && !is_listed(leader) && !responds
}

/// The listed nodes that have recently said that they belong to a cluster.
fn listed_members(cx: &Context) -> impl Iterator<Item = (NodeId, &Handshake)> {
    let listed = cx.settings.peers.keys();
    let heard = listed.filter_map(|id| Some((*id, cx.peer(*id).recent_handshake()?)));
    heard.filter(|(_, handshake)| handshake.disk_identity.is_admitted())
}

fn recently_heard(cx: &Context, id: NodeId) -> Option<&DiskIdentity> {
    Some(&cx.peer(id).recent_handshake()?.disk_identity)
}
