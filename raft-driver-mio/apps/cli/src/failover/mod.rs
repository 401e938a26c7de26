//! Chooses who sends a node's prepared transfer, with which another node takes over at once when
//! this process dies.
//!
//! systemd kills all processes of a unit with the main one, so there it is a step of the [`unit`].
//! Elsewhere, it is a child process of `raft node`, or the keeper of `raft exec`.

pub(crate) mod unit;

use std::error::Error;
use std::fs::File;

use raft_core::NodeId;
use raft_driver_mio::driver::{TransferSender, prepare_transfers};
use raft_driver_mio::{Settings, Work};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{PidfdFlags, getpid, pidfd_open};
use tracing::warn;

use crate::system_call::failed;

const PURPOSE: &str = "be replaced at once when it dies";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// For `raft node` without hooks.
pub(crate) fn for_node(settings: &Settings) -> Result<()> {
    if let Some(file) = file_for_child(settings)? {
        TransferSender::spawn(&file)?;
        // Jobs that checked `raft is-leader` may still be running.
        prepare_transfers(file, Work::MayRun);
    }
    Ok(())
}

/// For `raft exec`. Returns the file, if the keeper is to send the transfer.
pub(crate) fn for_keeper(settings: &Settings) -> Result<Option<File>> {
    let Some(file) = file_for_child(settings)? else {
        return Ok(None);
    };
    let copy = file.try_clone();
    prepare_transfers(
        copy.map_err(failed("fcntl(F_DUPFD)", PURPOSE))?,
        Work::Ended,
    );
    Ok(Some(file))
}

/// Returns a file for the transfer, unless the node prepares none, or the unit sends it.
fn file_for_child(settings: &Settings) -> Result<Option<File>> {
    if !settings.kill_delay.is_zero() {
        return Ok(None);
    }
    // Every sender needs this call, but only the node can log that it fails.
    pidfd_open(getpid(), PidfdFlags::empty()).map_err(failed("pidfd_open", PURPOSE))?;
    if let Some(file) = unit::create_file()? {
        // systemd kills the keeper too, and then nobody sees the death of CMD's last descendant.
        prepare_transfers(file, Work::MayRun);
        return Ok(None);
    }
    let file = memfd_create("raft-transfer", MemfdFlags::CLOEXEC);
    Ok(Some(file.map_err(failed("memfd_create", PURPOSE))?.into()))
}

/// The node works without a sender, so an error is only logged.
pub(crate) fn warn_of(node: NodeId, error: &dyn std::fmt::Display) {
    let remedy = "fix the cause and restart the node, or its death costs an election timeout";
    warn!(event = "fast_failover_unavailable", node = node.0, %error, remedy);
}
