//! Runs the SQL of clients. Every member must compute the same result, so whatever could depend
//! on the host is either taken from the command or refused.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::{path::Path, sync::Arc, time::UNIX_EPOCH};

use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::types::{ToSqlOutput, ValueRef, ValueRef::*};
use rusqlite::{Connection, Error, Result, Row, StatementStatus, ffi, params_from_iter};
use rusqlite::{functions::FunctionFlags as Flags, limits::Limit};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// These statements cannot control a transaction, change a setting or open a file.
const ALLOWED: &str = "select with values insert replace update delete create drop alter";
/// SQL cannot name a table without spelling it out. A deferred constraint (`initially`) would fail
/// the commit of the whole batch, and an exhausted `autoincrement` looks like a full disk.
const RESERVED: &str = "raft_progress dbpage dbstat pragma initially autoincrement";
/// The step limit does not cover compiling, which can take quadratic time.
const MAX_SQL: usize = 64 << 10;
const MAX_VALUE: i32 = 16 << 20;
const MAX_RESULT: usize = 1 << 20;

/// Statements and their parameters. They run as one transaction.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command {
    pub statements: Vec<(String, Vec<Value>)>,
    /// The value of `CURRENT_TIMESTAMP`.
    pub unix_time: u64,
    /// Ends a runaway statement. Unlike a timeout, it does so on all members or on none.
    pub max_steps: i32,
}

impl Command {
    pub fn new(statements: Vec<(String, Vec<Value>)>) -> Command {
        let unix_time = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        Command {
            statements,
            unix_time,
            max_steps: i32::MAX,
        }
    }
}

/// How many rows the statements have changed, and the rows that they have returned.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Output {
    pub changes: u64,
    pub rows: Vec<Value>,
}

/// What a connection shares with its callbacks.
#[derive(Default)]
struct Shared {
    unix_time: AtomicU64,
    seed: AtomicU64,
    has_last_rowid: AtomicBool,
}

pub(crate) struct Session {
    pub(crate) db: Connection,
    shared: Arc<Shared>,
}

impl Session {
    pub(crate) fn open(path: &Path) -> Result<Session> {
        let (db, shared) = (Connection::open(path)?, Arc::<Shared>::default());
        replace_functions(&db, &shared)?;
        db.authorizer(Some(|it: AuthContext| {
            match (it.action, it.database_name) {
                // Temporary tables would be lost in a restart.
                (AuthAction::Insert { .. }, Some("temp")) => Authorization::Deny,
                (AuthAction::CreateVtable { .. }, _) => Authorization::Deny,
                _ => Authorization::Allow,
            }
        }))?;
        let hook = Arc::clone(&shared);
        db.update_hook(Some(move |_, _: &str, _: &str, rowid| {
            hook.has_last_rowid.fetch_or(rowid == i64::MAX, Relaxed);
        }))?;
        Ok(Session { db, shared })
    }

    /// After an error, the caller must undo the changes.
    pub(crate) fn run(&self, command: &Command, seed: u64, writes: bool) -> Result<Output> {
        self.shared.unix_time.store(command.unix_time, Relaxed);
        self.shared.seed.store(seed, Relaxed);
        self.db.progress_handler(command.max_steps, Some(|| true))?;
        let max_value = self.db.set_limit(Limit::SQLITE_LIMIT_LENGTH, MAX_VALUE)?;
        let output = self.run_statements(command, writes);
        self.db.set_limit(Limit::SQLITE_LIMIT_LENGTH, max_value)?;
        self.db.progress_handler(0, None::<fn() -> bool>)?;
        if self.shared.has_last_rowid.swap(false, Relaxed) {
            return refuse("the largest rowid is reserved, because later ones would be random");
        }
        output
    }

    fn run_statements(&self, command: &Command, writes: bool) -> Result<Output> {
        let (before, mut rows, mut size) = (self.db.total_changes(), Vec::new(), 0);
        for (sql, parameters) in &command.statements {
            let is_schema = matches!(first_word(sql, writes)?, "create" | "drop" | "alter");
            if is_schema {
                // An outdated statement would fail with another message than a new one.
                self.db.flush_prepared_statement_cache();
            }
            let mut statement = self.db.prepare_cached(sql)?;
            if !writes && !statement.readonly() {
                return refuse("a query must not write");
            }
            statement.reset_status(StatementStatus::VmStep);
            for row in
                statement.query_map(params_from_iter(parameters.iter().map(to_sql)), to_json)?
            {
                let row = row?;
                size += row.to_string().len();
                if size > MAX_RESULT {
                    return refuse("the result is larger than 1 MiB: request fewer rows");
                }
                rows.push(row);
            }
            // SQLite numbers columns of the same name up to 4, and then at random.
            let numbered = r#"SELECT 1 FROM sqlite_schema WHERE sql LIKE '%:4"%'"#;
            if is_schema && self.db.prepare(numbered)?.exists([])? {
                return refuse("five columns have the same name: rename them with AS");
            }
        }
        let changes = self.db.total_changes() - before;
        Ok(Output { changes, rows })
    }
}

fn refuse<T>(reason: &str) -> Result<T> {
    let code = ffi::Error::new(ffi::SQLITE_ERROR);
    Err(Error::SqliteFailure(code, Some(reason.into())))
}

/// Checks the text of a statement. rusqlite refuses a second statement after it.
pub(crate) fn first_word(sql: &str, writes: bool) -> Result<&'static str> {
    if sql.len() > MAX_SQL {
        return refuse("a statement is longer than 64 KiB: pass its values as parameters");
    }
    let sql = sql.trim_start().to_ascii_lowercase();
    // SQLite's own tables describe the file, whose layout differs between members.
    let mut reserved = RESERVED.split(' ').chain(writes.then_some("sqlite_"));
    if let Some(word) = reserved.find(|word| sql.contains(word)) {
        return refuse(&format!("`{word}` is not allowed, except in a parameter"));
    }
    match ALLOWED.split(' ').find(|word| sql.starts_with(word)) {
        Some(word) => Ok(word),
        None => refuse(&format!("a statement must begin with one of: {ALLOWED}")),
    }
}

/// An authorizer would not do, because it does not see the functions in a column's default.
fn replace_functions(db: &Connection, shared: &Arc<Shared>) -> Result<()> {
    let (flags, pure) = (Flags::SQLITE_UTF8, Flags::SQLITE_DETERMINISTIC);
    let sql = "SELECT name, narg FROM pragma_function_list WHERE type = 's' AND NOT flags & ?";
    let mut list = db.prepare(sql)?;
    let impure = list.query_map([pure.bits()], |row| row.try_into())?;
    for (name, arity) in impure.collect::<Result<Vec<(String, i32)>>>()? {
        let reason = format!("{name}() is not deterministic: pass its value as a parameter");
        db.create_scalar_function(&*name, arity, flags, move |_| refuse::<i64>(&reason))?;
    }
    let inputs = Arc::clone(shared);
    db.create_scalar_function("random", 0, flags, move |_| {
        let mix = |it: u64| (it ^ it >> 32).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        Ok(mix(mix(mix(inputs.seed.fetch_add(1, Relaxed)))) as i64)
    })?;
    for (name, original) in [
        ("current_date", "date"),
        ("current_time", "time"),
        ("current_timestamp", "datetime"),
    ] {
        let inputs = Arc::clone(shared);
        db.create_scalar_function(name, 0, flags, move |_| {
            let time = inputs.unix_time.load(Relaxed) as i64;
            date_function(original, [Integer(time), Text(b"unixepoch")].into())
        })?;
    }
    for name in "date time datetime julianday unixepoch strftime timediff".split(' ') {
        db.create_scalar_function(name, -1, flags | pure, move |call| {
            date_function(name, (0..call.len()).map(|it| call.get_raw(it)).collect())
        })?;
    }
    Ok(())
}

/// Calls one of SQLite's original functions, unless it would read the clock or the time zone.
fn date_function(name: &str, arguments: Vec<ValueRef>) -> Result<rusqlite::types::Value> {
    thread_local!(static ORIGINAL: Connection = Connection::open_in_memory().expect("memory"));
    let is_one_of = |value: &ValueRef, words: &[&str]| {
        let text = value.as_bytes().unwrap_or_default().to_ascii_lowercase();
        words.iter().any(|word| text.starts_with(word.as_bytes()))
    };
    let times = arguments
        .get(usize::from(name == "strftime")..)
        .unwrap_or_default();
    let mut values = times.iter().take(1 + usize::from(name == "timediff"));
    if times.is_empty()
        || values.any(|it| is_one_of(it, &["now", "subsec"]))
        || times.iter().any(|it| is_one_of(it, &["localtime", "utc"]))
    {
        return refuse("the host's clock and time zone are not allowed: use CURRENT_TIMESTAMP");
    }
    let sql = format!("SELECT {name}({})", vec!["?"; arguments.len()].join(","));
    let arguments = params_from_iter(arguments.into_iter().map(ToSqlOutput::Borrowed));
    ORIGINAL.with(|db| {
        db.prepare_cached(&sql)?
            .query_row(arguments, |row| row.get(0))
    })
}

fn to_sql(value: &Value) -> ToSqlOutput<'_> {
    match value {
        Value::Null => ToSqlOutput::Borrowed(Null),
        Value::Bool(it) => (*it).into(),
        Value::Number(it) => it
            .as_i64()
            .map_or(it.as_f64().unwrap_or(0.0).into(), Into::into),
        Value::String(it) => it.as_str().into(),
        json => json.to_string().into(),
    }
}

pub(crate) fn to_json(row: &Row) -> Result<Value> {
    let column = |index| match row.get_ref_unwrap(index) {
        Null => Value::Null,
        Integer(it) => it.into(),
        Real(it) => it.into(),
        Text(it) => String::from_utf8_lossy(it).into(),
        Blob(it) => it.into(),
    };
    Ok((0..row.as_ref().column_count()).map(column).collect())
}
