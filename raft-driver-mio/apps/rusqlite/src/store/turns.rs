//! Lets the writer and the [upkeep](super::upkeep) take turns. With SQLite's lock alone, a busy
//! writer would never let the upkeep in.

use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use std::{io, mem};

use super::schedule::LongRead;

#[derive(Default)]
pub(super) struct Turns {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    is_batch_open: bool,
    is_writer_paused: bool,
    is_closed: bool,
    request: Request,
    /// The sizes of the WAL at which the writer asks for a round, and at which it waits for one.
    early_at: Option<u64>,
    limit: Option<u64>,
    committed_at: Option<Instant>,
    has_overflowed: bool,
    /// The [debt](super::schedule::debt) since the latest round, and the one at which the writer
    /// waits for the next.
    debt: u64,
    max_debt: Option<u64>,
    /// The long reads that the next round learns of, and whether the current round has learned of
    /// any.
    long_reads: Vec<LongRead<Instant>>,
    follows_long_read: bool,
    failure: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Request {
    #[default]
    None,
    Early,
    /// The next batch waits until a whole round has run.
    Overdue,
}

/// What the writer and the readers have done before a round of upkeep.
pub(super) struct Round {
    pub(super) committed_at: Option<Instant>,
    pub(super) has_overflowed: bool,
    pub(super) debt: u64,
    pub(super) long_reads: Vec<LongRead<Instant>>,
}

impl Turns {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.changed.notify_all();
    }

    pub(super) fn begin_batch(&self) {
        let waits = |state: &mut State| {
            !state.is_batch_open && (state.is_writer_paused || state.request == Request::Overdue)
        };
        let state = self.changed.wait_while(self.state(), waits);
        state.unwrap().is_batch_open = true;
    }

    /// `wal` is the size of the WAL after a commit, and `None` after a rollback.
    pub(super) fn end_batch(&self, wal: Option<u64>, debt: u64) {
        let mut state = self.state();
        state.is_batch_open = false;
        if let Some(wal) = wal {
            state.committed_at = Some(Instant::now());
            state.debt = state.max_debt.map_or(0, |_| state.debt + debt);
            let is_in_debt = state.max_debt.is_some_and(|limit| state.debt >= limit);
            if is_in_debt || state.limit.is_some_and(|limit| wal >= limit) {
                state.request = Request::Overdue;
            } else if state.early_at.take_if(|limit| wal >= *limit).is_some() {
                state.request = state.request.max(Request::Early);
            }
        }
        // An ordinary commit wakes no thread.
        if state.is_writer_paused || state.request != Request::None {
            self.changed.notify_all();
        }
    }

    pub(super) fn note_error(&self, error: &io::Error) {
        self.state().has_overflowed |= error.kind() == io::ErrorKind::StorageFull;
    }

    /// After a failed sync, the file may lack pages that count as moved. So the member must stop,
    /// and not retry as for a full disk.
    pub(super) fn fail(&self, error: &io::Error) {
        self.state().failure = Some(format!("a checkpoint has failed: {error}"));
    }

    pub(super) fn check(&self) -> io::Result<()> {
        self.state()
            .failure
            .clone()
            .map_or(Ok(()), |failure| Err(io::Error::other(failure)))
    }

    pub(super) fn request_round(&self) {
        self.change(|state| state.request = state.request.max(Request::Early));
    }

    /// The wait for the next round is at most as long as the read was, because that round may
    /// itself wait for a long write.
    pub(super) fn end_long_read(&self, read: LongRead<Instant>) {
        let timeout = read.waits.then(|| read.began.elapsed());
        self.state().long_reads.push(read);
        if let Some(timeout) = timeout {
            self.request_round();
            let waits = |state: &mut State| {
                (state.follows_long_read || !state.long_reads.is_empty()) && !state.is_closed
            };
            drop(
                self.changed
                    .wait_timeout_while(self.state(), timeout, waits),
            );
        }
    }

    pub(super) fn close(&self) {
        self.change(|state| state.is_closed = true);
    }

    /// Waits for a request or the interval. `None` once the store is closed.
    pub(super) fn begin_round(&self, interval: Duration) -> Option<Round> {
        let waits = |state: &mut State| state.request == Request::None && !state.is_closed;
        let waited = self
            .changed
            .wait_timeout_while(self.state(), interval, waits);
        let mut state = waited.unwrap().0;
        state.is_writer_paused = mem::take(&mut state.request) == Request::Overdue;
        state.follows_long_read = !state.long_reads.is_empty();
        (!state.is_closed).then(|| Round {
            long_reads: mem::take(&mut state.long_reads),
            committed_at: state.committed_at,
            debt: mem::take(&mut state.debt),
            has_overflowed: mem::take(&mut state.has_overflowed),
        })
    }

    /// Waits for the end of the open batch, and holds the next one back for the rest of the round.
    /// False if the store is closed.
    pub(super) fn pause_writer(&self) -> bool {
        let mut state = self.state();
        state.is_writer_paused = true;
        let waits = |state: &mut State| state.is_batch_open && !state.is_closed;
        !self.changed.wait_while(state, waits).unwrap().is_closed
    }

    /// The next round begins at half of the limit, so that most of the WAL is moved while the
    /// writes continue.
    pub(super) fn end_round(&self, wal: u64, limit: Option<u64>, max_debt: Option<u64>) {
        self.change(|state| {
            state.is_writer_paused = false;
            state.follows_long_read = false;
            state.limit = limit;
            state.max_debt = max_debt;
            state.early_at = limit.map(|limit| limit / 2).filter(|half| *half > wal);
        });
    }
}
