//! The disks that hold the operator's numbers, as the log records them.
//!
//! A number is a *seat*. A node is a seat with a *generation*. The generation rises only while the seat is no member, so the core
//! never knows two nodes of one seat at a time, and can call both by that number.

use std::collections::BTreeMap;

use raft_core::{LogPosition, Membership, NodeId};
use serde::{Deserialize, Serialize};

use crate::files::disk_identity::{DiskId, Roll};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seats {
    pub(crate) identity: u64,
    pub(crate) roll: Roll,
    /// Removed seats stay, because their generations must not repeat.
    pub(crate) all: BTreeMap<NodeId, Seat>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seat {
    pub(crate) generation: u32,
    /// The entry that began this generation.
    pub(crate) since: LogPosition,
    pub(crate) disk: DiskId,
    pub(crate) origin: Origin,
    /// The entry before a removal tells its reason. That counts only when the seat is no member any more.
    pub(crate) leaving: Option<Leaving>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Origin {
    Roll,
    /// An operator has added it, and promotes it.
    Added,
    /// A leader has given it to a claimant, and any leader promotes it.
    Healed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Leaving {
    /// The seat stays for another disk.
    Vacated,
    Removed,
}

impl Seat {
    pub(crate) fn new(generation: u32, disk: DiskId, origin: Origin) -> Seat {
        Seat {
            generation,
            disk,
            since: LogPosition::default(),
            origin,
            leaving: None,
        }
    }

    pub(crate) fn successor(&self, disk: DiskId, origin: Origin) -> Seat {
        Seat::new(self.generation.saturating_add(1), disk, origin)
    }

    /// It rises each time the seat is removed, or gets another node.
    pub(crate) fn age(&self) -> u64 {
        2 * u64::from(self.generation) + u64::from(self.leaving == Some(Leaving::Removed))
    }

    /// Whether the claim of this disk was granted.
    pub(crate) fn admits(&self, disk: DiskId) -> bool {
        self.origin != Origin::Roll && self.disk == disk
    }

    /// Whether the first claimant gets it.
    pub(crate) fn is_open(&self) -> bool {
        self.admits(DiskId::NONE)
    }
}

impl Seats {
    /// The seats of a cluster that gets its identity. After a recovery, the generations go on from `before`.
    pub(crate) fn new(
        identity: u64,
        roll: Roll,
        members: &Membership,
        before: Option<&Seats>,
    ) -> Seats {
        let mut all = before.map(|seats| seats.all.clone()).unwrap_or_default();
        for (id, bid) in &roll.0 {
            let generation = all.get(id).map_or(0, |seat| seat.generation);
            let leaving = match (members.slot_of(*id), bid.disk) {
                (Some(_), _) => None,
                (None, DiskId::NONE) => Some(Leaving::Vacated),
                // A node that was pinned and has left. Its number is handled like any other from before the identity.
                (None, _) => continue,
            };
            all.insert(
                *id,
                Seat {
                    leaving,
                    ..Seat::new(generation, bid.disk, Origin::Roll)
                },
            );
        }
        for (_, seat) in all
            .iter_mut()
            .filter(|(id, _)| members.slot_of(**id).is_none())
        {
            seat.leaving.get_or_insert(Leaving::Vacated);
        }
        Seats {
            identity,
            roll,
            all,
        }
    }

    pub(crate) fn with(&self, id: NodeId, seat: Seat) -> Seats {
        let mut seats = self.clone();
        seats.all.insert(id, seat);
        seats
    }

    /// A seat, with the reason of its leaving only if it has left these members.
    pub(crate) fn get(&self, id: NodeId, members: &Membership) -> Option<Seat> {
        let seat = *self.all.get(&id)?;
        Some(Seat {
            leaving: seat.leaving.filter(|_| members.slot_of(id).is_none()),
            ..seat
        })
    }
}
