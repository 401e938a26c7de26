//! Decides which peers this member trusts enough to stop, or to give up its disk.
//!
//! A peer can claim that the cluster was recovered, that it has lost writes, or that this disk is
//! old, replaced or removed. But any data directory that has ever existed makes such claims if an
//! operator attaches it to a host: an old copy has a history of its own, and the members of a
//! rehearsal know that they were recovered. So one rule covers them all:
//!
//! **A claim counts only from the disk that this member's cluster records for the sender, and not
//! if that disk is known to be an old copy.**
//!
//! A recovered cluster is judged by the disk that its survivor had at the recovery, so it speaks
//! only under the survivor's node id. Nothing on that disk tells a real recovery from a rehearsal,
//! so the operator declares a rehearsal, which then makes no claim at all.
//!
//! If an untrusted peer has committed different entries, the member drops its packets, and reports
//! a second cluster.

use raft_core::NodeId;

use super::rules::{Decision, Unfit};
use super::{Admission, Pending, Route, successors};
use crate::files::StoreError;
use crate::files::disk_identity::{DiskId, DiskIdentity};
use crate::invariants::{Violation, ensure};
use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::markers::Marker;
use crate::member::wire::incarnations::{Incarnation, Origin};

impl Admission {
    /// What remains of a decision that follows from the handshake of the disk `theirs`.
    pub(super) fn weigh(
        &self,
        cx: &mut Context,
        book: &AddressBook,
        (from, route): (NodeId, Route),
        theirs: &DiskIdentity,
        decision: Decision,
    ) -> Option<Decision> {
        let is_trusted = self.trusts(cx, book, from, theirs);
        match decision {
            Decision::Retired => {
                let has_ended = is_trusted
                    && route == Route::Configured
                    && successors::is_at_member_address(cx, book, from);
                Some(if has_ended {
                    Decision::Retired
                } else {
                    Decision::ForeignPeer
                })
            }
            // Only a node without entries is outranked or found to be wiped. It has no record of a
            // cluster, and nothing to lose.
            Decision::Save(_)
            | Decision::CreateLog(_)
            | Decision::ForeignPeer
            | Decision::Outranked { .. }
            | Decision::GiveUpDisk(Unfit::Wiped) => Some(decision),
            _ if is_trusted => Some(decision),
            Decision::Diverged => {
                cx.mark(Marker::OtherHistoryIgnored);
                // The sender may lead, and its snapshot must not replace what this member has
                // committed.
                cx.gate.set_suspected(from, Some(theirs.incarnation));
                Some(Decision::ForeignPeer)
            }
            Decision::GiveUpDisk(_) | Decision::Removed => None,
        }
    }

    /// Whether the claims of the disk `theirs` count. Call it after its handshake has been checked
    /// for an old copy.
    pub(super) fn trusts(
        &self,
        cx: &Context,
        book: &AddressBook,
        from: NodeId,
        theirs: &DiskIdentity,
    ) -> bool {
        let own = &self.disk_identity;
        let mut disk = theirs.disk_id();
        let mut incarnation = Some(theirs.incarnation);
        if theirs.cluster_id != own.cluster_id && !theirs.former_cluster_ids.is_empty() {
            if theirs.is_rehearsal() {
                return false;
            }
            // The survivor may be an old copy, because a real disaster can leave nothing else.
            // Incarnations that have begun since the recovery mean nothing here.
            let survivor = theirs
                .bootstrap
                .disk(from)
                .filter(|disk| *disk != DiskId::NONE);
            incarnation = incarnation.filter(|_| survivor == Some(disk));
            disk = survivor.unwrap_or(disk);
        } else if cx.gate.is_fenced(from) {
            return false;
        }
        let initial = own.bootstrap.disk(from).filter(|_| own.is_admitted());
        let initial = initial.map(|disk| Incarnation::new(0, disk, Origin::Bootstrap));
        let recorded = book.incarnation(cx, from).or(initial);
        // This member may lag, and know nothing yet of the sender or of its incarnation.
        let is_recorded = recorded.is_none_or(|recorded| {
            recorded.disk == disk && recorded.leaving.is_none()
                || incarnation > Some(recorded.number)
                || incarnation == Some(recorded.number) && recorded.is_unassigned()
        });
        is_recorded && cx.gate.is_newest(from, theirs.incarnation)
    }

    /// The same for a claim in a packet that has passed the gate. A frame may arrive before its
    /// sender's handshake.
    pub(crate) fn trusts_sender(&self, cx: &Context, book: &AddressBook, from: NodeId) -> bool {
        let handshake = cx.handshakes.get(&from);
        handshake.is_none_or(|(handshake, _)| self.trusts(cx, book, from, &handshake.disk_identity))
    }

    pub(super) fn check_trust(&self, cx: &Context) -> Result<(), Violation> {
        let is_successor = |identity: &DiskIdentity| {
            identity.cluster_id != self.disk_identity.cluster_id
                && !identity.former_cluster_ids.is_empty()
                && !identity.is_rehearsal()
        };
        let mut peers = cx.handshakes.values();
        ensure(
            !matches!(self.pending, Pending::Stop(StoreError::Retired(_)))
                || peers.any(|(handshake, _)| is_successor(&handshake.disk_identity)),
            "a member stops for a recovered cluster, but not for a rehearsal",
        )
    }
}
