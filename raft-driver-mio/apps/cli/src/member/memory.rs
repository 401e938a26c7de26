//! Reads amounts of memory from /proc, in bytes. Each is `None` on a system without it.

use crate::input::file::read_proc;

pub(super) fn of_machine() -> Option<u64> {
    field("/proc/meminfo", "MemTotal:")
}

/// How much more the machine could give to any process.
pub(super) fn available() -> Option<u64> {
    field("/proc/meminfo", "MemAvailable:")
}

/// The resident memory of this process, without the pages of files, which the kernel can reclaim.
pub(super) fn resident() -> Option<u64> {
    field("/proc/self/status", "RssAnon:")
}

/// Finds a line such as `MemTotal: 1024 kB`.
fn field(path: &str, name: &str) -> Option<u64> {
    let text = read_proc(path).ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kibibytes: u64 = value.strip_suffix("kB")?.trim().parse().ok()?;
    kibibytes.checked_mul(1024)
}
