//! The part of the state file that identifies a data directory and its cluster. Handshakes carry it
//! too.
//!
//! These types are stored and sent in postcard, so the order of fields and variants is fixed.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{LogPosition, Membership, NodeId};
use serde::{Deserialize, Serialize};

use crate::collect::map_of;

/// How many cluster ids from before recoveries a member remembers.
const MAX_FORMER_IDS: usize = 16;

/// The [attempt](DiskRank::attempt) of a rehearsal's survivor.
const REHEARSAL: u32 = 1 << 31;

/// The random number that identifies a data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct DiskId(#[serde(with = "postcard::fixint::le")] pub(crate) u64);

impl DiskId {
    /// Stands for a disk that is not known yet, or is gone.
    pub(crate) const NONE: DiskId = DiskId(0);
}

/// A disk and its priority. If two empty disks want the same node id during a bootstrap, all nodes
/// choose the higher one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct DiskRank {
    /// Rises when an outranked node starts over, so that a disk that is gone cannot block the
    /// bootstrap for ever. The record of a recovered cluster marks a
    /// [rehearsal](DiskIdentity::is_rehearsal) here, because all releases store this field and pass
    /// it on.
    pub(crate) attempt: u32,
    pub(crate) disk: DiskId,
}

impl DiskRank {
    fn new(random: u64) -> DiskRank {
        DiskRank {
            attempt: 0,
            disk: DiskId(random.max(1)),
        }
    }
}

/// The first disk of each node id. Its hash is the cluster id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BootstrapRecord(pub(crate) BTreeMap<NodeId, DiskRank>);

impl BootstrapRecord {
    pub(crate) fn disk(&self, id: NodeId) -> Option<DiskId> {
        self.0.get(&id).map(|rank| rank.disk)
    }

    pub(crate) fn ids(&self) -> BTreeSet<NodeId> {
        self.0.keys().copied().collect()
    }

    /// The record with exactly these node ids. Each keeps the rank that it has here.
    pub(crate) fn of_ids(&self, ids: impl IntoIterator<Item = NodeId>) -> BootstrapRecord {
        let ranked = |id| (id, self.0.get(&id).copied().unwrap_or_default());
        BootstrapRecord(map_of(ids.into_iter().map(ranked)))
    }

    /// Whether `other` names no different disk for any node id of this record.
    pub(crate) fn agrees(&self, other: &BootstrapRecord) -> bool {
        self.0.iter().all(|(id, rank)| {
            other
                .disk(*id)
                .is_none_or(|disk| disk == rank.disk || disk == DiskId::NONE)
        })
    }

    /// FNV-1a. Disk ids are random, so no cryptographic hash is needed.
    pub(crate) fn hash(&self) -> u64 {
        let numbers = self.0.iter().flat_map(|(id, rank)| [id.0, rank.disk.0]);
        numbers
            .flat_map(u64::to_le_bytes)
            .fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
                (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
            })
    }
}

/// Whether a data directory may take part in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DiskStatus {
    /// It has no entries. It may bootstrap a cluster, or ask to rejoin one.
    Empty,
    /// It belongs to a cluster. Only this status runs the core.
    Admitted,
    /// Its files are damaged or outdated, and must not be used again. It may ask to rejoin, but
    /// never bootstraps.
    Lost,
    /// Its cluster was recovered without it. It may hold writes that the recovery has dropped, so
    /// it never heals. An [unfinished recovery](DiskIdentity::unfinished) has this status too.
    Retired,
    /// Its cluster has replaced entries that it has committed. It may hold the only copy, so it
    /// never heals.
    Diverged,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskIdentity {
    pub(crate) status: DiskStatus,
    pub(crate) rank: DiskRank,
    /// Provisional until there is a cluster id. An empty member keeps the highest rank that it has
    /// seen for each node id, and an admitted one the first disk.
    pub(crate) bootstrap: BootstrapRecord,
    pub(crate) cluster_id: Option<u64>,
    /// How often the node id had moved to a new disk before it came to this one.
    pub(crate) incarnation: u32,
    /// The entry that began this incarnation. An earlier snapshot would make this node take itself
    /// for the previous disk.
    pub(crate) since: LogPosition,
    /// The ids that the cluster had before its recoveries, the latest first.
    pub(crate) former_cluster_ids: Vec<u64>,
}

impl DiskIdentity {
    /// A new disk that belongs to no cluster.
    pub(crate) fn new(status: DiskStatus, random: u64) -> DiskIdentity {
        DiskIdentity {
            status,
            rank: DiskRank::new(random),
            bootstrap: BootstrapRecord::default(),
            cluster_id: None,
            incarnation: 0,
            since: LogPosition::default(),
            former_cluster_ids: Vec::new(),
        }
    }

    pub(crate) fn disk_id(&self) -> DiskId {
        self.rank.disk
    }

    pub(crate) fn is_admitted(&self) -> bool {
        self.status == DiskStatus::Admitted
    }

    /// The cluster id, or the one that the provisional bootstrap record would give. Packet headers
    /// carry this.
    pub(crate) fn effective_cluster_id(&self) -> u64 {
        self.cluster_id.unwrap_or_else(|| self.bootstrap.hash())
    }

    /// Whether the bootstrap record names this disk for this node id.
    pub(crate) fn is_initial_disk(&self, id: NodeId) -> bool {
        self.incarnation == 0 && self.bootstrap.disk(id) == Some(self.disk_id())
    }

    /// The voters with which a new log of this disk begins. `None` if it joins.
    pub(crate) fn initial_members(&self, id: NodeId) -> Option<Membership> {
        let ids: Vec<NodeId> = self.bootstrap.0.keys().copied().collect();
        Membership::new(&ids)
            .ok()
            .filter(|_| self.is_initial_disk(id))
    }

    /// The node on which the cluster was last recovered. `None` also if a short handshake has left
    /// it out.
    pub(crate) fn survivor(&self) -> Option<NodeId> {
        let mut disks = self.bootstrap.0.iter();
        let (id, _) = disks.find(|(_, rank)| rank.disk != DiskId::NONE)?;
        (!self.former_cluster_ids.is_empty()).then_some(*id)
    }

    /// Whether the operator has declared the cluster's latest recovery to be a rehearsal.
    pub(crate) fn is_rehearsal(&self) -> bool {
        let rank = self.survivor().and_then(|id| self.bootstrap.0.get(&id));
        rank.is_some_and(|rank| rank.attempt == REHEARSAL)
    }

    /// The same directory under a new disk id, with files that must not be used.
    pub(crate) fn lost(&self, random: u64) -> DiskIdentity {
        DiskIdentity {
            status: DiskStatus::Lost,
            rank: DiskRank::new(random),
            ..self.clone()
        }
    }

    /// The same disk as the only one of a new cluster, in which the node ids `others` are vacant.
    pub(crate) fn recovered(&self, id: NodeId, others: &[NodeId], cluster_id: u64) -> DiskIdentity {
        let rank = DiskRank::new(self.disk_id().0);
        let mut bootstrap = BootstrapRecord::default();
        let mut former = self.former_cluster_ids.clone();
        if self.is_unfinished() {
            // The log may already have lost some of the other members.
            bootstrap.clone_from(&self.bootstrap);
        } else {
            former.insert(0, self.effective_cluster_id());
        }
        let vacant = others.iter().map(|other| (*other, DiskRank::default()));
        bootstrap.0.extend(vacant.chain([(id, rank)]));
        former.truncate(MAX_FORMER_IDS);
        DiskIdentity {
            status: DiskStatus::Admitted,
            bootstrap,
            cluster_id: Some(cluster_id),
            former_cluster_ids: former,
            ..*self
        }
    }

    /// Marks a [recovered](Self::recovered) cluster as a rehearsal.
    pub(crate) fn mark_rehearsal(&mut self, survivor: NodeId) {
        let rank = self.bootstrap.0.entry(survivor);
        rank.and_modify(|rank| rank.attempt = REHEARSAL);
    }

    /// What a [recovered](Self::recovered) disk stores until its log is complete. Every release
    /// refuses to start with it.
    pub(crate) fn unfinished(&self) -> DiskIdentity {
        DiskIdentity {
            status: DiskStatus::Retired,
            cluster_id: None,
            ..self.clone()
        }
    }

    /// Any other disk that knows of a recovery also has the cluster id that it has chosen.
    pub(crate) fn is_unfinished(&self) -> bool {
        self.cluster_id.is_none() && !self.former_cluster_ids.is_empty()
    }
}
