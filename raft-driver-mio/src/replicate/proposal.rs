//! A command on its way, as a future.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use raft_replica::{Caller, CommandError, Prepared, Refusal, StateMachine};

use super::calls::{Answer, Call, Calls, Conclude};
use super::promise::wait;

/// The answer to a command: a future for any runtime. [`wait`](Proposal::wait) needs none.
///
/// **The future has no time limit:** without a majority it waits until the member stops. To limit it, give `&mut proposal` to the
/// timeout of your runtime, and then call [`give_up`](Proposal::give_up), which tells whether the command may have run.
///
/// If it is dropped after the command was proposed, the command runs all the same, unless it still waits for room.
#[must_use = "the command may have run or not until this has an answer"]
pub struct Proposal<S: StateMachine> {
    calls: Arc<Calls<S>>,
    stage: Stage<S>,
}

enum Stage<S: StateMachine> {
    /// It was not polled yet.
    New(Prepared<S>),
    Proposed(Call<S>),
    Refused(Refusal),
}

/// No field is pinned.
impl<S: StateMachine> Unpin for Proposal<S> {}

impl<S: StateMachine> Proposal<S> {
    pub(super) fn new(calls: Arc<Calls<S>>, command: &S::Command) -> Self {
        let stage = Prepared::new(command).map_or_else(Stage::Refused, Stage::New);
        Proposal { calls, stage }
    }

    pub(super) fn submitted(calls: Arc<Calls<S>>, call: Result<Call<S>, Refusal>) -> Self {
        let stage = call.map_or_else(Stage::Refused, Stage::Proposed);
        Proposal { calls, stage }
    }

    /// Lets later commands of this member run before this one, so that they are sent without waiting for its answer. Call it before the
    /// first poll.
    pub fn in_any_order(mut self) -> Self {
        self.stage = match self.take_stage() {
            Stage::New(command) => Stage::New(command.in_any_order()),
            stage => stage,
        };
        self
    }

    fn take_stage(&mut self) -> Stage<S> {
        std::mem::replace(&mut self.stage, Stage::Refused(Refusal::Busy))
    }

    /// Waits for the answer on this thread.
    ///
    /// # Errors
    ///
    /// The errors of [`Replicated::propose`](crate::Replicated::propose), also after the timeout.
    pub fn wait(self, timeout: Duration) -> Result<S::Answer, CommandError> {
        // This thread proposes nothing meanwhile, and other threads expect no order.
        let mut proposal = self.in_any_order();
        wait(&mut proposal, timeout).unwrap_or_else(|| proposal.give_up())
    }

    /// Does not wait any longer, and learns what to conclude.
    ///
    /// # Errors
    ///
    /// There is none if the answer has arrived.
    pub fn give_up(self) -> Result<S::Answer, CommandError> {
        self.end(Caller::give_up)
    }

    /// The same, and never [resumes](crate::Replicated::resume) it. A command that has not run soon after this never will. One that is only
    /// given up may run up to an hour later, over newer values.
    ///
    /// # Errors
    ///
    /// There is none if the answer has arrived.
    pub fn abandon(self) -> Result<S::Answer, CommandError> {
        self.end(Caller::abandon)
    }

    fn end(mut self, conclude: Conclude<S>) -> Answer<S> {
        let refusal = match self.take_stage() {
            Stage::New(_) => Refusal::Busy,
            Stage::Proposed(call) if !call.had_room && self.calls.withdraw(&call) => Refusal::Busy,
            Stage::Proposed(mut call) => return self.calls.end(&mut call, conclude),
            Stage::Refused(refusal) => refusal,
        };
        Err(CommandError::Refused(refusal))
    }
}

impl<S: StateMachine> Drop for Proposal<S> {
    fn drop(&mut self) {
        // Beyond the limit, a command takes memory only while its owner waits.
        if let Stage::Proposed(call) = &self.stage
            && !call.had_room
        {
            self.calls.withdraw(call);
        }
    }
}

impl<S: StateMachine> Future for Proposal<S> {
    type Output = Result<S::Answer, CommandError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut call = match self.take_stage() {
            Stage::New(command) => self.calls.submit(command, true),
            Stage::Proposed(call) => Ok(call),
            Stage::Refused(refusal) => Err(refusal),
        };
        let answer = match &mut call {
            Ok(call) => Pin::new(&mut call.answer).poll(context).map(|answer| {
                // Without an answer, another proposal has resumed the same ticket.
                answer.unwrap_or_else(|| self.calls.end(call, Caller::give_up))
            }),
            Err(refusal) => Poll::Ready(Err(CommandError::Refused(*refusal))),
        };
        self.stage = call.map_or_else(Stage::Refused, Stage::Proposed);
        answer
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
