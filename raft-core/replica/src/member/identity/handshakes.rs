//! What [`Admission`] makes of the handshakes of its peers.

use raft_core::NodeId;

use super::rules::{self, Decision};
use super::{Admission, NewCore, Pending, Route, local_node, successors};
use crate::collect::map_of;
use crate::files::StoreError;
use crate::files::disk_identity::DiskStatus;
use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::membership::healer::{RejoinRequest, RejoinRequests};
use crate::member::membership::scaling;
use crate::member::state_writer::StateWriter;
use crate::member::wire::handshake::Handshake;
use crate::member::wire::packet::Packet;

impl Admission {
    /// Handles a handshake.
    pub(crate) fn receive(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        book: &mut AddressBook,
        (from, route): (NodeId, Route),
        bytes: &[u8],
    ) -> Option<NewCore> {
        let Some(handshake) = Handshake::decode(bytes).filter(|_| from != cx.id) else {
            cx.warn_of_drop("malformed", Some(from));
            return None;
        };
        self.outdated.greeted(cx, from, handshake.is_outdated());
        if handshake.is_outdated() || matches!(self.pending, Pending::Reset(_) | Pending::Stop(_)) {
            return None;
        }
        if route == Route::Detour || !self.is_routine(cx, book, from, &handshake) {
            self.wake();
        }
        if route == Route::Detour && !self.moves.admit(cx, book, from, &handshake) {
            return None;
        }
        let theirs = &handshake.disk_identity;
        let decision = self
            .compare_histories(cx, from, &handshake)
            .or_else(|| local_node(cx, &self.disk_identity).on_handshake(from, &handshake))
            .and_then(|decision| self.weigh(cx, book, (from, route), theirs, decision));
        if self.disk_identity.status == DiskStatus::Empty {
            self.survivors.received(from, &handshake);
        }
        let is_foreign = decision == Some(Decision::ForeignPeer);
        self.warnings.peer_checked(cx, from, is_foreign);
        if theirs.is_admitted() {
            cx.gate.set_foreign(from, is_foreign);
        }
        if let Some((leader, Some(address))) = &handshake.leader
            && cx.is_joining()
            && (book.of_peer(*leader).is_none() || successors::overrules(cx, from, theirs, *leader))
        {
            book.hint(map_of([(*leader, address.clone())]));
        }
        // A node that has to wait stays a peer, so that it keeps learning why.
        if let Some(address) = scaling::requested_address(cx, &handshake)
            && self.disk_identity.is_admitted()
            && cx.votes(from).is_none()
        {
            book.hint(map_of([(from, address.clone())]));
        }
        if theirs.cluster_id.is_some() && theirs.cluster_id == self.disk_identity.cluster_id {
            cx.gate.expect(from, theirs.incarnation);
        }
        self.origin.on_handshake(cx.id, &handshake);
        let must_stop = !is_foreign
            && self.would_be_overwritten(cx, from, &handshake)
            && self.trusts(cx, book, from, theirs);
        let unix_millis = handshake
            .process
            .as_ref()
            .and_then(|process| process.unix_millis);
        self.announcer.received(cx, from, handshake);
        self.listen_for_clusters(cx);
        self.clocks.compare(cx, from, unix_millis);
        if must_stop {
            let error = StoreError::ForeignState(self.path.clone(), self.origin.refusal());
            self.pending = Pending::Stop(error);
            return None;
        }
        let decision =
            decision.filter(|decision| !decision.joins(cx.id) || self.may_join(cx, from))?;
        self.wake();
        self.carry_out(cx, state_writer, book, decision)
    }

    /// Returns any other packet without its header, or the reason under which its drop is counted.
    pub(crate) fn admit(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        packet: Packet,
    ) -> Result<Packet, &'static str> {
        match self.outdated.refuses(cx, from, &packet) {
            Some(reason) => Err(reason),
            None => cx.gate.admit(from, packet),
        }
    }

    /// Whether a handshake to or from a read replica only shows that its sender still runs, so that
    /// the next step can wait for the next election timeout. A step looks at all members, so taking
    /// one for each handshake would cost the square of their number.
    fn is_routine(&self, cx: &Context, book: &AddressBook, from: NodeId, new: &Handshake) -> bool {
        let is_repeated = |old: &Handshake| {
            old.process_id() == new.process_id() && old.disk_identity == new.disk_identity
        };
        let has_news = new.wants_response
            || new.asks_to_join
            || new
                .process
                .as_ref()
                .is_none_or(|process| process.is_stopping || !process.successors.is_empty());
        [from, cx.id].iter().any(|id| book.is_read_replica(cx, *id))
            && !has_news
            && !cx.is_joining()
            && cx.peer(from).recent_handshake().is_some_and(is_repeated)
    }

    /// Whether this node may join the cluster of a peer, judging by its latest handshake.
    pub(super) fn may_join(&self, cx: &Context, peer: NodeId) -> bool {
        cx.handshakes.get(&peer).is_some_and(|(handshake, _)| {
            let theirs = &handshake.disk_identity;
            self.origin.allows(cx.id, theirs)
                && successors::may_join(cx, &self.disk_identity, theirs)
        })
    }

    /// Whether a listed peer's cluster is running without this node, and must not overwrite its
    /// state. A stranger stops no node.
    fn would_be_overwritten(&self, cx: &Context, from: NodeId, handshake: &Handshake) -> bool {
        let theirs = &handshake.disk_identity;
        let is_initial_member = self.disk_identity.status == DiskStatus::Empty
            && theirs.bootstrap.disk(cx.id) == Some(self.disk_identity.disk_id());
        cx.is_joining()
            && cx.settings.peers.contains_key(&from)
            && theirs.is_admitted()
            && handshake.leader.is_some()
            && !is_initial_member
            && !self.origin.allows(cx.id, theirs)
            && successors::rival(cx, theirs).is_none()
    }

    /// The disks that have recently asked to join this cluster, and that respond at the address of
    /// their node id.
    pub(crate) fn rejoin_requests(&self, cx: &Context) -> RejoinRequests {
        let is_valid = |handshake: &Handshake, at| {
            handshake.asks_to_join
                && handshake.echo == self.disk_identity.disk_id()
                && cx.since(at) <= cx.election_timeout()
                && rules::may_belong_to(&handshake.disk_identity, &self.disk_identity)
        };
        let request = |handshake: &Handshake| RejoinRequest {
            disk: handshake.disk_identity.disk_id(),
            heals: handshake.configured_ids.is_some() && !handshake.disk_identity.is_admitted(),
            capacity: handshake
                .history
                .as_ref()
                .map_or(0, |history| history.capacity),
        };
        cx.handshakes
            .iter()
            .filter(|(_, (handshake, at))| is_valid(handshake, *at))
            .map(|(id, (handshake, _))| (*id, request(handshake)))
            .collect()
    }
}
