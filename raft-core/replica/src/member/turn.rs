//! The member itself: the order in which it serves the core, its timers and its inputs.

use std::fmt;
use std::time::Duration;

use raft_core::trace::What;
use raft_core::{
    Action, DropReason, Event, HardState, Leadership, LogAction, LogIndex, LostReason, Message,
    Next, Node, NodeId, Report, State,
};
use rand_core::Rng;
use tracing::info;

use super::admin::{Admin, Reply, Step, Token};
use super::context::{Contents, Context, Core};
use super::error::{Failure, OpenError};
use super::identity::{Admission, NewCore};
use super::inbox::Inbox;
use super::invariants::{Violation, ensure};
use super::io::{Input, Notice, Output};
use super::jobs::state_writer::StateWriter;
use super::jobs::{Done, Finished};
use super::leadership::LeadershipState;
use super::leadership::contacts::Contact;
use super::markers::Marker;
use super::packet::{Channel, LinkEvent, LinkOrder, Packet, Peer};
use super::plausibility::accepts_term;
use super::random::Random;
use super::replication::Replication;
use super::settings::Settings;
use super::startup::contents::{DiskContents, LogContents, stored};
use super::status::counters::Counters;
use super::status::publisher::Publisher;
use super::status::stats::{LogStatus, Stats};
use super::status::view::{Tenure, View};
use crate::files::{MAX_TERM, StoreError};

/// Housekeeping has no timers of its own, and relies on a turn at least this often.
const LONGEST_WAIT: Duration = Duration::from_secs(1);

/// Every decision of a member of a cluster. See the [module](super) for the loop around it.
pub struct Member {
    cx: Context,
    inbox: Inbox,
    state_writer: StateWriter,
    leadership: LeadershipState,
    counters: Counters,
    /// `None` if the member only elects.
    replication: Option<Box<Replication>>,
    admission: Option<Box<Admission>>,
    /// The pattern of a new log.
    empty_log: Option<LogContents>,
    publisher: Publisher,
    is_paused: bool,
    is_fit: bool,
    next_tick: Duration,
    /// Whether anything has happened since the replication was served.
    has_news: bool,
    has_stopped: bool,
}

fn core_with(
    settings: &Settings,
    state: HardState,
    log: &LogContents,
    rng: Box<dyn Rng + Send>,
) -> Result<Core, OpenError> {
    let log = stored(&log.entries, log.snapshot.as_ref())?.with_commit(log.commit);
    Ok(Node::restore_with_log(
        settings.config.clone(),
        state,
        log,
        rng,
    )?)
}

impl Member {
    pub(crate) fn restore(
        settings: Settings,
        found: DiskContents,
        mut rng: Box<dyn Rng + Send>,
    ) -> Result<Member, OpenError> {
        let (config, state, seed) = (settings.config.clone(), found.state, rng.next_u64());
        let own_seed = rng.next_u64();
        let node = match &found.log {
            Some(log) => core_with(&settings, state, log, rng)?,
            None => Node::without_log(Node::restore(
                config,
                found.voters,
                state,
                settings.last_log,
                rng,
            )?),
        };
        let id = settings.config.id();
        let mut cx = Context {
            id,
            settings,
            node,
            now: Duration::ZERO,
            gate: Default::default(),
            handshakes: Default::default(),
            committed_terms: Default::default(),
            outputs: Default::default(),
            markers: Default::default(),
        };
        cx.trace(|| What::Started {});
        let state_writer = StateWriter::new(state, found.last_log);
        let mut member = Member {
            inbox: Inbox::default(),
            leadership: LeadershipState::new(&cx.settings),
            counters: Counters::new(id),
            admission: found
                .disk_identity
                .zip(found.record)
                .map(|(disk_identity, record)| {
                    Box::new(Admission::new(
                        &mut cx,
                        disk_identity,
                        record,
                        &state_writer,
                        own_seed,
                    ))
                }),
            state_writer,
            empty_log: found.log.as_ref().map(|log| log.emptied(None)),
            replication: found
                .log
                .map(|log| Box::new(Replication::new(&cx, log, seed))),
            publisher: Publisher::new(state),
            is_paused: false,
            is_fit: true,
            next_tick: Duration::ZERO,
            has_news: true,
            has_stopped: false,
            cx,
        };
        member.announce_peers();
        Ok(member)
    }

    /// For the simulator: the names of the rare branches, and a bit for each one that this member has taken. Not a stable interface.
    #[doc(hidden)]
    pub fn markers(&self) -> (&'static [&'static str], u64) {
        (super::markers::NAMES, self.cx.markers.get())
    }

    /// Takes any input at any time. It has its effect in the following calls of [`next`](Member::next).
    pub fn handle(&mut self, input: Input) {
        if !self.has_stopped && !self.inbox.push(input, self.cx.settings.limits.backlog) {
            self.cx.count_drop("busy");
        }
    }

    /// Whether the member has room for packets of this channel. If not, leave them unread, so that their sender waits.
    pub fn takes(&self, channel: Channel) -> bool {
        let has_room = self.inbox.bytes() < self.cx.settings.limits.backlog;
        channel == Channel::Datagram
            || has_room
                && self
                    .replication
                    .as_ref()
                    .is_none_or(|it| it.takes(&self.cx))
    }

    /// The next duty of the host. `now` reads a clock that never runs back and counts while the machine sleeps. It must not return
    /// a cached time.
    pub fn next(&mut self, now: impl Fn() -> Duration) -> Output {
        loop {
            if let Some(output) = self.cx.outputs.pop_front() {
                return output;
            }
            if self.has_stopped {
                return Output::Wait(LONGEST_WAIT);
            }
            self.cx.now = now();
            if let Some(wait) = self.advance().filter(|_| self.cx.outputs.is_empty()) {
                self.has_news = true;
                debug_assert_eq!(self.check(), Ok(()));
                return Output::Wait(wait.min(LONGEST_WAIT));
            }
        }
    }

    /// Does the most urgent thing, or returns how long there is nothing to do.
    fn advance(&mut self) -> Option<Duration> {
        if self.state_writer.is_writing() {
            return self.wait_for(|input| {
                matches!(
                    input,
                    Input::Done(Done(Finished::Persisted | Finished::Failed(_)))
                )
            });
        }
        if !self.runs_core() {
            return self.advance_without_core();
        }
        let mut installs = false;
        if let Some(replication) = &mut self.replication {
            replication.start_log_job(&mut self.cx);
            installs = replication.is_installing();
        }
        let now = self.cx.now;
        if !installs && let Some(next) = self.cx.node.next_action(|| now) {
            self.has_news = true;
            self.carry_out(next);
            return None;
        }
        if self.report() {
            return None;
        }
        if installs {
            return self.wait_for(|input| {
                matches!(
                    input,
                    Input::Admin(..) | Input::Done(Done(Finished::Log(_) | Finished::Failed(_)))
                )
            });
        }
        if self.cx.node.is_stalled(now) {
            // The log's disk hangs. This member falls silent, so that another one leads.
            return self.wait_for(|_| true);
        }
        // Before any timer, so that the founders of a restored cluster elect nobody in a low term.
        if let Some(replication) = &self.replication
            && replication.raise_term(&mut self.cx)
        {
            return None;
        }
        // Timers first: a flood of packets must not delay a heartbeat or an election.
        if self.serve_timer() || self.serve_admission() {
            return None;
        }
        self.wait_for(|_| true)?;
        if let Some(replication) = &mut self.replication
            && std::mem::take(&mut self.has_news)
        {
            replication.serve(&mut self.cx);
            return None;
        }
        let due = [
            self.cx.node.deadlines().earliest(),
            self.leadership.deadline(),
            self.admission.as_ref().map(|it| it.due()),
            self.replication.as_ref().and_then(|it| it.deadline()),
        ];
        Some(
            due.into_iter()
                .flatten()
                .fold(self.next_tick, Duration::min)
                .saturating_sub(now),
        )
    }

    fn runs_core(&self) -> bool {
        self.admission
            .as_ref()
            .is_none_or(|it| it.disk_identity().is_admitted())
    }

    /// A blank or lost member only exchanges hellos, and answers its host.
    fn advance_without_core(&mut self) -> Option<Duration> {
        if self.report() || self.serve_admission() {
            return None;
        }
        self.wait_for(|_| true)?;
        let (admission, now) = (self.admission.as_mut()?, self.cx.now);
        if self.next_tick <= now {
            self.next_tick = now + self.cx.election_timeout();
            admission.wake();
            return None;
        }
        Some(admission.due().min(self.next_tick) - now)
    }

    /// Tells the host the news. Returns whether the member has stopped.
    fn report(&mut self) -> bool {
        self.publish();
        for (token, reply) in self.leadership.take_replies() {
            self.cx.notify(Notice::Reply(token, reply));
        }
        if self.leadership.has_ended(&self.cx) {
            self.stop(Ok(()));
        }
        self.has_stopped
    }

    /// Returns whether it was due.
    fn serve_admission(&mut self) -> bool {
        let cx = &mut self.cx;
        let (Some(admission), Some(replication)) = (
            self.admission.as_mut().filter(|it| it.is_due(cx)),
            &mut self.replication,
        ) else {
            return false;
        };
        admission.follow_log(replication.committed(), replication.applied());
        match admission.serve(cx, &mut self.state_writer, &mut replication.directory) {
            Ok(None) if cx.leads() && !self.state_writer.is_writing() => replication.heal(
                cx,
                &self.leadership,
                admission.disk_identity(),
                &admission.rejoin_requests(cx),
            ),
            Ok(new) => self.replace_core(new),
            Err(failure) => self.stop(Err(failure)),
        }
        true
    }

    fn wake_admission(&mut self) {
        self.admission.iter_mut().for_each(|it| it.wake());
    }

    fn replace_core(&mut self, new: Option<NewCore>) {
        let (Some(NewCore(founders)), Some(admission), Some(replication), Some(empty)) = (
            new,
            &mut self.admission,
            &mut self.replication,
            &self.empty_log,
        ) else {
            return;
        };
        let (cx, log, rng) = (
            &mut self.cx,
            empty.emptied(founders),
            Box::new(Random::new(admission.random.next())),
        );
        match core_with(&cx.settings, HardState::first_boot(), &log, rng) {
            Ok(node) => cx.node = node,
            Err(error) => return self.stop(Err(Failure::Log(std::io::Error::other(error)))),
        }
        if let Some(Tenure { term, .. }) = self.leadership.tenure {
            self.leadership.carry_out(
                cx,
                Leadership::Lost {
                    term,
                    reason: LostReason::HigherTerm,
                },
            );
        }
        replication.start_over(cx, log, admission.random.next());
        if self.is_paused || !self.is_fit {
            cx.step(Event::Pause);
        }
        self.publisher.start_over(cx, &self.leadership);
    }

    /// Takes the first input that is wanted now, or returns how long to wait for one.
    fn wait_for(&mut self, is_wanted: fn(&Input) -> bool) -> Option<Duration> {
        let Some(input) = self.inbox.take(is_wanted) else {
            return Some(self.cx.election_timeout());
        };
        self.has_news = true;
        if let Err(failure) = self.take(input) {
            self.stop(Err(failure));
        }
        None
    }

    /// Returns whether a timer was due.
    fn serve_timer(&mut self) -> bool {
        let cx = &mut self.cx;
        if let Some(event) = cx.node.expire(cx.now) {
            cx.step(event);
        } else if self.next_tick <= cx.now {
            self.next_tick = cx.now + cx.election_timeout();
            self.has_news = true;
            if let Some(replication) = &mut self.replication {
                replication.tick(cx);
            }
            self.leadership.tick(cx, |id| {
                self.replication
                    .as_ref()
                    .is_none_or(|it| it.follower_has_space(id))
            });
            self.wake_admission();
        } else {
            return self.leadership.expire(cx);
        }
        true
    }

    /// Takes the inputs that concern the disk's place in the cluster. Returns any other that may pass.
    fn screen(&mut self, input: Input) -> Option<Input> {
        let (runs, cx) = (self.runs_core(), &mut self.cx);
        let (Some(admission), Some(replication)) = (&mut self.admission, &mut self.replication)
        else {
            return Some(input);
        };
        if let Input::Packet {
            packet: Packet::Hello(_),
            ..
        } = &input
        {
            admission.follow_log(replication.committed(), replication.applied());
        }
        let (state_writer, directory) = (&mut self.state_writer, &mut replication.directory);
        match input {
            Input::Packet {
                from,
                packet: Packet::Hello(handshake),
            } if !cx.node.is_stalled(cx.now) => {
                let new = admission.receive(cx, state_writer, directory, from, &handshake);
                self.replace_core(new);
            }
            Input::Packet { from, packet } if runs => match cx.gate.admit(from, packet) {
                Ok(Packet::Message(message)) if admission.restart.holds_back(cx, &message) => {
                    cx.mark(Marker::ElectionHeldBack);
                }
                Ok(packet) => return Some(Input::Packet { from, packet }),
                Err(reason) => cx.count_drop(reason),
            },
            Input::Packet { .. } => cx.count_drop("other_disk"),
            Input::Done(Done(Finished::Recorded(written))) => admission.recorded(cx, written),
            Input::Done(Done(Finished::Renewed)) => admission.job_finished(),
            Input::Done(Done(Finished::Received(_, Err(error @ StoreError::LostVoter(..)))))
                if runs =>
            {
                let new = admission.lose(cx, state_writer, directory, error);
                self.replace_core(Some(new));
            }
            Input::Done(Done(Finished::Persisted | Finished::Failed(_)))
            | Input::Link {
                event: LinkEvent::Called(_),
                ..
            }
            | Input::Read(_)
            | Input::Admin(..) => return Some(input),
            _ => return runs.then_some(input),
        }
        None
    }

    fn take(&mut self, input: Input) -> Result<(), Failure> {
        let Some(input) = self.screen(input) else {
            return Ok(());
        };
        let cx = &mut self.cx;
        match (input, &mut self.replication) {
            (Input::Admin(token, admin), _) => self.obey(token, admin),
            (Input::Done(Done(Finished::Failed(failure))), _) => return Err(failure),
            (Input::Done(Done(Finished::Persisted)), _) => self.state_writer.persisted(cx),
            (Input::Packet { packet, .. }, _)
                if packet.channel() != Channel::Bulk && cx.node.is_stalled(cx.now) => {}
            (
                Input::Packet {
                    from,
                    packet: Packet::Message(message),
                },
                _,
            ) => self.receive(from, message),
            (Input::Packet { packet, .. }, _) if packet.channel() == Channel::Datagram => {}
            (input, Some(replication)) => {
                return replication.take(cx, input, &mut self.state_writer, &mut self.leadership);
            }
            (_, None) => {}
        }
        Ok(())
    }

    fn receive(&mut self, from: NodeId, message: Message) {
        if !accepts_term(&mut self.cx, from, message.term()) {
            return;
        }
        // A node without a log has no vote to give: it may be a former voter that has lost its disk.
        if self.cx.is_joining()
            && matches!(
                message,
                Message::RequestVote(_) | Message::RequestPreVote(_)
            )
        {
            return;
        }
        let actions = self.cx.step(Event::Receive { from, message });
        if !actions
            .iter()
            .any(|action| matches!(action, Action::Report(Report::Dropped { .. })))
        {
            self.leadership.note(from, &message, self.cx.now);
            if let Some(replication) = &mut self.replication {
                replication.heard(&mut self.cx, from, &message);
            }
        }
    }

    fn obey(&mut self, token: Token, admin: Admin) {
        let (cx, leadership) = (&mut self.cx, &mut self.leadership);
        match admin {
            Admin::ChangeMembers(change) => {
                let step = match &mut self.replication {
                    Some(replication) => replication.change_members(cx, leadership, &change),
                    None => Step::Refused("this node has no log".to_owned()),
                };
                cx.notify(Notice::Reply(token, Reply::Step(step)));
            }
            Admin::Transfer(to) => {
                let begun = leadership.transfer(cx, to);
                leadership.reply(token, begun);
            }
            Admin::HandOver(to, work) => {
                let begun = leadership.hand_over(cx, to, work);
                leadership.reply(token, begun);
            }
            Admin::SetPaused(is_paused) => self.hold(is_paused, self.is_fit),
            Admin::SetFit(is_fit) => self.hold(self.is_paused, is_fit),
            Admin::SetAddresses(peers) => {
                cx.settings.peers = peers;
                self.admission
                    .iter_mut()
                    .for_each(|it| it.settings_changed());
                self.announce_peers();
            }
            Admin::SetLastLog(position) => _ = cx.step(Event::LogTailMoved(position)),
            Admin::ShutDown(work) => leadership.shut_down(cx, work),
            Admin::Abort => leadership.end_now(),
        }
    }

    /// Lets the member vote without campaigning, or campaign again.
    fn hold(&mut self, paused: bool, fit: bool) {
        (self.is_paused, self.is_fit) = (paused, fit);
        info!(event = "held", node = self.cx.id.0, paused, unfit = !fit);
        self.cx.step(if paused || !fit {
            Event::Pause
        } else {
            Event::Resume
        });
    }

    fn announce_peers(&mut self) {
        if let Some(replication) = &mut self.replication {
            return replication.directory.announce(&mut self.cx);
        }
        let peers = self.cx.settings.peers.clone().into_iter();
        let peers = peers.map(|(id, address)| Peer {
            id,
            address,
            is_former: false,
        });
        self.cx
            .outputs
            .push_back(Output::Link(LinkOrder::Peers(peers.collect())));
    }

    fn carry_out(&mut self, next: Next<Contents>) {
        let cx = &mut self.cx;
        let action = match &next {
            Next::CarryOut(action) => Some(*action),
            Next::Write(append, _) => Some(Action::Log(LogAction::Append(*append))),
            Next::Sync | Next::Wait(_) => None,
        };
        if let Some(action) = action {
            cx.trace(|| What::Action(action));
            match action {
                Action::Persist(state) => self.state_writer.persist(cx, state),
                Action::Send {
                    message: Message::AppendEntries(_),
                    ..
                }
                | Action::Log(_)
                | Action::Timer(_) => {}
                Action::Send { to, message } => cx.send(to, Packet::Message(message)),
                Action::Leadership(change) => self.leadership.carry_out(cx, change),
                Action::Report(report) => {
                    self.leadership.report(&action);
                    self.counters.report(cx, report);
                }
            }
        }
        match (action, &mut self.admission) {
            (Some(Action::Leadership(Leadership::Gained { .. })), Some(it)) => it.wake(),
            (Some(Action::Report(Report::EntriesLost { follower })), Some(it)) => {
                it.entries_lost(cx, follower)
            }
            _ => {}
        }
        // At once: the next action may tell a peer that the lease has ended, or that an entry is committed.
        match action {
            Some(Action::Leadership(_)) => self.publish(),
            Some(Action::Log(LogAction::Commit { through })) => {
                self.publisher.committed(cx, through)
            }
            _ => {}
        }
        if let Some(replication) = &mut self.replication
            && let Err(failure) = replication.carry_out(&mut self.cx, next, &mut self.state_writer)
        {
            self.stop(Err(failure));
        }
        if let Some(Action::Report(Report::Dropped {
            reason: DropReason::CommittedConflict,
            ..
        })) = action
        {
            self.conflict_found();
        }
    }

    fn conflict_found(&mut self) {
        if let (Some(admission), Some(replication)) = (&mut self.admission, &self.replication) {
            admission.follow_log(replication.committed(), replication.applied());
            let new = admission.conflict_found(&mut self.cx, &mut self.state_writer);
            self.replace_core(new);
        }
    }

    fn publish(&mut self) {
        let is_removed = self.replication.as_ref().is_some_and(|it| it.is_removed());
        self.publisher.follow(
            &mut self.cx,
            &self.state_writer,
            &self.leadership,
            &mut self.counters,
            is_removed,
        );
    }

    fn stop(&mut self, result: Result<(), Failure>) {
        self.has_stopped = true;
        self.publisher.stop(&mut self.cx);
        if self.runs_core()
            && let Some(replication) = &mut self.replication
        {
            replication.stop(&mut self.cx);
        }
        if result.is_ok() {
            self.cx.trace(|| What::Stopped {});
        }
        self.cx.outputs.push_back(Output::Stop(result));
    }

    /// Checks the invariants, which hold whenever [`next`](Member::next) has returned [`Output::Wait`]. Debug builds do this after
    /// each turn.
    ///
    /// # Errors
    ///
    /// The first one that is broken.
    pub fn check(&self) -> Result<(), Violation> {
        let (cx, view) = (&self.cx, self.view());
        let (state, (stored, _)) = (cx.state(), self.state_writer.persisted_state());
        ensure(
            state.check(&cx.settings.config).is_ok(),
            "the core keeps its invariants",
        )?;
        ensure(
            stored.current_term <= MAX_TERM,
            "the next start accepts the stored term",
        )?;
        ensure(
            view.term <= stored.current_term,
            "the published term is stored",
        )?;
        self.inbox.check()?;
        let is_settled = self.runs_core()
            && !self.has_stopped
            && !self.state_writer.is_writing()
            && cx.node.is_idle()
            && !cx.node.is_stalled(cx.now);
        if is_settled {
            ensure(
                stored == state.hard_state(),
                "the term and the vote are stored",
            )?;
            let leads_in = |term| cx.leads() && term == state.current_term();
            ensure(
                view.tenure.is_none_or(|it| leads_in(it.term)),
                "only a leader publishes a tenure",
            )?;
        }
        self.admission.iter().try_for_each(|it| it.check(cx))?;
        self.replication
            .iter()
            .try_for_each(|it| it.check(cx, is_settled))
    }

    /// The settings.
    pub fn settings(&self) -> &Settings {
        &self.cx.settings
    }

    /// The state of the core. It may be ahead of the disk.
    pub fn state(&self) -> &State {
        self.cx.state()
    }

    /// The latest view.
    pub fn view(&self) -> &View {
        self.publisher.view()
    }

    /// The random name of this member's files. It changes when the member starts over as a new disk. `None` without a log.
    pub fn disk(&self) -> Option<u64> {
        Some(self.admission.as_ref()?.disk_identity().disk_id().0)
    }

    /// The number that tells this cluster from other foundings with its name, once this member runs in a cluster that has one.
    pub fn identity(&self) -> Option<u64> {
        self.cx.gate.cluster_id().filter(|_| self.runs_core())
    }

    /// The voters that founded the cluster. A member that has not joined yet knows none.
    pub fn founders(&self) -> Vec<NodeId> {
        match &self.replication {
            Some(replication) => replication.directory.initial_members().to_vec(),
            None => self.state().membership().voters().collect(),
        }
    }

    /// Where the others reach this member, by its settings or by the log.
    pub fn address(&self) -> Option<&str> {
        let stored = || self.replication.as_ref()?.directory.stored(self.cx.id);
        self.cx
            .settings
            .address
            .as_ref()
            .or_else(stored)
            .map(String::as_str)
    }

    /// The answers of a peer, if it was heard.
    pub fn contact(&self, peer: NodeId) -> Option<&Contact> {
        self.leadership.contacts.get(peer)
    }

    /// The bytes of the entries, requests and packets that the member holds. This walks through the log.
    pub fn memory(&self) -> usize {
        self.inbox.bytes() + self.replication.as_ref().map_or(0, |it| it.memory())
    }

    /// For the simulator: the last committed entry if it is later than `after`, and the encoded addresses and incarnations as of it.
    #[doc(hidden)]
    pub fn committed_record(&self, after: LogIndex) -> Option<(LogIndex, Vec<u8>)> {
        self.replication.as_ref()?.committed_record(after)
    }

    /// Counters and sizes, for a status or for metrics.
    pub fn stats(&self) -> Stats {
        Stats {
            paused: self.is_paused,
            fit: self.is_fit,
            waits_for_host: self.leadership.waits_for_host(),
            elections: self.counters.elections,
            leader_changes: self.counters.leader_changes,
            sync_seconds: self.state_writer.syncs,
            log: self.replication.as_ref().zip(self.admission.as_ref()).map(
                |(replication, admission)| LogStatus {
                    waits_for: admission.waits_for(&self.cx, &replication.directory),
                    lost: self
                        .state()
                        .membership()
                        .iter()
                        .filter(|id| {
                            self.cx.gate.is_fenced(*id)
                                || self.cx.progress(*id).is_some_and(|it| it.lost_entries)
                        })
                        .collect(),
                    ..replication.status(&self.cx)
                },
            ),
        }
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Member")
            .field("id", &self.cx.id)
            .field("view", self.view())
            .finish_non_exhaustive()
    }
}
