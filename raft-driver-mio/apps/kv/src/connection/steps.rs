//! The queue of a client's pending commands, and its unsent replies.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use raft_replica::{CommandError, Refusal};

use crate::bytes::{Bytes, Key};
use crate::command::{Command, Read, Write};
use crate::limits::{Limits, limit_exceeded};
use crate::reply::Reply;
use crate::scripts::translate;
use crate::shared::Shared;
use crate::store::Store;

use super::buffers::Output;
use super::follow::Follow;
use super::scan::{Scan, Search};

/// The maximum size of the commands that are batched ahead of another request. Together with the
/// largest request they must fit into one log entry, whatever the `pipeline` limit is.
const MAX_PIPELINE_BATCH_BYTES: usize = 512 * 1024;

/// A command whose reply has not been written to the output yet.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) work: Work,
    /// For a transaction, the replies that the connection produced itself, with their positions in
    /// the reply to `EXEC`.
    pub(super) own: Vec<(usize, Reply)>,
    pub(super) size: usize,
}

#[derive(Debug)]
pub(super) enum Work {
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
    pub(super) fn new(work: Work, size: usize) -> Step {
        let own = Vec::new();
        Step { work, own, size }
    }

    pub(super) fn done(reply: Reply) -> Step {
        Step::new(Work::Done(reply), 0)
    }

    fn is_write(&self) -> bool {
        matches!(self.work, Work::Write(_))
    }

    fn complete(self, mut reply: Reply) -> Reply {
        if let Work::Write(write) = &self.work {
            translate(write, &mut reply);
        }
        match reply {
            Reply::Array(replies) if !self.own.is_empty() => {
                let mut all = Vec::new();
                let mut replies = replies.into_iter();
                for (position, own) in self.own {
                    all.extend(replies.by_ref().take(position - all.len()));
                    all.push(own);
                }
                all.extend(replies);
                Reply::Array(all)
            }
            reply => reply,
        }
    }
}

/// The pending commands of a client. Replies are written in the order of their commands.
#[derive(Debug)]
pub(super) struct Steps {
    waiting: VecDeque<Step>,
    /// The memory of the pending steps, in bytes.
    size: usize,
    pub(super) output: Output,
    /// The RESP version in which replies are written.
    pub(super) version: u8,
    /// The limit `clients`. A larger reply would get the client evicted before it has read it.
    max_reply_size: usize,
    shared: Arc<Shared>,
}

impl Steps {
    pub(super) fn new(shared: Arc<Shared>, limits: &Limits) -> Steps {
        Steps {
            waiting: VecDeque::new(),
            size: 0,
            output: Output::default(),
            version: 2,
            max_reply_size: limits.clients,
            shared,
        }
    }

    pub(super) fn memory(&self) -> usize {
        let found = match self.first() {
            Some(Work::Search(search)) => search.memory(),
            Some(Work::Follow(follow)) => follow.memory(),
            _ => 0,
        };
        found + self.size + self.output.memory()
    }

    pub(super) fn clean(&mut self) {
        if self.waiting.is_empty() {
            self.waiting.shrink_to(4);
        }
    }

    /// Drops the pending commands without a reply.
    pub(super) fn clear(&mut self) {
        self.waiting.clear();
        self.size = 0;
    }

    /// A fast path that replies to `GET`s at the front of the queue without cloning their values.
    /// Returns whether it replied to any.
    pub(super) fn reply_to_gets(&mut self, store: &Store) -> bool {
        let keys = self.waiting.iter().map_while(|step| match &step.work {
            Work::Read(Read::Get(key)) => Some(key),
            _ => None,
        });
        let mut hits = 0;
        let mut misses = 0;
        for value in store.keys().values(keys) {
            match value {
                Some(value) if self.output.write_short(value) => hits += 1,
                None if !self.output.is_full() => {
                    self.output.write(&Reply::Nil, self.version);
                    misses += 1;
                }
                _ => break,
            }
        }
        self.shared.counters.hits.add(hits);
        self.shared.counters.misses.add(misses);
        self.size -= self
            .waiting
            .drain(..hits + misses)
            .map(|step| step.size)
            .sum::<usize>();
        hits + misses > 0
    }

    pub(super) fn first_mut(&mut self) -> Option<&mut Work> {
        self.waiting.front_mut().map(|step| &mut step.work)
    }

    pub(super) fn first(&self) -> Option<&Work> {
        self.waiting.front().map(|step| &step.work)
    }

    /// Whether the first command has paused and can resume immediately.
    pub(super) fn has_paused(&self) -> bool {
        match self.first() {
            Some(Work::Search(_)) => true,
            Some(Work::Follow(follow)) => follow.has_paused(),
            _ => false,
        }
    }

    /// When the first command's wait for a change times out.
    pub(super) fn waits_until(&self) -> Option<Duration> {
        match self.first()? {
            Work::Follow(follow) => follow.until,
            _ => None,
        }
    }

    /// The `XREAD` that is waiting for a change.
    pub(super) fn blocked(&mut self) -> Option<&mut Follow> {
        match self.first_mut()? {
            Work::Follow(follow) if follow.until.is_some() => Some(follow),
            _ => None,
        }
    }

    pub(super) fn accepts_more(&self, limits: &Limits) -> bool {
        let is_last = self.waiting.back().is_some_and(|step| match &step.work {
            Work::Done(_) | Work::Write(_) => false,
            Work::Read(read) => read.is_local(),
            // Later commands must wait for these: `EXEC` needs the versions of the watched keys,
            // and some commands are not allowed during a subscription. None of these goes into the
            // log, so they cannot be batched with a later write.
            _ => true,
        });
        !is_last
            && self.size < limits.pipeline.min(MAX_PIPELINE_BATCH_BYTES)
            && !self.output.is_full()
    }

    pub(super) fn push(&mut self, mut step: Step, limits: &Limits) {
        step.size = size_of::<Step>()
            + match &step.work {
                Work::Done(reply) if self.waiting.is_empty() => return self.write(reply),
                Work::Done(reply) => step.size + reply.size(),
                Work::Write(write) if write.values() > limits.request => {
                    let error = limit_exceeded("request", limits.request, "the command");
                    return self.push(Step::done(error), limits);
                }
                Work::Write(write) => step.size.max(write.values()),
                _ => step.size,
            };
        self.size += step.size;
        self.waiting.push_back(step);
    }

    /// Builds one log entry from all commands up to the last write, and returns it with the number
    /// of steps that it covers. A read between two writes is included, because it must see the
    /// first write but not the second. No other read goes into the log.
    pub(super) fn command(&self, limits: &Limits) -> (Command, usize) {
        let last = self.waiting.iter().rposition(Step::is_write);
        let count = last.map_or(0, |last| last + 1);
        let mut command = Command {
            size: 0,
            memory: limits.memory,
            value: limits.value as u64,
            writes: Vec::with_capacity(count),
        };
        for step in self.waiting.range(..count) {
            command.size += step.size;
            match &step.work {
                Work::Write(write) => command.writes.push(write.clone()),
                Work::Read(read) => command.writes.push(Write::Read(read.clone())),
                _ => {}
            }
        }
        (command, count)
    }

    /// Delivers the result of the entry that covered the first `count` steps.
    pub(super) fn deliver(&mut self, count: usize, result: Result<Vec<Reply>, CommandError>) {
        if let Err(full @ CommandError::Refused(Refusal::Full)) = &result
            && self.refuse(count, |write| (!write.shrinks()).then(|| refusal(full)))
        {
            return;
        }
        let mut replies = result.map(Vec::into_iter);
        for _ in 0..count {
            match (self.first(), &mut replies) {
                (_, Err(error)) => self.fail_first(refusal(error)),
                (Some(Work::Done(reply)), _) => self.finish_first(reply.clone()),
                (_, Ok(replies)) => match replies.next() {
                    Some(reply) => self.finish_first(reply),
                    // The entry reached its cost limit before this command ran, so the command is
                    // proposed again.
                    None => return,
                },
            }
        }
    }

    /// Rejects those writes of the first `count` steps for which `refusal` returns an error, so
    /// that the other steps can still run. Returns whether it rejected any.
    pub(super) fn refuse(
        &mut self,
        count: usize,
        mut refusal: impl FnMut(&Write) -> Option<Reply>,
    ) -> bool {
        let mut has_refused = false;
        for step in self.waiting.iter_mut().take(count) {
            if let Work::Write(write) = &step.work
                && let Some(error) = refusal(write)
            {
                step.work = Work::Done(error);
                has_refused = true;
            }
        }
        while has_refused && let Some(Work::Done(reply)) = self.first() {
            self.finish_first(reply.clone());
        }
        has_refused
    }

    pub(super) fn fail_first(&mut self, mut error: Reply) {
        if let Some(Work::Done(reply)) = self.first_mut() {
            std::mem::swap(reply, &mut error);
        }
        self.finish_first(error);
    }

    pub(super) fn finish_first(&mut self, reply: Reply) {
        let Some(step) = self.waiting.pop_front() else {
            return;
        };
        let values = match (&step.work, &reply) {
            (Work::Read(Read::Get(_)), Reply::Nil | Reply::Bytes(_)) => {
                std::slice::from_ref(&reply)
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
        let mut reply = step.complete(reply);
        if reply.size() > self.max_reply_size {
            let what = "the command has run, but its reply";
            reply = limit_exceeded("clients", self.max_reply_size, what);
        }
        self.write(&reply);
    }

    pub(super) fn write(&mut self, reply: &Reply) {
        if matches!(reply, Reply::Error(_)) {
            self.shared.counters.errors.add(1);
        }
        self.output.write(reply, self.version);
    }
}

pub(super) fn refusal(error: &CommandError) -> Reply {
    let text = match *error {
        CommandError::Unknown(_) => "ERR the command may have run or not".to_owned(),
        CommandError::Refused(Refusal::TooLarge { .. }) => format!("ERR {error}"),
        CommandError::Refused(reason) => {
            format!("TRYAGAIN the command has not run: {}", for_client(reason))
        }
    };
    Reply::Error(text.into())
}

/// The library's texts point to its methods, which a client of the store cannot call.
pub(super) fn for_client(reason: Refusal) -> String {
    match reason {
        Refusal::NoLeader => "there was no leader in time".to_owned(),
        Refusal::Stopped => "this member has stopped".to_owned(),
        other => other.to_string(),
    }
}
