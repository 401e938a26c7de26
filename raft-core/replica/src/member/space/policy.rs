//! The disk-space policy: pure functions from measured sizes to decisions. The [parent
//! module](super) has it as a table.
//!
//! A deletion can commit only after the entries before it. So while a follower has little space to
//! spare, the leader leaves at most the size of the reserve uncommitted. A new leader does not know
//! yet which followers are full, so it accepts even less until its first commit.

use crate::member::reserve::{Reserve, Role};

/// How scarce free space is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    #[default]
    Normal,
    /// The member takes a snapshot early, and keeps no entries for followers that lag.
    Compact,
    /// In addition, new entries wait for that snapshot.
    Throttle,
    /// Clients may only read and delete.
    Full,
}

/// What happens to a new entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Accept,
    /// Compaction is going to free space.
    Wait,
    /// It fits only into the reserve. That is for deletions, and for entries that the cluster
    /// cannot commit without this member.
    AcceptIfEssential,
    Reject,
}

/// What a member can do to get more space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Cleanup {
    /// Files are being written or deleted, or are kept only for followers. The capacity may be
    /// larger than it seems.
    #[default]
    Pending,
    /// Only a new snapshot can free more.
    Done,
    /// The latest snapshot could not be written.
    Failed,
}

/// The measurements that the policy decides on. Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) reserve: Reserve,
    /// What the log and the snapshots may use: the free space plus their own files.
    pub(crate) capacity: u64,
    pub(crate) free: u64,
    /// The size of the log's files.
    pub(crate) log: u64,
    /// The size of the newest snapshot.
    pub(crate) snapshot: u64,
    /// The size of the entries that the next snapshot will add to it.
    pub(crate) growth: u64,
    /// The size of the entries that are not on disk yet.
    pub(crate) unsynced: u64,
    /// The size of the entries that were last turned away and will be sent again, or zero.
    pub(crate) waiting: u64,
    pub(crate) cleanup: Cleanup,
    /// Whether something that the member must store has just failed to fit: entries, a request or
    /// the leader's snapshot.
    pub(crate) has_overflowed: bool,
}

impl Usage {
    /// The space that would be left during the next snapshot, after `incoming` more bytes of
    /// entries.
    ///
    /// This assumes the worst case, in which every entry makes the state larger. An entry then
    /// counts three times: in the log, in the next snapshot, and in the one after it, which is
    /// written before its predecessor is deleted.
    pub(crate) fn headroom(&self, incoming: u64) -> u64 {
        let needed = self.log + 2 * (self.snapshot + self.growth) + 3 * (self.unsynced + incoming);
        let headroom = self.capacity.saturating_sub(needed);
        headroom.min(self.free.saturating_sub(incoming))
    }

    /// A state that does not fit twice makes the disk full only after the cleanup, and from then on
    /// until it fits.
    pub(crate) fn level(&self, previous: Level) -> Level {
        let reserve = self.reserve;
        let headroom = self.headroom(self.waiting);
        let state_fits = self.spare() >= reserve.whole();
        let is_certain = self.cleanup != Cleanup::Pending || previous == Level::Full;
        let cannot_compact = self.cleanup == Cleanup::Failed && headroom < reserve.compact();
        if self.has_overflowed || cannot_compact || !state_fits && is_certain {
            Level::Full
        } else if headroom < reserve.throttle(Role::Leader) {
            Level::Throttle
        } else if headroom < reserve.compact() + self.growth || !state_fits {
            Level::Compact
        } else {
            Level::Normal
        }
    }

    /// Decides about new entries of this size.
    pub(crate) fn decide(&self, role: Role, bytes: u64) -> Decision {
        let reserve = self.reserve;
        let will_free_space = match self.cleanup {
            Cleanup::Pending => true,
            Cleanup::Done => self.growth + self.unsynced > 0,
            Cleanup::Failed => false,
        };
        // A follower cannot tell deletions from other entries. So large entries must leave space
        // for a deletion after them.
        let may_be_write = role == Role::Follower && bytes > reserve.votes();
        let must_stay_free = if may_be_write {
            2 * reserve.deletions(Role::Leader)
        } else {
            reserve.deletions(role)
        };
        if self.headroom(bytes) >= reserve.throttle(role) {
            Decision::Accept
        } else if will_free_space {
            Decision::Wait
        } else if self.free >= bytes + must_stay_free {
            Decision::AcceptIfEssential
        } else {
            Decision::Reject
        }
    }

    /// Whether a leader would accept a small write, at the latest after its next snapshot.
    pub(crate) fn has_headroom(&self) -> bool {
        match self.decide(Role::Leader, 0) {
            Decision::Accept => true,
            Decision::Wait => self.spare() >= self.reserve.throttle(Role::Leader),
            Decision::AcceptIfEssential | Decision::Reject => false,
        }
    }

    /// Accounts for a database that can grow by only `free` bytes, which the free space may not
    /// show. It may share a quota with the log and the exports, so this counts like a disk with
    /// that much free space.
    pub(crate) fn limit_by_database(&mut self, free: u64) {
        self.capacity = self.capacity.min(free.saturating_add(self.files()));
    }

    /// What must stay free after a file that the member can do without, so that the next snapshot
    /// and the reserve still fit.
    pub(crate) fn floor_for_optional_file(&self) -> u64 {
        self.free - self.headroom(0) + self.reserve.whole()
    }

    /// The size of the log and the newest snapshot.
    pub(crate) fn files(&self) -> u64 {
        self.log + self.snapshot
    }

    /// How much free space to verify now, if the files are known to be able to grow to `verified`.
    ///
    /// The reported free space does not show a quota. One that is found only when the log reaches
    /// it leaves no space for a snapshot. So the member tries that space in advance, with a margin
    /// that makes further probes rare.
    pub(crate) fn probe(&self, verified: u64) -> Option<u64> {
        let next_snapshot = self.snapshot + self.growth + self.unsynced;
        let is_due = self.files() + next_snapshot + self.reserve.compact() > verified;
        is_due.then_some(next_snapshot + next_snapshot / 4 + self.reserve.whole())
    }

    /// Whether the state is far enough from filling the disk that this member could lead for a
    /// while.
    pub(crate) fn has_plenty(&self) -> bool {
        self.spare() >= self.reserve.whole() + self.reserve.compact()
    }

    /// Whether this many uncommitted entries, which no snapshot can replace, could leave no space
    /// for a deletion behind them.
    pub(crate) fn is_tight(&self, uncommitted: u64) -> bool {
        self.spare() < uncommitted.saturating_add(self.reserve.whole())
    }

    /// The space beside two copies of the state.
    fn spare(&self) -> u64 {
        self.capacity.saturating_sub(2 * self.snapshot)
    }

    /// Whether the member could work with a snapshot of this size if it deleted its own files.
    pub(crate) fn could_hold(&self, snapshot: u64) -> bool {
        self.reserve.could_hold(self.capacity, snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::Cleanup::{Done, Failed, Pending};
    use super::Decision::{Accept, AcceptIfEssential, Reject, Wait};
    use super::Level::{Compact, Full, Normal, Throttle};
    use super::*;
    use crate::member::reserve::Role::{Follower, Leader};

    /// A disk of 1,000 bytes with a reserve of 128.
    fn usage(snapshot: u64, log: u64, growth: u64, cleanup: Cleanup) -> Usage {
        Usage {
            reserve: Reserve(128),
            capacity: 1_000,
            free: 1_000 - snapshot - log,
            log,
            snapshot,
            growth,
            cleanup,
            ..Usage::default()
        }
    }

    #[test]
    fn each_level_begins_at_its_threshold() {
        // The snapshot, the log, the growth, the cleanup, the previous level and the new one.
        for (snapshot, log, growth, cleanup, previous, level) in [
            (400, 136, 0, Done, Normal, Normal),
            (400, 137, 0, Done, Normal, Compact),
            (400, 34, 34, Done, Normal, Normal),
            (400, 35, 35, Done, Normal, Compact),
            (400, 168, 0, Done, Normal, Compact),
            (400, 169, 0, Done, Normal, Throttle),
            (400, 136, 0, Failed, Normal, Normal),
            (400, 137, 0, Failed, Normal, Full),
            (436, 0, 0, Done, Full, Normal),
            (437, 0, 0, Done, Normal, Full),
            (437, 0, 0, Pending, Normal, Compact),
            (437, 0, 0, Pending, Full, Full),
        ] {
            let usage = usage(snapshot, log, growth, cleanup);
            assert_eq!(usage.level(previous), level, "{usage:?}");
        }
        let mut roomy = usage(0, 0, 0, Done);
        roomy.waiting = 400;
        assert_eq!(roomy.level(Normal), Throttle);
        roomy.has_overflowed = true;
        assert_eq!(roomy.level(Normal), Full);
    }

    #[test]
    fn the_free_space_of_a_database_counts_like_that_of_the_disk() {
        for (free, log, cleanup, level) in [
            (192, 0, Done, Normal),
            (191, 0, Done, Full),
            (191, 0, Pending, Compact),
            (95, 200, Pending, Throttle),
        ] {
            let mut usage = usage(64, log, 0, cleanup);
            usage.limit_by_database(free);
            assert_eq!(usage.level(Normal), level, "{usage:?}");
        }
    }

    #[test]
    fn a_probe_is_due_before_the_next_snapshot_could_exceed_what_is_verified() {
        let usage = usage(100, 50, 20, Done);
        assert_eq!(usage.probe(334), None);
        assert_eq!(usage.probe(333), Some(278));
    }

    #[test]
    fn an_entry_is_accepted_waits_or_uses_the_reserve() {
        // The role, the snapshot, the growth, the cleanup, the size of the entry and the decision.
        for (role, snapshot, growth, cleanup, bytes, decision) in [
            (Leader, 400, 0, Done, 56, Accept),
            (Leader, 400, 0, Done, 57, AcceptIfEssential),
            (Leader, 400, 0, Pending, 57, Wait),
            (Leader, 400, 1, Done, 57, Wait),
            (Leader, 400, 1, Failed, 57, AcceptIfEssential),
            (Leader, 900, 0, Done, 96, AcceptIfEssential),
            (Leader, 900, 0, Done, 97, Reject),
            (Follower, 400, 0, Done, 61, Accept),
            (Follower, 400, 0, Done, 62, AcceptIfEssential),
            (Follower, 900, 0, Done, 92, AcceptIfEssential),
            (Follower, 900, 0, Done, 93, Reject),
            (Follower, 996, 0, Done, 2, AcceptIfEssential),
            (Follower, 997, 0, Done, 2, Reject),
        ] {
            let usage = usage(snapshot, growth, growth, cleanup);
            assert_eq!(
                usage.decide(role, bytes),
                decision,
                "{role:?}, {bytes} bytes, {usage:?}"
            );
        }
    }
}
