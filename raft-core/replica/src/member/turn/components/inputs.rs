//! What [`Components`] does with each input: a client's request, a peer's message, a change of a
//! link, or a finished job.

use std::time::Duration;

use raft_core::log::{Entries, LogAction};
use raft_core::message::{AppendEntries, AppendResult};
use raft_core::{Action, Event, LogPosition, Message, NodeId, Term};

use super::Components;
use crate::files::StoreError;
use crate::member::admin::Token;
use crate::member::context::Context;
use crate::member::context::stepper::Stepper;
use crate::member::error::Failure;
use crate::member::jobs::{Applied, Finished, ReadResult};
use crate::member::leadership::LeadershipState;
use crate::member::markers::Marker;
use crate::member::plausibility::accepts_term;
use crate::member::replication::recent::Chunk;
use crate::member::replication::send_queues;
use crate::member::snapshot::{NewSnapshot, missing};
use crate::member::space::Space;
use crate::member::space::policy::Level;
use crate::member::state_writer::StateWriter;
use crate::member::turn::transfers;
use crate::member::wire::frames::Contents;
use crate::member::wire::packet::LinkEvent;
use crate::request::Submission;

impl Components {
    pub(super) fn has_state(&self, cx: &Context) -> bool {
        !cx.is_joining() && !cx.snapshot_kind.is_missing() && self.snapshots.has_state()
    }

    /// A member whose database is missing has named the entry that an export must include.
    pub(crate) fn learn_commit(
        &self,
        cx: &mut Stepper,
        from: NodeId,
        entry: LogPosition,
        term: Term,
    ) {
        if self.has_state(cx)
            && accepts_term(cx, from, term)
            && let Some(event) = missing::commit_of_peer(cx, entry, term)
        {
            cx.step(event);
        }
    }

    pub(crate) fn export_offered(
        &mut self,
        cx: &mut Stepper,
        from: NodeId,
        position: LogPosition,
        term: Term,
    ) {
        if self.snapshots.search.avoids(cx, from) {
            return;
        }
        self.snapshots.search.responded(from);
        if missing::restores_database(cx, position) && accepts_term(cx, from, term) {
            // The export commits its entries here, and a leader of an earlier term may not have
            // them.
            cx.step(Event::RaiseTerm { at_least: term });
            self.snapshots.receiver.offered(cx, from, position);
        }
    }

    /// Responds to a member whose database is missing.
    pub(crate) fn offer_export(&mut self, cx: &mut Context, to: NodeId, at_least: LogPosition) {
        // A removed node gets no more entries, so it cannot use an export, and would ask for ever.
        // Without a leader, this member may have missed that it was added again.
        let is_removed = self.book.is_former_member(cx, to) && cx.known_leader().is_some();
        if is_removed || !self.has_state(cx) || self.is_checking_export(cx) {
            return;
        }
        if self.applier.applying().index >= at_least.index {
            self.snapshots
                .offer_export(cx, &mut self.links, to, at_least);
        }
    }

    /// Accepts a request of a client on this node.
    pub(crate) fn submit(&mut self, cx: &Context, request: Submission) {
        self.applier.hurry(cx);
        // A session's first request names the initial state, so it must wait for the snapshot that
        // is about to replace that state.
        let has_state = self.snapshots.has_state() && !cx.snapshot_kind.is_missing();
        if !cx.is_joining() && has_state && !self.is_removed() {
            // In an overload, requests and entries wait for the state machines, and a restart would
            // not help.
            if self.applier.backlog() > 0 && !self.health.lag.is_caught_up(cx, self.applied()) {
                self.unanswered.clear();
            } else {
                self.unanswered.submitted(cx, &request.bytes);
            }
            self.requests.push(cx, cx.id, request);
        }
    }

    /// Accepts a linearizable read of a client on this node.
    pub(crate) fn read(&mut self, cx: &Context, token: Token) {
        self.applier.hurry(cx);
        if !self.is_removed() {
            self.reads.add(token);
        }
    }

    /// Whether this member has applied every entry that was committed when its process began. It
    /// asks the leader which those are.
    pub(crate) fn has_applied_all_before_start(&mut self) -> bool {
        let index = self.reads.index_since_start();
        index.is_some_and(|index| index <= self.applied())
    }

    /// Accepts a request that a follower has forwarded. If this member is not the leader, the
    /// client retries with the right one.
    pub(crate) fn receive_request(&mut self, cx: &Context, from: NodeId, request: Submission) {
        self.batching.hurry(cx, from);
        if cx.leads() {
            self.requests.push(cx, from, request);
        }
    }

    pub(crate) fn begin_read_for(&mut self, cx: &Context, follower: NodeId, request: u64) {
        self.batching.hurry(cx, follower);
        self.reads.begin_for(cx, follower, request);
    }

    pub(crate) fn receive_entries(
        &mut self,
        cx: &mut Stepper,
        from: NodeId,
        message: AppendEntries,
        contents: Contents,
    ) {
        // Only a `Node` demotes voters, and the member's rules do not allow for that change.
        let is_demotion = matches!(message.change, Some(raft_core::log::Change::Demote(_)));
        if is_demotion || !accepts_term(cx, from, message.term) {
            return;
        }
        let bytes = contents
            .iter()
            .flatten()
            .map(|command| command.len() as u64)
            .sum();
        let largest = contents.iter().flatten().map(|command| command.len()).max();
        self.requests.breaks.progressed(largest.unwrap_or(0));
        for entry in contents.iter().flatten() {
            self.unanswered.entry_received(entry);
        }
        let mut usage = self.usage(cx);
        if self.applier.awaits_space() && self.applier.backlog() >= cx.settings.limits.backlog {
            // The log may have space, but the entries would pile up in memory.
            usage.free = 0;
        }
        if self.snapshots.has_state() && Space::commits_first(cx, usage, &message, bytes) {
            let entries = Entries {
                count: 0,
                ..message.entries
            };
            let message = AppendEntries {
                entries,
                change: None,
                ..message
            };
            return cx.receive(from, Message::AppendEntries(message), Contents::default());
        }
        // A member without its state is admitted only messages from which it stores nothing, so it
        // needs no space for them.
        let awaits_in_vain = self.snapshots.awaits_in_vain(cx);
        let is_admitted = self.snapshots.admit_entries(cx, &self.space, &message)
            && (!self.snapshots.has_state()
                || self
                    .space
                    .admit_entries(cx, usage, &message, bytes, awaits_in_vain));
        if is_admitted {
            cx.receive(from, Message::AppendEntries(message), contents)
        } else {
            send_queues::send_keepalive(cx, from)
        }
    }

    /// Sees each message that the core has accepted.
    pub(crate) fn message_accepted(&mut self, cx: &mut Context, from: NodeId, message: &Message) {
        let result = match message {
            Message::AppendEntriesResponse(response) => response.result,
            Message::RequestPreVote(_) | Message::RequestVote(_) => {
                return self.book.notify_if_removed(cx, &mut self.links, from);
            }
            Message::Heartbeat(_) if cx.sync_wait() > cx.election_timeout() / 2 => {
                return send_queues::send_keepalive(cx, from);
            }
            _ => return,
        };
        cx.follower_responded(from, result);
        self.snapshots.sender.follower_responded(cx, from, result);
        self.batching.follower_responded(cx, from);
        self.send_queues.follower_responded(cx, from);
        // The core offers no snapshot to a voter that has lost its disk. This one shows that node
        // its loss, so that it stops or heals.
        if result == AppendResult::NoBase && cx.votes(from) == Some(true) {
            self.offer_snapshot(cx, from, LogPosition::default());
        }
    }

    pub(crate) fn link_changed(&mut self, cx: &mut Stepper, peer: NodeId, event: LinkEvent) {
        let is_leader = cx.state().leader() == Some(peer);
        match event {
            LinkEvent::Room(channel, credit) => self.links.grant(cx, peer, channel, credit),
            LinkEvent::Broken => {
                self.links.broken(peer);
                self.snapshots.sender.link_broken(peer);
                if self.send_queues.link_broken(peer) {
                    self.health.repeat_report(cx, &mut self.links, peer);
                }
                if is_leader {
                    self.requests.breaks.link_broken();
                    self.snapshots.receiver.link_broken();
                    self.retry_requests(cx);
                }
            }
            LinkEvent::Receiving if is_leader => {
                cx.mark(Marker::EntryInTransit);
                self.health.stream_received(cx, peer);
                send_queues::send_keepalive(cx, peer);
            }
            LinkEvent::Receiving => {}
            LinkEvent::Blocked(cause) => cx.record(peer).log.blocked = cause,
            LinkEvent::Called(address) => self.book.called(peer, address),
            // These are routed like handshakes.
            LinkEvent::Detoured(_) | LinkEvent::OtherCluster => {}
        }
    }

    pub(crate) fn finished(
        &mut self,
        cx: &mut Stepper,
        state_writer: &mut StateWriter,
        leadership: &mut LeadershipState,
        finished: Finished,
    ) -> Result<(), Failure> {
        match finished {
            Finished::Log(mut result) => {
                if let Some(read) = result.read.take() {
                    self.entries_read(cx, *read)?;
                }
                if self.log.finished(cx, state_writer, result) {
                    cx.core().synced();
                    let took = Duration::from_secs_f64(self.log.syncs().last);
                    cx.synced(took);
                    if took > cx.settings.config.heartbeat_interval() {
                        cx.adapt_timeouts();
                    }
                    // A stall may hit the job before the sync, and delays the entries all the same.
                    let held_up = self.log.take_held_up();
                    let delay = took + held_up.by_housekeeping;
                    if let Some(reason) = leadership.log_synced(cx, delay, held_up.by_long_jobs) {
                        transfers::consider(cx, leadership, Some(self), reason);
                    }
                }
            }
            Finished::Applied(applied) => self.entries_applied(cx, applied),
            Finished::Marked(applied, image) => {
                self.entries_applied(cx, applied);
                if self.space.level() == Level::Normal {
                    let floor = self.space.usage().floor_for_optional_file();
                    self.last_state.captured(cx, image, floor);
                }
            }
            Finished::LastStateWritten(bytes) => {
                let floor = self.space.usage().floor_for_optional_file();
                self.last_state.written(cx, bytes, floor);
            }
            Finished::Comparison(result) => self.comparisons.job_finished(cx, result),
            finished => {
                let log = &mut self.log;
                let links = &mut self.links;
                if let Some(new) =
                    self.snapshots
                        .job_finished(cx, log, links, &self.space, finished)
                {
                    self.report_snapshot(cx, new);
                }
            }
        }
        Ok(())
    }

    fn entries_applied(&mut self, cx: &Context, applied: Applied) {
        if applied.database_free == Some(0) {
            cx.mark(Marker::DatabaseOutOfSpace);
        }
        self.snapshots.compaction.set_state_size(applied.size);
        self.comparisons.clone_time.entries_applied(cx.now);
        self.applier.finished(applied);
        self.requests.clock.time(cx, &self.applier);
    }

    fn report_snapshot(&mut self, cx: &mut Stepper, new: NewSnapshot) {
        let (NewSnapshot::Placeholder(snapshot) | NewSnapshot::Downloaded(snapshot)) = &new;
        let position = snapshot.position;
        let members = Box::new(snapshot.members.clone());
        let actions = cx.step(Event::SnapshotReceived { position, members });
        if let NewSnapshot::Downloaded(snapshot) = new {
            let installs =
                |action: &Action| matches!(action, Action::Log(LogAction::InstallSnapshot { .. }));
            let is_installed = actions.iter().any(installs);
            self.snapshots.receiver.keep(cx, snapshot, is_installed);
        }
    }

    /// Old entries were read from disk. A snapshot can replace unreadable ones only if they have
    /// been applied.
    fn entries_read(&mut self, cx: &Context, read: ReadResult) -> Result<(), Failure> {
        let request = read.request;
        let first = read.request.first;
        let is_deleted = cx
            .state()
            .log()
            .is_some_and(|log| first <= log.base().index);
        let entries = match read.entries {
            Ok(entries) => entries,
            Err(_) if is_deleted || request.last > self.log.entries().after() => Vec::new(),
            Err(error) if first <= self.applier.applying().index => {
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
}
