//! Commands that depend on neither the store nor the client's state: `CONFIG`, `SCRIPT` and
//! `COMMAND`.

use crate::budget::{Budget, too_large};
use crate::call::Call;
use crate::limits::{Limits, MAX_REPLY_BYTES};
use crate::reply::Reply;
use crate::scripts::Scripts;
use crate::store::matches;
use crate::table::{COMMANDS, Kind, Spec, find};

/// The maximum size of a `CONFIG GET`, in bytes. It bounds the work, because every pattern is
/// matched against every option.
const MAX_CONFIG_GET_BYTES: usize = 8 * 1024;

/// `CONFIG`. Only a transaction can exhaust the budget, and it is then discarded.
pub(super) fn configuration(call: &Call, limits: &Limits, budget: &mut Budget) -> Reply {
    match (call.word(1).as_str(), call.word(2).as_str()) {
        ("GET", _) => {}
        // All events are always enabled, and some frameworks refuse to start if this command fails.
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
        ("maxmemory", limits.memory.to_string()),
        ("maxmemory-policy", "noeviction".into()),
        ("proto-max-bulk-len", limits.value.to_string()),
        ("save", String::new()),
    ];
    if call.arguments.size() > MAX_CONFIG_GET_BYTES {
        return Reply::error("ERR the patterns have more than 8 KiB: use CONFIG GET *");
    }
    let patterns = call.arguments.iter().skip(2);
    let patterns: Vec<_> = patterns.map(<[u8]>::to_ascii_lowercase).collect();
    let mut is_wanted = |name: &str| {
        let mut patterns = patterns.iter();
        patterns.any(|pattern| matches(pattern, name.as_bytes(), budget) == Ok(true))
    };
    let wanted = options.into_iter().filter(|(name, _)| is_wanted(name));
    Reply::Map(
        wanted
            .map(|(name, value)| (Reply::text(name), Reply::text(&value)))
            .collect(),
    )
}

/// `SCRIPT`
pub(super) fn script(call: &Call, scripts: &mut Scripts) -> Reply {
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
pub(super) fn commands(call: &Call) -> Reply {
    let subcommand = call.arguments.at(1).to_ascii_lowercase();
    match subcommand.as_slice() {
        b"" => Reply::Array(COMMANDS.iter().map(description).collect()),
        b"count" => Reply::count(COMMANDS.len()),
        b"list" => Reply::Array(COMMANDS.iter().map(|spec| Reply::text(spec.name)).collect()),
        b"info" if call.len() * description(&COMMANDS[0]).size() > MAX_REPLY_BYTES => too_large(),
        b"info" => {
            let names = call.arguments.iter().skip(2);
            Reply::Array(
                names
                    .map(|name| find(name).map_or(Reply::Nil, description))
                    .collect(),
            )
        }
        // `redis-cli` requests these to show hints while the user types.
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
        // ACL categories, tips, key specifications and subcommands.
        Reply::Array(Vec::new()),
        Reply::Array(Vec::new()),
        Reply::Array(Vec::new()),
        Reply::Array(Vec::new()),
    ])
}
