//! Shared helpers, which run nodes as processes ([`hosts`]) or inside the test process ([`cluster`]).
#![allow(dead_code, reason = "each set of features uses a part of it")]

pub(crate) mod cluster;
#[cfg(feature = "cli")]
pub(crate) mod hosts;
pub(crate) mod lines;
pub(crate) mod redis;
#[path = "../../../raft-core/tests/skip.rs"]
pub(crate) mod skip;

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::fs::{StatVfsMountFlags, statvfs};
use tempfile::TempDir;

/// A timeout that only a hung test reaches.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// Waits until `condition` holds, and fails with `what` if it never does.
pub(crate) fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        let waited = began.elapsed();
        assert!(waited < PATIENCE, "never: {what}");
        // Back off, because a condition may query three nodes or start a process, and frequent polling would starve the nodes of CPU.
        let pause = (waited / 4).clamp(Duration::from_micros(200), Duration::from_millis(40));
        std::thread::sleep(pause);
    }
}

/// A temporary directory, in memory if that has enough space and allows executing hooks. On a busy disk, one sync can outlast a lease.
pub(crate) fn directory() -> TempDir {
    const MEMORY: &str = "/dev/shm";
    // Only Linux has that directory, and a name for this flag.
    const NO_EXEC: StatVfsMountFlags = StatVfsMountFlags::from_bits_retain(8);
    let suits = statvfs(MEMORY).is_ok_and(|system| {
        system.f_bavail.saturating_mul(system.f_frsize) >= 2 << 30
            && !system.f_flag.contains(NO_EXEC)
    });
    let in_memory = suits.then(|| tempfile::tempdir_in(MEMORY).ok()).flatten();
    in_memory.unwrap_or_else(|| tempfile::tempdir().expect("a directory"))
}

/// Loopback addresses that no other test uses, in any process, so that a test can choose ports before it binds them.
///
/// The addresses embed an ephemeral port number, which the kernel assigns to only one socket at a time.
pub(crate) struct Subnet(UdpSocket);

impl Subnet {
    pub(crate) fn claim() -> Subnet {
        Subnet(UdpSocket::bind("127.0.0.1:0").expect("the loopback"))
    }

    pub(crate) fn host(&self, id: u64) -> Ipv4Addr {
        let [high, low] = self
            .0
            .local_addr()
            .expect("an address")
            .port()
            .to_be_bytes();
        Ipv4Addr::new(127, high, low, id.try_into().expect("a small id"))
    }
}

/// Sets a flag on drop, to stop a test's threads even if it panics.
pub(crate) struct Done<'a>(pub(crate) &'a AtomicBool);

impl Drop for Done<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
