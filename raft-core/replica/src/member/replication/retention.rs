//! Which entries stay although a snapshot holds them.
//!
//! A short tail stays in memory, for followers that lag a little. For a follower that lags more, or fetches a snapshot, a leader keeps
//! the entries of two more snapshots on its disk. So a follower whose link carries the writes needs one snapshot, and a slower one
//! costs no memory.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::{Event, LogIndex, LogPosition};

use super::log::Log;
use crate::member::context::Context;

/// The tail is this part of the limit of the log.
const TAIL: u64 = 8;
/// How often entries are deleted while a follower catches up, and how long they wait for followers if the disk needs room.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Retention {
    /// The last entry of the newest snapshot, and when it was written.
    snapshot: (LogIndex, Duration),
    /// The entry before the tail, once it is known.
    tail: Option<LogIndex>,
    /// Earlier snapshots whose later entries may stay, each with the size of the entries up to the next one.
    earlier: VecDeque<(LogIndex, u64)>,
    /// Whether the state has shrunk, so that no entry should stay.
    frees_space: bool,
    /// The latest snapshot before which all files were removed.
    emptied: LogIndex,
    next_deletion: Duration,
}

impl Retention {
    pub(super) fn installed(snapshot: LogIndex) -> Retention {
        Retention {
            snapshot: (snapshot, Duration::ZERO),
            ..Retention::default()
        }
    }

    /// A new snapshot `covers` this many bytes of entries. `between` is the usual size of the entries between two snapshots.
    pub(super) fn written(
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
        (self.snapshot, self.tail) = ((snapshot, cx.now), None);
        (self.frees_space, self.next_deletion) = (frees_space, cx.now);
    }

    /// Old entries on the disk are unreadable. Followers get a snapshot instead.
    pub(super) fn give_up(&mut self) {
        self.frees_space = true;
    }

    /// Whether a lack of room would make more files go.
    pub(super) fn keeps_any(&self) -> bool {
        self.emptied < self.snapshot.0
    }

    /// Deletes the entries that need not stay. `followers` are the last entries that they have, or will have with their snapshot.
    pub(super) fn trim(
        &mut self,
        cx: &mut Context,
        log: &mut Log,
        needs_room: bool,
        followers: impl Fn(&Context) -> Vec<LogIndex>,
    ) {
        let (snapshot, empties) = (self.snapshot.0, needs_room || self.frees_space);
        let base = cx.state().log().map_or(snapshot, |log| log.base().index);
        let is_due = self.tail.is_none_or(|tail| tail > base) && self.next_deletion <= cx.now;
        if !self.keeps_any() || !empties && !is_due {
            return;
        }
        self.next_deletion = cx.now + PAUSE;
        let tail = *self
            .tail
            .get_or_insert_with(|| log.before(snapshot, cx.settings.limits.log / TAIL));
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
        let (in_memory, on_disk) = if empties {
            (snapshot, snapshot)
        } else {
            (tail, tail.min(needed))
        };
        let at = |index| {
            let term = cx.state().log()?.term_at(index)?;
            Some((
                LogPosition { term, index },
                cx.state().members_at(index)?.clone(),
            ))
        };
        let (Some(in_memory), Some((position, members))) = (at(in_memory), at(on_disk)) else {
            return;
        };
        log.forget(cx, in_memory.0, in_memory.1);
        if empties {
            self.emptied = snapshot;
            log.end_segment(position);
        }
        if empties || is_due && on_disk > base {
            cx.step(Event::Compacted { through: on_disk });
            log.delete(position, members);
            log.measure_again();
        }
    }
}
