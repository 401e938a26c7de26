//! Parses and validates a client's input, and turns it into steps.

use crate::budget::Budget;
use crate::bytes::Bytes;
use crate::call::Call;
use crate::limits::limit_exceeded;
use crate::now::Now;
use crate::reply::Reply;
use crate::request::{Arguments, Parser, Request, integer};
use crate::shared::Shared;
use crate::table::{Kind, Own, Spec, find, once, suggestion};

use super::buffers::Input;
use super::client::Client;
use super::follow::Follow;
use super::scan::Scan;
use super::sentinel::Port;
use super::steps::{Step, Steps, Work};

#[derive(Debug, Default)]
pub(super) struct Requests {
    pub(super) input: Input,
    pub(super) parser: Parser,
    /// A `HELLO` or `RESET`. It can change the protocol version, so it waits until all earlier
    /// commands have been replied to.
    held: Option<Arguments>,
}

impl Requests {
    pub(super) fn memory(&self) -> usize {
        self.input.memory() + self.parser.memory() + self.held.as_ref().map_or(0, Arguments::size)
    }

    pub(super) fn may_take(&self, client: &Client, steps: &Steps) -> bool {
        let must_wait = self.held.is_some() && steps.first().is_some();
        !client.is_closing && !must_wait && steps.accepts_more(client.limits())
    }

    /// Parses requests until the end of one input chunk, or until the queue of steps is full.
    pub(super) fn take(
        &mut self,
        client: &mut Client,
        steps: &mut Steps,
        shared: &Shared,
        now: &Now,
    ) {
        if self.input.len == 0 && self.held.is_none() {
            return;
        }
        let input = self.input.take_chunk();
        let mut rest = &input[..];
        let mut commands = 0;
        while self.may_take(client, steps) {
            let request = match self.held.take() {
                Some(arguments) => Some(Request::Command(arguments)),
                None => self
                    .parser
                    .next(&mut rest, client.limits(), !client.is_authenticated),
            };
            let step = match request {
                Some(Request::Command(arguments)) => {
                    let step = match check(client, &arguments) {
                        Ok(Spec {
                            kind: Kind::Own(Own::Hello | Own::Reset),
                            ..
                        }) if steps.first().is_some() => {
                            self.held = Some(arguments);
                            break;
                        }
                        Ok(spec) => step(client, spec, &arguments, shared, now),
                        Err(_) if is_http(arguments.at(0)) => {
                            client.is_closing = true;
                            break;
                        }
                        Err(error) => refuse(client, &arguments, error),
                    };
                    self.parser.reuse(arguments);
                    commands += 1;
                    step
                }
                Some(Request::TooLarge(name)) => {
                    client.note_rejected(&name);
                    client.reject(limit_exceeded(
                        "request",
                        client.limits().request,
                        "the command",
                    ))
                }
                Some(Request::Broken(text)) => {
                    client.is_closing = true;
                    Step::done(Reply::Error(text.into()))
                }
                None => break,
            };
            steps.version = client.version;
            steps.push(step, client.limits());
        }
        shared.counters.commands.add(commands);
        let taken = input.len() - rest.len();
        self.input.give_back(input, taken);
    }
}

/// Detects an HTTP request. A malicious web page can make a browser send one to a store that is
/// only reachable from the browser's host.
fn is_http(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

fn refuse(client: &mut Client, arguments: &Arguments, error: Reply) -> Step {
    let name = arguments.at(0);
    // `SELECT 0` would not have changed the database, and a `WATCH` without keys would have guarded
    // nothing.
    let is_harmless =
        arguments.len() == 1 || (name.eq_ignore_ascii_case(b"select") && arguments.at(1) == b"0");
    if !is_harmless {
        client.note_rejected(name);
    }
    client.reject(error)
}

fn step(
    client: &mut Client,
    spec: &'static Spec,
    arguments: &Arguments,
    shared: &Shared,
    now: &Now,
) -> Step {
    let call = &Call {
        arguments,
        unix: now.unix,
        members: now.members,
        scripts: shared,
    };
    let max_size = client.limits().request;
    let work = match (spec.kind, &mut client.queue) {
        (Kind::Own(Own::Exec), _) => {
            return client.execute(call, shared).unwrap_or_else(Step::done);
        }
        (Kind::Own(Own::Watch), None) => Work::Watch(call.keys()),
        (Kind::Own(Own::Subscribe), _) => {
            client.note_master(call, shared);
            Work::Subscribe {
                names: arguments.iter().skip(1).map(Bytes::from).collect(),
                are_patterns: spec.name.starts_with('p'),
            }
        }
        (Kind::Own(Own::Follow), _) => Follow::parse(call).map_or_else(Work::Done, Work::Follow),
        (Kind::Write(_), None) if Scan::is(spec, call) => {
            Scan::parse(call).map_or_else(Work::Done, Work::Scan)
        }
        (Kind::Own(Own::Multi | Own::Discard | Own::Watch | Own::Quit | Own::Reset), _)
        | (_, None) => client.parse(spec, call, shared, &mut Budget::default()),
        (_, Some(queue)) => return Step::done(queue.add(spec, arguments.clone(), max_size)),
    };
    Step::new(work, arguments.parsed_size())
}

/// Performs the checks that are common to all commands, such as arity, authentication and size
/// limits.
fn check(client: &Client, arguments: &Arguments) -> Result<&'static Spec, Reply> {
    let spec = find(arguments.at(0)).ok_or_else(|| unknown(arguments))?;
    let length = arguments.len();
    let arity = spec.arity;
    if length < arity.unsigned_abs().into() || (arity > 0 && length != arity as usize) {
        let text = format!("ERR wrong number of arguments for '{}' command", spec.name);
        return Err(Reply::Error(text.into()));
    }
    let is_open = matches!(
        spec.kind,
        Kind::Own(Own::Auth | Own::Hello | Own::Quit | Own::Reset)
    );
    if !client.is_authenticated && !is_open {
        return Err(Reply::error("NOAUTH Authentication required."));
    }
    let subscriptions = matches!(
        spec.kind,
        Kind::Own(Own::Subscribe | Own::Unsubscribe | Own::Ping | Own::Quit | Own::Reset)
    );
    if client.subscriptions.len() > 0 && client.version == 2 && !subscriptions {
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
    if client.queue.is_some() && follows {
        return Err(Reply::error("ERR Command not allowed inside a transaction"));
    }
    if spec.name == "select" && integer(arguments.at(1)).ok_or(Reply::NO_INTEGER)? != 0 {
        return Err(Reply::error("ERR DB index is out of range"));
    }
    if !client.has_database && spec.uses_keys() {
        return Err(Reply::error(
            "ERR SELECT was refused, so this connection has no database. The store has only database 0: SELECT 0, and use a prefix for your keys",
        ));
    }
    if client.port != Port::Store && spec.uses_keys() {
        return Err(Reply::error(
            "ERR this is the sentinel port: connect to the store, whose address SENTINEL MASTERS returns",
        ));
    }
    let limits = client.limits();
    for (position, argument) in arguments.iter().enumerate().skip(1) {
        if spec.has_key_at(position) && argument.len() > limits.key {
            return Err(limit_exceeded("key", limits.key, "the key"));
        }
        if argument.len() > limits.value {
            return Err(limit_exceeded("value", limits.value, "the value"));
        }
    }
    if spec.name == "raft" && arguments.at(1).eq_ignore_ascii_case(b"once") {
        check(client, &once(arguments)?.1)?;
    }
    Ok(spec)
}

fn unknown(arguments: &Arguments) -> Reply {
    let name = arguments.at(0);
    let name = String::from_utf8_lossy(&name[..name.len().min(128)]);
    let mut text = format!("ERR unknown command '{name}', with args beginning with: ");
    let begin = text.len();
    for argument in arguments.iter().skip(1) {
        let Some(remaining) = (begin + 128)
            .checked_sub(text.len())
            .filter(|remaining| *remaining > 0)
        else {
            break;
        };
        let argument = String::from_utf8_lossy(&argument[..argument.len().min(remaining)]);
        text += &format!("'{argument}' ");
    }
    text += &format!("({})", suggestion(arguments.at(0)));
    Reply::Error(text.into())
}
