//! Runs a hook against a model of the kernel, in every order of the node's death, the hook's exit,
//! a reason to kill it, and a failed call.

use std::cell::Cell;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use super::run::{Group, Outcome, run};

/// Each event happens before one of this many calls, or later than all of them.
const CALLS: usize = 7;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Hook {
    /// Its shim waits, and exits if the node dies.
    #[default]
    Waiting,
    Running,
    /// It has exited, and has left a service in its group.
    Finished,
    Killed,
}

/// The call before which each event happens.
#[derive(Clone, Copy, Debug)]
struct History {
    node_dies: usize,
    hook_exits: usize,
    is_outdated: usize,
    call_fails: usize,
}

struct Kernel<'a> {
    history: History,
    calls: &'a Cell<usize>,
    hook: Hook,
    is_armed: bool,
    has_reported_exit: bool,
}

impl Kernel<'_> {
    /// Lets the events before the next call happen. Returns whether the node lives to make it.
    fn call(&mut self) -> bool {
        let call = self.calls.replace(self.calls.get() + 1);
        if self.hook == Hook::Running && self.history.hook_exits <= call {
            self.hook = Hook::Finished;
        }
        if self.history.node_dies == call {
            self.close_files();
            assert_ne!(self.hook, Hook::Running, "{:?}", self.history);
        }
        call < self.history.node_dies
    }

    fn fallible_call(&mut self) -> io::Result<()> {
        let fails = self.history.call_fails == self.calls.get();
        (self.call() && !fails)
            .then_some(())
            .ok_or(io::ErrorKind::Other.into())
    }

    fn close_files(&mut self) {
        if self.is_armed || self.hook == Hook::Waiting {
            self.hook = Hook::Killed;
        }
    }
}

impl Group for Kernel<'_> {
    fn arm(&mut self) -> io::Result<()> {
        self.fallible_call().map(|()| self.is_armed = true)
    }

    fn release(&mut self) {
        if self.call() {
            self.hook = Hook::Running;
        }
    }

    fn poll(&mut self) -> io::Result<Option<ExitStatus>> {
        self.fallible_call()?;
        self.has_reported_exit = self.hook == Hook::Finished;
        Ok(self.has_reported_exit.then(|| ExitStatus::from_raw(0)))
    }

    fn disarm(&mut self) {
        self.is_armed &= !self.call();
    }

    fn kill(&mut self) {
        if self.call() {
            self.hook = Hook::Killed;
        }
    }
}

#[test]
fn a_hook_dies_with_its_node_and_only_until_it_has_finished() {
    let mut services = 0;
    for number in 0..(CALLS + 1).pow(4) {
        let digit = |place| number / (CALLS + 1).pow(place) % (CALLS + 1);
        let history = History {
            node_dies: digit(0),
            hook_exits: digit(1),
            is_outdated: digit(2),
            call_fails: digit(3),
        };
        let calls = Cell::new(0);
        let mut kernel = Kernel {
            history,
            calls: &calls,
            hook: Hook::default(),
            is_armed: false,
            has_reported_exit: false,
        };
        let is_outdated = || (history.is_outdated <= calls.get()).then_some(Outcome::Outdated);
        let outcome = run(&mut kernel, is_outdated);
        if history.node_dies < calls.get() {
            continue;
        }
        // The next hook may start now, and the node may die at any later time.
        let expected = if kernel.has_reported_exit {
            (Hook::Finished, true)
        } else {
            (Hook::Killed, false)
        };
        let has_succeeded = matches!(outcome, Outcome::Succeeded);
        assert_eq!((kernel.hook, has_succeeded), expected, "{history:?}");
        kernel.close_files();
        assert_eq!(kernel.hook, expected.0, "{history:?}");
        services += usize::from(has_succeeded);
    }
    assert!(services > 0);
}
