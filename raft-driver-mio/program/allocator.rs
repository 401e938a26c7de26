//! Under writes, a member would spend a tenth of its time in the allocator of glibc.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

pub(crate) fn configure() {
    // Freed memory goes back at once. With any delay, a member that falls idle keeps it.
    mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, 0);
    // The allocator asks for no huge pages, which would cost 25 MB. It has also forbidden them, and hooks and the program of
    // `raft exec` would inherit that.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(false);
}
