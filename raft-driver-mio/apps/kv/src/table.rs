//! The table of supported commands.

use super::call::{Call, Parsed};
use super::command::{Read, Write};
use super::parse;
use super::reply::Reply;
use super::request::Arguments;
use super::store::LAST_TERM;

/// The name, arity and key positions of a command, and how it is run.
#[derive(Debug)]
pub(crate) struct Spec {
    pub(crate) name: &'static str,
    code: u128,
    /// The number of arguments, including the name. As in Redis, `-n` means at least `n`.
    pub(crate) arity: i8,
    /// The positions of the first and last key, and the step between keys. A negative position
    /// counts from the end.
    pub(crate) keys: (i8, i8, i8),
    pub(crate) kind: Kind,
}

impl Spec {
    /// Whether the command operates on the selected database.
    pub(crate) fn uses_keys(&self) -> bool {
        match self.kind {
            Kind::Own(own) => matches!(own, Own::Watch | Own::Follow),
            Kind::Read(_) | Kind::Write(_) => !matches!(self.name, "info" | "publish"),
        }
    }

    pub(crate) fn has_key_at(&self, position: usize) -> bool {
        let (first, last, step) = self.keys;
        let first = first as usize;
        let step = step.max(1) as usize;
        let is_behind = last >= 0 && position > last as usize;
        first > 0 && position >= first && !is_behind && (position - first).is_multiple_of(step)
    }
}

/// Where a command runs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    /// On every member, through the log.
    Write(fn(&Call) -> Result<Write, Reply>),
    /// On this member's state.
    Read(fn(&Call) -> Result<Read, Reply>),
    /// In the connection.
    Own(Own),
}

/// The commands that a connection handles itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Own {
    Auth,
    Client,
    Command,
    Config,
    Discard,
    Echo,
    Exec,
    Follow,
    Hello,
    Multi,
    Ping,
    Quit,
    Reset,
    Role,
    Script,
    Select,
    Sentinel,
    Subscribe,
    Time,
    Unsubscribe,
    Unwatch,
    Watch,
}

const NONE: (i8, i8, i8) = (0, 0, 0);
const ONE: (i8, i8, i8) = (1, 1, 1);
const ALL: (i8, i8, i8) = (1, -1, 1);
const PAIRS: (i8, i8, i8) = (1, -1, 2);

const fn write(
    name: &'static str,
    arity: i8,
    keys: (i8, i8, i8),
    parse: fn(&Call) -> Result<Write, Reply>,
) -> Spec {
    let kind = Kind::Write(parse);
    Spec {
        name,
        code: code(name.as_bytes()),
        arity,
        keys,
        kind,
    }
}

const fn read(
    name: &'static str,
    arity: i8,
    keys: (i8, i8, i8),
    parse: fn(&Call) -> Result<Read, Reply>,
) -> Spec {
    let kind = Kind::Read(parse);
    Spec {
        name,
        code: code(name.as_bytes()),
        arity,
        keys,
        kind,
    }
}

const fn own(name: &'static str, arity: i8, keys: (i8, i8, i8), own: Own) -> Spec {
    let kind = Kind::Own(own);
    Spec {
        name,
        code: code(name.as_bytes()),
        arity,
        keys,
        kind,
    }
}

/// Sorted by name, for binary search.
pub(crate) static COMMANDS: &[Spec] = &[
    write("append", 3, ONE, parse::append),
    own("auth", -2, NONE, Own::Auth),
    own("client", -2, NONE, Own::Client),
    own("command", -1, NONE, Own::Command),
    own("config", -2, NONE, Own::Config),
    read("dbsize", 1, NONE, |_| Ok(Read::Size)),
    write("decr", 2, ONE, parse::decrease),
    write("decrby", 3, ONE, parse::decrease),
    write("del", -2, ALL, parse::delete),
    write("delex", -2, ONE, parse::delete_if),
    write("delifeq", 3, ONE, parse::delete_if_equal),
    own("discard", 1, NONE, Own::Discard),
    own("echo", 2, NONE, Own::Echo),
    write("eval", -3, (3, -1, 1), |call| call.scripts.by_text(call)),
    write("evalsha", -3, (3, -1, 1), |call| call.scripts.by_name(call)),
    own("exec", 1, NONE, Own::Exec),
    read("exists", -2, ALL, |call| Ok(Read::Exists(call.keys()))),
    write("expire", -3, ONE, parse::expire),
    write("expireat", -3, ONE, parse::expire),
    read("expiretime", 2, ONE, parse::expiry),
    write("flushall", -1, NONE, parse::flush),
    write("flushdb", -1, NONE, parse::flush),
    read("get", 2, ONE, |call| Ok(Read::Get(call.key(1)))),
    write("getdel", 2, ONE, parse::take),
    write("getex", -2, ONE, parse::get_and_expire),
    write("getset", 3, ONE, parse::get_and_set),
    own("hello", -1, NONE, Own::Hello),
    write("incr", 2, ONE, parse::increase),
    write("incrby", 3, ONE, parse::increase),
    read("info", -1, NONE, parse::info),
    read("keys", 2, NONE, |call| Ok(Read::Keys(call.bytes(1)))),
    read("mget", -2, ALL, |call| Ok(Read::GetMany(call.keys()))),
    write("mset", -3, PAIRS, parse::set_many),
    write("msetnx", -3, PAIRS, parse::set_many),
    own("multi", 1, NONE, Own::Multi),
    write("persist", 2, ONE, parse::persist),
    write("pexpire", -3, ONE, parse::expire),
    write("pexpireat", -3, ONE, parse::expire),
    read("pexpiretime", 2, ONE, parse::expiry),
    own("ping", -1, NONE, Own::Ping),
    write("psetex", 4, ONE, parse::set_expiring),
    own("psubscribe", -2, NONE, Own::Subscribe),
    read("pttl", 2, ONE, parse::expiry),
    write("publish", 3, NONE, parse::publish),
    own("punsubscribe", -1, NONE, Own::Unsubscribe),
    own("quit", -1, NONE, Own::Quit),
    write("raft", -2, (2, 2, 1), raft),
    own("reset", 1, NONE, Own::Reset),
    own("role", 1, NONE, Own::Role),
    read("scan", -2, NONE, parse::scan),
    own("script", -2, NONE, Own::Script),
    own("select", 2, NONE, Own::Select),
    own("sentinel", -2, NONE, Own::Sentinel),
    write("set", -3, ONE, parse::set),
    write("setex", 4, ONE, parse::set_expiring),
    write("setnx", 3, ONE, parse::set_new),
    read("strlen", 2, ONE, |call| Ok(Read::Length(call.key(1)))),
    own("subscribe", -2, NONE, Own::Subscribe),
    own("time", 1, NONE, Own::Time),
    read("ttl", 2, ONE, parse::expiry),
    read("type", 2, ONE, |call| Ok(Read::Type(call.key(1)))),
    write("unlink", -2, ALL, parse::delete),
    own("unsubscribe", -1, NONE, Own::Unsubscribe),
    own("unwatch", 1, NONE, Own::Unwatch),
    own("watch", -2, ALL, Own::Watch),
    own("xread", -4, NONE, Own::Follow),
];

/// Finds a command by name, ignoring case.
pub(crate) fn find(name: &[u8]) -> Option<&'static Spec> {
    let at = COMMANDS
        .binary_search_by_key(&code(name), |spec| spec.code)
        .ok()?;
    Some(&COMMANDS[at]).filter(|spec| spec.name.len() == name.len())
}

/// Packs the first 16 letters of a name, in lower case, into a number that sorts like the name.
const fn code(name: &[u8]) -> u128 {
    let mut code = 0;
    let mut at = 0;
    while at < name.len() && at < 16 {
        code |= (name[at].to_ascii_lowercase() as u128) << (120 - 8 * at);
        at += 1;
    }
    code
}

/// Common Redis commands that this store does not support, and what to use instead.
static UNSUPPORTED: &[(&[&str], &str)] = &[
    (
        &["eval_ro", "evalsha_ro", "fcall", "function"],
        "SET with IFEQ, or DELEX",
    ),
    (&["incrbyfloat"], "INCRBY"),
    (
        &["rename", "renamenx", "copy"],
        "GET, SET and DEL between MULTI and EXEC",
    ),
    (
        &[
            "hset",
            "hget",
            "hdel",
            "hgetall",
            "hmset",
            "hmget",
            "hincrby",
            "hexists",
            "lpush",
            "rpush",
            "lpop",
            "rpop",
            "llen",
            "lrange",
            "blpop",
            "brpop",
            "sadd",
            "srem",
            "smembers",
            "sismember",
            "zadd",
            "zrem",
            "zrange",
            "zrangebyscore",
            "xadd",
        ],
        "SET, with one key for each item",
    ),
];

/// A hint for the error about an unknown command.
pub(crate) fn suggestion(name: &[u8]) -> String {
    // The client chooses the length of the name, and the cost of the edit distance grows with it.
    // No command has 32 letters.
    let name = String::from_utf8_lossy(&name[..name.len().min(32)]).to_ascii_lowercase();
    let mut unsupported = UNSUPPORTED.iter();
    if let Some((_, instead)) = unsupported.find(|(names, _)| names.contains(&name.as_str())) {
        return format!("use {instead}");
    }
    let names = COMMANDS.iter().map(|spec| spec.name);
    match names
        .map(|near| (strsim::levenshtein(&name, near), near))
        .min()
    {
        Some((0..=2, near)) => format!("did you mean {}?", near.to_ascii_uppercase()),
        _ => "COMMAND LIST names all commands".into(),
    }
}

type ParseWrite = fn(&Call) -> Parsed<Write>;

/// Extracts the inner command of `RAFT ONCE id command`.
pub(crate) fn once(arguments: &Arguments) -> Parsed<(ParseWrite, Arguments)> {
    let spec = find(arguments.at(3)).filter(|spec| spec.name != "raft");
    match spec.map(|spec| spec.kind) {
        Some(Kind::Write(parse)) => Ok((parse, arguments.from(3))),
        _ => Err(Reply::error(
            "ERR RAFT ONCE needs a command that changes keys",
        )),
    }
}

/// `RAFT INDEX key`, `RAFT LAST`, `RAFT RAISE term` and `RAFT ONCE id command`. The connection runs
/// `RAFT SCAN`, except in a transaction.
fn raft(call: &Call) -> Parsed<Write> {
    match (call.len(), call.word(1).as_str()) {
        (3, "INDEX") => Ok(Write::Read(Read::Index(call.key(2)))),
        (2, "LAST") => Ok(Write::Read(Read::Last)),
        (3, "RAISE") => match u64::try_from(call.integer(2)?) {
            Ok(term @ ..=LAST_TERM) => Ok(Write::Raise(term)),
            _ => Err(Reply::Error(
                format!("ERR the term must be from 0 to {LAST_TERM}").into(),
            )),
        },
        (4.., "ONCE") => {
            let (parse, arguments) = once(call.arguments)?;
            let arguments = &arguments;
            Ok(Write::Once {
                id: call.key(2),
                write: Box::new(parse(&Call { arguments, ..*call })?),
            })
        }
        _ => Err(Reply::error(
            "ERR unknown subcommand: use RAFT INDEX key, RAFT LAST, RAFT RAISE term, RAFT ONCE id command, or RAFT SCAN outside a transaction",
        )),
    }
}
