//! The binary uses mimalloc, because under write load a member would spend a tenth of its time in
//! glibc's allocator.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// How long freed memory is kept for reuse, in milliseconds.
const PURGE_DELAY_MILLIS: std::ffi::c_long = 100;
/// How often freed memory is returned to the system, so that an idle member does not keep it.
const SWEEP_INTERVAL: Duration = Duration::from_secs(3);
const HUGE_PAGE: usize = 2 << 20;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Whether this process has banned huge pages on its own, rather than inherited a ban. The lock
/// serializes the exceptions.
static HAS_BANNED: Mutex<bool> = Mutex::new(false);

/// Call this first in `main`.
pub(crate) fn configure() {
    // By default, return freed memory immediately.
    mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, 0);
    // Huge pages would cost 25 MB. The crate's feature `no_thp` would ban them before `main`, which
    // hides whether the operator had done so. The option alone comes too late, because the runtime
    // has made an allocation already.
    mimalloc::option_set(mimalloc::sys::mi_option_allow_thp, 0);
    *HAS_BANNED.lock().unwrap_or_else(PoisonError::into_inner) = ban_huge_pages(true);
    // That allocation has received a huge page. Freeing a block that covers the rest of the page
    // returns it to the system.
    drop(std::hint::black_box(Vec::<u8>::with_capacity(HUGE_PAGE)));
}

/// Wrap each call that starts another program in this, so that the program inherits the operator's
/// setting for huge pages and not ours.
pub(crate) fn with_inherited_setting<T>(start: impl FnOnce() -> T) -> T {
    let has_banned = HAS_BANNED.lock().unwrap_or_else(PoisonError::into_inner);
    let is_lifted = *has_banned && ban_huge_pages(false);
    let started = start();
    if is_lifted {
        ban_huge_pages(true);
    }
    started
}

/// Returns whether this has changed the setting.
#[cfg(target_os = "linux")]
fn ban_huge_pages(ban: bool) -> bool {
    use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

    transparent_huge_pages_are_disabled() == Ok(!ban) && disable_transparent_huge_pages(ban).is_ok()
}

#[cfg(not(target_os = "linux"))]
fn ban_huge_pages(_: bool) -> bool {
    false
}

/// Lets a member reuse freed memory. Requesting it from the system again would take a fifth of the
/// time of large writes.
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
