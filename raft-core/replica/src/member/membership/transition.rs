//! The one way in which a leader changes the membership, whether an operator, healing or scaling
//! asks for it.

use raft_core::NodeId;
use raft_core::log::Change;
use raft_core::report::ChangeRefusal;

use super::majorities::{self, Role};
use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::markers::Marker;
use crate::member::peers::Peer;
use crate::member::space::Space;
use crate::member::wire::handshake::JoinRejected;
use crate::member::wire::incarnations::{Incarnation, Leaving, Purpose};
use crate::member::wire::record::Update;

/// What to write to the log about a node id, and the change of membership that follows it. `None`
/// leaves a part as it is.
pub(crate) struct Transition {
    pub(super) id: NodeId,
    pub(super) incarnation: Option<Incarnation>,
    pub(super) address: Option<String>,
    pub(super) purpose: Purpose,
    pub(crate) change: Option<Change>,
}

/// Why a transition is not possible now.
pub(super) enum ChangeBlocked {
    /// It would [allow a second cluster](majorities).
    Majority(JoinRejected),
    /// The other voters would have no majority with free space.
    Space,
    /// The majority would depend on this voter, which the leader reports as impaired.
    Impaired(NodeId),
    Core(ChangeRefusal),
}

impl Transition {
    /// One that only changes the membership.
    pub(super) fn of(
        cx: &Context,
        book: &AddressBook,
        id: NodeId,
        change: Option<Change>,
    ) -> Transition {
        let purpose = book.purpose(cx, id);
        Transition {
            id,
            incarnation: None,
            address: None,
            purpose,
            change,
        }
    }

    /// Whether the node id leaves for good, and does not wait for a replacement disk.
    fn is_final(&self) -> bool {
        match self.incarnation {
            Some(incarnation) => incarnation.leaving == Some(Leaving::Removed),
            None => matches!(self.change, Some(Change::Remove(_))),
        }
    }

    pub(super) fn check(
        &self,
        cx: &Context,
        book: &AddressBook,
        space: &Space,
    ) -> Result<(), ChangeBlocked> {
        let id = self.id;
        let is_voter = cx.votes(self.id) == Some(true);
        let role = match self.change {
            Some(Change::Promote(_)) => Role::Voter,
            _ if self.is_final() || self.purpose == Purpose::ReadReplica => Role::NoPlace,
            None if is_voter => Role::Voter,
            _ => Role::Waiting,
        };
        majorities::check(cx, book, id, role, self.purpose == Purpose::Extra)
            .map_err(ChangeBlocked::Majority)?;
        // A full member may be unable to store the entries that it is missing, and no deletion
        // could then be committed.
        if self.is_final() && self.would_need(cx, |peer| peer.is_full()).is_some() {
            return Err(ChangeBlocked::Space);
        }
        let Some(change) = self.change else {
            return Ok(());
        };
        cx.node
            .raft()
            .check_change(change, None)
            .map_err(ChangeBlocked::Core)?;
        // If a voter that lags is full, the removal is never committed, and the removed one cannot
        // help even if it returns.
        if is_voter
            && change == Change::Remove(id)
            && !space.announcements.is_stored_without(cx, id)
        {
            cx.mark(Marker::RemovalWaitsForFollowers);
            return Err(ChangeBlocked::Core(ChangeRefusal::NoMajority));
        }
        // A broken path between two voters does not count, because removing either of them repairs
        // it.
        let needed = self.would_need(cx, |peer| peer.impairment().is_some());
        needed.map_or(Ok(()), |id| Err(ChangeBlocked::Impaired(id)))
    }

    /// An impaired voter, if those that are not impaired would lose their majority. So a cluster
    /// that has no such majority can still be repaired, and an impaired voter can always be
    /// removed.
    fn would_need(&self, cx: &Context, is_impaired: fn(&Peer<'_>) -> bool) -> Option<NodeId> {
        let needed = |voters: &[Peer<'_>]| {
            let impaired = Vec::from_iter(voters.iter().copied().filter(is_impaired));
            (2 * impaired.len() >= voters.len()).then_some(impaired.last()?.id)
        };
        let mut voters = Vec::from_iter(cx.voters());
        match self.change? {
            _ if needed(&voters).is_some() => return None,
            Change::Promote(id) => voters.push(cx.peer(id)),
            // A silent disk makes way for a better one, so its removal must not wait for the
            // others.
            Change::Remove(id) if self.is_final() => voters.retain(|peer| peer.id != id),
            Change::Remove(_) | Change::AddLearner(_) | Change::Demote(_) => {}
        }
        needed(&voters)
    }

    /// The entry that precedes the change, if it needs one. Call this only after a successful
    /// [`check`](Self::check).
    pub(crate) fn update(&self, cx: &mut Context, book: &AddressBook) -> Option<Update> {
        cx.require(
            book.is_settled(cx),
            "a change of membership begins only when the previous one is committed",
        );
        cx.require(
            self.would_need(cx, |peer| peer.impairment().is_some())
                .is_none(),
            "no change of membership makes a healthy majority depend on an impaired voter",
        );
        let number = |incarnation: Option<Incarnation>| {
            incarnation.map_or(0, |incarnation| incarnation.number)
        };
        let rises = number(self.incarnation) > number(book.incarnation(cx, self.id));
        cx.require(
            !rises || cx.votes(self.id).is_none(),
            "an incarnation rises only while its node id is not a member",
        );
        if self.incarnation.is_none() && self.is_final() && cx.votes(self.id) == Some(true) {
            // Without incarnations, only this entry keeps the id from being used again.
            let addresses = book.addresses(cx);
            let removed = Some(self.id);
            return Some(Update {
                addresses,
                removed,
                incarnations: None,
            });
        }
        book.node_update(
            cx,
            self.id,
            self.incarnation,
            self.address.as_ref(),
            self.purpose,
        )
    }
}
