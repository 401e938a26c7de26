//! Replaces the SQL functions whose results depend on the host. The authorizer could not refuse
//! them, because it does not see the functions in a column's default.

use std::{collections::BTreeMap, sync::Arc, sync::Mutex};

use rand_core::Rng;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, Value::Blob, ValueRef};
use rusqlite::{Connection, Error, Result, params_from_iter};

use super::state::{MAX_VALUE, Run, State};
use crate::store::select;

/// The date functions count as deterministic, but some arguments read the clock or the time zone.
const DATES: &str = "'date', 'time', 'datetime', 'julianday', 'unixepoch', 'strftime', 'timediff'";
const REFUSED: &str = "is not deterministic: pass its value as a parameter";
const TIME_ZONE: &str = "a write cannot use the host's time zone: use an offset, as in '+2 hours'";
/// How many results of date functions are kept, and the size of the largest call among them.
const MAX_CALLS: usize = 256;
const MAX_CALL: usize = 1024;
/// Which of the functions that are not deterministic to replace, as a condition on
/// `pragma_function_list`.
const REPLACED: &str = "builtin AND name NOT IN ('last_insert_rowid', 'changes') OR name IN ('fts3_tokenizer', 'fts5_locale')";

/// The name and the number of arguments of each function to replace, as a new connection has them.
pub(super) fn impure(db: &Connection) -> Result<Vec<(String, i32)>> {
    let sql = format!(
        "SELECT name, narg FROM pragma_function_list WHERE type = 's' AND NOT flags & {} AND ({REPLACED}) OR name IN ({DATES})",
        FunctionFlags::SQLITE_DETERMINISTIC.bits(),
    );
    select(db, &sql, |row| row.try_into())
}

/// Replaces the functions on one connection.
pub(super) fn replace(db: &Connection, state: &Arc<Mutex<State>>) -> Result<()> {
    let dates = Arc::new(Mutex::new(Dates {
        originals: Connection::open_in_memory()?,
        millis: None,
        now: String::new(),
        results: BTreeMap::new(),
        key: Vec::new(),
    }));
    for (name, arity) in impure(db)? {
        let key = name.clone();
        let state = state.clone();
        let dates = dates.clone();
        let function = move |call: &mut Context| {
            let run = &mut state.lock().unwrap().run;
            let result = evaluate(run, &mut dates.lock().unwrap(), &name, call);
            if let Err(Error::UserFunctionError(reason)) = &result {
                run.refusal.get_or_insert(reason.to_string());
            }
            result
        };
        // Without the flag `DETERMINISTIC`, SQLite keeps them out of indexes, which 'now' corrupts.
        db.create_scalar_function(&*key, arity, FunctionFlags::SQLITE_UTF8, function)?;
    }
    Ok(())
}

/// A reader never writes, so it would return zero for each of these. The authorizer cannot refuse
/// them, because it also sees the default of each column that a query reads.
pub(super) fn refuse_counters(db: &Connection, state: &Arc<Mutex<State>>) -> Result<()> {
    for name in ["last_insert_rowid", "changes", "total_changes"] {
        let state = Arc::clone(state);
        db.create_scalar_function(name, 0, FunctionFlags::SQLITE_UTF8, move |_| {
            let reason = format!("{name}() is always 0 in a query, whose connection never writes: use RETURNING in the write, or `Outcome::changes`");
            refuse::<Value>(state.lock().unwrap().run.refusal.get_or_insert(reason))
        })?;
    }
    Ok(())
}

/// Uses the command's clock and random numbers in place of the host's. Without them, their
/// functions are refused.
fn evaluate(run: &mut Run, dates: &mut Dates, name: &str, call: &Context) -> Result<Value> {
    let now = run.inputs.map(|inputs| inputs.0);
    let mut date = |name, now| dates.call(name, call, now);
    match (name, run.generator(), now) {
        // As in SQLite, `abs(random())` cannot overflow.
        ("random", Some(random), _) => Ok((random.next_u64() as i64).max(-i64::MAX).into()),
        ("randomblob", Some(random), _) => match call.get::<f64>(0)?.max(1.0) as usize {
            size if size <= MAX_VALUE => {
                Ok(Blob((0..size).map(|_| random.next_u64() as u8).collect()))
            }
            _ => refuse("string or blob too big"),
        },
        ("current_timestamp", _, Some(now)) => date("datetime", now),
        ("current_date" | "current_time", _, Some(now)) => date(&name[8..], now),
        ("date" | "time" | "datetime" | "julianday", _, Some(now)) => date(name, now),
        ("unixepoch" | "strftime" | "timediff", _, Some(now)) => date(name, now),
        _ => refuse(&format!("{name}() {REFUSED}")),
    }
}

fn refuse<T>(reason: &str) -> Result<T> {
    Err(Error::UserFunctionError(reason.into()))
}

/// SQLite evaluates a function that is not `DETERMINISTIC` for each row, so this keeps the results.
struct Dates {
    originals: Connection,
    /// The time for which the results hold, also as text.
    millis: Option<u64>,
    now: String,
    results: BTreeMap<Vec<u8>, Value>,
    /// The name and the arguments of the current call.
    key: Vec<u8>,
}

impl Dates {
    fn call(&mut self, name: &str, call: &Context, millis: u64) -> Result<Value> {
        if self.millis != Some(millis) {
            let mut now = self
                .originals
                .prepare_cached("SELECT datetime(?, 'unixepoch', 'subsec')")?;
            self.now = now.query_row([millis as f64 / 1000.0], |row| row.get(0))?;
            self.millis = Some(millis);
            self.results.clear();
        }
        self.key.clear();
        self.key.extend(name.as_bytes());
        for value in (0..call.len()).map(|index| call.get_raw(index)) {
            let (kind, number, bytes) = match value {
                ValueRef::Null => (0, 0, &[][..]),
                ValueRef::Integer(number) => (1, number as u64, &[][..]),
                ValueRef::Real(number) => (2, number.to_bits(), &[][..]),
                ValueRef::Text(bytes) => (3, bytes.len() as u64, bytes),
                ValueRef::Blob(bytes) => (4, bytes.len() as u64, bytes),
            };
            if self.key.len() + bytes.len() > MAX_CALL {
                return date(&self.originals, name, call, &self.now);
            }
            self.key.push(kind);
            self.key.extend(number.to_le_bytes());
            self.key.extend(bytes);
        }
        if let Some(result) = self.results.get(&self.key) {
            return Ok(result.clone());
        }
        if self.results.len() == MAX_CALLS {
            self.results.clear();
        }
        let result = date(&self.originals, name, call, &self.now)?;
        self.results.insert(self.key.clone(), result.clone());
        Ok(result)
    }
}

/// Calls SQLite's own date function, with the command's time wherever it would read the clock.
fn date(originals: &Connection, name: &str, call: &Context, now: &str) -> Result<Value> {
    let mut values = Vec::from_iter((0..call.len()).map(|index| call.get_raw(index)));
    let time = usize::from(name == "strftime");
    for index in time..call.len() {
        // SQLite also reads a blob as text, and only up to a zero byte.
        let bytes = call.get_raw(index).as_bytes().unwrap_or_default();
        let word = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
        let is_time = index == time || name == "timediff";
        match &word.to_ascii_lowercase()[..] {
            b"localtime" | b"utc" if !is_time => return refuse(TIME_ZONE),
            b"now" | b"subsec" | b"subsecond" if is_time => values[index] = now.into(),
            _ => continue,
        }
        // As a time, 'subsec' is short for 'now', 'subsec'.
        let is_short = !word.eq_ignore_ascii_case(b"now") && name != "timediff";
        values.extend(is_short.then_some(ValueRef::Text(b"subsec")));
    }
    values.extend((call.len() == time).then_some(ValueRef::from(now)));
    let sql = format!("SELECT {name}({})", vec!["?"; values.len()].join(","));
    originals
        .prepare_cached(&sql)?
        .query_row(params_from_iter(values), |row| row.get(0))
}
