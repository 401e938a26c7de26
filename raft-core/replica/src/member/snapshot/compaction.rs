//! When a member writes a snapshot, and when it removes older ones.

use std::io;
use std::time::Duration;

use raft_core::{LogIndex, LogPosition};
use tracing::{info, warn};

use crate::files::StoreError;
use crate::files::snapshots::{CheckImage, Snapshot};
use crate::image::ChunkWriter;
use crate::member::context::Context;
use crate::member::jobs::{ApplyTask, ImageTask, Task};
use crate::member::markers::Marker;
use crate::member::membership::directory::Directory;
use crate::storage::WriteImage;

/// How long a snapshot waits after the state has shrunk, because more deletions may follow, and at least after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// Each member uses at most one snapshot.
const MAX_DAMAGED: usize = raft_core::Membership::MAX_MEMBERS;

#[derive(Default)]
pub(crate) struct Compaction {
    newest: Option<Snapshot>,
    is_damaged: bool,
    /// See [`Compaction::discard_state`].
    awaits: Option<LogPosition>,
    /// The latest snapshots that were found damaged.
    damaged: Vec<LogPosition>,
    /// An entry that the log has lost, and that a snapshot must hold.
    needed: LogIndex,
    /// The size of the committed entries after the newest snapshot.
    grown: u64,
    is_wanted: bool,
    writing: Option<Attempt>,
    /// When the latest attempt ended, and how long it took.
    latest: (Duration, Duration),
    /// After a failure: the earliest time for the next attempt, and the growth at which it is due anyway.
    retry: Option<(Duration, u64)>,
    /// The present size of the state, the largest since the latest snapshot began, and since when it is much smaller.
    size: u64,
    peak: u64,
    shrunk: Option<Duration>,
    /// The newest snapshot and those in use, when older files were removed last.
    pruned: (LogPosition, Vec<LogPosition>),
    is_pruning: bool,
}

/// A snapshot that is being written.
pub(crate) struct Attempt {
    pub(crate) snapshot: Snapshot,
    /// The size of the entries between it and the one before.
    pub(crate) covers: u64,
    /// Whether the state has shrunk, so that the log before it should go at once.
    pub(crate) frees_space: bool,
    began: Duration,
}

/// The text of damage names a remedy that a running member does not need.
fn cause(error: &StoreError) -> String {
    match error {
        StoreError::SnapshotDamaged(path, _) | StoreError::LogDamaged(path, ..) => {
            format!("{} has changed", path.display())
        }
        other => other.to_string(),
    }
}

impl Compaction {
    /// The newest snapshot, unless it is damaged or discarded.
    pub(crate) fn newest(&self) -> Option<&Snapshot> {
        self.newest
            .as_ref()
            .filter(|_| !self.is_damaged && !self.is_discarded())
    }

    /// The last entry of the newest snapshot, in whatever condition that is.
    pub(crate) fn covered(&self) -> LogIndex {
        self.newest
            .as_ref()
            .map_or(LogIndex(0), |it| it.position.index)
    }

    /// The size of the newest snapshot.
    pub(crate) fn length(&self) -> u64 {
        self.newest.as_ref().map_or(0, |newest| newest.length)
    }

    pub(crate) fn grown(&self) -> u64 {
        self.grown
    }

    /// Whether the disk holds a file that is about to go.
    pub(crate) fn is_busy(&self) -> bool {
        self.writing.is_some() || self.is_pruning
    }

    /// Whether a new snapshot may end a lack of room. The state's size is only a hint, so it is also tried now and then.
    pub(crate) fn may_be_smaller(&self, cx: &Context) -> bool {
        let (ended, took) = self.latest;
        let pause = if self.size < self.peak {
            PAUSE
        } else {
            (3 * PAUSE).max(10 * took)
        };
        self.grown > 0 && cx.since(ended) >= pause
    }

    /// Whether an older snapshot stays, because it is in use.
    pub(crate) fn keeps_older(&self) -> bool {
        !self.pruned.1.is_empty()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.retry.is_some()
    }

    pub(crate) fn committed(&mut self, bytes: usize) {
        self.grown += bytes as u64;
    }

    /// The state has this size now.
    pub(crate) fn measured(&mut self, size: u64) {
        (self.size, self.peak) = (size, self.peak.max(size));
    }

    /// A smaller snapshot pays if it frees files, or if a follower `is_waiting` that may have no room for the present one.
    pub(crate) fn look_for_shrinking(&mut self, cx: &Context, log: u64, is_waiting: bool) {
        let frees_files = self.length() + log > 2 * cx.settings.limits.segment();
        let pays = self.peak - self.size > self.peak / 4 && (frees_files || is_waiting);
        self.shrunk = pays.then(|| self.shrunk.unwrap_or(cx.now));
    }

    /// A follower needs a newer snapshot, or the disk needs room.
    pub(crate) fn want(&mut self) {
        self.is_wanted = true;
    }

    /// The log cannot be read at this entry, which was applied.
    pub(crate) fn must_cover(&mut self, cx: &Context, index: LogIndex, error: &StoreError) {
        if index > self.needed {
            cx.mark(Marker::CorruptEntriesReplaced);
            self.needed = index;
            let (error, remedy) = (
                cause(error),
                "check the disk: a snapshot replaces these entries",
            );
            warn!(event = "log_damaged", node = cx.id.0, error, remedy);
        }
    }

    /// The state in memory is whole, so a new snapshot repairs the damage.
    pub(crate) fn damaged(&mut self, cx: &Context, position: LogPosition, error: &StoreError) {
        self.damaged.insert(0, position);
        self.damaged.truncate(MAX_DAMAGED);
        if self
            .newest()
            .is_some_and(|newest| newest.position == position)
        {
            cx.mark(Marker::CorruptSnapshotReplaced);
            self.is_damaged = true;
            let error = cause(error);
            warn!(
                event = "snapshot_damaged",
                node = cx.id.0,
                error,
                remedy = "check the disk: this member writes a new snapshot"
            );
        }
    }

    /// Lets a placeholder replace the snapshot and the entries, because the leader's snapshot fits only without them.
    ///
    /// That snapshot must lie beyond this member's last entry. A majority then holds a committed entry that this member lacks, and
    /// all before it. Until it has installed a snapshot, the member takes no entries, so it cannot win an election. The position
    /// of its last entry stays, so it votes as before.
    pub(crate) fn discard_state(&mut self, cx: &Context, awaits: LogPosition) {
        let remedy = "give this member as much disk as the others: it has no copy until the leader's snapshot has arrived";
        warn!(event = "state_discarded", node = cx.id.0, remedy);
        cx.mark(Marker::StateDiscarded);
        (self.awaits, self.retry) = (Some(awaits), None);
    }

    pub(crate) fn is_discarded(&self) -> bool {
        self.awaits.is_some()
    }

    pub(crate) fn awaits(&self) -> Option<LogPosition> {
        self.awaits
    }

    /// The state machine goes on from this snapshot.
    pub(crate) fn installed(&mut self, snapshot: Snapshot) {
        self.awaits = snapshot.awaits;
        (self.newest, self.is_damaged, self.grown, self.retry) = (Some(snapshot), false, 0, None);
    }

    /// The growth of the log at which a snapshot is due. Each member has another one, up to a quarter below the limit: if all
    /// wrote their snapshots at the same time, every majority would be slow.
    fn interval(&self, cx: &Context) -> u64 {
        let (members, limit) = (
            cx.state().membership(),
            cx.settings.limits.log_after(self.length()),
        );
        let earlier = members.iter().filter(|id| *id < cx.id).count() as u64;
        limit - limit / 4 / members.iter().count().max(1) as u64 * earlier
    }

    /// Asks the state machine for an image as of `position`, the last entry that it was given.
    pub(crate) fn begin_if_due(
        &mut self,
        cx: &mut Context,
        directory: &Directory,
        position: LogPosition,
    ) {
        let (not_before, due_at) = self.retry.unwrap_or((Duration::ZERO, self.interval(cx)));
        let has_shrunk = self.shrunk.is_some_and(|at| cx.since(at) >= PAUSE);
        if (std::mem::take(&mut self.is_wanted)
            || self.is_damaged
            || self.is_discarded()
            || self.needed > self.newest().map_or(LogIndex(0), |it| it.position.index)
            || has_shrunk
            || self.grown >= due_at)
            && !self.is_busy()
            && !cx.is_joining()
            && !self.newest.as_ref().is_some_and(|it| it.is_placeholder())
            && not_before <= cx.now
            && self
                .newest()
                .is_none_or(|newest| newest.position.index < position.index)
            && let Some(members) = cx.state().members_at(position.index).cloned()
        {
            let snapshot = Snapshot {
                position,
                members,
                directory: directory.store(),
                length: 0,
                awaits: self.awaits,
            };
            self.writing = Some(Attempt {
                snapshot,
                covers: self.grown,
                frees_space: false,
                began: cx.now,
            });
            if self.is_discarded() {
                let empty: WriteImage = Box::new(|to| ChunkWriter::new(to)?.finish());
                return self.image_taken(cx, empty, |_| Ok(()));
            }
            cx.run(Task::Apply(ApplyTask::TakeImage));
        }
    }

    pub(crate) fn image_taken(&mut self, cx: &mut Context, image: WriteImage, check: CheckImage) {
        if let Some(attempt) = &mut self.writing {
            (attempt.frees_space, self.peak) = (self.shrunk.take().is_some(), self.size);
            cx.run(Task::Image(ImageTask::Write(
                attempt.snapshot.clone(),
                image,
                check,
            )));
        }
    }

    /// Returns the attempt if its snapshot is the newest now.
    pub(crate) fn written(
        &mut self,
        cx: &Context,
        written: io::Result<Snapshot>,
    ) -> Option<Attempt> {
        let attempt = self.writing.take()?;
        self.latest = (cx.now, cx.since(attempt.began));
        // After a failure too: a file that could not be removed may be its cause.
        self.pruned = Default::default();
        let snapshot = written
            .inspect_err(|error| self.failed(cx, &attempt, error))
            .ok()?;
        let LogPosition { term, index } = snapshot.position;
        info!(
            event = "snapshot_written",
            node = cx.id.0,
            index = index.0,
            term = term.0,
            bytes = snapshot.length
        );
        // A snapshot of the leader may have overtaken this one.
        if self
            .newest
            .as_ref()
            .is_some_and(|newest| newest.position.index > index)
        {
            cx.mark(Marker::OwnSnapshotOvertaken);
            return None;
        }
        let grown = self.grown.saturating_sub(attempt.covers);
        self.installed(snapshot);
        self.grown = grown;
        Some(attempt)
    }

    fn failed(&mut self, cx: &Context, attempt: &Attempt, error: &io::Error) {
        cx.mark(Marker::SnapshotWriteFailed);
        let due_at = self.grown + cx.settings.limits.log_after(self.length()) / 8;
        if attempt.frees_space {
            self.peak = u64::MAX;
        }
        if self
            .retry
            .replace((cx.now + PAUSE.max(cx.since(attempt.began)), due_at))
            .is_none()
        {
            let remedy = match error.kind() {
                io::ErrorKind::InvalidData => {
                    "correct the type of the state: the log grows until a snapshot is written"
                }
                _ => "free the disk: the log grows until a snapshot is written",
            };
            warn!(event = "snapshot_failed", node = cx.id.0, %error, remedy);
        }
    }

    /// Removes the files of older snapshots, unless they are `used`.
    pub(crate) fn prune(&mut self, cx: &mut Context, used: impl Iterator<Item = LogPosition>) {
        let Some(newest) = self.newest.as_ref().map(|newest| newest.position) else {
            return;
        };
        let kept = (
            newest,
            used.filter(|used| used.index < newest.index)
                .collect::<Vec<_>>(),
        );
        if kept != self.pruned && !self.is_pruning {
            let (used, damaged) = (kept.1.clone(), self.damaged.clone());
            cx.run(Task::Image(ImageTask::Prune {
                newest,
                used,
                damaged,
            }));
            (self.pruned, self.is_pruning) = (kept, true);
        }
    }

    pub(crate) fn pruned(&mut self) {
        self.is_pruning = false;
    }
}
