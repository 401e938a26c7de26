//! Under writes, a member would spend a tenth of its time in the allocator of glibc.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How long freed memory stays with the process, in milliseconds. With the default, the old values of a snapshot add to the next peak.
const PURGE_DELAY: std::ffi::c_long = 2;

pub(crate) fn configure() {
    mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, PURGE_DELAY);
    // The allocator asks for no huge pages, which would cost 25 MB. It has also forbidden them, and hooks and the program of
    // `raft exec` would inherit that.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(false);
}
