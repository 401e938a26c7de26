//! Log replication: the path of a command from a client to the log, to the followers and to the state machine.
//!
//! The core decides which entries exist and which are committed, but sees only their indexes and terms. These modules move the bytes:
//!
//! | step | module |
//! |---|---|
//! | a follower forwards a request; the leader proposes it | [`requests`] |
//! | the entry is kept in memory and written to disk | [`recent`], [`log`] |
//! | the leader sends it to each follower, as fast as the link allows | [`batching`], [`send_queues`], [`links`], [`frames`] |
//! | once committed, it goes to the state machine | [`replay`], [`applier`] |
//! | a linearizable read waits for the entries before it | [`reads`], [`pending_reads`] |
//!
//! The invariants are that the core hears of a sync only after the entries are durable, that the state machine gets only committed
//! entries and gets them in order, and that every queue has a limit. Anything that is dropped at a limit is retried by its sender.

mod alarm;
pub(super) mod applier;
mod batch_delay;
mod batching;
pub(super) mod frames;
mod inspect;
pub(super) mod links;
pub(super) mod log;
pub(super) mod pending_reads;
pub(super) mod reads;
mod recent;
mod replay;
mod requests;
mod send_queues;

use std::time::Duration;

use bytes::Bytes;
use raft_core::{
    Action, AppendEntries, AppendResult, Leadership, LogAction, LogIndex, LogPosition, Message,
    Next, NodeId, Term,
};
use tracing::{info, warn};

use super::admin::{MemberChange, Step, Token};
use super::context::{Contents, Context, DatabaseState};
use super::error::Failure;
use super::io::{News, Notice};
use super::jobs::state_writer::StateWriter;
use super::jobs::{ApplyTask, Finished, ReadResult, Task};
use super::leadership::LeadershipState;
use super::markers::Marker;
use super::membership::changes::{self, Changes};
use super::membership::directory::Directory;
use super::membership::healer::{Healer, RejoinRequests};
use super::packet::LinkEvent;
use super::plausibility::accepts_term;
use super::snapshot::Snapshots;
use super::space::Space;
use super::space::policy::{Cleanup, Usage};
use super::startup::contents::LogContents;
use super::status::health::Health;
use crate::files::StoreError;
use crate::files::disk_identity::DiskIdentity;
use crate::files::snapshots::Kind;
use alarm::Alarm;
use applier::Applier;
use batching::Batching;
use links::Links;
use log::Log;
use reads::Reads;
use recent::Chunk;
use replay::Replay;
use requests::{Request, Requests};
use send_queues::SendQueues;

/// The components that depend on the log. They are replaced together when the member starts over as a new disk.
pub(crate) struct Replication {
    log: Log,
    send_queues: SendQueues,
    batching: Batching,
    alarm: Alarm,
    applier: Applier,
    replay: Replay,
    requests: Requests,
    healer: Healer,
    pub(super) links: Links,
    pub(super) reads: Reads,
    pub(super) snapshots: Snapshots,
    pub(super) space: Space,
    pub(super) directory: Directory,
    pub(super) changes: Changes,
    pub(super) health: Health,
    /// The leader to which the pending requests and reads were sent.
    leader: Option<(Term, NodeId)>,
    served_at: Duration,
}

impl Replication {
    pub(crate) fn new(cx: &mut Context, stored: LogContents, seed: u64) -> Replication {
        cx.database = stored.database;
        if cx.database.is_missing() {
            let remedy = "none: the node fetches a copy from another member";
            warn!(event = "database_missing", node = cx.id.0, remedy);
        }
        let snapshot = stored.snapshot.as_ref();
        let given = snapshot.map_or(stored.entries.base(), |it| it.position);
        let mut directory = Directory::default();
        let addresses = snapshot.map_or(&[][..], |it| &it.directory);
        directory.load(addresses, cx.state().members_at(LogIndex(0)));
        directory.commit(given.index);
        for (after, command) in stored.entries.commands(given.index) {
            directory.write(after, [command]);
        }
        let mut applier = Applier::new(given, stored.applied);
        if let Some(snapshot) = snapshot.filter(|_| stored.needs_import) {
            applier.load(cx, snapshot);
        }
        Replication {
            log: Log::new(stored.entries.last(), stored.commit, stored.free),
            send_queues: SendQueues::default(),
            batching: Batching::default(),
            alarm: Alarm::default(),
            applier,
            replay: Replay::default(),
            requests: Requests::new(stored.checks, seed),
            healer: Healer::default(),
            links: Links::default(),
            reads: Reads::new(seed >> 1),
            snapshots: Snapshots::new(cx, stored.snapshot, stored.applied.size),
            space: Space::default(),
            directory,
            changes: Changes::default(),
            health: Health::default(),
            leader: None,
            served_at: Duration::ZERO,
        }
    }

    /// Starts over with an empty log. Pending reads and known addresses are kept.
    pub(crate) fn start_over(&mut self, cx: &mut Context, empty: LogContents, seed: u64) {
        let former = std::mem::replace(self, Replication::new(cx, empty, seed));
        if let Some(token) = former.reads.latest() {
            self.reads.add(token);
        }
        let peers = former.directory.peers().iter();
        self.directory
            .hint(peers.map(|peer| (peer.id, peer.address.clone())).collect());
        self.directory.announce(cx);
    }

    /// Carries out the part of an action of the core that concerns the log.
    pub(crate) fn carry_out(
        &mut self,
        cx: &mut Context,
        next: Next<Contents>,
        state_writer: &mut StateWriter,
    ) -> Result<(), Failure> {
        match next {
            Next::Write(append, contents) => {
                self.directory.write(append.after, &contents);
                self.log.write(&append, contents);
                self.directory.follow_members(cx);
            }
            Next::Sync => self.log.sync(cx, state_writer),
            Next::CarryOut(Action::Send {
                to,
                message: Message::AppendEntries(message),
            }) => self.send_entries(cx, to, message),
            Next::CarryOut(Action::Log(LogAction::Commit { through })) => {
                if self.snapshots.has_state() {
                    self.log.commit = self.log.commit.max(through);
                    self.replay.committed(through);
                    self.apply(cx);
                }
            }
            Next::CarryOut(Action::Log(LogAction::FetchSnapshot { from, at_least })) => {
                self.snapshots
                    .receiver
                    .request(cx, &mut self.links, from, at_least);
            }
            Next::CarryOut(Action::Log(LogAction::InstallSnapshot { position })) => {
                let snapshot = self.snapshots.receiver.take(position)?;
                info!(
                    event = "snapshot_installed",
                    node = cx.id.0,
                    index = position.index.0
                );
                self.log.install(cx, state_writer, &snapshot);
                self.directory.load(&snapshot.directory, None);
                self.directory.commit(position.index);
                self.directory.follow_members(cx);
                self.replay = Replay::default();
                if cx.database.is_missing() && snapshot.kind != Kind::Checkpoint {
                    cx.database = DatabaseState::Present;
                }
                self.applier.load(cx, &snapshot);
                self.snapshots.installed(snapshot);
            }
            Next::CarryOut(Action::Leadership(Leadership::Gained { .. })) => {
                self.healer.begin_to_lead(cx);
                cx.node.tell_commits_on_request();
                self.requests.leadership_gained(cx, &self.applier);
            }
            Next::CarryOut(Action::Leadership(Leadership::Lost { .. })) => {
                self.send_queues.clear(cx, &mut self.links);
                self.snapshots.sender.leadership_lost();
                self.directory.leadership_ended();
                self.batching = Batching::default();
                cx.latencies.leadership_lost();
            }
            Next::CarryOut(_) | Next::Wait(_) => {}
        }
        Ok(())
    }

    /// Gives the state machine the committed entries that are in memory.
    fn apply(&mut self, cx: &mut Context) {
        while let Some(through) = self.replay.next(cx, &mut self.log, &self.applier) {
            let after = self.applier.given().index;
            let bytes = self.applier.commit(cx, &self.log, through);
            self.log.release(cx, through.index);
            // After an import, a database gets entries a second time.
            if !self.directory.is_committed(through.index) {
                self.directory.commit(through.index);
            }
            self.snapshots.committed(cx, after, bytes);
            if through.term == cx.state().current_term() {
                self.requests.committed(bytes);
            }
        }
    }

    /// Imports the export that was fetched for a missing database, once the member has passed its position. The log stays as it is.
    fn restore_database(&mut self, cx: &mut Context) {
        let given = self.applier.given();
        if !self.replay.is_under_way()
            && let Some(export) = self.snapshots.receiver.take_export(cx, given)
        {
            let (node, index) = (cx.id.0, export.position.index.0);
            info!(event = "snapshot_installed", node, index);
            cx.mark(Marker::DatabaseRestored);
            cx.database = DatabaseState::Present;
            self.applier.rewind(cx, &export);
            self.snapshots.installed(export);
            self.replay = Replay::default();
            self.replay.committed(given);
        }
    }

    /// Responds to a member whose database is missing.
    pub(crate) fn offer_export(&mut self, cx: &mut Context, to: NodeId, at_least: LogPosition) {
        if cx.is_joining() || cx.database.is_missing() || !self.snapshots.has_state() {
            return;
        }
        if self.applier.given().index >= at_least.index {
            self.snapshots
                .offer_export(cx, &mut self.links, to, at_least);
        }
    }

    fn send_entries(&mut self, cx: &mut Context, to: NodeId, message: AppendEntries) {
        for message in self.batching.pass(cx, to, message).into_iter().flatten() {
            self.send_queues
                .send(cx, &mut self.links, &mut self.log, to, message);
        }
    }

    /// Accepts a request of a client on this node.
    pub(crate) fn submit(&mut self, cx: &Context, bytes: Bytes, is_checked: bool) {
        self.applier.hurry(cx);
        // A session's first request names the initial state, so it must wait for the snapshot that is about to replace that state.
        let has_state = self.snapshots.has_state() && !cx.database.is_missing();
        if !cx.is_joining() && has_state && !self.is_removed() {
            self.requests.push(cx, Request { bytes, is_checked });
        }
    }

    /// Accepts a linearizable read of a client on this node.
    pub(crate) fn read(&mut self, cx: &Context, token: Token) {
        self.applier.hurry(cx);
        if !self.is_removed() {
            self.reads.add(token);
        }
    }

    /// Accepts a request that a follower has forwarded. If this member is not the leader, the client retries with the right one.
    pub(crate) fn receive_request(&mut self, cx: &Context, from: NodeId, bytes: Bytes) {
        self.batching.hurry(cx, from);
        if cx.leads() {
            let is_checked = false;
            self.requests.push(cx, Request { bytes, is_checked });
        }
    }

    pub(crate) fn begin_read_for(&mut self, cx: &Context, follower: NodeId, request: u64) {
        self.batching.hurry(cx, follower);
        self.reads.begin_for(cx, follower, request);
    }

    pub(crate) fn receive_entries(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        message: AppendEntries,
        contents: Contents,
    ) {
        if !accepts_term(cx, from, message.term) {
            return;
        }
        let bytes = contents.iter().flatten().map(|it| it.len() as u64).sum();
        let usage = self.usage(cx);
        // A member without its state is admitted only messages from which it stores nothing, so it needs no space for them.
        let is_admitted = self.snapshots.admit_entries(cx, &self.space, &message)
            && (!self.snapshots.has_state()
                || self.space.admit_entries(cx, usage, &message, bytes));
        match is_admitted {
            true => cx.receive(from, Message::AppendEntries(message), contents),
            false => send_queues::send_keepalive(cx, from),
        }
    }

    /// Sees each message that the core has accepted.
    pub(crate) fn message_accepted(&mut self, cx: &mut Context, from: NodeId, message: &Message) {
        let result = match message {
            Message::AppendEntriesResponse(response) => response.result,
            Message::RequestPreVote(_) | Message::RequestVote(_) => {
                return self.directory.notify_if_removed(cx, &mut self.links, from);
            }
            Message::Heartbeat(_) if cx.sync_wait() > cx.election_timeout() / 2 => {
                return send_queues::send_keepalive(cx, from);
            }
            _ => return,
        };
        cx.latencies.follower_responded(from, result, cx.now);
        self.snapshots.sender.follower_responded(cx, from, result);
        self.batching.follower_responded(cx, from);
        // The core offers no snapshot to a voter that has lost its disk. This one shows that node its loss, so that it stops or heals.
        if result == AppendResult::NoBase && cx.votes(from) == Some(true) {
            self.snapshots.offer(
                cx,
                &mut self.links,
                &self.space,
                from,
                LogPosition::default(),
            );
        }
    }

    pub(crate) fn link_changed(&mut self, cx: &mut Context, peer: NodeId, event: LinkEvent) {
        let is_leader = cx.state().leader() == Some(peer);
        match event {
            LinkEvent::Room(channel, credit) => self.links.grant(cx, peer, channel, credit),
            LinkEvent::Broken => {
                self.links.broken(peer);
                self.snapshots.sender.link_broken(peer);
                if is_leader {
                    self.retry_requests(cx);
                }
            }
            LinkEvent::Receiving if is_leader => {
                self.health.stream_received(cx, peer);
                self.snapshots.receiver.is_arriving(cx, peer);
                send_queues::send_keepalive(cx, peer);
            }
            LinkEvent::Receiving => self.snapshots.receiver.is_arriving(cx, peer),
            LinkEvent::Blocked(cause) => self.health.set_blocked(peer, cause),
            LinkEvent::Called(address) => self.directory.called(peer, address),
        }
    }

    pub(crate) fn finished(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        leadership: &mut LeadershipState,
        finished: Finished,
    ) -> Result<(), Failure> {
        match finished {
            Finished::Log(mut result) => {
                if let Some(read) = result.read.take() {
                    self.entries_read(cx, *read)?;
                }
                let syncs = self.log.syncs().count;
                self.log.finished(cx, state_writer, result);
                if self.log.syncs().count > syncs {
                    let took = Duration::from_secs_f64(self.log.syncs().last);
                    cx.synced(took);
                    if took > cx.settings.config.heartbeat_interval() {
                        cx.adapt_timeouts();
                    }
                    leadership.log_synced(cx, self, took);
                }
            }
            Finished::Applied(applied) => {
                if applied.database_free == Some(0) {
                    cx.mark(Marker::DatabaseOutOfSpace);
                }
                self.applier.finished(applied);
                self.snapshots
                    .compaction
                    .set_state_size(applied.size.unwrap_or(0));
                self.requests.cluster_time(cx, &self.applier);
            }
            finished => self.snapshots.job_finished(
                cx,
                &mut self.log,
                &mut self.links,
                &self.space,
                finished,
            ),
        }
        Ok(())
    }

    /// Old entries were read from disk. A snapshot can replace unreadable ones only if they have been applied.
    fn entries_read(&mut self, cx: &Context, read: ReadResult) -> Result<(), Failure> {
        let (request, first) = (read.request, read.request.first);
        let is_deleted = cx.state().log().is_some_and(|it| first <= it.base().index);
        let entries = match read.entries {
            Ok(entries) => entries,
            Err(_) if is_deleted || request.last > self.log.entries().after() => Vec::new(),
            Err(error) if first <= self.applier.given().index => {
                self.snapshots.entry_is_corrupt(cx, first, &error);
                Vec::new()
            }
            Err(error @ StoreError::LogDamaged(..)) => return Err(Failure::Lost(error)),
            Err(error) => return Err(Failure::Log(std::io::Error::other(error))),
        };
        match request.follower {
            Some(follower) => self
                .send_queues
                .entries_read(follower, Chunk { first, entries }),
            None => self.log.hold_for_replay(Chunk { first, entries }),
        }
        Ok(())
    }

    /// When [`serve`](Self::serve) is due even without an input.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        let deadlines = [
            self.batching.deadline(self.served_at),
            self.applier.deadline(self.served_at),
            self.alarm.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Continues all pending work. It runs after the inputs of a turn, so that their requests share one proposal.
    pub(crate) fn serve(&mut self, cx: &mut Context) {
        self.served_at = cx.now;
        self.directory.follow_members(cx);
        self.follow_leader(cx);
        self.restore_database(cx);
        self.apply(cx);
        let time = self.requests.cluster_time(cx, &self.applier);
        self.alarm.serve(cx, self.applier.applied().alarm, time);
        for (to, message) in self.batching.serve(cx) {
            self.send_entries(cx, to, message);
        }
        self.reads.serve(cx, &mut self.links);
        self.send_queues.serve(cx, &mut self.links, &mut self.log);
        self.snapshots.sender.serve(cx, &mut self.links);
        self.applier.serve(cx);

        self.snapshots.prune(cx, &self.applier);
        let usage = self.usage(cx);
        self.space.update(cx, &mut self.links, usage);
        self.snapshots
            .serve(cx, &mut self.log, &self.space, &self.applier);
        if !self.replay.is_under_way() {
            self.snapshots
                .compact(cx, &self.space, &self.directory, self.applier.given());
        }

        match cx.leads() {
            true => self
                .requests
                .propose(cx, &self.applier, &self.log, &mut self.space),
            false => self.requests.forward(cx, &mut self.links),
        }
        self.health.lag.serve(cx);
    }

    fn usage(&mut self, cx: &Context) -> Usage {
        let mut usage = self.snapshots.usage(cx, &self.log);
        usage.growth += self.requests.uncommitted(cx) as u64;
        // An entry may take twice its size in a database.
        let unapplied = 2 * (self.applier.backlog() + self.requests.uncommitted(cx)) as u64;
        let free = self.applier.applied().database_free;
        usage.database_free = free.map(|it| it.saturating_sub(unapplied));
        // The growth is unknown until the log is replayed.
        if self.replay.is_under_way() && usage.cleanup == Cleanup::Done {
            usage.cleanup = Cleanup::Pending;
        }
        usage
    }

    fn follow_leader(&mut self, cx: &mut Context) {
        let leader = cx
            .state()
            .leader()
            .map(|leader| (cx.state().current_term(), leader));
        if leader.is_some() && leader != self.leader {
            self.leader = leader;
            self.retry_requests(cx);
            if cx.leads() {
                self.directory.propose_if_changed(cx);
            }
        }
    }

    /// Repeats everything to which the leader has not responded.
    fn retry_requests(&mut self, cx: &mut Context) {
        self.requests.clear();
        self.reads.retry();
        self.snapshots.receiver.abandon();
        cx.notify(Notice::Caller(News::Repeat));
    }

    /// The periodic work, once in each election timeout.
    pub(crate) fn tick(&mut self, cx: &mut Context) {
        let is_peer = |id| self.directory.of_peer(id).is_some();
        self.links.tick(is_peer);
        self.send_queues.retain(is_peer);
        self.reads.tick();
        cx.forget_silent_followers();
        cx.adapt_timeouts();
        self.space.peers.tick(cx);
        self.snapshots.tick(cx, &mut self.links, &self.space);
        self.directory.tick(cx, &mut self.links);
        if !self.is_removed() {
            let accepts_streams = self.accepts_streams(cx);
            self.health
                .tick(cx, &mut self.links, &self.space, accepts_streams);
        }
        cx.notify(Notice::Caller(News::Tick));
    }

    /// Takes the next step of a membership change that an operator has requested on this node.
    pub(crate) fn change_members(
        &mut self,
        cx: &mut Context,
        leadership: &mut LeadershipState,
        change: &MemberChange,
    ) -> Step {
        match cx.leads() {
            true => changes::lead(cx, leadership, &mut self.directory, &self.space, change),
            false => self
                .changes
                .ask(cx, &mut self.links, &self.directory, change),
        }
    }

    /// Takes the next step of a membership change that a follower has forwarded.
    pub(crate) fn change_members_for(
        &mut self,
        cx: &mut Context,
        leadership: &mut LeadershipState,
        follower: NodeId,
        change: MemberChange,
        age: u64,
    ) {
        if cx.leads() {
            let response = changes::respond(
                cx,
                leadership,
                &mut self.directory,
                &self.space,
                change,
                age,
            );
            self.links.send_note(cx, follower, response);
        }
    }

    pub(crate) fn heal(
        &mut self,
        cx: &mut Context,
        leadership: &LeadershipState,
        disk_identity: &DiskIdentity,
        rejoin_requests: &RejoinRequests,
    ) {
        self.healer.serve(
            cx,
            &mut self.directory,
            &mut self.snapshots.compaction,
            &leadership.contacts,
            disk_identity,
            rejoin_requests,
        );
    }

    pub(crate) fn start_log_job(&mut self, cx: &mut Context) {
        self.log
            .start_job(cx, &self.space, self.snapshots.is_storing());
    }

    pub(crate) fn stop(&mut self, cx: &mut Context) {
        self.log.stop(cx);
        cx.run(Task::Apply(ApplyTask::Save));
    }

    /// Moves to the term that a restored backup requires. Returns whether the term has risen.
    pub(crate) fn raise_term(&self, cx: &mut Context) -> bool {
        let least = self.applier.applied().least_term;
        least > cx.state().current_term() && !cx.node.raise_term(least).is_empty()
    }
}
