//! The binary uses mimalloc, because under write load a member would spend a tenth of its time in glibc's allocator.

use std::time::Duration;

/// How long freed memory is kept for reuse, in milliseconds.
const PURGE_DELAY_MILLIS: std::ffi::c_long = 100;
/// How often freed memory is returned to the system, so that an idle member does not keep it.
const SWEEP_INTERVAL: Duration = Duration::from_secs(3);

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

pub(crate) fn configure() {
    // By default, return freed memory immediately.
    mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, 0);
    // Huge pages would cost 25 MB, so the allocator is built not to request them. It also disables them for the whole process, which hooks
    // and the child of `raft exec` would inherit. Undo that.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(false);
}

/// Lets a member reuse freed memory. Requesting it from the system again would take a fifth of the time of large writes.
pub(crate) fn keep_freed_memory() -> std::io::Result<()> {
    mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, PURGE_DELAY_MILLIS);
    // The allocator checks its purge delay only when it is called.
    let sweep = || {
        loop {
            std::thread::sleep(SWEEP_INTERVAL);
            // A thread that has never allocated collects nothing.
            drop(std::hint::black_box(Box::new(0)));
            mimalloc::collect(true);
        }
    };
    let thread = std::thread::Builder::new().name("raft-memory".to_owned());
    thread.spawn(sweep).map(drop)
}
