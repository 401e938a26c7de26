//! Catches the panics of a driver without running the program's panic hook.
//!
//! libFuzzer's hook aborts the process. A failure could then not be shrunk, and a driver that only
//! panics because its simulated disk has died would count as a crash. The usual hook would print
//! each of the shrinker's attempts.

use std::cell::Cell;
use std::panic;
use std::sync::Once;

use crate::replicated::attempt;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Panics {
    Silent,
    Printed,
}

thread_local! {
    /// `None` unless a driver is running.
    static CAUGHT: Cell<Option<Panics>> = const { Cell::new(None) };
    /// Where the driver has last panicked.
    static LOCATION: Cell<Option<String>> = const { Cell::new(None) };
}

/// Leaves all other panics to the hook that was there before.
pub(super) fn install_hook() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if CAUGHT.get().is_some() {
                LOCATION.set(panic.location().map(ToString::to_string));
            }
            if CAUGHT.get() != Some(Panics::Silent) {
                usual(panic);
            }
        }));
    });
}

pub(super) fn catch<T>(panics: Panics, code: impl FnOnce() -> T) -> Result<T, String> {
    CAUGHT.set(Some(panics));
    let result = attempt(|| Ok(code()));
    CAUGHT.set(None);
    result.map_err(|error| match LOCATION.take() {
        Some(location) => format!("{error} ({location})"),
        None => error,
    })
}
