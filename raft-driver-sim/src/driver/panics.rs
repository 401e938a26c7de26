//! Catches the panics of a driver without running the program's panic hook.
//!
//! libFuzzer's hook aborts the process. A failure could then not be shrunk, and a driver that only
//! panics because its simulated disk has died would count as a crash. The usual hook would print
//! each of the shrinker's attempts.

use std::cell::Cell;
use std::panic;
use std::sync::Once;

use crate::replicated::attempt;

thread_local! {
    static IS_SILENT: Cell<bool> = const { Cell::new(false) };
    /// Where the latest silent panic happened.
    static LOCATION: Cell<Option<String>> = const { Cell::new(None) };
}

/// Leaves all other panics to the hook that was there before.
pub(super) fn install_hook() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if IS_SILENT.get() {
                LOCATION.set(panic.location().map(ToString::to_string));
            } else {
                usual(panic);
            }
        }));
    });
}

pub(super) fn catch<T>(is_silent: bool, code: impl FnOnce() -> T) -> Result<T, String> {
    IS_SILENT.set(is_silent);
    let result = attempt(|| Ok(code()));
    IS_SILENT.set(false);
    result.map_err(|error| match LOCATION.take() {
        Some(location) => format!("{error} ({location})"),
        None => error,
    })
}
