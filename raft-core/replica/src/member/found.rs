//! The content of a member's disk at a start.

use std::path::PathBuf;

use bytes::Bytes;
use raft_core::{HardState, LogError, LogIndex, LogPosition, Membership, StoredLog};

use super::job::Applied;
use crate::files::disk_record::DiskRecord;
use crate::files::snapshots::Snapshot;
use crate::files::standing::Standing;
use crate::log::Outline;

pub(super) struct Found {
    pub(super) state: HardState,
    /// An entry that the log had when the state was written.
    pub(super) last_log: LogPosition,
    /// The voters of a member that only elects.
    pub(super) voters: Membership,
    pub(super) log: Option<FoundLog>,
    /// With the path of the directory, for errors. `None` if the member only elects.
    pub(super) standing: Option<(Standing, PathBuf)>,
    pub(super) record: Option<DiskRecord>,
}

pub(super) struct FoundLog {
    pub(super) entries: Outline<Bytes>,
    /// The snapshot from which the state machine has started.
    pub(super) snapshot: Option<Snapshot>,
    /// An entry that was committed before the start.
    pub(super) commit: LogPosition,
    pub(super) applied: Applied,
    pub(super) free: u64,
    pub(super) checks: RequestChecks,
}

impl FoundLog {
    /// The same disk and state machine with a new log: that of these founders, or of a node that joins.
    pub(super) fn emptied(&self, founders: Option<Membership>) -> FoundLog {
        FoundLog {
            entries: Outline::new(founders),
            snapshot: None,
            commit: LogPosition::default(),
            applied: Applied {
                through: LogIndex(0),
                ..self.applied
            },
            ..*self
        }
    }
}

/// The questions about a request that need the type of the state machine.
#[derive(Clone, Copy)]
pub(super) struct RequestChecks {
    pub(super) can_read: fn(&[u8]) -> bool,
    pub(super) shrinks: fn(&[u8]) -> bool,
}

/// The log as the core sees it.
pub(super) fn stored(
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
