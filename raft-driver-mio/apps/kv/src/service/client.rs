//! Moves bytes between one client's socket and its [`Connection`].

use std::io::{self, ErrorKind, Read, Write};
use std::net::IpAddr;
use std::time::Duration;

use raft_replica::{CommandError, Refusal};

use super::dismissal::{self, Dismissal, Drain};
use super::host::{Host, ProposalResult};
use super::watchers::Watchers;
use crate::command::{self, Command};
use crate::connection::{Connection, Next, Stall};
use crate::now::Now;
use crate::reply::Reply;

/// How long one client is served before the others get a turn.
const CLIENT_TIME_SLICE: Duration = Duration::from_millis(1);

/// The clock and context for one turn of the service.
pub(super) struct Serving<'a> {
    pub(super) clock: &'a dyn Fn() -> Duration,
    pub(super) now: Now<'a>,
}

pub(super) struct Client<S> {
    socket: S,
    pub(super) first_served: Option<Duration>,
    /// Whether the socket may have unread bytes.
    has_input: bool,
    /// Whether that is only assumed, because the service is shutting down.
    is_input_assumed: bool,
    /// A write has run, and the client had sent more before it got the reply.
    is_within_pipeline: bool,
    presence: Presence,
    pub(super) dismissal: Option<Dismissal>,
    /// Everything that the client sent has been read.
    is_drained: bool,
    /// The client is not reading its output, and may have sent more input.
    is_stalled: bool,
    /// The client is in the service's queue of clients with more work.
    pub(super) is_queued: bool,
    pub(super) connection: Connection,
    /// The client is waiting for a proposal or a read.
    is_waiting: bool,
    /// The outcome of its read, kept until the client is next served.
    caught_up: Option<Result<(), Refusal>>,
    /// Its memory use when it was last served.
    pub(super) memory: usize,
    /// The part of that memory which the watchers hold for it, if it is registered there.
    registered: Option<usize>,
    /// The local address that the client connected to, if this member listens on all addresses.
    reached: Option<IpAddr>,
}

/// TCP does not tell a client that has given up from one that has only shut down its sending side,
/// or that wants no replies. The commands of the latter two must run. But those of the first must
/// not start much later, when they would overwrite newer values. So the end of the input counts as
/// giving up only if the member then stays without a leader.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Open,
    /// The client has shut down its sending side.
    Ended,
    /// In addition, it was waiting at the latest sweep, and the member had no leader.
    Stranded,
}

pub(super) enum Served {
    /// The client is waiting for its socket, or for an earlier proposal or read.
    Waits,
    /// The client has more work, and continues after the others.
    HasMore,
    /// The client needs this command to be proposed, and waits for the [result](Client::answer).
    Proposes(Command),
    /// The client waits until the member has [caught up](Client::caught_up).
    Reads,
    Closed,
    /// The client reads no replies, and buffering more of its pipeline would exceed the `clients`
    /// limit.
    Stuck,
}

impl<S: Read + Write> Client<S> {
    pub(super) fn new(connection: Connection, socket: S, reached: Option<IpAddr>) -> Self {
        Client {
            socket,
            first_served: None,
            has_input: true,
            is_input_assumed: false,
            is_within_pipeline: false,
            presence: Presence::Open,
            dismissal: None,
            is_drained: false,
            is_stalled: false,
            is_queued: false,
            connection,
            is_waiting: false,
            caught_up: None,
            memory: 0,
            registered: None,
            reached,
        }
    }

    pub(super) fn notice(&mut self, has_input: bool, has_ended: bool) {
        if has_ended && self.presence == Presence::Open {
            self.presence = Presence::Ended;
        }
        self.has_input |= has_input || self.presence != Presence::Open;
    }

    /// A request may have arrived that the driver has not reported yet.
    pub(super) fn assume_input(&mut self) {
        self.is_input_assumed = !std::mem::replace(&mut self.has_input, true);
    }

    fn notice_end_of_pipeline(&mut self) {
        self.is_within_pipeline &=
            self.connection.has_requests() || self.has_input && !self.is_input_assumed;
    }

    /// Call this once per sweep. Returns whether the client is presumed gone, because it was
    /// stranded at the previous sweep too.
    pub(super) fn is_gone(&mut self, has_leader: bool) -> bool {
        let is_blocked = self.is_waiting || self.connection.waits_until().is_some();
        let before = self.presence;
        self.presence = match before {
            Presence::Open => Presence::Open,
            _ if is_blocked && !has_leader => Presence::Stranded,
            _ => Presence::Ended,
        };
        before == Presence::Stranded && self.presence == Presence::Stranded
    }

    /// Whether the end of a waiting client's input may be hidden behind bytes that have not been
    /// read.
    pub(super) fn may_hide_end(&self) -> bool {
        self.is_waiting && self.has_input && self.presence == Presence::Open
    }

    /// Reads until the socket is empty, or this client has `allowance` more bytes of input.
    pub(super) fn look_for_end(&mut self, buffer: &mut [u8], mut allowance: usize) {
        while self.may_hide_end() && allowance >= buffer.len() {
            match self.receive(buffer) {
                Ok(length @ 1..) => allowance -= length,
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.has_input = false,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => self.notice(true, true),
            }
        }
    }

    /// The cluster has responded, so an election that follows gets a full sweep interval again.
    fn resume(&mut self) {
        self.is_waiting = false;
        if self.presence == Presence::Stranded {
            self.presence = Presence::Ended;
        }
    }

    /// Serves the client until it must wait or its time slice ends. `buffer` is scratch space for
    /// reading from the socket. `others` is the memory of all other clients.
    pub(super) fn serve(
        &mut self,
        host: &impl Host,
        turn: &Serving,
        buffer: &mut [u8],
        others: usize,
    ) -> io::Result<Served> {
        let members = self.reached.and_then(|reached| {
            let mut members = turn.now.members?.clone();
            members.addresses.first_mut()?.0 = reached.to_string();
            Some(members)
        });
        let members = members.as_ref().or(turn.now.members);
        let now = Now {
            members,
            ..turn.now
        };
        self.is_stalled = false;
        if self.is_waiting {
            Ok(self.wait(Served::Waits))
        } else {
            self.serve_some(
                host,
                &Serving {
                    now,
                    clock: turn.clock,
                },
                buffer,
                others,
            )
        }
    }

    fn serve_some(
        &mut self,
        host: &impl Host,
        Serving { clock, now }: &Serving,
        buffer: &mut [u8],
        others: usize,
    ) -> io::Result<Served> {
        let end = clock() + CLIENT_TIME_SLICE;
        if let Some(outcome) = self.caught_up.take() {
            self.read(host, outcome, now);
        }
        // Read the clock in each iteration: the lease must be checked at a time after the request
        // arrived, or the read could be stale.
        while let time = clock()
            && time < end
        {
            match self.connection.next(now) {
                Next::Read if host.is_latest(time) => self.read(host, Ok(()), now),
                Next::Read => return Ok(self.wait(Served::Reads)),
                Next::Peek => host
                    .peek(|store| self.connection.peek(store, now))
                    .map_err(io::Error::other)?,
                Next::Propose(command) => return Ok(self.wait(Served::Proposes(command))),
                Next::Close => {
                    self.send()?;
                    let drained = self
                        .dismissal
                        .as_mut()
                        .map(|dismissal| dismissal.drain(&mut self.socket, buffer));
                    match drained.transpose()? {
                        Some(Drain::Continue) => {}
                        Some(Drain::Wait) => return Ok(Served::Waits),
                        Some(Drain::Close) | None => return Ok(Served::Closed),
                    }
                }
                Next::Wait => {
                    self.notice_end_of_pipeline();
                    let had_output = !self.connection.output().is_empty();
                    if !self.send()? {
                        match self.read_ahead(now, buffer, others)? {
                            Served::HasMore => continue,
                            served => return Ok(served),
                        }
                    }
                    if had_output {
                        // Sending has freed space for more replies, or the connection is ready to
                        // close.
                        continue;
                    }
                    if !self.has_input || !self.connection.wants_input() {
                        return Ok(Served::Waits);
                    }
                    match self.receive(buffer) {
                        Ok(0) => return Ok(Served::Closed),
                        Ok(_) => {}
                        Err(error) if error.kind() == ErrorKind::WouldBlock => {
                            self.has_input = false;
                            self.notice_end_of_pipeline();
                            return Ok(Served::Waits);
                        }
                        Err(error) if error.kind() == ErrorKind::Interrupted => {}
                        Err(error) => return Err(error),
                    }
                }
            }
        }
        Ok(Served::HasMore)
    }

    /// Reads beyond the `pipeline` limit for a client that is not reading its output.
    fn read_ahead(&mut self, now: &Now, buffer: &mut [u8], others: usize) -> io::Result<Served> {
        self.is_stalled = self.has_input && !self.is_drained;
        if !self.is_stalled {
            return Ok(Served::Waits);
        }
        let read = match self
            .connection
            .stall(others + self.connection.memory(), now)
        {
            Stall::Receive => self.receive(buffer),
            Stall::Close => match self.socket.read(buffer) {
                Ok(1..) => return Ok(Served::Stuck),
                nothing => nothing,
            },
            Stall::Wait => return Ok(Served::Waits),
        };
        match read {
            Ok(length) => self.is_drained = length == 0,
            Err(error) if error.kind() == ErrorKind::WouldBlock => self.has_input = false,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(Served::HasMore)
    }

    /// Tells `watchers` what the client waits for after it has been served, and updates its memory
    /// use. `started` is the origin of the connection's uptime.
    pub(super) fn register<H: Host>(
        &mut self,
        id: usize,
        watchers: &mut Watchers<H>,
        started: Duration,
    ) {
        let until = match self.connection.waits_until() {
            _ if self.is_stalled => Some(Duration::ZERO),
            Some(until) => Some(started.saturating_add(until)),
            None => self.connection.follows().then_some(Duration::MAX),
        };
        if until.is_none() && self.registered.is_some() {
            watchers.forget(id);
        }
        self.registered = until.map(|until| watchers.update(id, &mut self.connection, until));
        self.measure();
    }

    fn measure(&mut self) {
        self.memory = self.connection.memory() + self.registered.unwrap_or(0);
    }

    fn wait(&mut self, served: Served) -> Served {
        self.is_waiting = true;
        // Flush the replies to earlier commands. An error can be ignored: if the client is gone,
        // its command is abandoned later.
        let _ = self.send();
        served
    }

    /// Whether the client is owed nothing: it waits for no proposal or read, its socket has taken
    /// all replies, and it needs no time to read them. If the rest of its pipeline is still
    /// arriving, it is owed errors, or it would resend the writes that have run.
    pub(super) fn is_idle(&self) -> bool {
        let is_sending = self.is_within_pipeline && self.connection.is_within_request();
        !is_sending
            && !self.is_waiting
            && self.connection.output().is_empty()
            && self.dismissal.is_none()
    }

    /// Cancels the wait. Returns whether the client was waiting for a proposal or a read.
    pub(super) fn end_wait(&mut self) -> bool {
        std::mem::take(&mut self.is_waiting)
    }

    /// Frees unused buffers, and returns the client's memory use.
    pub(super) fn clean(&mut self, now: &Now) -> usize {
        self.connection.clean(now);
        self.measure();
        self.memory
    }

    /// Delivers the result of the client's proposal.
    pub(super) fn answer(&mut self, result: ProposalResult) {
        self.resume();
        match result {
            Ok(_) => {
                self.is_within_pipeline = true;
                self.connection.answer(result);
            }
            Err(error) => self.fail(error, |connection| connection.answer(result)),
        }
    }

    /// See [`Connection::refuse_writes`].
    pub(super) fn refuse_writes(
        &mut self,
        refusal: impl FnMut(&command::Write) -> Option<Reply>,
    ) -> bool {
        let has_refused = self.connection.refuse_writes(refusal);
        if has_refused {
            self.resume();
        }
        has_refused
    }

    /// Fails the pending proposal or read. `reply` gives the error to the connection.
    fn fail(&mut self, error: CommandError, reply: impl FnOnce(&mut Connection)) {
        let reason = dismissal::reason(error, self.is_within_pipeline);
        if reason != Some(Refusal::Stopped) {
            reply(&mut self.connection);
        }
        if let Some(reason) = reason {
            self.dismiss(reason);
        }
    }

    fn dismiss(&mut self, reason: Refusal) {
        self.connection.dismiss(reason);
        self.dismissal.get_or_insert_default();
    }

    /// See [`Connection::evict`]. Returns false if the client must be dropped instead, because it
    /// is not reading its replies, or expects none.
    pub(super) fn evict(&mut self, is_proposed: bool) -> bool {
        if !self.send().unwrap_or(false) || !self.connection.has_requests() {
            return false;
        }
        self.connection.evict(is_proposed);
        self.dismissal.get_or_insert_default();
        self.caught_up = None;
        self.registered = None;
        let is_open = self.send().is_ok();
        self.measure();
        is_open
    }

    /// Dismisses the client if it waits for changes, which this member no longer receives. Returns
    /// whether it did.
    pub(super) fn cut_off(&mut self, reason: Refusal) -> bool {
        let is_affected = match reason {
            // A pending proposal or read is about to end by itself.
            Refusal::Stopped => self.connection.needs_contact() && !self.is_waiting,
            _ => self.connection.cut_off(reason),
        };
        if is_affected {
            self.dismiss(reason);
        }
        is_affected
    }

    /// Delivers the outcome of the client's read.
    pub(super) fn caught_up(&mut self, outcome: Result<(), Refusal>) {
        self.resume();
        self.caught_up = Some(outcome);
    }

    fn read(&mut self, host: &impl Host, caught_up: Result<(), Refusal>, now: &Now) {
        let is_wrong = caught_up == Err(Refusal::WrongState);
        if is_wrong && host.peek(|store| self.connection.read_if_forced(store, now)) == Ok(true) {
            return;
        }
        let read = |()| host.peek(|store| self.connection.read(store, now));
        if let Err(refusal) = caught_up.and_then(read) {
            let error = CommandError::Refused(refusal);
            self.fail(error, |connection| connection.refuse(&error));
        }
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.socket.read(buffer)?;
        // A short read means that the socket is empty. The end of the stream has its own readiness
        // event, after which reading continues.
        self.has_input = length == buffer.len() || self.presence != Presence::Open;
        self.connection
            .receive(buffer.get(..length).unwrap_or_default());
        Ok(length)
    }

    /// Writes output to the socket. Returns whether all of it was sent.
    fn send(&mut self) -> io::Result<bool> {
        while !self.connection.output().is_empty() {
            match self.socket.write(self.connection.output()) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => self.connection.sent(count),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                // The client wants no replies, but the commands that have arrived must still run.
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::BrokenPipe | ErrorKind::ConnectionReset
                    ) =>
                {
                    self.connection.sent(self.connection.output().len());
                    self.notice(true, true);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }
}
