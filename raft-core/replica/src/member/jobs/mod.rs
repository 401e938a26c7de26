//! Work that blocks. The member describes it, and the host runs it on any thread.

pub(super) mod disk;
pub(super) mod machine;
pub(super) mod state_writer;

use std::collections::VecDeque;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use raft_core::{Entry, HardState, LogIndex, LogPosition, Membership, NodeId, Term};

use super::error::Failure;
use super::settings::Settings;
use crate::files::disk_identity::DiskIdentity;
use crate::files::disk_record::DiskRecord;
use crate::files::snapshots::{CheckImage, Snapshot};
use crate::files::{File, StoreError};
use crate::log::Batch;
use crate::storage::WriteImage;

/// The jobs of a lane run in order. Lanes have no order among them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Writes the term and the vote. The member waits for it, so it needs no thread of its own.
    State,
    /// Writes the log.
    Log,
    /// Uses the state machine. [`Machine`](super::Machine) runs this lane, and [`Disk`](super::Disk) all others.
    Apply,
    /// Writes and removes snapshots.
    Image,
    /// Reads and writes snapshots that travel between members, and the counters by which members detect an old copy.
    Transfer,
}

/// Work that blocks. It owns its data.
pub struct Job(pub(crate) Task);

pub(crate) enum Task {
    Persist(HardState, LogPosition, Option<Box<DiskIdentity>>),
    Renew(Renew),
    Record(DiskRecord),
    /// With `true`, the free space is measured.
    Log(LogTask, bool),
    Apply(ApplyTask),
    Image(ImageTask),
    /// The number tells the attempts apart.
    Transfer(u64, TransferTask),
}

pub(crate) enum Renew {
    /// Ends after all earlier jobs of the lane, and closes its files.
    Drain(Lane),
    SetAside {
        may_bootstrap: bool,
    },
    /// With the initial members, unless the node joins.
    CreateLog(Box<(Settings, Option<Membership>)>, DiskRecord),
    /// Tells the state machine to which data directory it belongs from now on.
    Bind(DiskRecord),
}

pub(crate) enum LogTask {
    Write(Batch),
    Install(LogPosition, Membership),
    /// With `true`, the room is needed at once.
    Delete(LogPosition, Membership, bool),
    /// With the last entry, if all entries are about to be deleted.
    EndSegment(Option<LogIndex>),
    Read(Wanted),
    /// Records the end of the log, and a committed entry.
    Mark(LogPosition),
    /// With a committed entry, it marks too.
    Close(Option<LogPosition>),
    Measure,
}

/// Entries that only the disk has.
#[derive(Clone, Copy)]
pub(crate) struct Wanted {
    /// `None` for this member's state machine.
    pub(crate) follower: Option<NodeId>,
    pub(crate) first: LogIndex,
    pub(crate) last: LogIndex,
    /// Reading ends with the frame that reaches this size.
    pub(crate) bytes: u64,
}

pub(crate) type OldEntries = Result<Vec<Entry<Bytes>>, StoreError>;

pub(crate) enum ApplyTask {
    Entries(Committed),
    TakeImage,
    Load(Snapshot),
    Save,
}

/// Committed entries.
#[derive(Default)]
pub(crate) struct Committed {
    /// Those with a request.
    pub(crate) entries: Vec<(LogPosition, Bytes)>,
    pub(crate) through: LogIndex,
    /// The members, if they have changed.
    pub(crate) members: Option<Membership>,
    /// Whether so much waits for the state machine that the member may wait for it too.
    pub(crate) is_awaited: bool,
    /// See [`Job::is_urgent`].
    pub(crate) may_wait: bool,
}

pub(crate) enum ImageTask {
    Write(Snapshot, WriteImage, CheckImage),
    /// Removes the snapshots before the newest one, except those in use.
    Prune {
        newest: LogPosition,
        used: Vec<LogPosition>,
        damaged: Vec<LogPosition>,
    },
    /// Freeing millions of entries takes longer than a heartbeat may.
    Free(VecDeque<Entry<Bytes>>),
    /// Closes removed files of the log, so that no write waits until their blocks are free.
    Close(Vec<Box<dyn File>>),
}

pub(crate) enum TransferTask {
    Read {
        position: LogPosition,
        offset: u64,
        limit: u64,
    },
    Check(LogPosition),
    Begin(LogPosition),
    Append(Bytes),
    /// Closes the file of an attempt that was given up. With `true`, it is removed.
    Close(bool),
    /// With the id of this node if it has no log yet.
    Finish(Option<NodeId>),
}

impl Job {
    /// Whether somebody may wait for this job. If not, a host need not wake the thread of its lane: an urgent job follows within
    /// milliseconds.
    pub fn is_urgent(&self) -> bool {
        !matches!(&self.0, Task::Apply(ApplyTask::Entries(committed)) if committed.may_wait)
    }

    /// The lane in which the job runs.
    pub fn lane(&self) -> Lane {
        match self.0 {
            Task::Persist(..) => Lane::State,
            Task::Renew(Renew::Drain(lane)) => lane,
            Task::Renew(Renew::Bind(_)) => Lane::Apply,
            Task::Log(..) | Task::Renew(_) => Lane::Log,
            Task::Apply(_) => Lane::Apply,
            Task::Image(_) => Lane::Image,
            Task::Transfer(..) | Task::Record(_) => Lane::Transfer,
        }
    }
}

/// The result of a [`Job`], for [`Input::Done`](super::Input::Done).
pub struct Done(pub(crate) Finished);

pub(crate) enum Finished {
    Nothing,
    Failed(Failure),
    Persisted,
    Renewed,
    /// `None` if the record could not be written.
    Recorded(Option<DiskRecord>),
    Log(LogResult),
    Applied(Applied),
    ImageTaken(WriteImage, CheckImage),
    SnapshotWritten(io::Result<Snapshot>),
    SnapshotRead(u64, io::Result<Bytes>),
    SnapshotChecked(LogPosition, Option<StoreError>),
    Pruned,
    Received(u64, Result<Received, StoreError>),
}

pub(crate) struct LogResult {
    pub(crate) task: LogTask,
    /// False if the disk had no room for the task. The log is as before.
    pub(crate) is_done: bool,
    /// The length of the log's files.
    pub(crate) bytes: u64,
    pub(crate) free: Option<u64>,
    pub(crate) read: Option<Box<(Wanted, OldEntries)>>,
    pub(crate) removed: Vec<Box<dyn File>>,
}

/// How far the state machine is.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Applied {
    pub(crate) through: LogIndex,
    /// The size of the entries in the job.
    pub(crate) bytes: usize,
    /// When the state's alarm is due.
    pub(crate) alarm: Option<Duration>,
    /// The cluster's time.
    pub(crate) time: Duration,
    /// The version that all members know.
    pub(crate) version: u32,
    pub(crate) size: Option<u64>,
    /// The term that a restore asks for.
    pub(crate) least_term: Term,
    pub(crate) is_awaited: bool,
}

pub(crate) enum Received {
    /// The file has this many bytes of an earlier attempt.
    Begun(u64),
    Appended(usize),
    Whole(Snapshot),
}

impl Done {
    /// Whether the member may wait for this. If not, a host need not wake it: the next turn of its loop is early enough.
    pub fn is_urgent(&self) -> bool {
        match &self.0 {
            Finished::Nothing => false,
            Finished::Applied(applied) => applied.is_awaited,
            _ => true,
        }
    }

    pub(crate) fn wrong_lane() -> Done {
        let error = io::Error::other("the host gave a job to the runner of another lane");
        Done(Finished::Failed(Failure::State(error)))
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Job").field(&self.lane()).finish()
    }
}

impl fmt::Debug for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Done").finish_non_exhaustive()
    }
}
