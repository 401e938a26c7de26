//! The ways in which the settings of a start can contradict the data directory.

/// Why a start or a recovery does not fit the data directory. The message names the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Conflict {
    /// Self-healing needs a log, but the node only elects a leader.
    #[error("a node without a log cannot heal: use replicate, or leave Start::Auto out")]
    AutoWithoutLog,
    /// Self-healing is on, and the cluster has other members, but no peer is listed.
    #[error(
        "this node uses Start::Auto but lists no peers, so it would bootstrap a second cluster if it lost its disk: \
         name the other members with Settings::peers"
    )]
    AutoWithoutPeers,
    /// The state file has no voters, and the settings name none.
    #[error(
        "the state file was written by a release that stored no voters: start the node once with all other voters as \
         Settings::peers, or with Settings::alone if there are none"
    )]
    UnknownVoters,
    /// A read replica is told to bootstrap the cluster.
    #[error(
        "this node is listed as a read replica, so it cannot be an initial voter: start it with Start::Auto or Start::Join, \
         or take it out of Settings::learners"
    )]
    ReadReplicaBootstraps,
    /// The initial state cannot be stored, for this reason.
    #[error("this state cannot bootstrap a cluster: {0}")]
    InitialState(String),
    /// A backup is given to a node that joins or restarts.
    #[error("a backup can only bootstrap a new cluster: join or restart without it")]
    BackupWithoutBootstrap,
    /// A backup would overwrite the state machine's own files.
    #[error(
        "the state machine's files hold the data of an earlier cluster, which the backup would replace: move them away, and restore \
         again; keep them if they may be newer than the backup"
    )]
    BackupOverData,
    /// The node to recover from is waiting for a snapshot, and has no state.
    #[error(
        "the node has deleted its outdated state to free space for a snapshot that has not arrived: choose another survivor, or \
         restore a backup"
    )]
    SurvivorWithoutState,
    /// The database must be replaced, but no other voter has a copy.
    #[error(
        "the database is missing or outdated, and this node is the only voter: put the database back, recover another member, or \
         restore a backup"
    )]
    OnlyVoterWithoutDatabase,
    /// The directory was written with a [`Database`](crate::Database), and is opened without one.
    #[error("the data directory belongs to a `Database`: pass the state in an `OnDisk`")]
    CheckpointWithoutDatabase,
    /// The node to recover from has no log yet.
    #[error("the node has not received the log of its cluster yet: choose another survivor")]
    SurvivorWithoutLog,
    /// The node has no term to raise yet.
    #[error(
        "the node has not taken part in its cluster yet, so it has no term to raise: start it after the others"
    )]
    NoTermToRaise,
    /// No member has used the directory, and this file of another program has a name that a member
    /// needs.
    #[error(
        "the data directory holds a file that no node has written, so choose an empty directory, or move this file away: {0}"
    )]
    ForeignFile(String),
}
