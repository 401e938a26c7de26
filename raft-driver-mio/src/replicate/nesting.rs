//! Tracks whether the current thread is inside a member's state machine, or inside a closure that
//! reads it.
//!
//! Such a thread holds the state machine's lock, so it would wait for itself if it waited for an
//! entry to be applied. That often goes unnoticed in a quiet test. A nested call therefore either
//! works whatever the other threads do, or fails at once.

use std::cell::RefCell;
use std::mem::DropGuard;
use std::sync::Arc;

use raft_replica::Refusal;

use crate::command::Requests;

/// The lock that a thread holds while it runs the application's code.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

/// Identifies a member within this process. Calls to other members are not restricted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Scope(usize);

// The path lets the tests in testbed/threads/ replace this macro.
std::thread_local! {
    static ENTERED: RefCell<Vec<(Scope, Access)>> = const { RefCell::new(Vec::new()) };
}

/// Returns `None` in a thread that is exiting, where a destructor may still call a member.
fn with_entered<T>(work: impl FnOnce(&mut Vec<(Scope, Access)>) -> T) -> Option<T> {
    ENTERED
        .try_with(|entered| work(&mut entered.borrow_mut()))
        .ok()
}

impl Scope {
    pub(crate) fn of(node: &Requests) -> Scope {
        Scope(Arc::as_ptr(&node.wakeup).addr())
    }

    /// Runs the application's code, for which this thread holds the lock.
    pub(super) fn enter<T>(self, access: Access, work: impl FnOnce() -> T) -> T {
        with_entered(|entered| entered.push((self, access)));
        // This leaves the scope even after a panic.
        let _leave = DropGuard::new((), |()| {
            with_entered(Vec::pop);
        });
        work()
    }

    /// The lock that this thread holds, if it is inside this scope.
    pub(super) fn access(self) -> Option<Access> {
        with_entered(|entered| Some(entered.iter().find(|(scope, _)| *scope == self)?.1))?
    }

    /// Fails unless this thread may wait for the state machine.
    pub(super) fn check_outside(self) -> Result<(), Refusal> {
        self.access().map_or(Ok(()), |_| Err(Refusal::Nested))
    }

    /// The same for a `method` that cannot return a [`Refusal`].
    #[track_caller]
    pub(crate) fn assert_outside(self, method: &str) {
        if let Err(refusal) = self.check_outside() {
            panic!("`{method}`: {refusal}");
        }
    }
}
