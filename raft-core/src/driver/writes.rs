//! The order of actions while the log is being written. Many steps share one sync, and no heartbeat waits for it.

use alloc::collections::VecDeque;
use core::ops::Add;
use core::time::Duration;

use crate::action::{Action, Append, LogAction};
use crate::driver::{Next, Payload, merge};
use crate::types::LogIndex;

/// Stands for a log that no unfinished write changes.
const WHOLE_LOG: LogIndex = LogIndex(u64::MAX);

/// The writes of a node's log, and the actions that wait for them.
///
/// Control actions (state, timers, leadership, heartbeats, votes) never wait here. Of the others, in their order:
/// - a write may pass actions that wait, but not a snapshot to install;
/// - a leader's entries may pass an unfinished write, if the commit index that they carry was carried out already;
/// - a commit may pass the unfinished writes of later entries, if these change no members;
/// - all else waits until the writes before it are on stable storage.
#[derive(Clone, Debug)]
pub(super) struct Writes<I, E> {
    /// The content of each `Append` that was not handed out yet.
    pub(super) entries: VecDeque<E>,
    /// Actions that wait, each with the number of writes before it.
    waiting: VecDeque<(u64, Action)>,
    /// How many of `waiting` send entries. Later entries must not pass them.
    waiting_sends: usize,
    /// How many of `waiting` install a snapshot, or write behind it. Nothing may pass them.
    waiting_writes: usize,
    /// The numbers of writes that were asked for, handed out, in the current sync, and synced.
    requested: u64,
    written: u64,
    syncing: u64,
    synced: u64,
    /// The time since which the oldest entries of the current sync wait.
    pub(super) sync_since: Option<I>,
    /// The same for the next sync, if something was handed out during this one.
    next_since: Option<I>,
    /// The commit index of the latest `Commit` that was carried out.
    committed: LogIndex,
    /// The last entry before all writes that were handed out and are not synced.
    stable: LogIndex,
    /// The same once the current sync has ended.
    next_stable: LogIndex,
}

impl<I: Copy + Ord + Add<Duration, Output = I>, E: Payload> Writes<I, E> {
    pub(super) fn new(committed: LogIndex) -> Self {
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
            next_since: None,
            committed,
            stable: WHOLE_LOG,
            next_stable: WHOLE_LOG,
        }
    }

    /// Whether everything that was asked for is on stable storage, and nothing waits.
    #[inline]
    pub(super) fn is_complete(&self) -> bool {
        self.requested == self.synced && self.waiting.is_empty()
    }

    /// Whether an action must wait for a write before it, if there is an unfinished one.
    #[inline]
    pub(super) fn holds_back(&self, action: &Action) -> bool {
        if appends(action) {
            return self.waiting_writes > 0;
        }
        match commit_sent_with(action) {
            Some(commit) => {
                self.waiting_writes > 0 || self.waiting_sends > 0 || commit > self.committed
            }
            None => action.rests_on_log() && (self.has_queue() || !self.commits_stable(action)),
        }
    }

    /// Whether the action commits entries that are on stable storage. A commit index rides on later entries, and must not
    /// wait for their sync.
    #[inline]
    fn commits_stable(&self, action: &Action) -> bool {
        matches!(action, Action::Log(LogAction::Commit { through }) if through.index <= self.stable)
    }

    /// Whether any action waits here.
    #[inline]
    pub(super) fn has_queue(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Merges the first of the actions that were not looked at into a later one, if it can.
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

    /// Lets an action wait, so that later ones may pass it.
    pub(super) fn wait(&mut self, action: Action) {
        self.waiting.push_back((self.requested, action));
        self.requested += u64::from(appends(&action));
        self.waiting_writes += usize::from(appends(&action) || installs(&action));
        self.waiting_sends += usize::from(commit_sent_with(&action).is_some());
    }

    /// The first waiting action, if nothing before it holds it back any more.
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
            let passes = commit_sent_with(action).is_some_and(|it| it <= self.committed);
            self.synced >= *writes || passes || self.commits_stable(action)
        })
    }

    /// Whether there is nothing to do before an event or the end of a sync. `pending` are the actions that were not looked at.
    pub(super) fn is_idle(&self, pending: &[Action]) -> bool {
        let begins = self.sync_since.is_none() && self.written > self.synced;
        let (mut after_snapshot, complete) = (false, self.is_complete());
        let passes = pending.iter().enumerate().any(|(offset, action)| {
            let waits = (!complete && self.holds_back(action))
                || (after_snapshot && action.rests_on_log())
                || (offset > 0 && self.commits_stable(action));
            after_snapshot |= matches!(action, Action::Log(LogAction::InstallSnapshot { .. }));
            !waits
        });
        !begins && !self.has_waiting() && !passes
    }

    /// Hands out a write, with its entries.
    #[inline]
    pub(super) fn write(&mut self, append: &Append, now: impl Fn() -> I) -> Next<E> {
        if self.sync_since.is_some() {
            self.next_since.get_or_insert_with(now);
        }
        // A commit may have counted the majority of the new members.
        let stable = append.change.map_or(append.after, |_| LogIndex(0));
        self.stable = self.stable.min(stable);
        self.next_stable = self.next_stable.min(stable);
        self.requested += 1;
        self.written += 1;
        let entries = self.entries.pop_front();
        Next::Write(*append, entries.unwrap_or_else(E::blank))
    }

    /// Notes that another action is carried out.
    #[inline]
    pub(super) fn carry_out(&mut self, action: &Action) {
        if let Action::Log(
            LogAction::Commit { through } | LogAction::InstallSnapshot { position: through },
        ) = action
        {
            self.committed = through.index;
        }
    }

    /// Begins a sync if something was written, and none is under way.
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
