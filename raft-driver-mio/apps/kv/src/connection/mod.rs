//! The protocol state of one client connection, without I/O.
//!
//! Requests are parsed into a queue of steps. Writes at the front of the queue are proposed as one
//! log entry, and reads are served from the local state once it is up to date. Replies always leave
//! in the order of their requests.

mod buffers;
mod client;
mod follow;
mod own;
mod reads;
mod requests;
mod scan;
mod sentinel;
mod steps;
mod subscriptions;
mod transaction;
mod watch;

use std::fmt;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use raft_replica::{CommandError, Refusal};
use tracing::warn;

use super::budget::STEPS_PER_SLICE;
use super::command::{Command, Read, Write};
use super::limits::limit_exceeded;
use super::now::Now;
use super::reply::Reply;
use super::shared::Shared;
use super::store::Store;
pub use buffers::Stall;
use client::Client;
pub use client::Settings;
use requests::Requests;
pub(crate) use sentinel::Port;
use steps::{Steps, Work, refusal};

/// See [the log events](crate#log-events).
const TARGET: &str = "raft_replica::kv::connection";

/// What the driver does next for a connection.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Next {
    /// Wait until this member has applied every entry that is committed at this moment, then call
    /// [`Connection::read`].
    Read,
    /// Call [`Connection::peek`] with this member's current state. A long command needs many such
    /// calls, so serve other clients in between.
    Peek,
    /// Propose the command. Then call [`Connection::answer`].
    Propose(Command),
    /// Send the [output](Connection::output), receive more input, or complete the pending read or
    /// proposal.
    Wait,
    /// Close the socket.
    Close,
}

/// The protocol state of one client connection, without I/O. Commands run in the order in which
/// they were sent.
///
/// A driver passes in the bytes that it [receives](Connection::receive), performs the action that
/// [`next`](Connection::next) returns, and sends the [output](Connection::output). No method
/// blocks, so one thread can serve many connections.
pub struct Connection {
    requests: Requests,
    client: Client,
    steps: Steps,
    task: Task,
    shared: Arc<Shared>,
    /// How this connection is currently counted in `INFO`.
    counted: Counted,
    /// Entries have been applied that this client, which follows changes, has not yet been checked
    /// against.
    has_changes: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counted {
    is_blocked: bool,
    is_subscribed: bool,
}

/// The operation that the driver has been asked to perform.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Task {
    Nothing,
    Read,
    /// A proposal that covers this many steps.
    Propose(usize),
}

impl Connection {
    /// Creates a connection. `id` must be unique among the connections.
    pub fn new(id: u64, settings: Arc<Settings>) -> Self {
        Connection::sharing(id, settings, Arc::default())
    }

    /// Creates a connection that shares loaded scripts and `INFO` counters with the member's other
    /// connections.
    pub fn sharing(id: u64, settings: Arc<Settings>, shared: Arc<Shared>) -> Self {
        shared.counters.connections.add(1);
        shared.counters.connected.add(1);
        Connection {
            requests: Requests::default(),
            steps: Steps::new(Arc::clone(&shared), &settings.limits),
            client: Client::new(id, settings),
            task: Task::Nothing,
            shared,
            counted: Counted::default(),
            has_changes: false,
        }
    }

    pub(crate) fn set_port(&mut self, port: Port) {
        self.client.port = port;
    }

    pub(crate) fn is_authenticated(&self) -> bool {
        self.client.is_authenticated
    }

    /// The memory that this connection currently uses, in bytes.
    pub fn memory(&self) -> usize {
        self.requests.memory() + self.client.memory() + self.steps.memory()
    }

    /// Frees unused buffers and abandoned scans. Call it every few seconds.
    pub fn clean(&mut self, now: &Now) {
        self.client
            .copy
            .take_if(|copy| !copy.is_needed(self.shared.time(now)));
        self.steps.clean();
        // If the state is not shared, the driver has no handle on which to call `tidy`.
        if Arc::strong_count(&self.shared) == 1 {
            self.shared.tidy();
        }
    }

    /// Whether the connection accepts more input. If not, leave the bytes in the socket, so that a
    /// fast sender is slowed down instead of using memory. See [`stall`](Connection::stall) for the
    /// exception.
    pub fn wants_input(&self) -> bool {
        self.requests.input.len < self.client.limits().pipeline && !self.client.is_closing
    }

    /// Call this when the socket has input but accepts no output. Many libraries send a whole
    /// pipeline before they read any reply, so backpressure alone would deadlock them. `used` is
    /// the total [memory](Connection::memory) of all clients.
    pub fn stall(&mut self, used: usize, now: &Now) -> Stall {
        let free_memory = if self.client.is_authenticated {
            self.client.limits().clients.saturating_sub(used)
        } else {
            0
        };
        self.steps.output.stall(self.shared.time(now), free_memory)
    }

    /// Accepts bytes received from the client.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.shared.counters.received.add(bytes.len());
        if !self.client.is_closing && !bytes.is_empty() {
            self.requests.input.push(bytes);
        }
    }

    /// The next bytes to send to the client. More may follow once these have been sent.
    pub fn output(&self) -> &[u8] {
        self.steps.output.unsent()
    }

    /// Reports that the first `count` bytes of the output have been written to the socket.
    pub fn sent(&mut self, count: usize) {
        self.shared.counters.sent.add(count);
        self.steps.output.sent(count);
    }

    /// Returns the next action for the driver. After calling any other method, call this until it
    /// returns [`Next::Wait`].
    ///
    /// Each [`Next::Read`] and [`Next::Propose`] is returned only once. The client's later commands
    /// wait until it has been completed.
    pub fn next(&mut self, now: &Now) -> Next {
        if self.task != Task::Nothing {
            return Next::Wait;
        }
        self.client.connected_at.get_or_insert(now.unix);
        self.requests
            .take(&mut self.client, &mut self.steps, &self.shared, now);
        self.count(Counted {
            is_blocked: self.waits_until().is_some(),
            is_subscribed: self.client.subscriptions.len() > 0,
        });
        if self.steps.output.is_full()
            || (self.has_changes && !self.steps.output.accepts_messages())
        {
            return Next::Wait;
        }
        if self.has_changes
            || self.steps.has_paused()
            || (self.requests.input.len > 0 && self.requests.may_take(&self.client, &self.steps))
        {
            return Next::Peek;
        }
        if let Some(until) = self.waits_until() {
            return if self.shared.time(now) < until {
                Next::Wait
            } else {
                Next::Peek
            };
        }
        match self.steps.first() {
            Some(Work::Write(_)) => {
                let (command, count) = self.steps.command(self.client.limits());
                self.task = Task::Propose(count);
                Next::Propose(command)
            }
            Some(_) => {
                self.task = Task::Read;
                Next::Read
            }
            None if self.client.is_closing && self.output().is_empty() => Next::Close,
            None => Next::Wait,
        }
    }

    /// Delivers the result of the command from [`Next::Propose`].
    pub fn answer(&mut self, result: Result<Vec<Reply>, CommandError>) {
        if let Task::Propose(count) = self.task {
            self.task = Task::Nothing;
            self.steps.deliver(count, result);
        }
    }

    /// Fails those writes of the [`Next::Propose`] for which `refusal` returns an error, and
    /// returns whether there were any. In that case the command must not be proposed, because the
    /// remaining writes come in a new one.
    pub(crate) fn refuse_writes(&mut self, refusal: impl FnMut(&Write) -> Option<Reply>) -> bool {
        let Task::Propose(count) = self.task else {
            return false;
        };
        let has_refused = self.steps.refuse(count, refusal);
        if has_refused {
            self.task = Task::Nothing;
        }
        has_refused
    }

    /// Completes a [`Next::Read`] by reading from `store`.
    pub fn read(&mut self, store: &Store, now: &Now) {
        if self.task != Task::Read {
            return;
        }
        self.task = Task::Nothing;
        let mut steps = 0;
        // If the client does not read its replies, the remaining commands are served by a later
        // read.
        while self.steps.first().is_some()
            && !self.steps.output.is_full()
            && steps < STEPS_PER_SLICE
        {
            if !self.steps.reply_to_gets(store) && !self.read_first(store, now, &mut steps) {
                break;
            }
        }
    }

    /// Completes a [`Next::Read`] from a wrong state if that is for `INFO` or a forced scan, and
    /// returns whether it did.
    pub(crate) fn read_if_forced(&mut self, store: &Store, now: &Now) -> bool {
        let is_forced = match self.steps.first() {
            Some(Work::Read(Read::Info(_))) => true,
            Some(Work::Scan(scan)) => scan.is_forced,
            _ => false,
        };
        if is_forced {
            self.task = Task::Nothing;
            self.read_first(store, now, &mut 0);
        }
        is_forced
    }

    /// Returns whether the first command has completed.
    fn read_first(&mut self, store: &Store, now: &Now, steps: &mut u64) -> bool {
        let Some(work) = self.steps.first_mut() else {
            return false;
        };
        let Poll::Ready(reply) =
            reads::read(work, &mut self.client, store, &self.shared, now, steps)
        else {
            return false;
        };
        let has_subscribed = matches!(work, Work::Subscribe { .. });
        self.steps.finish_first(reply);
        if has_subscribed {
            // A subscription waits for a leader, which may be a new one.
            self.announce_master(now);
        }
        true
    }

    /// Fails a [`Next::Read`], for example because no leader was found in time. The client receives
    /// an error.
    pub fn refuse(&mut self, error: &CommandError) {
        if self.task == Task::Read {
            self.task = Task::Nothing;
            while !matches!(self.steps.first(), None | Some(Work::Write(_))) {
                self.fail_first(refusal(error));
            }
        }
    }

    fn fail_first(&mut self, error: Reply) {
        self.client.watched.is_broken |= matches!(self.steps.first(), Some(Work::Watch(_)));
        self.steps.fail_first(error);
    }

    /// Whether the client is waiting for changes. If so, call [`changed`](Connection::changed) when
    /// entries are applied.
    pub fn follows(&self) -> bool {
        self.client.subscriptions.len() > 0 || self.waits_until().is_some()
    }

    /// When the client's wait for a change times out. Call [`next`](Connection::next) at that time.
    ///
    /// The time is an [uptime](crate::Shared::set_uptime) if the driver sets one, and otherwise
    /// cluster time.
    pub fn waits_until(&self) -> Option<Duration> {
        self.steps.waits_until()
    }

    /// Reports that this member has applied entries.
    pub fn changed(&mut self) {
        self.has_changes = self.follows();
    }

    /// Completes a [`Next::Peek`] by reading from `store`.
    pub fn peek(&mut self, store: &Store, now: &Now) {
        self.announce_master(now);
        let client = &mut self.client;
        match client
            .subscriptions
            .send(store, &mut self.steps.output, client.version)
        {
            Ok(is_done) => self.has_changes = !is_done,
            Err(error) => {
                if let Reply::Error(text) = &error {
                    warn!(target: TARGET, event = "kv_disconnected", reason = &**text);
                }
                return self.end(error);
            }
        }
        if self.steps.has_paused() || self.waits_until().is_some() {
            self.read_first(store, now, &mut 0);
        }
    }

    /// Whether the client is waiting for changes, or is about to. Such a client would mistake a
    /// member that has lost [contact](crate::Contact) with the cluster for an idle cluster.
    pub fn needs_contact(&self) -> bool {
        self.follows()
            || matches!(
                self.steps.first(),
                Some(Work::Follow(_) | Work::Subscribe { .. })
            )
    }

    /// Reports that this member no longer receives changes. A blocked `XREAD` fails with an error.
    /// A subscriber's connection is closed.
    ///
    /// Returns whether the client is affected. If so, drop its pending read or proposal.
    pub fn cut_off(&mut self, reason: Refusal) -> bool {
        if !self.needs_contact() {
            return false;
        }
        let reason = steps::for_client(reason);
        let text = format!(
            "TRYAGAIN this member is not receiving changes, connect to another one: {reason}"
        );
        self.answer(Err(CommandError::Unknown(None)));
        self.task = Task::Nothing;
        match self.client.subscriptions.len() {
            0 => self.fail_first(Reply::Error(text.into())),
            _ => self.end(Reply::Error(text.into())),
        }
        true
    }

    /// Closes the connection of a subscriber. Only its pending commands get the error, because some
    /// libraries crash on a reply that belongs to no command.
    fn end(&mut self, error: Reply) {
        while self.steps.first().is_some() {
            self.fail_first(error.clone());
        }
        self.close();
    }

    /// Runs no further command, and closes the connection once the output is sent. The commands
    /// that have been parsed get an error, unless this member is stopping. No proposal may be in
    /// flight.
    pub(crate) fn dismiss(&mut self, reason: Refusal) {
        if reason == Refusal::Stopped {
            self.steps.clear();
        }
        while self.steps.first().is_some() {
            self.fail_first(refusal(&CommandError::Refused(reason)));
        }
        self.task = Task::Nothing;
        self.close();
    }

    /// Frees the memory of the requests, fails them, and closes the connection once the errors are
    /// sent. A library would otherwise resend them forever. `is_proposed` says whether the command
    /// of a [`Next::Propose`] has been passed on.
    pub(crate) fn evict(&mut self, is_proposed: bool) {
        let what = if is_proposed && matches!(self.task, Task::Propose(_)) {
            "the command may have run or not, because the memory of all clients"
        } else {
            "the command has not run, because the memory of all clients"
        };
        let error = limit_exceeded("clients", self.client.limits().clients, what);
        let has_more = self.requests.input.len > 0 || self.is_within_request();
        self.requests = Requests::default();
        self.client.queue = None;
        self.client.watched.clear();
        self.task = Task::Nothing;
        self.end(error.clone());
        if has_more {
            self.steps.write(&error);
        }
    }

    /// Whether anything that has been received still needs a reply.
    pub(crate) fn has_requests(&self) -> bool {
        self.steps.first().is_some() || self.requests.input.len > 0 || self.is_within_request()
    }

    /// Whether only a part of the next request has arrived.
    pub(crate) fn is_within_request(&self) -> bool {
        self.requests.parser.is_within_request()
    }

    fn close(&mut self) {
        self.client.subscriptions = Default::default();
        self.client.is_closing = true;
        self.has_changes = false;
    }

    fn count(&mut self, new: Counted) {
        let old = std::mem::replace(&mut self.counted, new);
        self.shared
            .counters
            .blocked
            .change(old.is_blocked, new.is_blocked);
        self.shared
            .counters
            .subscribed
            .change(old.is_subscribed, new.is_subscribed);
    }
}

// The buffers are left out, because they may hold the password of an `AUTH`.
impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("task", &self.task)
            .field("memory", &self.memory())
            .finish_non_exhaustive()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.count(Counted::default());
        self.shared.counters.connected.change(true, false);
    }
}
