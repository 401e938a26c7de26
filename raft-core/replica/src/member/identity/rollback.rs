//! Detects a data directory that was restored from an old copy. It has the right disk id, but has
//! forgotten entries and votes, so it could elect a leader that is missing acknowledged writes.
//!
//! Each disk has a counter that rises after its log, term or vote has changed. A member announces a
//! value only when it is synced, and its peers store the highest one. So no crash can take a disk
//! below a value that a peer has seen: only an old copy can. The counter rises at most once a
//! second. A node whose counter went back is ignored, and gives up its disk when a peer tells it
//! so.

use std::time::Duration;

use raft_core::{HardState, LogPosition, NodeId};

use crate::files::disk_record::{DiskRecord, Sighting, TermStart};
use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::jobs::Task;
use crate::member::times;
use crate::member::wire::handshake::Counter;

/// What a member must not forget: its term, its vote and the end of its log.
pub(crate) type PersistedState = (HardState, LogPosition);

pub(super) struct Rollback {
    /// The record as it should be, and as stable storage has it.
    wanted: DiskRecord,
    stored: DiskRecord,
    process: u64,
    /// The previous process, if it has stopped in order.
    pub(super) predecessor: Option<u64>,
    /// The counter when this process started.
    started_at: u64,
    /// The state that the wanted counter covers.
    counted: PersistedState,
    writer: Writer,
    /// When the first write since the latest successful one began.
    pub(super) unrecorded_since: Option<Duration>,
}

enum Writer {
    Idle { not_before: Duration },
    Busy,
}

impl Counter {
    /// Whether this disk is older than a peer has seen it. A value from an earlier process is
    /// compared with the start of this one, because an old copy that runs for a while counts up
    /// again.
    pub(super) fn is_behind(&self, seen: &Sighting) -> bool {
        let reached = if seen.process == self.now.process {
            self.now.counter
        } else {
            self.started_at
        };
        seen.disk == self.now.disk && reached < seen.counter
    }
}

impl Rollback {
    pub(super) fn new(
        record: DiskRecord,
        persisted_state: PersistedState,
        process: u64,
    ) -> Rollback {
        Rollback {
            started_at: record.counter,
            predecessor: record.stopped,
            wanted: DiskRecord {
                stopped: None,
                ..record.clone()
            },
            stored: record,
            process,
            counted: persisted_state,
            unrecorded_since: None,
            writer: Writer::Idle {
                not_before: Duration::ZERO,
            },
        }
    }

    pub(super) fn check(&self) -> Result<(), Violation> {
        let counters = [self.started_at, self.stored.counter, self.wanted.counter];
        ensure(counters.is_sorted(), "the disk's counter never falls")
    }

    /// The random number that identifies this process.
    pub(super) fn process(&self) -> u64 {
        self.process
    }

    /// The counter to announce.
    pub(super) fn counter(&self) -> Counter {
        Counter {
            now: Sighting {
                disk: self.stored.disk,
                process: self.process,
                counter: self.stored.counter,
            },
            started_at: self.started_at,
        }
    }

    pub(super) fn seen(&self, peer: NodeId) -> Option<Sighting> {
        self.wanted.peers.get(&peer).copied()
    }

    /// Remembers a peer's counter, unless the peer has restarted with a lower one. Returns whether
    /// it has. A lower counter from the same process is almost always a delayed handshake, so that
    /// case is left to the peer, which can tell for certain.
    pub(super) fn went_back(&mut self, peer: NodeId, counter: &Counter) -> bool {
        let seen = self.wanted.peers.entry(peer).or_insert(counter.now);
        if seen.process != counter.now.process && counter.is_behind(seen) {
            return true;
        }
        if seen.disk != counter.now.disk || seen.counter < counter.now.counter {
            *seen = counter.now;
        }
        false
    }

    pub(super) fn state_loaded(&mut self) {
        self.wanted.awaits_state = false;
    }

    /// Whether the directory is a [copy](super::copies) that is not yet known to be current.
    pub(super) fn is_copy(&self) -> bool {
        self.wanted.is_copy
    }

    /// An idle writer stores this without the usual delay, because a crash before that would bring
    /// the wait back.
    pub(super) fn copy_is_current(&mut self) {
        self.wanted.is_copy = false;
        if let Writer::Idle { not_before } = &mut self.writer {
            *not_before = Duration::ZERO;
        }
    }

    /// Writes the record if it has changed. Returns when to call this again.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context,
        persisted_state: PersistedState,
        term_starts: &[TermStart],
        is_peer: impl Fn(NodeId) -> bool,
    ) -> Option<Duration> {
        let Writer::Idle { not_before } = self.writer else {
            return None;
        };
        if std::mem::replace(&mut self.counted, persisted_state) != persisted_state {
            self.wanted.counter = self.stored.counter.saturating_add(1);
        }
        self.wanted.peers.retain(|id, _| is_peer(*id));
        term_starts.clone_into(&mut self.wanted.term_starts);
        if self.wanted == self.stored {
            return None;
        }
        if cx.now < not_before {
            return Some(not_before);
        }
        self.writer = Writer::Busy;
        self.unrecorded_since.get_or_insert(cx.now);
        cx.run(Task::Record(self.wanted.clone()));
        None
    }

    /// Lets the next process prove that it succeeds this one.
    pub(super) fn record_stop(&mut self, cx: &mut Context) {
        self.wanted.stopped = Some(self.process);
        cx.run(Task::Record(self.wanted.clone()));
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.wanted.stopped.is_some()
    }

    /// Handles the result of a write. Returns whether there is a new counter to announce.
    pub(super) fn recorded(&mut self, cx: &Context, written: Option<DiskRecord>) -> bool {
        self.writer = Writer::Idle {
            not_before: cx.now + times::HOUSEKEEPING,
        };
        let before = self.stored.counter;
        if let Some(record) = written {
            self.stored = record;
            self.unrecorded_since = None;
        }
        self.stored.counter > before
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::disk_identity::DiskId;

    #[test]
    fn a_peer_is_suspected_after_a_restart_below_its_counter_but_not_for_a_delayed_handshake() {
        let persisted_state = (HardState::first_boot(), LogPosition::default());
        let mut rollback = Rollback::new(DiskRecord::new(DiskId(1), false), persisted_state, 1);
        // The peer's process, its counter at the start and now, and whether it went back.
        for (process, started_at, counter, went_back) in [
            (7, 0, 5, false),
            (7, 0, 4, false),
            (8, 4, 9, true),
            (9, 5, 5, false),
        ] {
            let now = Sighting {
                disk: DiskId(2),
                process,
                counter,
            };
            assert_eq!(
                rollback.went_back(NodeId(2), &Counter { now, started_at }),
                went_back
            );
        }
    }
}
