//! Sends readiness, status, watchdog, reload and stop notifications to systemd, if NOTIFY_SOCKET is
//! set.
//!
//! Errors are ignored: a node must not stop because the service manager does not listen.

use std::fmt::Display;
use std::io;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use raft_core::state::RoleKind;
use raft_driver_mio::{Handle, Status};
use sd_notify::NotifyState;

/// Sends READY now, and STATUS and WATCHDOG from now on.
///
/// READY does not wait for a leader, because units on three hosts that start one after another
/// would deadlock.
pub(crate) fn follow(node: &Handle) -> io::Result<()> {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return Ok(());
    }
    let _ = notify(&[NotifyState::Ready]);
    let mut states = node.subscribe();
    let status = thread::Builder::new().name("raft-status".to_owned());
    status.spawn(move || {
        while let Some(status) = states.wait_changed(Duration::MAX) {
            let _ = notify(&[NotifyState::Status(&describe(&status))]);
        }
    })?;
    if let Some(timeout) = sd_notify::watchdog_enabled() {
        let node = node.clone();
        let watchdog = thread::Builder::new().name("raft-watchdog".to_owned());
        watchdog.spawn(move || feed_watchdog(&node, timeout / 4))?;
    }
    Ok(())
}

/// Sends WATCHDOG only after the node's event loop has responded, so that systemd restarts a hung
/// node.
fn feed_watchdog(node: &Handle, interval: Duration) {
    while node.status().is_ok() {
        let _ = notify(&[NotifyState::Watchdog]);
        thread::sleep(interval);
    }
}

/// Runs `reload` between RELOADING and READY.
pub(crate) fn reloading<T>(reload: impl FnOnce() -> T) -> T {
    if let Ok(now) = NotifyState::monotonic_usec_now() {
        let _ = notify(&[NotifyState::Reloading, now]);
    }
    let result = reload();
    let _ = notify(&[NotifyState::Ready]);
    result
}

/// Sends READY although the node waits, because systemd would otherwise kill it after
/// `TimeoutStartSec`.
pub(super) fn waiting_for(address: impl Display) {
    let status = format!("waiting for the address {address}");
    let _ = notify(&[NotifyState::Ready, NotifyState::Status(&status)]);
}

/// Sends WATCHDOG until the result is dropped. This covers the wait for an address and the opening
/// of the files, which has no time limit.
pub(super) fn feed_watchdog_while_starting() -> io::Result<Sender<()>> {
    let (guard, dropped) = channel();
    if let Some(timeout) = sd_notify::watchdog_enabled() {
        let watchdog = thread::Builder::new().name("raft-starting".to_owned());
        watchdog.spawn(move || {
            while dropped.recv_timeout(timeout / 4) == Err(RecvTimeoutError::Timeout) {
                let _ = notify(&[NotifyState::Watchdog]);
            }
        })?;
    }
    Ok(guard)
}

pub(crate) fn stopping() {
    let _ = notify(&[NotifyState::Stopping]);
}

/// Replaces `sd_notify::notify`, which mistakes an abstract socket name (starting with `@`) for a
/// path.
fn notify(states: &[NotifyState]) -> io::Result<()> {
    let name = std::env::var_os("NOTIFY_SOCKET").ok_or(io::ErrorKind::NotFound)?;
    let address = match name.as_encoded_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(&name)?,
    };
    let lines: String = states.iter().map(|state| format!("{state}\n")).collect();
    UnixDatagram::unbound()?
        .send_to_addr(lines.as_bytes(), &address)
        .map(drop)
}

/// The status line of `systemctl status`.
fn describe(status: &Status) -> String {
    let leader = match status.leader {
        Some(_) if status.role == RoleKind::Leader => {
            let confirmed = status
                .leadership
                .is_some_and(|leadership| leadership.confirmed);
            if confirmed { "" } else { ", no lease yet" }.to_owned()
        }
        Some(leader) => format!(", leader {leader}"),
        None => ", no leader known".to_owned(),
    };
    let handing_over = if status.handing_over {
        ", transferring leadership"
    } else {
        ""
    };
    format!("{} term {}{leader}{handing_over}", status.role, status.term)
}
