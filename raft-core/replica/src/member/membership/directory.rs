//! The addresses of the members, and their seats. They follow the log: a cut takes them back, and a snapshot
//! holds those of its position.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use raft_core::{LogIndex, LogPosition, Membership, NodeId, ProposalRefusal};

use tracing::warn;

use super::incarnations::{Incarnation, Incarnations, Leaving};
use super::record::{Addresses, Record, Update, read};
use crate::member::context::Context;
use crate::member::invariants::{Violation, ensure};
use crate::member::io::{News, Notice, Output};
use crate::member::packet::{LinkOrder, Peer};
use crate::member::replication::frames::Note;
use crate::member::replication::links::Links;

/// How many addresses a member keeps that are not in its log.
const MAX_HINTS: usize = 2 * Membership::MAX_MEMBERS;
/// After this many election timeouts with a leader, the log has all addresses that matter.
const HINT_TICKS: u32 = 20;
/// After this many election timeouts without a leader, a member asks whether the cluster has moved on without it.
const LEADERLESS_TICKS: u32 = 3;

#[derive(Default)]
pub(crate) struct Directory {
    committed: Record,
    /// The last committed entry. The core's own index is no proof: it counts a leader's entries before they are synced.
    through: LogIndex,
    /// The records as of later entries.
    pending: VecDeque<(LogIndex, Record)>,
    /// Addresses that other members have told. They count last.
    hints: Addresses,
    /// The peers that the transport was told, and the members at that time. `None` if an address may have changed.
    peers: Vec<Peer>,
    announced: Option<LogPosition>,
    /// The election timeouts with a leader since the latest hint, and without a leader in a row.
    hint_age: u32,
    leaderless_ticks: u32,
    /// Whether this leader has proposed seats that the core has not let it write yet.
    awaits_incarnations: bool,
    is_called: bool,
    is_removed: bool,
}

/// A name stays a name: the IP on which a member listens today may be another one after its next start.
fn own_address<'a>(set: Option<&'a String>, stored: Option<&'a String>) -> Option<&'a String> {
    let is_name = |address: &&String| address.parse::<core::net::SocketAddr>().is_err();
    set.into_iter()
        .chain(stored)
        .find(is_name)
        .or(set)
        .or(stored)
}

impl Directory {
    /// Begins anew with the record of a snapshot, or with the founders at the start of the log.
    pub(crate) fn load(&mut self, stored: &[u8], initial_members: Option<&Membership>) {
        self.committed = read(stored).unwrap_or_default();
        if self.committed.initial_members.is_empty() {
            self.committed.initial_members.extend(
                initial_members
                    .iter()
                    .flat_map(|initial_members| initial_members.voters()),
            );
        }
        self.pending.clear();
        self.announced = None;
    }

    /// The record for a snapshot of the last committed entry.
    pub(crate) fn store(&self) -> Vec<u8> {
        postcard::to_extend(&self.committed, Vec::new()).unwrap_or_default()
    }

    /// The last committed entry, and the record as of it.
    pub(crate) fn committed_record(&self) -> (LogIndex, Vec<u8>) {
        (self.through, self.store())
    }

    fn latest(&self) -> &Record {
        self.pending
            .back()
            .map_or(&self.committed, |(_, record)| record)
    }

    /// These entries replace all after `after`.
    pub(crate) fn write<'a>(
        &mut self,
        after: LogIndex,
        contents: impl IntoIterator<Item = &'a Option<Bytes>>,
    ) {
        while self.pending.back().is_some_and(|(index, _)| *index > after) {
            self.pending.pop_back();
            self.announced = None;
        }
        for (index, content) in (after.0 + 1..).zip(contents) {
            if let Some(update) = content.as_deref().and_then(Update::decode) {
                self.awaits_incarnations &= update.incarnations.is_none();
                let record = self.latest().after(update);
                self.pending.push_back((LogIndex(index), record));
                self.hints.clear();
                self.announced = None;
            }
        }
    }

    pub(crate) fn check(&self, last: LogIndex) -> Result<(), Violation> {
        let pending = self.pending.iter().map(|(index, _)| *index);
        let is_ordered = [self.through]
            .into_iter()
            .chain(pending)
            .is_sorted_by(|a, b| a < b);
        let is_in_log = self.pending.back().is_none_or(|(index, _)| *index <= last);
        ensure(
            is_ordered && is_in_log,
            "uncommitted addresses and incarnations belong to uncommitted entries of the log",
        )
    }

    pub(crate) fn is_committed(&self, index: LogIndex) -> bool {
        index <= self.through
    }

    pub(crate) fn commit(&mut self, through: LogIndex) {
        self.through = through;
        let count = self.pending.partition_point(|(index, _)| *index <= through);
        if let Some((_, record)) = self.pending.drain(..count).next_back() {
            self.committed = record;
        }
    }

    pub(crate) fn initial_members(&self) -> &[NodeId] {
        &self.committed.initial_members
    }

    pub(crate) fn was_removed(&self, cx: &Context, id: NodeId) -> bool {
        self.latest().was_removed(id, cx.state().membership())
    }

    /// Whether this node knows that it was removed.
    pub(crate) fn is_removed(&self) -> bool {
        self.is_removed
    }

    /// The members, and the former ones. A node that left before it voted is forgotten after a while.
    pub(crate) fn known_ids(&self, cx: &Context) -> BTreeSet<NodeId> {
        let Record {
            initial_members,
            addresses,
            removed,
            incarnations,
        } = self.latest();
        let told = initial_members
            .iter()
            .chain(addresses.keys())
            .chain(removed)
            .chain(
                incarnations
                    .iter()
                    .flat_map(|incarnations| incarnations.all.keys()),
            );
        cx.state()
            .membership()
            .iter()
            .chain(told.copied())
            .collect()
    }

    /// The address of a node in the log.
    pub(crate) fn stored(&self, id: NodeId) -> Option<&String> {
        self.latest().addresses.get(&id)
    }

    /// The address to which the transport sends.
    pub(crate) fn of_peer(&self, id: NodeId) -> Option<&String> {
        self.peers
            .iter()
            .find(|peer| peer.id == id)
            .map(|peer| &peer.address)
    }

    /// The addresses of the members, as this member uses them.
    pub(crate) fn addresses(&self, cx: &Context) -> Addresses {
        let address = |id| match id == cx.id {
            true => own_address(cx.settings.address.as_ref(), self.stored(id)),
            false => cx
                .settings
                .peers
                .get(&id)
                .or(self.stored(id))
                .or(self.of_peer(id)),
        };
        self.node_ids(cx)
            .into_iter()
            .filter_map(|id| Some((id, address(id)?.clone())))
            .collect()
    }

    pub(crate) fn latest_incarnations(&self) -> Option<&Incarnations> {
        self.latest().incarnations.as_ref()
    }

    pub(crate) fn committed_incarnations(&self) -> Option<&Incarnations> {
        self.committed.incarnations.as_ref()
    }

    /// The latest seats, unless they are from before a recovery.
    pub(crate) fn incarnations(&self, cx: &Context) -> Option<&Incarnations> {
        self.latest_incarnations().filter(|incarnations| {
            cx.gate
                .cluster_id()
                .is_none_or(|own| own == incarnations.cluster_id)
        })
    }

    pub(crate) fn incarnation(&self, cx: &Context, id: NodeId) -> Option<Incarnation> {
        self.latest().incarnation(id, cx.state().membership())
    }

    pub(crate) fn committed_incarnation(&self, cx: &Context, id: NodeId) -> Option<Incarnation> {
        self.committed_incarnations()
            .filter(|incarnations| Some(incarnations.cluster_id) == cx.gate.cluster_id())?;
        self.committed
            .incarnation(id, cx.state().members_at(self.through)?)
    }

    fn is_vacant(&self, cx: &Context, id: NodeId) -> bool {
        self.incarnation(cx, id)
            .is_some_and(|incarnation| incarnation.leaving == Some(Leaving::Vacated))
    }

    /// The members, and the seats that wait for a disk.
    pub(crate) fn node_ids(&self, cx: &Context) -> BTreeSet<NodeId> {
        let incarnations = self
            .latest_incarnations()
            .into_iter()
            .flat_map(|incarnations| incarnations.all.keys().copied());
        incarnations
            .filter(|id| !self.was_removed(cx, *id))
            .chain(cx.state().membership().iter())
            .collect()
    }

    /// Whether this node is a voter for good.
    pub(crate) fn is_promoted(&self, cx: &Context) -> bool {
        cx.state()
            .members_at(self.through)
            .is_some_and(|members| members.voters().any(|id| id == cx.id))
    }

    /// Whether all changes of members and seats are committed. Only then may the next one begin.
    pub(crate) fn is_settled(&self, cx: &Context) -> bool {
        !self.awaits_incarnations
            && self.latest_incarnations() == self.committed_incarnations()
            && self.is_committed(cx.state().membership().since())
    }

    pub(crate) fn leadership_ended(&mut self) {
        self.awaits_incarnations = false;
    }

    pub(crate) fn propose(
        &mut self,
        cx: &mut Context,
        update: &Update,
    ) -> Result<(), ProposalRefusal> {
        cx.propose(vec![Some(update.encode())])?;
        self.awaits_incarnations |= update.incarnations.is_some();
        Ok(())
    }

    pub(crate) fn propose_bootstrap_record(
        &mut self,
        cx: &mut Context,
        incarnations: Incarnations,
    ) {
        // The seats that a recovery has emptied keep their addresses.
        let mut addresses = self.latest().addresses.clone();
        addresses.extend(self.addresses(cx));
        // After a refusal the leader tries again.
        let _ = self.propose(
            cx,
            &Update {
                addresses,
                removed: None,
                incarnations: Some(incarnations),
            },
        );
    }

    /// Writes a seat and its address to the log, unless they are there.
    pub(crate) fn propose_incarnation(
        &mut self,
        cx: &mut Context,
        id: NodeId,
        incarnation: Option<Incarnation>,
        address: Option<&String>,
    ) -> Result<(), ProposalRefusal> {
        let (before, mut addresses) = (self.incarnation(cx, id), self.addresses(cx));
        let mut incarnation = incarnation.filter(|incarnation| Some(*incarnation) != before);
        if incarnation.is_none() && address.is_none_or(|address| self.stored(id) == Some(address)) {
            return Ok(());
        }
        if let Some(incarnation) = incarnation
            .as_mut()
            .filter(|incarnation| before.is_some_and(|before| before.number < incarnation.number))
        {
            incarnation.since = LogPosition {
                term: cx.state().current_term(),
                index: LogIndex(cx.state().last_log().index.0 + 1),
            };
            // At once: a late answer of the former disk must not count as one of the learner.
            cx.gate.expect(id, incarnation.number);
        }
        // An operator who repeats an unfinished change must find the address of its request.
        addresses.extend(
            address
                .or(self.stored(id))
                .map(|address| (id, address.clone())),
        );
        let incarnations = self
            .incarnations(cx)
            .zip(incarnation)
            .map(|(incarnations, incarnation)| incarnations.with(id, incarnation));
        self.propose(
            cx,
            &Update {
                addresses,
                removed: None,
                incarnations,
            },
        )
    }

    pub(crate) fn peers(&self) -> &[Peer] {
        &self.peers
    }

    /// A new leader writes to the log where the members are, unless it is there. So a member finds the others without settings.
    pub(crate) fn propose_if_changed(&mut self, cx: &mut Context) {
        let addresses = self.addresses(cx);
        if addresses != self.latest().addresses && !self.awaits_incarnations {
            // The next leader does it otherwise.
            let _ = self.propose(
                cx,
                &Update {
                    addresses,
                    ..Update::default()
                },
            );
        }
    }

    pub(crate) fn hint(&mut self, addresses: Addresses) {
        for (id, address) in addresses {
            if self.hints.len() == MAX_HINTS {
                self.hints.pop_first();
            }
            self.hints.insert(id, address);
        }
        self.hint_age = 0;
        self.announced = None;
    }

    /// A node has called that is none of the peers. This member may have been away for long.
    pub(crate) fn called(&mut self, id: NodeId, address: Option<String>) {
        self.is_called = true;
        // It may be a voter that was added meanwhile, and the only one that is up.
        if let Some(address) = address {
            self.hint([(id, address)].into());
        }
    }

    /// Asks the peers for the members, if this member may not know them all.
    pub(crate) fn tick(&mut self, cx: &mut Context, links: &mut Links) {
        match cx.known_leader() {
            Some(_) => {
                (self.leaderless_ticks, self.hint_age) = (0, self.hint_age.saturating_add(1))
            }
            None => self.leaderless_ticks = self.leaderless_ticks.saturating_add(1),
        }
        let members = cx.state().membership();
        if self.hint_age == HINT_TICKS {
            self.hints.retain(|id, _| members.slot_of(*id).is_some());
            self.announced = None;
        }
        let knows_all =
            !cx.is_joining() && members.peers_of(cx.id).all(|id| self.of_peer(id).is_some());
        if (std::mem::take(&mut self.is_called)
            || !knows_all
            || self.leaderless_ticks > LEADERLESS_TICKS)
            && !self.is_removed
        {
            self.peers
                .iter()
                .for_each(|peer| links.send_note(cx, peer.id, Note::FindMembers));
        }
    }

    pub(crate) fn notify_if_removed(&self, cx: &mut Context, links: &mut Links, to: NodeId) {
        let committed = cx.state().members_at(self.through);
        if committed.is_some_and(|members| self.committed.was_removed(to, members))
            && cx.gate.is_current(to)
            && !self.node_ids(cx).contains(&to)
        {
            links.send_note(cx, to, Note::Removed);
        }
    }

    /// Answers [`Note::FindMembers`].
    pub(crate) fn send_members(&self, cx: &mut Context, links: &mut Links, to: NodeId) {
        self.notify_if_removed(cx, links, to);
        let addresses = self.addresses(cx);
        links.send_note(cx, to, Note::MembersAre(addresses));
    }

    /// A change of members counts as soon as it is in the log.
    pub(crate) fn follow_members(&mut self, cx: &mut Context) {
        if self.announced != Some(cx.state().membership().entry()) {
            self.announce(cx);
        }
    }

    /// Tells the transport the peers. Former members stay until the next change of addresses, to learn that they were removed.
    pub(crate) fn announce(&mut self, cx: &mut Context) {
        self.announced = Some(cx.state().membership().entry());
        cx.gate.follow_log(self.latest_incarnations());
        // The leader stays in any case: a new member reads from it addresses that are older than this leader.
        let leader = cx
            .state()
            .leader()
            .and_then(|id| Some((id, self.of_peer(id)?.clone())));
        let mut addresses: Addresses = leader.into_iter().collect();
        for better in [&self.hints, &self.latest().addresses, &cx.settings.peers] {
            addresses.extend(better.clone());
        }
        addresses.remove(&cx.id);
        let peer = |(id, address)| Peer {
            id,
            address,
            is_former: self.was_removed(cx, id) || self.is_vacant(cx, id),
        };
        let peers: Vec<Peer> = addresses.into_iter().map(peer).collect();
        if peers != self.peers {
            self.peers.clone_from(&peers);
            cx.outputs.push_back(Output::Link(LinkOrder::Peers(peers)));
            for id in cx
                .state()
                .membership()
                .peers_of(cx.id)
                .filter(|id| self.of_peer(*id).is_none())
            {
                let remedy = "name the address of this member with --peer";
                warn!(event = "no_address", node = cx.id.0, peer = id.0, remedy);
            }
        }
        // Only a committed removal reaches the member that it removes.
        if self.was_removed(cx, cx.id) {
            self.removed(cx);
        }
    }

    pub(crate) fn removed(&mut self, cx: &mut Context) {
        if !std::mem::replace(&mut self.is_removed, true) {
            let remedy = "this node was removed from the cluster: stop it";
            warn!(event = "removed", node = cx.id.0, remedy);
            cx.notify(Notice::Caller(News::Removed));
        }
    }
}

#[cfg(test)]
mod tests;
