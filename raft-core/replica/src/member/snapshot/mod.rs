//! How much of the past a member keeps on its disk: it connects the parts that write, lend and fetch snapshots with those that
//! measure the room and delete entries.

pub(super) mod compaction;
pub(super) mod receive;
mod retention;
pub(super) mod send;

use std::time::Duration;

use raft_core::{AppendEntries, Event, LogIndex, LogPosition, NodeId};

use super::context::{Contents, Context};
use super::error::Failure;
use super::identity::divergence::may_accept_snapshot;
use super::jobs::Finished;
use super::membership::directory::Directory;
use super::replication::applier::Applier;
use super::replication::frames::Note;
use super::replication::links::Links;
use super::replication::log::Log;
use super::space::Space;
use crate::files::StoreError;
use crate::files::snapshots::Snapshot;
use compaction::Compaction;
use receive::Receiver;
use retention::Retention;
use send::Uploads;

/// After so many snapshots of its own on the way to one commit index, a follower with little room asks for the leader's.
const CRAWL: u32 = 2;

#[derive(Default)]
pub(crate) struct History {
    pub(crate) space: Space,
    pub(crate) compaction: Compaction,
    retention: Retention,
    pub(crate) uploads: Uploads,
    pub(crate) fetch: Receiver,
    /// The free space that the leader's snapshot has lacked.
    awaited_room: Option<u64>,
    /// The highest commit index in a leader's messages, also in those that were dropped for lack of room.
    leader_commit: LogIndex,
    /// How many snapshots were written for lack of room since that index rose.
    forced: u32,
    /// When the leader offered a snapshot whose room this member's own one was taking.
    postponed: Option<Duration>,
}

impl History {
    pub(crate) fn new(snapshot: Option<Snapshot>, state_size: Option<u64>) -> History {
        let mut history = History {
            fetch: Receiver::new(snapshot.clone()),
            ..History::default()
        };
        history.compaction.measured(state_size.unwrap_or(0));
        snapshot.into_iter().for_each(|it| history.installed(it));
        history
    }

    /// False while the member waits for a snapshot in place of its [discarded](Compaction::discard_state) state.
    pub(crate) fn has_state(&self) -> bool {
        !self.compaction.is_discarded()
    }

    pub(crate) fn installed(&mut self, snapshot: Snapshot) {
        self.retention = Retention::installed(snapshot.position.index);
        self.compaction.installed(snapshot);
    }

    pub(crate) fn committed(&mut self, cx: &Context, after: LogIndex, bytes: usize) {
        self.compaction.committed(bytes);
        self.retention.committed(cx, after, bytes);
    }

    /// Lets a snapshot stand in for an applied entry that cannot be read.
    pub(crate) fn replace_entries(&mut self, cx: &Context, index: LogIndex, error: &StoreError) {
        self.retention.give_up(index);
        self.compaction.must_cover(cx, index, error);
    }

    /// Whether a follower looks at this message.
    pub(crate) fn accepts(
        &mut self,
        cx: &Context,
        log: &Log,
        message: &AppendEntries,
        contents: &Contents,
    ) -> bool {
        self.fetch.hears(cx, message);
        if message.leader_commit > self.leader_commit {
            (self.leader_commit, self.forced) = (message.leader_commit, 0);
        }
        if !self.has_state() {
            return message.entries.count == 0
                || message.prev_log.index > cx.state().last_log().index;
        }
        if message.entries.count > 0 && self.saves_room_for_fetch(cx) {
            return false;
        }
        let bytes = contents.iter().flatten().map(|it| it.len() as u64).sum();
        self.space.accepts(cx, log, message, bytes)
    }

    /// Whether this follower writes a whole snapshot for every few entries that it catches up. The leader's commit index stands
    /// still meanwhile, so the cluster may be waiting.
    fn crawls(&self, cx: &Context) -> bool {
        self.forced >= CRAWL && self.leader_commit > cx.state().last_log().index
    }

    /// Further entries would cause a snapshot, and the disk has no room for it beside the leader's.
    fn saves_room_for_fetch(&self, cx: &Context) -> bool {
        let is_recent = |at| cx.since(at) < 2 * cx.election_timeout();
        self.crawls(cx) && (self.fetch.is_under_way() || self.postponed.is_some_and(is_recent))
    }

    pub(crate) fn offer(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        to: NodeId,
        at_least: LogPosition,
    ) {
        if !self.space.follower_has_space(to) {
            let newest = self.compaction.newest().map(|it| (it.position, it.length));
            let (position, bytes) = newest.unwrap_or_default();
            links.send_note(cx, to, Note::SnapshotSize { position, bytes });
        }
        self.uploads
            .offer(cx, links, &mut self.compaction, to, at_least);
    }

    pub(crate) fn sized(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        leader: NodeId,
        position: LogPosition,
        bytes: u64,
    ) {
        self.fetch.sized(position, bytes);
        // A new leader may not know of this commit, and may need this member for any other.
        if let Some(awaited) = self.compaction.awaits().filter(|it| *it > position) {
            links.send_note(cx, leader, Note::Committed(awaited));
        }
    }

    pub(crate) fn ask(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        from: NodeId,
        at_least: LogPosition,
    ) {
        if self.fetch.lacked_room() {
            self.space.lacks_room(cx);
        }
        self.fetch.ask(cx, links, from, at_least);
    }

    pub(crate) fn offered(&mut self, cx: &mut Context, from: NodeId, position: LogPosition) {
        self.postponed = (self.crawls(cx) && self.compaction.is_busy()).then_some(cx.now);
        // The core does not install a snapshot whose last entry is in its log.
        let is_of_use = match self.has_state() {
            true => may_accept_snapshot(cx, from),
            false => position.index > cx.state().last_log().index,
        };
        if is_of_use && self.postponed.is_none() {
            self.fetch.offered(cx, from, position);
        }
    }

    pub(crate) fn lend(&mut self, cx: &Context, to: NodeId, position: LogPosition, offset: u64) {
        self.uploads
            .begin(cx, &self.compaction, to, position, offset);
    }

    /// A member without its state, or without room to catch up by entries, also needs a snapshot from a leader that still has them.
    pub(crate) fn tick(&mut self, cx: &mut Context, links: &mut Links) {
        self.space.tick(cx);
        let mut at_least = cx.state().last_log();
        let is_stuck = !self.space.has_room()
            && self.compaction.has_failed()
            && self.leader_commit > at_least.index;
        let needs_snapshot = is_stuck || self.crawls(cx) || !self.has_state();
        if let Some(leader) = cx.known_leader().filter(|_| needs_snapshot) {
            at_least.index.0 += 1;
            self.fetch.ask(cx, links, leader, at_least);
        }
    }

    /// Takes the result of a job on a snapshot.
    pub(crate) fn finished(
        &mut self,
        cx: &mut Context,
        log: &mut Log,
        links: &mut Links,
        finished: Finished,
    ) -> Result<(), Failure> {
        match finished {
            Finished::ImageTaken(image, check) => self.compaction.image_taken(cx, image, check),
            Finished::SnapshotWritten(written) => {
                log.measure_again();
                if let Some(new) = self.compaction.written(cx, written) {
                    self.forced = self.forced.saturating_add(self.space.needs_room().into());
                    let between = cx.settings.limits.log_after(self.compaction.length());
                    let position @ LogPosition { index, .. } = new.snapshot.position;
                    if new.snapshot.is_placeholder() {
                        let members = Box::new(new.snapshot.members);
                        cx.step(Event::SnapshotReceived { position, members });
                    }
                    self.retention
                        .written(cx, index, new.covers, between, new.frees_space);
                }
            }
            Finished::Pruned => {
                self.compaction.pruned();
                log.measure_again();
            }
            Finished::SnapshotChecked(position, damage) => {
                self.uploads.checked();
                if let Some(error) = damage {
                    self.compaction.damaged(cx, position, &error);
                }
            }
            Finished::SnapshotRead(attempt, piece) => self.uploads.read(cx, links, attempt, piece),
            Finished::Received(attempt, fetched) => {
                if fetched.is_err() {
                    self.awaited_room =
                        Some(self.fetch.needed_room(cx)).filter(|room| log.free() < *room);
                    log.measure_again();
                }
                return self.fetch.finished(cx, links, attempt, fetched);
            }
            _ => {}
        }
        Ok(())
    }

    /// Removes needless files, and measures the room. `uncommitted` is the size of a leader's entries that are not committed.
    pub(crate) fn make_room(
        &mut self,
        cx: &mut Context,
        log: &mut Log,
        links: &mut Links,
        applier: &Applier,
        uncommitted: usize,
    ) {
        let History {
            space,
            compaction,
            retention,
            uploads,
            fetch,
            awaited_room,
            ..
        } = self;
        let is_waiting = space.has_full_follower() || uploads.is_stuck();
        compaction.look_for_shrinking(cx, log.bytes(), is_waiting);
        let loading = applier.loading().iter().copied();
        compaction.prune(cx, uploads.positions().chain(loading));
        space.measure(
            cx,
            log,
            compaction,
            uncommitted,
            retention.keeps_any(),
            applier.given().index,
        );
        space.announce(cx, links);
        if awaited_room.take_if(|room| *room <= log.free()).is_some() {
            fetch.retry_soon(cx);
        }
        fetch.tidy(cx, !space.has_room());
        retention.trim(cx, log, space.needs_room(), |cx| uploads.reached(cx));
    }

    /// Begins a snapshot or a placeholder, if it is due. The state machine must have been given all committed entries.
    pub(crate) fn compact(
        &mut self,
        cx: &mut Context,
        log: &Log,
        directory: &Directory,
        applier: &Applier,
    ) {
        let is_settled = !self.compaction.is_busy()
            && log.is_measured()
            && log.unsynced() == 0
            && applier.loading().is_empty();
        if is_settled
            && let Some((position, bytes)) = self.fetch.take_too_large(cx)
            && log.free() < self.fetch.needed_room(cx)
            && self.has_state()
            && self.space.could_keep(cx, bytes)
        {
            self.compaction.discard_state(cx, position);
        }
        // The bulk may be entries whose commit this member has not heard of. It will never apply them, and the cluster has
        // committed their places. Only a change of members would have an effect if it counted as committed.
        let (given, state) = (applier.given(), cx.state());
        let covers_all = !self.has_state() && state.membership().since() <= given.index;
        let position = if covers_all { state.last_log() } else { given };
        self.compaction.begin_if_due(cx, directory, position);
    }
}
