//! The content of a member's disk at a start.

use bytes::Bytes;
use raft_core::{HardState, LogError, LogPosition, Membership, MemoryLog, StoredLog};

use super::job::Applied;
use crate::files::snapshots::Snapshot;

pub(super) struct Found {
    pub(super) state: HardState,
    /// An entry that the log had when the state was written.
    pub(super) last_log: LogPosition,
    /// The voters of a member that only elects.
    pub(super) voters: Membership,
    pub(super) log: Option<FoundLog>,
}

pub(super) struct FoundLog {
    pub(super) entries: MemoryLog<Bytes>,
    /// The snapshot from which the state machine has started.
    pub(super) snapshot: Option<Snapshot>,
    pub(super) applied: Applied,
    pub(super) free: u64,
    pub(super) checks: RequestChecks,
}

/// The questions about a request that need the type of the state machine.
#[derive(Clone, Copy)]
pub(super) struct RequestChecks {
    pub(super) can_read: fn(&[u8]) -> bool,
    pub(super) shrinks: fn(&[u8]) -> bool,
}

/// The log as the core sees it.
pub(super) fn stored(
    entries: &MemoryLog<Bytes>,
    snapshot: Option<&Snapshot>,
) -> Result<StoredLog, LogError> {
    match snapshot {
        Some(snapshot) => entries
            .stored()?
            .with_snapshot(snapshot.position, snapshot.members.clone()),
        None => entries.stored(),
    }
}
