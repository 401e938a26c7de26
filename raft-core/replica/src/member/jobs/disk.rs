//! Runs the jobs on a member's files.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use raft_core::LogPosition;
use tracing::warn;

use super::log_files::UnopenedLog;
use super::machine::StopSignal;
use crate::StoreImage;
use crate::activity::text_of;
use crate::files::quota::QuotaDir;
use crate::files::segments::{SegmentFiles, explain};
use crate::files::snapshots::{self, Incoming, Kind, Snapshot, Snapshots};
use crate::files::{Dir, File, StateFile, StoreError, aside, differences, is_full, last_state};
use crate::log::DiskLog;
use crate::medium;
use crate::member::error::Failure;
use crate::member::jobs::loss::encode_last_state;
use crate::member::jobs::{
    ComparisonResult, Done, Finished, ImageTask, Job, Lane, LogResult, LogTask, ReadResult,
    Received, Removal, Renew, Task, TransferTask,
};
use crate::member::reserve::Reserve;

/// Removing a segment takes a sync. If one job removed all of them, the member could not tell a
/// long deletion from a hung disk.
const REMOVALS_PER_JOB: usize = 2;

/// The files of a member. It runs the jobs of all lanes but [`Lane::Apply`].
#[derive(Debug)]
pub struct Disk {
    pub(crate) state: Option<StateFile>,
    /// Also `None` after an error, because a partial frame may be on disk, and any frame after it
    /// would be unreadable.
    pub(crate) log: Option<DiskLog<SegmentFiles>>,
    pub(crate) snapshots: Snapshots,
    pub(crate) incoming: Option<Incoming>,
    pub(crate) quota: QuotaDir,
    pub(crate) reserve: Reserve,
    pub(crate) stop_signal: StopSignal,
}

/// Records the end of the log. After that, neither the loss nor the corruption of the last entries
/// is mistaken for a torn write.
pub(crate) fn mark(log: &mut DiskLog<SegmentFiles>, commit: LogPosition) -> io::Result<()> {
    let end = log.end();
    log.files_mut().record_end(end, commit)?;
    log.mark()
}

/// Returns what is left for the next job.
fn remove_some(log: &mut DiskLog<SegmentFiles>, task: &LogTask) -> io::Result<Option<Removal>> {
    let Some(removal) = task.removal() else {
        return Ok(None);
    };
    let limit = match task {
        LogTask::Remove(_) => REMOVALS_PER_JOB,
        // This job has written a frame, so it may already have made as many syncs as the slowest
        // write.
        _ => 0,
    };
    let has_more = log.remove_segments(removal.through, limit)?;
    Ok(has_more.then_some(removal))
}

/// The removed files that another lane closes. They stay with the log until the removal ends,
/// because it limits their number.
fn files_to_close(
    log: &mut DiskLog<SegmentFiles>,
    removal: Option<Removal>,
    continues: bool,
) -> Vec<Box<dyn File>> {
    if removal.is_none_or(|removal| removal.is_urgent) {
        drop(log.files_mut().take_removed());
    }
    if continues {
        Vec::new()
    } else {
        log.files_mut().take_removed()
    }
}

fn image_panicked(message: &str) -> io::Error {
    let text =
        format!("the state machine panicked while its image was written or checked ({message})");
    io::Error::new(io::ErrorKind::InvalidData, text)
}

impl Disk {
    /// Moves the files of one lane into a new `Disk`, so that another thread can run the jobs of
    /// that lane.
    #[must_use]
    pub fn split_off(&mut self, lane: Lane) -> Disk {
        Disk {
            state: self.state.take_if(|_| lane == Lane::State),
            log: self.log.take_if(|_| lane == Lane::Log),
            snapshots: self.snapshots.clone(),
            quota: self.quota.clone(),
            reserve: self.reserve,
            stop_signal: self.stop_signal.clone(),
            incoming: self.incoming.take_if(|_| lane == Lane::Transfer),
        }
    }

    /// Runs a job, and blocks until it is done.
    pub fn run(&mut self, job: Job) -> Done {
        Done(match (job.0, &mut self.state) {
            (Task::Renew(Renew::Bind(_)), _) => return Done::wrong_lane(),
            (Task::Renew(task), _) => match self.renew(&task) {
                Ok(()) => Finished::Renewed,
                Err(error) if is_full(&error) => Finished::NoSpaceToRenew(task),
                Err(error) => Finished::Failed(Failure::Log(error)),
            },
            (Task::Persist(state, last_log, disk_identity), Some(file)) => {
                if let Some(disk_identity) = disk_identity {
                    file.set_disk_identity(*disk_identity);
                }
                file.last_log = last_log;
                match self.quota.with_space_for_vote(|| file.persist(&state)) {
                    Ok(()) => Finished::Persisted,
                    Err(error) => Finished::Failed(Failure::Persist(error)),
                }
            }
            (
                Task::Log {
                    task,
                    measure_free_space,
                    probe,
                },
                _,
            ) => self
                .change_log(task, measure_free_space, probe)
                .unwrap_or_else(|error| {
                    self.log = None;
                    Finished::Failed(Failure::Log(error))
                }),
            (Task::Record(record), _) => {
                let is_written = self.write_small_file(|dir| record.write(dir));
                Finished::Recorded(is_written.then_some(record))
            }
            (Task::StoreDifferences(report), _) => {
                if self.write_small_file(|dir| differences::write(dir, &report)) {
                    Finished::Nothing
                } else {
                    Finished::Comparison(ComparisonResult::NotStored)
                }
            }
            (Task::MeasureCapacity { cluster_id }, _) => {
                // A member that is not admitted runs no jobs of the log, so nothing else would
                // notice that a quota has been raised.
                if self.quota.has_limit() {
                    let _ = self.quota.probe(0);
                }
                Finished::Capacity(aside::capacity(&*self.snapshots.0, cluster_id).unwrap_or(0))
            }
            (Task::Image(task) | Task::BesideExport(task), _) => self.change_snapshots(task),
            (Task::Transfer(attempt, task), _) => self.transfer(attempt, task),
            (
                Task::Persist(..)
                | Task::Apply(_)
                | Task::MeasureDatabase
                | Task::StoreLastState { .. },
                _,
            ) => {
                return Done::wrong_lane();
            }
        })
    }

    /// Returns whether the file was written. It must not take the space that elections need.
    fn write_small_file(&self, write: impl FnOnce(&dyn Dir) -> io::Result<()>) -> bool {
        let dir = &*self.snapshots.0;
        let floor = self.reserve.elections();
        dir.free().is_ok_and(|free| free > floor) && write(dir).is_ok()
    }

    fn renew(&mut self, task: &Renew) -> io::Result<()> {
        let dir = &self.snapshots.0;
        match task {
            Renew::Drain(Lane::Log) => self.log = None,
            Renew::Drain(Lane::Transfer) => self.incoming = None,
            Renew::Drain(_) | Renew::Bind(_) => {}
            Renew::SetAside { may_bootstrap } => {
                if let Some(folder) = aside::set_aside(&**dir, *may_bootstrap)? {
                    warn!(
                        event = "files_set_aside",
                        path = %dir.path(&folder).display(),
                        remedy = "delete this folder once this node has rejoined and the cluster is healthy"
                    );
                }
            }
            Renew::CreateLog(new, record) => {
                let (settings, initial_members) = *new.clone();
                let seed = record.disk.0;
                record.write(&**dir)?;
                self.log = Some(
                    UnopenedLog::New(SegmentFiles::new(Arc::clone(dir), seed), initial_members)
                        .open(&**dir, &settings)?,
                );
            }
        }
        Ok(())
    }

    /// Returns whether to measure the free space. Under a quota that cannot wait, because a failed
    /// write may have just lowered it.
    fn prepare_log_task(&self, measures: bool, probe: Option<u64>) -> bool {
        if measures {
            self.quota.restock();
        }
        if let Some(bytes) = probe {
            // A probe that fails for another reason leaves the estimate as it is.
            let _ = self.quota.probe(bytes);
        }
        measures || self.quota.has_limit()
    }

    fn change_log(
        &mut self,
        mut task: LogTask,
        measures: bool,
        probe: Option<u64>,
    ) -> io::Result<Finished> {
        let measures = self.prepare_log_task(measures, probe);
        let votes = self.reserve.votes();
        let elections = self.reserve.elections();
        let log = self
            .log
            .as_mut()
            .ok_or_else(|| io::Error::other("the log is closed"))?;
        if measures {
            log.files_mut().check_present()?;
        }
        let mut read = None;
        let changed = match &mut task {
            // The next vote must still fit.
            LogTask::Write(batch)
                if measures && log.files_mut().measure()? < votes + batch.bytes() as u64 =>
            {
                Err(io::ErrorKind::StorageFull.into())
            }
            LogTask::Write(batch) => log.write(batch),
            LogTask::Install(position, members) => log.record_installation(*position, members),
            LogTask::Delete {
                through, members, ..
            } => log.record_deletion(*through, members),
            // The deletion itself may still fit into the last file.
            LogTask::EndSegment { .. } if self.snapshots.0.free()? <= elections => Ok(()),
            LogTask::EndSegment { last } => log.end_segment(*last),
            LogTask::Read(request) => {
                let entries = log.read(request.first, request.last, request.bytes);
                let entries = entries.map_err(|error| explain(&*self.snapshots.0, error));
                read = Some(Box::new(ReadResult {
                    request: *request,
                    entries,
                }));
                Ok(())
            }
            LogTask::RecordEnd { commit } => mark(log, *commit),
            LogTask::Close {
                commit: Some(commit),
            } => mark(log, *commit).and_then(|()| log.files_mut().trim()),
            LogTask::Close { commit: None } => log.files_mut().trim(),
            LogTask::Measure | LogTask::Remove(_) => Ok(()),
        };
        // Files go only after the deletion is on record. Otherwise the start after a crash would
        // take the gap for damage.
        let changed = changed.and_then(|()| remove_some(log, &task));
        let remaining = changed.as_ref().ok().copied().flatten();
        let removed = files_to_close(log, task.removal(), remaining.is_some());
        let has_quota = self.quota.has_limit();
        let (is_done, free) = match changed {
            Ok(_) if measures || has_quota => (true, Some(log.files_mut().measure()?)),
            Ok(_) => (true, None),
            Err(error) if is_full(&error) => {
                if matches!(task, LogTask::Delete { .. } | LogTask::Remove(_)) {
                    self.quota.release_for_compaction();
                }
                (false, Some(0))
            }
            Err(error) => return Err(error),
        };
        Ok(Finished::Log(LogResult {
            task,
            is_done,
            bytes: log.bytes() + log.files().zeros(),
            end: log.end(),
            read,
            removed,
            remaining,
            free,
            has_quota,
        }))
    }

    fn change_snapshots(&mut self, task: ImageTask) -> Finished {
        match task {
            ImageTask::Write(snapshot, image) => {
                if snapshot.is_placeholder() {
                    self.quota.release_for_compaction();
                } else if snapshot.kind == Kind::Checkpoint {
                    self.quota.hold_for_compaction(self.reserve.compaction());
                }
                if self.quota.has_limit() {
                    // The policy has counted its space as free.
                    self.remove_last_state();
                }
                let floor = if snapshot.is_placeholder() {
                    0
                } else if snapshot.kind == Kind::Export {
                    // The policy has reserved nothing for it, so it must not take the space of the
                    // log and the database.
                    self.reserve.whole()
                } else {
                    self.reserve.elections()
                };
                let finished = match snapshot.kind {
                    Kind::Export => Finished::ExportWritten,
                    Kind::Image | Kind::Checkpoint => Finished::SnapshotWritten,
                };
                let written = catch_unwind(AssertUnwindSafe(|| {
                    self.snapshots.write(snapshot, image, floor)
                }));
                let written =
                    written.unwrap_or_else(|panic| Err(image_panicked(&text_of(&*panic))));
                if written.as_ref().err().is_none_or(is_full) {
                    self.remove_last_state();
                }
                return finished(written);
            }
            ImageTask::StoreLastState { image, floor } => {
                return Finished::LastStateWritten(self.store_last_state(image, floor));
            }
            // After an error, the files stay until the next snapshot.
            ImageTask::Prune {
                newest,
                in_use,
                corrupt,
            } => {
                let _ = self.snapshots.remove_before(newest, &in_use, &corrupt);
                return Finished::Pruned;
            }
            ImageTask::DeleteAside { cluster_id } => {
                let dir = &*self.snapshots.0;
                if let Ok(files @ 1..) = aside::delete_obsolete(dir, cluster_id) {
                    warn!(
                        event = "aside_deleted",
                        path = %dir.path("aside").display(),
                        files,
                        remedy = "none: the cluster has this data, and the node needs the space"
                    );
                    return Finished::AsideDeleted;
                }
            }
            ImageTask::Fingerprint(round, hash) => {
                return Finished::Comparison(ComparisonResult::Hashed(round, hash()));
            }
            ImageTask::Free(entries) => drop(entries),
            ImageTask::Close(files) => drop(files),
        }
        Finished::Nothing
    }

    fn store_last_state(&self, image: StoreImage, floor: u64) -> Option<u64> {
        let image = encode_last_state(image)?;
        let has_stopped = || self.stop_signal.is_raised();
        last_state::write_while_running(&*self.snapshots.0, &image, floor, &has_stopped).ok()?;
        Some(image.len() as u64)
    }

    /// Call this when a snapshot has replaced that file, or needs its space. After a stop, the file
    /// may be the newer of the two.
    fn remove_last_state(&self) {
        if !self.stop_signal.is_raised() {
            last_state::remove(&*self.snapshots.0);
        }
    }

    /// After an error, the export stays until the next snapshot. A restart then rejects it again.
    fn discard_export(&self, checkpoint: Snapshot) -> Finished {
        let _ = self.snapshots.write(checkpoint, medium::empty(), 0);
        Finished::ExportDiscarded
    }

    fn transfer(&mut self, attempt: u64, task: TransferTask) -> Finished {
        let failed =
            |error| StoreError::Io(self.snapshots.0.path(snapshots::FOLDER), "write", error);
        let result = match (task, self.incoming.take()) {
            (
                TransferTask::Read {
                    position,
                    offset,
                    limit,
                },
                incoming,
            ) => {
                self.incoming = incoming;
                return Finished::SnapshotRead(
                    attempt,
                    self.snapshots.read(position, offset, limit).map(Into::into),
                );
            }
            (TransferTask::Verify(position), incoming) => {
                self.incoming = incoming;
                return Finished::SnapshotVerified(
                    position,
                    self.snapshots.check(position).map(drop),
                );
            }
            (TransferTask::Discard(checkpoint), incoming) => {
                self.incoming = incoming;
                return self.discard_export(*checkpoint);
            }
            (TransferTask::Close { delete }, _) => {
                if delete {
                    let _ = self.snapshots.remove_received(None);
                    return Finished::DownloadDeleted;
                }
                return Finished::Nothing;
            }
            (TransferTask::Begin(position), _) => {
                // A snapshot that has only just fitted on the leader's disk must fit on an equal
                // one.
                let begun = self
                    .snapshots
                    .receive(position, self.reserve.votes() / 2)
                    .map_err(failed);
                begun.map(|incoming| Received::Opened {
                    offset: self.incoming.insert(incoming).offset(),
                })
            }
            (TransferTask::Append(bytes), Some(mut incoming)) => {
                incoming.append(&bytes).map_err(failed).map(|()| {
                    self.incoming = Some(incoming);
                    Received::Appended { bytes: bytes.len() }
                })
            }
            (TransferTask::Finish { joining }, Some(incoming)) => {
                incoming.finish(joining).map(Received::Complete)
            }
            // An earlier job of this attempt has failed, and has reported that.
            (TransferTask::Append(_) | TransferTask::Finish { .. }, None) => {
                return Finished::Nothing;
            }
        };
        if result.is_err() {
            // Half a snapshot would keep a full disk full.
            let _ = self.snapshots.remove_received(None);
        }
        if matches!(&result, Err(StoreError::Io(.., error)) if is_full(error)) {
            self.remove_last_state();
        }
        Finished::Received(attempt, result)
    }
}
