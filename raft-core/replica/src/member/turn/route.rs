//! Delivers each input to the component that owns it. This is the only place that routes packets.

use bytes::Bytes;
use raft_core::{Action, Event, Message, NodeId, Report, Term};
use tracing::info;

use super::components::Components;
use super::drain::Drain;
use super::{Member, Phase, WithLog, transfers};
use crate::files::{MAX_TERM, StoreError};
use crate::member::admin::{Admin, CompactError, Reply, Token};
use crate::member::change_error::ChangeError;
use crate::member::change_plan::ChangePlan;
use crate::member::comparison::requester;
use crate::member::context::Context;
use crate::member::context::stepper::Stepper;
use crate::member::error::Failure;
use crate::member::gate;
use crate::member::identity::Route;
use crate::member::io::{Checked, Input, News, Notice};
use crate::member::jobs::{Done, Finished};
use crate::member::leadership::LeadershipState;
use crate::member::leadership::first_term;
use crate::member::leadership::quorum_rtt::probe_new_voters;
use crate::member::leadership::slow::Fitness;
use crate::member::leadership::succession::Reason;
use crate::member::markers::Marker;
use crate::member::membership::scaling;
use crate::member::plausibility::accepts_term;
use crate::member::snapshot::on_demand;
use crate::member::times;
use crate::member::wire::compared::CompareError;
use crate::member::wire::frames::{ControlMessage, Frame};
use crate::member::wire::goal::{MemberChange, Step};
use crate::member::wire::packet::{Channel, LinkEvent, Packet};
use crate::member::wire::probe::Probe;
use crate::member::wire::trailer::Trailer;
use crate::request::Submission;

impl Member {
    pub(super) fn route(&mut self, input: Input, phase: Phase) -> Result<(), Failure> {
        let is_admitted = self.is_admitted();
        let cx = &mut self.cx;
        match (input, self.log.as_mut().map(|log| &mut log.components)) {
            (Input::Packet { from, packet }, _) => self.route_packet(from, packet, phase),
            (
                Input::Link {
                    peer,
                    event: LinkEvent::Detoured(bytes),
                },
                _,
            ) => {
                if phase != Phase::Stalled {
                    self.receive_handshake(peer, Route::Detour, &bytes);
                }
            }
            (
                Input::Link {
                    peer,
                    event: LinkEvent::OtherCluster,
                },
                _,
            ) => {
                if let Some(log) = &mut self.log {
                    log.admission.stranger_heard(cx, peer);
                }
            }
            (Input::Done(Done(finished)), _) => return self.route_job_result(finished),
            (Input::Admin(token, admin), _) => self.execute(token, admin),
            (_, None) => {}
            (Input::Applying, Some(components)) => components.applying(cx),
            // Reads and addresses outlast the wait for admission.
            (Input::Read(token), Some(components)) => components.read(cx, token),
            (Input::Link { peer, event }, Some(components)) => {
                if is_admitted || matches!(event, LinkEvent::Called(_)) {
                    components.link_changed(cx, peer, event);
                }
            }
            (Input::Request(_) | Input::Checked(_), _) if !is_admitted => {}
            (Input::Request(request), Some(components)) => {
                components.submit(cx, Submission::unchecked(request, None))
            }
            (Input::Checked(Checked(request)), Some(components)) => {
                components.submit(cx, request);
            }
        }
        Ok(())
    }

    fn route_packet(&mut self, from: NodeId, mut packet: Packet, phase: Phase) {
        let cx = &mut self.cx;
        let Some(log) = &mut self.log else {
            if let Packet::Message(message) = packet {
                self.receive_message(from, message, None);
            }
            return;
        };
        let trailer = Trailer::split_off(&mut packet);
        // Only handshakes pass between disks that do not know each other.
        let packet = match packet {
            Packet::Hello(_) => packet,
            _ if phase == Phase::NotAdmitted || log.admission.protects_state(cx) => {
                return cx.count_drop("other_disk");
            }
            _ => match log.admission.admit(cx, from, packet) {
                Ok(packet) => packet,
                Err(reason) => {
                    if reason == gate::UNCHECKED {
                        cx.mark(Marker::MessageBeforeHandshake);
                        log.admission.request_handshake(from);
                    }
                    return cx.count_drop(reason);
                }
            },
        };
        // A gap would spoil a snapshot transfer. The sender repeats everything else.
        if phase == Phase::Stalled && packet.channel() != Channel::Bulk {
            if let Packet::Message(message) = &packet {
                log.components.receive_trailer(cx, from, message, trailer);
            }
            return;
        }
        let components = &mut log.components;
        if packet.channel() != Channel::Datagram {
            components.health.stream_received(cx, from);
        }
        match packet {
            Packet::Hello(bytes) => self.receive_handshake(from, Route::Configured, &bytes),
            Packet::Message(message) if log.admission.holds_back(cx, &message) => {
                cx.mark(Marker::ElectionHeldBack);
            }
            Packet::Message(message) => self.receive_message(from, message, trailer),
            // The gate has turned every other valid datagram into a message.
            Packet::Datagram(bytes) => self.receive_probe(from, &bytes),
            Packet::Frame(parts) => route_frame(cx, log, &mut self.leadership, from, &parts),
            Packet::BulkBegan(header) => components
                .snapshots
                .receiver
                .stream_began(cx, from, &header),
            Packet::Bulk(chunk) => components
                .snapshots
                .receiver
                .chunk_received(cx, from, chunk),
            Packet::BulkEnded { complete } => {
                components.snapshot_ended(cx, from, complete);
            }
        }
    }

    fn receive_probe(&mut self, from: NodeId, bytes: &[u8]) {
        let Some(probe) = Probe::decode(bytes) else {
            return self.cx.count_drop("malformed");
        };
        if self.cx.votes(from).is_some() {
            let quorum_rtts = &mut self.leadership.quorum_rtts;
            self.cx.record_probe(from, probe, quorum_rtts.probed_at);
            quorum_rtts.respond(&mut self.cx, from, probe);
        }
    }

    fn receive_handshake(&mut self, from: NodeId, route: Route, bytes: &[u8]) {
        let Some(log) = &mut self.log else {
            return;
        };
        log.update_admission(&self.cx);
        let cx = &mut self.cx;
        let book = &mut log.components.book;
        let new = log
            .admission
            .receive(cx, &mut self.state_writer, book, (from, route), bytes);
        self.replace_core(new);
    }

    fn receive_message(&mut self, from: NodeId, mut message: Message, trailer: Option<Trailer>) {
        let cx = &mut self.cx;
        // Every choice of a successor looks at this flag. The sender may have missed the
        // comparison.
        if let (Message::HeartbeatResponse(response), Some(log)) = (&mut message, &self.log) {
            response.can_campaign &= !log.components.should_not_lead(cx, from);
        }
        // A node that has no log yet must not vote, because it may be a former voter that has lost
        // its disk.
        let asks_for_vote = matches!(
            message,
            Message::RequestVote(_) | Message::RequestPreVote(_)
        );
        if !accepts_term(cx, from, message.term())
            || asks_for_vote && cx.is_joining()
            || self.leadership.candidacy.ignores(cx, &message)
        {
            return;
        }
        if is_from_second_leader(cx, from, &message) {
            let at_least = MAX_TERM.min(Term(message.term().0 + 1));
            cx.step(Event::RaiseTerm { at_least });
            return;
        }
        if let Some(at_least) = first_term::before_message(cx, from, &message) {
            cx.mark(Marker::FirstTermRaised);
            cx.step(Event::RaiseTerm { at_least });
            return self.leadership.candidacy.skip_next_wait();
        }
        let is_drop = |action: &Action| matches!(action, Action::Report(Report::Dropped { .. }));
        let is_dropped = cx
            .step(Event::Receive { from, message })
            .iter()
            .any(is_drop);
        if let Some(log) = &mut self.log {
            log.components.receive_trailer(cx, from, &message, trailer);
        }
        if is_dropped {
            return;
        }
        cx.record_message(from, &message);
        self.leadership.on_leader(cx);
        if let Some(log) = &mut self.log {
            log.components.message_accepted(cx, from, &message);
        }
        if matches!(message, Message::Heartbeat(_)) && cx.state().leader() == Some(from) {
            let now = cx.now;
            let votes = cx.votes(cx.id) == Some(true);
            cx.peers_mut().on_heartbeat(now, from, votes);
            if votes {
                probe_new_voters(cx);
            }
        }
    }

    fn route_job_result(&mut self, finished: Finished) -> Result<(), Failure> {
        let is_admitted = self.is_admitted();
        let cx = &mut self.cx;
        let state_writer = &mut self.state_writer;
        match (finished, &mut self.log) {
            (Finished::Failed(failure), _) => return Err(failure),
            (Finished::Persisted, _) => state_writer.persisted(cx),
            (_, None) => {}
            (Finished::Recorded(written), Some(log)) => log.admission.recorded(cx, written),
            (Finished::Renewed, Some(log)) => log.admission.job_finished(),
            (Finished::NoSpaceToRenew(task), Some(log)) => {
                log.admission.job_found_no_space(cx, task)
            }
            (Finished::Capacity(bytes), Some(log)) => log.admission.capacity.measured(cx, bytes),
            (Finished::DatabaseSpace(free), Some(log)) => {
                log.admission.capacity.database_measured(cx, free)
            }
            // The job belongs to a log that the member has given up.
            _ if !is_admitted => {}
            (Finished::Received(_, Err(error @ StoreError::LostVoter(..))), Some(log)) => {
                let book = &log.components.book;
                let new = log.admission.lose(cx, state_writer, book, error);
                self.replace_core(Some(new));
            }
            (finished, Some(log)) => {
                return log
                    .components
                    .finished(cx, state_writer, &mut self.leadership, finished);
            }
        }
        Ok(())
    }

    fn execute(&mut self, token: Token, admin: Admin) {
        let is_admitted = self.is_admitted();
        let cx = &mut self.cx;
        let leadership = &mut self.leadership;
        match admin {
            Admin::Change(plan) => {
                let rest = self.continue_plan(plan);
                self.cx.notify(Notice::Reply(token, Reply::Change(rest)));
            }
            Admin::ChangeMembers(goal) => {
                let step = self.pursue(&goal);
                self.cx.notify(Notice::Reply(token, Reply::Step(step)));
            }
            Admin::Transfer(to) => {
                let begun = transfers::request(cx, leadership, to);
                leadership.reply(token, begun);
            }
            Admin::HandOver(to, work) => {
                let begun = transfers::hand_over(cx, leadership, to, work);
                leadership.reply(token, begun);
            }
            Admin::SetPaused(is_paused) => self.set_candidacy(is_paused, self.leadership.is_fit),
            Admin::ConfirmCopy => {
                if let Some(log) = &mut self.log {
                    log.admission.confirm_copy(cx);
                }
            }
            Admin::SetFit(is_fit) => self.set_candidacy(self.is_paused, is_fit),
            Admin::SetHealth(health) => self.set_health(health),
            Admin::Supervise(news) => leadership.departures.supervise(cx, news),
            Admin::SetAddresses(peers) => {
                cx.settings.peers = peers;
                if let Some(log) = &mut self.log {
                    log.admission.settings_changed();
                }
                self.announce_peers();
            }
            Admin::SetLastLog(position) => _ = cx.step(Event::LogTailMoved(position)),
            Admin::SetWallClock { unix, at } => cx.set_wall_clock(unix, at),
            Admin::ShutDown(work) => {
                let book = self.log.as_ref().map(|log| &log.components.book);
                let to = book.and_then(|addresses| scaling::successor(cx, addresses));
                transfers::shut_down(cx, leadership, to, work);
                self.start_drain();
            }
            Admin::Compact => match self.log.as_mut().filter(|_| is_admitted) {
                Some(log) => log.components.snapshots.demand(cx, token),
                None => on_demand::reply(cx, token, Err(CompactError::NoState)),
            },
            Admin::Compare => match self.log.as_mut() {
                Some(log) if is_admitted => log.components.comparisons.demand(cx, token),
                Some(_) => requester::reply(cx, token, Err(CompareError::NoLeader)),
                None => requester::reply(cx, token, Err(CompareError::NoLog)),
            },
            Admin::Drained => self.drain = Drain::Finished,
            Admin::Abort => {
                leadership.end_now();
                leadership.departures = Default::default();
                self.drain = Drain::Aborted;
            }
        }
    }

    fn pursue(&mut self, goal: &MemberChange) -> Step {
        match &mut self.log {
            Some(log) => log
                .components
                .change_members(&mut self.cx, &mut self.leadership, goal),
            None => Step::Refused(ChangeError::NoLog),
        }
    }

    fn continue_plan(&mut self, mut plan: ChangePlan) -> Result<ChangePlan, ChangeError> {
        let status = self.stats().log;
        let own = self.cx.id;
        let previous = plan.stepped.replace((own, self.cx.now));
        let since = previous.filter(|(id, _)| *id == own).map(|(_, at)| at);
        // Followers exchange nothing but handshakes, so that is the sign of life.
        let responds = |id| {
            if let Some(log) = &mut self.log {
                log.admission.request_handshake(id);
            }
            let heard = self.cx.peer(id).handshake_at();
            since.is_some() && heard > since
        };
        if let Some(goal) = plan.goal(own, status.as_ref(), responds)? {
            plan.on_state(self.pursue(&goal))?;
        }
        Ok(plan)
    }

    fn start_drain(&mut self) {
        match (self.drain, &self.log) {
            (Drain::NotStarted, Some(_)) => {
                self.drain.start(&mut self.cx);
                self.cx.step(Event::Pause);
            }
            (Drain::NotStarted, None) => self.drain = Drain::Finished,
            (Drain::Waiting { .. } | Drain::Finished | Drain::Aborted, _) => {}
        }
    }

    fn set_candidacy(&mut self, paused: bool, fit: bool) {
        self.is_paused = paused;
        self.leadership.is_fit = fit;
        if !fit {
            self.driver.failed_at = Some(self.cx.now);
        }
        info!(event = "held", node = self.cx.id.0, paused, unfit = !fit);
        self.cx.step(if self.may_campaign() {
            Event::Resume
        } else {
            Event::Pause
        });
    }
}

/// An old copy of a former only voter can elect itself in the term of the real leader. If the core
/// has followed it, it drops the real leader's messages for the rest of that term, so the term must
/// end once the copy is silent.
fn is_from_second_leader(cx: &Context, from: NodeId, message: &Message) -> bool {
    matches!(message, Message::Heartbeat(heartbeat) if heartbeat.term == cx.state().current_term())
        && cx.known_leader().is_none()
        && cx.state().leader().is_some_and(|id| id != from)
        && cx.votes(from) == Some(true)
}

fn route_frame(
    cx: &mut Stepper,
    log: &mut WithLog,
    leadership: &mut LeadershipState,
    from: NodeId,
    parts: &[Bytes],
) {
    let components = &mut log.components;
    match Frame::from_parts(parts) {
        Some(Frame::Entries(message, contents)) => {
            components.receive_entries(cx, from, message, contents);
        }
        Some(Frame::Request(bytes, sequence)) => {
            components.receive_request(cx, from, Submission::unchecked(bytes, sequence));
        }
        Some(Frame::Control(ControlMessage::Removed))
            if !log.admission.trusts_sender(cx, &components.book, from) =>
        {
            cx.count_drop("other_disk");
        }
        Some(Frame::Control(control)) => {
            route_control(cx, components, leadership, from, control);
        }
        // Later frames are still in order, and Raft repairs the loss.
        None => cx.warn_of_drop("stream_malformed", Some(from)),
    }
}

fn route_control(
    cx: &mut Stepper,
    components: &mut Components,
    leadership: &mut LeadershipState,
    from: NodeId,
    control: ControlMessage,
) {
    if matches!(
        control,
        ControlMessage::Full | ControlMessage::TooLarge { .. }
    ) {
        components.unanswered.clear();
    }
    let Components {
        links,
        snapshots,
        space,
        book,
        ..
    } = components;
    match control {
        ControlMessage::ReadIndex { request } => components.begin_read_for(cx, from, request),
        ControlMessage::ReadIndexIs { request, index } => {
            components.reads.responded(cx, request, index)
        }

        ControlMessage::NeedSnapshot { at_least } => components.offer_snapshot(cx, from, at_least),
        ControlMessage::SnapshotSize { position, bytes } => {
            snapshots.size_announced(cx, links, from, position, bytes);
        }
        ControlMessage::HaveSnapshot { position } => snapshots.offered(cx, from, position),
        ControlMessage::SendSnapshot { position, offset } => {
            snapshots.send(cx, from, position, offset)
        }
        ControlMessage::NeedExport { at_least } => components.offer_export(cx, from, at_least),
        ControlMessage::ExportPending => snapshots.search.responded(from),
        ControlMessage::HaveExport { position, term } => {
            components.export_offered(cx, from, position, term)
        }
        ControlMessage::CommittedBy { position, term } => {
            components.learn_commit(cx, from, position, term)
        }
        ControlMessage::Committed(position) => {
            let term = None;
            cx.step(Event::LearnCommit { position, term });
        }

        ControlMessage::Full => space.leader_is_full(cx, links, from),
        ControlMessage::HasSpace if space.is_full() => {
            transfers::consider(cx, leadership, Some(components), Reason::FullDisk(from))
        }
        ControlMessage::HasSpace => {}
        ControlMessage::TooLarge { bytes } => cx.notify(Notice::Caller(News::TooLarge(bytes))),
        ControlMessage::FollowerIsTight => {
            cx.mark(Marker::FollowerIsTight);
            cx.record(from).log.tight_ticks = times::TIGHT_TIMEOUTS;
        }
        ControlMessage::FollowerIsFull => cx.record(from).log.full_at = Some(cx.now),
        ControlMessage::CannotCommit(cause) => components.health.leader_reported(cx, from, cause),
        ControlMessage::Comparison(message) => components.comparisons.receive(cx, from, message),

        ControlMessage::Change(change) => {
            components.change_members_for(cx, leadership, from, change, 0)
        }
        ControlMessage::ChangeAt(change, age) => {
            components.change_members_for(cx, leadership, from, change, age);
        }
        ControlMessage::ChangeIs(change, step) => {
            components.changes.leader_responded(change, step.into())
        }
        ControlMessage::ChangeRefused(change, refusal) => components
            .changes
            .leader_responded(change, Step::Refused(refusal.into())),
        ControlMessage::FindMembers => book.send_members(cx, links, from),
        ControlMessage::MembersAre(addresses) => book.hint(addresses),
        ControlMessage::Removed => book.removed(cx),
    }
}
