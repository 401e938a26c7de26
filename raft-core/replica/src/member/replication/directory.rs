//! The addresses of the members, and the ids that cannot come back. They follow the log: a cut takes them back, and a snapshot
//! holds those of its position.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use raft_core::{LogIndex, LogPosition, Membership, NodeId, ProposalRefusal};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::frames::Note;
use super::links::Links;
use crate::member::context::Context;
use crate::member::io::{News, Notice, Output};
use crate::member::packet::{LinkOrder, Peer};

/// The first byte of an entry with addresses. Requests are written in `MessagePack`, which never uses this byte.
const ADDRESSES: u8 = 0xc1;
/// How many addresses a member keeps that are not in its log.
const MAX_HINTS: usize = 2 * Membership::MAX_MEMBERS;
/// After this many election timeouts with a leader, the log has all addresses that matter.
const HINT_TICKS: u32 = 20;
/// After this many election timeouts without a leader, a member asks whether the cluster has moved on without it.
const LONELY_TICKS: u32 = 3;

pub(super) type Addresses = BTreeMap<NodeId, String>;

/// The directory as of an entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    founders: Vec<NodeId>,
    addresses: Addresses,
    /// The voters that were to be removed. Those that are no members cannot come back.
    removed: BTreeSet<NodeId>,
}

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
    lonely: u32,
    is_called: bool,
    is_removed: bool,
}

/// Reads a value whose last field older programs did not write. It is then empty.
fn read<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes(&[bytes, &[0]].concat()).ok()
}

/// Whether an entry is for the directory, not for the state machine.
pub(super) fn is_addresses(entry: &[u8]) -> bool {
    entry.first() == Some(&ADDRESSES)
}

fn entry_of(addresses: &Addresses, removed: Option<NodeId>) -> Bytes {
    // Only a sequence without a length cannot be written, and there is none.
    postcard::to_extend(&(addresses, removed), vec![ADDRESSES])
        .unwrap_or_default()
        .into()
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

impl Record {
    /// Whether a former voter is no member any more. `removed` lacks those that a recovery removed.
    fn was_removed(&self, id: NodeId, members: &Membership) -> bool {
        (self.removed.contains(&id) || self.founders.contains(&id)) && members.slot_of(id).is_none()
    }
}

impl Directory {
    /// Begins anew with the record of a snapshot, or with the founders at the start of the log.
    pub(super) fn load(&mut self, stored: &[u8], founders: Option<&Membership>) {
        self.committed = read(stored).unwrap_or_default();
        if self.committed.founders.is_empty() {
            self.committed
                .founders
                .extend(founders.iter().flat_map(|founders| founders.voters()));
        }
        self.pending.clear();
        self.announced = None;
    }

    /// The record for a snapshot of the last committed entry.
    pub(super) fn store(&self) -> Vec<u8> {
        postcard::to_extend(&self.committed, Vec::new()).unwrap_or_default()
    }

    fn latest(&self) -> &Record {
        self.pending
            .back()
            .map_or(&self.committed, |(_, record)| record)
    }

    /// These entries replace all after `after`.
    pub(super) fn write<'a>(
        &mut self,
        after: LogIndex,
        contents: impl IntoIterator<Item = &'a Option<Bytes>>,
    ) {
        while self.pending.back().is_some_and(|(index, _)| *index > after) {
            self.pending.pop_back();
            self.announced = None;
        }
        for (index, content) in (after.0 + 1..).zip(contents) {
            if let Some([ADDRESSES, content @ ..]) = content.as_deref()
                && let Some((addresses, removed)) = read::<(_, Option<NodeId>)>(content)
            {
                let mut record = Record {
                    addresses,
                    ..self.latest().clone()
                };
                record.removed.extend(removed);
                self.pending.push_back((LogIndex(index), record));
                self.hints.clear();
                self.announced = None;
            }
        }
    }

    pub(super) fn is_committed(&self, index: LogIndex) -> bool {
        index <= self.through
    }

    pub(super) fn commit(&mut self, through: LogIndex) {
        self.through = through;
        let count = self.pending.partition_point(|(index, _)| *index <= through);
        if let Some((_, record)) = self.pending.drain(..count).next_back() {
            self.committed = record;
        }
    }

    pub(crate) fn founders(&self) -> &[NodeId] {
        &self.committed.founders
    }

    pub(super) fn was_removed(&self, cx: &Context, id: NodeId) -> bool {
        self.latest().was_removed(id, cx.state().membership())
    }

    /// Whether this node knows that it was removed.
    pub(super) fn is_removed(&self) -> bool {
        self.is_removed
    }

    /// The members, and the former ones. A node that left before it voted is forgotten after a while.
    pub(super) fn known_ids(&self, cx: &Context) -> BTreeSet<NodeId> {
        let Record {
            founders,
            addresses,
            removed,
        } = self.latest();
        let told = founders.iter().chain(addresses.keys()).chain(removed);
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
    pub(super) fn of_peer(&self, id: NodeId) -> Option<&String> {
        self.peers
            .iter()
            .find(|peer| peer.id == id)
            .map(|peer| &peer.address)
    }

    /// The addresses of the members, as this member uses them.
    pub(super) fn addresses(&self, cx: &Context) -> Addresses {
        let address = |id| match id == cx.id {
            true => own_address(cx.settings.address.as_ref(), self.stored(id)),
            false => cx
                .settings
                .peers
                .get(&id)
                .or(self.stored(id))
                .or(self.of_peer(id)),
        };
        cx.state()
            .membership()
            .iter()
            .filter_map(|id| Some((id, address(id)?.clone())))
            .collect()
    }

    pub(super) fn propose(
        cx: &mut Context,
        addresses: &Addresses,
        removed: Option<NodeId>,
    ) -> Result<(), ProposalRefusal> {
        cx.propose(vec![Some(entry_of(addresses, removed))])
    }

    /// A new leader writes to the log where the members are, unless it is there. So a member finds the others without settings.
    pub(super) fn propose_if_changed(&self, cx: &mut Context) {
        let addresses = self.addresses(cx);
        if addresses != self.latest().addresses {
            // The next leader does it otherwise.
            let _ = Directory::propose(cx, &addresses, None);
        }
    }

    pub(super) fn hint(&mut self, addresses: Addresses) {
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
    pub(super) fn called(&mut self, id: NodeId, address: Option<String>) {
        self.is_called = true;
        // It may be a voter that was added meanwhile, and the only one that is up.
        if let Some(address) = address {
            self.hint([(id, address)].into());
        }
    }

    /// Asks the peers for the members, if this member may not know them all.
    pub(super) fn tick(&mut self, cx: &mut Context, links: &mut Links) {
        match cx.known_leader() {
            Some(_) => (self.lonely, self.hint_age) = (0, self.hint_age.saturating_add(1)),
            None => self.lonely = self.lonely.saturating_add(1),
        }
        let members = cx.state().membership();
        if self.hint_age == HINT_TICKS {
            self.hints.retain(|id, _| members.slot_of(*id).is_some());
            self.announced = None;
        }
        let knows_all =
            !cx.is_joining() && members.peers_of(cx.id).all(|id| self.of_peer(id).is_some());
        if (std::mem::take(&mut self.is_called) || !knows_all || self.lonely > LONELY_TICKS)
            && !self.is_removed
        {
            self.peers
                .iter()
                .for_each(|peer| links.send_note(cx, peer.id, Note::FindMembers));
        }
    }

    pub(super) fn tell_if_removed(&self, cx: &mut Context, links: &mut Links, to: NodeId) {
        let committed = cx.state().members_at(self.through);
        if committed.is_some_and(|members| self.committed.was_removed(to, members)) {
            links.send_note(cx, to, Note::Removed);
        }
    }

    /// Answers [`Note::FindMembers`].
    pub(super) fn tell_members(&self, cx: &mut Context, links: &mut Links, to: NodeId) {
        self.tell_if_removed(cx, links, to);
        let addresses = self.addresses(cx);
        links.send_note(cx, to, Note::MembersAre(addresses));
    }

    /// A change of members counts as soon as it is in the log.
    pub(super) fn follow_members(&mut self, cx: &mut Context) {
        if self.announced != Some(cx.state().membership().entry()) {
            self.announce(cx);
        }
    }

    /// Tells the transport the peers. Former members stay until the next change of addresses, to learn that they were removed.
    pub(super) fn announce(&mut self, cx: &mut Context) {
        self.announced = Some(cx.state().membership().entry());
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
            is_former: self.was_removed(cx, id),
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

    pub(super) fn removed(&mut self, cx: &mut Context) {
        if !std::mem::replace(&mut self.is_removed, true) {
            let remedy = "this node was removed from the cluster: stop it";
            warn!(event = "removed", node = cx.id.0, remedy);
            cx.notify(Notice::Caller(News::Removed));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(address: &str) -> Addresses {
        [(NodeId(1), address.to_owned())].into()
    }

    /// These bytes are released.
    #[test]
    fn golden_bytes() {
        assert_eq!(
            *entry_of(&at("a:1"), Some(NodeId(2))),
            *b"\xc1\x01\x01\x03a:1\x01\x02"
        );
        let mut directory = Directory::default();
        // Older programs wrote no removed ids.
        directory.load(b"\x02\x01\x02\x01\x01\x03a:1", None);
        assert_eq!(directory.founders(), [NodeId(1), NodeId(2)]);
        assert_eq!(directory.latest().addresses, at("a:1"));
        directory.write(
            LogIndex(0),
            &[Some(Bytes::from_static(b"\xc1\x01\x01\x03b:1"))],
        );
        assert_eq!(directory.latest().addresses, at("b:1"));
        directory.write(LogIndex(1), &[Some(entry_of(&at("c:1"), Some(NodeId(2))))]);
        directory.commit(LogIndex(2));
        assert_eq!(directory.store(), b"\x02\x01\x02\x01\x01\x03c:1\x01\x02");
    }

    #[test]
    fn a_cut_takes_addresses_back_and_a_snapshot_has_those_of_its_position() {
        let mut directory = Directory::default();
        let entries = [
            entry_of(&at("old"), None),
            entry_of(&at("new"), Some(NodeId(7))),
        ];
        directory.write(LogIndex(0), &entries.map(Some));
        directory.commit(LogIndex(1));
        assert_eq!(directory.latest().addresses, at("new"));
        let old = Record {
            addresses: at("old"),
            ..Record::default()
        };
        assert_eq!(read(&directory.store()), Some(old.clone()));
        directory.write(LogIndex(1), &[None]);
        assert_eq!(*directory.latest(), old);
    }
}
