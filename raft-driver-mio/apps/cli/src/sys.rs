//! The system calls that have no safe wrapper. This is the only unsafe code of the binary.
//!
//! None installs a signal handler, and the kernel keeps no pointer that it would follow.
#![expect(unsafe_code, reason = "no safe wrapper has these calls")]

use std::ffi::c_int;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use rustix::process::{Pid, Signal};

/// The value on every architecture that Rust supports. The crate `libc` has it only for some C
/// libraries.
const F_SETSIG: c_int = 10;

fn check(result: c_int) -> io::Result<()> {
    match result {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

/// `None` if the process is gone, or its group has no id here, as that of a kernel thread. The
/// wrapper of rustix is unsound for such a group.
pub(crate) fn process_group(process: Pid) -> Option<Pid> {
    // SAFETY: The call takes an integer, and accesses no memory.
    let group = unsafe { libc::getpgid(process.as_raw_nonzero().get()) };
    Pid::from_raw(group.max(0))
}

/// Chooses the process group that `O_ASYNC` on this file notifies, and the signal that replaces
/// SIGIO.
pub(crate) fn set_async_target(file: BorrowedFd<'_>, group: Pid, signal: Signal) -> io::Result<()> {
    let file = file.as_raw_fd();
    let group = group.as_raw_nonzero().get();
    for (command, value) in [(F_SETSIG, signal.as_raw()), (libc::F_SETOWN, -group)] {
        // SAFETY: Both commands take an `int`, access no memory, and neither open nor close a
        // descriptor. The borrow keeps this one open.
        check(unsafe { libc::fcntl(file, command, value) })?;
    }
    Ok(())
}
