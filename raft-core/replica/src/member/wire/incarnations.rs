//! Which disk holds each node id, as the log records it.
//!
//! An incarnation is the time during which one disk holds a node id. Its number rises only while
//! the id is not a member. So the core never deals with two disks of one id at a time, and can call
//! both by that id.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{LogPosition, Membership, NodeId};
use serde::ser::SerializeTuple;
use serde::{Deserialize, Serialize, Serializer};

use crate::files::disk_identity::{BootstrapRecord, DiskId};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Incarnations {
    pub(crate) cluster_id: u64,
    pub(crate) bootstrap: BootstrapRecord,
    /// The latest incarnation of each node id. Removed ids stay, because their numbers must not
    /// repeat.
    pub(crate) all: BTreeMap<NodeId, Incarnation>,
    /// The entries of early releases end before this field.
    pub(crate) marks: Marks,
}

/// The [`Purpose`] of the node ids that are not plain voters. The mark of a removed id has no
/// effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub(crate) struct Marks {
    /// See [`goals`](crate::member::membership::goals).
    pub(crate) read_replicas: BTreeSet<NodeId>,
    /// See [`scaling`](crate::member::membership::scaling).
    pub(crate) extra_nodes: BTreeSet<NodeId>,
    /// The entries of early releases end before this field too.
    pub(crate) permanent: BTreeSet<NodeId>,
}

/// Empty sets at the end are left out, so that a cluster that does not use them writes the bytes of
/// earlier releases.
impl Serialize for Marks {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let sets = [&self.read_replicas, &self.extra_nodes, &self.permanent];
        let count = sets
            .iter()
            .rposition(|set| !set.is_empty())
            .map_or(0, |last| last + 1);
        let mut tuple = serializer.serialize_tuple(count)?;
        sets.iter()
            .take(count)
            .try_for_each(|set| tuple.serialize_element(set))?;
        tuple.end()
    }
}

/// What a member is meant to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Voter,
    ReadReplica,
    /// A voter that the leader removes when it is silent.
    Extra,
    /// A voter that an operator has promoted while the cluster scales. It never becomes an extra
    /// node.
    Permanent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Incarnation {
    pub(crate) number: u32,
    /// The entry that began this incarnation.
    pub(crate) since: LogPosition,
    pub(crate) disk: DiskId,
    pub(crate) origin: Origin,
    /// Why the node is being removed. This is written before the removal, and applies only once the
    /// id is not a member.
    pub(crate) leaving: Option<Leaving>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Origin {
    Bootstrap,
    /// An operator has added it, or it belongs to a read replica. Only an operator promotes it.
    Added,
    /// A leader has assigned it to a replacement disk or to a node that joins by itself, or has
    /// begun to promote a read replica. Any leader promotes it.
    Healed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Leaving {
    /// The node id is kept for a replacement disk.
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

    /// A number that rises whenever an operator removes the node id, and with each new incarnation.
    pub(crate) fn revision(&self) -> u64 {
        2 * u64::from(self.number) + u64::from(self.leaving == Some(Leaving::Removed))
    }

    /// Whether the leader has assigned this incarnation to this disk.
    pub(crate) fn admits(&self, disk: DiskId) -> bool {
        self.origin != Origin::Bootstrap && self.disk == disk
    }

    /// Whether the node id has had no disk since a recovery.
    pub(crate) fn is_left_by_recovery(&self) -> bool {
        self.origin == Origin::Bootstrap && self.disk == DiskId::NONE
    }

    /// Whether an operator has added the node id, and the first disk that asks will get it.
    pub(crate) fn is_unassigned(&self) -> bool {
        self.admits(DiskId::NONE)
    }
}

impl Incarnations {
    /// The incarnations of a cluster that gets its cluster id. After a recovery, the numbers
    /// continue from `before`.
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
                // This node is in the provisional record, but has left. It is treated like any
                // other that left before the cluster id.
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
            // A node that was healing at a recovery is treated like the members that it has
            // removed.
            if incarnation.leaving != Some(Leaving::Removed) {
                *incarnation = Incarnation {
                    leaving: Some(Leaving::Vacated),
                    ..Incarnation::new(incarnation.number, DiskId::NONE, Origin::Bootstrap)
                };
            }
        }
        // The survivor of a recovery is a voter, whatever it was before.
        let mut marks =
            before.map_or_else(Marks::default, |incarnations| incarnations.marks.clone());
        let read_replicas = &mut marks.read_replicas;
        read_replicas.retain(|id| members.voters().all(|voter| voter != *id));
        Incarnations {
            cluster_id,
            bootstrap,
            all,
            marks,
        }
    }

    pub(crate) fn with(
        &self,
        id: NodeId,
        incarnation: Option<Incarnation>,
        purpose: Purpose,
    ) -> Incarnations {
        let mut incarnations = self.clone();
        incarnations
            .all
            .extend(incarnation.map(|incarnation| (id, incarnation)));
        let marks = &mut incarnations.marks;
        marks.read_replicas.remove(&id);
        marks.extra_nodes.remove(&id);
        marks.permanent.remove(&id);
        match purpose {
            Purpose::Voter => {}
            Purpose::ReadReplica => _ = marks.read_replicas.insert(id),
            Purpose::Extra => _ = marks.extra_nodes.insert(id),
            Purpose::Permanent => _ = marks.permanent.insert(id),
        }
        incarnations
    }

    /// The incarnation of a node id, with `leaving` set only if the id is not among `members`.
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
