//! What the server needs to know about the operating system.

use std::io;

use rustix::io::Errno;

/// Whether a read from a client that does not fill its buffer is as good as `WouldBlock`.
///
/// mio guarantees another event only after a call has failed with `WouldBlock`. But epoll(7)
/// documents that a short read is enough, which saves a system call for each command. That call
/// costs up to 5 % of the store's rate.
pub(crate) const SHORT_READ_DRAINS: bool = cfg!(target_os = "linux");

/// macOS rejects `setsockopt` once the peer has closed the connection, although its last bytes can
/// still be read. No call on such a socket blocks, so it needs no options, and this ignores the
/// error.
pub(crate) fn unless_closed(result: Result<(), impl Into<io::Error>>) -> io::Result<()> {
    match result.map_err(Into::into) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => Ok(()),
        result => result,
    }
}

/// Explains a failed system call, because a sandbox can reject any call with any error.
///
/// For `map_err`. `purpose` completes the words "which the node needs to".
pub(crate) fn failed<E: Into<io::Error>>(
    call: &'static str,
    purpose: &'static str,
) -> impl Fn(E) -> io::Error {
    move |error| {
        let error = error.into();
        let remedy = "check the resource limits, and that no sandbox forbids this call";
        let text = format!("{call}, which the node needs to {purpose}: {error}: {remedy}");
        io::Error::new(error.kind(), text)
    }
}
