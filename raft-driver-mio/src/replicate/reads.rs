//! Reads the replicated state, and waits for it to change.

use std::sync::Arc;
use std::time::Duration;

use raft_core::LogIndex;
use raft_replica::{Refusal, Storage};

use super::oneshot::wait;
use super::{CALL_TIMEOUT, Replicated};
use crate::command::Turn;

/// # Reads
impl<S: Storage> Replicated<S> {
    /// Performs a linearizable read: the state includes every command that completed on any member
    /// before this call.
    ///
    /// `look` runs on the calling thread, and blocks the state machine. Keep it short, or clone
    /// what you need.
    ///
    /// # Errors
    ///
    /// [`Refusal::NoLeader`] after 30 seconds, [`Refusal::Stopped`], [`Refusal::Removed`],
    /// [`Refusal::WrongState`], [`Refusal::Nested`].
    pub fn read<T>(&self, look: impl FnOnce(&S) -> T) -> Result<T, Refusal> {
        self.shared.scope.check_outside()?;
        if self.is_latest() {
            return self.try_peek(look);
        }
        let latest = wait(&mut Box::pin(self.catch_up()), CALL_TIMEOUT);
        latest.unwrap_or(Err(Refusal::NoLeader))?;
        self.try_peek(look)
    }

    /// The asynchronous version of [`read`](Replicated::read), for any runtime. It is cancel safe.
    /// While the state machine is busy, the future is pending. `look` runs on the thread that polls
    /// it.
    ///
    /// # Errors
    ///
    /// [`Refusal::NoLeader`] after 30 seconds, [`Refusal::Stopped`], [`Refusal::Removed`],
    /// [`Refusal::WrongState`], [`Refusal::Nested`].
    pub async fn read_async<T>(&self, look: impl FnOnce(&S) -> T) -> Result<T, Refusal> {
        let seen = self.timeouts.limit(self.reading(look)).await;
        seen.unwrap_or(Err(Refusal::NoLeader))
    }

    /// Like [`read_async`](Replicated::read_async), but without a timeout.
    ///
    /// # Errors
    ///
    /// [`Refusal::Stopped`], [`Refusal::Removed`], [`Refusal::WrongState`], [`Refusal::Nested`].
    pub async fn reading<T>(&self, look: impl FnOnce(&S) -> T) -> Result<T, Refusal> {
        self.shared.scope.check_outside()?;
        if !self.is_latest() {
            self.catch_up().await?;
        }
        self.peeking(look).await
    }

    /// Whether this member holds the lease and has applied every committed entry. No other node can
    /// commit during the lease, so the local state is then up to date.
    pub fn is_latest(&self) -> bool {
        self.shared.readers.is_latest(self.node.shared())
    }

    /// Waits until this member has applied every command that completed before this call, so that a
    /// following [`peek`](Replicated::peek) is linearizable. The future has no timeout, and is
    /// cancel safe.
    ///
    /// # Errors
    ///
    /// [`Refusal::Stopped`], [`Refusal::Removed`]. [`Refusal::WrongState`] comes only after the
    /// member has caught up.
    pub fn catch_up(&self) -> impl Future<Output = Result<LogIndex, Refusal>> + Send + use<S> {
        let (applied, input) = self.shared.readers.begin_read(self.node.shared());
        if let Some(input) = input {
            self.node.requests().enqueue(input);
            self.node.requests().schedule(Turn::NodeThread);
        }
        let readers = Arc::clone(&self.shared.readers);
        let node = Arc::clone(self.node.shared());
        async move {
            let applied = applied.await.ok_or_else(|| readers.refusal())?;
            if node.with_view(|view, _| view.has_wrong_state) {
                Err(Refusal::WrongState)
            } else {
                Ok(applied)
            }
        }
    }

    /// Reads this member's local state, which may be stale. This blocks while the state machine is
    /// busy.
    ///
    /// After the member has stopped, this still shows its last state.
    ///
    /// # Panics
    ///
    /// Panics if the state machine has panicked, because its state may be inconsistent, if it has
    /// failed to load a snapshot of 1 MiB or more, or if one of its methods makes this call.
    /// [`try_peek`](Replicated::try_peek) returns an error instead.
    pub fn peek<T>(&self, look: impl FnOnce(&S) -> T) -> T {
        match self.try_peek(look) {
            Ok(seen) => seen,
            Err(refusal @ Refusal::Nested) => panic!("`peek`: {refusal}"),
            Err(_) => panic!(
                "the state machine has panicked or has failed to load a snapshot, and its state may be inconsistent: see Handle::failure"
            ),
        }
    }

    /// Like [`peek`](Replicated::peek), but returns an error instead of panicking.
    ///
    /// # Errors
    ///
    /// [`Refusal::Stopped`] if the state machine has panicked, and
    /// [`failure`](crate::Handle::failure) reports where. [`Refusal::Nested`] inside one of its
    /// methods.
    pub fn try_peek<T>(&self, look: impl FnOnce(&S) -> T) -> Result<T, Refusal> {
        self.shared.peek(look)
    }

    /// The asynchronous version of [`try_peek`](Replicated::try_peek), for any runtime. While the
    /// state machine is busy, the future is pending. It is cancel safe, and `look` runs on the
    /// thread that polls it.
    ///
    /// # Errors
    ///
    /// As for `try_peek`.
    pub async fn peeking<T>(&self, look: impl FnOnce(&S) -> T) -> Result<T, Refusal> {
        self.shared.peeking(look).await
    }

    /// The state machine [version](raft_replica::StateMachine::VERSION) that is active, as of this
    /// member's last applied entry. This never blocks.
    ///
    /// Inside a closure of `read` or `peek`, it is the version of the state that the closure sees.
    pub fn version(&self) -> u32 {
        self.shared.version()
    }

    /// This member's estimate of the cluster time ([`At::time`](raft_replica::At::time)). It stands
    /// still while no leader is known. A follower needs up to an election timeout to notice the
    /// loss of its leader, so the estimate can step back by that much.
    pub fn time(&self) -> Duration {
        self.shared.readers.time()
    }

    /// The index of the last entry that this member has applied.
    pub fn applied(&self) -> LogIndex {
        self.shared.readers.applied()
    }

    /// False while this member waits for the cluster's state. A database has its state right after
    /// a restart, when [`applied`](Replicated::applied) may still be 0. Never blocks.
    pub fn has_state(&self) -> bool {
        self.shared.has_state()
    }

    /// Waits until this member has applied an entry after `seen`, and returns its applied index.
    /// Returns `None` on timeout, and immediately if the member has stopped.
    /// [`try_wait`](Replicated::try_wait) distinguishes the two.
    pub fn wait(&self, seen: LogIndex, timeout: Duration) -> Option<LogIndex> {
        match self.try_wait(seen, timeout) {
            Err(refusal @ Refusal::Nested) => panic!("`wait`: {refusal}"),
            applied => applied.ok().flatten(),
        }
    }

    /// Like [`wait`](Replicated::wait), but returns `None` only on timeout.
    ///
    /// # Errors
    ///
    /// [`Refusal::Stopped`], [`Refusal::Removed`]: no entry will follow. [`Refusal::Nested`] if it
    /// would block inside the state machine.
    pub fn try_wait(&self, seen: LogIndex, timeout: Duration) -> Result<Option<LogIndex>, Refusal> {
        if !timeout.is_zero() && self.applied() <= seen {
            self.shared.scope.check_outside()?;
        }
        wait(&mut std::pin::pin!(self.changed(seen)), timeout).transpose()
    }

    /// The asynchronous version of [`wait`](Replicated::wait), for any runtime. It has no timeout,
    /// and is cancel safe.
    ///
    /// To miss no change, get `seen` from [`applied`](Replicated::applied) before you read the
    /// state. Not every entry changes the state.
    ///
    /// # Errors
    ///
    /// [`Refusal::Stopped`], [`Refusal::Removed`]: no entry will follow.
    pub fn changed(
        &self,
        seen: LogIndex,
    ) -> impl Future<Output = Result<LogIndex, Refusal>> + Send + use<S> {
        let readers = Arc::clone(&self.shared.readers);
        let applied = readers.reaches(LogIndex(seen.0.saturating_add(1)));
        async move { applied.await.ok_or_else(|| readers.refusal()) }
    }
}
