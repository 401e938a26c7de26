//! Per-client state, such as authentication and the open transaction, and the commands that change
//! it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use subtle::ConstantTimeEq;

use crate::budget::Budget;
use crate::bytes::Bytes;
use crate::call::Call;
use crate::command::Write;
use crate::limits::Limits;
use crate::reply::Reply;
use crate::request::integer;
use crate::shared::Shared;
use crate::store::REDIS_VERSION;
use crate::table::{Kind, Own, Spec};

use super::own::{commands, configuration, script};
use super::scan::KeysView;
use super::sentinel::{self, Master, Port};
use super::steps::{Step, Work};
use super::subscriptions::Subscriptions;
use super::transaction::{Queue, Watched};

const TOO_OLD: Reply =
    Reply::error("ERR RAFT RAISE needs store_version 2: start or upgrade all members");

/// The settings for all connections of a member.
#[derive(Clone, Default)]
pub struct Settings {
    /// The limits for each client.
    pub limits: Limits,
    /// The password of the user `default`. Without a password, every client may run every command.
    pub password: Option<String>,
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings")
            .field("limits", &self.limits)
            .field("password", &self.password.as_ref().map(|_| ..))
            .finish()
    }
}

#[derive(Debug)]
pub(super) struct Client {
    id: u64,
    settings: Arc<Settings>,
    /// The Unix time at which it was first served.
    pub(super) connected_at: Option<Duration>,
    /// The connection closes after the pending replies have been sent.
    pub(super) is_closing: bool,
    pub(super) is_authenticated: bool,
    /// The RESP version, 2 or 3.
    pub(super) version: u8,
    name: Bytes,
    pub(super) watched: Watched,
    /// False after a rejected `SELECT`.
    pub(super) has_database: bool,
    /// The commands queued since `MULTI`.
    pub(super) queue: Option<Queue>,
    pub(super) subscriptions: Subscriptions,
    pub(super) copy: Option<KeysView>,
    pub(super) port: Port,
    /// Set once the client has asked for the master, or has subscribed to its changes.
    pub(super) master: Option<Box<Master>>,
}

impl Client {
    pub(super) fn new(id: u64, settings: Arc<Settings>) -> Self {
        Client {
            id,
            connected_at: None,
            is_closing: false,
            is_authenticated: settings.password.is_none(),
            version: 2,
            name: Bytes::default(),
            watched: Watched::default(),
            has_database: true,
            queue: None,
            subscriptions: Subscriptions::default(),
            copy: None,
            port: Port::Store,
            master: None,
            settings,
        }
    }

    pub(super) fn limits(&self) -> &Limits {
        &self.settings.limits
    }

    pub(super) fn memory(&self) -> usize {
        self.name.len()
            + self.queue.as_ref().map_or(0, |queue| queue.size)
            + self.watched.memory()
            + self.subscriptions.memory
    }

    /// `EXEC`
    pub(super) fn execute(&mut self, call: &Call, shared: &Shared) -> Result<Step, Reply> {
        let queue = self
            .queue
            .take()
            .ok_or(Reply::error("ERR EXEC without MULTI"))?;
        let watched = std::mem::take(&mut self.watched);
        queue.execute(watched, call, |spec, call, budget| {
            self.parse(spec, call, shared, budget)
        })
    }

    /// Rejects a command before it runs. This also aborts the enclosing transaction.
    pub(super) fn reject(&mut self, error: Reply) -> Step {
        if let Some(queue) = &mut self.queue {
            queue.is_broken = true;
        }
        Step::done(error)
    }

    /// Remembers a rejected `SELECT` or `WATCH`. Many clients continue after an error, and their
    /// next commands must not run in the wrong database or without the guard that they asked for.
    pub(super) fn note_rejected(&mut self, command: &[u8]) {
        self.has_database &= !command.eq_ignore_ascii_case(b"select");
        self.watched.is_broken |= command.eq_ignore_ascii_case(b"watch");
    }

    /// A command that does not need the store runs at once, and its work is charged to `budget`.
    pub(super) fn parse(
        &mut self,
        spec: &Spec,
        call: &Call,
        shared: &Shared,
        budget: &mut Budget,
    ) -> Work {
        let work = match spec.kind {
            Kind::Write(parse) => parse(call).map(|write| match write {
                Write::Read(read) => Work::Read(read),
                // Reject it here. A rejected proposal would also fail the commands of other clients
                // in the same batch.
                Write::Raise(_) if shared.has_version_1_member() => Work::Done(TOO_OLD),
                write => Work::Write(write),
            }),
            Kind::Read(_) if self.port != Port::Store && spec.name == "info" => {
                Ok(Work::Done(sentinel::info(call, shared.leader())))
            }
            Kind::Read(parse) => parse(call).map(Work::Read),
            Kind::Own(own) => Ok(Work::Done(self.run_own(own, call, shared, budget))),
        };
        work.unwrap_or_else(Work::Done)
    }

    fn run_own(&mut self, own: Own, call: &Call, shared: &Shared, budget: &mut Budget) -> Reply {
        match own {
            Own::Auth => self.authenticate(call),
            Own::Client => self.describe(call),
            Own::Command => commands(call),
            Own::Config => configuration(call, self.limits(), budget),
            Own::Discard => match self.queue.take() {
                Some(_) => {
                    self.watched.clear();
                    Reply::OK
                }
                None => Reply::error("ERR DISCARD without MULTI"),
            },
            Own::Echo => Reply::Bytes(call.bytes(1)),
            // The caller handles these.
            Own::Exec | Own::Follow | Own::Subscribe => Reply::Nil,
            Own::Hello => self.hello(call).unwrap_or_else(|error| error),
            Own::Multi if self.queue.is_some() => Reply::error("ERR MULTI calls can not be nested"),
            Own::Multi => {
                self.queue = Some(Queue::default());
                Reply::OK
            }
            Own::Ping => match call.arguments.len() {
                1 | 2 if self.subscriptions.len() > 0 && self.version == 2 => {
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
                let new = Client::new(self.id, Arc::clone(&self.settings));
                let old = std::mem::replace(self, new);
                self.port = old.port;
                self.connected_at = old.connected_at;
                Reply::Status("RESET".into())
            }
            Own::Role => sentinel::role(call, self.port),
            Own::Sentinel => {
                self.note_master(call, shared);
                sentinel::reply(call, shared.leader(), self.port)
            }
            Own::Script => script(call, &mut shared.scripts()),
            // Any database other than 0 has already been rejected.
            Own::Select => {
                self.has_database = true;
                Reply::OK
            }
            Own::Time => {
                let seconds = call.unix.as_secs().to_string();
                let micros = call.unix.subsec_micros().to_string();
                Reply::Array(vec![Reply::text(&seconds), Reply::text(&micros)])
            }
            Own::Unsubscribe => {
                let are_patterns = call.word(0).starts_with('P');
                self.subscriptions.remove(call, are_patterns)
            }
            Own::Unwatch => {
                self.watched.clear();
                Reply::OK
            }
            Own::Watch => Reply::error("ERR WATCH inside MULTI is not allowed"),
        }
    }

    /// Remembers the master when a client first asks for it. If it changes before the client's
    /// subscription begins, the client is then still told.
    pub(super) fn note_master(&mut self, call: &Call, shared: &Shared) {
        if self.master.is_none() {
            self.master = Master::current(call.members, shared.leader()).map(Box::new);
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
            // Timing reveals nothing about the password except its length.
            Some(expected) => expected.as_bytes().ct_eq(password).into(),
            None => true,
        };
        if user != b"default" || !is_right {
            return Reply::error("WRONGPASS invalid username-password pair or user is disabled.");
        }
        self.is_authenticated = true;
        Reply::OK
    }

    /// `HELLO`
    fn hello(&mut self, call: &Call) -> Result<Reply, Reply> {
        let arguments = call.arguments;
        let mut version = self.version;
        if arguments.len() > 1 {
            let wanted = integer(arguments.at(1)).ok_or(Reply::error(
                "ERR Protocol version is not an integer or out of range",
            ))?;
            let known = u8::try_from(wanted)
                .ok()
                .filter(|version| matches!(version, 2 | 3));
            version = known.ok_or(Reply::error("NOPROTO unsupported protocol version"))?;
        }
        let mut position = 2;
        while position < arguments.len() {
            let option = arguments.at(position);
            let following = arguments.len() - position - 1;
            match option.to_ascii_uppercase().as_slice() {
                b"AUTH" if following >= 2 => {
                    let reply = self.log_in(arguments.at(position + 1), arguments.at(position + 2));
                    if reply != Reply::OK {
                        return Err(reply);
                    }
                    position += 3;
                }
                b"SETNAME" if following >= 1 => {
                    self.set_name(arguments.at(position + 1))?;
                    position += 2;
                }
                _ => {
                    let option = String::from_utf8_lossy(option);
                    let text = format!("ERR Syntax error in HELLO option '{option}'");
                    return Err(Reply::Error(text.into()));
                }
            }
        }
        if !self.is_authenticated {
            return Err(Reply::error(
                "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
            ));
        }
        self.version = version;
        let mode = match self.port {
            Port::Store => "standalone",
            Port::Sentinel { .. } => "sentinel",
        };
        let facts = [
            ("server", Reply::text("redis")),
            ("version", Reply::text(REDIS_VERSION)),
            ("proto", Reply::Integer(version.into())),
            ("id", Reply::Integer(self.id as i64)),
            ("mode", Reply::text(mode)),
            ("role", Reply::text("master")),
            ("modules", Reply::Array(Vec::new())),
        ];
        let facts = facts.into_iter();
        Ok(Reply::Map(
            facts
                .map(|(name, reply)| (Reply::text(name), reply))
                .collect(),
        ))
    }

    fn set_name(&mut self, name: &[u8]) -> Result<Reply, Reply> {
        if !name.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
            return Err(Reply::error(
                "ERR Client names cannot contain spaces, newlines or special characters.",
            ));
        }
        self.name = name.into();
        Ok(Reply::OK)
    }

    /// `CLIENT`
    fn describe(&mut self, call: &Call) -> Reply {
        let arguments = call.arguments;
        let subcommand = arguments.at(1).to_ascii_lowercase();
        match (subcommand.as_slice(), arguments.len()) {
            (b"id", 2) => Reply::Integer(self.id as i64),
            (b"getname", 2) if self.name.is_empty() => Reply::Nil,
            (b"getname", 2) => Reply::Bytes(self.name.clone()),
            (b"setname", 3) => self.set_name(arguments.at(2)).unwrap_or_else(|error| error),
            // Clients report the name and version of their library.
            (b"setinfo", 4) => Reply::OK,
            (b"info", 2) | (b"list", _) => Reply::Text(self.info(call.unix)),
            _ => call.unknown_subcommand(),
        }
    }

    /// Some libraries fail if one of these numbers is missing, even those of Redis's own buffers.
    fn info(&self, unix: Duration) -> String {
        let id = self.id;
        let version = self.version;
        let name = String::from_utf8_lossy(&self.name);
        let age = unix.saturating_sub(self.connected_at.unwrap_or(unix));
        let (channels, patterns) = self.subscriptions.counts();
        format!(
            "id={id} name={name} age={} idle=0 db=0 sub={channels} psub={patterns} multi=-1 \
             qbuf=0 qbuf-free=0 argv-mem=0 obl=0 oll=0 omem=0 tot-mem={} resp={version} \
             user=default\n",
            age.as_secs(),
            self.memory()
        )
    }
}
