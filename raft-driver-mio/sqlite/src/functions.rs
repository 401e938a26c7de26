//! Replaces the SQL functions whose results depend on the host. The authorizer could not refuse
//! them, because it does not see the functions in a column's default.

use std::sync::{Arc, Mutex};

use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{ToSqlOutput::Borrowed, Value, Value::Blob};
use rusqlite::{Connection, Result, params_from_iter};

use crate::{errors::refuse, sql::State, sql::select};

/// The date functions count as deterministic, but some arguments read the clock or the time zone.
const IMPURE: &str = "SELECT name, narg FROM pragma_function_list
    WHERE type = 's' AND NOT flags & 0x800 -- SQLITE_DETERMINISTIC
    OR name IN ('date', 'time', 'datetime', 'julianday', 'unixepoch', 'strftime', 'timediff')";
const REFUSED: &str = "is not deterministic: pass its value as a parameter";
const TIME_ZONE: &str = "a write cannot use the host's time zone: use an offset, as in '+2 hours'";
/// SQLite's own limit on the size of a value.
const MAX_BLOB: usize = 1_000_000_000;

pub(crate) fn replace(db: &Connection, state: &Arc<Mutex<State>>) -> Result<()> {
    let originals = Arc::new(Mutex::new(Connection::open_in_memory()?));
    for (name, arity) in select::<(String, i32)>(db, IMPURE, |row| row.try_into())? {
        let (key, state, originals) = (name.clone(), state.clone(), originals.clone());
        let function = move |call: &Context| {
            let State { seed, now, .. } = &mut *state.lock().unwrap();
            let date = |name, now| date(&originals.lock().unwrap(), name, call, now);
            match (name.as_str(), seed, *now) {
                // As in SQLite, `abs(random())` cannot overflow.
                ("random", Some(seed), _) => Ok((random(seed) as i64).max(-i64::MAX).into()),
                ("randomblob", Some(seed), _) => match call.get::<f64>(0)?.max(1.0) as usize {
                    size @ ..=MAX_BLOB => Ok(Blob((0..size).map(|_| random(seed) as u8).collect())),
                    _ => refuse("string or blob too big"),
                },
                ("current_timestamp", _, Some(now)) => date("datetime", now),
                ("current_date" | "current_time", _, Some(now)) => date(&name[8..], now),
                ("date" | "time" | "datetime" | "julianday", _, Some(now)) => date(&name, now),
                ("unixepoch" | "strftime" | "timediff", _, Some(now)) => date(&name, now),
                _ => refuse(&format!("{name}() {REFUSED}")),
            }
        };
        // Without the flag `DETERMINISTIC`, SQLite keeps them out of indexes, which 'now' corrupts.
        db.create_scalar_function(&*key, arity, FunctionFlags::SQLITE_UTF8, function)?;
    }
    Ok(())
}

/// Each number seeds the next. Unlike those of a library, they cannot change with an upgrade.
fn random(seed: &mut u64) -> u64 {
    let mix = |it: u64| (it ^ (it >> 31) ^ 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    *seed = mix(mix(mix(*seed))).rotate_left(32);
    *seed
}

/// Calls SQLite's own date function, with the command's time wherever it would read the clock.
fn date(originals: &Connection, name: &str, call: &Context, millis: u64) -> Result<Value> {
    let mut now = originals.prepare_cached("SELECT datetime(?, 'unixepoch', 'subsec')")?;
    let now: String = now.query_row([millis as f64 / 1000.0], |row| row.get(0))?;
    let mut values = Vec::from_iter((0..call.len()).map(|it| Borrowed(call.get_raw(it))));
    let time = usize::from(name == "strftime");
    for index in time..call.len() {
        // SQLite also reads a blob as text, and only up to a zero byte.
        let bytes = call.get_raw(index).as_bytes().unwrap_or_default();
        let word = bytes.split(|it| *it == 0).next().unwrap_or_default();
        let is_time = index == time || name == "timediff";
        match &word.to_ascii_lowercase()[..] {
            b"localtime" | b"utc" if !is_time => return refuse(TIME_ZONE),
            b"now" | b"subsec" | b"subsecond" if is_time => values[index] = now.clone().into(),
            _ => continue,
        }
        // As a time, 'subsec' is short for 'now', 'subsec'.
        let is_short = !word.eq_ignore_ascii_case(b"now") && name != "timediff";
        values.extend(is_short.then(|| "subsec".into()));
    }
    values.extend((call.len() == time).then(|| now.into()));
    let sql = format!("SELECT {name}({})", vec!["?"; values.len()].join(","));
    (originals.prepare_cached(&sql)?).query_row(params_from_iter(values), |row| row.get(0))
}
