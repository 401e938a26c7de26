//! The connection of a client, without its socket.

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

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use crate::{CommandError, Refusal};

use super::budget::SLICE;
use super::command::Command;
use super::now::Now;
use super::reply::Reply;
use super::shared::Shared;
use super::store::Store;
pub use buffers::Stall;
use client::Client;
pub use client::Settings;
use requests::Requests;
use steps::{Steps, Work, refusal};

/// What the driver does next for a connection.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Next {
    /// Wait until this member has applied everything that was committed by now. Then call [`Connection::read`].
    Read,
    /// Call [`Connection::peek`] with the state of this member as it is. Long work takes many of these: serve other clients between them.
    Peek,
    /// Propose the command. Then call [`Connection::answer`].
    Propose(Command),
    /// Send the [output](Connection::output), receive, or finish what was asked for.
    Wait,
    /// Close the socket.
    Close,
}

/// The connection of a client, without its socket. Its commands run in their order.
///
/// A driver gives it what it [receives](Connection::receive), does what is [next](Connection::next), and sends the
/// [output](Connection::output). Nothing here waits, so one thread can serve many connections.
#[derive(Debug)]
pub struct Connection {
    requests: Requests,
    client: Client,
    steps: Steps,
    task: Task,
    shared: Arc<Shared>,
    /// Whether the counters have it as blocked, and as a subscriber.
    counted: (bool, bool),
    /// Entries were applied since a client that follows changes was told.
    has_changes: bool,
}

/// What the driver is doing.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Task {
    Nothing,
    Read,
    /// It has proposed this many steps.
    Propose(usize),
}

impl Connection {
    /// A new connection. Its `id` differs from those of other connections.
    pub fn new(id: u64, settings: Arc<Settings>) -> Self {
        Connection::sharing(id, settings, Arc::default())
    }

    /// A new connection that shares its loaded scripts and the counters of `INFO` with the others of its member.
    pub fn sharing(id: u64, settings: Arc<Settings>, shared: Arc<Shared>) -> Self {
        shared.counters.connections.add(1);
        shared.counters.connected.add(1);
        Connection {
            requests: Requests::default(),
            client: Client::new(id, settings),
            steps: Steps::new(Arc::clone(&shared)),
            task: Task::Nothing,
            shared,
            counted: (false, false),
            has_changes: false,
        }
    }

    /// The memory that the client takes now, in bytes.
    pub fn memory(&self) -> usize {
        self.requests.memory() + self.client.memory() + self.steps.memory()
    }

    /// Drops what the client has left behind. Call it every few seconds.
    pub fn clean(&mut self, now: &Now) {
        self.client
            .copy
            .take_if(|copy| !copy.is_needed(self.shared.time(now)));
        self.steps.clean();
        // No driver can tidy a state that it does not share.
        if Arc::strong_count(&self.shared) == 1 {
            self.shared.tidy();
        }
    }

    /// Whether there is room for more bytes. If not, leave them in the socket: a greedy client then waits, and costs no memory.
    /// [`stall`](Connection::stall) has the exception.
    pub fn wants_input(&self) -> bool {
        self.requests.input.len < self.client.limits().pipeline && !self.client.is_closing
    }

    /// Many libraries send a whole pipeline before they read an answer. So ask this when the socket takes no output and has input.
    /// `used` is the [memory](Connection::memory) of all clients.
    pub fn stall(&mut self, used: usize, now: &Now) -> Stall {
        let room = match self.client.is_trusted {
            true => self.client.limits().clients.saturating_sub(used),
            false => 0,
        };
        self.steps.output.stall(self.shared.time(now), room)
    }

    /// Takes bytes from the client.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.shared.counters.received.add(bytes.len());
        if !self.client.is_closing && !bytes.is_empty() {
            self.requests.input.push(bytes);
        }
    }

    /// The next bytes for the client. More may follow when they are sent.
    pub fn output(&self) -> &[u8] {
        self.steps.output.unsent()
    }

    /// The socket has taken the first `count` bytes of the output.
    pub fn sent(&mut self, count: usize) {
        self.shared.counters.sent.add(count);
        self.steps.output.sent(count);
    }

    /// What to do for this connection. Repeat it until it returns [`Next::Wait`], after each call of another method.
    ///
    /// It returns [`Next::Read`] and [`Next::Propose`] once. The client's later commands wait until they are done.
    pub fn next(&mut self, now: &Now) -> Next {
        if self.task != Task::Nothing {
            return Next::Wait;
        }
        self.requests
            .take(&mut self.client, &mut self.steps, &self.shared, now);
        self.count((
            self.waits_until().is_some(),
            self.client.subscriptions.len() > 0,
        ));
        if self.steps.output.is_full() || (self.has_changes && !self.steps.output.takes_messages())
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

    /// Takes the answer to the command of [`Next::Propose`].
    pub fn answer(&mut self, answer: Result<Vec<Reply>, CommandError>) {
        if let Task::Propose(count) = self.task {
            self.task = Task::Nothing;
            self.steps.answer(count, answer);
        }
    }

    /// Reads the state for [`Next::Read`].
    pub fn read(&mut self, store: &Store, now: &Now) {
        if self.task != Task::Read {
            return;
        }
        self.task = Task::Nothing;
        let mut steps = 0;
        // If the client does not take the answers, the rest is read later.
        while self.steps.first().is_some() && !self.steps.output.is_full() && steps < SLICE {
            if !self.steps.answer_gets(store) && !self.read_first(store, now, &mut steps) {
                break;
            }
        }
    }

    /// Returns whether the first command has got its answer.
    fn read_first(&mut self, store: &Store, now: &Now, steps: &mut u64) -> bool {
        let Some(work) = self.steps.first_mut() else {
            return false;
        };
        let Poll::Ready(answer) =
            reads::read(work, &mut self.client, store, &self.shared, now, steps)
        else {
            return false;
        };
        self.steps.finish_first(answer);
        true
    }

    /// Tells the client that [`Next::Read`] failed, because there was no leader in time.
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

    /// Whether the client waits for changes. Then tell it of [changes](Connection::changed).
    pub fn follows(&self) -> bool {
        self.client.subscriptions.len() > 0 || self.waits_until().is_some()
    }

    /// The time at which the client stops waiting for a change. Ask for what is [next](Connection::next) then.
    ///
    /// It is the [uptime](crate::kv::Shared::set_uptime) if the driver tells one, and otherwise the cluster's time.
    pub fn waits_until(&self) -> Option<Duration> {
        self.steps.waits_until()
    }

    /// This member has applied entries.
    pub fn changed(&mut self) {
        self.has_changes = self.follows();
    }

    /// Looks at the state for [`Next::Peek`].
    pub fn peek(&mut self, store: &Store, now: &Now) {
        let client = &mut self.client;
        match client
            .subscriptions
            .send(store, &mut self.steps.output, client.version)
        {
            Ok(is_done) => self.has_changes = !is_done,
            Err(error) => return self.end(error),
        }
        if self.steps.has_paused() || self.waits_until().is_some() {
            self.read_first(store, now, &mut 0);
        }
    }

    /// Whether the client waits for changes or is about to, and so would take a member without [contact](crate::kv::Contact) for a quiet one.
    pub fn needs_contact(&self) -> bool {
        self.follows()
            || matches!(
                self.steps.first(),
                Some(Work::Follow(_) | Work::Subscribe { .. })
            )
    }

    /// This member no longer learns of changes. A waiting `XREAD` gets an error. A subscriber gets one, too, and its connection ends.
    ///
    /// Returns whether the client is affected. Then drop the read or the proposal that it waits for.
    pub fn cut_off(&mut self, reason: Refusal) -> bool {
        if !self.needs_contact() {
            return false;
        }
        let text = format!("TRYAGAIN this member learns of no changes, use another one: {reason}");
        self.answer(Err(CommandError::Unknown(None)));
        self.task = Task::Nothing;
        match self.client.subscriptions.len() {
            0 => self.fail_first(Reply::Error(text.into())),
            _ => self.end(Reply::Error(text.into())),
        }
        true
    }

    /// Ends the connection of a subscriber. Many libraries ignore an error, and all notice this.
    fn end(&mut self, error: Reply) {
        while self.steps.first().is_some() {
            self.fail_first(error.clone());
        }
        self.steps.write(&error);
        self.client.subscriptions = Default::default();
        (self.client.is_closing, self.has_changes) = (true, false);
    }

    fn count(&mut self, new: (bool, bool)) {
        let old = std::mem::replace(&mut self.counted, new);
        self.shared.counters.blocked.change(old.0, new.0);
        self.shared.counters.subscribed.change(old.1, new.1);
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.count((false, false));
        self.shared.counters.connected.change(true, false);
    }
}
