//! The choice between the two kinds of snapshot, and every rule that depends on it.
//!
//! Most state machines are stored as *images*: each snapshot is a copy of the whole state. A
//! [`Database`](crate::Database) is durable by itself, so its snapshots are *checkpoints* without
//! data, and it writes a copy, an *export*, only for another member.
//!
//! The start chooses once, and the variants are private. A component asks for the value or the rule
//! that it needs, so this file lists the differences. Only the exports have a state of their own,
//! which the [compaction](crate::member::snapshot::compaction) keeps.

use std::time::Duration;

use raft_core::LogPosition;

use crate::files::snapshots::{self, Snapshot};
use crate::member::jobs::{ImageTask, Task};
use crate::member::settings::Limits;
use crate::member::times;
use Kind::{Database, Images};

/// A follower's database waits this many times as long for more entries, because each batch costs
/// it a commit of several pages.
const DATABASE_DELAY_FACTOR: u32 = 5;

/// What holds the state as of the newest snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotKind(Kind);

#[derive(Clone, Copy, Debug)]
enum Kind {
    Images,
    Database {
        /// Set while the member cannot rebuild its state from its own files. It needs an export
        /// that includes this entry.
        needs: Option<LogPosition>,
    },
}

/// The choice, and the loss of a database.
impl SnapshotKind {
    pub(crate) const IMAGES: SnapshotKind = SnapshotKind(Images);
    pub(crate) const DATABASE: SnapshotKind = SnapshotKind(Database { needs: None });

    pub(crate) fn missing_database(needs: LogPosition) -> SnapshotKind {
        SnapshotKind(Database { needs: Some(needs) })
    }

    /// The entry that an export must include to replace a missing database.
    pub(crate) fn needs(self) -> Option<LogPosition> {
        match self.0 {
            Images => None,
            Database { needs } => needs,
        }
    }

    pub(crate) fn is_missing(self) -> bool {
        self.needs().is_some()
    }

    /// The same kind with nothing missing: after an import, or for an empty log.
    pub(crate) fn restored(self) -> SnapshotKind {
        match self.0 {
            Images => SnapshotKind::IMAGES,
            Database { .. } => SnapshotKind::DATABASE,
        }
    }

    /// The leader's snapshot is being installed. Only one with data replaces a missing database.
    pub(crate) fn install(&mut self, snapshot: &Snapshot) {
        if snapshot.kind != snapshots::Kind::Checkpoint {
            *self = self.restored();
        }
    }

    /// Whether the member must not campaign while its state is missing or being loaded. An import
    /// can take very long.
    pub(crate) fn pauses_for_state(self) -> bool {
        matches!(self.0, Database { .. })
    }
}

/// Snapshots.
impl SnapshotKind {
    /// Whether another member gets an export that is written for it, instead of the newest
    /// snapshot.
    pub(crate) fn sends_exports(self) -> bool {
        matches!(self.0, Database { .. })
    }

    /// The growth of the log at which a snapshot follows one of this size. A checkpoint is cheap
    /// however large the state is.
    pub(crate) fn snapshot_interval(self, limits: Limits, newest: u64) -> u64 {
        match self.0 {
            Images => limits.log_after(newest),
            Database { .. } => limits.log,
        }
    }

    /// The task for a change of files. It must not wait behind an export, which may hang.
    pub(crate) fn file_task(self, task: ImageTask) -> Task {
        match self.0 {
            Images => Task::Image(task),
            Database { .. } => Task::BesideExport(task),
        }
    }

    /// Whether taking a snapshot may keep a copy of the state in memory.
    pub(crate) fn snapshot_takes_memory(self) -> bool {
        matches!(self.0, Images)
    }
}

/// Disk space.
impl SnapshotKind {
    /// The size of a snapshot for the disk-space policy, which keeps twice this much free. For a
    /// database, that is a margin for its own overhead.
    pub(crate) fn planned_snapshot(self, limits: Limits, newest: u64) -> u64 {
        match self.0 {
            Images => newest,
            Database { .. } => limits.reserve().whole() / 2,
        }
    }

    /// Whether replacing the snapshot frees the space of the state. A checkpoint nearly always
    /// fits, but it does not make a database smaller.
    pub(crate) fn snapshot_holds_state(self) -> bool {
        matches!(self.0, Images)
    }

    /// Whether the state may have used up a quota while the log and the snapshots have not grown.
    pub(crate) fn grows_unmeasured(self) -> bool {
        matches!(self.0, Database { .. })
    }

    /// The task that measures the free space outside the data directory, if the state may be on a
    /// disk of its own.
    pub(crate) fn measuring_task(self) -> Option<Task> {
        match self.0 {
            Images => None,
            Database { .. } => Some(Task::MeasureDatabase),
        }
    }

    pub(crate) fn full_disk_remedy(self) -> &'static str {
        match self.0 {
            Images => {
                "free some space or delete data; the disk must hold the state twice, and a reserve for the log"
            }
            Database { .. } => {
                "free some space, or delete data in small parts: a large deletion needs much space itself"
            }
        }
    }
}

/// Applying entries.
impl SnapshotKind {
    /// How long after an entry the state machine is synced, if it needs that apart from snapshots.
    pub(crate) fn sync_interval(self) -> Option<Duration> {
        match self.0 {
            Images => None,
            Database { .. } => Some(times::DATABASE_SYNC_INTERVAL),
        }
    }

    /// For how many batch delays a follower collects entries before it applies them.
    pub(crate) fn batch_delays(self) -> u32 {
        match self.0 {
            Images => 1,
            Database { .. } => DATABASE_DELAY_FACTOR,
        }
    }
}

/// The identity of the disk.
impl SnapshotKind {
    /// Whether the state must store the new disk id before the previous files are set aside. Any
    /// other state learns it afterwards.
    pub(crate) fn binds_before_reset(self) -> bool {
        matches!(self.0, Database { .. })
    }

    /// Whether an operator can salvage the state after the data directory is lost.
    pub(crate) fn can_be_salvaged(self) -> bool {
        matches!(self.0, Database { .. })
    }
}
