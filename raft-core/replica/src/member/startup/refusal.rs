//! The ways in which the settings of a start can contradict the data directory.

use std::io;

use crate::member::error::OpenError;

/// Callers see these as the text of [`OpenError::Settings`].
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("a node without a log cannot heal: use replicate, or leave Start::Auto out")]
    AutoWithoutLog,
    #[error(
        "this node uses Start::Auto but lists no peers, so it would bootstrap a second cluster if it lost its disk: \
         name the other members with Settings::peers"
    )]
    AutoWithoutPeers,
    #[error(
        "the state file was written by a release that stored no voters: start the node once with all other voters as \
         Settings::peers, or with Settings::alone if there are none"
    )]
    UnknownVoters,
    #[error(
        "this node is listed as a read replica, so it cannot be an initial voter: start it with Start::Auto or Start::Join, \
         or take it out of Settings::learners"
    )]
    ReadReplicaBootstraps,
    #[error("this state cannot bootstrap a cluster: {0}")]
    InitialState(io::Error),
    #[error("a backup can only bootstrap a new cluster: join or restart without it")]
    BackupWithoutBootstrap,
    #[error(
        "the state machine's files hold the data of an earlier cluster, which the backup would replace: move them away, and restore \
         again"
    )]
    BackupOverData,
    #[error(
        "the node has deleted its outdated state to free space for a snapshot that has not arrived: choose another survivor, or \
         restore a backup"
    )]
    SurvivorWithoutState,
    #[error(
        "the database is missing or outdated, and this node is the only voter: put the database back, recover another member, or \
         restore a backup"
    )]
    OnlyVoterWithoutDatabase,
    #[error("the data directory belongs to a `Database`: pass the state in an `OnDisk`")]
    CheckpointWithoutDatabase,
    #[error("the node has not received the log of its cluster yet: choose another survivor")]
    SurvivorWithoutLog,
    #[error(
        "the node has not taken part in its cluster yet, so it has no term to raise: start it after the others"
    )]
    NoTermToRaise,
}

impl From<Refusal> for OpenError {
    fn from(refusal: Refusal) -> OpenError {
        OpenError::Settings(refusal.to_string())
    }
}
