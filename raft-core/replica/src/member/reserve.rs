//! The shares of the reserved disk space. The [policy](super::space) and the jobs that write files
//! must agree on them.

use crate::files::quota::Margins;

/// The free space that a member keeps for different purposes. All of it derives from the size of
/// one log segment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Reserve(pub(crate) u64);

impl Reserve {
    /// A disk is full unless it can hold two snapshots and this much.
    pub(crate) fn whole(self) -> u64 {
        self.0
    }

    /// Whether a disk could receive a snapshot of this size, and compact after that.
    pub(crate) fn could_hold(self, capacity: u64, snapshot: u64) -> bool {
        snapshot <= capacity / 2 && snapshot + self.0 <= capacity
    }

    /// With less headroom, a member compacts early.
    pub(crate) fn compact(self) -> u64 {
        self.0 / 2
    }

    /// With less headroom, new entries wait for that compaction.
    pub(crate) fn throttle(self, role: Role) -> u64 {
        match role {
            Role::Leader => self.0 / 4,
            Role::Follower => self.0 / 8,
        }
    }

    /// Deletions may use the reserve down to this. The rest is for a new leader's first entry,
    /// without which it cannot serve reads.
    pub(crate) fn deletions(self, role: Role) -> u64 {
        match role {
            Role::Leader => self.0 / 32,
            Role::Follower => self.0 / 48,
        }
    }

    /// A leader accepts this much before its first commit. A full follower can store it, and a
    /// deletion behind it.
    pub(crate) fn new_leader(self) -> u64 {
        self.0 / 64
    }

    /// Snapshots and the disk record leave this much. If another process takes whatever they free,
    /// a new leader can still store its first entry.
    pub(crate) fn elections(self) -> u64 {
        self.0 / 48
    }

    /// A member with a database holds this much in a file, because a database may take all free
    /// space. Deleting the log takes a placeholder and a new segment, and must leave the share for
    /// elections.
    pub(crate) fn compaction(self) -> u64 {
        self.0 / 16
    }

    /// The spare files hold what deletions and elections need if a quota is used up without
    /// warning.
    pub(crate) fn margins(self) -> Margins {
        Margins {
            ample: self.0,
            spare: self.0 / 8,
            floor: self.votes(),
        }
    }

    /// Stays free for the state file. Neither the log nor a snapshot may use it, because a member
    /// that cannot store a vote must stop.
    pub(crate) fn votes(self) -> u64 {
        self.0 / 64
    }
}

/// Who decides about an entry. A follower's thresholds are lower, so that it can store whatever a
/// leader with an equal disk has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Leader,
    Follower,
}
