//! The progress of the state machine, as other threads see it.

use std::mem::take;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use raft_core::LogIndex;
use raft_replica::Refusal;
use raft_replica::member::Token;

use super::promise::{Promise, Supplier, promise};

/// How far the state machine is, and the threads and tasks that wait for it.
#[derive(Default)]
pub(super) struct Readers(Mutex<Reached>);

type Waiting<K> = Vec<(K, Supplier<LogIndex>)>;

#[derive(Default)]
struct Reached {
    applied: LogIndex,
    waiting: Waiting<LogIndex>,
    /// The reads whose entry the member has not named yet.
    reads: Waiting<Token>,
    last_read: u64,
    time: Duration,
    /// When the last entry with a time was applied, or when this node began to lead: the time stands still while nobody leads.
    at: Option<Instant>,
    end: Option<Refusal>,
}

/// Before the list grows, it forgets the waits that have timed out.
fn push<K>(waiting: &mut Waiting<K>, key: K, supplier: Supplier<LogIndex>) {
    if waiting.len() == waiting.capacity() {
        waiting.retain(|(_, supplier)| supplier.is_awaited());
        waiting.reserve(waiting.len());
    }
    waiting.push((key, supplier));
}

impl Readers {
    fn lock(&self) -> MutexGuard<'_, Reached> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn applied(&self) -> LogIndex {
        self.lock().applied
    }

    /// The cluster's time: that of the last entry, and the time since it was applied.
    pub(super) fn time(&self) -> Duration {
        let reached = self.lock();
        reached.time + reached.at.map_or(Duration::ZERO, |at| at.elapsed())
    }

    pub(super) fn begin_to_lead(&self) {
        self.lock().at = Some(Instant::now());
    }

    /// Why a promise has ended without a value.
    pub(super) fn refusal(&self) -> Refusal {
        self.lock().end.unwrap_or(Refusal::Stopped)
    }

    /// Promises the index of the last applied entry, once that is `index` or a later one.
    pub(super) fn reaches(&self, index: LogIndex) -> Promise<LogIndex> {
        let (supplier, promise) = promise();
        self.supply_at(index, supplier);
        promise
    }

    /// The same for the entry that the member will name for this token.
    pub(super) fn begin_read(&self) -> (Token, Promise<LogIndex>) {
        let ((supplier, promise), mut reached) = (promise(), self.lock());
        reached.last_read += 1;
        let token = Token(reached.last_read);
        if reached.end.is_none() {
            push(&mut reached.reads, token, supplier);
        }
        (token, promise)
    }

    pub(super) fn release(&self, through: Token, index: LogIndex) {
        let named: Vec<_> = self
            .lock()
            .reads
            .extract_if(.., |(token, _)| *token <= through)
            .collect();
        for (_, supplier) in named {
            self.supply_at(index, supplier);
        }
    }

    fn supply_at(&self, index: LogIndex, supplier: Supplier<LogIndex>) {
        let mut reached = self.lock();
        let applied = reached.applied;
        if applied >= index {
            drop(reached);
            supplier.supply(applied);
        } else if reached.end.is_none() {
            push(&mut reached.waiting, index, supplier);
        }
    }

    pub(super) fn set(&self, applied: LogIndex, time: Duration) {
        let mut reached = self.lock();
        if time != reached.time {
            reached.at = Some(Instant::now());
        }
        (reached.applied, reached.time) = (applied, time);
        let ready: Vec<_> = reached
            .waiting
            .extract_if(.., |(index, _)| *index <= applied)
            .collect();
        drop(reached);
        for (_, supplier) in ready {
            supplier.supply(applied);
        }
    }

    pub(super) fn stop(&self, reason: Refusal) {
        let mut reached = self.lock();
        reached.end.get_or_insert(reason);
        let ended = (take(&mut reached.waiting), take(&mut reached.reads));
        // The lock goes first: a waker may poll its task at once.
        drop(reached);
        drop(ended);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_that_have_ended_take_no_memory() {
        let readers = Readers::default();
        let mut patient = readers.reaches(LogIndex(1));
        for _ in 0..1_000 {
            drop(readers.reaches(LogIndex(1)));
        }
        assert!(readers.lock().waiting.len() < 10);
        readers.set(LogIndex(1), Duration::ZERO);
        assert_eq!(patient.take(), Some(LogIndex(1)));
    }
}
