//! The future for a proposed command.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use raft_replica::{CommandError, Prepared, Refusal, StateMachine};

use super::calls::{Call, Calls, CommandResult, Ending};
use super::oneshot::wait;
use super::timeouts::Timeouts;
use crate::command::Turn;

/// The pending result of a command. Await it on any runtime, or block on it with
/// [`wait`](Proposal::wait).
///
/// **The future has no timeout:** without a majority, it waits until the member stops. To bound it,
/// wrap it in your runtime's timeout.
///
/// **If you stop waiting, the command is [abandoned](Proposal::abandon).** That happens when `wait`
/// times out, and when you drop a future that you have polled. To let the member keep retrying the
/// command instead, pass `&mut proposal` to the timeout, and then call
/// [`give_up`](Proposal::give_up).
///
/// Dropping a future that was never polled changes nothing. The command of
/// [`proposal`](crate::Replicated::proposal) is then never proposed, and that of
/// [`try_propose`](crate::Replicated::try_propose) goes on.
#[must_use = "only the result shows whether the command was applied"]
pub struct Proposal<S: StateMachine> {
    calls: Arc<Calls<S>>,
    stage: Stage<S>,
    turn: Turn,
}

enum Stage<S: StateMachine> {
    /// Neither proposed nor polled.
    New(Prepared<S>),
    /// Proposed, but never polled. A caller that pipelines commands may keep only its last future.
    Proposed(Call<S>),
    /// Proposed and polled, so its caller takes a missing result for a failure.
    Awaited(Call<S>),
    Refused(Refusal),
    /// The result was returned, and the command may have run.
    Finished,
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

    /// Allows later commands from this member to overtake this one, so that they can be sent
    /// without waiting for its result. Call this before the first poll.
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

    /// Lets the first poll send the command itself if the node is idle, which saves waking the
    /// node's thread. Use it in an [event loop](crate::Replicated::run_event_loop). The poll may
    /// call the wakers of other futures, so hold no lock that they take.
    pub fn sent_by_first_poll(mut self) -> Self {
        self.turn = Turn::CurrentThread;
        self
    }

    fn take_stage(&mut self) -> Stage<S> {
        std::mem::replace(&mut self.stage, Stage::Finished)
    }

    /// Blocks the calling thread until the result arrives, for at most `timeout`. After that, the
    /// command is [abandoned](Proposal::abandon).
    ///
    /// # Errors
    ///
    /// [`CommandError::Refused`] if the command was not applied and never will be. Otherwise
    /// [`CommandError::Unknown`] without a ticket.
    ///
    /// # Panics
    ///
    /// Panics if it would block [inside the state machine](crate::Replicated#nested-calls) for a
    /// command that was already proposed.
    pub fn wait(self, timeout: Duration) -> Result<S::Answer, CommandError> {
        // This thread cannot propose anything while it blocks, and there is no ordering between
        // threads.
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
        wait(&mut proposal, timeout).unwrap_or_else(|| proposal.abandon())
    }

    /// Stops waiting for now, and returns the result if it has already arrived.
    ///
    /// **The member keeps retrying a command that it has sent.** If it is cut off, it sends the
    /// command when it returns, up to an hour later, and so can overwrite newer values.
    ///
    /// # Errors
    ///
    /// [`CommandError::Refused`] if the command was not applied and never will be. Otherwise
    /// [`CommandError::Unknown`], with the ticket for [`resume`](crate::Replicated::resume).
    pub fn give_up(mut self) -> Result<S::Answer, CommandError> {
        self.end(Ending::GiveUp)
    }

    /// Stops waiting for good, and returns the result if it has already arrived. The member does
    /// not send the command again, so it is applied either soon or never.
    ///
    /// # Errors
    ///
    /// [`CommandError::Refused`] if the command was not applied and never will be. Otherwise
    /// [`CommandError::Unknown`] without a ticket.
    pub fn abandon(mut self) -> Result<S::Answer, CommandError> {
        self.end(Ending::Abandon)
    }

    /// Waits for the result until the timeout, and lets later commands overtake this one in an
    /// overload.
    pub(super) async fn finish_within(self, timeouts: Arc<Timeouts>) -> CommandResult<S> {
        let mut proposal = self.map_new(Prepared::yielding);
        let result = timeouts.limit(&mut proposal).await;
        result.unwrap_or_else(|| proposal.abandon())
    }

    fn end(&mut self, ending: Ending) -> CommandResult<S> {
        match self.take_stage() {
            Stage::New(_) => Err(CommandError::Refused(Refusal::Busy)),
            Stage::Proposed(mut call) | Stage::Awaited(mut call) => {
                // A command that exceeds the queue limit may use memory only while it is awaited.
                if !call.had_capacity && self.calls.withdraw(&call) {
                    return Err(CommandError::Refused(Refusal::Busy));
                }
                self.calls.end(&mut call, ending)
            }
            Stage::Refused(refusal) => Err(CommandError::Refused(refusal)),
            Stage::Finished => Err(CommandError::Unknown(None)),
        }
    }

    fn poll_call(
        &mut self,
        mut call: Call<S>,
        context: &mut Context<'_>,
    ) -> Poll<CommandResult<S>> {
        let Poll::Ready(result) = Pin::new(&mut call.result).poll(context) else {
            self.stage = Stage::Awaited(call);
            return Poll::Pending;
        };
        Poll::Ready(match result {
            // The member has stopped or was removed. It still holds the command, and would send it
            // after rejoining.
            Some(Err(CommandError::Unknown(Some(_)))) => self.calls.abandon_after_stop(&call),
            Some(result) => result,
            // Another proposal has resumed the same ticket, and the command is now its own.
            None => Err(CommandError::Unknown(None)),
        })
    }
}

impl<S: StateMachine> Drop for Proposal<S> {
    fn drop(&mut self) {
        if matches!(self.stage, Stage::Awaited(_)) {
            let _ = self.end(Ending::Abandon);
        }
    }
}

impl<S: StateMachine> Future for Proposal<S> {
    type Output = Result<S::Answer, CommandError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let call = match self.take_stage() {
            Stage::New(command) => self.calls.submit(command, true, self.turn),
            Stage::Proposed(call) | Stage::Awaited(call) => Ok(call),
            Stage::Refused(refusal) => Err(refusal),
            Stage::Finished => return Poll::Ready(Err(CommandError::Unknown(None))),
        };
        let result = match call {
            Ok(call) => ready!(self.poll_call(call, context)),
            Err(refusal) => Err(CommandError::Refused(refusal)),
        };
        if let Err(CommandError::Refused(refusal)) = result {
            self.stage = Stage::Refused(refusal);
        }
        Poll::Ready(result)
    }
}

impl<S: StateMachine> fmt::Debug for Proposal<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stage = match &self.stage {
            Stage::New(..) => "New",
            Stage::Proposed(..) => "Proposed",
            Stage::Awaited(..) => "Awaited",
            Stage::Refused(_) => "Refused",
            Stage::Finished => "Finished",
        };
        f.debug_tuple("Proposal").field(&stage).finish()
    }
}
