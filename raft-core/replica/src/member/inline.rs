//! All parts of a member on one thread.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{NodeId, Term};
use rand_core::Rng;

use super::admin::{Admin, Reply, Token};
use super::error::OpenError;
use super::io::{Input, News, Notice, Output};
use super::jobs::disk::Disk;
use super::jobs::machine::Machine;
use super::jobs::{Job, Lane};
use super::replication::pending_reads::PendingReads;
use super::settings::Settings;
use super::startup::{Parts, open};
use super::turn::Member;
use super::wire::goal::{MemberChange, Step};
use crate::files::Dir;
use crate::numbered::Numbered;
use crate::{Caller, CommandError, Prepared, Refusal, StateMachine, Storage, Ticket};

/// A member with its files, its state machine and its caller. The driver only moves packets and
/// supplies the time.
///
/// Each job runs at once, so a long one delays heartbeats. [Split off](Inline::split_off)
/// [`Lane::Image`] for a large state, and [`Lane::Log`] for a slow disk.
///
/// # Rules for the transport
///
/// A packet travels as [`to_bytes`](super::Packet::to_bytes) on its
/// [`channel`](super::Packet::channel), and [`Packet::from_bytes`](super::Packet::from_bytes) reads
/// it. `raft-net` implements these rules for UDP and TCP.
///
/// 1. Authenticate both ends, because the member trusts `from`.
/// 2. Never queue [`Channel::Datagram`](super::Channel::Datagram) packets behind the other
///    channels. Datagrams may be lost. The other two channels are *streams*, and each must keep its
///    order.
/// 3. Respond to [`LinkOrder::Connect`](super::LinkOrder::Connect) with
///    [`LinkEvent::Room`](super::LinkEvent::Room) (send credit) once the earlier packets have been
///    sent.
/// 4. Report [`LinkEvent::Broken`](super::LinkEvent::Broken) whenever a stream may have lost a
///    packet, including when it cannot connect. Pause for about 50 ms before that, because the
///    member may retry at once.
/// 5. **Time out dead streams.** A partition can kill a connection without any error, while writes
///    to it still succeed. If the peer has acknowledged nothing for several election timeouts,
///    close the stream and report `Broken`.
/// 6. **On [`LinkOrder::Reset`](super::LinkOrder::Reset), close the streams to that peer**, and
///    drop their queued packets. The next packet opens a new connection.
/// 7. Carry packets of up to [`Limits::largest_packet`](super::Limits::largest_packet), which is
///    5 MiB + 64 KiB by default. Datagrams have at most 4 KiB and one byte. If a packet is too
///    large, report `Broken`. The member then retries once per election timeout, and its status
///    says `cannot_commit`.
/// 8. Stop reading a channel while [`Member::takes`] is false for it, which applies backpressure.
/// 9. Report [`LinkEvent::Receiving`](super::LinkEvent::Receiving) while a large packet arrives, so
///    that a slow link does not cause an election.
/// 10. If members can be added, take the addresses from
///     [`LinkOrder::Peers`](super::LinkOrder::Peers). Report a packet from any other node as
///     [`LinkEvent::Called`](super::LinkEvent::Called), because that node may have been added while
///     this member was down.
///
/// A transport may also [follow a peer that has moved](super::Peer::may_move), and [stop a former
/// cluster](super::Peer::recovery).
pub struct Inline<S: StateMachine> {
    member: Member,
    disk: Disk,
    machine: Machine<S>,
    caller: Caller<S>,
    /// The lanes whose jobs go to the driver.
    deferred: BTreeSet<Lane>,
    /// The commands without a result, and the results that the driver has not collected.
    waiting: Numbered<()>,
    results: Numbered<Result<S::Answer, CommandError>>,
    reads: PendingReads,
    /// The latest read that `next_read` has returned.
    returned: Token,
    change: Option<PendingChange>,
    stop_reason: Option<Refusal>,
    /// The latest [`Notice::Time`].
    time: (Term, Duration),
}

/// An unfinished membership change.
struct PendingChange {
    token: Token,
    request: MemberChange,
    /// When to request its next step.
    due: Duration,
}

impl<S: Storage> Inline<S> {
    /// Starts a member from its directory. [`open`] describes the arguments.
    ///
    /// # Errors
    ///
    /// [`OpenError`] names the problem and the remedy.
    pub fn open(
        settings: Settings,
        dir: Arc<dyn Dir>,
        state: S,
        rng: Box<dyn Rng + Send>,
        now: Duration,
    ) -> Result<Self, OpenError> {
        Inline::new(open(settings, dir, state, rng, now)?)
    }

    /// Starts a member from its parts, such as those of
    /// [`open_with_backup`](super::open_with_backup).
    ///
    /// # Errors
    ///
    /// The files cannot be written.
    pub fn new(parts: Parts<S>) -> Result<Self, OpenError> {
        let Parts {
            member,
            files,
            machine,
            caller,
        } = parts;
        let mut reads = PendingReads::default();
        reads.set_applied(machine.applied());
        Ok(Inline {
            member,
            disk: files.accept()?,
            machine,
            caller,
            deferred: BTreeSet::new(),
            waiting: Numbered::new(),
            results: Numbered::new(),
            reads,
            returned: Token(0),
            change: None,
            stop_reason: None,
            time: Default::default(),
        })
    }

    /// From now on the jobs of this lane are an [`Output::Run`]. Give them to [`run`](Inline::run)
    /// later, in order.
    pub fn defer(&mut self, lane: Lane) {
        self.deferred.insert(lane);
    }

    /// As [`defer`](Inline::defer), for another thread that runs the jobs on the returned disk.
    /// Give each result back as [`Input::Done`]. The jobs of [`Lane::Apply`] cannot move to another
    /// thread this way: use the [`Parts`] for that.
    #[must_use]
    pub fn split_off(&mut self, lane: Lane) -> Disk {
        self.defer(lane);
        self.disk.split_off(lane)
    }

    /// Accepts a packet, an event of the transport, a finished job or an operator's request.
    pub fn handle(&mut self, input: Input) {
        self.member.handle(input);
    }

    /// As [`Member::next`], without the outputs that the parts handle among themselves. At
    /// [`Output::Wait`] and [`Output::Stop`], check for [results](Inline::next_answer) and
    /// [reads](Inline::read).
    pub fn next(&mut self, now: impl Fn() -> Duration) -> Output {
        loop {
            match self.member.next(&now) {
                Output::Run(job) if !self.deferred.contains(&job.lane()) => _ = self.run(job),
                Output::Notice(Notice::Read(token, index)) => {
                    self.reads.set_read_index(token, index)
                }
                Output::Notice(Notice::Time(term, time)) => self.time = (term, time),
                Output::Notice(Notice::Caller(News::Removed)) => self.stop(Refusal::Removed),
                Output::Notice(Notice::Caller(News::Rejoining)) => self.rejoin(),
                Output::Notice(Notice::Caller(notification)) => {
                    notification.pass_to(&mut self.caller, now())
                }
                Output::Notice(Notice::Reply(token, Reply::Step(step))) => {
                    self.change.take_if(|pending| {
                        pending.token == token && !matches!(step, Step::Waiting(_))
                    });
                    return Output::Notice(Notice::Reply(token, Reply::Step(step)));
                }
                Output::Wait(time) => match Input::from_caller(&mut self.caller, now()) {
                    Some(request) => self.member.handle(request),
                    None => {
                        if let Some(due) = self.continue_change(&now) {
                            return Output::Wait(time.min(due));
                        }
                    }
                },
                Output::Stop(result) => {
                    self.stop(Refusal::Stopped);
                    return Output::Stop(result);
                }
                output => return output,
            }
        }
    }

    /// Runs a job of a [deferred](Inline::defer) lane. Returns the outcomes of the entries that it
    /// has applied, for a driver whose clients have [sessions](crate::Session) of their own.
    pub fn run(&mut self, job: Job) -> Vec<crate::Outcome<S::Answer>> {
        if job.lane() != Lane::Apply {
            self.member.handle(Input::Done(self.disk.run(job)));
            return Vec::new();
        }
        let (done, outcomes) = self.machine.run(job);
        self.member.handle(Input::Done(done));
        for ticket in self.machine.tell(&mut self.caller, &outcomes) {
            if self.waiting.remove(ticket.0).is_some()
                && let Some(answer) = self.caller.answer(ticket)
            {
                self.results.insert(ticket.0, answer);
            }
        }
        self.reads.set_applied(self.machine.applied());
        outcomes.list
    }

    /// Applies a command exactly once on all members. It is retried without a time limit until it
    /// has a [result](Inline::next_answer).
    ///
    /// # Errors
    ///
    /// Why the command will never run.
    pub fn propose(&mut self, command: &S::Command, now: Duration) -> Result<Ticket, Refusal> {
        self.submit(Prepared::new(command)?, now)
    }

    /// As [`propose`](Inline::propose), for a command that is already serialized.
    ///
    /// # Errors
    ///
    /// Why the command will never run.
    pub fn submit(&mut self, command: Prepared<S>, now: Duration) -> Result<Ticket, Refusal> {
        if !self.caller.has_room() {
            return Err(Refusal::Busy);
        }
        self.caller
            .submit(command, now)
            .inspect(|ticket| self.waiting.insert(ticket.0, ()))
    }

    /// Takes the next result that has arrived.
    pub fn next_answer(&mut self) -> Option<(Ticket, Result<S::Answer, CommandError>)> {
        let ticket = Ticket(self.results.first()?);
        Some((ticket, self.take_answer(ticket)?))
    }

    /// Takes the result of this command, if it has arrived.
    pub fn take_answer(&mut self, ticket: Ticket) -> Option<Result<S::Answer, CommandError>> {
        self.results.remove(ticket.0)
    }

    /// Stops waiting for a command, and stops retrying it.
    ///
    /// # Errors
    ///
    /// Whether the command may have run, unless its result has arrived.
    pub fn abandon(&mut self, ticket: Ticket) -> Result<S::Answer, CommandError> {
        self.waiting.remove(ticket.0);
        let abandoned = self.caller.abandon(ticket);
        self.results.remove(ticket.0).unwrap_or(abandoned)
    }

    /// Begins a linearizable [read](Inline::read). A read that is given up costs nothing.
    ///
    /// `now` must be a fresh reading of the clock of [`next`](Inline::next), because it decides
    /// whether the lease still holds.
    pub fn begin_read(&mut self, now: Duration) -> Token {
        let (token, input) = self
            .reads
            .begin(self.member.view(), self.member.time_for_lease(now));
        if let Some(input) = input {
            self.member.handle(input);
        }
        token
    }

    /// Whether a linearizable read may proceed at once, because this member holds the lease and has
    /// applied every committed entry.
    pub fn is_latest(&self, now: Duration) -> bool {
        self.reads
            .is_latest(self.member.view(), self.member.time_for_lease(now))
    }

    /// The state, once it includes every command that was acknowledged before the read began. An
    /// error ends the read. After [`Refusal::WrongState`], the [machine](Inline::machine) has those
    /// commands all the same.
    pub fn read(&self, token: Token) -> Option<Result<&S, Refusal>> {
        if !self.reads.is_ready(token) {
            self.stop_reason.map(Err)
        } else if self.member.view().has_wrong_state {
            Some(Err(Refusal::WrongState))
        } else {
            Some(self.machine.state())
        }
    }

    /// Takes the next [read](Inline::read) that has ended. Reads end in the order in which they
    /// began.
    pub fn next_read(&mut self) -> Option<(Token, Result<&S, Refusal>)> {
        let next = Token(self.returned.0 + 1);
        if !self.reads.has_begun(next) || self.read(next).is_none() {
            return None;
        }
        self.returned = next;
        Some((next, self.read(next)?))
    }

    /// Adds or removes a member. Each heartbeat interval takes a step and produces a
    /// [`Reply::Step`] with this token, until the change is done or refused. A further call
    /// replaces this one, and needs another token. To remove this member, ask another one.
    pub fn change_members(&mut self, token: Token, change: MemberChange) {
        self.change = Some(PendingChange {
            token,
            request: change,
            due: Duration::ZERO,
        });
    }

    /// As [`change_members`](Inline::change_members), to add a read replica: a member that serves
    /// clients, but stays a learner.
    #[doc(alias = "read_replica")]
    pub fn add_learner(&mut self, token: Token, id: NodeId, address: String) {
        self.change_members(token, MemberChange::AddLearner(id, address));
    }

    /// As [`change_members`](Inline::change_members), to make a read replica a voter.
    pub fn promote(&mut self, token: Token, id: NodeId) {
        self.change_members(token, MemberChange::Promote(id));
    }

    /// Requests the next step of the change, or returns the time until it is due.
    fn continue_change(&mut self, now: &dyn Fn() -> Duration) -> Option<Duration> {
        let Some(PendingChange {
            token,
            request,
            due,
        }) = &mut self.change
        else {
            return Some(Duration::MAX);
        };
        let now = now();
        if now < *due {
            return Some(*due - now);
        }
        *due = now + self.member.settings().config.heartbeat_interval();
        let request = Admin::ChangeMembers(request.clone());
        self.member.handle(Input::Admin(*token, request));
        None
    }

    /// Compacts the log now, as [`Admin::Compact`] describes. A [`Reply::Compacted`] with this
    /// token follows.
    pub fn compact(&mut self, token: Token) {
        self.member.handle(Input::Admin(token, Admin::Compact));
    }

    /// Takes an image of the state for a backup, as [`Machine::image`] does. After a
    /// [read](Inline::begin_read), it has every command that was acknowledged before that read.
    ///
    /// # Errors
    ///
    /// Those of [`Machine::image`].
    pub fn image(&mut self) -> std::io::Result<crate::WriteImage> {
        self.machine.image()
    }

    /// The member, for its view and its statistics.
    pub fn member(&self) -> &Member {
        &self.member
    }

    #[cfg(test)]
    pub(super) fn member_mut(&mut self) -> &mut Member {
        &mut self.member
    }

    /// The state machine, which may lag behind the others.
    pub fn machine(&self) -> &Machine<S> {
        &self.machine
    }

    /// The latest cluster time that this member has learned, from an entry or from a leader.
    pub fn time(&self) -> Duration {
        let (term, time) = self.time;
        let replica = self.machine.replica();
        if term >= replica.applied().term {
            time.max(replica.time())
        } else {
            replica.time()
        }
    }

    fn rejoin(&mut self) {
        self.stop_reason
            .take_if(|refusal| *refusal == Refusal::Removed);
        self.caller.rejoin();
        // The member has dropped the reads that began meanwhile, and one that is still polled must
        // end.
        if let Some(input) = self.reads.repeat() {
            self.member.handle(input);
        }
    }

    fn stop(&mut self, reason: Refusal) {
        self.stop_reason = Some(reason);
        self.change = None;
        self.caller.stop(reason);
        for (number, ()) in std::mem::replace(&mut self.waiting, Numbered::new()).iter() {
            self.results
                .insert(number, self.caller.give_up(Ticket(number)));
        }
    }
}
