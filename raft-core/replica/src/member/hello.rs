//! The only packet that passes between disks without a common identity.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use super::seats::Seat;
use super::settings::{Settings, Start};
use crate::files::standing::{DiskId, Standing};

/// All of it is durable at the sender. Later releases may append fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hello {
    pub(super) standing: Standing,
    /// The seats in the sender's settings, if it heals.
    pub(super) listed: Option<BTreeSet<NodeId>>,
    /// Whether the sender wants its seat.
    pub(super) claims: bool,
    pub(super) wants_answer: bool,
    /// The receiver's disk, as proof that its packets reach the sender.
    pub(super) echo: DiskId,
    /// The leader, with its address for a claimant.
    pub(super) leader: Option<(NodeId, Option<String>)>,
    /// The receiver's seat, as the sender's log has committed it.
    pub(super) seat: Option<Seat>,
    /// The generation of the receiver's seat that has lost entries.
    pub(super) shunned: Option<u32>,
}

/// The latest hello of each peer, and when it came.
pub(super) type Hellos = BTreeMap<NodeId, (Hello, Duration)>;

impl Hello {
    pub(super) fn encode(&self) -> Bytes {
        // Only a sequence without a length cannot be written, and there is none.
        postcard::to_extend(self, Vec::new())
            .unwrap_or_default()
            .into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Hello> {
        postcard::from_bytes(bytes)
            .ok()
            .filter(|hello: &Hello| hello.standing.bid.disk != DiskId::NONE)
    }
}

/// The seats with which a member would found a cluster if it were blank. `None` unless it heals.
pub(super) fn listed(settings: &Settings) -> Option<BTreeSet<NodeId>> {
    (settings.start == Start::Auto).then(|| {
        settings
            .peers
            .keys()
            .copied()
            .chain([settings.config.id()])
            .collect()
    })
}

/// With a shorter list, a wiped minority could found a second cluster.
pub(super) fn names_majority(listed: &BTreeSet<NodeId>, seats: &BTreeSet<NodeId>) -> bool {
    2 * listed.intersection(seats).count() > seats.len()
}
