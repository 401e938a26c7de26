//! The part of a member that has a log. It passes each action of the core and each input to the part that owns the matter.

mod alarm;
pub(super) mod applier;
mod batch_delay;
mod batching;
pub(super) mod frames;
pub(super) mod links;
pub(super) mod log;
pub(super) mod pending_reads;
mod reads;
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
use tracing::info;

use super::admin::{MemberChange, Step};
use super::context::{Contents, Context};
use super::error::Failure;
use super::invariants::{Violation, ensure};
use super::io::{Input, News, Notice};
use super::jobs::state_writer::StateWriter;
use super::jobs::{ApplyTask, Done, Finished, OldEntries, Task, Wanted};
use super::leadership::LeadershipState;
use super::membership::changes::{self, Changes};
use super::membership::directory::Directory;
use super::membership::healer::{Healer, RejoinRequests};
use super::packet::{LinkEvent, Packet};
use super::plausibility::accepts_term;
use super::snapshot::History;
use super::startup::contents::LogContents;
use super::status::health::Health;
use super::status::stats::LogStatus;
use crate::files::StoreError;
use crate::files::disk_identity::DiskIdentity;
use alarm::Alarm;
use applier::Applier;
use batching::Batching;
use frames::{Frame, Note};
use links::Links;
use log::Log;
use reads::Reads;
use recent::Piece;
use replay::Replay;
use requests::Requests;
use send_queues::SendQueues;

pub(crate) struct Replication {
    log: Log,
    links: Links,
    send_queues: SendQueues,
    batching: Batching,
    alarm: Alarm,
    applier: Applier,
    replay: Replay,
    requests: Requests,
    reads: Reads,
    pub(crate) directory: Directory,
    healer: Healer,
    health: Health,
    changes: Changes,
    history: History,
    /// The leader that got the requests and questions that are on their way.
    leader: Option<(Term, NodeId)>,
    /// The time of the latest [`serve`](Self::serve).
    served: Duration,
}

impl Replication {
    pub(crate) fn new(cx: &Context, found: LogContents, seed: u64) -> Replication {
        let mut directory = Directory::default();
        let stored = found
            .snapshot
            .as_ref()
            .map_or(&[][..], |snapshot| &snapshot.directory);
        directory.load(stored, cx.state().members_at(LogIndex(0)));
        let snapshot = found.snapshot.as_ref();
        let given = snapshot.map_or(found.entries.base(), |it| it.position);
        directory.commit(given.index);
        for (after, command) in found.entries.commands(given.index) {
            directory.write(after, [command]);
        }
        Replication {
            log: Log::new(found.entries.last(), found.commit, found.free),
            links: Links::default(),
            send_queues: SendQueues::default(),
            batching: Batching::default(),
            alarm: Alarm::default(),
            applier: Applier::new(given, found.applied),
            replay: Replay::default(),
            requests: Requests::new(found.checks, seed),
            reads: Reads::new(seed >> 1),
            health: Health::default(),
            directory,
            changes: Changes::default(),
            healer: Healer::default(),
            history: History::new(found.snapshot, found.applied.size),
            leader: None,
            served: Duration::ZERO,
        }
    }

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
            }) => self.feed(cx, to, message),
            Next::CarryOut(Action::Log(LogAction::Commit { through })) => {
                if self.history.has_state() {
                    self.log.commit = self.log.commit.max(through);
                    self.replay.committed(through);
                    self.apply(cx);
                }
            }
            Next::CarryOut(Action::Log(LogAction::FetchSnapshot { from, at_least })) => {
                self.history.ask(cx, &mut self.links, from, at_least);
            }
            Next::CarryOut(Action::Log(LogAction::InstallSnapshot { position })) => {
                let snapshot = self.history.fetch.take(position)?;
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
                self.applier.load(cx, &snapshot);
                self.history.installed(snapshot);
            }
            Next::CarryOut(Action::Leadership(Leadership::Gained { .. })) => {
                self.healer.begin_to_lead(cx);
                cx.node.tell_commits_on_request();
                self.requests.begin_to_lead(cx, &self.applier)
            }
            Next::CarryOut(Action::Leadership(Leadership::Lost { .. })) => {
                self.send_queues.clear(cx, &mut self.links);
                self.history.uploads.clear();
                self.directory.leadership_ended();
                self.batching = Batching::default();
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
            self.log.forget(cx, through.index);
            self.directory.commit(through.index);
            self.history.committed(cx, after, bytes);
            if through.term == cx.state().current_term() {
                self.requests.committed(bytes);
            }
        }
    }

    /// The disk has read old entries. A snapshot can stand in for unreadable ones only if they were applied.
    fn read(&mut self, cx: &Context, (wanted, read): (Wanted, OldEntries)) -> Result<(), Failure> {
        let (first, mut entries) = (wanted.first, Vec::new());
        let is_deleted = cx.state().log().is_some_and(|it| first <= it.base().index);
        match read {
            Ok(read) => entries = read,
            Err(_) if is_deleted || wanted.last > self.log.entries().after() => {}
            Err(error) if first <= self.applier.given().index => {
                self.history.replace_entries(cx, first, &error)
            }
            Err(error @ StoreError::LogDamaged(..)) => return Err(Failure::Lost(error)),
            Err(error) => return Err(Failure::Log(std::io::Error::other(error))),
        }
        match wanted.follower {
            Some(follower) => self.send_queues.read(follower, Piece { first, entries }),
            None => self.log.hold(Piece { first, entries }),
        }
        Ok(())
    }

    fn feed(&mut self, cx: &mut Context, to: NodeId, message: AppendEntries) {
        for message in self.batching.pass(cx, to, message).into_iter().flatten() {
            self.send_queues
                .send(cx, &mut self.links, &mut self.log, to, message);
        }
    }

    pub(crate) fn take(
        &mut self,
        cx: &mut Context,
        input: Input,
        state_writer: &mut StateWriter,
        leadership: &mut LeadershipState,
    ) -> Result<(), Failure> {
        self.health.observe(cx, &input);
        if matches!(
            input,
            Input::Request(_) | Input::Checked(_) | Input::Read(_)
        ) {
            self.applier.hurry(cx);
        }
        match input {
            Input::Packet {
                from,
                packet: Packet::Frame(parts),
            } => self.receive(cx, leadership, from, &parts),
            Input::Packet { from, packet } => self.history.fetch.receive(cx, from, packet),
            Input::Link { peer, event } => self.link_changed(cx, peer, event),
            Input::Done(Done(finished)) => return self.finished(cx, state_writer, finished),
            // The first request names the founding state, which the snapshot is about to replace.
            Input::Request(_) | Input::Checked(_)
                if cx.is_joining() || !self.history.has_state() => {}
            Input::Request(request) if !self.is_removed() => self.requests.push(cx, request, false),
            Input::Checked(request) if !self.is_removed() => {
                self.requests.push(cx, request.0, true)
            }
            Input::Read(token) if !self.is_removed() => self.reads.add(token),
            Input::Request(_) | Input::Checked(_) | Input::Read(_) | Input::Admin(..) => {}
        }
        Ok(())
    }

    fn receive(
        &mut self,
        cx: &mut Context,
        leadership: &mut LeadershipState,
        from: NodeId,
        parts: &[Bytes],
    ) {
        let frame = match parts {
            [whole] => Frame::decode(whole),
            parts => Frame::decode(&parts.concat().into()),
        };
        if matches!(
            frame,
            Some(Frame::Request(_) | Frame::Note(Note::ReadIndex { .. }))
        ) {
            self.batching.hurry(cx, from);
        }
        match frame {
            // The frames after it are still in order, and Raft repairs a loss.
            None => cx.warn_of_drop("stream_malformed", Some(from)),
            Some(Frame::Entries(message, _)) if !accepts_term(cx, from, message.term) => {}
            Some(Frame::Entries(message, contents)) => {
                match self.history.accepts(cx, &self.log, &message, &contents) {
                    true => cx.receive(from, Message::AppendEntries(message), contents),
                    false => send_queues::show_life(cx, from),
                }
            }
            Some(Frame::Request(request)) if cx.leads() => self.requests.push(cx, request, false),
            // The caller repeats it to the right leader.
            Some(Frame::Request(_)) => {}
            Some(Frame::Note(note)) => self.take_note(cx, leadership, from, note),
        }
    }

    fn take_note(
        &mut self,
        cx: &mut Context,
        leadership: &mut LeadershipState,
        from: NodeId,
        note: Note,
    ) {
        let links = &mut self.links;
        match note {
            Note::ReadIndex { question } => self.reads.begin_for(cx, from, question),
            Note::ReadIndexIs { question, index } => self.reads.answered(cx, question, index),
            Note::NeedSnapshot { at_least } => self.history.offer(cx, links, from, at_least),
            Note::SnapshotSize { position, bytes } => {
                self.history.sized(cx, links, from, position, bytes)
            }
            Note::Committed(position) => _ = cx.node.learn_commit(position),
            Note::HaveSnapshot { position } => self.history.offered(cx, from, position),
            Note::SendSnapshot { position, offset } => {
                self.history.lend(cx, from, position, offset)
            }
            Note::Full => self.history.space.leader_is_full(cx, links, from),
            Note::HasRoom => self.history.space.give_way(cx, leadership, from),
            Note::Change(change) => self.take_note(cx, leadership, from, Note::ChangeAt(change, 0)),
            Note::ChangeAt(change, seen) if cx.leads() => {
                let answer = changes::respond(
                    cx,
                    leadership,
                    &mut self.directory,
                    &self.history.space,
                    change,
                    seen,
                );
                links.send_note(cx, from, answer);
            }
            Note::ChangeAt(..) => {}
            Note::ChangeIs(change, step) => self.changes.leader_responded(change, step),
            Note::FindMembers => self.directory.send_members(cx, links, from),
            Note::Removed => self.directory.removed(cx),
            Note::CannotCommit(cause) => self.health.leader_reported(cx, from, cause),
            Note::NoRoom => self.history.space.follower_is_full(cx, from),
            Note::MembersAre(addresses) => self.directory.hint(addresses),
        }
    }

    /// The core has accepted a message.
    pub(crate) fn heard(&mut self, cx: &mut Context, from: NodeId, message: &Message) {
        let result = match message {
            Message::AppendEntriesResponse(response) => response.result,
            Message::RequestPreVote(_) | Message::RequestVote(_) => {
                return self.directory.notify_if_removed(cx, &mut self.links, from);
            }
            _ => return,
        };
        self.history.uploads.answered(cx, from, result);
        self.batching.answered(cx, from);
        // The core offers no snapshot to a voter that has lost its disk. This one makes it stop, and name the remedy.
        if result == AppendResult::NoBase
            && cx.state().membership().voters().any(|voter| voter == from)
        {
            self.history
                .offer(cx, &mut self.links, from, LogPosition::default());
        }
    }

    fn link_changed(&mut self, cx: &mut Context, peer: NodeId, event: LinkEvent) {
        match event {
            LinkEvent::Room(channel, room) => self.links.grant(cx, peer, channel, room),
            LinkEvent::Broken => {
                self.links.broken(peer);
                self.history.uploads.broken(peer);
                if cx.state().leader() == Some(peer) {
                    self.repeat(cx);
                }
            }
            LinkEvent::Receiving if cx.state().leader() == Some(peer) => {
                self.history.fetch.moves(cx);
                send_queues::show_life(cx, peer);
            }
            LinkEvent::Receiving | LinkEvent::Blocked(_) => {}
            LinkEvent::Called(address) => self.directory.called(peer, address),
        }
    }

    fn finished(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        finished: Finished,
    ) -> Result<(), Failure> {
        match finished {
            Finished::Log(mut result) => {
                if let Some(read) = result.read.take() {
                    self.read(cx, *read)?;
                }
                self.log.finished(cx, state_writer, result);
            }
            Finished::Applied(applied) => {
                self.applier.finished(applied);
                self.history.compaction.measured(applied.size.unwrap_or(0));
                self.requests.follow_time(cx, &self.applier);
            }
            finished => {
                return self
                    .history
                    .finished(cx, &mut self.log, &mut self.links, finished);
            }
        }
        Ok(())
    }

    /// When [`serve`](Self::serve) is due without any input.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        let pauses = [
            self.batching.deadline(self.served),
            self.applier.deadline(self.served),
        ];
        pauses
            .into_iter()
            .flatten()
            .chain(self.alarm.deadline())
            .min()
    }

    /// Continues everything that waits, after all inputs were taken. So the requests of a turn share a proposal.
    pub(crate) fn serve(&mut self, cx: &mut Context) {
        self.directory.follow_members(cx);
        self.follow_leader(cx);
        self.apply(cx);
        let time = self.requests.follow_time(cx, &self.applier);
        self.alarm.serve(cx, self.applier.applied().alarm, time);
        self.served = cx.now;
        for (to, message) in self.batching.serve(cx) {
            self.feed(cx, to, message);
        }
        self.reads.serve(cx, &mut self.links);
        self.send_queues.serve(cx, &mut self.links, &mut self.log);
        self.history.uploads.serve(cx, &mut self.links);
        self.applier.serve(cx);
        let uncommitted = self.requests.uncommitted(cx);
        self.history.make_room(
            cx,
            &mut self.log,
            &mut self.links,
            &self.applier,
            uncommitted,
        );
        if !self.replay.is_under_way() {
            self.history
                .compact(cx, &self.log, &self.directory, &self.applier);
        }
        match cx.leads() {
            true => self.requests.propose(
                cx,
                &self.applier,
                &mut self.links,
                &self.log,
                &mut self.history.space,
            ),
            false => self.requests.forward(cx, &mut self.links),
        }
    }

    fn follow_leader(&mut self, cx: &mut Context) {
        let leader = cx
            .state()
            .leader()
            .map(|leader| (cx.state().current_term(), leader));
        if leader.is_some() && leader != self.leader {
            self.leader = leader;
            self.repeat(cx);
            if cx.leads() {
                self.directory.propose_if_changed(cx);
            }
        }
    }

    /// Asks the leader again for everything that has no answer.
    fn repeat(&mut self, cx: &mut Context) {
        self.requests.clear();
        self.reads.repeat();
        self.history.fetch.give_up();
        cx.notify(Notice::Caller(News::Repeat));
    }

    /// The work of each election timeout.
    pub(crate) fn tick(&mut self, cx: &mut Context) {
        self.links.tick(|id| self.directory.of_peer(id).is_some());
        self.send_queues
            .retain(|id| self.directory.of_peer(id).is_some());
        self.reads.tick();
        self.history.tick(cx, &mut self.links);
        self.directory.tick(cx, &mut self.links);
        if !self.is_removed() {
            let takes = self.takes(cx);
            self.health
                .tick(cx, &mut self.links, &self.history.space, takes);
        }
        cx.notify(Notice::Caller(News::Tick));
    }

    pub(crate) fn change_members(
        &mut self,
        cx: &mut Context,
        leadership: &mut LeadershipState,
        change: &MemberChange,
    ) -> Step {
        match cx.leads() {
            true => changes::lead(
                cx,
                leadership,
                &mut self.directory,
                &self.history.space,
                change,
            ),
            false => self
                .changes
                .ask(cx, &mut self.links, &self.directory, change),
        }
    }

    pub(crate) fn takes(&self, cx: &Context) -> bool {
        let waiting = match self.replay.is_under_way() {
            true => self.log.entries().bytes(),
            false => self.log.unsynced(),
        };
        let backlog = (waiting + self.applier.backlog()).max(self.history.fetch.unwritten());
        !cx.node.is_stalled(cx.now) && (cx.leads() || backlog < cx.settings.limits.backlog)
    }

    pub(crate) fn follower_has_space(&self, follower: NodeId) -> bool {
        self.history.space.follower_has_space(follower)
    }

    pub(crate) fn start_log_job(&mut self, cx: &mut Context) {
        self.log.start_job(cx, self.history.space.needs_room());
    }

    pub(crate) fn stop(&mut self, cx: &mut Context) {
        self.log.stop(cx);
        cx.run(Task::Apply(ApplyTask::Save));
    }

    /// Goes to the term that a restore asks for. Returns whether the term has risen.
    pub(crate) fn raise_term(&self, cx: &mut Context) -> bool {
        let least = self.applier.applied().least_term;
        least > cx.state().current_term() && !cx.node.raise_term(least).is_empty()
    }

    /// `None` for a placeholder, whose record is older than its position.
    pub(crate) fn committed_record(&self, after: LogIndex) -> Option<(LogIndex, Vec<u8>)> {
        let is_new = self.directory.is_committed(LogIndex(after.0 + 1));
        (is_new && self.history.has_state()).then(|| self.directory.committed_record())
    }

    /// The last entry that is known to be committed. The position of a placeholder may never have been.
    pub(crate) fn committed(&self) -> Option<LogPosition> {
        let position = self.log.commit.max(self.applier.given());
        self.history.has_state().then_some(position)
    }

    pub(crate) fn applied(&self) -> LogIndex {
        self.applier.applied().through
    }

    pub(crate) fn is_installing(&self) -> bool {
        self.log.is_installing()
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.directory.is_removed()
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
            &leadership.contacts,
            disk_identity,
            rejoin_requests,
        );
    }

    /// Begins anew with an empty log. The readers and the addresses stay.
    pub(crate) fn start_over(&mut self, cx: &mut Context, found: LogContents, seed: u64) {
        let former = std::mem::replace(self, Replication::new(cx, found, seed));
        former
            .reads
            .latest()
            .into_iter()
            .for_each(|token| self.reads.add(token));
        self.directory.hint(
            former
                .directory
                .peers()
                .iter()
                .map(|peer| (peer.id, peer.address.clone()))
                .collect(),
        );
        self.directory.announce(cx);
    }

    /// `is_settled` tells that the member has carried out all actions of the core that wait for no write of the log.
    pub(crate) fn check(&self, cx: &Context, is_settled: bool) -> Result<(), Violation> {
        let (state, given, last) = (cx.state(), self.applier.given(), self.log.entries().last());
        self.log.entries().check()?;
        self.requests.check()?;
        self.directory.check(last.index)?;
        ensure(
            self.applied() <= given.index,
            "the state machine applies only entries that it was given",
        )?;
        ensure(
            given.index <= state.commit(),
            "the state machine is given only committed entries",
        )?;
        ensure(
            self.log.commit.index <= state.commit(),
            "only a committed entry is stored as committed",
        )?;
        ensure(
            self.history.has_state() || !cx.leads(),
            "a member without its state does not lead",
        )?;
        if !is_settled || self.log.is_installing() || self.log.unsynced() > 0 {
            return Ok(());
        }
        ensure(
            last == state.last_log(),
            "the member and the core have the same last entry",
        )?;
        let base = state.log().map_or(LogIndex(0), |log| log.base().index);
        ensure(
            base <= self.history.compaction.covered(),
            "a snapshot holds all deleted entries",
        )
    }

    pub(crate) fn memory(&self) -> usize {
        let entries = self.log.entries().bytes() + self.log.entries().old.bytes();
        self.send_queues.memory()
            + entries
            + self.log.unsynced()
            + self.requests.bytes()
            + self.history.fetch.unwritten()
    }

    pub(crate) fn status(&self, cx: &Context) -> LogStatus {
        let status = LogStatus {
            last: cx.state().last_log().index,
            commit: cx.state().commit(),
            applied: self.applier.applied().through,
            snapshot: self
                .history
                .compaction
                .newest()
                .map_or(LogIndex(0), |newest| newest.position.index),
            bytes: self.log.bytes(),
            has_room: self.history.space.has_room(),
            sync_seconds: self.log.syncs(),
            refused: self.history.space.refused(),
            removed: self.is_removed(),
            members: changes::members(cx, &self.directory),
            ..LogStatus::default()
        };
        self.health.complete(cx, &self.history.space, status)
    }
}
