//! Orders actions while log writes are not yet durable.
//!
//! Syncing each write before the next action would cost one sync per proposal, and would let a slow
//! disk delay heartbeats. Instead, many steps share one sync, and actions that do not depend on a
//! write may overtake it. An entry is still never acknowledged or reported as committed before it
//! is durable.

use alloc::collections::VecDeque;
use core::ops::Add;
use core::time::Duration;

use crate::action::{Action, Append, LogAction};
use crate::engine::{Next, Payload, merge};
use crate::message::{AppendResult, Message};
use crate::shrink::Shrink;
use crate::types::{HardState, LogIndex, NodeId, Round, Term};

/// The value of `stable` when all writes are durable.
const WHOLE_LOG: LogIndex = LogIndex(u64::MAX);

/// The writes of a node's log, and the actions that wait for them.
///
/// Control actions (hard state, timers, leadership, heartbeats and votes) are never queued here,
/// and only a [former leader's campaign](Writes::delays_campaign) waits for a write. The others
/// keep their order, except that:
/// - a write may overtake queued actions, but not the installation of a snapshot;
/// - a leader's `AppendEntries` may overtake an unsynced write, if the commit index that it carries
///   has already been executed;
/// - a commit may overtake unsynced writes of later entries, unless they change the membership, and
///   the [acknowledgements](passes) of later entries;
/// - everything else waits until the writes before it are durable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Writes<I, E> {
    /// The content of each `Append` that has not been returned to the driver yet.
    pub(super) entries: VecDeque<E>,
    /// Queued actions, each with the number of writes that precede it.
    waiting: VecDeque<(u64, Action)>,
    /// How many of `waiting` send entries. Later entries must not overtake them.
    waiting_sends: usize,
    /// How many of `waiting` install a snapshot or write entries after one. No log action may
    /// overtake them.
    waiting_writes: usize,
    /// Running counts of the writes that the core has requested, that the driver has received, that
    /// the current sync covers, and that are durable.
    requested: u64,
    written: u64,
    syncing: u64,
    synced: u64,
    /// When the oldest entries in the current sync started to wait. `None` if no sync is in
    /// progress.
    pub(super) sync_since: Option<I>,
    /// The node is stalled once those entries have waited for longer than this.
    pub(super) stall_timeout: Duration,
    /// The value of `sync_since` for the next sync, if the driver has received a write during the
    /// current one.
    next_since: Option<I>,
    /// The commit index of the latest `Commit` that was executed.
    committed: LogIndex,
    /// The index up to which no unsynced write has changed the log.
    stable: LogIndex,
    /// The value of `stable` after the current sync completes.
    next_stable: LogIndex,
    /// This node, and the last term in which it has gained leadership.
    id: NodeId,
    pub(super) led: Option<Term>,
    /// The receiver, term and start of the last entries for a removed member, and the round in
    /// which they were sent.
    pub(super) sent_to_removed: Option<((NodeId, Term, LogIndex), Round)>,
}

impl<I: Copy + Ord + Add<Duration, Output = I>, E: Payload> Writes<I, E> {
    pub(super) fn new(id: NodeId, committed: LogIndex, stall_timeout: Duration) -> Self {
        Writes {
            entries: VecDeque::new(),
            waiting: VecDeque::new(),
            waiting_sends: 0,
            waiting_writes: 0,
            requested: 0,
            written: 0,
            syncing: 0,
            synced: 0,
            sync_since: None,
            stall_timeout,
            next_since: None,
            committed,
            stable: WHOLE_LOG,
            next_stable: WHOLE_LOG,
            id,
            led: None,
            sent_to_removed: None,
        }
    }

    pub(super) fn shrink(&mut self) {
        self.entries.shrink();
        self.waiting.shrink();
    }

    /// Whether all requested writes are durable, and no action is queued.
    #[inline]
    pub(super) fn is_complete(&self) -> bool {
        self.requested == self.synced && self.waiting.is_empty()
    }

    /// Whether an action must be queued while an earlier write is not yet durable.
    #[inline]
    pub(super) fn holds_back(&self, action: &Action) -> bool {
        if appends(action) {
            return self.waiting_writes > 0;
        }
        match commit_sent_with(action) {
            Some(commit) => {
                self.waiting_writes > 0 || self.waiting_sends > 0 || commit > self.committed
            }
            None => {
                action.rests_on_log() && (!self.commits_stable(action) || self.place(action) > 0)
            }
        }
    }

    /// Whether the action stores this node's vote for itself in a later term, while a commit of the
    /// term that it has led still waits. The action then waits too, and so do all later ones.
    /// `earlier` holds the actions before it that have not been queued yet.
    ///
    /// A leader counts its own copy of an entry before that is durable, and may append a membership
    /// change on the strength of that commit. If it campaigned with that log and then lost the
    /// entry in a crash, its election would rest on a commit that never happened.
    #[inline]
    pub(super) fn delays_campaign(&self, action: &Action, earlier: &[Action]) -> bool {
        matches!(action, Action::Persist(hard) if self.precedes_own_commit(hard, earlier))
    }

    #[cold]
    fn precedes_own_commit(&self, hard: &HardState, earlier: &[Action]) -> bool {
        let mut waiting = self.waiting.iter().map(|(_, action)| action).chain(earlier);
        let is_own_commit = |action: &Action| {
            let Action::Log(LogAction::Commit { through }) = action else {
                return false;
            };
            Some(through.term) == self.led
        };
        hard.voted_for == Some(self.id)
            && Some(hard.current_term) > self.led
            && waiting.any(is_own_commit)
    }

    /// Whether the action commits only durable entries. The commit index is piggybacked on later
    /// entries, and must not have to wait for their sync.
    #[inline]
    fn commits_stable(&self, action: &Action) -> bool {
        matches!(action, Action::Log(LogAction::Commit { through }) if through.index <= self.stable)
    }

    /// Where the action belongs in the queue.
    fn place(&self, action: &Action) -> usize {
        let mut waiting = self.waiting.iter();
        let last = waiting.rposition(|(_, earlier)| !passes(action, earlier));
        last.map_or(0, |last| last + 1)
    }

    /// Whether any action waits here.
    #[inline]
    pub(super) fn has_queue(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Merges the first pending action into a later one, if possible. Returns whether it did.
    pub(super) fn merge_first(&self, pending: &mut [Action]) -> bool {
        let Some((first, later)) = pending.split_first_mut() else {
            return false;
        };
        let mut is_synced = self.is_complete();
        let later = later.iter_mut().map(|action| {
            is_synced &= !appends(action);
            (is_synced, action)
        });
        merge::into_later(first, later, self.committed)
    }

    /// Queues an action, so that later ones can overtake it.
    pub(super) fn wait(&mut self, action: Action) {
        let place = self.place(&action);
        self.waiting.insert(place, (self.requested, action));
        self.requested += u64::from(appends(&action));
        self.waiting_writes += usize::from(appends(&action) || installs(&action));
        self.waiting_sends += usize::from(commit_sent_with(&action).is_some());
    }

    /// Dequeues the first action, if it is ready.
    #[inline(never)]
    pub(super) fn next_waiting(&mut self) -> Option<Action> {
        while self.has_waiting() {
            let (_, action) = self.waiting.pop_front()?;
            self.requested -= u64::from(appends(&action));
            self.waiting_writes -= usize::from(appends(&action) || installs(&action));
            self.waiting_sends -= usize::from(commit_sent_with(&action).is_some());
            let later = self
                .waiting
                .iter_mut()
                .map(|(writes, action)| (self.synced >= *writes, action));
            if !merge::into_later(&action, later, self.committed) {
                return Some(action);
            }
        }
        None
    }

    fn has_waiting(&self) -> bool {
        self.waiting.front().is_some_and(|(writes, action)| {
            let may_send = commit_sent_with(action).is_some_and(|commit| commit <= self.committed);
            self.synced >= *writes || may_send || self.commits_stable(action)
        })
    }

    /// Whether there is nothing to do until the next event arrives or the current sync completes.
    /// `pending` holds the actions that have been neither queued nor returned yet.
    pub(super) fn is_idle(&self, pending: &[Action]) -> bool {
        let begins = self.sync_since.is_none() && self.written > self.synced;
        let mut after_snapshot = false;
        let complete = self.is_complete();
        let mut reachable = pending.iter().enumerate().take_while(|(offset, action)| {
            !self.delays_campaign(action, pending.get(..*offset).unwrap_or_default())
        });
        let has_ready = reachable.any(|(offset, action)| {
            let waits = (!complete && self.holds_back(action))
                || (after_snapshot && action.rests_on_log())
                || (self.commits_stable(action)
                    && !pending
                        .iter()
                        .take(offset)
                        .all(|earlier| passes(action, earlier)));
            after_snapshot |= matches!(action, Action::Log(LogAction::InstallSnapshot { .. }));
            !waits
        });
        !begins && !self.has_waiting() && !has_ready
    }

    /// Returns a write and its entries for the driver to execute.
    #[inline]
    pub(super) fn write(&mut self, append: &Append, now: impl Fn() -> I) -> Next<E> {
        if self.sync_since.is_some() {
            self.next_since.get_or_insert_with(now);
        }
        // A commit may depend on the majority of the new membership, so it must wait until the
        // change is durable.
        let stable = append.change.map_or(append.after, |_| LogIndex(0));
        self.stable = self.stable.min(stable);
        self.next_stable = self.next_stable.min(stable);
        self.requested += 1;
        self.written += 1;
        let entries = self.entries.pop_front();
        Next::Write(*append, entries.unwrap_or_else(E::blank))
    }

    /// Tracks the commit index as the driver receives an action other than a write.
    #[inline]
    pub(super) fn carry_out(&mut self, action: &Action) {
        if let Action::Log(
            LogAction::Commit { through } | LogAction::InstallSnapshot { position: through },
        ) = action
        {
            self.committed = through.index;
        }
    }

    /// Starts a sync if there are unsynced writes and no sync is in progress. Returns whether it
    /// did.
    pub(super) fn begin_sync(&mut self, now: impl Fn() -> I) -> bool {
        let begins = self.sync_since.is_none() && self.written > self.synced;
        if begins {
            self.syncing = self.written;
            self.next_stable = WHOLE_LOG;
            self.sync_since = Some(self.next_since.take().unwrap_or_else(now));
        }
        begins
    }

    pub(super) fn synced(&mut self) {
        if self.sync_since.take().is_some() {
            self.synced = self.syncing;
            self.stable = self.next_stable;
        }
    }
}

/// Whether the action is a commit, and `earlier` acknowledges entries after it. A busy follower
/// always has such an acknowledgement that waits for the next sync. If commits waited behind it,
/// each of the follower's reads and writes would take that sync longer.
///
/// For other nodes, this is the same as a delay of that message. The commit itself still waits for
/// everything that it depends on:
/// - A truncation lowers `stable` to the last entry that it keeps, so no commit mistakes a replaced
///   entry on the disk for the new one.
/// - A membership change lowers `stable` to zero until it is durable.
/// - The installation of a snapshot, the writes after it and earlier commits wait in the queue,
///   where a commit passes none of them.
fn passes(action: &Action, earlier: &Action) -> bool {
    let (Action::Log(LogAction::Commit { through: commit }), Action::Send { message, .. }) =
        (action, earlier)
    else {
        return false;
    };
    let Message::AppendEntriesResponse(response) = message else {
        return false;
    };
    matches!(response.result, AppendResult::Matched { through } if through > commit.index)
}

fn appends(action: &Action) -> bool {
    matches!(action, Action::Log(LogAction::Append(_)))
}

fn installs(action: &Action) -> bool {
    matches!(action, Action::Log(LogAction::InstallSnapshot { .. }))
}

/// The commit index that a leader sends with entries.
fn commit_sent_with(action: &Action) -> Option<LogIndex> {
    let (_, request) = merge::sent_entries(action)?;
    Some(request.leader_commit)
}
