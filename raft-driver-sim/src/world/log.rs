//! The log on a simulated disk. It uses the real storage code and file format, so a crash can tear
//! a write at any byte.

use core::ops::RangeInclusive;
use core::time::Duration;

use raft_core::engine::MemoryLog;
use raft_core::log::{Append, StoredLog};
use raft_core::{LogIndex, LogPosition, Membership, NodeId};
use raft_replica::log::{DiskLog, MemoryFiles};

use crate::random::Random;
use crate::time::Time;

/// An entry of a simulated log.
pub type Entry = raft_core::engine::Entry<u64>;

/// The commands that accompany an `AppendEntries` message.
pub(crate) type Batch = Vec<Option<u64>>;

/// The size at which a new segment is started. It is small, so that many simulated logs have
/// several segments and deletions affect whole files.
const SEGMENT_BYTES: u64 = 1 << 12;
const CLUSTER: &str = "simulated";
const MEMORY_NEVER_FAILS: &str = "a disk in memory works";

/// A snapshot: the effect of all entries up to a position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) position: LogPosition,
    pub(crate) members: Membership,
}

/// The log and the newest snapshot of a machine.
#[derive(Clone, Debug)]
pub(crate) struct LogDisk {
    node: NodeId,
    /// What the process has written. Some of it may not be on the disk.
    written: MemoryLog<u64>,
    /// The writes since the last sync began. They are in the memory of the process.
    unwritten: raft_replica::log::Batch,
    disk: DiskLog<MemoryFiles>,
    /// Entries to delete after the current sync.
    deleted: Option<(LogPosition, Membership)>,
    /// How long a sync takes. `None` if the log shares the disk of the term and vote.
    pub(crate) sync: Option<RangeInclusive<Duration>>,
    pub(crate) snapshot: Option<Snapshot>,
    /// The last entry of a snapshot that was sent to another node, and the time until which the
    /// entries after it must not be compacted.
    pub(crate) pinned: Option<(LogIndex, Time)>,
}

impl LogDisk {
    /// An empty log. `members` is the initial membership, or `None` for a node that joins later.
    pub(crate) fn new(
        node: NodeId,
        members: Option<Membership>,
        sync_max: Option<Duration>,
    ) -> Self {
        let disk = DiskLog::create(MemoryFiles::default(), CLUSTER, node, members.as_ref());
        LogDisk {
            node,
            written: members.map_or_else(MemoryLog::joining, MemoryLog::new),
            unwritten: raft_replica::log::Batch::default(),
            disk: disk
                .expect(MEMORY_NEVER_FAILS)
                .with_segments_of(SEGMENT_BYTES),
            deleted: None,
            sync: sync_max.map(|most| Duration::ZERO..=most),
            snapshot: None,
            pinned: None,
        }
    }

    /// The log as the running process sees it, including unsynced writes.
    pub(crate) fn written(&self) -> &MemoryLog<u64> {
        &self.written
    }

    pub(crate) fn write(&mut self, append: &Append, batch: Batch) {
        let bytes: Vec<Option<[u8; 8]>> = batch
            .iter()
            .map(|command| command.map(u64::to_le_bytes))
            .collect();
        self.unwritten.add(append, &bytes);
        self.written.write(append, batch);
    }

    pub(crate) fn begin_sync(&mut self) {
        if !self.unwritten.is_empty() {
            self.disk
                .write(&mut self.unwritten)
                .expect(MEMORY_NEVER_FAILS);
            self.unwritten.clear();
        }
    }

    pub(crate) fn synced(&mut self) {
        self.disk.files_mut().synced();
        if let Some((through, members)) = self.deleted.take() {
            self.delete(through, &members);
        }
    }

    /// Simulates a power loss, which a random prefix of the unsynced bytes survives.
    pub(crate) fn crash(&mut self, random: &mut Random) {
        let files = self.disk.files_mut();
        let left = random.below(files.unsynced() + 1);
        files.crash(left);
        self.read();
    }

    /// Opens the log for a new process. This syncs whatever a killed process had written.
    pub(crate) fn open(&mut self) -> StoredLog {
        self.read();
        self.written.stored().expect("a node wrote this log")
    }

    fn read(&mut self) {
        let files = core::mem::take(self.disk.files_mut());
        let command = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().expect("a number"));
        let opened = DiskLog::open(files, CLUSTER, self.node, command);
        let (disk, log, _) = opened.expect("a log that was not damaged");
        self.disk = disk.with_segments_of(SEGMENT_BYTES);
        self.written = log;
        self.unwritten.clear();
        self.deleted = None;
    }

    pub(crate) fn is_syncing(&self) -> bool {
        !self.unwritten.is_empty() || self.disk.files().unsynced() > 0
    }

    /// Deletes the entries up to `through`, which are synced.
    pub(crate) fn delete(&mut self, through: LogPosition, members: &Membership) {
        if self.written.base() != through {
            self.written.delete(through, members.clone());
        }
        if self.disk.files().unsynced() > 0 {
            self.deleted = Some((through, members.clone()));
            return;
        }
        self.disk
            .delete(through, members)
            .expect(MEMORY_NEVER_FAILS);
        self.disk.files_mut().synced();
    }

    /// Replaces the log by the snapshot.
    pub(crate) fn install_snapshot(&mut self) {
        if let Some(Snapshot { position, members }) = self.snapshot.clone() {
            self.disk
                .install(position, &members)
                .expect(MEMORY_NEVER_FAILS);
            self.disk.files_mut().synced();
            self.unwritten.clear();
            self.deleted = None;
            self.written = MemoryLog::behind(position, members);
        }
    }
}
