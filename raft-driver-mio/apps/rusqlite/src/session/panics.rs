//! Turns the panic of a procedure into an error. Every member meets the same panic, at each start
//! too, so it must not stop them.
//!
//! But `unwrap` also panics on a failure of one host, which must not become the result of a call. A
//! failure that SQLite has met shows [by itself](super::host), as it does if a procedure ignores
//! it. Any other counts if the message names it and `errno` confirms it. The message alone is no
//! evidence, because it can contain a client's text.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use rusqlite::ffi;

use super::{Guarded, host};
use crate::{Error, Procedure, error::sql_error};

/// What precedes the code in the `Debug` and the `Display` form of an `io::Error`.
const OS_ERRORS: [&str; 2] = ["Os { code: ", "(os error "];

impl<P: Procedure> Guarded<P> {
    pub(super) fn catch_panic<T>(
        &self,
        procedure: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        // The transaction is undone, and a procedure has no other state.
        let result = catch_unwind(AssertUnwindSafe(procedure));
        host::discard_cause();
        result.unwrap_or_else(|payload| {
            let message = payload
                .downcast_ref::<&str>()
                .copied()
                .or(payload.downcast_ref::<String>().map(String::as_str))
                .unwrap_or("it has no message");
            Err(self.error_of(message))
        })
    }

    fn error_of(&self, message: &str) -> Error {
        let text = format!("the procedure has panicked: {message}");
        let is_repeated = self.state().temp_store.is_some();
        match OS_ERRORS
            .iter()
            .find_map(|prefix| number_after(message, prefix))
        {
            // The first backtrace of a process reads files, and so changes `errno`. A second run
            // does not.
            Some(code) if !is_repeated => host::doubt(code),
            Some(code) if host::has_discarded(code) => {
                return io::Error::from_raw_os_error(code).into();
            }
            // A limit on SQLite's heap leaves no other trace.
            _ if message.contains("out of memory") && host::has_heap_limit() => {
                return sql_error(ffi::SQLITE_NOMEM, text).into();
            }
            _ => {}
        }
        Error::Refused(text)
    }
}

fn number_after(message: &str, prefix: &str) -> Option<i32> {
    let rest = message.rsplit_once(prefix)?.1;
    let number = rest
        .split(|character: char| !character.is_ascii_digit())
        .next()?;
    number.parse().ok().filter(|code| *code != 0)
}
