//! Refuses SQL that could end the batch's transaction, reach other files, or give the members
//! different results. To change a rule is to change `apply`, so it needs a new `VERSION`.

use rusqlite::{Connection, OptionalExtension, Result, hooks::AuthAction::*, hooks::AuthContext};

use crate::{errors::refuse, sql::State};

const TRANSACTION: &str = "a request is one transaction: leave out BEGIN, COMMIT and savepoints";
const LOCAL: &str = "this changes only one connection or reaches other files: use ordinary tables";
const ADD_CHECK: &str = "ALTER TABLE cannot add a constraint: rebuild the table in one request";
const HIDDEN: &str = "raft_progress, sqlite_dbpage and dbstat are reserved: use another name";

/// These only describe the schema. `ALTER TABLE ADD COLUMN` runs the last one.
const PRAGMAS: &str =
    "table_info table_xinfo index_list index_info index_xinfo foreign_key_list quick_check";
/// The order of their rows differs between members.
const QUERY_PRAGMAS: &str = "table_list foreign_key_check integrity_check";
/// Their contents differ between members. A query may read the last one.
const HIDDEN_TABLES: [&str; 3] = ["raft_progress", "sqlite_dbpage", "dbstat"];

/// Returns why a schema is refused:
/// - A table `pragma_…` would shadow a function that the checks call.
/// - A view, a trigger or a foreign key could use a hidden table later.
/// - SQLite numbers columns of the same name up to 4, and then at random.
/// - `rowid` and `true` mean something else without such a column. Adding or removing one would
///   change the condition of an index, and a later write would find it corrupt on every member.
pub(crate) const CHECK_SCHEMA: &str = "SELECT reason FROM (SELECT CASE
    WHEN lower(t.name) GLOB 'pragma_*' THEN 'a name begins with pragma_: rename it'
    WHEN instr(lower(sql), 'raft_progress') OR sql LIKE '%sqlite_dbpage%' OR sql LIKE '%dbstat%'
        THEN 'raft_progress, sqlite_dbpage and dbstat are reserved: keep them out of the schema'
    WHEN c.name GLOB '*:4' THEN 'five columns have the same name: rename them with AS'
    WHEN lower(c.name) IN ('rowid', 'oid', '_rowid_', 'true', 'false')
        THEN 'a column is named rowid, oid, _rowid_, true or false: rename it' END AS reason
    FROM sqlite_schema t LEFT JOIN pragma_table_xinfo(iif(t.type = 'table', t.name, '')) c
    WHERE (t.type, t.name) != ('table', 'raft_progress')) WHERE reason NOTNULL";

/// SQLite's authorizer calls this for each action of a statement, while it compiles it.
pub(crate) fn allows(state: &mut State, it: AuthContext) -> bool {
    let lists = |list: &str, name: &str| list.split(' ').any(|it| it.eq_ignore_ascii_case(name));
    if let Insert { table_name } | Update { table_name, .. } | Delete { table_name } = it.action {
        state.changes_schema |= table_name == "sqlite_master";
    } else if let DropTable { table_name } = it.action {
        state.dropped = Some(table_name.into());
    } else if let AlterTable { table_name, .. } = it.action {
        state.altered = Some(table_name.into());
    }
    let is_query = state.seed.is_none();
    state.refusal = state.refusal.or(match it.action {
        Transaction { .. } | Savepoint { .. } => Some(TRANSACTION),
        Pragma { pragma_name, .. } if lists(PRAGMAS, pragma_name) => None,
        Pragma { pragma_name, .. } if lists(QUERY_PRAGMAS, pragma_name) && is_query => None,
        Pragma { .. } => Some("this PRAGMA is not allowed: omit it, or send a check to /query"),
        // SQLite would test the new constraint with the original `random()` and clock.
        Function { function_name: it } if lists("sqlite_add_constraint", it) => Some(ADD_CHECK),
        Function { function_name: it } if lists("load_extension fts3_tokenizer", it) => Some(LOCAL),
        Delete { table_name } if table_name.starts_with("raft_progress") => Some(HIDDEN),
        Insert { .. } if it.database_name == Some("temp") => Some(LOCAL),
        CreateTable { table_name } if table_name.starts_with("sqlite_stat") => Some(LOCAL),
        Attach { .. } | Analyze { .. } | CreateVtable { .. } | Unknown { .. } => Some(LOCAL),
        _ => None,
    });
    state.refusal.is_none()
}

/// The authorizer misses a table that only a `NATURAL JOIN` reads. So this compiles the statement
/// with the hidden names misspelled, which changes nothing if they are in strings or comments.
pub(crate) fn check_names(db: &Connection, sql: &str, writes: bool) -> Result<()> {
    let (sql, names) = (sql.to_lowercase(), &HIDDEN_TABLES[..2 + writes as usize]);
    let compiles = |name| db.prepare(&sql.replace(name, &format!("{name}_"))).is_ok();
    let is_clean = names.iter().all(|it| !sql.contains(it) || compiles(it));
    if is_clean { Ok(()) } else { refuse(HIDDEN) }
}

/// Runs a query whose first row, if it has one, is the reason for a refusal.
pub(crate) fn check(db: &Connection, sql: &str) -> Result<()> {
    let reason: Option<String> = db.query_row(sql, [], |row| row.get(0)).optional()?;
    reason.map_or(Ok(()), |it| refuse(&it))
}
