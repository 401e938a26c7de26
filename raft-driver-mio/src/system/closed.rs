//! macOS rejects `setsockopt` once the peer has closed the connection, although its last bytes can
//! still be read.

use std::io;

use rustix::io::Errno;

/// Ignores that error of `setsockopt`. No call on such a socket blocks, so it needs no options.
pub(crate) fn unless_closed(result: Result<(), impl Into<io::Error>>) -> io::Result<()> {
    match result.map_err(Into::into) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => Ok(()),
        result => result,
    }
}
