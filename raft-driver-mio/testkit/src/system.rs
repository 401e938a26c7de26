//! The helpers that differ between systems.

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

#[cfg(unix)]
mod unix {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;
    use std::path::Path;

    use rustix::fs::{StatVfsMountFlags, statvfs};
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    use tempfile::TempDir;

    /// macOS allows 256 open files by default, but a node holds about 20, and many tests run at
    /// once.
    pub fn raise_file_limit() {
        /// The most that every version of macOS grants.
        const WANTED: u64 = 10_240;
        let limit = getrlimit(Resource::Nofile);
        let current = Some(limit.maximum.unwrap_or(WANTED).min(WANTED));
        if limit.current.is_some() && limit.current < current {
            setrlimit(Resource::Nofile, Rlimit { current, ..limit }).expect("a higher limit");
        }
    }

    /// Returns `None` unless there is enough space, and hooks can be executed there.
    pub fn directory_in_memory() -> Option<TempDir> {
        const MEMORY: &str = "/dev/shm";
        // Only Linux has that directory, and a name for this flag.
        const NO_EXEC: StatVfsMountFlags = StatVfsMountFlags::from_bits_retain(8);
        let suits = statvfs(MEMORY).is_ok_and(|system| {
            system.f_bavail.saturating_mul(system.f_frsize) >= 2 << 30
                && !system.f_flag.contains(NO_EXEC)
        });
        suits.then(|| tempfile::tempdir_in(MEMORY).ok()).flatten()
    }

    /// The permissions of a file, on systems that have them.
    pub fn mode(path: &Path) -> Option<u32> {
        Some(path.metadata().expect("a file").permissions().mode() & 0o7777)
    }

    /// Sets the permissions of a file, on systems that have them.
    pub fn set_mode(path: &Path, mode: u32) {
        fs::set_permissions(path, Permissions::from_mode(mode)).expect("a file");
    }
}

#[cfg(windows)]
#[allow(missing_docs, reason = "they are those of Unix")]
mod windows {
    use std::path::Path;

    pub fn raise_file_limit() {}

    pub fn directory_in_memory() -> Option<tempfile::TempDir> {
        None
    }

    pub fn mode(_: &Path) -> Option<u32> {
        None
    }

    pub fn set_mode(_: &Path, _: u32) {}
}
