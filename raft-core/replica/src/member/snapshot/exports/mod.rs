//! Writes the exports of a database, and decides how long they stay on disk.
//!
//! A database is its own snapshot, so its member normally writes only *checkpoints*: snapshots
//! without data. An *export* is a snapshot with the data, written because another member has asked
//! for it, or received from one. All members that need it share it. When none does, a checkpoint
//! replaces it.
//!
//! Writing an export runs the application's code, which may fail or never return. So nothing else
//! waits for it: it has [`Lane::Image`](crate::member::Lane::Image) to itself, and checkpoints
//! continue beside it. Each export begins with a checkpoint of the same entry, whose file it
//! replaces in the end. Later checkpoints therefore have other file names, and cannot overwrite it.
//!
//! [`size`] tells whether an export would fit on a disk.

mod size;
mod writing;

use std::io;
use std::time::Duration;

use raft_core::{LogIndex, LogPosition};
use tracing::{info, warn};

use super::cost::Cost;
use crate::files::is_full;
use crate::files::snapshots::{Kind, Snapshot};
use crate::invariants::{Violation, ensure};
use crate::medium::CheckImage;
use crate::member::context::Context;
use crate::member::markers::Marker;
use crate::member::times;
use crate::storage::WriteImage;
use size::Size;
use writing::Writing;

/// After this many errors in a row, the next attempt is not expected to succeed.
const MAX_ERRORS: u32 = 3;

#[derive(Default)]
pub(crate) struct Exports {
    /// The export that is offered to other members.
    current: Option<Snapshot>,
    kept_until: Duration,
    is_requested: bool,
    /// Until when the latest request shows that a member is waiting.
    awaited_until: Duration,
    writing: Option<Writing>,
    /// Set while the latest attempt was a failure.
    failed: Option<Failed>,
    measured: Option<Measured>,
    cost: Cost,
    pub(super) size: Size,
    /// Whether the latest tick has found a reason for the [status](Self::status).
    pub(super) is_unable: bool,
}

struct Failed {
    retry_at: Duration,
    /// How many attempts in a row have failed for another reason than a lack of space.
    errors: u32,
    reason: String,
}

/// The latest export that this member has written.
struct Measured {
    index: LogIndex,
    length: u64,
    current_until: Duration,
    pauses_until: Duration,
}

impl Exports {
    pub(super) fn check(&self) -> Result<(), Violation> {
        ensure(
            !self.is_requested || self.writing.is_none(),
            "one export is written at a time",
        )?;
        ensure(
            self.current()
                .is_none_or(|snapshot| snapshot.kind != Kind::Checkpoint),
            "a checkpoint has no data, and is never offered",
        )
    }

    fn record_cost(&mut self, cx: &Context, took: Duration) {
        self.cost.record(took);
        if took > self.cost.speculative_pause() {
            cx.mark(Marker::LongAttemptDiscounted);
        }
    }

    pub(super) fn current(&self) -> Option<&Snapshot> {
        self.current.as_ref()
    }

    /// The export that is being written.
    pub(super) fn unfinished(&self) -> Option<LogPosition> {
        self.writing.as_ref().map(Writing::position)
    }

    /// The exports whose receivers need the entries after them. One that hangs would keep several
    /// times the database's size in the log.
    pub(super) fn expected(&self) -> impl Iterator<Item = LogPosition> + use<> {
        let unfinished = self.unfinished().filter(|_| !self.hangs());
        self.current()
            .map(|snapshot| snapshot.position)
            .into_iter()
            .chain(unfinished)
    }

    /// The exports whose files must stay.
    pub(super) fn positions(&self) -> impl Iterator<Item = LogPosition> + use<> {
        let current = self.current().map(|snapshot| snapshot.position);
        current.into_iter().chain(self.unfinished())
    }

    pub(super) fn latest_length(&self) -> u64 {
        self.size.latest()
    }

    /// The size of the export that is being written, as far as that is known.
    pub(super) fn expected_length(&self) -> u64 {
        let writing = self.writing.as_ref();
        writing.map_or(0, |writing| writing.bytes().max(self.size.estimate()))
    }

    /// Whether an export is being written, and can be expected to end.
    pub(super) fn is_advancing(&self) -> bool {
        self.writing.is_some() && !self.hangs()
    }

    fn hangs(&self) -> bool {
        self.writing.as_ref().is_some_and(Writing::hangs)
    }

    /// Whether a member that needs an export should ask another peer.
    pub(super) fn is_unlikely(&self) -> bool {
        self.failed.is_some() || self.hangs()
    }

    /// Whether an attempt has found no space a moment ago.
    pub(super) fn has_just_overflowed(&self, cx: &Context) -> bool {
        let failed = self.failed.as_ref();
        failed.is_some_and(|failed| failed.errors == 0 && cx.now < failed.retry_at)
    }

    /// The latest error, while attempts keep failing.
    fn lasting_error(&self, cx: &Context) -> Option<&str> {
        let failed = self
            .failed
            .as_ref()
            .filter(|failed| failed.errors >= MAX_ERRORS)?;
        let is_recent = cx.since(failed.retry_at) < times::SILENCE_TIMEOUTS * cx.election_timeout();
        (is_recent || self.writing.is_some()).then_some(&failed.reason)
    }

    /// Whether a member waits for an export that hangs or keeps failing.
    pub(crate) fn is_blocked(&self, cx: &Context) -> bool {
        cx.now < self.awaited_until && (self.hangs() || self.lasting_error(cx).is_some())
    }

    /// Why this member could not serve another one, for the operator.
    pub(crate) fn status(&self, cx: &Context) -> Option<String> {
        if self.hangs() {
            Some("an export hangs (find the cause, and restart the node)".to_owned())
        } else if let Some(error) = self.lasting_error(cx) {
            Some(format!("its exports fail ({error})"))
        } else {
            let megabytes = self.size.shortfall()?.div_ceil(1_000_000);
            Some(format!(
                "an export needs about {megabytes} MB more space (free it, or enlarge the disk)"
            ))
        }
    }

    /// The request outlasts a checkpoint in progress. Under load there may always be one.
    pub(super) fn request(&mut self, cx: &Context) {
        self.awaited_until = cx.now + times::SILENCE_TIMEOUTS * cx.election_timeout();
        let is_pausing = self
            .failed
            .as_ref()
            .is_some_and(|failed| cx.now < failed.retry_at);
        self.is_requested |= !is_pausing && self.writing.is_none();
    }

    pub(super) fn is_requested(&self) -> bool {
        self.is_requested
    }

    /// Whether a new export may differ from the latest one, and is worth its cost even if that is
    /// unlikely.
    pub(super) fn may_speculate(&self, cx: &Context) -> bool {
        let measured = self.measured.as_ref();
        measured.is_none_or(|measured| {
            measured.index < cx.state().commit() && measured.pauses_until <= cx.now
        })
    }

    /// Whether an empty disk could receive and import the database. `None` if only a new export can
    /// tell, which is then requested.
    pub(super) fn fits_into(&mut self, cx: &Context, capacity: u64) -> Option<bool> {
        let is_current = |measured: &&Measured| {
            measured.index == cx.state().commit() || cx.now < measured.current_until
        };
        let length = self.measured.as_ref().filter(is_current);
        let fits = self
            .size
            .fits_into(cx, capacity, length.map(|measured| measured.length));
        if fits.is_none() {
            self.request(cx);
        }
        fits
    }

    /// The checkpoint of this export has begun.
    pub(super) fn begin(&mut self, cx: &Context, export: Snapshot) {
        self.is_requested = false;
        self.writing = Some(Writing::new(cx, export));
    }

    pub(super) fn pinned(&mut self, image: WriteImage, check: CheckImage) {
        if let Some(writing) = &mut self.writing {
            writing.pinned(image, check);
        }
    }

    /// Continues or fails the export that has waited for a checkpoint.
    pub(super) fn checkpoint_ended(&mut self, cx: &mut Context, error: Option<&io::Error>) {
        match (
            self.writing
                .as_mut()
                .filter(|writing| !writing.is_running()),
            error,
        ) {
            (Some(writing), None) => writing.run(cx),
            (Some(_), Some(error)) => self.fail(cx, error),
            (None, _) => {}
        }
    }

    pub(super) fn checkpoint_skipped(&mut self) {
        self.writing.take_if(|writing| !writing.is_running());
    }

    pub(super) fn written(&mut self, cx: &Context, export: &Snapshot) {
        let Some(writing) = self.writing.take() else {
            return;
        };
        let LogPosition { term, index } = export.position;
        let bytes = export.length;
        self.record_cost(cx, writing.duration(cx));
        info!(
            event = "snapshot_written",
            node = cx.id.0,
            index = index.0,
            term = term.0,
            bytes
        );
        self.failed = None;
        self.measured = Some(Measured {
            index,
            length: bytes,
            current_until: cx.now
                + times::COST_FACTOR * self.cost.usual().max(cx.election_timeout()),
            pauses_until: cx.now + self.cost.speculative_pause(),
        });
        self.kept_until = cx.now + times::SILENCE_TIMEOUTS * cx.election_timeout();
        // The member may have received a later one in the meantime.
        if self
            .current()
            .is_none_or(|snapshot| snapshot.position.index <= index)
        {
            self.add(export);
        }
    }

    /// Only the transfer fails. Checkpoints still compact the log.
    pub(super) fn fail(&mut self, cx: &Context, error: &io::Error) {
        let Some(writing) = self.writing.take() else {
            return;
        };
        cx.mark(Marker::ExportFailed);
        self.record_cost(cx, writing.duration(cx));
        let earlier = self.failed.as_ref().map(|failed| failed.errors);
        let (errors, remedy) = if is_full(error) {
            (
                0,
                "free space for a copy of the database; another member waits for it",
            )
        } else {
            (
                earlier.unwrap_or(0).saturating_add(1),
                "fix the cause; another member waits for a copy of the database",
            )
        };
        if earlier.is_none() || errors == 1 {
            warn!(event = "export_failed", node = cx.id.0, %error, remedy);
        }
        self.size.is_at_least(writing.bytes());
        // The previous export may take the space that was missing, and a member that cannot store
        // it would ask for it for ever.
        self.withdraw();
        self.failed = Some(Failed {
            retry_at: cx.now + times::DISK_RETRY.max(self.cost.usual()),
            errors,
            reason: error.to_string(),
        });
    }

    pub(super) fn tick(&mut self, cx: &mut Context) {
        if let Some(writing) = &mut self.writing {
            writing.tick(cx);
        }
        let was_unable = self.is_unable;
        self.is_unable = self.status(cx).is_some();
        // The pause after a long export is long, too. It is pointless once the space that was
        // missing has appeared.
        if let Some(failed) = self.failed.as_mut().filter(|failed| failed.errors == 0)
            && was_unable
            && !self.is_unable
        {
            failed.retry_at = failed.retry_at.min(cx.now + times::DISK_RETRY);
        }
    }

    pub(super) fn add(&mut self, export: &Snapshot) {
        self.size.measured(export.length);
        self.current = Some(export.clone());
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
            .take_if(|export| is_due && in_use.all(|position| position != export.position));
    }
}
