//! Separates the errors that every member gets from those of this host. If a host's error became
//! the result of a command, that member would skip the command. If a command's error counted as the
//! host's, it would stop all members.
//!
//! A procedure may ignore or wrap an error of SQLite, and then only `errno` is left of it. But the
//! application sets `errno` too, for example when it logs to a full volume. What it leaves between
//! two statements is discarded. What it leaves during a statement, in a function or between two
//! rows, cannot be told from SQLite's. Such a batch runs again while SQLite keeps everything in
//! memory, so that no failed write can be SQLite's.

use std::io::{self, ErrorKind, Write};
use std::{cell::Cell, path::Path};

use rusqlite::{Connection, ffi};

use super::{Guarded, RESET_COUNTERS, TEMP_TABLES, corruption::Report};
use crate::store::errors::{classify, failure, has_no_cause, host_cause, reset_cause};
use crate::store::{Written, damage};
use crate::{Error, Procedure, command::Work, error::refuse};

/// A disk that takes this many bytes has not just failed a write of SQLite for lack of space.
const PROBE_SIZE: usize = 256 << 10;
/// The value of `PRAGMA temp_store`.
const MEMORY: u8 = 2;
/// `EDOM` and `ERANGE`, which mathematical functions leave.
const OUT_OF_RANGE: [i32; 2] = [33, 34];
/// `EIO` and `ENXIO`. On Unix, SQLite reports corruption if a read fails with one of these.
const UNREADABLE: [i32; 2] = [5, 6];

thread_local! {
    // What the statements of the current command have met.
    static SEEN: Cell<Seen> = Cell::default();
}

/// The values of `errno` at the ends of statements.
#[derive(Clone, Copy, Default)]
struct Seen {
    any: bool,
    /// One that could have failed a statement.
    failure: Option<i32>,
    /// A shortage, or `EIO`.
    usual: Option<i32>,
    /// One that a read could give, at the moment when SQLite rolled the transaction back.
    at_rollback: Option<i32>,
    lacks_memory: bool,
    may_be_unreadable: bool,
    /// A bit for each value that the application may have left.
    discarded: u128,
}

pub(super) enum Ending<T> {
    /// Every member gets this result.
    Shared(Result<T, Error>),
    /// SQLite may have met a failure of this host.
    Doubtful,
    /// SQLite has reported corruption.
    Corrupt(Report),
}

pub(super) fn begin() {
    SEEN.take();
    reset_cause();
}

fn failed_call() -> Option<i32> {
    use ErrorKind::{AlreadyExists, BrokenPipe, Interrupted, NotFound, TimedOut, WouldBlock};
    let error = io::Error::last_os_error();
    match error.kind() {
        NotFound | AlreadyExists | Interrupted | WouldBlock | TimedOut | BrokenPipe => None,
        _ => error
            .raw_os_error()
            .filter(|code| *code != 0 && !OUT_OF_RANGE.contains(code)),
    }
}

fn lacks_memory() -> bool {
    io::Error::last_os_error().kind() == ErrorKind::OutOfMemory
}

/// Call this right after SQLite has run, before another system call can fail.
pub(super) fn note() {
    if !has_no_cause() {
        let seen = SEEN.get();
        let call = failed_call();
        let is_unreadable = cfg!(unix) && call.is_some_and(|code| UNREADABLE.contains(&code));
        SEEN.set(Seen {
            any: true,
            may_be_unreadable: seen.may_be_unreadable || is_unreadable,
            failure: call.or(seen.failure),
            usual: host_cause().and(call).or(seen.usual),
            lacks_memory: seen.lacks_memory || lacks_memory(),
            ..seen
        });
    }
}

pub(super) fn note_rollback() {
    note();
    // SQLite reports `EIO` from a read as corruption. If it has lost its access to the file,
    // undoing the command fails too.
    use ErrorKind::{ConnectionRefused, FileTooLarge, PermissionDenied, ReadOnlyFilesystem};
    let is_from_log = host_cause().is_some()
        || matches!(
            io::Error::last_os_error().kind(),
            ConnectionRefused | FileTooLarge | PermissionDenied | ReadOnlyFilesystem
        );
    let at_rollback = failed_call().filter(|_| !is_from_log);
    let seen = SEEN.get();
    SEEN.set(Seen {
        at_rollback: seen.at_rollback.or(at_rollback),
        ..seen
    });
}

/// Between two statements SQLite only compiles, and that needs nothing but memory.
pub(super) fn discard_cause() {
    if lacks_memory() {
        note();
    }
    let seen = SEEN.get();
    let discarded = seen.discarded | bit(errno::errno().0);
    SEEN.set(Seen { discarded, ..seen });
    reset_cause();
}

pub(super) fn has_discarded(code: i32) -> bool {
    SEEN.get().discarded & bit(code) != 0
}

fn bit(code: i32) -> u128 {
    1u128.checked_shl(code as u32).unwrap_or(0)
}

/// Has the current procedure run again in memory.
pub(super) fn doubt(code: i32) {
    let failure = Some(code);
    SEEN.set(Seen {
        failure,
        ..SEEN.get()
    });
}

fn os_error(code: i32) -> io::Error {
    classify(io::Error::from_raw_os_error(code))
}

impl<P: Procedure> Guarded<P> {
    /// Fails if a procedure has hidden corruption. After meeting that, SQLite refuses every write
    /// until the transaction ends.
    pub(super) fn reveal_corruption(&self) -> rusqlite::Result<()> {
        if self.db.is_autocommit() {
            Ok(())
        } else {
            self.run_cached(&RESET_COUNTERS[1..])
        }
    }

    pub(super) fn separate<T>(
        &self,
        result: Result<T, Error>,
        work: &Work<P>,
    ) -> io::Result<Ending<T>> {
        let seen = SEEN.take();
        let is_call = matches!(work, Work::Call(_));
        if seen.lacks_memory {
            return Err(classify(ErrorKind::OutOfMemory.into()));
        }
        let is_migration = matches!(work, Work::Migrate(..));
        let is_in_memory = self.state().temp_store.is_some();
        let is_full = result
            .as_ref()
            .is_err_and(|error| error.code() == Some(ffi::SQLITE_FULL));
        let result = match result {
            // SQLite reports that as a full disk, for which all members would wait for ever.
            _ if is_full && (!seen.any || is_in_memory) => {
                refuse("an AUTOINCREMENT counter is exhausted: lower it in sqlite_sequence")
            }
            _ if is_full && (seen.usual.is_none() || self.has_exhausted_counter()) => {
                return Ok(Ending::Doubtful);
            }
            Err(Error::Sql(error)) if !is_shared(&error, &seen, is_migration) => {
                return match seen.usual {
                    _ if damage::is_corruption(&error) => Ok(Ending::Corrupt(Report {
                        error,
                        may_be_unreadable: seen.may_be_unreadable,
                    })),
                    Some(code) => Err(os_error(code)),
                    None => Err(failure(error)),
                };
            }
            Err(Error::Io(error)) if comes_from_host(&error) => {
                let error = classify(error);
                let text = format!(
                    "a procedure has met an error of the operating system ({error}): remove its cause, because the next start repeats the call, and let procedures use no files or sockets"
                );
                return Err(io::Error::new(error.kind(), text));
            }
            result => result,
        };
        match (is_in_memory, seen.at_rollback) {
            (false, _) if seen.usual.is_some() || is_call && seen.failure.is_some() => {
                Ok(Ending::Doubtful)
            }
            // SQLite still reads the database, and rolls back if that fails.
            (true, Some(code)) if is_call => Err(os_error(code)),
            _ => Ok(Ending::Shared(result)),
        }
    }

    fn has_exhausted_counter(&self) -> bool {
        let sql = "SELECT 1 FROM sqlite_sequence WHERE seq = ?";
        self.db.query_row(sql, [i64::MAX], |_| Ok(())).is_ok()
    }

    /// On a disk that really is full, this returns that error, because a large write may not fit
    /// into the memory.
    pub(super) fn restart_in_memory(&self) -> io::Result<Written<P>> {
        let dir = Path::new(self.db.path().unwrap_or_default()).with_file_name("");
        let probe =
            tempfile::tempfile_in(dir).and_then(|mut file| file.write_all(&vec![1; PROBE_SIZE]));
        probe.map_err(classify)?;
        let restart = || {
            self.abandon_batch()?;
            let usual = self.temp_store()?;
            self.state().temp_store = Some(usual);
            self.set_storage(MEMORY, false)
        };
        restart().map(|()| Written::Restarted).map_err(failure)
    }

    /// Call this between two batches.
    pub(super) fn return_to_files(&self) -> rusqlite::Result<()> {
        let usual = self.state().temp_store.take();
        usual.map_or(Ok(()), |storage| self.set_storage(storage, true))
    }

    /// The files of the temporary database keep their size until they are closed. Call this between
    /// two batches.
    pub(super) fn close_temp_files(&self) -> rusqlite::Result<()> {
        let usual = self.temp_store()?;
        self.set_storage(MEMORY, true)?;
        self.set_storage(usual, true)
    }

    fn temp_store(&self) -> rusqlite::Result<u8> {
        self.db.query_row("PRAGMA temp_store", [], |row| row.get(0))
    }

    fn set_storage(&self, temp_store: u8, spills: bool) -> rusqlite::Result<()> {
        let sql = format!("PRAGMA temp_store = {temp_store}; PRAGMA cache_spill = {spills}");
        self.db.execute_batch(&sql)?;
        // A change of `temp_store` drops them.
        if !self.db.table_exists(Some("temp"), "raft_reset")? {
            TEMP_TABLES
                .iter()
                .try_for_each(|sql| self.db.execute_batch(sql))?;
        }
        self.reload()
    }

    pub(super) fn abandon_batch(&self) -> rusqlite::Result<()> {
        self.state().has_changed_caches = true;
        if self.db.is_autocommit() {
            Ok(())
        } else {
            self.db.execute_batch("ROLLBACK")
        }
    }
}

fn is_shared(error: &rusqlite::Error, seen: &Seen, is_migration: bool) -> bool {
    // An error with a position in the SQL has no code here, and is always `SQLITE_ERROR`.
    let code = error
        .sqlite_extended_error_code()
        .unwrap_or(ffi::SQLITE_ERROR);
    match code & 0xff {
        // SQLite refuses to allocate 2 GB at once, without asking the system.
        ffi::SQLITE_NOMEM => !seen.any && !has_heap_limit(),
        // SQL can leave an index that does not match its table. The schema was loaded just before
        // the migration.
        ffi::SQLITE_CORRUPT => {
            matches!(code, ffi::SQLITE_CORRUPT_VTAB | ffi::SQLITE_CORRUPT_INDEX)
                || (is_migration && error.to_string().starts_with("malformed database schema"))
        }
        ffi::SQLITE_FULL
        | ffi::SQLITE_IOERR
        | ffi::SQLITE_CANTOPEN
        | ffi::SQLITE_NOTADB
        | ffi::SQLITE_NOLFS => false,
        ffi::SQLITE_BUSY | ffi::SQLITE_PROTOCOL | ffi::SQLITE_PERM | ffi::SQLITE_READONLY => false,
        _ => true,
    }
}

/// Decoders that work in memory return `io::Error` too, but only a system call gives it a code. An
/// error of SQLite inside one shows by itself, unless a limit on SQLite's heap has caused it.
fn comes_from_host(error: &io::Error) -> bool {
    let payload = error.get_ref().map(|inner| inner as &dyn std::error::Error);
    let mut causes = std::iter::successors(payload, |cause| (*cause).source());
    error.raw_os_error().is_some()
        || causes.any(|cause| {
            let code = cause
                .downcast_ref::<ffi::Error>()
                .map(|error| error.extended_code.get());
            cause.downcast_ref().is_some_and(comes_from_host)
                || code == Some(ffi::SQLITE_NOMEM) && has_heap_limit()
        })
}

/// Any connection of the process can set one.
pub(super) fn has_heap_limit() -> bool {
    Connection::open_in_memory()
        .and_then(|connection| connection.query_row("PRAGMA hard_heap_limit", [], |row| row.get(0)))
        != Ok(0)
}
