//! Decides when to try how much can really be written. [`crate::files::quota`] does that, and
//! corrects the free space.

use std::time::Duration;

use super::policy::Usage;
use crate::member::context::Context;
use crate::member::markers::Marker;
use crate::member::times;

/// How snapshots affect the probe of a known quota.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum SnapshotSpace {
    Unused,
    /// A snapshot is being stored, and a probe would take its space.
    InUse,
    /// An export has not fitted. The policy reserves nothing for it, so its level does not show
    /// this shortage.
    Missing,
    /// The member warns that an export would not fit. Only a probe can show that the quota has been
    /// raised since.
    Doubtful,
}

pub(crate) enum Probe {
    /// No write has failed while space was reported. The log and the snapshots can grow to at least
    /// this size.
    NoQuota { verified: u64 },
    /// The quota may have been raised by this time.
    Quota { outdated_at: Duration },
}

impl Probe {
    pub(crate) const UNTRIED: Probe = Probe::NoQuota { verified: 0 };

    pub(crate) fn has_quota(&self) -> bool {
        matches!(self, Probe::Quota { .. })
    }

    /// Whether the measured capacity may be too low, so that the member must not yet count as full.
    pub(crate) fn is_outdated(&self, cx: &Context) -> bool {
        matches!(self, Probe::Quota { outdated_at } if *outdated_at <= cx.now)
    }

    /// The size of the probe that is due. A known quota matters only while the log or an export is
    /// short of space.
    pub(crate) fn due(
        &self,
        cx: &Context,
        usage: &Usage,
        is_log_short: bool,
        snapshots: SnapshotSpace,
    ) -> Option<u64> {
        let outdated_at = match self {
            Probe::NoQuota { verified } => return usage.probe(*verified),
            Probe::Quota { outdated_at } => *outdated_at,
        };
        let due_at = match (is_log_short, snapshots) {
            (true, _) | (_, SnapshotSpace::Missing) => outdated_at,
            (_, SnapshotSpace::Doubtful) => outdated_at + times::QUOTA_WARNING_PAUSE,
            (_, SnapshotSpace::Unused | SnapshotSpace::InUse) => return None,
        };
        usage.probe(0).filter(|_| due_at <= cx.now)
    }

    pub(crate) fn began(&mut self, usage: &Usage, bytes: u64) {
        if let Probe::NoQuota { verified } = self {
            *verified = usage.files() + bytes;
        }
    }

    /// Follows the result of each job of the log. `probed` is its duration, if it has included a
    /// probe.
    pub(crate) fn job_finished(&mut self, cx: &Context, has_quota: bool, probed: Option<Duration>) {
        let pause = (times::COST_FACTOR * probed.unwrap_or_default())
            .clamp(times::DISK_RETRY, times::MAX_DISK_RETRY);
        match (&*self, has_quota) {
            (Probe::NoQuota { .. }, false) => {}
            (Probe::Quota { .. }, false) => *self = Probe::UNTRIED,
            (Probe::Quota { .. }, true) if probed.is_none() => {}
            (_, true) => {
                cx.mark(Marker::QuotaFound);
                *self = Probe::Quota {
                    outdated_at: cx.now + pause,
                };
            }
        }
    }
}
