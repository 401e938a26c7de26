//! The commands that a connection answers without the state.

use crate::kv::budget::{Budget, too_large};
use crate::kv::call::Call;
use crate::kv::limits::ANSWER;
use crate::kv::reply::Reply;
use crate::kv::request::integer;
use crate::kv::scripts::Scripts;
use crate::kv::store::{REDIS_VERSION, matches};
use crate::kv::table::{COMMANDS, Kind, Own, Spec, find};

use super::transaction::Queue;
use super::{Client, Connection, sentinel};

/// The most bytes of a `CONFIG GET`. Each pattern is compared with each option.
const CONFIG_PATTERNS: usize = 8 * 1024;

impl Connection {
    pub(super) fn run_own(&mut self, own: Own, call: &Call) -> Reply {
        match own {
            Own::Auth => self.authenticate(call),
            Own::Client => self.describe(call),
            Own::Command => commands(call),
            Own::Config => self.configuration(call),
            Own::Discard => match self.client.queue.take() {
                Some(_) => {
                    self.client.watched.clear();
                    Reply::OK
                }
                None => Reply::error("ERR DISCARD without MULTI"),
            },
            Own::Echo => Reply::Bytes(call.bytes(1)),
            // The caller runs them.
            Own::Exec | Own::Follow | Own::Subscribe => Reply::Nil,
            Own::Hello => self.greet(call).unwrap_or_else(|error| error),
            Own::Multi if self.client.queue.is_some() => {
                Reply::error("ERR MULTI calls can not be nested")
            }
            Own::Multi => {
                self.client.queue = Some(Queue::default());
                Reply::OK
            }
            Own::Ping => match call.arguments.len() {
                1 | 2 if self.client.subscriptions.len() > 0 && self.client.version == 2 => {
                    Reply::Array(vec![Reply::text("pong"), Reply::Bytes(call.bytes(1))])
                }
                1 => Reply::Status("PONG".into()),
                2 => Reply::Bytes(call.bytes(1)),
                _ => Reply::error("ERR wrong number of arguments for 'ping' command"),
            },
            Own::Quit => {
                self.is_closing = true;
                Reply::OK
            }
            Own::Reset => {
                self.client = Client::new(&self.settings);
                Reply::Status("RESET".into())
            }
            Own::Role => Reply::Array(vec![
                Reply::text("master"),
                Reply::Integer(0),
                Reply::Array(Vec::new()),
            ]),
            Own::Sentinel => sentinel::answer(call),
            Own::Script => script(call, &mut self.shared.scripts()),
            // Any other database was refused before.
            Own::Select => {
                self.client.has_database = true;
                Reply::OK
            }
            Own::Time => {
                let seconds = call.unix.as_secs().to_string();
                let micros = call.unix.subsec_micros().to_string();
                Reply::Array(vec![Reply::text(&seconds), Reply::text(&micros)])
            }
            Own::Unsubscribe => {
                let are_patterns = call.word(0).starts_with('P');
                self.client.subscriptions.remove(call, are_patterns)
            }
            Own::Unwatch => {
                self.client.watched.clear();
                Reply::OK
            }
            Own::Watch => Reply::error("ERR WATCH inside MULTI is not allowed"),
        }
    }

    fn authenticate(&mut self, call: &Call) -> Reply {
        let arguments = call.arguments;
        match (arguments.len(), &self.settings.password) {
            (2, None) => Reply::error(
                "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
            ),
            (2, _) => self.log_in(b"default", arguments.at(1)),
            (3, _) => self.log_in(arguments.at(1), arguments.at(2)),
            _ => Reply::error("ERR syntax error"),
        }
    }

    fn log_in(&mut self, user: &[u8], password: &[u8]) -> Reply {
        let is_right = match &self.settings.password {
            Some(expected) => is_same(expected.as_bytes(), password),
            None => true,
        };
        if user != b"default" || !is_right {
            return Reply::error("WRONGPASS invalid username-password pair or user is disabled.");
        }
        self.client.is_trusted = true;
        Reply::OK
    }

    /// `HELLO`
    fn greet(&mut self, call: &Call) -> Result<Reply, Reply> {
        let arguments = call.arguments;
        let mut version = self.client.version;
        if arguments.len() > 1 {
            let wanted = integer(arguments.at(1)).ok_or(Reply::error(
                "ERR Protocol version is not an integer or out of range",
            ))?;
            let known = u8::try_from(wanted).ok().filter(|it| matches!(it, 2 | 3));
            version = known.ok_or(Reply::error("NOPROTO unsupported protocol version"))?;
        }
        let mut place = 2;
        while place < arguments.len() {
            let option = arguments.at(place);
            let following = arguments.len() - place - 1;
            match option.to_ascii_uppercase().as_slice() {
                b"AUTH" if following >= 2 => {
                    let reply = self.log_in(arguments.at(place + 1), arguments.at(place + 2));
                    if reply != Reply::OK {
                        return Err(reply);
                    }
                    place += 3;
                }
                b"SETNAME" if following >= 1 => {
                    self.set_name(arguments.at(place + 1))?;
                    place += 2;
                }
                _ => {
                    let option = String::from_utf8_lossy(option);
                    let text = format!("ERR Syntax error in HELLO option '{option}'");
                    return Err(Reply::Error(text.into()));
                }
            }
        }
        if !self.client.is_trusted {
            return Err(Reply::error(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
            ));
        }
        self.client.version = version;
        let facts = [
            ("server", Reply::text("redis")),
            ("version", Reply::text(REDIS_VERSION)),
            ("proto", Reply::Integer(version.into())),
            ("id", Reply::Integer(self.id as i64)),
            ("mode", Reply::text("standalone")),
            ("role", Reply::text("master")),
            ("modules", Reply::Array(Vec::new())),
        ];
        let facts = facts.into_iter();
        Ok(Reply::Map(
            facts.map(|(name, it)| (Reply::text(name), it)).collect(),
        ))
    }

    fn set_name(&mut self, name: &[u8]) -> Result<Reply, Reply> {
        if !name.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
            return Err(Reply::error(
                "ERR Client names cannot contain spaces, newlines or special characters.",
            ));
        }
        self.client.name = name.into();
        Ok(Reply::OK)
    }

    /// `CLIENT`
    fn describe(&mut self, call: &Call) -> Reply {
        let arguments = call.arguments;
        let subcommand = arguments.at(1).to_ascii_lowercase();
        match (subcommand.as_slice(), arguments.len()) {
            (b"id", 2) => Reply::Integer(self.id as i64),
            (b"getname", 2) if self.client.name.is_empty() => Reply::Nil,
            (b"getname", 2) => Reply::Bytes(self.client.name.clone()),
            (b"setname", 3) => self.set_name(arguments.at(2)).unwrap_or_else(|error| error),
            // Clients name their library and its version.
            (b"setinfo", 4) => Reply::OK,
            (b"info", 2) | (b"list", _) => {
                let (id, version) = (self.id, self.client.version);
                let name = String::from_utf8_lossy(&self.client.name);
                Reply::Text(format!(
                    "id={id} name={name} db=0 resp={version} user=default\n"
                ))
            }
            _ => call.unknown_subcommand(),
        }
    }

    /// `CONFIG`
    fn configuration(&self, call: &Call) -> Reply {
        match (call.word(1).as_str(), call.word(2).as_str()) {
            ("GET", _) => {}
            // All events are on, and some frameworks do not begin without this.
            ("SET", "NOTIFY-KEYSPACE-EVENTS") => return Reply::OK,
            ("SET", _) => {
                return Reply::error(
                    "ERR the limits are fixed while a member runs: change its options, and restart it",
                );
            }
            _ => return call.unknown_subcommand(),
        }
        let options = [
            ("appendonly", "yes".into()),
            ("databases", "1".into()),
            ("maxmemory", self.settings.limits.memory.to_string()),
            ("maxmemory-policy", "noeviction".into()),
            ("proto-max-bulk-len", self.settings.limits.value.to_string()),
            ("save", String::new()),
        ];
        if call.arguments.size() > CONFIG_PATTERNS {
            return Reply::error("ERR the patterns have more than 8 KiB: use CONFIG GET *");
        }
        let patterns = call.arguments.iter().skip(2);
        let patterns: Vec<_> = patterns.map(<[u8]>::to_ascii_lowercase).collect();
        let is_wanted = |name: &str| {
            let mut patterns = patterns.iter();
            patterns.any(|it| matches(it, name.as_bytes(), &mut Budget::default()) == Ok(true))
        };
        let wanted = options.into_iter().filter(|(name, _)| is_wanted(name));
        Reply::Map(
            wanted
                .map(|(name, value)| (Reply::text(name), Reply::text(&value)))
                .collect(),
        )
    }
}

/// Compares in a time that tells nothing about the password but its length.
fn is_same(expected: &[u8], given: &[u8]) -> bool {
    let pairs = expected.iter().zip(given);
    let difference = pairs.fold(0, |difference, (a, b)| difference | (a ^ b));
    expected.len() == given.len() && difference == 0
}

/// `SCRIPT`
fn script(call: &Call, scripts: &mut Scripts) -> Reply {
    match (call.word(1).as_str(), call.len()) {
        ("LOAD", 3) => scripts
            .load(call.arguments.at(2))
            .map_or_else(|error| error, |name| Reply::text(&name)),
        ("EXISTS", 3..) => {
            let names = call.arguments.iter().skip(2);
            Reply::Array(
                names
                    .map(|name| Reply::count(scripts.has(name).into()))
                    .collect(),
            )
        }
        ("FLUSH", 2 | 3) => {
            scripts.clear();
            Reply::OK
        }
        _ => call.unknown_subcommand(),
    }
}

/// `COMMAND`
fn commands(call: &Call) -> Reply {
    let subcommand = call.arguments.at(1).to_ascii_lowercase();
    match subcommand.as_slice() {
        b"" => Reply::Array(COMMANDS.iter().map(description).collect()),
        b"count" => Reply::count(COMMANDS.len()),
        b"list" => Reply::Array(COMMANDS.iter().map(|spec| Reply::text(spec.name)).collect()),
        b"info" if call.len() * description(&COMMANDS[0]).size() > ANSWER => too_large(),
        b"info" => {
            let names = call.arguments.iter().skip(2);
            Reply::Array(
                names
                    .map(|name| find(name).map_or(Reply::Nil, description))
                    .collect(),
            )
        }
        // Redis' own client shows them as hints while one types.
        b"docs" => Reply::Map(Vec::new()),
        _ => call.unknown_subcommand(),
    }
}

fn description(spec: &Spec) -> Reply {
    let flag = match spec.kind {
        Kind::Write(_) => "write",
        Kind::Read(_) => "readonly",
        Kind::Own(_) => "fast",
    };
    let (first, last, step) = spec.keys;
    let number = |number: i8| Reply::Integer(number.into());
    Reply::Array(vec![
        Reply::text(spec.name),
        number(spec.arity),
        Reply::Array(vec![Reply::Status(flag.into())]),
        number(first),
        number(last),
        number(step),
        // Categories for access rules, hints, more about keys, and subcommands.
        Reply::Array(Vec::new()),
        Reply::Array(Vec::new()),
        Reply::Array(Vec::new()),
        Reply::Array(Vec::new()),
    ])
}
