//! The model of an explored node's log on disk.
//!
//! An entry is only a term and an optional membership change. A leader creates at most one entry
//! per index in its term, so index and term already identify a command.

use raft_core::log::{Append, Change, Entries, LogAction, StoredLog};
use raft_core::message::AppendEntries;
use raft_core::{Action, LogIndex, LogPosition, Membership, Message, Term};
use serde::Serialize;

use super::bounds::Bounds;
use super::ensure::ensure;
use super::ranges::{covers, is_carried};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub(super) struct Entry {
    pub(super) term: Term,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) change: Option<Change>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Log {
    /// The last compacted entry, which precedes `entries`.
    pub(super) base: LogPosition,
    /// The membership at `base`.
    members: Membership,
    pub(super) entries: Vec<Entry>,
    /// The end of the newest snapshot.
    pub(super) snapshot: LogPosition,
    /// The last entry that was reported as committed. This is volatile state.
    pub(super) committed: LogIndex,
    /// The pending writes of a slow log, and the actions that depend on them. The first element is
    /// a write.
    pub(super) waiting: Vec<Action>,
    /// The last commit in `waiting` that this node has counted as a leader.
    pub(super) counted: Option<LogPosition>,
    /// Whether [keys](super::key::Key) include what a leader sends next. Only the liveness check
    /// depends on that.
    pub(super) exact: bool,
    /// Whether heartbeat acknowledgements have any effect.
    pub(super) counts_acks: bool,
    /// Whether leadership transfers are explored. They depend on how far the target's log matches.
    pub(super) transfers_leadership: bool,
}

impl Log {
    pub(super) fn new(members: Membership, exact: bool, bounds: &Bounds) -> Log {
        Log {
            base: LogPosition::default(),
            members,
            entries: Vec::new(),
            committed: LogIndex(0),
            waiting: Vec::new(),
            counted: None,
            exact,
            counts_acks: bounds.counts_acks(),
            transfers_leadership: bounds.transfers_leadership(),
            snapshot: LogPosition::default(),
        }
    }

    /// The log that the node finds after a restart.
    pub(super) fn stored(&self) -> Result<StoredLog, String> {
        let mut log = StoredLog::behind(self.base, self.members.clone());
        if self.snapshot.index.0 > 0 {
            // Snapshots are never combined with membership changes.
            let found = log.with_snapshot(self.snapshot, self.members.clone());
            log = found.map_err(|error| format!("Durability: {error}"))?;
        }
        for Entry { term, change } in &self.entries {
            let entries = Entries {
                term: *term,
                count: 1,
            };
            log.append(entries, *change)
                .map_err(|error| format!("LogMatching: {error}"))?;
        }
        Ok(log)
    }

    pub(super) fn last(&self) -> LogPosition {
        LogPosition {
            term: self.entries.last().map_or(self.base.term, |last| last.term),
            index: LogIndex(self.base.index.0 + self.entries.len() as u64),
        }
    }

    pub(super) fn position(&self, index: LogIndex) -> Option<LogPosition> {
        let term = match index.0.checked_sub(self.base.index.0)? {
            0 => self.base.term,
            offset => self.entries.get(offset as usize - 1)?.term,
        };
        Some(LogPosition { term, index })
    }

    /// The number of commands, which excludes membership changes and the no-op entry that starts
    /// each term.
    pub(super) fn commands(&self) -> u64 {
        let before = [self.base.term].into_iter();
        let before = before.chain(self.entries.iter().map(|entry| entry.term));
        let entries = self.entries.iter().zip(before);
        let commands =
            entries.filter(|(entry, before)| entry.term == *before && entry.change.is_none());
        // Each term up to the base has at most one no-op entry.
        let compacted = self.base.index.0.saturating_sub(self.base.term.0);
        commands.count() as u64 + compacted
    }

    pub(super) fn changes(&self) -> u64 {
        let changes = self.entries.iter().filter(|entry| entry.change.is_some());
        changes.count() as u64
    }

    /// Deletes the entries that the newest snapshot contains.
    pub(super) fn compact(&mut self) {
        let deleted = self.snapshot.index.0.saturating_sub(self.base.index.0);
        self.entries.drain(..deleted as usize);
        self.base = self.snapshot;
    }

    /// Replaces the log with the newest snapshot.
    pub(super) fn install(&mut self, position: LogPosition) -> Result<(), String> {
        ensure(position == self.snapshot, || {
            format!(
                "Durability: {position:?} is installed, but the snapshot ends with {:?}",
                self.snapshot
            )
        })?;
        self.entries.clear();
        self.base = position;
        self.committed = position.index;
        Ok(())
    }

    /// Queues an action behind the pending writes. A response that a queued one covers is dropped.
    /// So is a leader's `AppendEntries`, because the explorer [publishes the whole
    /// log](super::ranges) instead.
    pub(super) fn wait(&mut self, action: Action) {
        let sent = |waiting: &Action| match (waiting, action) {
            (
                Action::Send { to, message },
                Action::Send {
                    to: other,
                    message: new,
                },
            ) => *to == other && covers(message, &new),
            _ => false,
        };
        let waits = match &action {
            Action::Send {
                message: Message::AppendEntries(_),
                ..
            } => false,
            Action::Send { message, .. } => is_carried(message) && !self.waiting.iter().any(sent),
            _ => true,
        };
        if waits {
            self.waiting.push(action);
        }
    }

    /// Removes the oldest pending write, together with the actions that precede the next write.
    pub(super) fn next_write(&mut self) -> Vec<Action> {
        let next = self
            .waiting
            .iter()
            .skip(1)
            .position(|action| appends(action).is_some());
        let end = next.map_or(self.waiting.len(), |next| next + 1);
        let actions: Vec<Action> = self.waiting.drain(..end).collect();
        self.counted
            .take_if(|&mut through| actions.contains(&Action::Log(LogAction::Commit { through })));
        actions
    }

    /// The log once all pending writes have completed.
    pub(super) fn in_memory(&self) -> Log {
        self.after(self.waiting.len())
    }

    /// The part of the log that a leader may have sent. Entries may overtake a pending write, but
    /// the commit index may not.
    pub(super) fn sent(&self) -> Log {
        let commits = |action: &Action| matches!(action, Action::Log(LogAction::Commit { .. }));
        let first = self.waiting.iter().position(commits);
        self.after(first.unwrap_or(self.waiting.len()))
    }

    fn after(&self, actions: usize) -> Log {
        let mut log = self.clone();
        for action in &self.waiting[..actions] {
            if let Some(append) = appends(action) {
                log.append(append, append.entries.count);
            }
            if let Action::Log(LogAction::Commit { through }) = action {
                log.committed = through.index;
            }
        }
        log
    }

    /// Writes the first `written` of the new entries.
    pub(super) fn append(&mut self, append: &Append, written: u32) {
        let keep = append.after.0.saturating_sub(self.base.index.0);
        self.entries.truncate(keep as usize);
        let entry = Entry {
            term: append.entries.term,
            change: append.change,
        };
        let new = core::iter::repeat_n(entry, written as usize);
        self.entries.extend(new);
    }

    /// Checks a write before it begins. `durable` is the term on the disk.
    pub(super) fn check(&self, append: &Append, durable: Term) -> Result<(), String> {
        let Append { after, entries, .. } = append;
        ensure(entries.term <= durable, || {
            format!("Durability: {append:?} is written while the disk holds term {durable}")
        })?;
        ensure(*after >= self.committed, || {
            format!("StateMachineSafety: {append:?} deletes committed entries")
        })?;
        let Some(before) = self.position(*after) else {
            return Err(format!("LogMatching: {append:?} leaves a gap"));
        };
        ensure(before.term <= entries.term, || {
            format!("LogMatching: {append:?} follows {before:?}")
        })?;
        // Section 5.3: only a conflict deletes entries.
        let next = self.position(LogIndex(after.0 + 1));
        ensure(next.is_none_or(|next| next.term != entries.term), || {
            format!("LogMatching: {append:?} deletes an entry that it contains")
        })
    }

    /// The messages that cover the whole log: one for each run of entries with the same term.
    pub(super) fn published(&self, message: AppendEntries) -> Vec<AppendEntries> {
        let mut messages: Vec<AppendEntries> = Vec::new();
        if self.base.index > LogIndex(0) {
            messages.push(AppendEntries {
                prev_log: self.base,
                compacted: true,
                ..message
            });
        }
        for (offset, Entry { term, change }) in self.entries.iter().enumerate() {
            match messages.last_mut() {
                Some(run)
                    if !run.compacted
                        && run.entries.term == *term
                        && run.change.or(*change).is_none() =>
                {
                    run.entries.count += 1;
                }
                _ => messages.push(AppendEntries {
                    prev_log: self
                        .position(LogIndex(self.base.index.0 + offset as u64))
                        .unwrap_or_default(),
                    entries: Entries {
                        term: *term,
                        count: 1,
                    },
                    change: *change,
                    ..message
                }),
            }
        }
        messages
    }
}

pub(super) const fn appends(action: &Action) -> Option<&Append> {
    match action {
        Action::Log(LogAction::Append(append)) => Some(append),
        _ => None,
    }
}
