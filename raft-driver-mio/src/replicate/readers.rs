//! Wakes the threads and tasks that wait for the state machine. [`PendingReads`] decides when a
//! read may proceed.

use std::mem::take;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use raft_core::{LogIndex, Term};
use raft_replica::Refusal;
use raft_replica::member::{Input, PendingReads, Token};

use super::oneshot::{OneshotReceiver, OneshotSender, oneshot, push};
use crate::shared::Shared;

/// The state machine's progress, and the threads and tasks that are waiting for it.
#[derive(Default)]
pub(super) struct Readers(Mutex<Progress>);

type Waiting<K> = Vec<(K, OneshotSender<LogIndex>)>;

#[derive(Default)]
struct Progress {
    applied: LogIndex,
    waiting: Waiting<LogIndex>,
    pending: PendingReads,
    /// The readers that are not ready, in the order of their tokens.
    reads: Waiting<Token>,
    /// The cluster time of the last entry.
    entry_time: Duration,
    /// The latest cluster time that is known, from an entry or a notice, with the term of its
    /// leader.
    time: (Term, Duration),
    /// When that was learned. `None` without a leader, because cluster time does not advance then.
    at: Option<Instant>,
    end: Option<Refusal>,
}

/// Wakes `ready`, and the readers that may proceed. The lock is released first, because a waker may
/// poll its task at once.
fn wake_ready(mut progress: MutexGuard<'_, Progress>, mut ready: Vec<OneshotSender<LogIndex>>) {
    let Progress { pending, reads, .. } = &mut *progress;
    let count = reads.partition_point(|(token, _)| pending.is_ready(*token));
    ready.extend(reads.drain(..count).map(|(_, sender)| sender));
    let applied = progress.applied;
    drop(progress);
    for sender in ready {
        sender.send(applied);
    }
}

impl Progress {
    /// A later leader may have an earlier time, and a node that catches up applies old entries.
    fn learn_time(&mut self, term: Term, time: Duration) {
        if (term, time) > self.time {
            self.time = (term, time);
            self.at = self.at.map(|_| Instant::now());
        }
    }
}

impl Readers {
    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn applied(&self) -> LogIndex {
        self.lock().applied
    }

    /// The cluster time: the latest one that is known, plus the time since.
    pub(super) fn time(&self) -> Duration {
        let progress = self.lock();
        let elapsed = progress.at.map_or(Duration::ZERO, |at| at.elapsed());
        progress.time.1.max(progress.entry_time) + elapsed
    }

    pub(super) fn set_time(&self, term: Term, time: Duration) {
        self.lock().learn_time(term, time);
    }

    pub(super) fn set_has_leader(&self, has_leader: bool) {
        let mut progress = self.lock();
        let since = std::mem::replace(&mut progress.at, has_leader.then(Instant::now));
        progress.time.1 += since.map_or(Duration::ZERO, |at| at.elapsed());
    }

    /// The reason why a channel was closed without a value.
    pub(super) fn refusal(&self) -> Refusal {
        self.lock().end.unwrap_or(Refusal::Stopped)
    }

    /// Returns a receiver for the applied index, which resolves once that has reached `index`.
    pub(super) fn reaches(&self, index: LogIndex) -> OneshotReceiver<LogIndex> {
        let (sender, receiver) = oneshot();
        let mut progress = self.lock();
        if progress.applied >= index {
            sender.send(progress.applied);
        } else if progress.end.is_none() {
            push(&mut progress.waiting, index, sender);
        }
        receiver
    }

    /// Whether a linearizable read may proceed at once.
    pub(super) fn is_latest(&self, node: &Shared) -> bool {
        let progress = self.lock();
        node.with_view(|view, now| progress.pending.is_latest(view, now))
    }

    /// Starts a linearizable read. Returns a receiver for the applied index, and an input if the
    /// member must obtain a read index.
    pub(super) fn begin_read(&self, node: &Shared) -> (OneshotReceiver<LogIndex>, Option<Input>) {
        let (sender, receiver) = oneshot();
        let mut progress = self.lock();
        if progress.end.is_some() {
            return (receiver, None);
        }
        // The view is taken under the lock. An older view could release the read of another thread
        // that began after it.
        let (token, input) = node.with_view(|view, now| progress.pending.begin(view, now));
        push(&mut progress.reads, token, sender);
        wake_ready(progress, Vec::new());
        (receiver, input)
    }

    pub(super) fn set_read_index(&self, token: Token, index: LogIndex) {
        let mut progress = self.lock();
        progress.pending.set_read_index(token, index);
        wake_ready(progress, Vec::new());
    }

    pub(super) fn set(&self, applied: LogIndex, term: Term, time: Duration) {
        let mut progress = self.lock();
        progress.learn_time(term, time);
        progress.applied = applied;
        progress.entry_time = time;
        progress.pending.set_applied(applied);
        let arrived = progress.waiting.extract_if(.., |(at, _)| *at <= applied);
        let arrived = arrived.map(|(_, sender)| sender).collect();
        wake_ready(progress, arrived);
    }

    /// Accepts readers again after a removal.
    pub(super) fn rejoin(&self) {
        self.lock()
            .end
            .take_if(|refusal| *refusal == Refusal::Removed);
    }

    pub(super) fn stop(&self, reason: Refusal) {
        let mut progress = self.lock();
        progress.end.get_or_insert(reason);
        let ended = (take(&mut progress.waiting), take(&mut progress.reads));
        // Release the lock first, because a waker may poll its task immediately.
        drop(progress);
        drop(ended);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_that_have_ended_take_no_memory() {
        let readers = Readers::default();
        let mut waiter = readers.reaches(LogIndex(1));
        for _ in 0..1_000 {
            drop(readers.reaches(LogIndex(1)));
        }
        assert!(readers.lock().waiting.len() < 10);
        readers.set(LogIndex(1), Term(1), Duration::ZERO);
        assert_eq!(waiter.take(), Some(LogIndex(1)));
    }
}
