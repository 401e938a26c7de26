//! Shared helpers, which run nodes as processes ([`hosts`]) or inside the test process ([`cluster`]).
#![allow(dead_code, reason = "each set of features uses a part of it")]

pub(crate) mod cluster;
pub(crate) mod executor;
#[cfg(feature = "cli")]
pub(crate) mod hosts;
pub(crate) mod lines;
#[path = "../../files/tests/ports.rs"]
mod ports;
pub(crate) mod redis;
#[path = "../../../raft-core/tests/skip.rs"]
pub(crate) mod skip;
pub(crate) mod system;

use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use raft_driver_mio::raft_core::Options;
use tempfile::TempDir;

#[cfg(feature = "replication")]
pub(crate) use ports::Ports;

/// A timeout that only a hung test reaches.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// The election timeout of a test's nodes. Their leases outlast a pause of two seconds, so a busy machine changes no leader. A test may
/// choose a shorter one only if it passes with any number of elections.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// The lease that goes with it.
pub(crate) const LEASE_SECONDS: f64 = 2.4;

pub(crate) fn options() -> Options {
    Options {
        election_timeout: ELECTION_TIMEOUT,
        ..Options::default()
    }
}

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

/// A temporary directory, in memory if possible. On a busy disk, one sync can outlast a lease.
pub(crate) fn directory() -> TempDir {
    // Each test that runs a node comes here first.
    system::raise_file_limit();
    system::directory_in_memory().unwrap_or_else(|| tempfile::tempdir().expect("a directory"))
}

/// Binds one of the test's [`Ports`]. A child process between fork and exec may still hold the socket that has found it free.
pub(crate) fn bind_udp(address: &str) -> UdpSocket {
    let mut socket = None;
    wait_until("the port is free", || {
        socket = UdpSocket::bind(address).ok();
        socket.is_some()
    });
    socket.expect("a socket")
}

/// Whether this machine has the address 127.0.0.2. If not, the test is reported as skipped.
pub(crate) fn has_second_address() -> bool {
    let bound = UdpSocket::bind("127.0.0.2:0");
    bound
        .inspect_err(|_| skip::skip("the address 127.0.0.2"))
        .is_ok()
}

/// Sets a flag on drop, to stop a test's threads even if it panics.
pub(crate) struct Done<'a>(pub(crate) &'a AtomicBool);

impl Drop for Done<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
