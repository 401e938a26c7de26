//! The steps of writing one snapshot: the state machine takes an image, a job writes it, and the
//! result becomes the newest snapshot.

use std::io;

use raft_core::{LogIndex, LogPosition};
use tracing::{info, warn};

use super::triggers::Reason;
use super::{Attempt, Compaction, State};
use crate::files::snapshots::{Kind, Snapshot};
use crate::medium::{self, CheckImage, StoreImage};
use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::jobs::{ImageTask, Task};
use crate::member::markers::Marker;
use crate::member::space::Space;
use crate::storage::WriteImage;

impl Compaction {
    /// Asks the state machine for an image as of `position`, the last entry that it was given.
    pub(crate) fn begin_if_due(
        &mut self,
        cx: &mut Context,
        space: &Space,
        book: &AddressBook,
        position: LogPosition,
    ) {
        let reason = self
            .due(cx, space)
            .filter(|reason| self.can_begin(cx, position, *reason));
        self.is_requested = false;
        let Some(reason) = reason else {
            return;
        };
        let Some(members) = cx.state().members_at(position.index).cloned() else {
            return;
        };
        let mut snapshot = Snapshot {
            position,
            members,
            addresses: book.store(),
            length: 0,
            awaits: self.awaits(),
            kind: Kind::Image,
        };
        let task = self.prepare(cx, reason, &mut snapshot);
        self.state = State::Writing(Attempt {
            snapshot,
            covers: self.growth,
            frees_space: false,
            state_size: 0,
            began: cx.now,
            is_retry: self.has_failed(),
        });
        if reason == Reason::Discarding {
            self.image_taken(cx, medium::empty());
        } else {
            cx.run(Task::Apply(task));
        }
    }

    pub(crate) fn image_taken(&mut self, cx: &mut Context, image: StoreImage) {
        if let State::Writing(attempt) = &mut self.state {
            attempt.frees_space = self.state_size.shrunk_at.is_some();
            attempt.state_size = self.state_size.now;
            let snapshot = attempt.snapshot.clone();
            cx.change_files(ImageTask::Write(snapshot, image));
        }
    }

    /// This is no failure, which would count as a lack of space.
    pub(crate) fn image_skipped(&mut self) {
        self.state = State::Idle;
        if let Some(exports) = &mut self.exports {
            exports.checkpoint_skipped();
        }
    }

    /// The database is synced, so the checkpoint of the export can be written.
    pub(crate) fn export_pinned(&mut self, cx: &mut Context, image: WriteImage, check: CheckImage) {
        if let Some(exports) = &mut self.exports {
            exports.pinned(image, check);
            self.image_taken(cx, medium::empty());
        }
    }

    pub(crate) fn export_written(&mut self, cx: &Context, written: io::Result<Snapshot>) {
        match (&mut self.exports, written) {
            (Some(exports), Ok(export)) => {
                exports.written(cx, &export);
                // It has replaced the file of its checkpoint.
                if self.position() == Some(export.position) {
                    self.newest = Some(export);
                }
            }
            (Some(exports), Err(error)) => exports.fail(cx, &error),
            (None, _) => {}
        }
    }

    /// Returns the attempt if it has produced the newest snapshot.
    pub(crate) fn written(
        &mut self,
        cx: &mut Context,
        written: io::Result<Snapshot>,
    ) -> Option<Attempt> {
        let State::Writing(attempt) = std::mem::take(&mut self.state) else {
            return None;
        };
        if let Some(exports) = &mut self.exports {
            exports.checkpoint_ended(cx, written.as_ref().err());
        }
        self.ended = cx.now;
        self.cost.record(cx.since(attempt.began));
        let snapshot = written
            .inspect_err(|error| self.failed(cx, &attempt, error))
            .ok()?;
        let LogPosition { term, index } = snapshot.position;
        info!(
            event = "snapshot_written",
            node = cx.id.0,
            index = index.0,
            term = term.0,
            bytes = snapshot.length
        );
        self.state_size.peak = attempt.state_size.max(self.state_size.now);
        self.state_size.shrunk_at = None;
        // The member may have installed a later snapshot from the leader in the meantime.
        if self.position().is_some_and(|newest| newest.index > index) {
            cx.mark(Marker::OwnSnapshotOvertaken);
            return None;
        }
        self.adopt(snapshot, self.growth.saturating_sub(attempt.covers));
        Some(attempt)
    }

    fn failed(&mut self, cx: &Context, attempt: &Attempt, error: &io::Error) {
        cx.mark(Marker::SnapshotWriteFailed);
        self.state = State::Failed;
        self.demanded = LogIndex(0);
        if !attempt.is_retry {
            let remedy = match error.kind() {
                io::ErrorKind::InvalidData => {
                    "fix the type of the state so that it can be serialized; the log grows until a snapshot is written"
                }
                _ if crate::files::is_full(error) => {
                    "free some disk space; the log grows until a snapshot is written"
                }
                _ => "remove the cause of this error; the log grows until a snapshot is written",
            };
            warn!(event = "snapshot_failed", node = cx.id.0, %error, remedy);
        }
    }
}
