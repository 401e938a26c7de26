//! The rules of version 1, which is the example of release 0.1.2. Entries that were written under
//! them must keep their results, including their errors, so nothing here may change.
//!
//! A new cluster does not need them: delete this file, and each line in `src` that says `legacy`.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use raft_driver_mio::Replicated;
use raft_driver_mio::raft_replica::{At, OnDisk};
use rusqlite::hooks::{AuthAction, AuthContext};
use rusqlite::{Result, StatementStatus, params_from_iter};
use tokio::{sync::OnceCell, time::timeout};

use crate::errors::refuse;
use crate::sql::{Session, State, small};
use crate::{Command, Output, Sqlite, values::to_sql};

/// How long the first write of a process waits for version 2. A new cluster begins at version 1,
/// and needs a few round trips to leave it.
const ACTIVATION: Duration = Duration::from_secs(3);
/// These statements cannot control a transaction, change a setting or open a file.
const ALLOWED: &str = "insert select update delete with values replace create drop alter";
/// SQL cannot name a table or a function without spelling it out.
const RESERVED: &str = "raft_progress dbpage pragma load_extension fts3_";
/// The first two describe the file, whose layout differs between members. A deferred constraint
/// would fail the commit of the whole batch, and an exhausted counter looks like a full disk.
const RESERVED_IN_WRITES: &str = "sqlite_ dbstat initially autoincrement";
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

/// Leaves the clock out of a command while a member may still run version 1, which could not read
/// it. Otherwise the command would wait for the end of the upgrade.
pub async fn adapt(
    db: &Replicated<OnDisk<Sqlite>>,
    mut command: Command,
) -> Result<Command, String> {
    // Asking for the version waits for the current batch, so remember the final answer.
    static IS_UPGRADED: AtomicBool = AtomicBool::new(false);
    static HAS_WAITED: OnceCell<()> = OnceCell::const_new();
    if IS_UPGRADED.load(Relaxed) {
        return Ok(command);
    }
    if db.version() == 1 {
        db.catch_up().await.map_err(|it| it.to_string())?;
        let wait = async || {
            let mut nothing = db.proposal(Command::new(Vec::new())).in_any_order();
            if timeout(ACTIVATION, &mut nothing).await.is_err() {
                let _ = nothing.abandon();
            }
        };
        HAS_WAITED.get_or_init(wait).await;
    }
    match db.version() {
        1 => command.unix_millis = None,
        _ => IS_UPGRADED.store(true, Relaxed),
    }
    Ok(command)
}

/// Runs a command if it belongs to version 1.
pub(crate) fn run(session: &Session, command: &Command, at: &At) -> Option<Result<Output>> {
    (at.version == 1).then(|| run_statements(session, command))
}

fn run_statements(session: &Session, command: &Command) -> Result<Output> {
    let db = &session.db;
    let (before, mut rows, mut size) = (db.total_changes(), Vec::new(), 0);
    // Without these, all non-deterministic functions fail.
    session.state().seed = None;
    session.state().now = None;
    session.state().rule = Some(allows);
    db.progress_handler(command.max_steps, Some(|| true))?;
    let result = command.sql.iter().try_for_each(|(sql, values)| {
        let is_schema = matches!(first_word(sql)?, "create" | "drop" | "alter");
        // Version 2 must not find a change of the schema in the cache, so this does not use it.
        let (mut cached, mut fresh);
        let statement = if is_schema {
            db.flush_prepared_statement_cache();
            fresh = db.prepare(sql.trim())?;
            &mut fresh
        } else {
            cached = db.prepare_cached(sql)?;
            &mut *cached
        };
        statement.reset_status(StatementStatus::VmStep);
        let values = params_from_iter(values.iter().map(|it| to_sql(it, false)));
        for row in statement.query_map(values, |row| small(row, false))? {
            rows.push(row?);
            size += rows[rows.len() - 1].to_string().len();
            if size > MAX_RESULT {
                return refuse("the result is larger than 1 MiB: request fewer rows");
            }
        }
        // SQLite numbers columns of the same name up to 4, and then at random.
        let numbered = r#"SELECT 1 FROM sqlite_schema WHERE sql LIKE '%:4"%'"#;
        if is_schema && db.prepare(numbered)?.exists([])? {
            return refuse("five columns have the same name: rename them with AS");
        }
        if is_schema && db.prepare(AMBIGUOUS_COLUMN)?.exists([])? {
            return refuse("a column is named rowid, oid, _rowid_, true or false: rename it");
        }
        Ok(())
    });
    db.progress_handler(0, None::<fn() -> bool>)?;
    session.state().rule = None;
    // This is the refusal of the largest rowid.
    session.state().refusal.take().map_or(result, refuse)?;
    let changes = db.total_changes() - before;
    // Version 1 cannot create a deferred key, but a cluster may begin with a database that has one.
    if session.state().may_defer {
        raft_rusqlite::internal::foreign_keys::check_deferred(db)?;
    }
    Ok(Output(changes, rows, Vec::new()))
}

fn allows(_: &mut State, it: AuthContext) -> bool {
    match it.action {
        AuthAction::Insert { .. } => it.database_name != Some("temp"),
        AuthAction::CreateVtable { .. } => false,
        AuthAction::Function { function_name } => function_name != ADD_CHECK,
        _ => true,
    }
}

/// Checks the text of a statement. rusqlite refuses a second statement after it.
fn first_word(sql: &str) -> Result<&'static str> {
    if sql.len() > MAX_SQL {
        return refuse("a statement is longer than 64 KiB: pass its values as parameters");
    }
    let sql = sql.trim_start().to_ascii_lowercase();
    let in_writes = RESERVED_IN_WRITES.split(' ');
    let mut reserved = RESERVED.split(' ').chain(in_writes);
    if let Some(word) = reserved.find(|word| sql.contains(word)) {
        return refuse(&format!("`{word}` is not allowed, except in a parameter"));
    }
    let word = ALLOWED.split(' ').find(|word| sql.starts_with(word));
    word.map_or_else(|| refuse(&format!("SQL must begin with: {ALLOWED}")), Ok)
}
