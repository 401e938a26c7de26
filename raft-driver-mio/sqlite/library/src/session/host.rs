//! Separates the errors that every member gets from those of this host. If a host's error became the result of a command, that member
//! would skip the command. If a command's error counted as the host's, it would stop all members.

use std::{cell::Cell, io};

use rusqlite::trace::{TraceEvent, TraceEventCodes};
use rusqlite::{Connection, ffi};

use super::text;
use crate::Error;
use crate::error::refuse;
use crate::store::errors::{failure, has_no_cause, host_cause};

thread_local! {
    // What the statements of the current procedure have met. rusqlite's trace function cannot be a closure.
    static CAUSE: Cell<Option<io::Error>> = const { Cell::new(None) };
    static REFUSAL: Cell<Option<Error>> = const { Cell::new(None) };
}

/// Runs a procedure, and looks at the end of each of its statements, because it may ignore their errors.
pub(super) fn supervise<T>(
    db: &Connection,
    procedure: impl FnOnce() -> Result<T, Error>,
) -> Result<T, Error> {
    fn after_statement(event: TraceEvent) {
        let cause = host_cause();
        CAUSE.set(CAUSE.take().or(cause));
        if let TraceEvent::Profile(statement, _) = event {
            REFUSAL.set(
                REFUSAL
                    .take()
                    .or_else(|| text::check(&statement.sql(), usize::MAX).err()),
            );
        }
    }
    db.trace_v2(TraceEventCodes::SQLITE_TRACE_PROFILE, Some(after_statement));
    let result = procedure();
    db.trace_v2(TraceEventCodes::empty(), None);
    REFUSAL.take().map_or(result, Err)
}

/// Call this right after the command, before another system call can fail.
pub(super) fn separate<T>(
    result: Result<T, Error>,
    is_migration: bool,
) -> io::Result<Result<T, Error>> {
    let (has_no_cause, latest) = (has_no_cause(), host_cause());
    if let Some(cause) = CAUSE.take().or(latest) {
        return Err(cause);
    }
    let Err(error) = result else {
        return Ok(result);
    };
    let code = error.code().unwrap_or(ffi::SQLITE_ERROR);
    let is_shared = match code & 0xff {
        // All members would wait for ever. If an unrelated call has failed, this one only retries the batch.
        ffi::SQLITE_FULL if has_no_cause => {
            return Ok(refuse(
                "an AUTOINCREMENT counter is exhausted: lower it in sqlite_sequence",
            ));
        }
        // SQLite refuses to allocate 2 GB at once, without asking the system.
        ffi::SQLITE_NOMEM => has_no_cause && !has_heap_limit(),
        // SQL can leave an index that does not match its table. The schema was loaded just before the migration.
        ffi::SQLITE_CORRUPT => {
            matches!(code, ffi::SQLITE_CORRUPT_VTAB | ffi::SQLITE_CORRUPT_INDEX)
                || (is_migration && error.message().starts_with("malformed database schema"))
        }
        ffi::SQLITE_FULL
        | ffi::SQLITE_IOERR
        | ffi::SQLITE_CANTOPEN
        | ffi::SQLITE_NOTADB
        | ffi::SQLITE_NOLFS => false,
        ffi::SQLITE_BUSY | ffi::SQLITE_PROTOCOL | ffi::SQLITE_PERM | ffi::SQLITE_READONLY => false,
        _ => true,
    };
    match error {
        Error::Sql(error) if !is_shared => Err(failure(error)),
        Error::Io(error) => Err(error),
        error => Ok(Err(error)),
    }
}

/// Any connection of the process can set one.
fn has_heap_limit() -> bool {
    Connection::open_in_memory()
        .and_then(|it| it.query_row("PRAGMA hard_heap_limit", [], |row| row.get(0)))
        != Ok(0)
}
