//! Tells the shortages of a host, after which its member retries, from its failures, which stop the
//! member. SQLite has no code for a quota or a lack of file descriptors, so this asks `errno`.

use std::io::{self, ErrorKind, ErrorKind::StorageFull};

use rusqlite::{Error, ErrorCode, ffi};

/// "No such file" on all systems. SQLite sets it when it names a temporary file, so it counts as no
/// cause.
const NO_FILE: i32 = 2;

/// Forgets the errors of this thread's earlier system calls.
pub(crate) fn reset_cause() {
    errno::set_errno(errno::Errno(0));
}

/// Whether no system call has failed since [`reset_cause`].
pub(crate) fn has_no_cause() -> bool {
    matches!(errno::errno().0, 0 | NO_FILE)
}

/// The latest error of a system call, if it could have failed a statement on this host alone.
pub(crate) fn host_cause() -> Option<io::Error> {
    let error = classify(io::Error::last_os_error());
    #[cfg(unix)]
    if rustix::io::Errno::from_io_error(&error) == Some(rustix::io::Errno::IO) {
        return Some(error);
    }
    (error.kind() == StorageFull).then_some(error)
}

/// Converts an error of this host.
pub(crate) fn failure(error: Error) -> io::Error {
    let kind = match error.sqlite_extended_error_code() {
        Some(ffi::SQLITE_FULL | ffi::SQLITE_IOERR_SHMSIZE) => StorageFull,
        Some(ffi::SQLITE_IOERR_WRITE) => classify(io::Error::last_os_error()).kind(),
        Some(ffi::SQLITE_CANTOPEN) => {
            let cause = classify(io::Error::last_os_error());
            if cause.kind() == StorageFull {
                return io::Error::new(StorageFull, format!("{error}: {cause}"));
            }
            cause.kind()
        }
        _ => ErrorKind::Other,
    };
    io::Error::new(kind, error)
}

/// Converts the error of a file that this process has just created, and so may write to. If SQLite
/// gets no descriptor for writing, it asks for one for reading, which may have become free
/// meanwhile. Cleaning up can also overwrite `errno`.
pub(super) fn of_new_file(error: io::Error) -> io::Error {
    match sqlite_error(&error).and_then(Error::sqlite_error_code) {
        Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly) => {
            io::Error::new(StorageFull, "the process has too many open files")
        }
        _ => classify(error),
    }
}

/// The error of SQLite inside a [`failure`].
pub(crate) fn sqlite_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Reports every shortage as a full disk, which is the error that a member survives.
pub(crate) fn classify(error: io::Error) -> io::Error {
    let is_shortage = matches!(
        error.kind(),
        ErrorKind::QuotaExceeded | ErrorKind::OutOfMemory
    );
    #[cfg(unix)]
    let is_shortage = {
        use rustix::io::Errno;
        is_shortage
            || matches!(
                Errno::from_io_error(&error),
                Some(Errno::MFILE | Errno::NFILE)
            )
    };
    if is_shortage {
        io::Error::new(StorageFull, error)
    } else {
        error
    }
}
