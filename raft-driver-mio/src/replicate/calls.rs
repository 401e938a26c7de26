//! The member's [`Caller`] under a lock, and the threads and tasks that wait for its answers.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::task::Waker;
use std::time::{Duration, Instant};

use raft_replica::{Caller, CommandError, Prepared, Refusal, StateMachine, Ticket};

use super::promise::{Promise, Supplier, promise};
use crate::command::{Requests, Turn};
use raft_replica::member::Input;

pub(super) type Answer<S> = Result<<S as StateMachine>::Answer, CommandError>;

/// [`Caller::give_up`] or [`Caller::abandon`].
pub(super) type Conclude<S> = fn(&mut Caller<S>, Ticket) -> Answer<S>;

pub(crate) struct Calls<S: StateMachine> {
    state: Mutex<State<S>>,
    requests: Requests,
    /// The caller's time counts from here.
    began: Instant,
    has_deadline: AtomicBool,
    is_removed: AtomicBool,
}

struct State<S: StateMachine> {
    caller: Caller<S>,
    waiting: HashMap<Ticket, Supplier<Answer<S>>>,
}

/// A command that the caller has taken.
pub(super) struct Call<S: StateMachine> {
    ticket: Ticket,
    pub(super) answer: Promise<Answer<S>>,
    pub(super) had_room: bool,
}

impl<S: StateMachine> Calls<S> {
    /// `caller` was made at time zero.
    pub(crate) fn new(caller: Caller<S>, requests: Requests) -> Self {
        let waiting = HashMap::default();
        Calls {
            state: Mutex::new(State { caller, waiting }),
            requests,
            began: Instant::now(),
            has_deadline: true.into(),
            is_removed: false.into(),
        }
    }

    /// Whether the caller needs the time to repeat a request.
    pub(super) fn has_deadline(&self) -> bool {
        self.has_deadline.load(Ordering::Relaxed)
    }

    /// Refuses new commands from now on. Earlier ones may still get their results from the state machine's thread.
    pub(super) fn refuse_as_removed(&self) {
        self.is_removed.store(true, Ordering::SeqCst);
    }

    /// Changes the state, and sends the requests that are then due. The lock keeps them in order.
    fn change<T>(&self, change: impl FnOnce(&mut State<S>, Duration) -> T) -> T {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (now, mut has_sent) = (self.began.elapsed(), false);
        let result = change(&mut state, now);
        while let Some(request) = Input::from_caller(&mut state.caller, now) {
            self.requests.leave(request);
            has_sent = true;
        }
        self.has_deadline
            .store(state.caller.deadline().is_some(), Ordering::Relaxed);
        drop(state);
        if has_sent {
            self.requests.cause(Turn::There);
        }
        result
    }

    /// Gives the caller and its time to `work`, and sends the requests that are then due.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&mut Caller<S>, Duration) -> T) -> T {
        self.change(|state, now| work(&mut state.caller, now))
    }

    /// Without room, the command is [`Refusal::Busy`] unless its owner `waits`.
    pub(super) fn submit(&self, command: Prepared<S>, waits: bool) -> Result<Call<S>, Refusal> {
        if self.is_removed.load(Ordering::SeqCst) {
            return Err(Refusal::Removed);
        }
        self.change(|state, now| {
            let had_room = state.caller.has_room();
            if !had_room && !waits {
                return Err(Refusal::Busy);
            }
            let ticket = state.caller.submit(command, now)?;
            Ok(state.call(ticket, had_room))
        })
    }

    /// Waits for the answer to an earlier command.
    pub(super) fn resume(&self, ticket: Ticket) -> Call<S> {
        self.change(|state, _| state.call(ticket, true))
    }

    /// Ends the wait for an answer.
    pub(super) fn end(&self, call: &mut Call<S>, conclude: Conclude<S>) -> Answer<S> {
        self.change(|state, _| {
            state.waiting.remove(&call.ticket);
            // Answers are supplied under the lock, so none gets lost between the promise and the caller.
            let arrived = call.answer.take();
            arrived.unwrap_or_else(|| conclude(&mut state.caller, call.ticket))
        })
    }

    /// Takes a command back unless it was sent. Returns whether it has done so.
    pub(super) fn withdraw(&self, call: &Call<S>) -> bool {
        self.change(|state, _| {
            let is_withdrawn = state.caller.withdraw(call.ticket);
            if is_withdrawn {
                state.waiting.remove(&call.ticket);
            }
            is_withdrawn
        })
    }

    /// Hands out the answers to the tickets that `tell` returns.
    pub(crate) fn answer(&self, tell: impl FnOnce(&mut Caller<S>) -> Vec<Ticket>) {
        let mut wakers = Vec::new();
        self.change(|state, _| {
            for ticket in tell(&mut state.caller) {
                if let Some(mut supplier) = state.waiting.remove(&ticket)
                    && let Some(answer) = state.caller.answer(ticket)
                {
                    wakers.extend(supplier.close(Some(answer)));
                }
            }
        });
        // After the lock, which the woken threads need for their next commands.
        wakers.dedup_by(|next, earlier| next.will_wake(earlier));
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Ends all waiting.
    pub(crate) fn stop(&self, reason: Refusal) {
        self.change(|state, _| {
            state.caller.stop(reason);
            for (ticket, supplier) in state.waiting.drain() {
                supplier.supply(state.caller.give_up(ticket));
            }
        });
    }
}

impl<S: StateMachine> State<S> {
    fn call(&mut self, ticket: Ticket, had_room: bool) -> Call<S> {
        let (supplier, answer) = promise();
        match self.caller.answer(ticket) {
            Some(answer) => supplier.supply(answer),
            None => drop(self.waiting.insert(ticket, supplier)),
        }
        Call {
            ticket,
            answer,
            had_room,
        }
    }
}
