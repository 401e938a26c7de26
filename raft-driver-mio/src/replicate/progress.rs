//! The progress of the state machine, as other threads see it.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use raft_core::{LogIndex, Term};
use raft_replica::Refusal;

use super::promise::{Promise, Supplier, promise};

/// How far the state machine is, for threads that wait for it, and for the stamps of a leader.
pub(crate) struct Progress {
    reached: Mutex<Reached>,
    /// The size of the committed entries that are not applied yet.
    pub(super) backlog: AtomicUsize,
    /// Whether this node is no member any more.
    is_removed: AtomicBool,
}

#[derive(Default)]
struct Reached {
    applied: LogIndex,
    waiting: Vec<(LogIndex, Supplier<LogIndex>)>,
    time: Duration,
    /// When the last entry with a time was applied, or when this node began to lead: the time stands still while nobody leads.
    at: Option<Instant>,
    version: u32,
    /// While this node leads: its term, and its last committed entry.
    led: Option<(Term, LogIndex)>,
    has_stopped: bool,
}

impl Progress {
    pub(crate) fn new() -> Progress {
        let reached = Reached {
            version: 1,
            ..Reached::default()
        };
        Progress {
            reached: Mutex::new(reached),
            backlog: AtomicUsize::new(0),
            is_removed: AtomicBool::new(false),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Reached> {
        self.reached.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn applied(&self) -> LogIndex {
        self.lock().applied
    }

    /// The cluster's time: that of the last entry, and what has passed since it was applied.
    pub(super) fn time(&self) -> Duration {
        let reached = self.lock();
        reached.time + reached.at.map_or(Duration::ZERO, |at| at.elapsed())
    }

    /// The cluster's time, and the version that all members know, as of the last applied entry.
    pub(crate) fn time_and_version(&self) -> (Duration, u32) {
        let reached = self.lock();
        (reached.time, reached.version)
    }

    /// This node begins to lead.
    pub(crate) fn begin_to_lead(&self) {
        self.lock().at = Some(Instant::now());
    }

    pub(crate) fn remove(&self) {
        self.is_removed.store(true, Ordering::Relaxed);
        self.stop();
    }

    /// Why a promise has ended without a value.
    pub(super) fn refusal(&self) -> Refusal {
        match self.is_removed() {
            true => Refusal::Removed,
            false => Refusal::Stopped,
        }
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.is_removed.load(Ordering::Relaxed)
    }

    pub(crate) fn backlog(&self) -> usize {
        self.backlog.load(Ordering::Relaxed)
    }

    pub(crate) fn add_to_backlog(&self, bytes: usize) {
        self.backlog.fetch_add(bytes, Ordering::Relaxed);
    }

    /// What this node has committed as the leader of a term, before anybody else learns of it.
    pub(crate) fn lead(&self, led: Option<(Term, LogIndex)>) {
        self.lock().led = led;
    }

    /// The term that this node leads, if everything is applied that it has committed.
    pub(super) fn latest(&self) -> Option<Term> {
        let reached = self.lock();
        let (term, committed) = reached.led?;
        (reached.applied >= committed).then_some(term)
    }

    /// Promises the index of the last applied entry, once that is `index` or a later one.
    pub(crate) fn reaches(&self, index: LogIndex) -> Promise<LogIndex> {
        let (supplier, promise) = promise();
        self.supply_at(index, supplier);
        promise
    }

    pub(crate) fn supply_at(&self, index: LogIndex, supplier: Supplier<LogIndex>) {
        let mut reached = self.lock();
        let applied = reached.applied;
        if applied >= index {
            drop(reached);
            supplier.supply(applied);
        } else if !reached.has_stopped {
            let waiting = &mut reached.waiting;
            // Before the list grows, it forgets the waits that have timed out.
            if waiting.len() == waiting.capacity() {
                waiting.retain(|(_, supplier)| supplier.is_awaited());
                waiting.reserve(waiting.len());
            }
            waiting.push((index, supplier));
        }
    }

    /// The state has started from a snapshot.
    pub(super) fn begin(&self, applied: LogIndex) {
        self.lock().applied = applied;
    }

    pub(super) fn set(&self, applied: LogIndex, time: Duration, version: u32) {
        let mut reached = self.lock();
        if time != reached.time {
            reached.at = Some(Instant::now());
        }
        (reached.applied, reached.time, reached.version) = (applied, time, version);
        let ready: Vec<_> = reached
            .waiting
            .extract_if(.., |(index, _)| *index <= applied)
            .collect();
        drop(reached);
        for (_, supplier) in ready {
            supplier.supply(applied);
        }
    }

    pub(super) fn stop(&self) {
        let mut reached = self.lock();
        reached.has_stopped = true;
        reached.waiting.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_that_have_ended_take_no_memory() {
        let progress = Progress::new();
        let mut patient = progress.reaches(LogIndex(1));
        for _ in 0..1_000 {
            drop(progress.reaches(LogIndex(1)));
        }
        assert!(progress.lock().waiting.len() < 10);
        progress.set(LogIndex(1), Duration::ZERO, 1);
        assert_eq!(patient.take(), Some(LogIndex(1)));
    }
}
