//! Which entries stay although a snapshot holds them.
//!
//! A short tail stays until the next start, for followers that lag a little. For a follower that lags more, or fetches a snapshot, a leader keeps
//! the entries of two more snapshots on its disk. So a follower whose link carries the writes needs one snapshot, and a slower one
//! costs no memory.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::{Event, LogIndex, LogPosition};

use crate::member::context::Context;
use crate::member::replication::log::Log;

/// The tail is this part of the limit of the log.
const TAIL: u64 = 8;
/// The tail is measured in this many steps.
const STEPS: u64 = 8;
/// How often entries are deleted while a follower catches up, and how long they wait for followers if the disk needs room.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Retention {
    /// The last entry of the newest snapshot, and when it was written.
    snapshot: (LogIndex, Duration),
    /// The entry before the tail.
    tail: LogIndex,
    /// Steps of committed entries: the entry before each, and its size.
    steps: VecDeque<(LogIndex, u64)>,
    /// The last entry that could not be read.
    unreadable: LogIndex,
    /// Earlier snapshots whose later entries may stay, each with the size of the entries up to the next one.
    earlier: VecDeque<(LogIndex, u64)>,
    /// Whether the state has shrunk, so that no entry should stay.
    frees_space: bool,
    /// The latest snapshot before which all files were removed.
    emptied: LogIndex,
    next_deletion: Duration,
}

impl Retention {
    pub(crate) fn installed(snapshot: LogIndex) -> Retention {
        Retention {
            snapshot: (snapshot, Duration::ZERO),
            tail: snapshot,
            ..Retention::default()
        }
    }

    /// Entries of this size were committed behind `after`.
    pub(crate) fn committed(&mut self, cx: &Context, after: LogIndex, bytes: usize) {
        match self.steps.back_mut() {
            Some((_, size)) if *size <= cx.settings.limits.log / TAIL / STEPS => {
                *size += bytes as u64
            }
            _ => self.steps.push_back((after, bytes as u64)),
        }
    }

    /// A new snapshot `covers` this many bytes of entries. `between` is the usual size of the entries between two snapshots.
    pub(crate) fn written(
        &mut self,
        cx: &Context,
        snapshot: LogIndex,
        covers: u64,
        between: u64,
        frees_space: bool,
    ) {
        self.earlier.push_back((self.snapshot.0, covers));
        while self.earlier.iter().map(|(_, bytes)| bytes).sum::<u64>()
            > (between / 2).saturating_mul(5)
        {
            self.earlier.pop_front();
        }
        (self.snapshot, self.tail) = ((snapshot, cx.now), snapshot);
        let covered = self.steps.partition_point(|(after, _)| *after < snapshot);
        let mut left = cx.settings.limits.log / TAIL;
        for (after, bytes) in self.steps.drain(..covered).rev() {
            if bytes > left {
                // The entries of a step count as equally large.
                self.tail.0 -= (self.tail.0 - after.0).saturating_mul(left).div_ceil(bytes);
                break;
            }
            (self.tail, left) = (after, left - bytes);
        }
        (self.frees_space, self.next_deletion) = (frees_space, cx.now);
    }

    /// An entry on the disk is unreadable. Followers get a snapshot instead.
    pub(crate) fn give_up(&mut self, index: LogIndex) {
        self.unreadable = self.unreadable.max(index);
    }

    /// Whether a lack of room would make more files go.
    pub(crate) fn keeps_any(&self) -> bool {
        self.emptied < self.snapshot.0
    }

    /// Deletes the entries that need not stay. `followers` are the last entries that they have, or will have with their snapshot.
    pub(crate) fn trim(
        &mut self,
        cx: &mut Context,
        log: &mut Log,
        needs_room: bool,
        followers: impl Fn(&Context) -> Vec<LogIndex>,
    ) {
        let (snapshot, tail) = (self.snapshot.0, self.tail);
        let base = cx.state().log().map_or(snapshot, |log| log.base().index);
        let empties = needs_room || self.frees_space || self.unreadable > base;
        let is_due = tail > base && self.next_deletion <= cx.now;
        if !self.keeps_any() || !empties && !is_due {
            return;
        }
        self.next_deletion = cx.now + PAUSE;
        let oldest = self
            .earlier
            .front()
            .map_or(tail, |(index, _)| *index)
            .max(base);
        let needed = followers(cx)
            .into_iter()
            .filter(|index| *index >= oldest)
            .fold(snapshot, LogIndex::min);
        let empties = empties && (needed == snapshot || cx.since(self.snapshot.1) >= PAUSE);
        let on_disk = if empties { snapshot } else { tail.min(needed) };
        let at = |index| {
            let term = cx.state().log()?.term_at(index)?;
            Some((
                LogPosition { term, index },
                cx.state().members_at(index)?.clone(),
            ))
        };
        let Some((position, members)) = at(on_disk) else {
            return;
        };
        if empties {
            self.emptied = snapshot;
            log.end_segment(position);
        }
        if empties || is_due && on_disk > base {
            cx.step(Event::Compacted { through: on_disk });
            log.delete(position, members, empties);
            log.measure_again();
        }
    }
}
