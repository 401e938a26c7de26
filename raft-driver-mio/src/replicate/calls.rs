//! Shares the member's [`Caller`] between threads, and wakes the threads and tasks that are waiting
//! for command results.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::task::Waker;
use std::time::{Duration, Instant};

use raft_replica::{Caller, CommandError, Prepared, Refusal, StateMachine, Ticket};

use super::nesting::Scope;
use super::oneshot::{OneshotReceiver, OneshotSender, oneshot};
use crate::command::{Requests, Turn};
use raft_replica::member::{Input, News};

pub(super) type CommandResult<S> = Result<<S as StateMachine>::Answer, CommandError>;

/// What becomes of a command that was sent, once nobody waits for its result.
#[derive(Clone, Copy)]
pub(super) enum Ending {
    /// It is still retried, and its ticket can be resumed.
    GiveUp,
    /// It is not sent again.
    Abandon,
}

pub(crate) struct Calls<S: StateMachine> {
    state: Mutex<State<S>>,
    requests: Requests,
    /// The origin of the caller's clock.
    began: Instant,
    has_deadline: AtomicBool,
    is_removed: AtomicBool,
}

struct State<S: StateMachine> {
    caller: Caller<S>,
    waiting: BTreeMap<Ticket, OneshotSender<CommandResult<S>>>,
}

/// A command that the caller has accepted.
pub(super) struct Call<S: StateMachine> {
    ticket: Ticket,
    pub(super) result: OneshotReceiver<CommandResult<S>>,
    pub(super) had_capacity: bool,
}

impl<S: StateMachine> Calls<S> {
    /// `caller` must have been created at time zero.
    pub(crate) fn new(caller: Caller<S>, requests: Requests) -> Self {
        let waiting = BTreeMap::default();
        Calls {
            state: Mutex::new(State { caller, waiting }),
            requests,
            began: Instant::now(),
            has_deadline: true.into(),
            is_removed: false.into(),
        }
    }

    pub(super) fn scope(&self) -> Scope {
        Scope::of(&self.requests)
    }

    /// Whether the caller has a retry timer running, and so needs ticks.
    pub(super) fn has_deadline(&self) -> bool {
        self.has_deadline.load(Ordering::Relaxed)
    }

    /// Rejects new commands from now on. Earlier ones may still get their results from the state
    /// machine's thread.
    pub(super) fn reject_as_removed(&self) {
        self.is_removed.store(true, Ordering::SeqCst);
    }

    /// Accepts commands again after a removal.
    pub(super) fn rejoin(&self) {
        self.with(|caller, now| News::Rejoining.pass_to(caller, now));
        self.is_removed.store(false, Ordering::SeqCst);
    }

    fn change<T>(&self, change: impl FnOnce(&mut State<S>, Duration) -> T) -> T {
        self.change_and_send(Turn::NodeThread, change)
    }

    /// Modifies the state, and queues any requests that become due. Queuing them under the lock
    /// keeps them in order.
    fn change_and_send<T>(
        &self,
        turn: Turn,
        change: impl FnOnce(&mut State<S>, Duration) -> T,
    ) -> T {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let now = self.began.elapsed();
        let mut has_sent = false;
        let result = change(&mut state, now);
        while let Some(request) = Input::from_caller(&mut state.caller, now) {
            self.requests.enqueue(request);
            has_sent = true;
        }
        self.has_deadline
            .store(state.caller.deadline().is_some(), Ordering::Relaxed);
        self.requests
            .calls
            .waiting
            .store(state.waiting.len(), Ordering::Relaxed);
        drop(state);
        if has_sent {
            self.requests.schedule(turn);
        }
        result
    }

    /// Runs `work` with the caller and its current time, and queues any requests that become due.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&mut Caller<S>, Duration) -> T) -> T {
        self.change(|state, now| work(&mut state.caller, now))
    }

    /// If the queue is full, fails with [`Refusal::Busy`] unless the submitter `waits`.
    pub(super) fn submit(
        &self,
        command: Prepared<S>,
        waits: bool,
        turn: Turn,
    ) -> Result<Call<S>, Refusal> {
        if self.is_removed.load(Ordering::SeqCst) {
            return Err(Refusal::Removed);
        }
        if self.requests.is_stopping.load(Ordering::SeqCst) {
            return Err(Refusal::Stopped);
        }
        self.change_and_send(turn, |state, now| {
            let had_capacity = state.caller.has_room();
            if !had_capacity && !waits {
                return Err(Refusal::Busy);
            }
            let ticket = state.caller.submit(command, now)?;
            Ok(state.call(ticket, had_capacity))
        })
    }

    /// Resumes waiting for the result of an earlier command.
    pub(super) fn resume(&self, ticket: Ticket) -> Call<S> {
        self.change(|state, _| state.call(ticket, true))
    }

    /// Returns the sender of a result that has not arrived, and counts that call as abandoned.
    fn stop_waiting(
        &self,
        state: &mut State<S>,
        call: &Call<S>,
    ) -> Option<OneshotSender<CommandResult<S>>> {
        let sender = state.waiting.remove(&call.ticket)?;
        self.requests
            .calls
            .abandoned
            .fetch_add(1, Ordering::Relaxed);
        Some(sender)
    }

    /// Stops waiting for a result.
    pub(super) fn end(&self, call: &mut Call<S>, ending: Ending) -> CommandResult<S> {
        // Dropping the supplier calls a waker, which must not run under the lock.
        let mut sender = None;
        self.change(|state, _| {
            // Another call has resumed the same ticket, and the command is now its own.
            if call.result.is_closed_and_empty() {
                return Err(CommandError::Unknown(None));
            }
            sender = self.stop_waiting(state, call);
            // Results are delivered under the lock, so a result is always either in the channel or
            // still in the caller.
            let arrived = call.result.take();
            // After a removal, the channel has this error while the caller still holds the command.
            let arrived =
                arrived.filter(|result| !matches!(result, Err(CommandError::Unknown(Some(_)))));
            arrived.unwrap_or_else(|| match ending {
                Ending::GiveUp => state.caller.give_up(call.ticket),
                Ending::Abandon => state.abandon(call.ticket),
            })
        })
    }

    /// Abandons a command to which [`stop`](Calls::stop) has given no result.
    pub(super) fn abandon_after_stop(&self, call: &Call<S>) -> CommandResult<S> {
        self.change(|state, _| state.abandon(call.ticket))
    }

    /// Withdraws a command if it has not been sent yet, and returns whether it did.
    pub(super) fn withdraw(&self, call: &Call<S>) -> bool {
        let mut sender = None;
        self.change(|state, _| {
            let is_withdrawn = state.caller.withdraw(call.ticket);
            if is_withdrawn {
                sender = self.stop_waiting(state, call);
            }
            is_withdrawn
        })
    }

    /// Delivers the results for the tickets that `tell` returns.
    pub(crate) fn deliver(&self, tell: impl FnOnce(&mut Caller<S>) -> Vec<Ticket>) {
        let mut wakers = Vec::new();
        self.change(|state, _| {
            for ticket in tell(&mut state.caller) {
                if let Some(mut sender) = state.waiting.remove(&ticket)
                    && let Some(result) = state.caller.answer(ticket)
                {
                    wakers.extend(sender.close(Some(result)));
                }
            }
        });
        // Wake after unlocking, because the woken threads need the lock for their next commands.
        wakers.dedup_by(|next, earlier| next.will_wake(earlier));
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Fails all pending commands.
    pub(crate) fn stop(&self, reason: Refusal) {
        let mut wakers = Vec::new();
        self.change(|state, _| {
            state.caller.stop(reason);
            for (ticket, mut sender) in std::mem::take(&mut state.waiting) {
                wakers.extend(sender.close(Some(state.caller.give_up(ticket))));
            }
        });
        // Wake after unlocking, because a waker may poll its task at once.
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl<S: StateMachine> State<S> {
    /// The error has no ticket, because an abandoned command cannot be resumed.
    fn abandon(&mut self, ticket: Ticket) -> CommandResult<S> {
        match self.caller.abandon(ticket) {
            Err(CommandError::Unknown(_)) => Err(CommandError::Unknown(None)),
            result => result,
        }
    }

    fn call(&mut self, ticket: Ticket, had_capacity: bool) -> Call<S> {
        let (sender, result) = oneshot();
        match self.caller.answer(ticket) {
            Some(result) => sender.send(result),
            None => drop(self.waiting.insert(ticket, sender)),
        }
        Call {
            ticket,
            result,
            had_capacity,
        }
    }
}
