//! Errors from starting a node, from a running node, and from requests to it.
//!
//! A command fails with a [`CommandError`](crate::CommandError) instead, and a read with a
//! [`Refusal`](crate::Refusal).

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use raft_core::state::RestoreError;
use raft_replica::files::file_system_remedy;
use raft_replica::member::{Failure, OpenError};

pub use raft_replica::ApplyError;
pub use raft_replica::files::StoreError;
#[cfg(feature = "replication")]
pub use raft_replica::member::{ChangeError, CompactError, CompareError};
pub use raft_replica::member::{Conflict, DataLoss, TransferError};

pub use crate::address::PeerAddressError;
pub use crate::failover::FailoverError;
pub use crate::keys::KeyError;
#[cfg(feature = "replication")]
pub use crate::replicate::BackupError;
pub use crate::setting::Setting;
pub use crate::settings_error::SettingsError;

/// `main` prints a returned error with `Debug`. Forwarding to `Display` shows the user the message
/// and its remedy.
macro_rules! debug_as_display {
    ($($error:ty),*) => {$(
        impl fmt::Debug for $error {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    )*};
}

debug_as_display!(
    StartError,
    SettingsError,
    NodeError,
    Stopped,
    ReplaceError,
    FailoverError
);

/// Why a node failed to start. Nothing was changed on disk, except that a first start may have
/// created the state, or [the user's key](crate::Keyring#the-users-key).
///
/// A retry can help if the port or the data directory is still in use, or if the system is short of
/// a resource. Otherwise correct what the message names.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The settings are invalid.
    #[error("{0}")]
    Settings(SettingsError),
    /// The durable state cannot be created or opened.
    #[error("{0}")]
    Store(StoreError),
    /// The stored state is inconsistent with the settings.
    #[error("{0}")]
    Restore(RestoreError),
    /// This address cannot be bound.
    #[error("listen: {0} cannot be bound: {1}: {remedy}", remedy = bind_remedy(.0))]
    Bind(SocketAddr, io::Error),
    /// This address cannot be bound for [TCP](crate::Settings::tcp).
    #[error(
        "listen: {0} cannot be bound for TCP: {1}: with Settings::tcp, the node needs this port for both UDP and TCP, so give it one that nothing else uses"
    )]
    BindTcp(SocketAddr, io::Error),
    /// The control socket cannot be created in this data directory.
    #[error("{0}: cannot create the control socket: {1}: {remedy}", remedy = crate::system::control_remedy(.1))]
    Control(PathBuf, io::Error),
    /// The trace cannot be written to this file.
    #[error("{0}: the trace cannot be written: {1}: {remedy}",
        remedy = file_system_remedy(.1).unwrap_or("specify a file in a writable directory"))]
    Trace(PathBuf, io::Error),
    /// The log cannot be used.
    #[error("{0}")]
    Log(raft_core::log::LogError),
    /// The state machine cannot be opened, or its snapshot cannot be read.
    #[error(
        "the state cannot be opened: {0}; if its type has a new field, mark the field with #[serde(default)]; but a default \
         loses the data of a renamed or moved field, so keep its stored name with #[serde(rename)], and its place"
    )]
    State(io::Error),
    /// This release of the application would lose data of a snapshot or of the backup.
    #[error("{0}")]
    DataLoss(DataLoss),
    /// A system call failed. The text names it, and what the node needs it for.
    #[error("{0}: {1}")]
    System(&'static str, io::Error),
    /// This backup cannot be read.
    #[error("{0}: the backup cannot be restored: {1}")]
    Backup(PathBuf, io::Error),
}

/// The error that stopped a running node, as [`join`](crate::Handle::join) and
/// [`failure`](crate::Handle::failure) return it. The node's lease has ended. Each variant says
/// whether a restart from its data directory helps.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The state could not be written. The disk holds the old or the new state, and the node can
    /// start from either.
    ///
    /// A restart helps once the disk works.
    #[error("the state cannot be written: {0}")]
    Persist(StoreError),
    /// The log could not be read or written. The node can restart from what is on disk.
    ///
    /// A restart helps once the disk works.
    #[error("the log cannot be read or written: {0}; {remedy}",
        remedy = file_system_remedy(.0).unwrap_or("check the data directory and its disk"))]
    Log(io::Error),
    /// A snapshot or the state machine's own storage failed, or the state machine panicked outside
    /// of `apply`.
    ///
    /// A restart helps once that cause is fixed.
    #[error("the state machine or its storage has failed: {0}")]
    State(io::Error),
    /// This release of the application would lose data of the snapshot that the node has received.
    ///
    /// A restart fails in the same way. Follow the message.
    #[error("{0}")]
    DataLoss(DataLoss),
    /// A committed entry cannot be applied.
    ///
    /// Whether a restart helps depends on the [`ApplyError`].
    #[error("{0}")]
    Apply(ApplyError),
    /// Waiting for events failed.
    ///
    /// A restart usually helps.
    #[error("epoll_wait, which the node needs to wait for events: {0}")]
    Poll(io::Error),
    /// The node's thread panicked, which is a bug.
    ///
    /// Please report it. A restart usually helps.
    #[error("the node's thread panicked: please report this bug")]
    Panicked,
    /// The cluster has detected that this node's data directory must never vote again.
    ///
    /// Follow the message, and read this crate's `docs/reference/troubleshooting.md` before you
    /// delete anything.
    #[error("{0}")]
    Lost(StoreError),
    /// A bug in this library was about to corrupt the log or the vote. The write was not made, so
    /// the files are intact.
    ///
    /// Please report it. A restart usually helps.
    #[error("{}", Failure::Violation(*.0))]
    Violation(raft_replica::member::Violation),
}

/// The node has stopped. [`Handle::failure`](crate::Handle::failure) returns the error, if there
/// was one.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node has stopped: see Handle::failure for any error")]
#[non_exhaustive]
pub struct Stopped;

/// Why the peers' addresses could not be replaced. No address was changed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ReplaceError {
    /// The peer ids differ from those that the node was started with.
    #[error(
        "the peer ids differ from those at startup: only addresses can change while a node is running"
    )]
    OtherPeers,
    /// The address of a peer is unusable.
    #[error("{0}")]
    Address(SettingsError),
    /// The node has stopped.
    #[error("the node has stopped: see Handle::failure for any error")]
    Stopped,
}

impl From<OpenError> for StartError {
    fn from(error: OpenError) -> StartError {
        match error {
            OpenError::Config(error) => StartError::Settings(error.into()),
            OpenError::Store(error) => StartError::Store(error),
            OpenError::Log(error) => StartError::Log(error),
            OpenError::Restore(error) => StartError::Restore(error),
            OpenError::State(error) => StartError::State(error),
            OpenError::DataLoss(loss) => StartError::DataLoss(loss),
            OpenError::Conflict(conflict) => {
                StartError::Settings(SettingsError::Conflict(conflict))
            }
            other => StartError::Settings(other.to_string().into()),
        }
    }
}

impl From<Failure> for NodeError {
    fn from(failure: Failure) -> NodeError {
        match failure {
            Failure::Persist(error) => NodeError::Persist(error),
            Failure::Log(error) => NodeError::Log(error),
            Failure::State(error) => NodeError::State(error),
            Failure::DataLoss(loss) => NodeError::DataLoss(loss),
            Failure::Lost(error) => NodeError::Lost(error),
            Failure::Apply(error) => NodeError::Apply(error),
            Failure::Violation(violation) => NodeError::Violation(violation),
            other => NodeError::State(io::Error::other(other)),
        }
    }
}

fn bind_remedy(address: &SocketAddr) -> &'static str {
    match address {
        SocketAddr::V6(v6) if v6.ip().is_unicast_link_local() && v6.scope_id() == 0 => {
            "a link-local address needs its interface, as in [fe80::1%eth0]:7400"
        }
        _ => "use an address of this host and a free port",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_link_local_address_without_an_interface_is_told_to_name_one() {
        let names_interface =
            |text: &str| bind_remedy(&text.parse().expect("an address")).contains("interface");
        assert_eq!(
            ["[fe80::1]:1", "[fe80::1%2]:1", "[::1]:1"].map(names_interface),
            [true, false, false]
        );
    }
}
