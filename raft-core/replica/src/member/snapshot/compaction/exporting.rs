//! Decides which snapshot other members get: the newest image, or an
//! [export](crate::member::snapshot::exports) if the member [sends
//! those](crate::member::context::snapshot_kind::SnapshotKind::sends_exports). A checkpoint has no
//! data, so it is never offered.

use raft_core::LogPosition;
use tracing::warn;

use super::triggers::Reason;
use super::{Compaction, Condition, cause};
use crate::files::StoreError;
use crate::files::snapshots::{Kind, Snapshot};
use crate::member::context::Context;
use crate::member::jobs::ApplyTask;
use crate::member::markers::Marker;
use crate::member::snapshot::exports::Exports;
use crate::member::snapshot::retention::Interval;

impl Compaction {
    /// Turns a new image into a checkpoint if the member sends exports, and begins the export that
    /// was requested. Returns the task for the state machine.
    pub(super) fn prepare(
        &mut self,
        cx: &Context,
        reason: Reason,
        snapshot: &mut Snapshot,
    ) -> ApplyTask {
        // The placeholder for a discarded state is always an empty image.
        let Some(exports) = self
            .exports
            .as_mut()
            .filter(|_| reason != Reason::Discarding)
        else {
            return ApplyTask::TakeImage;
        };
        snapshot.kind = Kind::Checkpoint;
        match reason {
            Reason::FollowerRequest => {
                let export = Snapshot {
                    kind: Kind::Export,
                    ..snapshot.clone()
                };
                exports.begin(cx, export);
                return ApplyTask::TakeImage;
            }
            // A follower that has no space for it may have enough for a new one.
            Reason::Shrunk => exports.withdraw(),
            Reason::ExportUnused => cx.mark(Marker::ExportDeleted),
            _ => {}
        }
        ApplyTask::Checkpoint
    }

    /// The snapshot that is offered to other members.
    pub(crate) fn sendable(&self) -> Option<&Snapshot> {
        self.exports
            .as_ref()
            .map_or(self.newest(), Exports::current)
    }

    pub(crate) fn cannot_export(&self) -> bool {
        self.exports
            .as_ref()
            .map_or(self.has_failed(), Exports::is_unlikely)
    }

    /// What the handshakes say about this member's exports. It changes at most once per election
    /// timeout.
    pub(crate) fn reports_no_exports(&self) -> bool {
        self.exports
            .as_ref()
            .is_some_and(|exports| exports.is_unable)
    }

    /// The member has started over on the same disk, so its report stands until the next tick.
    pub(crate) fn keep_report_of(&mut self, former: &Compaction) {
        if let Some(exports) = &mut self.exports {
            exports.is_unable = former.reports_no_exports();
        }
    }

    pub(crate) fn lacks_space_to_export(&self) -> bool {
        self.exports
            .as_ref()
            .is_some_and(|exports| exports.size.shortfall().is_some())
    }

    pub(crate) fn has_export_just_failed(&self, cx: &Context) -> bool {
        self.exports
            .as_ref()
            .is_some_and(|exports| exports.has_just_overflowed(cx))
    }

    /// Whether the newest snapshot of a database has its data.
    pub(crate) fn holds_export(&self) -> bool {
        let newest = self
            .newest
            .as_ref()
            .filter(|snapshot| !snapshot.is_placeholder());
        self.exports.is_some() && newest.is_some_and(|snapshot| snapshot.kind != Kind::Checkpoint)
    }

    /// The exports of a database that must stay on disk.
    pub(crate) fn kept_exports(&self) -> impl Iterator<Item = LogPosition> {
        self.exports.iter().flat_map(Exports::positions)
    }

    /// The unit in which entries are [kept](crate::member::snapshot::retention) for followers. A
    /// follower must be able to import an export and catch up before they are deleted, however
    /// often a checkpoint is written meanwhile.
    pub(in crate::member::snapshot) fn retained_interval(&self, cx: &Context) -> Interval {
        let limits = cx.settings.limits;
        match &self.exports {
            Some(exports) => Interval {
                measured: limits.log.max(exports.latest_length().saturating_mul(2)),
                expected: exports.expected_length().saturating_mul(2),
            },
            None => Interval {
                measured: limits.log_after(self.length()),
                expected: 0,
            },
        }
    }

    pub(crate) fn request(&mut self, cx: &Context) {
        match &mut self.exports {
            Some(exports) => exports.request(cx),
            None => self.is_requested = true,
        }
    }

    /// A full follower may have no space for the snapshot that it is offered. Without a size hint,
    /// only a new one can tell whether deletions have changed that.
    pub(crate) fn request_if_outdated(&mut self, cx: &Context) {
        let is_outdated = match &self.exports {
            Some(exports) => exports.may_speculate(cx),
            None => self.growth > 0 && self.may_speculate(cx),
        };
        if is_outdated && self.state_size.now == 0 {
            self.request(cx);
        }
    }

    /// Whether a disk could hold the state. `None` if only a new snapshot can tell, which is then
    /// requested.
    pub(crate) fn fits_into(&mut self, cx: &Context, capacity: u64) -> Option<bool> {
        if let Some(exports) = &mut self.exports {
            return exports.fits_into(cx, capacity);
        }
        let fits = |size| cx.settings.limits.reserve().could_hold(capacity, size);
        let may_speculate = self.may_speculate(cx);
        // The entries after a snapshot may all have made the state larger, or smaller.
        let is_current = self.growth == 0 || !may_speculate && !self.has_failed();
        match self.newest().map(|snapshot| snapshot.length) {
            Some(length) if is_current => Some(fits(length)),
            Some(length) if fits(length + self.growth) => Some(true),
            newest => {
                self.is_requested |= may_speculate || newest.is_none();
                None
            }
        }
    }

    pub(crate) fn snapshot_is_corrupt(
        &mut self,
        cx: &Context,
        position: LogPosition,
        error: &StoreError,
    ) {
        if self
            .sendable()
            .is_some_and(|snapshot| snapshot.position == position)
        {
            cx.mark(Marker::CorruptSnapshotReplaced);
            match &mut self.exports {
                Some(exports) => exports.withdraw(),
                None => self.condition = Condition::Corrupt,
            }
            let remedy = "check the disk; this member writes a new snapshot";
            warn!(
                event = "snapshot_damaged",
                node = cx.id.0,
                error = cause(error),
                remedy
            );
        }
    }
}
