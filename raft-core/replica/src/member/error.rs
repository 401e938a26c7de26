//! Why a member does not start, and why it stops.

use std::io;
use std::path::PathBuf;

use raft_core::config::ConfigError;
use raft_core::log::LogError;
use raft_core::state::RestoreError;

use super::conflict::Conflict;
use crate::ApplyError;
use crate::files::{StoreError, last_state};
use crate::invariants::Violation;
use crate::value::loss::name_fields;

/// Why a member does not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The initial members are not a valid membership.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The settings contradict the files.
    #[error(transparent)]
    Conflict(#[from] Conflict),
    /// The files cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// No node can have written this log.
    #[error(transparent)]
    Log(#[from] LogError),
    /// No node can have written this state with these settings.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The state machine cannot be opened, or cannot read its snapshot.
    #[error("the state cannot be opened: {0}")]
    State(io::Error),
    /// The state machine would lose data of its snapshot.
    #[error(transparent)]
    DataLoss(#[from] DataLoss),
}

/// Why a member has stopped by itself. Start it again from its files.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// The term and the vote could not be written.
    #[error("the state cannot be written: {0}")]
    Persist(StoreError),
    /// The log could not be read or written.
    #[error("the log cannot be read or written: {0}")]
    Log(io::Error),
    /// The state machine could not be loaded or saved, or has panicked outside of `apply`.
    #[error("the state machine or its storage has failed: {0}")]
    State(io::Error),
    /// The state machine would lose data of the snapshot that the member has received.
    #[error(transparent)]
    DataLoss(#[from] DataLoss),
    /// The data directory must not be used any more: for example, it is an old copy, its log is
    /// damaged, or the cluster has replaced it.
    #[error(transparent)]
    Lost(StoreError),
    /// A committed entry cannot be applied.
    #[error(transparent)]
    Apply(ApplyError),
    /// A bug in this crate was about to corrupt the log or the vote. The write was not made, so the
    /// files are intact.
    #[error("{0}: it has stopped before the write, so restart it, and please report this bug")]
    Violation(#[from] Violation),
}

/// This release of the application would drop or change stored values. The file that holds them is
/// unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{}: this release would lose the stored values of {}: go back to the release that wrote them, or keep the stored name with \
     #[serde(rename)]; if the loss is intended, list the field in StateMachine::DROPPED, Settings::dropped or RAFT_DROPPED{}",
    file.display(),
    name_fields(fields),
    if file.ends_with(last_state::NAME) { DISCARD } else { "" },
)]
#[non_exhaustive]
pub struct DataLoss {
    /// The snapshot or the backup.
    pub file: PathBuf,
    /// The paths of the fields, as [`DROPPED`](crate::StateMachine::DROPPED) takes them.
    pub fields: Vec<String>,
}

pub(super) const DISCARD: &str = "; if a faulty release has written it, move this file away, and start the release before that one";
