//! The system calls that rustix does not wrap. This is the only unsafe code of the binary.
//!
//! None installs a signal handler, and the kernel keeps no pointer that it would follow.
#![expect(unsafe_code, reason = "no safe wrapper has these calls")]

use std::ffi::c_int;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;
use std::{io, mem, ptr};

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

/// A timer on CLOCK_BOOTTIME that sends SIGCONT to this process, and so resumes it if it is
/// suspended. It lasts until the process exits.
pub(crate) struct ResumeTimer(libc::timer_t);

impl ResumeTimer {
    pub(crate) fn new() -> io::Result<ResumeTimer> {
        // SAFETY: The struct consists of integers and raw pointers, for which zero is valid.
        let mut event: libc::sigevent = unsafe { mem::zeroed() };
        event.sigev_notify = libc::SIGEV_SIGNAL;
        event.sigev_signo = libc::SIGCONT;
        let mut id = ptr::null_mut();
        // SAFETY: Both pointers refer to local variables of the right types, and are used only
        // during the call. With SIGEV_SIGNAL, the C library starts no thread and calls no function.
        check(unsafe { libc::timer_create(libc::CLOCK_BOOTTIME, &raw mut event, &raw mut id) })?;
        Ok(ResumeTimer(id))
    }

    /// Lets it fire once, at this reading of the clock.
    pub(crate) fn set(&self, at: Duration) -> io::Result<()> {
        // SAFETY: The struct consists of integers, for which zero is valid.
        let mut time: libc::itimerspec = unsafe { mem::zeroed() };
        time.it_value.tv_sec = at.as_secs().try_into().unwrap_or(i32::MAX.into());
        time.it_value.tv_nsec = at.subsec_nanos().cast_signed().into();
        // SAFETY: The id comes from `timer_create`, and no timer is ever deleted. `time` is only
        // read, and the last pointer may be null.
        check(unsafe {
            libc::timer_settime(
                self.0,
                libc::TIMER_ABSTIME,
                &raw const time,
                ptr::null_mut(),
            )
        })
    }
}
