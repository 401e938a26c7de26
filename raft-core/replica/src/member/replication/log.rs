//! The log as the member sees it: the entries in memory, and the queue of jobs that write, read and
//! delete its files.
//!
//! One job runs at a time. A job that finds no space leaves the files unchanged and is retried, so
//! a full disk never loses an entry.
//!
//! Only a leader with this member's cluster id makes it truncate entries, and those were never
//! committed. If the member knows that they were, it exits instead.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::log::Append;
use raft_core::{LogIndex, LogPosition, Membership, NodeId};

use super::recent::{Chunk, Recent};
use crate::files::snapshots::Snapshot;
use crate::invariants::{Violation, ensure};
use crate::log::Batch;
use crate::member::context::Context;
use crate::member::jobs::{ImageTask, LogResult, LogTask, ReadRequest, Removal, Task};
use crate::member::markers::Marker;
use crate::member::space::Space;
use crate::member::space::policy::Level;
use crate::member::space::write_test::{Probe, SnapshotSpace};
use crate::member::state_writer::StateWriter;
use crate::member::status::report::timings::Timings;
use crate::member::times;
use crate::member::wire::frames::Contents;

/// Recording the end of the log takes two syncs, so a slow disk waits for the time of this many.
const RECORD_END_DELAY_SYNCS: u32 = 20;
/// The free space is also measured whenever this fraction of a segment has been written.
const MEASUREMENTS_PER_SEGMENT: u64 = 16;
/// The memory of a larger batch is not reused.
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
    syncing_bytes: usize,
    syncing_last: LogPosition,
    tasks: VecDeque<LogTask>,
    /// At most one for each reader. Reads alternate with the other tasks, and continue on a full
    /// disk.
    reads: VecDeque<ReadRequest>,
    has_read: bool,
    running: Option<(Awaited, Duration)>,
    retry_at: Duration,
    is_installing: bool,
    /// When the log first changed after its end was last recorded.
    end_changed_at: Option<Duration>,
    /// The last committed entry, which is recorded with the end. If a restarted leader had
    /// forgotten it, a follower with a smaller disk would have to store the whole log before it
    /// could compact any of it.
    pub(crate) commit: LogPosition,
    /// The length of the log's files.
    bytes: u64,
    /// The last segment and its durable length, once a job has ended.
    end: Option<(u64, u64)>,
    free: u64,
    /// When the free space was measured, and how much was written since.
    measured_at: Duration,
    written_since: u64,
    probe: Probe,
    is_probing: bool,
    syncs: Timings,
    held_up: HeldUp,
}

/// How long the entries of a sync have waited for other jobs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HeldUp {
    /// These jobs take a healthy disk no time.
    pub(crate) by_housekeeping: Duration,
    /// These, such as a compaction, may take long on any disk.
    pub(crate) by_long_jobs: Duration,
}

/// What the member waits for from the running task.
#[derive(Clone, Copy, PartialEq)]
enum Awaited {
    Sync,
    Install,
    Measure,
    Nothing,
}

fn is_time_to_record_end(cx: &Context, changed_at: Duration) -> bool {
    let elapsed = cx.since(changed_at);
    elapsed >= times::HOUSEKEEPING && elapsed >= RECORD_END_DELAY_SYNCS * cx.expected_sync()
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
            syncing_bytes: 0,
            syncing_last: LogPosition::default(),
            tasks: [LogTask::Measure].into(),
            reads: VecDeque::new(),
            has_read: false,
            running: None,
            retry_at: Duration::ZERO,
            is_installing: false,
            end_changed_at: Some(Duration::ZERO),
            commit,
            bytes: 0,
            end: None,
            free,
            measured_at: Duration::ZERO,
            written_since: 0,
            probe: Probe::UNTRIED,
            is_probing: false,
            syncs: Timings::default(),
            held_up: HeldUp::default(),
        }
    }

    pub(crate) fn check(&self) -> Result<(), Violation> {
        let is_running = |awaited| self.running.is_some_and(|running| running.0 == awaited);
        let waits = |is_task: fn(&LogTask) -> bool| self.tasks.iter().any(is_task);
        ensure(
            self.syncing_bytes == 0
                || is_running(Awaited::Sync)
                || waits(|task| matches!(task, LogTask::Write(_))),
            "a write that has found no space is repeated",
        )?;
        ensure(
            self.is_installing
                == (is_running(Awaited::Install)
                    || waits(|task| matches!(task, LogTask::Install(..)))),
            "the core's actions wait exactly until the log follows an installed snapshot",
        )?;
        ensure(
            !self
                .tasks
                .iter()
                .skip(1)
                .any(|task| matches!(task, LogTask::Remove(_))),
            "a removal of files ends before the log changes again",
        )?;
        self.entries.check()
    }

    pub(crate) fn entries(&self) -> &Recent {
        &self.entries
    }

    /// The size of the entries that are not on the disk yet.
    pub(crate) fn unsynced(&self) -> usize {
        self.batch.bytes() + self.syncing_bytes
    }

    /// The free space that will be left when all entries are written.
    pub(crate) fn free(&self) -> u64 {
        self.free
            .saturating_sub(self.written_since + self.unsynced() as u64)
    }

    /// Whether a task has run for so long that a leader may fall silent if it were a sync.
    pub(crate) fn hangs(&self, cx: &Context) -> bool {
        self.running
            .is_some_and(|(_, began)| cx.since(began) > cx.disk_timeout())
    }

    /// Whether the latest write has found no space at all.
    pub(crate) fn is_blocked(&self) -> bool {
        self.free == 0
    }

    /// Whether a quota may have been raised since it was last tried.
    pub(crate) fn is_quota_outdated(&self, cx: &Context) -> bool {
        self.probe.is_outdated(cx)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn syncs(&self) -> Timings {
        self.syncs
    }

    /// The waits before the sync that has just ended.
    pub(crate) fn take_held_up(&mut self) -> HeldUp {
        std::mem::take(&mut self.held_up)
    }

    pub(crate) fn is_installing(&self) -> bool {
        self.is_installing
    }

    pub(crate) fn write(&mut self, append: &Append, contents: Contents) -> Result<(), Violation> {
        ensure(
            append.after >= self.commit.index,
            "a committed entry is never replaced",
        )?;
        self.batch.add(append, &contents);
        self.entries.write(append, contents);
        let last = self.entries.last();
        self.lowest = Some(self.lowest.map_or(last, |lowest| lowest.min(last)));
        Ok(())
    }

    pub(crate) fn sync(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
    ) -> Result<(), Violation> {
        ensure(
            state_writer.has_stored(self.entries.last().term),
            "a term is stored before its entries",
        )?;
        if let Some(lowest) = self.lowest.take() {
            state_writer.log_may_end(cx, lowest);
        }
        self.syncing_bytes = self.batch.bytes();
        self.syncing_last = self.entries.last();
        let batch = std::mem::replace(&mut self.batch, std::mem::take(&mut self.spare));
        self.tasks.push_back(LogTask::Write(batch));
        Ok(())
    }

    /// Replaces the log by an empty one that follows a durable snapshot.
    pub(crate) fn install(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        snapshot: &Snapshot,
    ) -> Result<(), Violation> {
        ensure(
            snapshot.position.index >= self.commit.index,
            "a snapshot replaces no committed entry that it does not cover",
        )?;
        // The snapshot may replace later entries of an earlier term.
        state_writer.log_may_end(cx, snapshot.position);
        let former = self.entries.reset(snapshot.position);
        cx.change_files(ImageTask::Free(former));
        self.is_installing = true;
        self.tasks.push_back(LogTask::Install(
            snapshot.position,
            snapshot.members.clone(),
        ));
        Ok(())
    }

    /// Releases the memory of entries that the state machine has been given.
    pub(crate) fn release(&mut self, cx: &Context, through: LogIndex) {
        let kept = MAX_KEPT.min(cx.settings.limits.log / 2);
        self.entries.release(through, kept as usize);
    }

    /// Deletes entries from the disk, because a snapshot on stable storage holds them.
    ///
    /// This replaces a deletion that is still waiting. On a slow disk, they would otherwise queue
    /// up in front of the writes without limit.
    pub(crate) fn delete(&mut self, through: LogPosition, members: Membership, is_urgent: bool) {
        let is_deletion = |task: &LogTask| matches!(task, LogTask::Delete { .. });
        let waiting = self.tasks.iter().position(is_deletion);
        let earlier = waiting.and_then(|place| self.tasks.remove(place));
        let is_urgent = is_urgent
            || matches!(
                earlier,
                Some(LogTask::Delete {
                    is_urgent: true,
                    ..
                })
            );
        self.tasks.push_back(LogTask::Delete {
            through,
            members,
            is_urgent,
        });
    }

    /// Lets the following deletion remove the last file too.
    pub(crate) fn end_segment(&mut self, through: LogPosition) {
        let last = (through == self.entries.last()).then_some(through.index);
        self.tasks.push_back(LogTask::EndSegment { last });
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
        self.reads.push_back(ReadRequest {
            follower,
            first,
            last,
            bytes,
        });
    }

    /// Holds old entries until the state machine has them.
    pub(crate) fn hold_for_replay(&mut self, chunk: Chunk) {
        self.entries.old = chunk;
    }

    /// Call this after other files have changed.
    pub(crate) fn measure_again(&mut self) {
        self.tasks.retain(|task| !matches!(task, LogTask::Measure));
        self.tasks.push_back(LogTask::Measure);
    }

    /// Call this after a database has grown, because it may share a quota with the log.
    pub(crate) fn probe_again(&mut self) {
        if let Probe::NoQuota { .. } = self.probe {
            self.probe = Probe::UNTRIED;
        }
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
        let may_write = self.retry_at <= cx.now;
        if may_write && matches!(self.tasks.front(), Some(LogTask::Remove(_))) {
            return self.tasks.pop_front();
        }
        if may_write
            && self
                .end_changed_at
                .take_if(|at| is_time_to_record_end(cx, *at))
                .is_some()
        {
            return Some(LogTask::RecordEnd {
                commit: self.commit,
            });
        }
        let task_waits = may_write && !self.tasks.is_empty();
        self.has_read = !(self.reads.is_empty() || self.has_read && task_waits);
        if self.has_read {
            self.reads.pop_front().map(LogTask::Read)
        } else if task_waits {
            self.tasks.pop_front()
        } else {
            (may_write && is_stale).then_some(LogTask::Measure)
        }
    }

    /// Excuses a write that waits behind slow jobs, but not one that waits for free space.
    fn report_progress(&self, cx: &mut Context) {
        if cx
            .node
            .syncing_since()
            .is_none_or(|since| self.retry_at <= since)
        {
            cx.latencies.set_progress(cx.now);
        }
    }

    /// The writes wait until the removal ends. So a leader that is much slower than its followers
    /// is not excused, and gets replaced.
    fn continue_removal(&mut self, cx: &mut Context, removal: Removal, took: Duration) {
        self.tasks.push_front(LogTask::Remove(removal));
        if cx.is_job_excusable(took) {
            self.report_progress(cx);
        } else {
            cx.mark(Marker::SlowDeletionNotExcused);
        }
    }

    /// Starts the next task. Call this only while the state file is not being written. Under a
    /// known quota, a probe would take the space of a snapshot that is being stored. An unknown
    /// quota must be found even then, because the log keeps growing.
    pub(crate) fn start_job(&mut self, cx: &mut Context, space: &Space, snapshots: SnapshotSpace) {
        if self.running.is_some() {
            return;
        }
        let is_space_short = space.level() >= Level::Compact || self.is_blocked();
        let stores_snapshot = snapshots == SnapshotSpace::InUse;
        let probe = self.probe.due(cx, space.usage(), is_space_short, snapshots);
        let probe =
            probe.filter(|_| !stores_snapshot || self.is_blocked() || !self.probe.has_quota());
        let is_stale = cx.since(self.measured_at) >= times::HOUSEKEEPING || probe.is_some();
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
        self.is_probing = probe.is_some();
        if let Some(bytes) = probe {
            self.probe.began(space.usage(), bytes);
        }
        let has_grown =
            self.written_since >= cx.settings.limits.segment() / MEASUREMENTS_PER_SEGMENT;
        let measure_free_space = is_stale
            || is_space_short
            || has_grown
            || !matches!(task, LogTask::Write(_) | LogTask::Read(..));
        cx.run(Task::Log {
            task,
            measure_free_space,
            probe,
        });
    }

    /// Returns whether the job was the sync that the core waits for.
    #[must_use]
    pub(crate) fn finished(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        result: LogResult,
    ) -> bool {
        let Some((awaited, began)) = self.running.take() else {
            return false;
        };
        let probed = self.is_probing.then(|| cx.since(began));
        self.probe.job_finished(cx, result.has_quota, probed);
        if !result.removed.is_empty() {
            cx.change_files(ImageTask::Close(result.removed));
        }
        self.written_since += result.bytes.saturating_sub(self.bytes);
        self.bytes = result.bytes;
        self.end = Some(result.end);
        if let Some(free) = result.free {
            self.free = free;
            self.measured_at = cx.now;
            self.written_since = 0;
        }
        if !result.is_done {
            cx.mark(Marker::LogWriteRetried);
            // Nothing was acknowledged, and the log is unchanged. The member falls silent like one
            // whose disk hangs, and continues when there is space.
            self.retry_at = cx.now + times::DISK_RETRY;
            match result.task {
                // These can wait, and must not hold up a deletion.
                LogTask::RecordEnd { .. } | LogTask::EndSegment { .. } => {
                    self.end_changed_at = Some(self.retry_at)
                }
                // The deletions in the queue may free the space that it needs.
                task @ LogTask::Write(_) => self.tasks.push_back(task),
                task => self.tasks.push_front(task),
            }
            return false;
        }
        let wait = || cx.sync_wait().min(cx.since(began));
        match result.task {
            LogTask::Write(_) => {}
            LogTask::RecordEnd { .. } | LogTask::Measure if probed.is_none() => {
                self.held_up.by_housekeeping += wait();
            }
            _ => self.held_up.by_long_jobs += wait(),
        }
        if let Some(removal) = result.remaining {
            self.continue_removal(cx, removal, cx.since(began));
        } else if cx.since(began) > cx.settings.config.heartbeat_interval() {
            self.report_progress(cx);
        }
        if !matches!(
            result.task,
            LogTask::RecordEnd { .. } | LogTask::Measure | LogTask::Read(_)
        ) {
            self.end_changed_at.get_or_insert(cx.now);
        }
        if let LogTask::Write(mut batch) = result.task
            && batch.bytes() <= MAX_SPARE
        {
            batch.clear();
            self.spare = batch;
        }
        match awaited {
            Awaited::Sync => {
                self.syncing_bytes = 0;
                self.syncs.add(cx.since(began));
                state_writer.log_synced(self.syncing_last);
            }
            Awaited::Install => self.is_installing = false,
            Awaited::Measure | Awaited::Nothing => {}
        }
        matches!(awaited, Awaited::Sync)
    }

    pub(crate) fn stop(&mut self, cx: &mut Context) {
        let has_changed = self.end_changed_at.is_some() || self.running.is_some();
        let commit = has_changed.then_some(self.commit);
        cx.run(Task::Log {
            task: LogTask::Close { commit },
            measure_free_space: false,
            probe: None,
        });
    }
}
