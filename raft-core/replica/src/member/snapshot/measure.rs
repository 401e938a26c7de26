//! Measures the log and the snapshots for the [disk-space policy](crate::member::space).

use super::Snapshots;
use super::exports::Exports;
use crate::member::context::Context;
use crate::member::replication::applier::Applier;
use crate::member::replication::log::Log;
use crate::member::space::policy::{Cleanup, Usage};
use crate::member::space::write_test::SnapshotSpace;

impl Snapshots {
    /// Whether a snapshot is being written or downloaded.
    fn is_storing(&self) -> bool {
        self.compaction.is_writing() || self.receiver.is_downloading()
    }

    pub(crate) fn space(&self, cx: &Context) -> SnapshotSpace {
        if self.is_storing() {
            SnapshotSpace::InUse
        } else if self.compaction.has_export_just_failed(cx) {
            SnapshotSpace::Missing
        } else if self.compaction.lacks_space_to_export() {
            SnapshotSpace::Doubtful
        } else {
            SnapshotSpace::Unused
        }
    }

    /// Whether no job changes the snapshot files, so that the free space is known.
    pub(super) fn is_settled(&self, log: &Log) -> bool {
        !self.compaction.is_writing()
            && !self.pruning.is_running()
            && !self.receiver.is_deleting()
            && log.is_measured()
    }

    /// The checkpoint of an unfinished export does not count. It takes no space to speak of, and
    /// may stay for ever.
    fn keeps_older_snapshot(&self) -> bool {
        let exports = self.compaction.exports.as_ref();
        self.pruning
            .keeps_older_snapshot(exports.and_then(Exports::unfinished))
    }

    /// Measures the files.
    pub(crate) fn usage(&mut self, cx: &Context, log: &Log) -> Usage {
        let snapshot = self.compaction.length();
        let unsynced = log.unsynced() as u64;
        let is_settled = self.is_settled(log);
        let measured = log.free().saturating_add(unsynced + log.bytes() + snapshot);
        if is_settled {
            self.capacity = Some(measured);
        } else if self.compaction.is_writing() {
            // The disk may shrink during a long snapshot, or show its quota. The partial file
            // explains only this much of a loss.
            let at_most = measured.saturating_add(snapshot + self.compaction.growth());
            self.capacity = self.capacity.map(|known| known.min(at_most));
        }
        let keeps_files = self.retention.keeps_any()
            || self.keeps_older_snapshot()
            || self.compaction.holds_export();
        let awaits_probe = log.is_quota_outdated(cx) && !self.is_storing();
        let cleanup = if self.compaction.has_failed() || log.is_blocked() {
            Cleanup::Failed
        } else if is_settled && !keeps_files && !awaits_probe {
            Cleanup::Done
        } else {
            Cleanup::Pending
        };
        Usage {
            reserve: cx.settings.limits.reserve(),
            // If the first job after a start hangs, the log must still leave space for a snapshot.
            capacity: self.capacity.unwrap_or(measured),
            free: log.free(),
            log: log.bytes(),
            snapshot: cx
                .snapshot_kind
                .planned_snapshot(cx.settings.limits, snapshot),
            growth: self.compaction.growth(),
            unsynced,
            waiting: 0,
            cleanup,
            has_overflowed: log.is_blocked()
                || self.receiver.is_out_of_space()
                || !self.has_state(),
        }
    }

    /// Checks whether an export would fit, unless a transfer takes space for the moment.
    pub(super) fn watch_export_size(&mut self, cx: &Context, log: &Log, applier: &Applier) {
        let is_steady = cx.snapshot_kind.sends_exports()
            && self.is_settled(log)
            && !self.is_storing()
            && !self.keeps_older_snapshot();
        let has_database =
            !cx.is_joining() && !cx.snapshot_kind.is_missing() && applier.loading().is_empty();
        if let Some((exports, capacity)) = self.compaction.exports.as_mut().zip(self.capacity)
            && is_steady
            && has_database
        {
            exports.size.observe(cx, capacity, log.bytes());
        }
    }
}
