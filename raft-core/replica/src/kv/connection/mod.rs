//! The connection of a client, without its socket.

mod buffers;
mod follow;
mod own;
mod reads;
mod requests;
mod scan;
mod sentinel;
mod subscriptions;
mod transaction;

use std::collections::VecDeque;
use std::sync::Arc;

use crate::{CommandError, Refusal};

use super::bytes::{Bytes, Key};
use super::command::{Command, Read, Write};
use super::limits::Limits;
use super::now::Now;
use super::reply::Reply;
use super::request::{Arguments, Parser};
use super::scripts::translate;
use super::shared::Shared;
pub use buffers::Stall;
use buffers::{Input, Output};
use follow::Follow;
use scan::{Copy, Scan, Search};
use subscriptions::Subscriptions;
use transaction::{Queue, Watched};

/// What all connections of a member share.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The limits for each client.
    pub limits: Limits,
    /// The password of the user `default`. Without one everybody may do everything.
    pub password: Option<String>,
}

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
    id: u64,
    settings: Arc<Settings>,
    shared: Arc<Shared>,
    /// Whether the counters have it as blocked, and as a subscriber.
    counted: (bool, bool),
    input: Input,
    parser: Parser,
    /// A command that changes the connection. It waits until all earlier ones have their answers.
    held: Option<Arguments>,
    steps: VecDeque<Step>,
    /// The memory of the steps.
    size: usize,
    task: Task,
    output: Output,
    is_closing: bool,
    /// Entries were applied since a client that follows changes was told.
    has_changes: bool,
    client: Client,
}

/// What a client has said so far.
#[derive(Debug)]
struct Client {
    is_trusted: bool,
    /// The version of the protocol, 2 or 3.
    version: u8,
    name: Bytes,
    watched: Watched,
    /// False after a refused `SELECT`.
    has_database: bool,
    /// The commands since `MULTI`.
    queue: Option<Queue>,
    subscriptions: Subscriptions,
    copy: Option<Copy>,
}

impl Client {
    fn new(settings: &Settings) -> Self {
        Client {
            is_trusted: settings.password.is_none(),
            version: 2,
            name: Bytes::default(),
            watched: Watched::default(),
            has_database: true,
            queue: None,
            subscriptions: Subscriptions::default(),
            copy: None,
        }
    }
}

/// A command whose answer is not in the output yet.
#[derive(Debug)]
struct Step {
    work: Work,
    /// Answers of the connection within a transaction, and their places.
    own: Vec<(usize, Reply)>,
    size: usize,
}

#[derive(Debug)]
enum Work {
    Done(Reply),
    Read(Read),
    Write(Write),
    Watch(Vec<Key>),
    Subscribe {
        names: Vec<Bytes>,
        are_patterns: bool,
    },
    Follow(Follow),
    Scan(Scan),
    Search(Box<Search>),
}

impl Step {
    fn is_write(&self) -> bool {
        matches!(self.work, Work::Write(_))
    }

    fn complete(self, mut answer: Reply) -> Reply {
        if let Work::Write(write) = &self.work {
            translate(write, &mut answer);
        }
        match answer {
            Reply::Array(answers) if !self.own.is_empty() => {
                let (mut all, mut answers) = (Vec::new(), answers.into_iter());
                for (place, own) in self.own {
                    all.extend(answers.by_ref().take(place - all.len()));
                    all.push(own);
                }
                all.extend(answers);
                Reply::Array(all)
            }
            answer => answer,
        }
    }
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
            id,
            client: Client::new(&settings),
            settings,
            shared,
            counted: (false, false),
            input: Input::default(),
            parser: Parser::default(),
            held: None,
            steps: VecDeque::new(),
            size: 0,
            task: Task::Nothing,
            output: Output::default(),
            is_closing: false,
            has_changes: false,
        }
    }

    /// The memory that the client takes now, in bytes.
    pub fn memory(&self) -> usize {
        let client = &self.client;
        let found = match self.first() {
            Some(Work::Search(search)) => search.memory(),
            Some(Work::Follow(follow)) => follow.memory(),
            _ => 0,
        };
        found
            + client.name.len()
            + self.input.memory()
            + self.output.memory()
            + self.parser.memory()
            + self.held.as_ref().map_or(0, Arguments::size)
            + self.size
            + client.queue.as_ref().map_or(0, |queue| queue.size)
            + client.watched.memory()
            + client.subscriptions.memory
    }

    /// Drops what the client has left behind. Call it every few seconds.
    pub fn clean(&mut self, now: &Now) {
        self.client
            .copy
            .take_if(|copy| !copy.is_needed(self.shared.time(now)));
        if self.steps.is_empty() {
            self.steps.shrink_to(4);
        }
        // No driver can tidy a state that it does not share.
        if Arc::strong_count(&self.shared) == 1 {
            self.shared.tidy();
        }
    }

    /// What to do for this connection. Repeat it until it returns [`Next::Wait`], after each call of another method.
    ///
    /// It returns [`Next::Read`] and [`Next::Propose`] once. The client's later commands wait until they are done.
    pub fn next(&mut self, now: &Now) -> Next {
        if self.task != Task::Nothing {
            return Next::Wait;
        }
        self.take_requests(now);
        self.count((
            self.waits_until().is_some(),
            self.client.subscriptions.len() > 0,
        ));
        if self.output.is_full() || (self.has_changes && !self.output.takes_messages()) {
            return Next::Wait;
        }
        if self.has_changes || self.has_paused() || (self.input.len > 0 && self.may_take()) {
            return Next::Peek;
        }
        if let Some(until) = self.waits_until() {
            return if self.shared.time(now) < until {
                Next::Wait
            } else {
                Next::Peek
            };
        }
        match self.steps.front() {
            Some(step) if step.is_write() => Next::Propose(self.propose()),
            Some(_) => {
                self.task = Task::Read;
                Next::Read
            }
            None if self.is_closing && self.output().is_empty() => Next::Close,
            None => Next::Wait,
        }
    }

    /// The commands up to the last write share a log entry. A read between two writes is among them, because its answer depends on its
    /// place. No other read enters the log.
    fn propose(&mut self) -> Command {
        let last = self.steps.iter().rposition(Step::is_write);
        let count = last.map_or(0, |last| last + 1);
        self.task = Task::Propose(count);
        let steps = self.steps.iter().take(count);
        let size = steps.clone().map(|step| step.size).sum();
        Command {
            size,
            memory: self.settings.limits.memory,
            value: self.settings.limits.value as u64,
            writes: steps
                .filter_map(|step| match &step.work {
                    Work::Write(write) => Some(write.clone()),
                    Work::Read(read) => Some(Write::Read(read.clone())),
                    _ => None,
                })
                .collect(),
        }
    }

    /// Takes the answer to the command of [`Next::Propose`].
    pub fn answer(&mut self, answer: Result<Vec<Reply>, CommandError>) {
        let Task::Propose(count) = self.task else {
            return;
        };
        self.task = Task::Nothing;
        if matches!(answer, Err(CommandError::Refused(Refusal::Full))) && self.refuse_growth(count)
        {
            return;
        }
        let mut answers = answer.map(Vec::into_iter);
        for _ in 0..count {
            match (self.first(), &mut answers) {
                (_, Err(error)) => self.fail_first(refusal(error)),
                (Some(Work::Done(reply)), _) => self.finish_first(reply.clone()),
                (_, Ok(answers)) => match answers.next() {
                    Some(answer) => self.finish_first(answer),
                    // The entry was too costly to run this one. It is proposed again.
                    None => return,
                },
            }
        }
    }

    /// Refuses the first steps as far as they need room, so that the deletions and reads among them still run. Returns whether any did.
    fn refuse_growth(&mut self, count: usize) -> bool {
        let mut has_refused = false;
        for step in self.steps.iter_mut().take(count) {
            if matches!(&step.work, Work::Write(write) if !write.shrinks()) {
                step.work = Work::Done(refusal(&CommandError::Refused(Refusal::Full)));
                has_refused = true;
            }
        }
        while has_refused && let Some(Work::Done(reply)) = self.first() {
            self.finish_first(reply.clone());
        }
        has_refused
    }

    fn finish_first(&mut self, answer: Reply) {
        let Some(step) = self.steps.pop_front() else {
            return;
        };
        let values = match (&step.work, &answer) {
            (Work::Read(Read::Get(_)), Reply::Nil | Reply::Bytes(_)) => {
                std::slice::from_ref(&answer)
            }
            (Work::Read(Read::GetMany(_)), Reply::Array(values)) => values,
            _ => &[],
        };
        let counters = &self.shared.counters;
        for value in values {
            match value {
                Reply::Nil => counters.misses.add(1),
                _ => counters.hits.add(1),
            }
        }
        self.size -= step.size;
        self.write(&step.complete(answer));
    }

    fn write(&mut self, reply: &Reply) {
        if matches!(reply, Reply::Error(_)) {
            self.shared.counters.errors.add(1);
        }
        self.output.write(reply, self.client.version);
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

fn refusal(error: &CommandError) -> Reply {
    let code = match error {
        CommandError::Refused(Refusal::TooLarge { .. }) | CommandError::Unknown(_) => "ERR",
        CommandError::Refused(_) => "TRYAGAIN",
    };
    Reply::Error(format!("{code} {error}").into())
}
