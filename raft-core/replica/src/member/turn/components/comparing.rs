//! Connects [comparisons](crate::member::comparison) to the log: the state machine is pinned
//! exactly after the chosen entry.

use raft_core::{LogPosition, NodeId};

use super::Components;
use crate::member::context::Context;
use crate::member::markers::Marker;
use crate::member::wire::compared::Compared;

impl Components {
    /// Splits the entries up to `through` if a comparison needs the state in between, and gives the
    /// state machine the first part.
    pub(super) fn apply_compared_entries(&mut self, cx: &mut Context, through: LogPosition) {
        let Some(index) = self.comparisons.awaited() else {
            return;
        };
        if self.applier.applying().index < index
            && index < through.index
            && let Some(term) = self.log.entries().entry(index).map(|entry| entry.term)
        {
            if self.replay.is_under_way() {
                cx.mark(Marker::ComparisonSplitsReplay);
            }
            self.start_applying(cx, LogPosition { term, index });
        }
        self.pin_if_reached(cx);
    }

    fn pin_if_reached(&mut self, cx: &mut Context) {
        if self.comparisons.awaited().is_none() {
            return;
        }
        let obstacle = if self.has_state(cx) {
            self.snapshots
                .compaction
                .is_writing()
                .then_some(Compared::Busy)
        } else {
            Some(Compared::NoState)
        };
        self.comparisons
            .on_applying(cx, self.applier.applying().index, obstacle);
    }

    pub(super) fn poll_comparisons(&mut self, cx: &mut Context) {
        self.comparisons.poll(cx, &mut self.links);
        self.pin_if_reached(cx);
        self.comparisons.poll(cx, &mut self.links);
    }

    /// The stream of a snapshot has ended. The report is stored first, and in the lane that then
    /// completes the snapshot's file, so a crash cannot leave this member with a differing state
    /// that it does not know of.
    pub(crate) fn snapshot_ended(&mut self, cx: &mut Context, from: NodeId, is_complete: bool) {
        if is_complete && self.snapshots.receiver.is_receiving_from(from) {
            self.comparisons.state_received(cx, from);
        }
        self.snapshots.receiver.stream_ended(cx, from, is_complete);
    }

    /// Whether a snapshot must wait, because the memory may not hold a third copy of the state.
    pub(super) fn holds_copy_for_comparison(&self, cx: &Context) -> bool {
        self.comparisons.is_hashing() && cx.snapshot_kind.snapshot_takes_memory()
    }

    pub(super) fn tick_comparisons(&mut self, cx: &mut Context) {
        let applied = self.applier.applied();
        let is_ready = self.has_state(cx)
            && !self.is_removed()
            && !self.replay.is_under_way()
            && cx.known_leader().is_some()
            && self.health.lag.is_caught_up(cx, applied.through);
        let interval = cx.settings.compare.interval(applied.is_on_disk);
        self.comparisons.may_clone_slowly = applied.may_clone_slowly;
        self.comparisons.tick(
            cx,
            self.applier.applying().index,
            interval.filter(|_| is_ready),
        );
        self.pin_if_reached(cx);
    }
}
