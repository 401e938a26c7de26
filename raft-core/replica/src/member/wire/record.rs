//! The encoding of the [address book](crate::member::address_book) in entries and snapshots. It is
//! postcard, so the order of the fields is fixed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::{Membership, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::incarnations::{Incarnation, Incarnations, Leaving, Origin};
use crate::files::disk_identity::DiskId;

/// The first byte of an entry with addresses. Requests are written in `MessagePack`, which never
/// uses this byte.
const ADDRESSES: u8 = 0xc1;

pub(crate) type Addresses = BTreeMap<NodeId, String>;

/// The directory as of an entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) initial_members: Vec<NodeId>,
    pub(crate) addresses: Addresses,
    /// The voters whose removal began before the cluster had a cluster id.
    pub(crate) removed: BTreeSet<NodeId>,
    /// `None` until the cluster has a cluster id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) incarnations: Option<Incarnations>,
}

/// An entry for the address book.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Update {
    pub(crate) addresses: Addresses,
    pub(crate) removed: Option<NodeId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) incarnations: Option<Incarnations>,
}

/// Reads a value whose last three fields may be missing, because they are empty or earlier releases
/// did not write them.
pub(crate) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes(&[bytes, &[0, 0, 0]].concat()).ok()
}

/// Whether an entry is for the address book, not for the state machine.
pub(crate) fn is_addresses(entry: &[u8]) -> bool {
    entry.first() == Some(&ADDRESSES)
}

impl Update {
    pub(crate) fn encode(&self) -> Bytes {
        // Only a sequence without a length cannot be written, and there is none.
        postcard::to_vec(&(ADDRESSES, self))
            .unwrap_or_default()
            .into()
    }

    pub(crate) fn decode(entry: &[u8]) -> Option<Update> {
        read(entry.strip_prefix(&[ADDRESSES])?)
    }
}

impl Record {
    pub(crate) fn after(&self, update: Update) -> Record {
        let mut record = self.clone();
        record.addresses = update.addresses;
        record.removed.extend(update.removed);
        record.incarnations = update.incarnations.or(record.incarnations);
        record
    }

    /// Whether a node was removed by an operator, as opposed to waiting for a replacement disk.
    pub(crate) fn was_removed(&self, id: NodeId, members: &Membership) -> bool {
        match self.incarnation(id, members) {
            Some(incarnation) => incarnation.leaving == Some(Leaving::Removed),
            None => self.has_voted(id) && members.slot_of(id).is_none(),
        }
    }

    fn has_voted(&self, id: NodeId) -> bool {
        self.removed.contains(&id) || self.initial_members.contains(&id)
    }

    /// A node that left before the cluster had a cluster id counts as incarnation 0, removed.
    pub(crate) fn incarnation(&self, id: NodeId, members: &Membership) -> Option<Incarnation> {
        let incarnations = self.incarnations.as_ref()?;
        let removed = Incarnation {
            leaving: Some(Leaving::Removed),
            ..Incarnation::new(0, DiskId::NONE, Origin::Bootstrap)
        };
        incarnations.get(id, members).or((self.has_voted(id)
            || incarnations.bootstrap.disk(id).is_some())
        .then_some(removed))
    }
}
