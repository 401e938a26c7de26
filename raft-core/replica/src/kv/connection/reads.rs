//! Commands that look at the state of this member. Long ones pause, so that other clients get their turn.

use std::task::Poll;
use std::time::Duration;

use crate::kv::budget::{Budget, SLICE};
use crate::kv::command::Read;
use crate::kv::limits::ANSWER;
use crate::kv::reply::Reply;
use crate::kv::store::{Store, micros};
use crate::{CommandError, Refusal};

use super::scan::Search;
use super::{Connection, Now, Task, Work, refusal};

impl Connection {
    /// Reads the state for [`Next::Read`](super::Next::Read).
    pub fn read(&mut self, store: &Store, now: &Now) {
        if self.task != Task::Read {
            return;
        }
        self.task = Task::Nothing;
        let mut steps = 0;
        // If the client does not take the answers, the rest is read later.
        while !self.output.is_full() && steps < SLICE && self.read_first(store, now, &mut steps) {}
    }

    /// Returns whether the first command has got its answer.
    fn read_first(&mut self, store: &Store, now: &Now, steps: &mut u64) -> bool {
        let Some(step) = self.steps.front_mut() else {
            return false;
        };
        let (client, shared, limits) = (&mut self.client, &self.shared, &self.settings.limits);
        let answer = match &mut step.work {
            Work::Write(_) => return false,
            Work::Done(reply) => std::mem::replace(reply, Reply::Nil),
            Work::Read(Read::Info(sections)) => {
                store.info(sections, &shared.info(store, limits, now))
            }
            Work::Read(Read::Keys(pattern)) => {
                step.work = Work::Search(Box::new(Search::new(pattern.clone(), store, shared)));
                return self.read_first(store, now, steps);
            }
            Work::Read(read) => {
                let mut budget = Budget::default();
                let answer = store.read(read, micros(now.cluster), &mut budget);
                *steps += budget.steps;
                answer
            }
            Work::Watch(keys) => client
                .watched
                .add(std::mem::take(keys), store, limits.request),
            Work::Subscribe {
                names,
                are_patterns,
            } => client
                .subscriptions
                .add(std::mem::take(names), *are_patterns, store),
            Work::Scan(scan) => scan.read(&mut client.copy, store, shared, shared.time(now)),
            Work::Search(search) => match search.go_on() {
                Poll::Ready(answer) => answer,
                Poll::Pending => return false,
            },
            Work::Follow(follow) => {
                // One change may wake all clients, and their answers must fit together.
                let share = limits.clients / 4 / shared.counters.connected.get().max(1) as usize;
                match follow.go_on(store, shared.time(now), share.min(ANSWER), client.version) {
                    Poll::Ready(answer) => answer,
                    Poll::Pending => return false,
                }
            }
        };
        self.finish_first(answer);
        true
    }

    /// Tells the client that [`Next::Read`](super::Next::Read) failed, because there was no leader in time.
    pub fn refuse(&mut self, error: &CommandError) {
        if self.task == Task::Read {
            self.task = Task::Nothing;
            while self.steps.front().is_some_and(|step| !step.is_write()) {
                self.fail_first(refusal(error));
            }
        }
    }

    pub(super) fn fail_first(&mut self, mut error: Reply) {
        match self.steps.front_mut().map(|step| &mut step.work) {
            Some(Work::Done(reply)) => std::mem::swap(reply, &mut error),
            Some(Work::Watch(_)) => self.client.watched.is_broken = true,
            _ => {}
        }
        self.finish_first(error);
    }

    pub(super) fn first(&self) -> Option<&Work> {
        self.steps.front().map(|step| &step.work)
    }

    /// Whether the first command has paused, and can go on at once.
    pub(super) fn has_paused(&self) -> bool {
        match self.first() {
            Some(Work::Search(_)) => true,
            Some(Work::Follow(follow)) => follow.has_paused(),
            _ => false,
        }
    }

    /// Whether the client waits for changes. Then tell it of [changes](Connection::changed).
    pub fn follows(&self) -> bool {
        self.client.subscriptions.len() > 0 || self.waits_until().is_some()
    }

    /// The time at which the client stops waiting for a change. Ask for what is [next](Connection::next) then.
    ///
    /// It is the [uptime](crate::kv::Shared::set_uptime) if the driver tells one, and otherwise the cluster's time.
    pub fn waits_until(&self) -> Option<Duration> {
        match self.first()? {
            Work::Follow(follow) => follow.until,
            _ => None,
        }
    }

    /// This member has applied entries.
    pub fn changed(&mut self) {
        self.has_changes = self.follows();
    }

    /// Looks at the state for [`Next::Peek`](super::Next::Peek).
    pub fn peek(&mut self, store: &Store, now: &Now) {
        let client = &mut self.client;
        match client
            .subscriptions
            .send(store, &mut self.output, client.version)
        {
            Ok(is_done) => self.has_changes = !is_done,
            Err(error) => return self.end(error),
        }
        if self.has_paused() || self.waits_until().is_some() {
            self.read_first(store, now, &mut 0);
        }
    }

    /// Whether the client waits for changes or is about to, and so would take a member without [contact](crate::kv::Contact) for a quiet one.
    pub fn needs_contact(&self) -> bool {
        self.follows() || matches!(self.first(), Some(Work::Follow(_) | Work::Subscribe { .. }))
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
        while !self.steps.is_empty() {
            self.fail_first(error.clone());
        }
        self.write(&error);
        self.client.subscriptions = Default::default();
        (self.is_closing, self.has_changes) = (true, false);
    }
}
