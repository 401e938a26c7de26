//! The accessors of [`Components`], and the check of its invariants.

use std::time::Duration;

use raft_core::{LogIndex, NodeId};

use super::Components;
use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::identity::OwnLog;
use crate::member::leadership::slow::Fitness;
use crate::member::replication::activation;
use crate::member::state_writer::StateWriter;
use crate::member::status::report::stats::LogStatus;
use crate::stamp::Stamp;

impl Fitness for Components {
    fn is_caught_up(&self, cx: &Context) -> bool {
        self.health.lag.is_caught_up(cx, self.applied())
    }

    fn should_not_lead(&self, cx: &Context, id: NodeId) -> bool {
        self.comparisons.divergence().should_not_lead(cx, id)
    }

    fn is_exporting(&self) -> bool {
        self.snapshots.is_exporting()
    }

    fn is_export_blocked(&self, cx: &Context) -> bool {
        let exports = self.snapshots.compaction.exports.as_ref();
        exports.is_some_and(|exports| exports.is_blocked(cx))
    }

    fn backlog(&self) -> usize {
        self.applier.backlog()
    }
}

impl Components {
    /// Whether the member reads from its streams. A follower stops while its disk or its state
    /// machine is behind, which slows the leader.
    ///
    /// A database without space may never catch up, and only an export from the streams can then
    /// help. So that follower reads on, and limits its backlog by dropping entries.
    pub(crate) fn accepts_streams(&self, cx: &Context) -> bool {
        let waiting = if self.replay.is_under_way() {
            self.log.entries().bytes()
        } else {
            self.log.unsynced()
        };
        let unapplied = if self.applier.awaits_space() {
            0
        } else {
            self.applier.backlog()
        };
        let backlog = (waiting + unapplied).max(self.snapshots.receiver.unwritten());
        !cx.node.is_stalled(cx.now) && (cx.leads() || backlog < cx.settings.limits.backlog)
    }

    /// `None` for a placeholder, whose record is older than its position.
    pub(crate) fn committed_record(&self, after: LogIndex) -> Option<(LogIndex, Vec<u8>)> {
        let is_new = self.book.is_committed(LogIndex(after.0 + 1));
        (is_new && self.snapshots.has_state()).then(|| self.book.committed_record())
    }

    pub(crate) fn stamped_time(&self, index: LogIndex) -> Option<Duration> {
        let entry = self.log.entries().entry(index)?;
        let stamp = Stamp::read(&mut entry.command.as_deref().unwrap_or_default());
        Some(stamp.map_or(Duration::ZERO, |stamp| stamp.time))
    }

    pub(crate) fn own_log(&self, cx: &Context) -> OwnLog {
        let committed = self.log.commit.max(self.applier.applying());
        OwnLog {
            // The position of a placeholder may never have been committed.
            committed: self.snapshots.has_state().then_some(committed),
            term_starts: self.applier.terms.starts().to_vec(),
            divergence_status: self.comparisons.divergence().of(cx, cx.id),
            cannot_export: self.snapshots.compaction.reports_no_exports(),
        }
    }

    pub(crate) fn applied(&self) -> LogIndex {
        self.applier.applied().through
    }

    /// Whether the state machine has applied a request of this log.
    pub(crate) fn has_begun(&self) -> bool {
        self.applied() > LogIndex(0) && self.applier.applied().has_begun
    }

    /// Whether the state machine is a database that is missing, or is importing a snapshot.
    pub(crate) fn awaits_database(&self, cx: &Context) -> bool {
        cx.snapshot_kind.is_missing()
            || cx.snapshot_kind.pauses_for_state() && !self.applier.loading().is_empty()
    }

    pub(crate) fn is_installing(&self) -> bool {
        self.log.is_installing()
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.book.is_removed()
    }

    /// `is_settled` means that the member has carried out all actions of the core, except those
    /// that wait for a write of the log. `is_polled` means that the turn has included a call of
    /// [`poll`](Self::poll) after all of them.
    pub(crate) fn check(
        &self,
        cx: &Context,
        state_writer: &StateWriter,
        is_settled: bool,
        is_polled: bool,
    ) -> Result<(), Violation> {
        let state = cx.state();
        let last = self.log.entries().last();
        self.log.check()?;
        self.links.check()?;
        self.send_queues.check()?;
        self.applier.check(cx)?;
        self.replay.check(cx)?;
        self.requests.check(cx)?;
        self.reads.check(cx, is_polled)?;
        self.book.check(last.index)?;
        let is_disk_served = is_polled && self.disk_pause.waits_until(self.served_at).is_none();
        self.snapshots
            .check(cx, is_disk_served.then_some(self.served_at))?;
        self.space.check()?;
        self.comparisons.check(cx, is_polled)?;
        self.healer.check()?;
        self.changes.check()?;
        self.health.check(cx)?;
        if is_polled {
            self.batching.check(self.served_at)?;
            self.alarm.check(cx)?;
            self.last_state.check(cx)?;
        }
        if is_disk_served {
            self.space.announcements.check(cx)?;
        }
        ensure(
            self.log.commit.index <= state.commit(),
            "only a committed entry is stored as committed",
        )?;
        ensure(
            self.snapshots.has_state() && !cx.snapshot_kind.is_missing() || !cx.leads(),
            "a member without its state does not lead",
        )?;
        if !is_settled || self.log.is_installing() || self.log.unsynced() > 0 {
            return Ok(());
        }
        state_writer.check(last)?;
        ensure(
            last == state.last_log(),
            "the member and the core have the same last entry",
        )?;
        let base = state.log().map_or(LogIndex(0), |log| log.base().index);
        ensure(
            base <= self
                .snapshots
                .compaction
                .position()
                .unwrap_or_default()
                .index,
            "a snapshot holds all deleted entries",
        )
    }

    pub(crate) fn memory(&self) -> usize {
        let entries = self.log.entries().bytes() + self.log.entries().old.bytes();
        self.send_queues.memory()
            + entries
            + self.log.unsynced()
            + self.requests.bytes()
            + self.snapshots.receiver.unwritten()
    }

    pub(crate) fn status(&self, cx: &Context) -> LogStatus {
        let exports = self.snapshots.compaction.exports.as_ref();
        // The core's commit index also covers entries that still wait for the disk, and would hide
        // that it hangs.
        let stored = self.log.commit.max(self.applier.applying()).index;
        let mut status = LogStatus {
            cannot_export: exports.and_then(|exports| exports.status(cx)),
            last: cx.state().last_log().index,
            commit: cx.state().commit().min(stored),
            applied: self.applier.applied().through,
            snapshot: self
                .snapshots
                .compaction
                .newest()
                .map_or(LogIndex(0), |newest| newest.position.index),
            bytes: self.log.bytes(),
            has_room: !self.space.is_full(),
            sync_seconds: self.log.syncs(),
            refused: self.space.rejected(),
            removed: self.is_removed(),
            ..LogStatus::default()
        };
        self.comparisons.complete(cx, &mut status);
        activation::complete(cx, &self.book, &self.applier, &mut status);
        let mut status = self.health.complete(cx, &self.book, status);
        for member in &mut status.members {
            member.trouble = member.trouble.or(self.snapshots.starved.cause(member.id));
        }
        // Outvoted voters help to commit, but one of the others must remain to serve the clients.
        let serving = self.comparisons.divergence().trusted_voters(cx);
        status.spare_voters = status
            .spare_voters
            .map(|spare| spare.min(serving.saturating_sub(1)));
        status
    }
}
