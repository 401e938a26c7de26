//! The fixture for tests that start real nodes: ports, directories, processes and waiting.
//!
//! It depends on none of our crates, so the tests of every layer can use it, and it is never
//! compiled again for them. The part that needs the driver's types is in `nodes/`.
//!
//! On Windows, the tests that need the binary, Redis, FIFOs or a limit on open files are not
//! compiled, and those of file modes are reported as ignored. On macOS, the tests raise the limit
//! on open files themselves. A test that needs a second loopback address, strace or OpenSSL is
//! skipped with its reason. The tests of `raft exec`, of containers, and some others that start
//! `raft` processes are compiled only on Linux. Each such group is reported as one ignored test,
//! with its reason.
#![allow(missing_docs, reason = "only our own tests use it")]

mod any_of;
pub mod archive;
pub mod executor;
pub mod lines;
mod ports;
mod process;
pub mod redis;
#[cfg(unix)]
pub mod released;
pub mod seeded;
pub mod skip;
pub mod split_mix;
pub mod system;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tempfile::TempDir;

pub use lines::Lines;
pub use ports::{Ports, bind_udp, has_second_address};
pub use process::{Process, child_test};

/// A timeout that only a hung test reaches.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// Waits until `attempt` returns something, and fails with `what` if it never does.
#[track_caller]
pub fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        let waited = began.elapsed();
        assert!(waited < PATIENCE, "never: {what}");
        // Back off, because an attempt may query three nodes or start a process, and frequent
        // polling would starve the nodes of CPU.
        let pause = (waited / 4).clamp(Duration::from_micros(200), Duration::from_millis(40));
        std::thread::sleep(pause);
    }
}

/// Waits until `condition` holds, and fails with `what` if it never does.
#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    wait_for(what, || condition().then_some(()));
}

/// A temporary directory, in memory if possible. On a busy disk, one sync can outlast a lease.
pub fn directory() -> TempDir {
    // Each test that runs a node comes here first.
    system::raise_file_limit();
    system::directory_in_memory().unwrap_or_else(|| tempfile::tempdir().expect("a directory"))
}

/// The content of each regular file below a directory, by its path from there.
pub fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in directory.read_dir().expect("a directory").flatten() {
        let name = PathBuf::from(entry.file_name());
        let path = entry.path();
        if path.is_dir() {
            found.extend(
                files(&path)
                    .into_iter()
                    .map(|(inner, content)| (name.join(inner), content)),
            );
        } else if path.is_file() {
            found.insert(name, std::fs::read(path).expect("a file"));
        }
    }
    found
}

/// Sets a flag on drop, to stop a test's threads even if it panics.
pub struct Done<'a>(pub &'a AtomicBool);

impl Drop for Done<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
