//! Sorts errors into three kinds: those of the SQL, which every member gets; shortages of this host,
//! after which the member retries; and failures of this host, which stop it.

use std::io::{self, ErrorKind, ErrorKind::StorageFull};

use rusqlite::{Error, ErrorCode::*, ffi};
use rustix::io::Errno;

const EXHAUSTED: &str = "an AUTOINCREMENT counter is exhausted: lower it in sqlite_sequence";

pub(crate) fn refuse<T>(reason: &str) -> rusqlite::Result<T> {
    Err(Error::UserFunctionError(reason.into()))
}

/// Separates the errors that every member gets from those of this host.
pub(crate) fn answer(result: rusqlite::Result<crate::Output>) -> io::Result<crate::Answer> {
    // SQLite reports an exhausted counter as a full disk, on which all members would wait forever.
    // Only a real one changes `errno`, which is `NotFound` at the start of a batch. If another
    // call has changed it, this member only retries the batch, so the result is the same on all.
    let has_no_cause = || io::Error::last_os_error().kind() == ErrorKind::NotFound;
    match result.as_ref().err().and_then(Error::sqlite_error_code) {
        None | Some(Unknown | ConstraintViolation | TypeMismatch | TooBig) => {}
        Some(AuthorizationForStatementDenied | OperationInterrupted) => {}
        Some(DiskFull) if has_no_cause() => return Ok(Err(EXHAUSTED.into())),
        Some(_) => return result.map(Ok).map_err(failure),
    }
    Ok(result.map_err(|error| error.to_string()))
}

/// SQLite has no code for a quota or a lack of file descriptors, so this asks `errno`.
pub(crate) fn failure(error: Error) -> io::Error {
    let kind = match error.sqlite_error().map(|it| it.extended_code) {
        Some(ffi::SQLITE_FULL | ffi::SQLITE_IOERR_SHMSIZE) => StorageFull,
        Some(ffi::SQLITE_IOERR_WRITE | ffi::SQLITE_CANTOPEN) => kind(&io::Error::last_os_error()),
        _ => ErrorKind::Other,
    };
    io::Error::new(kind, error)
}

/// Reports every shortage as a full disk, which is the error that a member survives.
pub(crate) fn kind(error: &io::Error) -> ErrorKind {
    let shortages = [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE];
    let is_short = Errno::from_io_error(error).is_some_and(|it| shortages.contains(&it));
    if is_short { StorageFull } else { error.kind() }
}
