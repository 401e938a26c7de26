//! Why a member does not start, and why it stops.

use std::io;

use raft_core::{ConfigError, LogError, RestoreError};

use super::conflict::Conflict;
use crate::ApplyError;
use crate::files::StoreError;
use crate::invariants::Violation;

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
    /// The data directory must not be used any more: for example, it is an old copy, its log is damaged, or the cluster has replaced it.
    #[error(transparent)]
    Lost(StoreError),
    /// A committed entry cannot be applied.
    #[error(transparent)]
    Apply(ApplyError),
    /// A bug in this crate was about to corrupt the log or the vote. The write was not made, so the files are intact.
    #[error("{0}: it has stopped before the write, so restart it, and please report this bug")]
    Violation(#[from] Violation),
}
