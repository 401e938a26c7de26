//! When a follower needs the leader's snapshot, and whether it can accept one. A follower that is
//! short of space may have to drop entries, or delete its own files, before the snapshot fits.
//!
//! A follower deletes its files only if the leader's snapshot is more up to date than its log. It
//! then cannot lead until it has installed a snapshot.
//!
//! It deletes them only if that snapshot would then fit. A *placeholder*, which is a snapshot
//! without state, records the position of the awaited one across restarts. A follower with a
//! database deletes only its log, and only if it cannot compact that with a checkpoint.

use raft_core::message::AppendEntries;
use raft_core::{LogIndex, LogPosition, NodeId};

use super::Snapshots;
use crate::member::context::Context;
use crate::member::links::Links;
use crate::member::replication::applier::Applier;
use crate::member::replication::log::Log;
use crate::member::reserve::Role;
use crate::member::space::Space;
use crate::member::space::policy::Level;
use crate::member::times;
use crate::member::wire::frames::ControlMessage;
use crate::member::wire::handshake::History;

/// A follower that is short of space may need a snapshot of its own for every few entries that it
/// catches up. After this many, while the leader's commit index stands still, it asks for the
/// leader's snapshot instead.
const MAX_EARLY_SNAPSHOTS: u32 = 2;

impl Snapshots {
    /// Whether a follower may store the entries of this message, as far as snapshots are concerned.
    pub(crate) fn admit_entries(
        &mut self,
        cx: &Context,
        space: &Space,
        message: &AppendEntries,
    ) -> bool {
        self.receiver.observe_leader(cx, message);
        if message.leader_commit > self.leader_commit {
            self.leader_commit = message.leader_commit;
            self.early_snapshots = 0;
        }
        // The core stores nothing of these, and its refusal is what makes the leader offer a
        // snapshot.
        if message.entries.count == 0 || message.prev_log.index > cx.state().last_log().index {
            return true;
        }
        // More entries would cause a snapshot of this member's own, and that would not fit beside
        // the download.
        let saves_space = space.level() >= Level::Compact && !self.receiver.is_idle();
        self.has_state() && (!saves_space || message.compacted)
    }

    /// Whether the snapshot that would replace the dropped entries does not come. Without those
    /// entries, this member could not open the session in which its clients delete data. A database
    /// would grow by them.
    pub(crate) fn awaits_in_vain(&self, cx: &Context) -> bool {
        cx.snapshot_kind.snapshot_holds_state()
            && self.ticks_without_space >= times::USE_RESERVE_TIMEOUTS
    }

    pub(crate) fn size_announced(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        leader: NodeId,
        position: LogPosition,
        bytes: u64,
    ) {
        self.receiver.size_announced(position, bytes);
        // A new leader may not know that the awaited entry is committed, and may need this member
        // to commit anything. An earlier leader must not learn of it: the control message has no
        // term, so a successor without that entry could still depose it.
        if let Some(awaited) = self
            .compaction
            .awaits()
            .filter(|awaited| *awaited > position)
            && cx.state().leader() == Some(leader)
        {
            links.send_control(cx, leader, ControlMessage::Committed(awaited));
        }
    }

    pub(crate) fn offered(&mut self, cx: &mut Context, from: NodeId, position: LogPosition) {
        let is_acceptable = if self.has_state() {
            self.uncompared_leader = (!is_history_compared(cx, from)).then_some(from);
            self.uncompared_leader.is_none()
        } else {
            // The core does not install a snapshot whose last entry is in its log.
            position.index > cx.state().last_log().index || is_beyond_log(cx, position)
        };
        if is_acceptable {
            self.receiver.offered(cx, from, position);
        }
    }

    /// The core asks for a snapshot only if the leader has deleted the entries. This covers the
    /// followers that cannot use them.
    pub(super) fn request_if_needed(&mut self, cx: &mut Context, links: &mut Links, space: &Space) {
        let mut at_least = cx.state().last_log();
        let lags = self.leader_commit > at_least.index;
        let is_compacting = self.compaction.is_writing() && !self.compaction.has_failed();
        let lacks_space = lags && space.level() >= Level::Throttle;
        self.ticks_without_space = if !lacks_space {
            0
        } else if is_compacting || self.receiver.is_downloading() {
            self.ticks_without_space
        } else {
            self.ticks_without_space.saturating_add(1)
        };
        let is_too_slow = lags && self.early_snapshots >= MAX_EARLY_SNAPSHOTS;
        let needs_snapshot = !self.has_state()
            || self.ticks_without_space >= times::ASK_FOR_SNAPSHOT_TIMEOUTS
            || is_too_slow;
        if let Some(leader) = cx.known_leader().filter(|_| needs_snapshot) {
            at_least.index.0 += 1;
            // An earlier snapshot of a later term may end before the placeholder, and could not be
            // installed.
            let awaited = self
                .compaction
                .awaits()
                .filter(|position| position.term > at_least.term);
            let at_least = awaited.unwrap_or(at_least);
            self.receiver.request(cx, links, leader, at_least);
        }
    }

    /// Begins the download that the leader has offered, or first makes space for it.
    pub(crate) fn respond_to_offer(
        &mut self,
        cx: &mut Context,
        log: &Log,
        space: &Space,
        applier: &Applier,
    ) {
        let Some(offer) = self.receiver.offer() else {
            return;
        };
        // An import without space never ends, but a later export may be smaller.
        let is_loading = !applier.loading().is_empty() && !applier.awaits_space();
        let is_settled = self.is_settled(log) && log.unsynced() == 0 && !is_loading;
        if space.level() >= Level::Compact && !is_settled {
            return;
        }
        // The announced size counts only after a download has run out of space, or a snapshot of
        // this member's own state has failed. In the latter case, a download that must fail would
        // last until the member has stored the entries in its reserve. It would then need no
        // snapshot, and stay full.
        let is_out_of_space = self.receiver.is_out_of_space();
        let cannot_compact =
            cx.snapshot_kind.snapshot_holds_state() && self.compaction.has_failed();
        let Some(size) = offer.size.filter(|_| is_out_of_space || cannot_compact) else {
            return self.receiver.begin(cx, offer);
        };
        let usage = space.usage();
        let needed = size.saturating_add(usage.reserve.deletions(Role::Leader));
        let would_fit = if cx.snapshot_kind.snapshot_holds_state() {
            usage.could_hold(size)
        } else {
            // A database stays, so only the log is freed. A checkpoint does that too, unless it
            // fails or the entries are uncommitted.
            (self.compaction.has_failed() || self.compaction.growth() == 0)
                && !cx.snapshot_kind.is_missing()
                && needed <= log.free().saturating_add(log.bytes())
        };
        if log.free() < needed && would_fit && self.has_state() && is_beyond_log(cx, offer.position)
        {
            self.receiver.abandon();
            self.compaction.discard_state(cx, offer.position);
        } else if is_out_of_space && log.free() <= size {
            self.receiver.abandon();
        } else {
            self.receiver.begin(cx, offer);
        }
    }
}

/// A snapshot overwrites the committed entries, so they must first have been
/// [compared](crate::member::identity::lost_writes) with the leader's. The core repeats its request
/// for the snapshot.
fn is_history_compared(cx: &Context, leader: NodeId) -> bool {
    let commit = cx.state().commit();
    let term = cx.state().current_term();
    let is_compared = |history: &History| history.leads >= Some(term) && history.commit >= commit;
    let history = cx
        .handshakes
        .get(&leader)
        .and_then(|(handshake, _)| handshake.history.as_ref());
    commit == LogIndex(0) || history.is_some_and(is_compared)
}

/// Whether a log that ends with this entry is more up to date than this member's. It may be
/// shorter, if this member has a tail of entries that were never committed.
fn is_beyond_log(cx: &Context, position: LogPosition) -> bool {
    position > cx.state().last_log() && !cx.is_joining()
}
