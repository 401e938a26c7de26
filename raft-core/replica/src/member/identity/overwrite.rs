//! Decides whether a cluster may overwrite the state with which a node was started.
//!
//! A node that joins or heals receives the cluster's state. The files of its data directory are set
//! aside first, but the files of a state machine on disk cannot be, and they may be the only copy
//! of another application's data. So they are overwritten only if they are known to come from that
//! cluster, or to hold no data.
//!
//! The invariant is that a node asks no cluster to admit it, and accepts no packet of one, before
//! its [`StateOrigin`] allows that cluster.
//!
//! The progress that a state machine saves names the disk id of its directory, and the cluster id.
//! A restart that finds another disk id fails and overwrites nothing, and progress beyond the log
//! counts as an old copy. A node whose state has applied entries never bootstraps.
//!
//! Progress that was saved before the cluster had its id has no cluster id. It qualifies if its
//! disk id is that of the data directory, or the one that the cluster records for this node. The
//! cluster forgets a replaced disk, so such a node may be refused if it restarts in the middle of
//! its healing.

use raft_core::NodeId;

use crate::files::disk_identity::{DiskId, DiskIdentity};
use crate::member::wire::handshake::Handshake;

/// Where the state of a node comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StateOrigin {
    /// Overwriting it loses nothing: it is in memory, says that it is empty, or belongs to the
    /// cluster of the data directory.
    Replaceable,
    /// It has applied entries of the cluster with this id.
    Cluster(u64),
    /// It has applied entries on this disk, and its progress names no cluster. Releases before
    /// 0.1.4 save none.
    Disk(DiskId),
    /// It has applied nothing, and may hold data.
    OwnData,
    /// It was the initial state of a bootstrap, and was never compared with that of the other
    /// members.
    Bootstrapped,
    /// It was restored from a backup, which the operator would not expect to be dropped.
    Backup { is_on_disk: bool },
}

impl StateOrigin {
    /// The origin after this node has become an initial member.
    pub(crate) fn after_bootstrap(self) -> StateOrigin {
        match self {
            StateOrigin::Replaceable | StateOrigin::Backup { is_on_disk: false } => {
                StateOrigin::Replaceable
            }
            _ => StateOrigin::Bootstrapped,
        }
    }

    /// Whether some cluster could be allowed to overwrite the state.
    pub(crate) fn may_join_any(self) -> bool {
        use StateOrigin::{Cluster, Disk, Replaceable};
        matches!(self, Replaceable | Cluster(_) | Disk(_))
    }

    /// Whether the cluster of `member` may overwrite the state of the node `id`.
    pub(crate) fn allows(self, id: NodeId, member: &DiskIdentity) -> bool {
        match self {
            StateOrigin::Cluster(own) => member.cluster_id == Some(own),
            // The bootstrap record may still be provisional. A recovery leaves only the survivor's
            // disk in it.
            StateOrigin::Disk(disk) => {
                disk != DiskId::NONE && member.bootstrap.disk(id) == Some(disk)
            }
            other => other.may_join_any(),
        }
    }

    /// Remembers the cluster that a handshake shows the state to come from. That cluster forgets
    /// the disk when it admits the new one.
    pub(super) fn on_handshake(&mut self, id: NodeId, handshake: &Handshake) {
        let theirs = &handshake.disk_identity;
        let (StateOrigin::Disk(disk), Some(cluster_id)) = (*self, theirs.cluster_id) else {
            return;
        };
        // A node id that is vacant after a recovery may still name a disk of the former cluster.
        let is_recorded = handshake.incarnation.is_some_and(|incarnation| {
            let is_current = incarnation.leaving.is_none() || theirs.former_cluster_ids.is_empty();
            incarnation.disk == disk && disk != DiskId::NONE && is_current
        });
        if theirs.is_admitted() && (is_recorded || self.allows(id, theirs)) {
            *self = StateOrigin::Cluster(cluster_id);
        }
    }

    /// Why the state must not be overwritten, and how to keep it.
    pub(crate) fn refusal(self) -> &'static str {
        match self {
            StateOrigin::Cluster(_) | StateOrigin::Disk(_) => {
                "its files were written in another cluster, or before a recovery of this one, so they may hold writes that exist \
                 nowhere else; check the path of the files, and save their data with the library's `salvage` if you need it"
            }
            StateOrigin::Backup { .. } => {
                "it was restored from a backup, but this cluster is already running; to use the backup, restore it on all nodes under \
                 a new cluster name or key, and with new data directories"
            }
            _ => {
                "its files may hold data that the cluster does not have; to start a cluster from this data, stop all nodes, copy these \
                 files to each of them, and start them with new data directories"
            }
        }
    }
}
