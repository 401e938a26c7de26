//! Runs the SQL of clients on one connection.

use std::{path::Path, sync::Arc, sync::Mutex, sync::MutexGuard, time::UNIX_EPOCH};

use raft_driver_mio::raft_replica::At;
use raft_rusqlite::internal::{foreign_keys as keys, functions};
use rusqlite::config::DbConfig::{SQLITE_DBCONFIG_DQS_DDL, SQLITE_DBCONFIG_ENABLE_FKEY};
use rusqlite::hooks::{AuthContext, Authorization::Allow, Authorization::Deny};
use rusqlite::{Connection, Result, Row, Statement, StatementStatus, params_from_iter};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::values::{to_json, to_sql};
use crate::{errors::refuse, rules};

const LAST_ROWID: &str = "the largest rowid is reserved, because later ones would be random";
/// Before a statement, returns a condition for the rows of the schema that must be checked after it.
/// `CREATE` appends rows. `ALTER` may rewrite any, but each new name is also in its table's own row.
const CHANGED_ROWS: &str = "SELECT iif(?1 ISNULL,
    (SELECT 'rowid > ' || max(rowid) FROM sqlite_schema),
    (SELECT 'rowid = ' || rowid FROM sqlite_schema WHERE name = ?1 AND type = 'table'))";
/// A table that refers to another one spells out its name, except that it may double a quote.
const MAY_REFER: &str = r#"instr(lower(sql), lower(?1)) OR ?1 GLOB '*["''`]*'"#;
/// The step limit does not cover compiling, which can take quadratic time.
const MAX_SQL: usize = 64 << 10;
const MAX_RESULT: usize = 1 << 20;

/// Statements and their parameters. They run as one transaction.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command {
    pub sql: Vec<(String, Vec<Value>)>,
    /// Ends a runaway statement. Unlike a timeout, it does so on all members or on none.
    pub max_steps: i32,
    /// The proposer's clock, for the date functions. `At::time` is no date: it starts at zero, and
    /// stands still while there is no leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unix_millis: Option<u64>,
}

impl Command {
    pub fn new(sql: Vec<(String, Vec<Value>)>) -> Command {
        Command {
            sql,
            max_steps: i32::MAX,
            unix_millis: UNIX_EPOCH.elapsed().ok().map(|it| it.as_millis() as u64),
        }
    }
}

/// How many rows the statements have changed, the rows that they have returned, and the column
/// names of the last statement that has any. It is a tuple because the progress stores it as one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Output(
    pub u64,
    pub Vec<Value>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")] pub Vec<String>,
);

pub struct Session {
    pub(crate) db: Connection,
    state: Arc<Mutex<State>>,
}

/// What a session shares with the callbacks of its connection.
#[derive(Default)]
pub(crate) struct State {
    /// Decides whether an action is allowed. The example's own statements run without one.
    pub(crate) rule: Option<fn(&mut State, AuthContext) -> bool>,
    /// What the current command uses in place of the host's random numbers and clock. A query has
    /// no seed.
    pub(crate) seed: Option<u64>,
    pub(crate) now: Option<u64>,
    /// What the callbacks have found out about the current statement.
    pub(crate) refusal: Option<&'static str>,
    pub(crate) changes_schema: bool,
    pub(crate) altered: Option<String>,
    pub(crate) dropped: Option<String>,
    /// Whether a key may be deferred. It stays true, because a `DROP` may be rolled back.
    pub(crate) may_defer: bool,
}

impl functions::Environment for State {
    const REPLACED: &str = "true";
    /// SQLite's own limit on the size of a value.
    const MAX_BLOB: usize = 1_000_000_000;

    fn now(&self) -> Option<u64> {
        self.now
    }

    fn random(&mut self) -> Option<impl FnMut() -> u64> {
        self.seed.as_mut().map(|seed| || random(seed))
    }
}

/// Each number seeds the next. Unlike those of a library, they cannot change with an upgrade.
fn random(seed: &mut u64) -> u64 {
    let mix = |it: u64| (it ^ (it >> 31) ^ 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    *seed = mix(mix(mix(*seed))).rotate_left(32);
    *seed
}

impl Session {
    pub(crate) fn open(path: &Path, writes: bool) -> Result<Session> {
        let (db, state) = (Connection::open(path)?, Arc::<Mutex<State>>::default());
        let (for_authorizer, for_hook) = (state.clone(), state.clone());
        db.authorizer(Some(move |action: AuthContext| {
            let state = &mut for_authorizer.lock().unwrap();
            let is_allowed = state.rule.is_none_or(|allows| allows(state, action));
            if is_allowed { Allow } else { Deny }
        }))?;
        db.update_hook(Some(move |_, _: &str, _: &str, rowid| {
            (rowid == i64::MAX).then(|| for_hook.lock().unwrap().refusal = Some(LAST_ROWID));
        }))?;
        // A "string" in an index would change its meaning if a column of that name were added.
        db.set_db_config(SQLITE_DBCONFIG_DQS_DDL, false)?;
        if writes {
            functions::replace(&db, &state)?;
            db.execute_batch(keys::SETUP)?;
        }
        state.lock().unwrap().may_defer = writes && db.prepare(keys::MAY_DEFER)?.exists([])?;
        Ok(Session { db, state })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// After an error, the caller must undo the changes. A query has no `at`.
    pub(crate) fn run(&self, command: &Command, at: Option<&At>) -> Result<Output> {
        let is_version_3 = at.is_none_or(|it| it.version >= 3);
        let (mut output, mut size, mut has_skipped_keys) = (Output::default(), 0, false);
        self.state().rule = Some(rules::allows);
        self.state().seed = at.map(|it| it.seed);
        self.state().now = command.unix_millis;
        self.db.progress_handler(command.max_steps, Some(|| true))?;
        let result = command.sql.iter().try_for_each(|(sql, values)| {
            let before = self.db.total_changes();
            let run =
                |it: &mut Statement| collect(it, values, is_version_3, &mut output, &mut size);
            let result = self.statement(sql, is_version_3, run);
            // `changes` leaves out triggers and cascades, but only some statements reset it.
            output.0 += self.db.changes().min(self.db.total_changes() - before);
            has_skipped_keys |= !self.db.db_config(SQLITE_DBCONFIG_ENABLE_FKEY)?;
            self.db.set_db_config(SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
            self.state().refusal.take().map_or(result, refuse)
        });
        self.db.progress_handler(0, None::<fn() -> bool>)?;
        self.state().rule = None;
        match result {
            Ok(()) if has_skipped_keys => keys::check_all(&self.db).map(|()| output),
            Ok(()) if self.state().may_defer => keys::check_deferred(&self.db).map(|()| output),
            _ => result.map(|()| output),
        }
    }

    /// Compiles a statement, and checks the rules before and after `run`. With `is_narrow`, the
    /// checks skip the tables that it cannot affect. They count towards the step limit, so version
    /// 2 must still examine all.
    fn statement(
        &self,
        sql: &str,
        is_narrow: bool,
        run: impl FnOnce(&mut Statement) -> Result<()>,
    ) -> Result<()> {
        let (db, writes) = (&self.db, self.state().seed.is_some());
        if sql.len() > MAX_SQL {
            return refuse("a statement is longer than 64 KiB: pass its values as parameters");
        }
        self.state().changes_schema = false;
        self.state().altered = None;
        self.state().dropped = None;
        let mut statement = db.prepare_cached(sql)?;
        rules::check_names(db, sql, writes)?;
        let dropped = self.state().dropped.take();
        let names: usize = statement.column_names().iter().map(|it| it.len()).sum();
        match (statement.readonly(), statement.column_count()) {
            _ if writes && statement.is_explain() != 0 => return refuse("send EXPLAIN to /query"),
            _ if names > MAX_RESULT => return refuse("the column names exceed 1 MiB: use AS"),
            (false, _) if !writes => return refuse("a query must not write"),
            // Only a comment, for example.
            (true, 0) => return Ok(()),
            _ => {}
        }
        // With foreign keys, `DROP TABLE` would first delete the rows that refer to the table.
        if dropped.is_some() {
            let is_parent = narrow(keys::IS_PARENT, is_narrow.then_some(MAY_REFER));
            if db.prepare(&is_parent)?.exists([dropped])? {
                db.set_db_config(SQLITE_DBCONFIG_ENABLE_FKEY, false)?;
            }
        }
        let altered = self.state().altered.take();
        let changed: Option<String> = match is_narrow && self.state().changes_schema {
            true => db.query_row(CHANGED_ROWS, [altered], |row| row.get(0))?,
            false => None,
        };
        run(&mut statement)?;
        if self.state().changes_schema {
            // The authorizer does not see a cached statement, and an outdated one has other errors.
            statement.discard();
            db.flush_prepared_statement_cache();
            let may_defer = narrow(keys::MAY_DEFER, changed.as_deref());
            self.state().may_defer |= db.prepare(&may_defer)?.exists([])?;
            rules::check(db, &narrow(rules::CHECK_SCHEMA, changed.as_deref()))?;
        }
        Ok(())
    }
}

/// Restricts a query of the schema to the rows that satisfy a condition.
fn narrow(query: &str, condition: Option<&str>) -> String {
    let rows = condition.map(|it| format!("(SELECT * FROM sqlite_schema WHERE {it})"));
    rows.map_or_else(|| query.into(), |it| query.replace("sqlite_schema", &it))
}

/// Runs a statement, and adds its rows to those of the earlier ones, which have `size` bytes.
fn collect(
    it: &mut Statement,
    values: &[Value],
    is_exact: bool,
    to: &mut Output,
    size: &mut usize,
) -> Result<()> {
    it.reset_status(StatementStatus::VmStep);
    let values = params_from_iter(values.iter().map(|it| to_sql(it, is_exact)));
    for row in it.query_map(values, |row| small(row, is_exact))? {
        to.1.push(row?);
        *size += to.1[to.1.len() - 1].to_string().len();
        if *size > MAX_RESULT {
            return refuse("the result is larger than 1 MiB: request fewer rows");
        }
    }
    // Only now, because running a cached statement compiles it again if the schema has changed.
    if it.column_count() > 0 {
        to.2 = it.column_names().into_iter().map(String::from).collect();
    }
    Ok(())
}

/// Checks the size first, because a blob takes 32 times as much memory as JSON values.
pub(crate) fn small(row: &Row, is_exact: bool) -> Result<Value> {
    let size = |index| row.get_ref_unwrap(index).as_bytes().map_or(0, <[u8]>::len);
    match (0..row.as_ref().column_count()).map(size).sum::<usize>() {
        0..=MAX_RESULT => Ok(to_json(row, is_exact)),
        _ => refuse("a row is larger than 1 MiB: read it in parts with substr"),
    }
}
