//! The part of the state file that names the disk and its cluster. Hellos carry it too.

use std::collections::BTreeMap;

use raft_core::{LogPosition, Membership, NodeId};
use serde::{Deserialize, Serialize};

/// How many identities from before recoveries a member remembers.
const MAX_FORMER: usize = 16;

/// The random name of a state directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct DiskId(#[serde(with = "postcard::fixint::le")] pub(crate) u64);

impl DiskId {
    /// In a roll: a disk that was not heard yet, or is gone.
    pub(crate) const NONE: DiskId = DiskId(0);
}

/// A disk that wants a seat. Among blank members the highest bid counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Bid {
    pub(crate) attempt: u32,
    pub(crate) disk: DiskId,
}

impl Bid {
    pub(crate) fn new(random: u64) -> Bid {
        Bid {
            attempt: 0,
            disk: DiskId(random.max(1)),
        }
    }
}

/// The first disk of each seat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Roll(pub(crate) BTreeMap<NodeId, Bid>);

impl Roll {
    pub(crate) fn disk(&self, seat: NodeId) -> Option<DiskId> {
        self.0.get(&seat).map(|bid| bid.disk)
    }

    /// Whether no seat has two different disks.
    pub(crate) fn agrees(&self, other: &Roll) -> bool {
        self.0.iter().all(|(seat, bid)| {
            other
                .disk(*seat)
                .is_none_or(|disk| disk == bid.disk || disk == DiskId::NONE)
        })
    }

    /// FNV-1a. The disks are random, so it need not resist anybody.
    pub(crate) fn hash(&self) -> u64 {
        let numbers = self.0.iter().flat_map(|(seat, bid)| [seat.0, bid.disk.0]);
        numbers
            .flat_map(u64::to_le_bytes)
            .fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
                (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
            })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// It has no entries and runs no core. It may found a cluster, or claim its seat.
    Blank,
    Running,
    /// Its files must not be used again. It may claim its seat, but never founds.
    Lost,
    /// Its cluster was recovered without it.
    Retired,
    /// Its cluster has replaced entries that it has committed. It may hold the only copy, so it never heals.
    Diverged,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskIdentity {
    pub(crate) phase: Phase,
    pub(crate) bid: Bid,
    /// Without an identity: the bids that a blank member has heard, or the disks that a running member has pinned.
    pub(crate) roll: Roll,
    pub(crate) identity: Option<u64>,
    /// How often the seat has changed its disk before this one.
    pub(crate) generation: u32,
    /// The entry that began this generation. An earlier snapshot would show this node as its predecessor.
    pub(crate) since: LogPosition,
    /// The identities of the cluster before its recoveries.
    pub(crate) former: Vec<u64>,
}

impl DiskIdentity {
    /// A new disk that knows no cluster.
    pub(crate) fn new(phase: Phase, random: u64) -> DiskIdentity {
        DiskIdentity {
            phase,
            bid: Bid::new(random),
            roll: Roll::default(),
            identity: None,
            generation: 0,
            since: LogPosition::default(),
            former: Vec::new(),
        }
    }

    pub(crate) fn runs(&self) -> bool {
        self.phase == Phase::Running
    }

    /// The number in the stamps of packets.
    pub(crate) fn tag(&self) -> u64 {
        self.identity.unwrap_or_else(|| self.roll.hash())
    }

    /// Whether this is the first disk of its seat in its roll.
    pub(crate) fn is_enrolled(&self, seat: NodeId) -> bool {
        self.generation == 0 && self.roll.disk(seat) == Some(self.bid.disk)
    }

    /// The voters with which a new log of this disk begins. `None` if it joins.
    pub(crate) fn founders(&self, seat: NodeId) -> Option<Membership> {
        let seats: Vec<NodeId> = self.roll.0.keys().copied().collect();
        Membership::new(&seats)
            .ok()
            .filter(|_| self.is_enrolled(seat))
    }

    /// The same directory as a new disk, whose files do not count.
    pub(crate) fn lost(&self, random: u64) -> DiskIdentity {
        DiskIdentity {
            phase: Phase::Lost,
            bid: Bid::new(random),
            ..self.clone()
        }
    }

    /// The same disk as the only one of a new cluster, whose `others` seats are empty.
    pub(crate) fn recovered(&self, seat: NodeId, others: &[NodeId], identity: u64) -> DiskIdentity {
        let empty = others.iter().map(|seat| (*seat, Bid::default()));
        let former = [self.tag()].into_iter().chain(self.former.iter().copied());
        DiskIdentity {
            phase: Phase::Running,
            roll: Roll(empty.chain([(seat, self.bid)]).collect()),
            identity: Some(identity),
            former: former.take(MAX_FORMER).collect(),
            ..*self
        }
    }
}
