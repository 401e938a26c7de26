//! Makes the kernel kill a process group when this process dies, because no code of ours runs after
//! SIGKILL.
//!
//! When one end of a pipe is closed, the kernel signals the owner of the other end, if that has
//! `O_ASYNC`. A dying process closes its files in no defined order, so both ends name the group as
//! their owner, and SIGKILL as their signal. The group inherits neither end, and its own use of
//! SIGIO is unaffected. The kernel refers to the group itself and not to its id, so a reused id is
//! harmless.
//!
//! A group exists only once its first process does. So that process is a shim, which
//! [waits](wait_until_armed) before it executes the command. Otherwise a death in between would
//! leave the command running.
//!
//! The kernel ignores `CAP_KILL` here: the signal reaches the processes of this user, or all if
//! that is root.

use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::process::ChildStdin;

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::io::{read, retry_on_intr};
use rustix::process::{Pid, Signal};

use crate::sys::set_async_target;
use crate::system_call::failed;

const PURPOSE: &str = "have its child processes killed when it dies";

/// Dropping it kills the group, too.
pub(crate) struct Tripwire([OwnedFd; 2]);

impl Tripwire {
    pub(crate) fn arm(group: Pid) -> io::Result<Tripwire> {
        let (reader, writer) = io::pipe().map_err(failed("pipe2", PURPOSE))?;
        let ends: [OwnedFd; 2] = [reader.into(), writer.into()];
        for end in &ends {
            set_async_target(end.as_fd(), group, Signal::KILL)
                .map_err(failed("fcntl(F_SETSIG or F_SETOWN)", PURPOSE))?;
            fcntl_setfl(end, OFlags::ASYNC).map_err(failed("fcntl(O_ASYNC)", PURPOSE))?;
        }
        Ok(Tripwire(ends))
    }

    /// Leaves the group alone from now on.
    pub(crate) fn disarm(self) {
        for end in &self.0 {
            // This cannot fail, because the same call has set the flag.
            let _ = fcntl_setfl(end, OFlags::empty());
        }
    }
}

/// Lets the shim with this standard input execute its command.
pub(crate) fn release(shim: &mut ChildStdin) {
    // This fails if the shim has exited, which its parent learns anyway.
    let _ = shim.write_all(&[0]);
}

/// For a shim: waits for [`release`], and returns false if the parent has died before that. The
/// rest of the input stays unread.
pub(crate) fn wait_until_armed() -> bool {
    retry_on_intr(|| read(io::stdin(), &mut [0])) == Ok(1)
}
