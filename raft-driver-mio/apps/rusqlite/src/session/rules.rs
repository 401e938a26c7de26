//! Refuses SQL that could end the batch's transaction, reach other files, or give the members
//! different results. To change a rule for writes is to change their results, so it needs a new
//! [revision](crate::command::REVISION).
//!
//! The authorizer also sees the statements of FTS5 and R-tree, but only when a connection first
//! uses such a table. A rule that refused one of those would make a restarted member skip a write.

use rusqlite::hooks::{
    AuthAction::*, AuthContext, Authorization, Authorization::*, TransactionOperation,
};

use super::counters::{WRONG_COUNT, WRONG_ROWID};
use super::state::{Mode, State};
use super::{text::RESERVED, trace::ROLLED_BACK};
use crate::{Error, command::TEMP_REVISION};

const TRANSACTION: &str = "BEGIN, COMMIT, ROLLBACK and savepoints are not allowed, because each call is one transaction: \
    leave them out, and put statements that belong together into one `transaction`, procedure or migration";
const SCHEMA: &str = "only a migration can run CREATE, ALTER, DROP, ANALYZE or REINDEX, or change statistics: use `migrate`";
const TEMP: &str =
    "a TEMP object would exist on only one connection: use an ordinary table, or WITH";
const ATTACH: &str = "ATTACH would reach a file of one host: copy its tables into this database";
const ADD_CHECK: &str =
    "ALTER TABLE cannot add a CHECK or NOT NULL constraint to existing columns: rebuild the table";

pub(super) const OPTIMIZE: &str = r#"PRAGMA optimize depends on the earlier queries of one connection: use `execute("ANALYZE", ())`"#;
const SCHEMA_OR_ANALYZE: &str = "only a migration can run CREATE, ALTER, DROP or REINDEX, or edit statistics: use `migrate`; \
    for ANALYZE, use `execute` instead of a procedure";

const TEMP_OR_SCRIPT: &str = "a TEMP object would exist on only one connection: use an ordinary table, or WITH. Only a migration can create a TEMP table, \
    and only to fill, index and drop it";

const MODULES: &str = "fts5 fts5vocab rtree rtree_i32";
/// Pragmas that describe the schema or the rows.
const DESCRIBING: &str =
    "table_info table_xinfo index_list index_info index_xinfo foreign_key_list foreign_key_check";
/// A query may also pass an argument to these.
const INSPECTING: &str = "table_list integrity_check quick_check";
/// Pragmas whose values the file stores.
const STORED: &str = "user_version application_id";
/// Scripts often set these. They change no rows, and the member has its own values.
const TUNING: &str = "analysis_limit auto_vacuum busy_timeout cache_size encoding journal_mode journal_size_limit locking_mode mmap_size \
    optimize page_size synchronous temp_store wal_autocheckpoint wal_checkpoint";

/// SQLite's messages for what these rules forbid, and what to do instead.
const REMEDIES: [(&str, &str); 5] = [
    (
        "non-deterministic functions prohibited",
        "date functions count as such here, so use substr() or an ordinary column",
    ),
    (
        "cannot VACUUM",
        "leave it out, because deleted rows free their space by themselves, or use `backup`",
    ),
    (
        "Multiple statements provided",
        "use `transaction`, or `migrate` for a script",
    ),
    (
        "attempt to write a readonly database",
        "use `execute` or `migrate` for a write",
    ),
    (
        "no such collation sequence",
        "register it in `Procedure::connect`",
    ),
];

/// Adds the remedy to an error that our rules have caused. This changes only the wording, so SQLite
/// may change its own.
pub(super) fn explain(error: Error) -> Error {
    let message = error.message();
    let is_from_trigger = error.code() == Some(rusqlite::ffi::SQLITE_CONSTRAINT_TRIGGER);
    match REMEDIES.iter().find(|remedy| message.contains(remedy.0)) {
        Some((_, remedy)) if matches!(error, Error::Sql(_)) && !is_from_trigger => {
            Error::Refused(format!("{message}: {remedy}"))
        }
        _ => error,
    }
}

/// Members store a refusal in the words of its revision. So only the member that was called can say
/// what later ones have added.
pub(crate) fn reword(reason: String) -> String {
    if reason == SCHEMA {
        SCHEMA_OR_ANALYZE.into()
    } else if reason.starts_with("PRAGMA optimize ") {
        OPTIMIZE.into()
    } else if let Some(place) = reason.strip_suffix(TEMP) {
        format!("{place}{TEMP_OR_SCRIPT}")
    } else if reason == ROLLED_BACK {
        format!("{reason}, and pass the error on if a string or a blob is too big")
    } else if reason.ends_with(WRONG_COUNT) || reason.ends_with(WRONG_ROWID) {
        reason.replace("use RETURNING", "use RETURNING on an ordinary table")
    } else {
        reason
    }
}

pub(crate) fn reword_error(error: Error) -> Error {
    match error {
        Error::Refused(reason) => Error::Refused(reword(reason)),
        error => error,
    }
}

fn lists(list: &str, name: &str) -> bool {
    list.split(' ')
        .any(|listed| listed.eq_ignore_ascii_case(name))
}

/// SQLite calls this for each action of a statement, while it compiles it.
pub(super) fn authorize(state: &mut State, context: AuthContext) -> Authorization {
    let verdict = match (state.run.mode, context.action) {
        // FTS5 asks whether another connection has written, which none does. The value would differ
        // between members.
        (
            _,
            Pragma {
                pragma_name: "data_version",
                ..
            },
        ) if state.writes => Ok(Ignore),
        (Mode::Own, _) => Ok(Allow),
        _ if state.run.is_cancelled() => Ok(Deny),
        (Mode::Migrate, _) if state.run.revision >= TEMP_REVISION && is_in_temp(&context) => {
            in_temp(state, context)
        }
        (_, Insert { .. } | Pragma { .. }) if context.database_name == Some("temp") => {
            Err(TEMP.into())
        }
        // rusqlite reports an ATTACH of a computed name as unknown.
        (_, Attach { .. } | Detach { .. } | Unknown { .. }) => Err(ATTACH.into()),
        (Mode::Migrate, Transaction { operation })
            if operation != TransactionOperation::Rollback =>
        {
            Ok(Ignore)
        }
        (_, Transaction { .. } | Savepoint { .. }) => Err(TRANSACTION.into()),
        (
            _,
            Pragma {
                pragma_name,
                pragma_value,
            },
        ) => pragma(state, &pragma_name.to_ascii_lowercase(), pragma_value),
        (Mode::Analyze | Mode::Migrate, Analyze { table_name })
            if RESERVED.contains(&table_name) =>
        {
            Ok(Ignore)
        }
        (Mode::Read | Mode::Analyze, _) => Ok(Allow),
        (Mode::Write, _) => in_write(state, context),
        (Mode::Migrate, _) => in_migration(state, context),
    };
    verdict.unwrap_or_else(|reason| {
        state.run.refusal.get_or_insert(reason);
        Deny
    })
}

fn in_write(state: &mut State, context: AuthContext) -> Result<Authorization, String> {
    match context.action {
        Insert {
            table_name: "sqlite_master",
        }
        | Delete {
            table_name: "sqlite_master",
        } => Err(SCHEMA.into()),
        // A connection reads them only with the schema, so a restarted member would choose other
        // plans.
        Insert { table_name } | Update { table_name, .. } | Delete { table_name }
            if table_name.starts_with("sqlite_stat") =>
        {
            Err(SCHEMA.into())
        }
        Insert { table_name } => {
            let configured = table_name.strip_suffix("_config");
            state.run.changes_caches |= state
                .schema
                .virtual_tables
                .iter()
                .any(|table| Some(&**table) == configured);
            Ok(Allow)
        }
        Update { .. } | Delete { .. } | Read { .. } | Select | Recursive | Function { .. } => {
            Ok(Allow)
        }
        _ => Err(SCHEMA.into()),
    }
}

fn is_in_temp(context: &AuthContext) -> bool {
    match context.action {
        // SQLite passes the column here, and the database only as a part of the action.
        AlterTable { database_name, .. } => database_name == "temp",
        CreateTempTrigger { .. } => true,
        _ => context.database_name == Some("temp"),
    }
}

/// A script may keep rows in a table, which it must drop again. Our checks of the schema see only
/// the main database.
fn in_temp(state: &mut State, context: AuthContext) -> Result<Authorization, String> {
    match context.action {
        // It cannot be dropped, and would hide the main database's.
        CreateTable {
            table_name: "sqlite_sequence",
        } => Err("a TEMP table cannot have AUTOINCREMENT: leave that word out".into()),
        CreateTable { table_name } | CreateTempTable { table_name }
            if !table_name.to_ascii_lowercase().starts_with("pragma_") =>
        {
            state.has_used_temp = true;
            state.run.statement.creates = true;
            state.run.statement.creates_table = true;
            if let Some(findings) = &mut state.run.rehearsal {
                findings.creates_temp_table = true;
            }
            Ok(Allow)
        }
        CreateTempIndex { .. } | DropTempTable { .. } | DropTempIndex { .. } | Reindex { .. } => {
            Ok(Allow)
        }
        Insert { .. } | Update { .. } | Delete { .. } | Read { .. } => Ok(Allow),
        _ => Err(TEMP.into()),
    }
}

fn in_migration(state: &mut State, context: AuthContext) -> Result<Authorization, String> {
    let statement = &mut state.run.statement;
    match context.action {
        // SQLite would test the new constraint with the original `random()` and clock.
        Function {
            function_name: "sqlite_add_constraint",
        } => return Err(ADD_CHECK.into()),
        CreateVtable { module_name, .. } if !lists(MODULES, module_name) => {
            return Err(format!(
                "a virtual table of the module {module_name} could differ between members: use fts5 or rtree"
            ));
        }
        CreateVtable { module_name, .. } => {
            if let Some(findings) = &mut state.run.rehearsal {
                findings.creates_rtree |= lists("rtree rtree_i32", module_name);
            }
        }
        CreateTable { .. } => statement.creates_table = true,
        // `CREATE TABLE ... AS` then creates the columns without computing any row.
        Select
            if statement.creates_table
                && state.run.rehearsal.is_some()
                && !statement.is_running =>
        {
            return Ok(Ignore);
        }
        CreateView { view_name } => state.schema.views.push(view_name.into()),
        DropTable { table_name } => statement.dropped = Some(table_name.into()),
        AlterTable { table_name, .. } => statement.altered = Some(table_name.into()),
        Insert {
            table_name: "sqlite_master",
        } => statement.creates = true,
        _ => {}
    }
    Ok(Allow)
}

fn pragma(state: &mut State, name: &str, value: Option<&str>) -> Result<Authorization, String> {
    let is_view = |name: &str| {
        state
            .schema
            .views
            .iter()
            .any(|view| view.eq_ignore_ascii_case(name))
    };
    let run = &mut state.run;
    run.optimizes |= name == "optimize";
    match (run.mode, name, value) {
        (Mode::Read, _, None) => Ok(Allow),
        (Mode::Read, ..) if lists(DESCRIBING, name) || lists(INSPECTING, name) => Ok(Allow),
        // The names of a view's columns can be random.
        (.., Some(table)) if lists(DESCRIBING, name) && is_view(table) => Err(format!(
            "a write cannot run PRAGMA {name} on a view: use `read`"
        )),
        _ if lists(DESCRIBING, name) => Ok(Allow),
        // R-tree reads the page size.
        (.., None) if lists(STORED, name) || name == "page_size" => Ok(Allow),
        (Mode::Migrate, ..) if lists(STORED, name) => Ok(Allow),
        (Mode::Migrate, ..) if lists(TUNING, name) => Ok(Ignore),
        // ALTER TABLE ADD COLUMN runs this.
        (Mode::Migrate, "quick_check", Some(_)) if value == run.statement.altered.as_deref() => {
            Ok(Allow)
        }
        (Mode::Migrate, "defer_foreign_keys", _) => {
            run.has_skipped_keys = true;
            Ok(Allow)
        }
        // SQLite ignores this inside a transaction. A script that turns the keys off must not
        // cascade, so the session does it.
        (Mode::Migrate, "foreign_keys", _) => {
            run.keys_are_off = value.map_or(run.keys_are_off, |value| !lists("1 on true yes", value));
            Ok(Ignore)
        }
        (_, "defer_foreign_keys", _) => Err("only a migration can run PRAGMA defer_foreign_keys: declare the key DEFERRABLE INITIALLY DEFERRED".into()),
        _ if lists(STORED, name) => Err(format!(
            "only a migration can set PRAGMA {name}: use `migrate`"
        )),
        _ => Err(format!(
            "PRAGMA {name} concerns one connection or one file: leave it out, or use `read` to query it"
        )),
    }
}
