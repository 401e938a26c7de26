//! Parses the arguments of each command into a [`Write`] or a [`Read`].

use super::call::{Call, Parsed};
use super::command::{Expiry, Only, Read, Set, When, Write};
use super::reply::Reply;
use super::store::SECTIONS;

const SYNTAX: Reply = Reply::error("ERR syntax error");

fn wrong_number(name: &str) -> Reply {
    Reply::Error(format!("ERR wrong number of arguments for '{name}' command").into())
}

pub(crate) fn set(call: &Call) -> Parsed<Write> {
    let mut set = Set {
        key: call.key(1),
        value: call.bytes(2),
        expiry: Expiry::Never,
        when: When::Always,
        get: false,
    };
    let mut time = None;
    let mut position = 3;
    while position < call.len() {
        let option = call.word(position);
        let has_value = position + 1 < call.len();
        match (option.as_str(), &set.when, &time) {
            ("GET", ..) => set.get = true,
            ("NX", When::Always | When::Missing, _) => set.when = When::Missing,
            ("XX", When::Always | When::Exists, _) => set.when = When::Exists,
            ("IFEQ", When::Always, _) if has_value => {
                position += 1;
                set.when = When::Equal(call.bytes(position));
            }
            ("IFNE", When::Always, _) if has_value => {
                position += 1;
                set.when = When::Differs(call.bytes(position));
            }
            ("KEEPTTL", _, None) => set.expiry = Expiry::Keep,
            ("EX" | "PX" | "EXAT" | "PXAT", _, None)
                if has_value && set.expiry == Expiry::Never =>
            {
                position += 1;
                time = Some((position, option));
            }
            _ => return Err(SYNTAX),
        }
        position += 1;
    }
    if let Some((position, unit)) = time {
        set.expiry = call.time(position, &unit)?;
    }
    Ok(Write::Set(set))
}

/// `SETEX` and `PSETEX`
pub(crate) fn set_expiring(call: &Call) -> Parsed<Write> {
    let unit = if call.name() == "setex" { "EX" } else { "PX" };
    Ok(Write::Set(Set {
        key: call.key(1),
        value: call.bytes(3),
        expiry: call.time(2, unit)?,
        when: When::Always,
        get: false,
    }))
}

/// `GETSET`
pub(crate) fn get_and_set(call: &Call) -> Parsed<Write> {
    Ok(Write::Set(Set {
        key: call.key(1),
        value: call.bytes(2),
        expiry: Expiry::Never,
        when: When::Always,
        get: true,
    }))
}

/// `SETNX`, which replies like `MSETNX`.
pub(crate) fn set_new(call: &Call) -> Parsed<Write> {
    Ok(Write::SetMany {
        pairs: vec![(call.key(1), call.bytes(2))],
        expiry: Expiry::Never,
        when: When::Missing,
        counts: false,
    })
}

/// `MSET` and `MSETNX`
pub(crate) fn set_many(call: &Call) -> Parsed<Write> {
    if call.len().is_multiple_of(2) {
        return Err(wrong_number(&call.name()));
    }
    let positions = (1..call.len()).step_by(2);
    Ok(Write::SetMany {
        pairs: positions
            .map(|position| (call.key(position), call.bytes(position + 1)))
            .collect(),
        expiry: Expiry::Never,
        when: match call.name().as_str() {
            "msetnx" => When::Missing,
            _ => When::Always,
        },
        counts: false,
    })
}

pub(crate) fn append(call: &Call) -> Parsed<Write> {
    Ok(Write::Append {
        key: call.key(1),
        value: call.bytes(2),
    })
}

pub(crate) fn publish(call: &Call) -> Parsed<Write> {
    Ok(Write::Publish {
        channel: call.bytes(1),
        message: call.bytes(2),
    })
}

/// `DEL` and `UNLINK`
pub(crate) fn delete(call: &Call) -> Parsed<Write> {
    Ok(Write::Delete {
        keys: call.keys(),
        when: When::Always,
    })
}

/// `DELEX`
pub(crate) fn delete_if(call: &Call) -> Parsed<Write> {
    let when = match (call.len(), call.word(2).as_str()) {
        (2, _) => When::Always,
        (4, "IFEQ") => When::Equal(call.bytes(3)),
        (4, "IFNE") => When::Differs(call.bytes(3)),
        (4, _) => return Err(SYNTAX),
        _ => return Err(wrong_number("delex")),
    };
    let keys = vec![call.key(1)];
    Ok(Write::Delete { keys, when })
}

/// `DELIFEQ`
pub(crate) fn delete_if_equal(call: &Call) -> Parsed<Write> {
    Ok(Write::Delete {
        keys: vec![call.key(1)],
        when: When::Equal(call.bytes(2)),
    })
}

/// `GETDEL`
pub(crate) fn take(call: &Call) -> Parsed<Write> {
    Ok(Write::Take { key: call.key(1) })
}

/// `INCR` and `INCRBY`
pub(crate) fn increase(call: &Call) -> Parsed<Write> {
    let by = if call.len() == 2 { 1 } else { call.integer(2)? };
    let key = call.key(1);
    Ok(Write::Add { key, by })
}

/// `DECR` and `DECRBY`
pub(crate) fn decrease(call: &Call) -> Parsed<Write> {
    let by = if call.len() == 2 { 1 } else { call.integer(2)? };
    let by = by.checked_neg();
    Ok(Write::Add {
        key: call.key(1),
        by: by.ok_or(Reply::error("ERR decrement would overflow"))?,
    })
}

/// `EXPIRE`, `PEXPIRE`, `EXPIREAT` and `PEXPIREAT`
pub(crate) fn expire(call: &Call) -> Parsed<Write> {
    let mut nx = false;
    let mut xx = false;
    let mut gt = false;
    let mut lt = false;
    for position in 3..call.len() {
        match call.word(position).as_str() {
            "NX" => nx = true,
            "XX" => xx = true,
            "GT" => gt = true,
            "LT" => lt = true,
            _ => {
                let option = String::from_utf8_lossy(call.arguments.at(position));
                return Err(Reply::Error(
                    format!("ERR Unsupported option {option}").into(),
                ));
            }
        }
    }
    if nx && (xx || gt || lt) {
        return Err(Reply::error(
            "ERR NX and XX, GT or LT options at the same time are not compatible",
        ));
    }
    let unit = match call.name().as_str() {
        "expire" => "EX",
        "pexpire" => "PX",
        "expireat" => "EXAT",
        _ => "PXAT",
    };
    Ok(Write::Expire {
        only: match (nx, xx, gt, lt) {
            (_, _, true, true) => {
                return Err(Reply::error(
                    "ERR GT and LT options at the same time are not compatible",
                ));
            }
            (_, _, true, _) => Only::Earlier,
            (_, true, _, true) => Only::WithLater,
            (_, _, _, true) => Only::Later,
            (_, true, ..) => Only::With,
            (true, ..) => Only::Without,
            _ => Only::Always,
        },
        key: call.key(1),
        expiry: call.any_time(2, unit)?,
        when: When::Always,
        get: false,
    })
}

pub(crate) fn persist(call: &Call) -> Parsed<Write> {
    Ok(Write::Expire {
        key: call.key(1),
        expiry: Expiry::Never,
        when: When::Always,
        only: Only::With,
        get: false,
    })
}

/// `GETEX`
pub(crate) fn get_and_expire(call: &Call) -> Parsed<Write> {
    let option = call.word(2);
    let expiry = match (call.len(), option.as_str()) {
        (2, _) => return Ok(Write::Read(Read::Get(call.key(1)))),
        (3, "PERSIST") => Expiry::Never,
        (4, "EX" | "PX" | "EXAT" | "PXAT") => call.time(3, &option)?,
        _ => return Err(SYNTAX),
    };
    Ok(Write::Expire {
        key: call.key(1),
        expiry,
        when: When::Always,
        only: Only::Always,
        get: true,
    })
}

/// `TTL`, `PTTL`, `EXPIRETIME` and `PEXPIRETIME`
pub(crate) fn expiry(call: &Call) -> Parsed<Read> {
    let name = call.name();
    Ok(Read::Expiry {
        key: call.key(1),
        in_seconds: !name.starts_with('p'),
        since_1970: name.ends_with("expiretime"),
    })
}

/// `FLUSHALL` and `FLUSHDB`
pub(crate) fn flush(call: &Call) -> Parsed<Write> {
    match (call.len(), call.word(1).as_str()) {
        (1, _) | (2, "SYNC" | "ASYNC") => Ok(Write::Flush),
        _ => Err(SYNTAX),
    }
}

pub(crate) fn info(call: &Call) -> Parsed<Read> {
    let mut named = [None; SECTIONS.len()];
    for word in call.arguments.iter() {
        if let Some(position) = SECTIONS
            .iter()
            .position(|section| word.eq_ignore_ascii_case(section.as_bytes()))
        {
            named[position] = Some(SECTIONS[position]);
        }
    }
    // An empty list would select every section, so unknown names must leave a placeholder.
    let unknown = (call.len() > 1).then_some("");
    let sections = named.into_iter().flatten().chain(unknown);
    Ok(Read::Info(sections.map(String::from).collect()))
}

pub(crate) fn cursor(text: &[u8]) -> Parsed<u64> {
    let cursor = std::str::from_utf8(text).ok();
    let cursor = cursor.and_then(|cursor| cursor.parse().ok());
    cursor.ok_or(Reply::error("ERR invalid cursor"))
}

pub(crate) fn scan(call: &Call) -> Parsed<Read> {
    let cursor = cursor(call.arguments.at(1))?;
    let mut count = 10;
    let mut pattern = "*".into();
    let mut has_strings = true;
    for position in (2..call.len()).step_by(2) {
        let has_value = position + 1 < call.len();
        match call.word(position).as_str() {
            "COUNT" if has_value => count = call.integer(position + 1)?,
            "MATCH" if has_value => pattern = call.bytes(position + 1),
            "TYPE" if has_value => has_strings = call.word(position + 1) == "STRING",
            _ => return Err(SYNTAX),
        }
        if count < 1 {
            return Err(SYNTAX);
        }
    }
    Ok(Read::Scan {
        cursor,
        count: count as u64,
        // All values are strings. For any other type, use an empty character class, which matches
        // no key.
        pattern: if has_strings { pattern } else { "[]".into() },
    })
}
