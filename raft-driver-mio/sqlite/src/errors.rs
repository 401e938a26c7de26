//! Separates the errors of the SQL, which every member gets, from those of this host.

use std::io;

use raft_rusqlite::internal::{failure, has_no_cause};
use rusqlite::{Error, ErrorCode::*};

const EXHAUSTED: &str = "an AUTOINCREMENT counter is exhausted: lower it in sqlite_sequence";

pub(crate) fn refuse<T>(reason: &str) -> rusqlite::Result<T> {
    Err(Error::UserFunctionError(reason.into()))
}

pub(crate) fn answer(result: rusqlite::Result<crate::Output>) -> io::Result<crate::Answer> {
    // SQLite reports an exhausted counter as a full disk, on which all members would wait forever.
    // Only a real one has a cause in `errno`. If another call has set one, this member only retries
    // the batch, so the result is the same on all.
    match result.as_ref().err().and_then(Error::sqlite_error_code) {
        None | Some(Unknown | ConstraintViolation | TypeMismatch | TooBig) => {}
        Some(AuthorizationForStatementDenied | OperationInterrupted) => {}
        Some(DiskFull) if has_no_cause() => return Ok(Err(EXHAUSTED.into())),
        Some(_) => return result.map(Ok).map_err(failure),
    }
    Ok(result.map_err(|error| error.to_string()))
}
