//! When a member writes a snapshot, and which entries and older snapshots it then deletes.

use std::io;

use raft_core::{Event, LogIndex, LogPosition};
use tracing::{info, warn};

use super::directory::Directory;
use super::log::Log;
use crate::files::snapshots::{CheckImage, Snapshot};
use crate::member::context::Context;
use crate::member::job::{ApplyTask, ImageTask, Task};
use crate::storage::WriteImage;

/// This part of the limit of the log stays before a snapshot, for followers that lag a little.
const KEPT: u64 = 8;

#[derive(Default)]
pub(super) struct Compaction {
    newest: Option<Snapshot>,
    /// The size of the entries that were committed since the latest snapshot began.
    grown: u64,
    /// Whether a follower needs a newer snapshot.
    is_wanted: bool,
    writing: Option<Snapshot>,
    /// The newest snapshot and those in use, when older files were removed last.
    pruned: (LogPosition, Vec<LogPosition>),
}

impl Compaction {
    pub(super) fn newest(&self) -> Option<&Snapshot> {
        self.newest.as_ref()
    }

    fn due_at(&self, cx: &Context) -> u64 {
        cx.settings
            .limits
            .log_after(self.newest.as_ref().map_or(0, |newest| newest.length))
    }

    pub(super) fn committed(&mut self, bytes: usize) {
        self.grown += bytes as u64;
    }

    pub(super) fn want(&mut self) {
        self.is_wanted = self.writing.is_none();
    }

    /// The state machine goes on from this snapshot.
    pub(super) fn installed(&mut self, snapshot: Snapshot) {
        (self.newest, self.grown) = (Some(snapshot), 0);
    }

    /// Asks the state machine for an image as of `position`, the last entry that it was given.
    pub(super) fn begin_if_due(
        &mut self,
        cx: &mut Context,
        directory: &Directory,
        position: LogPosition,
    ) {
        let is_new = self
            .newest
            .as_ref()
            .is_none_or(|newest| newest.position.index < position.index);
        if self.writing.is_none()
            && is_new
            && (self.is_wanted || self.grown >= self.due_at(cx))
            && let Some(members) = cx.state().members_at(position.index).cloned()
        {
            (self.is_wanted, self.grown) = (false, 0);
            self.writing = Some(Snapshot {
                position,
                members,
                directory: directory.store(),
                length: 0,
            });
            cx.run(Task::Apply(ApplyTask::TakeImage));
        }
    }

    pub(super) fn image_taken(&self, cx: &mut Context, image: WriteImage, check: CheckImage) {
        if let Some(snapshot) = self.writing.clone() {
            cx.run(Task::Image(ImageTask::Write(snapshot, image, check)));
        }
    }

    /// Shortens the log, but keeps the entries after `needed`.
    pub(super) fn written(
        &mut self,
        cx: &mut Context,
        log: &mut Log,
        needed: LogIndex,
        written: io::Result<Snapshot>,
    ) {
        self.writing = None;
        let snapshot = match written {
            Ok(snapshot) => snapshot,
            Err(error) => {
                // It tries again when the log has grown by another eighth.
                self.grown += self.due_at(cx) / 8 * 7;
                let remedy = match error.kind() {
                    io::ErrorKind::InvalidData => {
                        "correct the type of the state: the log grows until a snapshot is written"
                    }
                    _ => "free the disk: the log grows until a snapshot is written",
                };
                return warn!(event = "snapshot_failed", node = cx.id.0, %error, remedy);
            }
        };
        let LogPosition { term, index } = snapshot.position;
        info!(
            event = "snapshot_written",
            node = cx.id.0,
            index = index.0,
            term = term.0,
            bytes = snapshot.length
        );
        // A snapshot of the leader may have overtaken this one.
        if self
            .newest
            .as_ref()
            .is_some_and(|newest| newest.position.index > index)
        {
            return self.pruned = Default::default();
        }
        self.newest = Some(snapshot);
        let through = log.before(index, cx.settings.limits.log / KEPT).min(needed);
        if through > log.entries().base().index
            && let Some(position) = log.entries().position(through)
            && let Some(members) = cx.state().members_at(through).cloned()
        {
            cx.step(Event::Compacted { through });
            log.forget(cx, position, members.clone());
            log.delete(position, members);
        }
    }

    /// Removes the files of older snapshots, unless they are `used`.
    pub(super) fn prune(&mut self, cx: &mut Context, used: impl Iterator<Item = LogPosition>) {
        let Some(newest) = self.newest.as_ref().map(|newest| newest.position) else {
            return;
        };
        let kept = (
            newest,
            used.filter(|used| used.index < newest.index)
                .collect::<Vec<_>>(),
        );
        if kept != self.pruned {
            cx.run(Task::Image(ImageTask::Prune(newest, kept.1.clone())));
            self.pruned = kept;
        }
    }
}
