//! Writes snapshots of this member's own state, one at a time, and tracks the newest one.
//! [`triggers`] decides when, [`attempts`] has the steps, and [`exporting`] decides which snapshot
//! other members get.
//!
//! Entries and older snapshots are deleted only once a newer snapshot that includes them is synced
//! and read back, or the database is synced.

mod attempts;
mod exporting;
mod triggers;

use std::time::Duration;

use raft_core::{LogIndex, LogPosition};
use tracing::warn;

use super::cost::Cost;
use super::exports::Exports;
use crate::files::StoreError;
use crate::files::snapshots::Snapshot;
use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::markers::Marker;
use crate::member::space::Space;

#[derive(Default)]
pub(crate) struct Compaction {
    state: State,
    newest: Option<Snapshot>,
    condition: Condition,
    /// The size of the committed entries after the newest snapshot.
    growth: u64,
    /// An applied entry that cannot be read from the log. The next snapshot replaces it.
    unreadable: LogIndex,
    /// Whether a follower has just asked for a newer snapshot. It repeats the request.
    is_requested: bool,
    /// The entry that a snapshot must cover [on demand](super::on_demand). A failed attempt resets
    /// it.
    pub(super) demanded: LogIndex,
    state_size: StateSize,
    /// When the previous attempt ended.
    ended: Duration,
    cost: Cost,
    /// `None` unless the member sends exports.
    pub(crate) exports: Option<Exports>,
}

#[derive(Default)]
enum State {
    #[default]
    Idle,
    Writing(Attempt),
    /// The previous attempt has failed.
    Failed,
}

/// The condition of the newest snapshot.
#[derive(Clone, Copy, Default, PartialEq)]
enum Condition {
    #[default]
    Intact,
    Corrupt,
    /// It is a placeholder, or is about to be replaced by one. The member awaits the leader's
    /// snapshot of this position.
    Discarded(LogPosition),
}

/// A snapshot that is being written.
pub(crate) struct Attempt {
    pub(super) snapshot: Snapshot,
    /// The size of the entries between it and the previous one.
    pub(super) covers: u64,
    /// Whether the state has shrunk, in which case the log before the snapshot is deleted at once.
    pub(super) frees_space: bool,
    state_size: u64,
    began: Duration,
    is_retry: bool,
}

/// The size that the state machine reports for its state. It is only a hint.
#[derive(Default)]
struct StateSize {
    now: u64,
    /// The largest size since the newest snapshot.
    peak: u64,
    /// Since when a smaller snapshot would be worth writing.
    shrunk_at: Option<Duration>,
}

/// The message of a corruption error names a remedy that a running member does not need.
fn cause(error: &StoreError) -> String {
    match error {
        StoreError::SnapshotDamaged(path, _) | StoreError::LogDamaged(path, ..) => {
            format!("{} has changed", path.display())
        }
        other => other.to_string(),
    }
}

impl Compaction {
    pub(super) fn new(cx: &Context) -> Compaction {
        Compaction {
            exports: cx.snapshot_kind.sends_exports().then(Exports::default),
            ..Compaction::default()
        }
    }

    pub(super) fn check(&self, cx: &Context) -> Result<(), Violation> {
        if let State::Writing(Attempt { snapshot, .. }) = &self.state
            && !snapshot.is_placeholder()
        {
            let state = cx.state();
            let position = snapshot.position;
            let term = state.log().and_then(|log| log.term_at(position.index));
            ensure(
                position.index <= state.commit() && term.is_none_or(|term| term == position.term),
                "a snapshot is written of a committed entry",
            )?;
            ensure(
                state
                    .members_at(position.index)
                    .is_none_or(|membership| *membership == snapshot.members),
                "a snapshot holds the members as of its last entry",
            )?;
        }
        ensure(
            self.newest()
                .is_none_or(|snapshot| !snapshot.is_placeholder()),
            "a placeholder never counts as a state",
        )
    }

    /// The newest snapshot, unless it is corrupt or discarded.
    pub(crate) fn newest(&self) -> Option<&Snapshot> {
        self.newest
            .as_ref()
            .filter(|_| self.condition == Condition::Intact)
    }

    /// The position of the newest snapshot, in any condition.
    pub(crate) fn position(&self) -> Option<LogPosition> {
        self.newest.as_ref().map(|snapshot| snapshot.position)
    }

    /// The size of the newest snapshot, in any condition.
    pub(super) fn length(&self) -> u64 {
        self.newest.as_ref().map_or(0, |snapshot| snapshot.length)
    }

    pub(super) fn growth(&self) -> u64 {
        self.growth
    }

    /// An export that hangs does not count, because nothing may wait for it.
    pub(crate) fn is_writing(&self) -> bool {
        matches!(self.state, State::Writing(_))
            || self.exports.as_ref().is_some_and(Exports::is_advancing)
    }

    /// Whether the latest attempt that has ended was a failure.
    pub(crate) fn has_failed(&self) -> bool {
        matches!(
            self.state,
            State::Failed | State::Writing(Attempt { is_retry: true, .. })
        )
    }

    /// The leader's snapshot for which this member has [discarded](Self::discard_state) its state.
    pub(super) fn awaits(&self) -> Option<LogPosition> {
        match self.condition {
            Condition::Discarded(awaits) => Some(awaits),
            Condition::Intact | Condition::Corrupt => None,
        }
    }

    pub(super) fn committed(&mut self, bytes: usize) {
        self.growth += bytes as u64;
        if let Some(exports) = &mut self.exports {
            exports.size.committed(bytes as u64);
        }
    }

    pub(crate) fn set_state_size(&mut self, hint: Option<u64>) {
        self.state_size.now = hint.unwrap_or(0);
        self.state_size.peak = self.state_size.peak.max(self.state_size.now);
        if let Some(exports) = &mut self.exports {
            exports.size.set_hint(hint);
        }
    }

    /// Notices that the state has shrunk by a quarter. A smaller snapshot is then worth writing if
    /// the snapshot and the log take more than two segments, or if a full follower may have no
    /// space for the current one.
    pub(super) fn watch_state_size(&mut self, cx: &Context, space: &Space) {
        let usage = space.usage();
        let size = &mut self.state_size;
        let frees_files = usage.snapshot + usage.log > 2 * usage.reserve.whole();
        let has_shrunk = size.peak - size.now > size.peak / 4;
        let pays = has_shrunk && (frees_files || cx.peers().is_any_full());
        size.shrunk_at = pays.then(|| size.shrunk_at.unwrap_or(cx.now));
    }

    pub(super) fn entry_is_corrupt(&mut self, cx: &Context, index: LogIndex, error: &StoreError) {
        if index > self.unreadable {
            cx.mark(Marker::CorruptEntriesReplaced);
            self.unreadable = index;
            let remedy = "check the disk; a snapshot replaces these entries";
            warn!(
                event = "log_damaged",
                node = cx.id.0,
                error = cause(error),
                remedy
            );
        }
    }

    /// Replaces the snapshot and the log by a placeholder, because the leader's snapshot fits only
    /// without them. A database stays as it is.
    ///
    /// This is safe only if that snapshot is more up to date than this member's log. A majority
    /// then holds a committed entry that this member does not have, and therefore all earlier ones.
    /// Until it has installed a snapshot, the member accepts no entries, so it cannot win an
    /// election. It keeps the position of its last entry, so it votes as before.
    pub(super) fn discard_state(&mut self, cx: &Context, awaits: LogPosition) {
        let remedy = "give this member as much disk space as the others; it has no copy of the state until the leader's snapshot arrives";
        warn!(event = "state_discarded", node = cx.id.0, remedy);
        cx.mark(Marker::StateDiscarded);
        self.condition = Condition::Discarded(awaits);
        self.state = State::Idle;
    }

    /// Makes a snapshot the newest one.
    pub(super) fn adopt(&mut self, snapshot: Snapshot, growth: u64) {
        self.condition = snapshot
            .awaits
            .map_or(Condition::Intact, Condition::Discarded);
        self.newest = Some(snapshot);
        self.growth = growth;
        let holds_export = self.holds_export();
        if let (Some(exports), Some(newest), true) = (&mut self.exports, &self.newest, holds_export)
        {
            exports.add(newest);
        }
        match &mut self.state {
            State::Writing(attempt) => attempt.is_retry = false,
            state => *state = State::Idle,
        }
    }
}
