//! A client: its socket, and the command or the read that it waits for.

use std::io::{self, ErrorKind, Read, Write};
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use mio::event::Event;
use mio::net::TcpStream;
use raft_core::LogIndex;
use raft_replica::kv::{Command, Connection, Next, Now, Reply, Stall, Store};
use raft_replica::{CommandError, Refusal};

use crate::replicate::Replicated;

/// How long a client is served before it is the turn of the others.
const TURN: Duration = Duration::from_millis(1);

/// How long a command waits for a leader. An election takes about a second.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

pub(super) struct Client {
    socket: TcpStream,
    /// Whether there may be bytes in the socket.
    has_input: bool,
    /// The client sends nothing more.
    has_ended: bool,
    /// All that it has sent is read.
    is_drained: bool,
    /// It takes no output, and may have sent more.
    is_stalled: bool,
    /// It is in the queue of clients that have work.
    pub(super) is_queued: bool,
    pub(super) connection: Connection,
    waits_for: Option<Work>,
    waits_since: Instant,
    waker: Waker,
    /// Its memory when it was served last.
    pub(super) memory: usize,
    /// The address of this member that the client has reached, if it listens on all of them.
    pub(super) host: Option<IpAddr>,
}

enum Work {
    /// The answer to a proposal.
    Answer,
    Read(CatchUp),
}

pub(super) type CatchUp = Pin<Box<dyn Future<Output = Result<LogIndex, Refusal>> + Send>>;

pub(super) enum Served {
    /// It waits for its client, or for an answer.
    Waits,
    /// It goes on after the others.
    HasMore,
    /// It waits for the [answer](Client::answer) to this command.
    Proposes(Command),
    Closed,
    /// Its pipeline is above the limit `clients`.
    Stuck,
}

impl Client {
    pub(super) fn new(
        connection: Connection,
        (socket, host): (TcpStream, Option<IpAddr>),
        waker: Waker,
    ) -> Client {
        Client {
            socket,
            has_input: true,
            has_ended: false,
            is_drained: false,
            is_stalled: false,
            is_queued: false,
            connection,
            waits_for: None,
            waits_since: Instant::now(),
            waker,
            memory: 0,
            host,
        }
    }

    pub(super) fn notice(&mut self, event: &Event) {
        self.has_ended |= event.is_read_closed() || event.is_error();
        self.has_input |= event.is_readable() || self.has_ended;
    }

    pub(super) fn wake(&self) {
        self.waker.wake_by_ref();
    }

    /// Does everything that is possible now. `buffer` is for bytes from the socket. `others` is the memory of the other clients.
    pub(super) fn serve(
        &mut self,
        store: &Replicated<Store>,
        now: &Now,
        buffer: &mut [u8],
        others: usize,
    ) -> io::Result<Served> {
        let served = self.serve_some(store, now, buffer, others);
        self.memory = self.connection.memory();
        served
    }

    fn serve_some(
        &mut self,
        store: &Replicated<Store>,
        now: &Now,
        buffer: &mut [u8],
        others: usize,
    ) -> io::Result<Served> {
        let end = Instant::now() + TURN;
        self.is_stalled = false;
        while Instant::now() < end {
            if !self.poll(store, now) {
                // An answer to an earlier command may wait. If the client is gone, its command is abandoned in time.
                let _ = self.send();
                return Ok(Served::Waits);
            }
            match self.connection.next(now) {
                Next::Read if store.is_latest() => {
                    self.read(store, now);
                }
                Next::Peek => store
                    .try_peek(|store| self.connection.peek(store, now))
                    .map_err(io::Error::other)?,
                Next::Read => self.wait(Work::Read(Box::pin(store.catch_up()))),
                Next::Propose(command) => {
                    self.wait(Work::Answer);
                    let _ = self.send();
                    return Ok(Served::Proposes(command));
                }
                Next::Close => {
                    self.send()?;
                    return Ok(Served::Closed);
                }
                _ => {
                    let had_output = !self.connection.output().is_empty();
                    if !self.send()? {
                        match self.read_ahead(now, buffer, others)? {
                            Served::HasMore => continue,
                            served => return Ok(served),
                        }
                    }
                    if had_output {
                        // There is room for more answers now, or nothing is left but to close.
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

    /// For a client that takes no output.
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
            Stall::Close => match self.socket.peek(buffer) {
                Ok(1..) => return Ok(Served::Stuck),
                nothing => nothing,
            },
            _ => return Ok(Served::Waits),
        };
        match read {
            Ok(length) => self.is_drained = length == 0,
            Err(error) if error.kind() == ErrorKind::WouldBlock => self.has_input = false,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(Served::HasMore)
    }

    /// Whether the client waits for changes that have come, or for time that has passed.
    pub(super) fn is_due(&mut self, has_changed: bool, uptime: Duration) -> bool {
        if has_changed {
            self.connection.changed();
        }
        let is_late = self
            .connection
            .waits_until()
            .is_some_and(|until| until <= uptime);
        (has_changed && self.connection.follows()) || is_late || self.is_stalled
    }

    /// Returns whether the client has waited for changes.
    pub(super) fn cut_off(&mut self, reason: Refusal) -> bool {
        let is_affected = self.connection.cut_off(reason);
        if is_affected {
            self.waits_for = None;
            self.wake();
        }
        is_affected
    }

    fn wait(&mut self, work: Work) {
        self.waits_for = Some(work);
        self.waits_since = Instant::now();
    }

    /// Drops what the client has left behind, and tells it if no node has led for too long.
    pub(super) fn sweep(&mut self, now: &Now) {
        self.connection.clean(now);
        self.memory = self.connection.memory();
        if matches!(self.waits_for, Some(Work::Read(_))) && self.waits_since.elapsed() >= PATIENCE {
            self.waits_for = None;
            let error = CommandError::Refused(Refusal::NoLeader);
            self.connection.refuse(&error);
            self.wake();
        }
    }

    /// Takes the answer to a proposal.
    pub(super) fn answer(&mut self, answer: Result<Vec<Reply>, CommandError>) {
        self.waits_for = None;
        self.connection.answer(answer);
    }

    /// Whether the client waits for nothing any more.
    fn poll(&mut self, store: &Replicated<Store>, now: &Now) -> bool {
        let mut context = Context::from_waker(&self.waker);
        match &mut self.waits_for {
            None => return true,
            Some(Work::Answer) => return false,
            Some(Work::Read(read)) => match read.as_mut().poll(&mut context) {
                Poll::Pending => return false,
                Poll::Ready(Ok(_)) => self.read(store, now),
                Poll::Ready(Err(refusal)) => {
                    self.connection.refuse(&CommandError::Refused(refusal))
                }
            },
        }
        self.waits_for = None;
        true
    }

    fn read(&mut self, store: &Replicated<Store>, now: &Now) {
        if let Err(refusal) = store.try_peek(|store| self.connection.read(store, now)) {
            self.connection.refuse(&CommandError::Refused(refusal));
        }
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.socket.read(buffer)?;
        // Less than there was room for is all that there was. Its end is announced, too.
        self.has_input = length == buffer.len() || self.has_ended;
        self.connection
            .receive(buffer.get(..length).unwrap_or_default());
        Ok(length)
    }

    /// Whether all output is sent.
    fn send(&mut self) -> io::Result<bool> {
        while !self.connection.output().is_empty() {
            match self.socket.write(self.connection.output()) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => self.connection.sent(count),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }
}
