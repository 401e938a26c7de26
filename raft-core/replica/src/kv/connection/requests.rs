//! From requests to steps.

use std::sync::Arc;

use crate::kv::bytes::Bytes;
use crate::kv::call::Call;
use crate::kv::command::Write;
use crate::kv::limits::above;
use crate::kv::reply::Reply;
use crate::kv::request::{Arguments, Request, integer};
use crate::kv::shared::Shared;
use crate::kv::table::{Kind, Own, Spec, find, instead_of, once};

use super::follow::Follow;
use super::scan::Scan;
use super::{Connection, Now, Step, Task, Work};

/// The commands that share a log entry with the largest request must still fit into it, whatever the limit `pipeline` is.
const SHARED_ENTRY: usize = 512 * 1024;

impl Connection {
    /// Takes requests until a chunk of the input ends, or enough commands wait.
    pub(super) fn take_requests(&mut self, now: &Now) {
        if self.input.len == 0 && self.held.is_none() {
            return;
        }
        let (input, shared) = (self.input.take_chunk(), Arc::clone(&self.shared));
        let mut rest = &input[..];
        while self.may_take() {
            let request = match self.held.take() {
                Some(arguments) => Some(Request::Command(arguments)),
                None => {
                    let is_stranger = !self.client.is_trusted;
                    let limits = &self.settings.limits;
                    self.parser.next(&mut rest, limits, is_stranger)
                }
            };
            match request {
                Some(Request::Command(arguments)) => {
                    self.take_command(arguments, &shared, now);
                    shared.counters.commands.add(self.held.is_none().into());
                }
                Some(Request::TooLarge(name)) => {
                    self.miss(&name);
                    let most = self.settings.limits.request;
                    self.reject(above("request", most, "the command"));
                }
                Some(Request::Broken(text)) => {
                    self.is_closing = true;
                    self.push(Work::Done(Reply::Error(text.into())), 0);
                }
                None => break,
            }
        }
        let taken = input.len() - rest.len();
        self.input.give_back(input, taken);
    }

    pub(super) fn may_take(&self) -> bool {
        let must_wait = match self.steps.back() {
            // `EXEC` needs the versions of the watched keys, and some commands are not allowed beside subscriptions. None of these enters
            // the log, so no write may share an entry with them.
            Some(step) => {
                let is_last = match &step.work {
                    Work::Done(_) | Work::Write(_) => false,
                    Work::Read(read) => read.is_local(),
                    _ => true,
                };
                self.held.is_some() || is_last
            }
            None => false,
        };
        let has_room =
            self.size < self.settings.limits.pipeline.min(SHARED_ENTRY) && !self.output.is_full();
        debug_assert_eq!(self.task, Task::Nothing);
        !self.is_closing && !must_wait && has_room
    }

    pub(super) fn push(&mut self, work: Work, size: usize) {
        self.push_with(work, Vec::new(), size);
    }

    pub(super) fn push_with(&mut self, work: Work, own: Vec<(usize, Reply)>, size: usize) {
        match work {
            Work::Done(reply) if self.steps.is_empty() => {
                self.write(&reply);
            }
            Work::Write(write) if write.values() > self.settings.limits.request => {
                let error = above("request", self.settings.limits.request, "the command");
                self.push(Work::Done(error), 0);
            }
            work => {
                let size = size_of::<Step>()
                    + match &work {
                        Work::Done(reply) => size + reply.size(),
                        Work::Write(write) => size.max(write.values()),
                        _ => size,
                    };
                self.size += size;
                self.steps.push_back(Step { work, own, size });
            }
        }
    }

    /// Refuses a command before it runs. Then the transaction around it does not run, either.
    pub(super) fn reject(&mut self, error: Reply) {
        if let Some(queue) = &mut self.client.queue {
            queue.is_broken = true;
        }
        self.push(Work::Done(error), 0);
    }

    /// Many clients go on after an error. Their next commands must not run as if the refused one had never been sent.
    fn miss(&mut self, command: &[u8]) {
        self.client.has_database &= !command.eq_ignore_ascii_case(b"select");
        self.client.watched.is_broken |= command.eq_ignore_ascii_case(b"watch");
    }

    fn take_command(&mut self, arguments: Arguments, shared: &Shared, now: &Now) {
        let name = arguments.at(0).to_ascii_lowercase();
        if name == b"post" || name == b"host:" {
            // A web page makes a browser send this, to reach stores that only this host should reach.
            self.is_closing = true;
            return;
        }
        let spec = match self.check(&arguments) {
            Ok(spec) => spec,
            Err(error) => {
                // Database 0 is the present one, and a `WATCH` without keys guards nothing.
                let is_harmless =
                    arguments.len() == 1 || (name == b"select" && arguments.at(1) == b"0");
                if !is_harmless {
                    self.miss(&name);
                }
                return self.reject(error);
            }
        };
        let size = arguments.parsed_size();
        let call = Call {
            arguments: &arguments,
            unix: now.unix,
            members: now.members,
            scripts: shared,
        };
        match spec.kind {
            Kind::Own(Own::Hello | Own::Reset) if !self.steps.is_empty() => {
                self.held = Some(arguments);
            }
            Kind::Own(Own::Exec) => self.execute(&call),
            Kind::Own(Own::Watch) if self.client.queue.is_none() => {
                self.push(Work::Watch(call.keys()), size);
            }
            Kind::Own(Own::Subscribe) => {
                let names = arguments.iter().skip(1).map(Bytes::from);
                let work = Work::Subscribe {
                    names: names.collect(),
                    are_patterns: spec.name.starts_with('p'),
                };
                self.push(work, size);
            }
            Kind::Own(Own::Follow) => {
                let work = Follow::parse(&call).map_or_else(Work::Done, Work::Follow);
                self.push(work, size);
            }
            Kind::Write(_) if Scan::is(spec, &call) && self.client.queue.is_none() => {
                let work = Scan::parse(&call).map_or_else(Work::Done, Work::Scan);
                self.push(work, size);
            }
            Kind::Own(own @ (Own::Multi | Own::Discard | Own::Watch | Own::Quit | Own::Reset)) => {
                let reply = self.run_own(own, &call);
                self.push(Work::Done(reply), size);
            }
            _ if self.client.queue.is_some() => self.enqueue(spec, arguments),
            _ => {
                let work = self.parse(spec, &call);
                self.push(work, size);
            }
        }
    }

    /// Looks for the errors that do not depend on what the command does.
    fn check(&self, arguments: &Arguments) -> Result<&'static Spec, Reply> {
        let spec = find(arguments.at(0)).ok_or_else(|| unknown(arguments))?;
        let (length, arity) = (arguments.len(), spec.arity);
        if length < arity.unsigned_abs().into() || (arity > 0 && length != arity as usize) {
            let text = format!("ERR wrong number of arguments for '{}' command", spec.name);
            return Err(Reply::Error(text.into()));
        }
        let is_open = matches!(
            spec.kind,
            Kind::Own(Own::Auth | Own::Hello | Own::Quit | Own::Reset)
        );
        if !self.client.is_trusted && !is_open {
            return Err(Reply::error("NOAUTH Authentication required."));
        }
        let subscriptions = matches!(
            spec.kind,
            Kind::Own(Own::Subscribe | Own::Unsubscribe | Own::Ping | Own::Quit | Own::Reset)
        );
        if self.client.subscriptions.len() > 0 && self.client.version == 2 && !subscriptions {
            let text = format!(
                "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
                spec.name
            );
            return Err(Reply::Error(text.into()));
        }
        let follows = matches!(
            spec.kind,
            Kind::Own(Own::Subscribe | Own::Unsubscribe | Own::Follow)
        );
        if self.client.queue.is_some() && follows {
            return Err(Reply::error("ERR Command not allowed inside a transaction"));
        }
        if spec.name == "select" && integer(arguments.at(1)).ok_or(Reply::NO_INTEGER)? != 0 {
            return Err(Reply::error("ERR DB index is out of range"));
        }
        if !self.client.has_database && spec.uses_keys() {
            return Err(Reply::error(
                "ERR SELECT was refused, so this connection has no database. The store has only database 0: SELECT 0, and use a prefix for your keys",
            ));
        }
        let limits = &self.settings.limits;
        for (place, argument) in arguments.iter().enumerate().skip(1) {
            if spec.has_key_at(place) && argument.len() > limits.key {
                return Err(above("key", limits.key, "the key"));
            }
            if argument.len() > limits.value {
                return Err(above("value", limits.value, "the value"));
            }
        }
        if spec.name == "raft" && arguments.at(1).eq_ignore_ascii_case(b"once") {
            self.check(&once(arguments)?.1)?;
        }
        Ok(spec)
    }

    pub(super) fn parse(&mut self, spec: &Spec, call: &Call) -> Work {
        let work = match spec.kind {
            Kind::Write(parse) => parse(call).map(|write| match write {
                Write::Read(read) => Work::Read(read),
                write => Work::Write(write),
            }),
            Kind::Read(parse) => parse(call).map(Work::Read),
            Kind::Own(own) => Ok(Work::Done(self.run_own(own, call))),
        };
        work.unwrap_or_else(Work::Done)
    }
}

fn unknown(arguments: &Arguments) -> Reply {
    let name = arguments.at(0);
    let name = String::from_utf8_lossy(&name[..name.len().min(128)]);
    let mut text = format!("ERR unknown command '{name}', with args beginning with: ");
    let begin = text.len();
    for argument in arguments.iter().skip(1) {
        let Some(room) = (begin + 128)
            .checked_sub(text.len())
            .filter(|room| *room > 0)
        else {
            break;
        };
        let argument = String::from_utf8_lossy(&argument[..argument.len().min(room)]);
        text += &format!("'{argument}' ");
    }
    text += &format!("({})", instead_of(arguments.at(0)));
    Reply::Error(text.into())
}
