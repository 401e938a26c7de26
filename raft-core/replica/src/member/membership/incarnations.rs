//! The disks that hold the operator's numbers, as the log records them.
//!
//! A number is a *seat*. A node is a seat with a *generation*. The generation rises only while the seat is no member, so the core
//! never knows two nodes of one seat at a time, and can call both by that number.

use std::collections::BTreeMap;

use raft_core::{LogPosition, Membership, NodeId};
use serde::{Deserialize, Serialize};

use crate::files::disk_identity::{BootstrapRecord, DiskId};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Incarnations {
    pub(crate) cluster_id: u64,
    pub(crate) bootstrap: BootstrapRecord,
    /// Removed seats stay, because their generations must not repeat.
    pub(crate) all: BTreeMap<NodeId, Incarnation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Incarnation {
    pub(crate) number: u32,
    /// The entry that began this generation.
    pub(crate) since: LogPosition,
    pub(crate) disk: DiskId,
    pub(crate) origin: Origin,
    /// The entry before a removal tells its reason. That counts only when the seat is no member any more.
    pub(crate) leaving: Option<Leaving>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Origin {
    Bootstrap,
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

impl Incarnation {
    pub(crate) fn new(number: u32, disk: DiskId, origin: Origin) -> Incarnation {
        Incarnation {
            number,
            disk,
            since: LogPosition::default(),
            origin,
            leaving: None,
        }
    }

    pub(crate) fn successor(&self, disk: DiskId, origin: Origin) -> Incarnation {
        Incarnation::new(self.number.saturating_add(1), disk, origin)
    }

    /// It rises each time the seat is removed, or gets another node.
    pub(crate) fn revision(&self) -> u64 {
        2 * u64::from(self.number) + u64::from(self.leaving == Some(Leaving::Removed))
    }

    /// Whether the claim of this disk was granted.
    pub(crate) fn admits(&self, disk: DiskId) -> bool {
        self.origin != Origin::Bootstrap && self.disk == disk
    }

    /// Whether the first claimant gets it.
    pub(crate) fn is_unassigned(&self) -> bool {
        self.admits(DiskId::NONE)
    }
}

impl Incarnations {
    /// The seats of a cluster that gets its identity. After a recovery, the generations go on from `before`.
    pub(crate) fn new(
        cluster_id: u64,
        bootstrap: BootstrapRecord,
        members: &Membership,
        before: Option<&Incarnations>,
    ) -> Incarnations {
        let mut all = before
            .map(|incarnations| incarnations.all.clone())
            .unwrap_or_default();
        for (id, rank) in &bootstrap.0 {
            let number = all.get(id).map_or(0, |incarnation| incarnation.number);
            let leaving = match (members.slot_of(*id), rank.disk) {
                (Some(_), _) => None,
                (None, DiskId::NONE) => Some(Leaving::Vacated),
                // A node that was pinned and has left. Its number is handled like any other from before the identity.
                (None, _) => continue,
            };
            all.insert(
                *id,
                Incarnation {
                    leaving,
                    ..Incarnation::new(number, rank.disk, Origin::Bootstrap)
                },
            );
        }
        for (_, incarnation) in all
            .iter_mut()
            .filter(|(id, _)| members.slot_of(**id).is_none())
        {
            incarnation.leaving.get_or_insert(Leaving::Vacated);
        }
        Incarnations {
            cluster_id,
            bootstrap,
            all,
        }
    }

    pub(crate) fn with(&self, id: NodeId, incarnation: Incarnation) -> Incarnations {
        let mut incarnations = self.clone();
        incarnations.all.insert(id, incarnation);
        incarnations
    }

    /// A seat, with the reason of its leaving only if it has left these members.
    pub(crate) fn get(&self, id: NodeId, members: &Membership) -> Option<Incarnation> {
        let incarnation = *self.all.get(&id)?;
        Some(Incarnation {
            leaving: incarnation
                .leaving
                .filter(|_| members.slot_of(id).is_none()),
            ..incarnation
        })
    }
}
