//! The errors of the API, and the form in which members store and send them.

use std::{fmt, io};

use raft_driver_mio::error::StartError;
use raft_driver_mio::{CommandError, Refusal};
use rusqlite::ffi;
use serde::{Deserialize, Serialize};

/// A trigger can raise a message of any length, and members keep it until the caller has received
/// it.
const MAX_MESSAGE: usize = 4096;

/// Why a call has failed. A write that fails has changed nothing, unless the error is
/// [`MayHaveRun`](Error::MayHaveRun).
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A statement has failed, for example because of a constraint. [`code`](Error::code) returns
    /// SQLite's code.
    #[error(transparent)]
    Sql(#[from] rusqlite::Error),
    /// The SQL or the file could stop the members or make them differ, or it exceeds a limit. The
    /// text says what to do instead. The panic of a procedure arrives as this too, and so does a
    /// false report of corruption.
    #[error("{0}")]
    Refused(String),
    /// For your own use: a [`Procedure`](crate::Procedure) has declined. An `io::Error` without an
    /// OS code that it returns arrives as this too.
    #[error("{0}")]
    Rejected(String),
    /// The call has not run and never will, for example because the member is stopping. It is safe
    /// to repeat.
    #[error("the call has not run: {0}")]
    NotRun(#[from] Refusal),
    /// No result has arrived, for example because there is no majority. The write may have run, or
    /// may still run, so repeat it only if it is idempotent.
    #[error("the write may have run or not: see `member().diagnosis()` for the cause")]
    MayHaveRun,
    /// The member could not start.
    #[error(transparent)]
    Start(Box<StartError>),
    /// A file of this host could not be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Error {
    /// SQLite's [extended result code](https://sqlite.org/rescode.html), such as
    /// [`ffi::SQLITE_CONSTRAINT_UNIQUE`].
    pub fn code(&self) -> Option<i32> {
        match self {
            Error::Sql(rusqlite::Error::SqlInputError { error, .. }) => {
                Some(error.extended_code.get())
            }
            Error::Sql(error) => error.sqlite_extended_error_code(),
            _ => None,
        }
    }

    /// The text of the error, without the SQL that rusqlite sometimes adds.
    pub(crate) fn message(&self) -> String {
        let message = match self {
            Error::Sql(rusqlite::Error::SqlInputError { msg, .. }) => msg,
            other => &other.to_string(),
        };
        message.chars().take(MAX_MESSAGE).collect()
    }

    /// Says where the error has occurred, and keeps its kind and its code.
    pub(crate) fn within(self, place: impl fmt::Display) -> Error {
        let message = format!("{place}: {}", self.message());
        match self {
            Error::Sql(_) => sql_error(self.code().unwrap_or(ffi::SQLITE_ERROR), message).into(),
            Error::Refused(_) => Error::Refused(message),
            Error::Io(error) => io::Error::new(error.kind(), message).into(),
            other => other,
        }
    }
}

// `main` prints the error that it returns with `Debug`, so that is the message, too.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<CommandError> for Error {
    fn from(error: CommandError) -> Error {
        match error {
            CommandError::Refused(refusal) => Error::NotRun(refusal),
            CommandError::Unknown(_) => Error::MayHaveRun,
        }
    }
}

pub(crate) fn refuse<T>(reason: impl Into<String>) -> Result<T, Error> {
    Err(Error::Refused(reason.into()))
}

pub(crate) fn sql_error(code: i32, message: impl Into<String>) -> rusqlite::Error {
    rusqlite::Error::SqliteFailure(ffi::Error::new(code), Some(message.into()))
}

/// An error that every member gets. The progress stores it, so its encoding must not change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Failure {
    Sql(i32, String),
    NoRows,
    Refused(String),
    Rejected(String),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let message = error.message();
        match error {
            Error::Sql(rusqlite::Error::QueryReturnedNoRows) => Failure::NoRows,
            Error::Sql(_) => Failure::Sql(error.code().unwrap_or(ffi::SQLITE_ERROR), message),
            Error::Refused(_) => Failure::Refused(message),
            _ => Failure::Rejected(message),
        }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        match failure {
            Failure::Sql(code, message) => sql_error(code, message).into(),
            Failure::NoRows => rusqlite::Error::QueryReturnedNoRows.into(),
            Failure::Refused(reason) => Error::Refused(crate::session::rules::reword(reason)),
            Failure::Rejected(reason) => Error::Rejected(reason),
        }
    }
}
