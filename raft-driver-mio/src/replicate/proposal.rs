//! The future for a proposed command.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use raft_replica::{Caller, CommandError, Prepared, Refusal, StateMachine};

use super::calls::{Call, Calls, CommandResult, Conclude};
use super::oneshot::wait;
use super::timeouts::Timeouts;
use crate::command::Turn;

/// The pending result of a command. Await it on any runtime, or block on it with [`wait`](Proposal::wait).
///
/// **The future has no timeout:** without a majority, it waits until the member stops. To bound it, pass `&mut proposal` to your runtime's
/// timeout, and then call [`give_up`](Proposal::give_up) to learn whether the command may have been applied.
///
/// **Dropping the future does not cancel a command** that was already proposed, unless it is still waiting for space in the queue. A member
/// that is cut off sends the command when it returns, up to an hour later, and so can overwrite newer values. To prevent that, call
/// [`abandon`](Proposal::abandon), or use [`propose_async`](crate::Replicated::propose_async).
#[must_use = "only the result shows whether the command was applied"]
pub struct Proposal<S: StateMachine> {
    calls: Arc<Calls<S>>,
    stage: Stage<S>,
    turn: Turn,
}

enum Stage<S: StateMachine> {
    /// Not polled yet.
    New(Prepared<S>),
    Proposed(Call<S>),
    Refused(Refusal),
}

/// No field is pinned.
impl<S: StateMachine> Unpin for Proposal<S> {}

impl<S: StateMachine> Proposal<S> {
    pub(super) fn new(calls: Arc<Calls<S>>, command: &S::Command) -> Self {
        let stage = Prepared::new(command).map_or_else(Stage::Refused, Stage::New);
        let turn = Turn::NodeThread;
        Proposal { calls, stage, turn }
    }

    pub(super) fn submitted(calls: Arc<Calls<S>>, call: Result<Call<S>, Refusal>) -> Self {
        let stage = call.map_or_else(Stage::Refused, Stage::Proposed);
        let turn = Turn::NodeThread;
        Proposal { calls, stage, turn }
    }

    /// Allows later commands from this member to overtake this one, so that they can be sent without waiting for its result. Call this
    /// before the first poll.
    pub fn in_any_order(self) -> Self {
        self.map_new(Prepared::in_any_order)
    }

    fn map_new(mut self, change: impl FnOnce(Prepared<S>) -> Prepared<S>) -> Self {
        self.stage = match self.take_stage() {
            Stage::New(command) => Stage::New(change(command)),
            stage => stage,
        };
        self
    }

    /// Lets the first poll send the command itself if the node is idle, which saves waking the node's thread. Use it in an
    /// [event loop](crate::Replicated::run_event_loop). The poll may call the wakers of other futures, so hold no lock that they take.
    pub fn sent_by_first_poll(mut self) -> Self {
        self.turn = Turn::CurrentThread;
        self
    }

    fn take_stage(&mut self) -> Stage<S> {
        std::mem::replace(&mut self.stage, Stage::Refused(Refusal::Busy))
    }

    /// Blocks the calling thread until the result arrives, for at most `timeout`.
    ///
    /// # Errors
    ///
    /// [`CommandError::Refused`] if the command was not applied and never will be. Otherwise [`CommandError::Unknown`]. After a timeout it
    /// has a ticket: **the member keeps retrying the command**, and [`resume`](crate::Replicated::resume) returns its result.
    ///
    /// # Panics
    ///
    /// Panics if it would block [inside the state machine](crate::Replicated#nested-calls) for a command that was already proposed.
    pub fn wait(self, timeout: Duration) -> Result<S::Answer, CommandError> {
        self.block(timeout, |proposal, result| {
            result.unwrap_or_else(|| proposal.end(Caller::give_up))
        })
    }

    /// Blocks until the result arrives. However that ends, the member no longer retries the command.
    pub(super) fn wait_or_abandon(self, timeout: Duration) -> CommandResult<S> {
        self.block(timeout, Proposal::result_or_abandon)
    }

    /// `conclude` gets `None` after a timeout.
    fn block(
        self,
        timeout: Duration,
        conclude: fn(&mut Self, Option<CommandResult<S>>) -> CommandResult<S>,
    ) -> CommandResult<S> {
        // This thread cannot propose anything while it blocks, and there is no ordering between threads.
        let mut proposal = self.in_any_order();
        let scope = proposal.calls.scope();
        if let Err(refusal) = scope.check_outside()
            && !timeout.is_zero()
        {
            if matches!(proposal.stage, Stage::New(_)) {
                return Err(CommandError::Refused(refusal));
            }
            // This command may still be applied, so it cannot be reported as refused.
            return wait(&mut proposal, Duration::ZERO)
                .unwrap_or_else(|| panic!("`wait`: {refusal}"));
        }
        let result = wait(&mut proposal, timeout);
        conclude(&mut proposal, result)
    }

    /// Stops waiting, and returns the result if it has already arrived.
    ///
    /// # Errors
    ///
    /// Without a result, the error says whether the command may have been applied.
    pub fn give_up(mut self) -> Result<S::Answer, CommandError> {
        self.end(Caller::give_up)
    }

    /// Like [`give_up`](Proposal::give_up), for a command that you will never [resume](crate::Replicated::resume).
    ///
    /// An abandoned command is applied either soon or never. In contrast, a command that was only given up may be applied up to an hour
    /// later, and overwrite newer values.
    ///
    /// # Errors
    ///
    /// Without a result, the error says whether the command may have been applied.
    pub fn abandon(mut self) -> Result<S::Answer, CommandError> {
        self.end(Caller::abandon)
    }

    /// Waits for the result. However that ends, the member no longer retries the command.
    pub(super) async fn finish_or_abandon(self, timeouts: Arc<Timeouts>) -> CommandResult<S> {
        let mut guard = AbandonOnDrop(self.map_new(Prepared::yielding));
        let result = timeouts.limit(&mut guard.0).await;
        guard.0.result_or_abandon(result)
    }

    fn result_or_abandon(&mut self, result: Option<CommandResult<S>>) -> CommandResult<S> {
        match result {
            None | Some(Err(CommandError::Unknown(Some(_)))) => match self.end(Caller::abandon) {
                // An abandoned command cannot be resumed.
                Err(CommandError::Unknown(_)) => Err(CommandError::Unknown(None)),
                result => result,
            },
            Some(result) => {
                // Nothing is left to abandon, so dropping this need not take the caller's lock.
                self.take_stage();
                result
            }
        }
    }

    fn end(&mut self, conclude: Conclude<S>) -> CommandResult<S> {
        let refusal = match self.take_stage() {
            Stage::New(_) => Refusal::Busy,
            Stage::Proposed(call) if !call.had_capacity && self.calls.withdraw(&call) => {
                Refusal::Busy
            }
            Stage::Proposed(mut call) => return self.calls.end(&mut call, conclude),
            Stage::Refused(refusal) => refusal,
        };
        Err(CommandError::Refused(refusal))
    }
}

struct AbandonOnDrop<S: StateMachine>(Proposal<S>);

impl<S: StateMachine> Drop for AbandonOnDrop<S> {
    fn drop(&mut self) {
        let _ = self.0.end(Caller::abandon);
    }
}

impl<S: StateMachine> Drop for Proposal<S> {
    fn drop(&mut self) {
        // A command that exceeds the queue limit may use memory only while its owner is waiting for it.
        if let Stage::Proposed(call) = &self.stage
            && !call.had_capacity
        {
            self.calls.withdraw(call);
        }
    }
}

impl<S: StateMachine> Future for Proposal<S> {
    type Output = Result<S::Answer, CommandError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut call = match self.take_stage() {
            Stage::New(command) => self.calls.submit(command, true, self.turn),
            Stage::Proposed(call) => Ok(call),
            Stage::Refused(refusal) => Err(refusal),
        };
        let result = match &mut call {
            Ok(call) => Pin::new(&mut call.result).poll(context).map(|result| {
                // The channel is empty if another proposal has resumed the same ticket.
                result.unwrap_or_else(|| self.calls.end(call, Caller::give_up))
            }),
            Err(refusal) => Poll::Ready(Err(CommandError::Refused(*refusal))),
        };
        self.stage = call.map_or_else(Stage::Refused, Stage::Proposed);
        result
    }
}

impl<S: StateMachine> fmt::Debug for Proposal<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stage = match &self.stage {
            Stage::New(..) => "New",
            Stage::Proposed(..) => "Proposed",
            Stage::Refused(_) => "Refused",
        };
        f.debug_tuple("Proposal").field(&stage).finish()
    }
}
