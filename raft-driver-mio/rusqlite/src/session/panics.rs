//! Turns the panic of a procedure into an error. Every member meets the same panic, at each start too, so it must not stop them.
//!
//! But `unwrap` also panics on a failure of one host, which must not become the result of a call. So a panic that shows an error of
//! SQLite or of the operating system counts as if the procedure had returned that error.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use rusqlite::ffi;

use crate::store::errors::has_no_cause;
use crate::{Error, error::sql_error};

pub(super) fn catch<T>(procedure: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    // The transaction is undone, and a procedure has no other state.
    catch_unwind(AssertUnwindSafe(procedure)).unwrap_or_else(|payload| {
        let message = (payload.downcast_ref::<&str>().copied())
            .or(payload.downcast_ref::<String>().map(String::as_str))
            .unwrap_or("it has no message");
        let text = format!("the procedure has panicked: {message}");
        Err(match (os_error(message), sqlite_code(message)) {
            (Some(error), _) => error.into(),
            (None, Some(code)) => sql_error(code, text).into(),
            (None, None) => Error::Refused(text),
        })
    })
}

/// A message can contain a client's text, which must not stop the members. `unwrap` escapes the quotes in such a text, so it cannot
/// imitate the `Debug` form. The `Display` form has none, so `errno` must confirm it, unless `println!` has written it.
fn os_error(message: &str) -> Option<io::Error> {
    let named = |prefix| number_after(message, prefix).map(io::Error::from_raw_os_error);
    let is_confirmed = |error: &io::Error| {
        message.starts_with("failed printing to std")
            || !has_no_cause() && error.raw_os_error() == Some(errno::errno().0)
    };
    (named("Os { code: ").filter(|it| message.contains(&format!("{it:?}"))))
        .or(named("(os error ").filter(is_confirmed))
}

fn sqlite_code(message: &str) -> Option<i32> {
    let code = number_after(message, "extended_code: ").filter(|it| *it != 0)?;
    let debug = format!("SqliteFailure({:?}, Some(\"", ffi::Error::new(code));
    message.contains(&debug).then_some(code)
}

fn number_after(message: &str, prefix: &str) -> Option<i32> {
    let rest = message.split_once(prefix)?.1;
    rest.split(|it: char| !it.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}
