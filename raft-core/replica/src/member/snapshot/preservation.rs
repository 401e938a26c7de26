//! Keeps the files whose data the state has [lost](crate::member::jobs::loss).
//!
//! The invariant is that no snapshot is written or downloaded until those files are in [`kept/`](crate::files::kept). If they do not fit,
//! the snapshot fails like any other, and the log grows. They are given up only when the cluster refuses writes for lack of their space.
//!
//! Each attempt to replace the files is decided anew. So if a snapshot fails even without the copy, because another program has filled the
//! disk, nothing is lost, and the files are preserved once there is space.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft_core::LogIndex;
use tracing::{error, warn};

use super::Snapshots;
use crate::files::kept::Loss;
use crate::medium::StoreImage;
use crate::member::context::Context;
use crate::member::invariants::{Violation, ensure};
use crate::member::jobs::ImageTask;
use crate::member::jobs::loss::{KeepResult, KeepTask};
use crate::member::markers::Marker;
use crate::member::peers::Peer;
use crate::member::replication::applier::Applier;
use crate::member::replication::log::Log;
use crate::member::space::Space;
use crate::member::times;
use crate::member::wire::condition::Condition;

#[derive(Default)]
pub(crate) struct Preservation {
    /// The loss in the present state.
    loss: Option<(Arc<Loss>, Stage)>,
    /// The entry at which the replay will be compared with the state before the restart. An installed snapshot would end that replay, and
    /// replace the files before a loss is known.
    pub(crate) checked_at: Option<LogIndex>,
    /// A loss whose files were given up, and that could not be put on record yet.
    unrecorded: Option<Arc<Loss>>,
    /// The size of the copies, or `None` if no loss is on record.
    pub(crate) kept: Option<u64>,
    /// The image of a snapshot that waits for the copy. It is taken first, so that the copy has all entries that the snapshot replaces.
    image: Option<StoreImage>,
    is_running: bool,
    next_measurement: Duration,
    /// Since when the cluster refuses writes beside the files of the present loss, and for lack of the space of the copies.
    originals_block_since: Option<Duration>,
    copies_block_since: Option<Duration>,
    has_logged: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Stage {
    /// The files are in their place.
    Found {
        has_copy: bool,
    },
    /// One snapshot or download may replace them.
    Released {
        has_copy: bool,
    },
    Replaced,
}

impl Preservation {
    /// The loss whose files must not be replaced yet.
    pub(super) fn pending(&self) -> Option<&Arc<Loss>> {
        self.loss
            .as_ref()
            .filter(|it| matches!(it.1, Stage::Found { .. }))
            .map(|it| &it.0)
    }

    pub(super) fn allows_download(&self) -> bool {
        self.pending().is_none() && self.checked_at.is_none()
    }

    pub(crate) fn is_reported(&self) -> bool {
        self.pending().is_some() || self.kept.is_some() || self.unrecorded.is_some()
    }

    /// Returns the image if it can be written at once.
    pub(super) fn hold(&mut self, image: StoreImage) -> Option<StoreImage> {
        self.image = Some(image);
        self.release()
    }

    fn release(&mut self) -> Option<StoreImage> {
        let may_write = self.pending().is_none();
        self.image.take_if(|_| may_write)
    }

    fn stage(&self) -> Stage {
        self.loss.as_ref().map_or(Stage::Replaced, |it| it.1)
    }

    fn enter(&mut self, stage: Stage) {
        self.loss.iter_mut().for_each(|it| it.1 = stage);
    }

    /// Call this when a snapshot has been written or received.
    pub(super) fn files_replaced(&mut self, cx: &Context) {
        if let Stage::Released { has_copy } = self.stage() {
            self.enter(Stage::Replaced);
            if !has_copy {
                log_given_up(cx);
            }
        }
    }

    /// `offered` is the size of a snapshot that this member could not receive.
    fn watch_space(&mut self, cx: &Context, space: &Space, offered: Option<u64>) {
        let blocks = self.is_reported() && space.is_full() && blocks_writes(cx);
        let would_help = match self.stage() {
            // Deleting the links to files that are still in use frees nothing.
            Stage::Found { has_copy: true } | Stage::Released { has_copy: true } => false,
            _ => self
                .kept
                .is_some_and(|it| it > 0 && space.usage().would_recover_with(it, offered)),
        };
        let since = |earlier: Option<Duration>, holds: bool| {
            (blocks && holds).then(|| earlier.unwrap_or(cx.now))
        };
        self.originals_block_since =
            since(self.originals_block_since, self.stage() != Stage::Replaced);
        self.copies_block_since = since(self.copies_block_since, would_help);
    }
}

/// The voters take turns, so that the last ones keep their files once a majority has space. A turn outlasts the retry of a snapshot.
fn has_turn_come(cx: &Context, since: Duration) -> bool {
    let turn = cx.voters().filter(|it| it.id <= cx.id).count().max(1) as u32;
    cx.since(since)
        >= turn * (2 * times::MAX_DISK_RETRY).max(times::LASTING_TIMEOUTS * cx.election_timeout())
}

/// Whether the cluster refuses writes, and could accept them if its full disks had space. This member's disk is one of them.
fn blocks_writes(cx: &Context) -> bool {
    let runs =
        |it: &Peer<'_>| it.id == cx.id || it.recent_handshake().is_some() && !it.is_excluded();
    let has_space =
        |it: &Peer<'_>| !it.is_full() && !it.conditions().contains(&Condition::DiskFull);
    let (running, majority) = (
        || cx.voters().filter(runs),
        cx.state().membership().majority(),
    );
    // A full leader transfers leadership if it can.
    cx.leads()
        || cx.votes(cx.id) == Some(true)
            && running().count() >= majority
            && running().filter(has_space).count() < majority
}

fn log_given_up(cx: &Context) {
    let remedy = "the cluster refused writes for lack of space: get the lost data from kept/ on another member, or from a backup";
    error!(event = "kept_data_given_up", node = cx.id.0, remedy);
}

impl Snapshots {
    pub(super) fn check_preservation(&self) -> Result<(), Violation> {
        ensure(
            self.preservation.image.is_none() || self.compaction.is_writing(),
            "an image waits for a copy only while its snapshot is due",
        )?;
        ensure(
            self.preservation.allows_download() || !self.receiver.is_incomplete(),
            "no snapshot is downloaded before the files are checked, and those with lost data are preserved",
        )
    }

    /// Follows the reports of the state machine. The files of a member that joins are gone, or in `aside/`.
    pub(crate) fn set_loss(&mut self, cx: &Context, loss: Option<&Arc<Loss>>) {
        let loss = loss.filter(|_| !cx.is_joining());
        if self.preservation.loss.as_ref().map(|it| &it.0) != loss {
            self.preservation.loss =
                loss.map(|it| (Arc::clone(it), Stage::Found { has_copy: false }));
            if loss.is_some() {
                self.receiver.abandon();
            }
        }
    }

    pub(super) fn poll_preservation(
        &mut self,
        cx: &mut Context,
        log: &Log,
        space: &Space,
        applier: &Applier,
    ) {
        let (has_state, offered) = (self.has_state(), self.receiver.missing_space());
        let is_idle = !self.compaction.is_writing() && self.receiver.is_idle();
        let own = &mut self.preservation;
        own.checked_at
            .take_if(|it| *it <= applier.applied().through || !has_state);
        if let Stage::Released { has_copy } = own.stage()
            && is_idle
            && has_state
        {
            own.enter(Stage::Found { has_copy });
        }
        own.watch_space(cx, space, offered);
        if let Some(image) = own.release() {
            self.compaction.image_taken(cx, image);
        }
        if own.is_running {
            return;
        }
        // While a snapshot is being loaded, the files no longer belong to the state that has the loss.
        let is_due = (own.image.is_some() || self.receiver.offer().is_some())
            && applier.loading().is_empty();
        let task = if is_idle
            && own
                .copies_block_since
                .take_if(|it| has_turn_come(cx, *it))
                .is_some()
        {
            KeepTask::DeleteCopies
        } else if let Some((loss, extent)) =
            own.pending().filter(|_| is_due).cloned().zip(log.extent())
        {
            let usage = space.usage();
            let next_snapshot = usage.snapshot + usage.growth;
            if own
                .originals_block_since
                .is_some_and(|it| has_turn_come(cx, it))
            {
                KeepTask::PreserveOrGiveUp(loss, extent, offered.unwrap_or(next_snapshot))
            } else if space.is_full() || self.receiver.offer().is_some() {
                KeepTask::Preserve(loss, extent, 0)
            } else {
                // A hard link takes no space now, but keeps the snapshot from freeing any. If that filled the disk, the copy would soon
                // be given up. So a snapshot that can wait does.
                KeepTask::Preserve(loss, extent, 2 * next_snapshot + usage.reserve.compact())
            }
        } else if (own.kept.is_some() || own.unrecorded.is_some()) && own.next_measurement <= cx.now
        {
            own.unrecorded
                .clone()
                .filter(|it| own.pending() != Some(it))
                .map_or(KeepTask::Measure, KeepTask::GiveUp)
        } else {
            return;
        };
        own.is_running = true;
        cx.change_files(ImageTask::Keep(task));
    }

    pub(super) fn keep_finished(&mut self, cx: &mut Context, log: &mut Log, finished: KeepResult) {
        let KeepResult {
            task,
            result,
            path,
            bytes,
        } = finished;
        let (own, node) = (&mut self.preservation, cx.id.0);
        own.is_running = false;
        own.next_measurement = cx.now + times::SPECULATIVE_PAUSE;
        // The next measurement corrects this.
        own.kept = bytes.unwrap_or(own.kept.or(result.is_ok().then_some(0)));
        if !matches!(task, KeepTask::Measure) {
            log.measure_again();
        }
        match (task, result) {
            (KeepTask::Preserve(loss, ..) | KeepTask::PreserveOrGiveUp(loss, ..), Ok(())) => {
                cx.mark(Marker::LostDataPreserved);
                own.has_logged &= own.stage() == Stage::Found { has_copy: true };
                own.unrecorded.take_if(|it| *it == loss);
                if own.pending() == Some(&loss) {
                    own.enter(Stage::Released { has_copy: true });
                }
            }
            (KeepTask::Preserve(..) | KeepTask::PreserveOrGiveUp(..), Err(error)) => {
                let text =
                    format!("the files with lost data must first be copied to {path}: {error}");
                return self.postpone(cx, io::Error::new(error.kind(), text));
            }
            // Writes must not wait for a folder that cannot be created, so the record is retried after the snapshot.
            (KeepTask::GiveUp(loss), result) => {
                if own.pending() == Some(&loss) {
                    own.enter(Stage::Released { has_copy: false });
                }
                own.unrecorded = result.is_err().then_some(loss);
            }
            (KeepTask::DeleteCopies, Ok(())) => log_given_up(cx),
            (KeepTask::DeleteCopies, Err(error)) => {
                let remedy = "the cluster refuses writes for lack of space: enlarge the disk, or move this folder to another one";
                warn!(event = "lost_data_on_record", node, path, %error, remedy);
            }
            (KeepTask::Measure, _) => {}
        }
        if own.kept.is_some() && !std::mem::replace(&mut own.has_logged, true) {
            let remedy = "read each file `reason` below this path, follow \"Get lost data back\" in the manual, and then delete the folder";
            warn!(event = "lost_data_on_record", node, path, remedy);
        }
    }

    /// Fails the snapshot and the download that wait for the copy. Both are retried.
    fn postpone(&mut self, cx: &mut Context, error: io::Error) {
        if let Some(offer) = self.receiver.offer() {
            // Whatever the cause, this member can store nothing new. Its peers must know that to tell whether a majority can.
            self.receiver.failed(cx, Some(offer.position), &error);
        }
        if self.preservation.image.take().is_some() {
            self.compaction.written(cx, Err(error));
        }
    }
}
