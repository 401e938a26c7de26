//! Estimates the size of an export without writing one, and tells whether it would fit on a disk.
//!
//! No space is reserved for exports, and a cluster may run for months without one. So a member
//! warns in advance, while an operator can still enlarge the disk without a member waiting for it.
//!
//! The estimate is the size of the latest export of this process, or zero, plus the change since
//! then. That change comes from [`size_hint`](crate::Database::size_hint). Without a hint it is the
//! space that the disk has lost or gained, but no more growth than the committed entries can
//! explain.

use tracing::warn;

use crate::member::context::Context;

/// An export is assumed to be at most this many times as large as the hint, which may be the size
/// of compressed files.
const MAX_EXPANSION: u64 = 16;
/// The log usually stays below this many times its [limit](crate::member::Limits::log). With its
/// momentary size, the warning would come and go with each checkpoint.
const LOG_FACTOR: u64 = 2;

#[derive(Default)]
pub(crate) struct Size {
    hint: Option<u64>,
    /// The size of the latest export, or of the part that was written.
    latest: u64,
    baseline: Baseline,
    /// The size of the entries since the baseline.
    committed: u64,
    estimate: u64,
    shortfall: u64,
    has_warned: bool,
}

/// The measurements from which the change is counted.
#[derive(Clone, Copy, Default)]
enum Baseline {
    /// The process has just started.
    #[default]
    Start,
    /// An export has just ended, or is being imported.
    Export,
    Set {
        size: u64,
        hint: u64,
        capacity: u64,
    },
}

impl Size {
    pub(crate) fn set_hint(&mut self, hint: Option<u64>) {
        self.hint = hint;
    }

    pub(crate) fn committed(&mut self, bytes: u64) {
        self.committed = self.committed.saturating_add(bytes);
    }

    pub(super) fn latest(&self) -> u64 {
        self.latest
    }

    pub(super) fn estimate(&self) -> u64 {
        self.estimate.max(self.latest)
    }

    pub(super) fn measured(&mut self, bytes: u64) {
        self.latest = bytes;
        self.estimate = bytes;
        self.baseline = Baseline::Export;
    }

    pub(super) fn is_at_least(&mut self, bytes: u64) {
        if bytes > self.estimate {
            self.measured(bytes);
        }
    }

    /// How many more bytes the data directory needs for an export.
    pub(crate) fn shortfall(&self) -> Option<u64> {
        (self.shortfall > 0).then_some(self.shortfall)
    }

    /// Call this while no export and no import changes the free space. `capacity` includes the log,
    /// which takes `log` bytes of it.
    pub(crate) fn observe(&mut self, cx: &Context, capacity: u64, log: u64) {
        self.estimate = self.on_capacity(capacity);
        let limits = cx.settings.limits;
        let reserve = cx.settings.limits.reserve().whole();
        let log = log.max(limits.log.saturating_mul(LOG_FACTOR));
        let needed = self.estimate.saturating_add(reserve).saturating_add(log);
        self.shortfall = needed.saturating_sub(capacity);
        if self.shortfall > 0 && !std::mem::replace(&mut self.has_warned, true) {
            let node = cx.id.0;
            let bytes = self.shortfall;
            let remedy = "free this much space or enlarge the disk, before another member needs a copy of the database";
            warn!(event = "export_would_not_fit", node, bytes, remedy);
        }
        self.has_warned &= capacity < needed.saturating_add(reserve);
    }

    fn on_capacity(&mut self, now: u64) -> u64 {
        let (size, hint) = match (self.baseline, self.hint) {
            (Baseline::Start, hint) => (hint.unwrap_or(0), hint.unwrap_or(0)),
            (Baseline::Export, hint) => (self.latest, hint.unwrap_or(0)),
            (Baseline::Set { size, hint, .. }, Some(new)) => {
                return size.saturating_add(new).saturating_sub(hint);
            }
            (Baseline::Set { size, capacity, .. }, None) => {
                match size.saturating_add(capacity).checked_sub(now) {
                    Some(estimate) => return estimate.min(size.saturating_add(self.committed)),
                    // More space has appeared than the database was known to take.
                    None => (0, 0),
                }
            }
        };
        self.baseline = Baseline::Set {
            size,
            hint,
            capacity: now,
        };
        self.committed = 0;
        size
    }

    /// Whether an empty disk could hold an export beside the imported database, and would not be
    /// full afterwards. `None` if that depends on the size of the export, and it is unknown.
    pub(super) fn fits_into(
        &self,
        cx: &Context,
        capacity: u64,
        export: Option<u64>,
    ) -> Option<bool> {
        let reserve = cx.settings.limits.reserve().whole();
        let fits = |export: u64, database: u64| {
            let files = database.saturating_add(export.max(reserve));
            files.saturating_add(reserve) <= capacity
        };
        match (export, self.hint) {
            (Some(export), hint) => Some(fits(export, hint.unwrap_or(export))),
            (None, Some(hint)) if !fits(0, hint) => Some(false),
            (None, Some(hint)) => {
                fits(hint.max(reserve).saturating_mul(MAX_EXPANSION), hint).then_some(true)
            }
            (None, None) => None,
        }
    }
}
