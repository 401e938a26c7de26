//! Runs the SQL of clients. Every member must compute the same result, so a write is refused if it
//! could depend on the host.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{path::Path, sync::Arc};

use rusqlite::config::DbConfig;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::types::{ToSqlOutput, ValueRef::*};
use rusqlite::{Connection, Error, Result, Row, StatementStatus, params_from_iter};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// These statements cannot control a transaction, change a setting or open a file.
const ALLOWED: &str = "insert select update delete with values replace create drop alter";
/// SQL cannot name a table or a function without spelling it out.
const RESERVED: &str = "raft_progress dbpage pragma load_extension fts3_";
/// The first two describe the file, whose layout differs between members. A deferred constraint
/// would fail the commit of the whole batch, and an exhausted counter looks like a full disk.
const RESERVED_IN_WRITES: &str = "sqlite_ dbstat initially autoincrement";
/// The date functions count as deterministic, but some arguments read the clock or the time zone.
const IMPURE: &str = "SELECT name, narg FROM pragma_function_list
    WHERE type = 's' AND NOT flags & 0x800 -- SQLITE_DETERMINISTIC
    OR name IN ('date', 'time', 'datetime', 'julianday', 'unixepoch', 'strftime', 'timediff')";
/// SQLite calls this for `ALTER TABLE ADD CHECK`, which it tests with the original impure functions.
const ADD_CHECK: &str = "sqlite_add_constraint";
/// These names mean something else without such a column. Adding or removing one would change the
/// condition of an index, and a later write would find that index corrupt on every member.
const AMBIGUOUS_COLUMN: &str = "SELECT 1 FROM sqlite_schema t, pragma_table_xinfo(
    iif(t.type = 'table', t.name, '')) c
    WHERE lower(c.name) IN ('rowid', 'oid', '_rowid_', 'true', 'false')";
/// The step limit does not cover compiling, which can take quadratic time.
const MAX_SQL: usize = 64 << 10;
const MAX_RESULT: usize = 1 << 20;

/// Statements and their parameters. They run as one transaction.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command {
    pub sql: Vec<(String, Vec<Value>)>,
    /// Ends a runaway statement. Unlike a timeout, it does so on all members or on none.
    pub max_steps: i32,
}

impl Command {
    pub fn new(sql: Vec<(String, Vec<Value>)>) -> Command {
        let max_steps = i32::MAX;
        Command { sql, max_steps }
    }
}

/// How many rows the statements have changed, and the rows that they have returned.
pub type Output = (u64, Vec<Value>);

pub(crate) struct Session {
    pub(crate) db: Connection,
    writes: bool,
    has_last_rowid: Arc<AtomicBool>,
}

impl Session {
    pub(crate) fn open(path: &Path, writes: bool) -> Result<Session> {
        let (db, has_last_rowid) = (Connection::open(path)?, Arc::<AtomicBool>::default());
        db.authorizer(Some(|it: AuthContext| {
            match (it.action, it.database_name) {
                // Temporary tables would be lost in a restart.
                (AuthAction::Insert { .. }, Some("temp")) => Authorization::Deny,
                (AuthAction::CreateVtable { .. }, _) => Authorization::Deny,
                (
                    AuthAction::Function {
                        function_name: ADD_CHECK,
                    },
                    _,
                ) => Authorization::Deny,
                _ => Authorization::Allow,
            }
        }))?;
        // A "string" in an index would be ambiguous too, if a column of that name were added.
        db.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DDL, false)?;
        // The authorizer does not see the functions in a column's default, so replace them.
        let impure: Vec<(String, i32)> = select(&db, IMPURE, |row| row.try_into())?;
        for (name, arity) in impure.into_iter().filter(|_| writes) {
            let reason = format!("{name}() is not deterministic: pass its value as a parameter");
            let fail = move |_: &Context| refuse::<u8>(&reason);
            db.create_scalar_function(&*name, arity, FunctionFlags::SQLITE_UTF8, fail)?;
        }
        let flag = Arc::clone(&has_last_rowid);
        db.update_hook(Some(move |_, _: &str, _: &str, rowid| {
            flag.fetch_or(rowid == i64::MAX, Relaxed);
        }))?;
        Ok(Session {
            db,
            writes,
            has_last_rowid,
        })
    }

    /// After an error, the caller must undo the changes.
    pub(crate) fn run(&self, command: &Command) -> Result<Output> {
        let (before, mut rows, mut size) = (self.db.total_changes(), Vec::new(), 0);
        self.db.progress_handler(command.max_steps, Some(|| true))?;
        let result = command.sql.iter().try_for_each(|(sql, values)| {
            let is_schema = matches!(first_word(sql, self.writes)?, "create" | "drop" | "alter");
            if is_schema {
                // An outdated statement would fail with another message than a new one.
                self.db.flush_prepared_statement_cache();
            }
            let mut statement = self.db.prepare_cached(sql)?;
            if !self.writes && !statement.readonly() {
                return refuse("a query must not write");
            }
            statement.reset_status(StatementStatus::VmStep);
            for row in statement.query_map(params_from_iter(values.iter().map(to_sql)), small)? {
                rows.push(row?);
                size += rows[rows.len() - 1].to_string().len();
                if size > MAX_RESULT {
                    return refuse("the result is larger than 1 MiB: request fewer rows");
                }
            }
            // SQLite numbers columns of the same name up to 4, and then at random.
            let numbered = r#"SELECT 1 FROM sqlite_schema WHERE sql LIKE '%:4"%'"#;
            if is_schema && self.db.prepare(numbered)?.exists([])? {
                return refuse("five columns have the same name: rename them with AS");
            }
            if is_schema && self.db.prepare(AMBIGUOUS_COLUMN)?.exists([])? {
                return refuse("a column is named rowid, oid, _rowid_, true or false: rename it");
            }
            Ok(())
        });
        self.db.progress_handler(0, None::<fn() -> bool>)?;
        if self.has_last_rowid.swap(false, Relaxed) {
            return refuse("the largest rowid is reserved, because later ones would be random");
        }
        result.map(|()| (self.db.total_changes() - before, rows))
    }
}

pub(crate) fn select<T>(db: &Connection, sql: &str, map: fn(&Row) -> Result<T>) -> Result<Vec<T>> {
    db.prepare(sql)?.query_map([], map)?.collect()
}

fn refuse<T>(reason: &str) -> Result<T> {
    Err(Error::UserFunctionError(reason.into()))
}

/// Checks the text of a statement. rusqlite refuses a second statement after it.
pub(crate) fn first_word(sql: &str, writes: bool) -> Result<&'static str> {
    if sql.len() > MAX_SQL {
        return refuse("a statement is longer than 64 KiB: pass its values as parameters");
    }
    let sql = sql.trim_start().to_ascii_lowercase();
    let in_writes = RESERVED_IN_WRITES.split(' ').filter(|_| writes);
    let mut reserved = RESERVED.split(' ').chain(in_writes);
    if let Some(word) = reserved.find(|word| sql.contains(word)) {
        return refuse(&format!("`{word}` is not allowed, except in a parameter"));
    }
    let word = ALLOWED.split(' ').find(|word| sql.starts_with(word));
    word.map_or_else(|| refuse(&format!("SQL must begin with: {ALLOWED}")), Ok)
}

fn to_sql(value: &Value) -> ToSqlOutput<'_> {
    match value {
        Value::Null => ToSqlOutput::Borrowed(Null),
        Value::Bool(it) => (*it).into(),
        Value::Number(it) if it.is_i64() => it.as_i64().unwrap_or(0).into(),
        Value::Number(it) => it.as_f64().unwrap_or(0.0).into(),
        Value::String(it) => it.as_str().into(),
        json => json.to_string().into(),
    }
}

/// Checks the size first, because a blob takes 32 times as much memory as JSON values.
fn small(row: &Row) -> Result<Value> {
    let size = |index| row.get_ref_unwrap(index).as_bytes().map_or(0, <[u8]>::len);
    match (0..row.as_ref().column_count()).map(size).sum::<usize>() {
        0..=MAX_RESULT => to_json(row),
        _ => refuse("a row is larger than 1 MiB: read it in parts with substr"),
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
