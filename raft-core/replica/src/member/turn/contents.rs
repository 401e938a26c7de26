//! What a start has read from the data directory.

use std::path::PathBuf;

use bytes::Bytes;
use raft_core::log::{LogError, StoredLog};
use raft_core::{HardState, LogIndex, LogPosition, Membership};

use crate::files::differences::Differences;
use crate::files::disk_identity::DiskIdentity;
use crate::files::disk_record::DiskRecord;
use crate::files::snapshots::Snapshot;
use crate::log::Outline;
use crate::member::context::snapshot_kind::SnapshotKind;
use crate::member::identity::overwrite::StateOrigin;
use crate::member::jobs::Applied;
use crate::member::replication::requests::RequestChecks;
use crate::request::InitialState;

pub(crate) struct DiskContents {
    pub(crate) state: HardState,
    /// An entry that the log had when the state was written.
    pub(crate) last_log: LogPosition,
    /// The voters of a member without a log.
    pub(crate) voters: Membership,
    pub(crate) log: Option<LogContents>,
    /// With the path of the directory, for errors. `None` for a member without a log.
    pub(crate) disk_identity: Option<(DiskIdentity, PathBuf)>,
    pub(crate) record: Option<DiskRecord>,
    /// [Tells this start](crate::member::random::salt) from others with the same seed.
    pub(crate) salt: u64,
}

pub(crate) struct LogContents {
    pub(crate) entries: Outline<Bytes>,
    /// The snapshot from which the state machine has started.
    pub(crate) snapshot: Option<Snapshot>,
    /// An entry that was committed before the start.
    pub(crate) commit: LogPosition,
    pub(crate) applied: Applied,
    pub(crate) snapshot_kind: SnapshotKind,
    pub(crate) origin: StateOrigin,
    pub(crate) initial_state: InitialState,
    /// Whether the database has yet to import the snapshot.
    pub(crate) needs_import: bool,
    pub(crate) free: u64,
    /// The members whose states were found to differ.
    pub(crate) differences: Differences,
    pub(crate) checks: RequestChecks,
}

impl LogContents {
    /// The same disk and state machine with an empty log. It has these initial members, or none if
    /// the node joins.
    pub(crate) fn emptied(&self, initial_members: Option<Membership>) -> LogContents {
        LogContents {
            entries: Outline::new(initial_members),
            snapshot: None,
            snapshot_kind: self.snapshot_kind.restored(),
            needs_import: false,
            differences: Differences::default(),
            commit: LogPosition::default(),
            applied: Applied {
                through: LogIndex(0),
                database_free: None,
                unmarked: None,
                ..self.applied.clone()
            },
            ..*self
        }
    }
}

/// The log as the core sees it.
pub(crate) fn stored(
    entries: &Outline<Bytes>,
    snapshot: Option<&Snapshot>,
) -> Result<StoredLog, LogError> {
    match snapshot {
        Some(snapshot) => entries
            .stored()?
            .with_snapshot(snapshot.position, snapshot.members.clone()),
        None => entries.stored(),
    }
}
