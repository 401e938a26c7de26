//! Runs a script once, and checks the schema that it leaves.

use std::{collections::BTreeMap, sync::Mutex};

use rusqlite::config::DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY as FOREIGN_KEYS;
use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::{Batch, Connection, OptionalExtension, Statement};

use super::state::{Compiled, State};
use super::{foreign_keys, statements::SAME_NAME, text};
use crate::{Error, error::refuse, store::select};

const MAX_SCRIPT: usize = 256 << 10;
/// These names mean something else without such a column. Adding or removing one would change the condition of an index, and a later write
/// would find that index corrupt on every member. The table is identified by its row in the schema, which a new name does not change.
const AMBIGUOUS_COLUMNS: &str =
    "SELECT group_concat(lower(c.name)) FROM sqlite_schema t, pragma_table_xinfo(t.name) c
    WHERE t.rowid = ? AND lower(c.name) IN ('rowid', 'oid', '_rowid_', 'true', 'false')";
/// Such a table would hide a function that our checks call.
const PRAGMA_TABLE: &str = r"SELECT 1 FROM sqlite_schema WHERE name LIKE 'pragma\_%' ESCAPE '\'";
const NUMBERED_COLUMN: &str = r#"SELECT 1 FROM sqlite_schema WHERE type = 'table' AND instr(sql, ':3"') AND instr(sql, ':4"')"#;

pub(crate) fn applied(db: &Connection) -> rusqlite::Result<BTreeMap<u32, String>> {
    select::<(u32, String)>(db, "SELECT number, script FROM raft_migrations", |row| {
        row.try_into()
    })
    .map(BTreeMap::from_iter)
}

/// A checkout on Windows or an editor may have changed the ends of lines, and a formatter their indentation.
pub(crate) fn is_same(applied: &str, script: &str) -> bool {
    fn lines(script: &str) -> impl Iterator<Item = &str> {
        script
            .trim_start_matches('\u{feff}')
            .trim()
            .lines()
            .map(str::trim)
    }
    lines(applied).eq(lines(script))
}

pub(super) fn run(
    db: &Connection,
    state: &Mutex<State>,
    number: u32,
    script: &str,
) -> Result<(), Error> {
    let applied = db.query_row(
        "SELECT script FROM raft_migrations WHERE number = ?",
        [number],
        |row| row.get::<_, String>(0),
    );
    match applied.optional()? {
        Some(applied) if is_same(&applied, script) => return Ok(()),
        Some(_) => {
            return refuse(
                "it was edited after it had run: restore its text from the table raft_migrations, and append a new one",
            );
        }
        None => text::check(script, MAX_SCRIPT)?,
    }
    let mut statements = Batch::new(db, script);
    while let Some(statement) = statements.next()? {
        run_statement(db, state, statement)?;
        state.lock().unwrap().run.statement = Compiled::default();
    }
    if state.lock().unwrap().run.has_skipped_keys {
        foreign_keys::check_all(db)?;
    }
    db.execute("INSERT INTO raft_migrations VALUES(?, ?)", (number, script))?;
    Ok(())
}

fn run_statement(
    db: &Connection,
    state: &Mutex<State>,
    mut statement: Statement,
) -> Result<(), Error> {
    let Compiled {
        creates,
        altered,
        dropped,
    } = state.lock().unwrap().run.statement.clone();
    if statement.parameter_count() > 0 {
        return refuse("a script has no parameters: write the value into it");
    }
    // With foreign keys, `DROP TABLE` would first delete the rows that refer to the table.
    let drops_parent =
        dropped.is_some() && db.prepare(foreign_keys::IS_PARENT)?.exists([dropped])?;
    let skips_keys = drops_parent || state.lock().unwrap().run.keys_are_off;
    state.lock().unwrap().run.has_skipped_keys |= skips_keys;
    let row_of = |table| {
        db.query_row(
            "SELECT rowid FROM sqlite_schema WHERE type = 'table' AND name = ?",
            [table],
            |row| row.get(0),
        )
    };
    let altered: Option<i64> = altered.map(row_of).transpose()?;
    let ambiguous = || {
        altered
            .map(|it| {
                db.query_row(AMBIGUOUS_COLUMNS, [it], |row| {
                    row.get::<_, Option<String>>(0)
                })
            })
            .transpose()
    };
    let before = ambiguous()?;

    db.set_db_config(FOREIGN_KEYS, !skips_keys)?;
    statement.raw_query().map(|_| Ok(())).count()?;
    let keys_are_off = state.lock().unwrap().run.keys_are_off;
    db.set_db_config(FOREIGN_KEYS, !keys_are_off)?;

    if (creates || altered.is_some()) && db.prepare(PRAGMA_TABLE)?.exists([])? {
        return refuse("a name begins with pragma_, which is reserved: use another name");
    }
    if creates && db.prepare(NUMBERED_COLUMN)?.exists([])? {
        return refuse(SAME_NAME);
    }
    if ambiguous()? != before {
        return refuse(
            "ALTER TABLE cannot add, rename or drop a column named rowid, oid, _rowid_, true or false: rebuild the table",
        );
    }
    Ok(())
}
