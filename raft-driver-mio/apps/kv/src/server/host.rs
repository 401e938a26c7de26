//! Adapts [`Replicated`] to the service's [`Host`] trait, using futures that wake the service's
//! thread.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::{Command, Host, Reply, Store};
use raft_core::LogIndex;
use raft_driver_mio::{Proposal, Replicated};
use raft_replica::{CommandError, Refusal};

type Applied = Pin<Box<dyn Future<Output = Result<LogIndex, Refusal>> + Send>>;

pub(super) struct Member {
    pub(super) store: Replicated<Store>,
    waker: Waker,
    /// Whether the server still accepts connections.
    pub(super) is_listening: bool,

    /// Resolves when an entry after this index is applied.
    change: Option<(LogIndex, Applied)>,
    /// Waits for an index that is never reached, so it resolves only when the state machine stops.
    end: Option<Applied>,
}

impl Member {
    pub(super) fn new(store: Replicated<Store>, waker: Waker) -> Member {
        Member {
            end: Some(Box::pin(store.changed(LogIndex(u64::MAX)))),

            store,
            waker,
            is_listening: true,
            change: None,
        }
    }

    pub(super) fn has_stopped(&mut self) -> bool {
        let Some(end) = &mut self.end else {
            // A removed member keeps reporting its removal to clients until the node stops.
            return self.store.latest().stopped;
        };
        let outcome = poll(end, &self.waker);
        self.end.take_if(|_| outcome.is_some());
        outcome == Some(Err(Refusal::Stopped))
    }
}

fn poll<F: Future + Unpin>(future: &mut F, waker: &Waker) -> Option<F::Output> {
    match Pin::new(future).poll(&mut Context::from_waker(waker)) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

impl Host for Member {
    type Proposal = Proposal<Store>;
    type Read = Applied;

    fn propose(&mut self, command: Command, _: Duration) -> Self::Proposal {
        let proposal = self.store.proposal(command);
        proposal.in_any_order().sent_by_first_poll()
    }

    fn answer(
        &mut self,
        proposal: &mut Self::Proposal,
    ) -> Option<Result<Vec<Reply>, CommandError>> {
        poll(proposal, &self.waker)
    }

    fn abandon(&mut self, proposal: Self::Proposal) -> Result<Vec<Reply>, CommandError> {
        proposal.abandon()
    }

    fn is_latest(&self, _: Duration) -> bool {
        self.store.is_latest()
    }

    fn has_leader(&self) -> bool {
        self.store.leader().is_some()
    }

    fn attracts_retries(&self) -> bool {
        self.is_listening && self.store.is_stopping()
    }

    fn begin_read(&mut self, _: Duration) -> Applied {
        Box::pin(self.store.catch_up())
    }

    fn caught_up(&mut self, read: &mut Applied) -> Option<Result<(), Refusal>> {
        Some(poll(read, &self.waker)?.map(drop))
    }

    fn changed(&mut self, seen: LogIndex) -> Option<LogIndex> {
        if self.change.as_ref().is_none_or(|(after, _)| *after != seen) {
            let mut change: Applied = Box::pin(self.store.changed(seen));
            // Polling registers the waker. An entry that was applied earlier is detected below.
            poll(&mut change, &self.waker);
            self.change = Some((seen, change));
        }
        Some(self.store.applied()).filter(|applied| *applied > seen)
    }

    fn peek<T>(&self, look: impl FnOnce(&Store) -> T) -> Result<T, Refusal> {
        self.store.try_peek(look)
    }

    fn time(&self) -> Duration {
        self.store.time()
    }

    fn version(&self) -> u32 {
        self.store.version()
    }
}
