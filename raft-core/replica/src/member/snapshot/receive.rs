//! A snapshot on its way from the leader.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{AppendEntries, Event, LogPosition, NodeId};
use tracing::warn;

use crate::files::snapshots::Snapshot;
use crate::files::{StoreError, is_full};
use crate::member::context::Context;
use crate::member::error::Failure;
use crate::member::jobs::{Received, Task, TransferTask};
use crate::member::markers::Marker;
use crate::member::packet::Packet;
use crate::member::plausibility::is_possible_snapshot;
use crate::member::replication::frames::{Note, bulk_header};
use crate::member::replication::links::Links;

/// A sender may be silent for two election timeouts. Each silence in a row doubles this, because its disk or the link may be slow.
const MAX_DOUBLINGS: u32 = 4;
/// The pause after a file that could not be stored. It doubles too.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct Receiver {
    download: Option<Download>,
    attempt: u64,
    /// How often the sender was silent, and how often a file could not be stored, since the latest success.
    silences: u32,
    failures: u32,
    /// The position that the first snapshot of a node without a log must reach.
    present: LogPosition,
    /// Whether the disk may hold a half-received file open, and whether there surely is none.
    is_open: bool,
    is_tidy: bool,
    not_before: Duration,
    /// The latest snapshot that could not be stored.
    failed: LogPosition,
    /// Whether the latest attempt has found no room, and whether that is news.
    lacked_room: bool,
    is_news: bool,
    /// The latest size that the leader has told.
    size: (LogPosition, u64),
    /// The snapshots that the core may install.
    received: Vec<Snapshot>,
}

struct Download {
    from: NodeId,
    position: LogPosition,
    stage: Stage,
    /// The size of the pieces that are not on the disk yet.
    unwritten: usize,
    moved: Duration,
}

#[derive(PartialEq)]
enum Stage {
    Opening,
    /// It waits for a transfer with this header. Pieces of an earlier one may still arrive.
    Asked(Bytes),
    Receiving,
    Checking,
}

/// Whether a log that ends with this entry is both longer and more up to date than this member's.
fn is_beyond_log(cx: &Context, position: LogPosition) -> bool {
    let last = cx.state().last_log();
    position.index > last.index && position.term >= last.term && !cx.is_joining()
}

fn is_needed(cx: &Context, snapshot: LogPosition) -> bool {
    cx.is_joining() || snapshot.index > cx.state().commit()
}

impl Receiver {
    /// A crash may have come between the arrival of the `newest` snapshot and its install.
    pub(crate) fn new(newest: Option<Snapshot>) -> Receiver {
        Receiver {
            received: newest.into_iter().collect(),
            ..Receiver::default()
        }
    }

    pub(crate) fn is_under_way(&self) -> bool {
        self.download.is_some()
    }

    pub(crate) fn unwritten(&self) -> usize {
        self.download
            .as_ref()
            .map_or(0, |download| download.unwritten)
    }

    /// The leader has deleted entries that this member needs. The core repeats this until the snapshot is there.
    pub(crate) fn ask(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        from: NodeId,
        at_least: LogPosition,
    ) {
        // The leader has deleted the entries after this snapshot, and sends no more of it.
        if self
            .download
            .as_ref()
            .is_some_and(|it| it.position < at_least)
        {
            cx.mark(Marker::DownloadOutdated);
            self.give_up();
        }
        // A newer snapshot may be smaller.
        if at_least > self.failed {
            self.not_before = self.not_before.min(cx.now + 2 * PAUSE);
        }
        let is_silent = |download: &mut Download| {
            let waits = matches!(download.stage, Stage::Asked(_) | Stage::Receiving)
                && download.unwritten == 0;
            waits && cx.since(download.moved) > cx.election_timeout() * (2 << self.silences)
        };
        if self.download.take_if(is_silent).is_some() {
            cx.mark(Marker::DownloadTimedOut);
            self.silences = MAX_DOUBLINGS.min(self.silences + 1);
        }
        if self.download.is_none() && self.not_before <= cx.now {
            links.send_note(
                cx,
                from,
                Note::NeedSnapshot {
                    at_least: if cx.is_joining() {
                        at_least.max(self.present).max(cx.gate.since())
                    } else {
                        at_least
                    },
                },
            );
        }
    }

    /// The sender leads no more, or the link to it has broken. The file stays for the next attempt.
    pub(crate) fn give_up(&mut self) {
        self.download
            .take_if(|download| download.stage != Stage::Checking);
    }

    /// An open file keeps its room, even after it was removed.
    pub(crate) fn tidy(&mut self, cx: &mut Context, is_full: bool) {
        // Entries have overtaken the snapshot, and the leader sends no more of it.
        if self
            .download
            .as_ref()
            .is_some_and(|it| !is_needed(cx, it.position))
        {
            cx.mark(Marker::DownloadOvertakenByEntries);
            self.give_up();
        }
        if self.download.is_none() && (self.is_open || is_full && !self.is_tidy) {
            (self.is_open, self.is_tidy) = (false, is_full);
            cx.run(Task::Transfer(self.attempt, TransferTask::Close(is_full)));
        }
    }

    /// A node without a log asks for a snapshot with the present members, which shows whether it is a voter that has lost its disk.
    /// A leader of an older release does not see to that.
    pub(crate) fn hears(&mut self, cx: &Context, message: &AppendEntries) {
        if cx.is_joining() && message.term > self.present.term {
            self.present = LogPosition {
                term: message.term,
                index: message.leader_commit,
            };
        }
    }

    /// The free space that the leader's snapshot needs, as far as it is known.
    pub(crate) fn needed_room(&self, cx: &Context) -> u64 {
        self.size.1.saturating_add(cx.settings.limits.floor() / 2)
    }

    pub(crate) fn lacked_room(&self) -> bool {
        self.lacked_room
    }

    pub(crate) fn sized(&mut self, position: LogPosition, bytes: u64) {
        self.size = (position, bytes);
    }

    /// Once after each failure: the position and size of a snapshot beyond this member's last entry, for which the disk had no room.
    pub(crate) fn take_too_large(&mut self, cx: &Context) -> Option<(LogPosition, u64)> {
        let (position, bytes) = self.size;
        let has_failed =
            std::mem::take(&mut self.is_news) && self.lacked_room && position == self.failed;
        (has_failed && self.download.is_none() && is_beyond_log(cx, position))
            .then_some((position, bytes))
    }

    /// The disk has room again.
    pub(crate) fn retry_soon(&mut self, cx: &Context) {
        (self.not_before, self.failures) = (cx.now + PAUSE, 0);
    }

    /// Bytes of a piece have arrived.
    pub(crate) fn moves(&mut self, cx: &Context) {
        self.download
            .iter_mut()
            .for_each(|download| download.moved = cx.now);
    }

    pub(crate) fn offered(&mut self, cx: &mut Context, from: NodeId, position: LogPosition) {
        if self.download.is_none()
            && is_needed(cx, position)
            && is_possible_snapshot(cx, position)
            && position >= cx.gate.since()
            && self.not_before <= cx.now
            && cx.state().leader() == Some(from)
        {
            self.attempt += 1;
            (self.is_open, self.is_tidy) = (true, false);
            self.download = Some(Download {
                from,
                position,
                stage: Stage::Opening,
                unwritten: 0,
                moved: cx.now,
            });
            cx.run(Task::Transfer(self.attempt, TransferTask::Begin(position)));
        }
    }

    pub(crate) fn receive(&mut self, cx: &mut Context, from: NodeId, packet: Packet) {
        let Some(download) = self
            .download
            .as_mut()
            .filter(|download| download.from == from)
        else {
            return;
        };
        download.moved = cx.now;
        match (packet, &download.stage) {
            (Packet::BulkBegan(header), Stage::Asked(asked)) if header == *asked => {
                download.stage = Stage::Receiving
            }
            (Packet::Bulk(piece), Stage::Receiving) => {
                download.unwritten += piece.len();
                cx.run(Task::Transfer(self.attempt, TransferTask::Append(piece)));
            }
            (Packet::BulkEnded { complete: true }, Stage::Receiving) => {
                download.stage = Stage::Checking;
                let joining = cx.is_joining().then_some(cx.id);
                cx.run(Task::Transfer(self.attempt, TransferTask::Finish(joining)));
            }
            // The file stays for the next attempt.
            (_, Stage::Receiving) => self.download = None,
            _ => {}
        }
    }

    pub(crate) fn finished(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        attempt: u64,
        fetched: Result<Received, StoreError>,
    ) -> Result<(), Failure> {
        let Some(download) = self.download.as_mut().filter(|_| attempt == self.attempt) else {
            return Ok(());
        };
        let position = download.position;
        download.moved = cx.now;
        match fetched {
            Ok(Received::Begun(offset)) => {
                if offset > 0 {
                    cx.mark(Marker::DownloadResumed);
                }
                download.stage = Stage::Asked(bulk_header(position, offset));
                links.send_note(cx, download.from, Note::SendSnapshot { position, offset });
            }
            Ok(Received::Appended(bytes)) => {
                download.unwritten = download.unwritten.saturating_sub(bytes)
            }
            Ok(Received::Whole(snapshot)) => {
                (self.download, self.lacked_room) = (None, false);
                (self.silences, self.failures) = (0, 0);
                let members = Box::new(snapshot.members.clone());
                cx.step(Event::SnapshotReceived { position, members });
                if cx.state().log().is_some_and(|log| log.base() == position) {
                    self.received.push(snapshot);
                }
            }
            Err(error @ StoreError::LostVoter(..)) => {
                return Err(Failure::Lost(error));
            }
            Err(error) => {
                cx.mark(Marker::DownloadFailed);
                // The core asks again.
                self.download = None;
                (self.failed, self.is_news) = (position, true);
                self.lacked_room = matches!(&error, StoreError::Io(.., error) if is_full(error));
                self.not_before = cx.now + PAUSE * (1 << self.failures);
                self.failures = MAX_DOUBLINGS.min(self.failures + 1);
                warn!(event = "snapshot_not_received", node = cx.id.0, %error);
            }
        }
        Ok(())
    }

    /// The snapshot that the core installs.
    pub(crate) fn take(&mut self, position: LogPosition) -> Result<Snapshot, Failure> {
        let place = self
            .received
            .iter()
            .position(|snapshot| snapshot.position == position);
        let snapshot = place.and_then(|place| self.received.drain(..=place).next_back());
        snapshot.ok_or_else(|| {
            Failure::Log(io::Error::other(
                "the core installs a snapshot that is not there",
            ))
        })
    }
}
