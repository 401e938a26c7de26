//! Under writes, a member would spend a tenth of its time in the allocator of glibc.

use std::time::Duration;

/// How long freed memory stays for the next request, in milliseconds, and how long at most in a member that falls idle.
const KEPT: std::ffi::c_long = 100;
const SWEEP: Duration = Duration::from_secs(3);

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

pub(crate) fn configure() {
    // Freed memory goes back at once.
    mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, 0);
    // The allocator asks for no huge pages, which would cost 25 MB. It has also forbidden them, and hooks and the program of
    // `raft exec` would inherit that.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(false);
}

/// Lets a member reuse freed memory. To get it from the system again would cost a fifth of the time of large writes.
pub(crate) fn keep_freed_memory() -> std::io::Result<()> {
    mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, KEPT);
    // The allocator looks at its clock only when it is called.
    let sweep = || {
        loop {
            std::thread::sleep(SWEEP);
            // A thread that has never allocated collects nothing.
            drop(std::hint::black_box(Box::new(0)));
            mimalloc::collect(true);
        }
    };
    let thread = std::thread::Builder::new().name("raft-memory".to_owned());
    thread.spawn(sweep).map(drop)
}
