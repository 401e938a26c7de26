//! The entries in memory, and the jobs that bring them to the disk.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::{Append, LogIndex, LogPosition, Membership, NodeId};

use super::recent::{Piece, Recent};
use crate::files::snapshots::Snapshot;
use crate::log::Batch;
use crate::member::context::{Contents, Context};
use crate::member::jobs::state_writer::StateWriter;
use crate::member::jobs::{ImageTask, LogResult, LogTask, Task, Wanted};
use crate::member::markers::Marker;
use crate::member::status::timings::Timings;

/// How long a write waits for its mark, how long a full disk is left alone, and how old a measurement of the free
/// space may be.
const PAUSE: Duration = Duration::from_secs(1);
/// A larger batch gives its memory back.
const MAX_SPARE: usize = 1 << 20;
/// The size of the applied entries that stay in memory.
const MAX_KEPT: u64 = 4 << 20;
/// How many packets of old entries are read at once.
const READ_PACKETS: u64 = 4;

pub(crate) struct Log {
    entries: Recent,
    /// Written since the last sync began, and the lowest end that the log had since then.
    batch: Batch,
    lowest: Option<LogPosition>,
    /// An empty batch whose memory is used again.
    spare: Batch,
    /// The size of the batch that is being synced, and its last entry.
    syncing: (usize, LogPosition),
    /// One task runs at a time, because a task that finds no room must be repeated before the next one.
    tasks: VecDeque<LogTask>,
    /// At most one for each reader. Reads take turns with the tasks, and need no room.
    reads: VecDeque<Wanted>,
    has_read: bool,
    running: Option<(Awaited, Duration)>,
    not_before: Duration,
    is_installing: bool,
    /// When the first frame after the latest mark was written.
    unmarked: Option<Duration>,
    /// The last committed entry, for the mark. If a restarted leader had forgotten it, a follower with a smaller disk would have to
    /// store the whole log before it could compact any of it.
    pub(crate) commit: LogPosition,
    /// The length of the log's files.
    bytes: u64,
    free: u64,
    /// When the free space was measured, and how much was written since.
    measured: (Duration, u64),
    syncs: Timings,
}

/// The meaning of a task's end for the core.
#[derive(Clone, Copy)]
enum Awaited {
    Sync,
    Install,
    Measure,
    Nothing,
}

impl Log {
    pub(crate) fn new(last: LogPosition, commit: LogPosition, free: u64) -> Log {
        let mut entries = Recent::default();
        entries.reset(last);
        Log {
            entries,
            batch: Batch::default(),
            lowest: None,
            spare: Batch::default(),
            syncing: Default::default(),
            tasks: [LogTask::Measure].into(),
            reads: VecDeque::new(),
            has_read: false,
            running: None,
            not_before: Duration::ZERO,
            is_installing: false,
            unmarked: Some(Duration::ZERO),
            commit,
            bytes: 0,
            free,
            measured: Default::default(),
            syncs: Timings::default(),
        }
    }

    pub(crate) fn entries(&self) -> &Recent {
        &self.entries
    }

    /// The size of the entries that are not on the disk yet.
    pub(crate) fn unsynced(&self) -> usize {
        self.batch.bytes() + self.syncing.0
    }

    /// The free space of the disk, when all entries are written.
    pub(crate) fn free(&self) -> u64 {
        self.free
            .saturating_sub(self.measured.1 + self.unsynced() as u64)
    }

    /// Whether a task has run for so long that the core would fall silent if it were a sync.
    pub(crate) fn hangs(&self, cx: &Context) -> bool {
        self.running
            .is_some_and(|(_, began)| cx.since(began) > 2 * cx.election_timeout())
    }

    /// Whether the disk takes nothing at all.
    pub(crate) fn is_blocked(&self) -> bool {
        self.free == 0
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn syncs(&self) -> Timings {
        self.syncs
    }

    pub(crate) fn is_installing(&self) -> bool {
        self.is_installing
    }

    pub(crate) fn write(&mut self, append: &Append, contents: Contents) {
        self.batch.add(append, &contents);
        self.entries.write(append, contents);
        let last = self.entries.last();
        self.lowest = Some(self.lowest.map_or(last, |lowest| lowest.min(last)));
    }

    pub(crate) fn sync(&mut self, cx: &mut Context, state_writer: &mut StateWriter) {
        if let Some(lowest) = self.lowest.take() {
            state_writer.log_may_end(cx, lowest);
        }
        self.syncing = (self.batch.bytes(), self.entries.last());
        let batch = std::mem::replace(&mut self.batch, std::mem::take(&mut self.spare));
        self.tasks.push_back(LogTask::Write(batch));
    }

    /// Begins anew after a snapshot, which is on stable storage.
    pub(crate) fn install(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        snapshot: &Snapshot,
    ) {
        // The snapshot may replace later entries of an earlier term.
        state_writer.log_may_end(cx, snapshot.position);
        let former = self.entries.reset(snapshot.position);
        cx.run(Task::Image(ImageTask::Free(former)));
        self.is_installing = true;
        self.tasks.push_back(LogTask::Install(
            snapshot.position,
            snapshot.members.clone(),
        ));
    }

    /// The state machine has the entries up to here.
    pub(crate) fn forget(&mut self, cx: &Context, through: LogIndex) {
        let kept = MAX_KEPT.min(cx.settings.limits.log / 2);
        self.entries.forget(through, kept as usize);
    }

    /// Deletes entries from the disk, because a snapshot on stable storage holds them.
    pub(crate) fn delete(&mut self, through: LogPosition, members: Membership, needs_room: bool) {
        self.tasks
            .push_back(LogTask::Delete(through, members, needs_room));
    }

    /// Lets the following deletion remove the last file too.
    pub(crate) fn end_segment(&mut self, through: LogPosition) {
        self.tasks.push_back(LogTask::EndSegment(
            (through == self.entries.last()).then_some(through.index),
        ));
    }

    /// Reads some entries for a follower, or for the state machine.
    pub(crate) fn read(
        &mut self,
        cx: &Context,
        follower: Option<NodeId>,
        first: LogIndex,
        last: LogIndex,
    ) {
        let bytes = READ_PACKETS.saturating_mul(cx.settings.limits.packet as u64);
        self.reads.retain(|earlier| earlier.follower != follower);
        self.reads.push_back(Wanted {
            follower,
            first,
            last,
            bytes,
        });
    }

    /// Holds old entries until the state machine has them.
    pub(crate) fn hold(&mut self, piece: Piece) {
        self.entries.old = piece;
    }

    /// Other files have changed.
    pub(crate) fn measure_again(&mut self) {
        self.tasks.push_back(LogTask::Measure);
    }

    /// Whether the free space is known, after the latest change of other files.
    pub(crate) fn is_measured(&self) -> bool {
        let waits = self
            .tasks
            .iter()
            .any(|task| matches!(task, LogTask::Measure));
        self.bytes > 0 && !waits && !matches!(self.running, Some((Awaited::Measure, _)))
    }

    fn next_task(&mut self, cx: &Context, is_stale: bool) -> Option<LogTask> {
        let may_write = self.not_before <= cx.now;
        if may_write && self.unmarked.take_if(|at| cx.since(*at) >= PAUSE).is_some() {
            return Some(LogTask::Mark(self.commit));
        }
        let task_waits = may_write && !self.tasks.is_empty();
        self.has_read = !(self.reads.is_empty() || self.has_read && task_waits);
        match self.has_read {
            true => self.reads.pop_front().map(LogTask::Read),
            false if task_waits => self.tasks.pop_front(),
            false => (may_write && is_stale).then_some(LogTask::Measure),
        }
    }

    /// Starts the next task. Call this only while the state file is not being written.
    pub(crate) fn start_job(&mut self, cx: &mut Context, needs_room: bool) {
        if self.running.is_some() {
            return;
        }
        let is_stale = cx.since(self.measured.0) >= PAUSE;
        let Some(task) = self.next_task(cx, is_stale) else {
            return;
        };
        let awaited = match task {
            LogTask::Write(_) => Awaited::Sync,
            LogTask::Install(..) => Awaited::Install,
            LogTask::Measure => Awaited::Measure,
            _ => Awaited::Nothing,
        };
        self.running = Some((awaited, cx.now));
        let has_grown = self.measured.1 >= cx.settings.limits.segment() / 16;
        let measures = is_stale
            || needs_room
            || has_grown
            || self.free == 0
            || !matches!(task, LogTask::Write(_) | LogTask::Read(..));
        cx.run(Task::Log(task, measures));
    }

    pub(crate) fn finished(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        result: LogResult,
    ) {
        let Some((awaited, began)) = self.running.take() else {
            return;
        };
        if !result.removed.is_empty() {
            cx.run(Task::Image(ImageTask::Close(result.removed)));
        }
        self.measured.1 += result.bytes.saturating_sub(self.bytes);
        self.bytes = result.bytes;
        if let Some(free) = result.free {
            (self.free, self.measured) = (free, (cx.now, 0));
        }
        if !result.is_done {
            cx.mark(Marker::LogWriteRetried);
            // Nothing was acknowledged, and the log is as before. The member falls silent like one whose disk hangs, and goes on
            // when there is room.
            self.not_before = cx.now + PAUSE;
            match result.task {
                // These can wait, and must not hold up a deletion.
                LogTask::Mark(_) | LogTask::EndSegment(_) => self.unmarked = Some(self.not_before),
                task @ LogTask::Write(_) => self.tasks.push_back(task),
                task => self.tasks.push_front(task),
            }
            return;
        }
        if !matches!(
            result.task,
            LogTask::Mark(_) | LogTask::Measure | LogTask::Read(_)
        ) {
            self.unmarked.get_or_insert(cx.now);
        }
        if let LogTask::Write(mut batch) = result.task
            && batch.bytes() <= MAX_SPARE
        {
            batch.clear();
            self.spare = batch;
        }
        match awaited {
            Awaited::Sync => {
                self.syncing.0 = 0;
                self.syncs.add(cx.since(began));
                state_writer.log_synced(self.syncing.1);
                cx.node.synced();
            }
            Awaited::Install => self.is_installing = false,
            Awaited::Measure | Awaited::Nothing => {}
        }
    }

    pub(crate) fn stop(&mut self, cx: &mut Context) {
        let marks = self.unmarked.is_some() || self.running.is_some();
        cx.run(Task::Log(
            LogTask::Close(marks.then_some(self.commit)),
            false,
        ));
    }
}
