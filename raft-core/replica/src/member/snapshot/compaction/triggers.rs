//! When a member takes a snapshot of its own state. [`Compaction::due`] lists all triggers.

use raft_core::LogPosition;

use super::{Compaction, Condition, Exports, State};
use crate::files::snapshots::Snapshot;
use crate::member::context::Context;
use crate::member::space::Space;
use crate::member::space::policy::{Cleanup, Level};
use crate::member::times;

/// Why a snapshot is due.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Reason {
    /// A placeholder must replace the state.
    Discarding,
    /// The newest snapshot or the log is corrupt, while the state in memory is intact.
    Corruption,
    FollowerRequest,
    /// A checkpoint must replace an export that nobody needs.
    ExportUnused,
    /// The state is much smaller than its files.
    Shrunk,
    Demand,
    LowSpace,
    /// Until an attempt succeeds, the policy assumes that the member cannot compact.
    Retry,
    LogSize,
}

impl Compaction {
    /// Whether an attempt that is unlikely to help may follow the previous one.
    pub(super) fn may_speculate(&self, cx: &Context) -> bool {
        cx.since(self.ended) >= self.cost.speculative_pause()
    }

    /// The growth of the log at which a snapshot is due. It differs between members by up to a
    /// quarter: if all of them wrote their snapshots at the same time, every majority would be
    /// slow.
    fn interval(&self, cx: &Context) -> u64 {
        let members = cx.state().membership();
        let limit = cx
            .snapshot_kind
            .snapshot_interval(cx.settings.limits, self.length());
        let earlier = members.iter().filter(|id| *id < cx.id).count() as u64;
        limit - limit / 4 / members.iter().count().max(1) as u64 * earlier
    }

    /// The reason to take a snapshot now, if there is one.
    pub(super) fn due(&self, cx: &Context, space: &Space) -> Option<Reason> {
        let size = &self.state_size;
        let rested = cx.since(self.ended);
        let may_speculate = self.may_speculate(cx);
        let frees_space = match space.level() {
            Level::Normal => false,
            Level::Compact | Level::Throttle => true,
            // Deletions may have made the state fit. The size is only a hint, so a snapshot is also
            // tried now and then.
            Level::Full => {
                space.usage().waiting > 0
                    || size.now < size.peak && rested >= times::HOUSEKEEPING
                    || may_speculate
            }
        };
        let covered = self.position().unwrap_or_default().index;
        if self.awaits().is_some() {
            Some(Reason::Discarding)
        } else if self.exports.as_ref().is_some_and(Exports::is_requested) {
            Some(Reason::FollowerRequest)
        } else if self.holds_export() && self.sendable().is_none() {
            Some(Reason::ExportUnused)
        } else if self.condition == Condition::Corrupt || self.unreadable > covered {
            Some(Reason::Corruption)
        } else if size
            .shrunk_at
            .is_some_and(|at| cx.since(at) >= times::HOUSEKEEPING)
        {
            Some(Reason::Shrunk)
        } else if self.is_requested {
            Some(Reason::FollowerRequest)
        } else if self.demanded > covered {
            Some(Reason::Demand)
        } else if frees_space && space.usage().cleanup != Cleanup::Pending {
            Some(Reason::LowSpace)
        } else if self.has_failed() {
            may_speculate.then_some(Reason::Retry)
        } else if self.growth >= self.interval(cx) {
            Some(Reason::LogSize)
        } else {
            None
        }
    }

    /// Whether a snapshot as of `position` can begin, and would differ from the newest one.
    pub(super) fn can_begin(&self, cx: &Context, position: LogPosition, reason: Reason) -> bool {
        let is_ready = match self.state {
            State::Idle => true,
            State::Writing(_) => false,
            State::Failed => cx.since(self.ended) >= times::DISK_RETRY.max(self.cost.usual()),
        };
        let has_state =
            !cx.is_joining() && !self.newest.as_ref().is_some_and(Snapshot::is_placeholder);
        let changes_kind = match reason {
            Reason::FollowerRequest => {
                let is_outdated = |snapshot: &Snapshot| snapshot.position.index < position.index;
                self.exports.is_some() && self.sendable().is_none_or(is_outdated)
            }
            _ => reason == Reason::ExportUnused,
        };
        let is_later = self
            .newest()
            .is_none_or(|snapshot| snapshot.position.index < position.index);
        is_ready && has_state && !cx.snapshot_kind.is_missing() && (is_later || changes_kind)
    }
}
