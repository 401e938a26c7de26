//! Decides how long the export of a database stays on disk.
//!
//! A database is its own snapshot, so its member normally writes only *checkpoints*: snapshots without data. An *export* is a snapshot
//! with the data, written because another member has asked for it, or received from one. All members that need it share it. When none
//! does, a checkpoint replaces it.

use std::time::Duration;

use raft_core::LogPosition;

use crate::files::snapshots::Snapshot;
use crate::member::context::Context;

/// For how many election timeouts a new export waits for the member that has asked for it to ask again.
const CLAIM_TIMEOUTS: u32 = 3;
/// The pause after a failed export is at least this, and at least its duration. It fills the disk for a moment.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Exports {
    /// The export that is offered to other members.
    current: Option<Snapshot>,
    kept_until: Duration,
    /// The size of the latest export.
    size: u64,
    is_requested: bool,
    /// Set while the latest attempt was a failure.
    retry_at: Option<Duration>,
}

impl Exports {
    pub(super) fn current(&self) -> Option<&Snapshot> {
        self.current.as_ref()
    }

    pub(super) fn size(&self) -> u64 {
        self.size
    }

    pub(super) fn has_failed(&self) -> bool {
        self.retry_at.is_some()
    }

    /// Whether an attempt has failed a moment ago.
    pub(super) fn is_pausing(&self, cx: &Context) -> bool {
        self.retry_at.is_some_and(|at| cx.now < at)
    }

    /// The request outlasts a checkpoint in progress. Under load there may always be one.
    pub(super) fn request(&mut self, cx: &Context) {
        if !self.is_pausing(cx) {
            self.is_requested = true;
        }
    }

    pub(super) fn is_requested(&self) -> bool {
        self.is_requested
    }

    pub(super) fn add(&mut self, export: &Snapshot) {
        self.size = export.length;
        self.current = Some(export.clone());
    }

    pub(super) fn attempt_ended(&mut self, cx: &Context, has_succeeded: bool, took: Duration) {
        self.is_requested = false;
        if has_succeeded {
            self.kept_until = cx.now + CLAIM_TIMEOUTS * cx.election_timeout();
        } else {
            // The previous export may take the space that was missing, and a member that cannot store it would ask for it for ever.
            self.withdraw();
        }
        self.retry_at = (!has_succeeded).then(|| cx.now + RETRY_DELAY.max(took));
    }

    /// Stops offering the export.
    pub(super) fn withdraw(&mut self) {
        self.current = None;
    }

    pub(super) fn release_unless_used(
        &mut self,
        cx: &Context,
        mut in_use: impl Iterator<Item = LogPosition>,
    ) {
        let is_due = self.kept_until <= cx.now;
        self.current
            .take_if(|export| is_due && in_use.all(|it| it != export.position));
    }
}
