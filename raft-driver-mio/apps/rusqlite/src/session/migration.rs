//! Runs a script once, and checks the schema that it leaves.

use std::{collections::BTreeMap, mem};

use rusqlite::config::DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY as FOREIGN_KEYS;
use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::{Batch, Connection, OptionalExtension, Statement};

use super::orphans::Orphans;
use super::state::{Compiled, Mode, Run};
use super::{Guarded, counters, foreign_keys, rules, statements::SAME_NAME, text};
use crate::command::ORPHANS_REVISION;
use crate::{
    Error, Procedure, error::refuse, error::sql_error, store::PROGRESS_TABLE, store::select,
};

const MAX_SCRIPT: usize = 256 << 10;
/// How many characters of an edited line are shown. A whole script may be one line.
const EXCERPT: usize = 160;
/// These names mean something else without such a column. Adding or removing one would change the
/// condition of an index, and a later write would find that index corrupt on every member. The
/// table is identified by its row in the schema, which a new name does not change.
const AMBIGUOUS_COLUMNS: &str =
    "SELECT group_concat(lower(c.name)) FROM sqlite_schema t, pragma_table_xinfo(t.name, 'main') c
    WHERE t.rowid = ? AND lower(c.name) IN ('rowid', 'oid', '_rowid_', 'true', 'false')";
/// Such a table would hide a function that our checks call.
const PRAGMA_TABLE: &str = r"SELECT 1 FROM sqlite_schema WHERE name LIKE 'pragma\_%' ESCAPE '\'";
const NUMBERED_COLUMN: &str = r#"SELECT 1 FROM (SELECT * FROM sqlite_schema UNION ALL SELECT * FROM temp.sqlite_schema)
    WHERE type = 'table' AND instr(sql, ':3"') AND instr(sql, ':4"')"#;
/// SQLite takes `NAME_content` for a part of the virtual table, and makes it read-only. An index on
/// a real part can damage that table.
const INSIDE_VIRTUAL_TABLE: &str = "SELECT t.type, t.name, v.name FROM sqlite_schema v CROSS JOIN sqlite_schema t
    WHERE v.type = 'table' AND v.rootpage = 0 AND t.sql NOTNULL AND lower(substr(t.tbl_name, 1, length(v.name))) = lower(v.name)
    AND iif(t.type = 'table', t.name LIKE '%_content' AND t.sql NOT GLOB '*(id INTEGER PRIMARY KEY, c[0-9]*', true)
    AND (SELECT type FROM pragma_table_list(t.tbl_name)) = 'shadow'";
/// Names what a script has left in the temporary database, which has only our own tables otherwise.
const LEFT_IN_TEMP: &str = "SELECT name FROM temp.sqlite_schema WHERE tbl_name NOT IN ('raft_reset', 'raft_progress_probe')";
pub(crate) const EDITED: &str = "it was edited after it had run: restore its text from the table raft_migrations, and append a new one";
const AMBIGUOUS: &str = "ALTER TABLE cannot add, rename or drop a column named rowid, oid, _rowid_, true or false: rebuild the table";
/// Makes the other connections load the schema again, and with it the statistics.
pub(super) const TOUCH_SCHEMA: &str =
    "CREATE VIEW main.raft_reset AS SELECT 1; DROP VIEW main.raft_reset";

pub(crate) fn applied(db: &Connection) -> rusqlite::Result<BTreeMap<u32, String>> {
    select::<(u32, String)>(db, "SELECT number, script FROM raft_migrations", |row| {
        row.try_into()
    })
    .map(BTreeMap::from_iter)
}

/// The lines that count, with their numbers. A checkout on Windows or an editor may have changed
/// the ends of lines, and a formatter their indentation.
fn lines(script: &str) -> impl Iterator<Item = (usize, &str)> {
    let all = script.trim_start_matches('\u{feff}').trim_end().lines();
    (1..)
        .zip(all.map(str::trim))
        .skip_while(|line| line.1.is_empty())
}

pub(crate) fn is_same(applied: &str, script: &str) -> bool {
    lines(applied)
        .map(|line| line.1)
        .eq(lines(script).map(|line| line.1))
}

/// Describes the first line of `script` that was edited.
pub(crate) fn first_difference(applied: &str, script: &str) -> Option<String> {
    let mut old_lines = lines(applied).map(|line| line.1);
    for (number, new) in lines(script) {
        match old_lines.next() {
            Some(old) if old == new => {}
            Some(old) => {
                let common = old
                    .chars()
                    .zip(new.chars())
                    .take_while(|(a, b)| a == b)
                    .count();
                let [old, new] = [old, new].map(|line| excerpt(line, common));
                return Some(format!("Line {number} was {old:?}, and is now {new:?}"));
            }
            None => return Some(format!("Line {number} is new: {:?}", excerpt(new, 0))),
        }
    }
    let missing = excerpt(old_lines.find(|line| !line.is_empty())?, 0);
    Some(format!("It now ends before the line {missing:?}"))
}

fn excerpt(line: &str, column: usize) -> String {
    let skipped = column.saturating_sub(EXCERPT / 2);
    let mut rest = line.chars().skip(skipped);
    let shown = String::from_iter(rest.by_ref().take(EXCERPT));
    let dots = |is_cut| if is_cut { "..." } else { "" };
    [dots(skipped > 0), &shown, dots(rest.next().is_some())].concat()
}

pub(crate) fn check_virtual_tables(db: &Connection) -> Result<(), Error> {
    match select::<(String, String, String)>(db, INSIDE_VIRTUAL_TABLE, |row| row.try_into())?
        .first()
    {
        Some((kind, name, table)) => refuse(format!(
            "the {kind} {name} collides with the tables that store {table}: rename your table, and index only your own tables"
        )),
        None => Ok(()),
    }
}

/// SQLite refuses some of these names by itself. Earlier releases have stored our refusal as the
/// result.
fn keep_our_words(error: rusqlite::Error) -> Error {
    let error = Error::from(error);
    let message = error.message();
    if message.starts_with("cannot ") && message.contains(" rowid alias: ") {
        Error::Refused(AMBIGUOUS.into())
    } else {
        error
    }
}

impl<P: Procedure> Guarded<P> {
    fn empty() -> rusqlite::Result<Self> {
        Self::open(":memory:".as_ref(), true)
    }

    /// A database in memory that has our tables and an open transaction, for
    /// [`try_script`](Self::try_script).
    pub(crate) fn scratch() -> Result<Self, Error> {
        let mut scratch = Self::empty()?;
        scratch.db.execute_batch(PROGRESS_TABLE)?;
        scratch.set_up()?;
        scratch.db.execute_batch("BEGIN")?;
        Ok(scratch)
    }

    pub(super) fn migrate(&self, number: u32, script: &str) -> Result<(), Error> {
        let db = &self.db;
        let applied = db.query_row(
            "SELECT script FROM raft_migrations WHERE number = ?",
            [number],
            |row| row.get::<_, String>(0),
        );
        match applied.optional()? {
            Some(applied) if is_same(&applied, script) => return Ok(()),
            Some(_) => return refuse(EDITED),
            None => self.run_and_check_keys(script)?,
        }
        db.execute("INSERT INTO raft_migrations VALUES(?, ?)", (number, script))?;
        Ok(db.execute_batch(TOUCH_SCHEMA)?)
    }

    fn run_and_check_keys(&self, script: &str) -> Result<(), Error> {
        if self.state().run.revision < ORPHANS_REVISION {
            self.run_script(script)?;
            if self.state().run.has_skipped_keys {
                foreign_keys::check_all(&self.db)?;
            }
            return Ok(());
        }
        let old = Orphans::find(&self.db)?;
        // SQLite would fail a statement that copies or updates an old orphan. Cascades still run.
        self.db.execute_batch("PRAGMA defer_foreign_keys = ON")?;
        self.run_script(script)?;
        Ok(old.check_none_added(&self.db)?)
    }

    /// Runs a script by the rules for migrations, in the open transaction of a database that is not
    /// replicated.
    pub(crate) fn try_script(&self, script: &str) -> Result<(), Error> {
        self.try_with(Run::default(), script).0
    }

    pub(super) fn try_with(&self, run: Run, script: &str) -> (Result<(), Error>, Run) {
        let mode = Mode::Migrate;
        self.state().run = Run { mode, ..run };
        let result = self.run_script(script).map_err(rules::explain);
        let run = mem::take(&mut self.state().run);
        (Self::refusal(&run).map_or(result, Err), run)
    }

    fn run_script(&self, script: &str) -> Result<(), Error> {
        text::check(script, MAX_SCRIPT)?;
        let mut statements = Batch::new(&self.db, script);
        while let Some(statement) = statements.next().map_err(keep_our_words)? {
            self.run_statement(statement)?;
            self.state().run.statement = Compiled::default();
        }
        match self
            .db
            .query_row(LEFT_IN_TEMP, [], |row| row.get::<_, String>(0))
            .optional()?
        {
            Some(name) => refuse(format!(
                "the TEMP table {name} would remain on one connection: drop it at the end of the script"
            )),
            None => Ok(()),
        }
    }

    /// Releases up to 0.1.8 have failed on this, because their SQLite copied the comment into the
    /// table's definition. So it must still fail.
    fn check_added_column(&self, table: &str, sql: &str) -> Result<(), Error> {
        let adds = text::tokens(sql).any(|token| token.eq_ignore_ascii_case("add"));
        if !adds || !text::ends_with_open_comment(sql) {
            Ok(())
        } else if self.state().run.rehearsal.is_some() {
            refuse("ALTER TABLE ADD ends with a comment: put the semicolon before that comment")
        } else {
            let message = format!("error in table {table} after add column: incomplete input");
            Err(sql_error(rusqlite::ffi::SQLITE_ERROR, message).into())
        }
    }

    fn run_statement(&self, mut statement: Statement) -> Result<(), Error> {
        let db = &self.db;
        let Compiled {
            creates,
            altered,
            dropped,
            ..
        } = self.state().run.statement.clone();
        self.state().run.statement.is_running = true;
        if statement.parameter_count() > 0 {
            return refuse("a script has no parameters: write the value into it");
        }
        let sql = || statement.expanded_sql().unwrap_or_default();
        if let Some(findings) = &mut self.state().run.rehearsal {
            let sql = sql();
            findings.reads_changes |= counters::reads_changes(&sql);
            if !text::begins_with(&sql, &["create", "alter", "drop"]) {
                return Ok(());
            }
        }
        if let Some(table) = &altered {
            self.check_added_column(table, &sql())?;
        }
        // With foreign keys, `DROP TABLE` would first delete the rows that refer to the table.
        let drops_parent =
            dropped.is_some() && db.prepare(foreign_keys::IS_PARENT)?.exists([dropped])?;
        let skips_keys = drops_parent || self.state().run.keys_are_off;
        self.state().run.has_skipped_keys |= skips_keys;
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
                .map(|table| {
                    db.query_row(AMBIGUOUS_COLUMNS, [table], |row| {
                        row.get::<_, Option<String>>(0)
                    })
                })
                .transpose()
        };
        let before = ambiguous()?;

        db.set_db_config(FOREIGN_KEYS, !skips_keys)?;
        statement.raw_query().map(|_| Ok(())).count()?;
        let keys_are_off = self.state().run.keys_are_off;
        db.set_db_config(FOREIGN_KEYS, !keys_are_off)?;

        if (creates || altered.is_some()) && db.prepare(PRAGMA_TABLE)?.exists([])? {
            return refuse("a name begins with pragma_, which is reserved: use another name");
        }
        if creates && db.prepare(NUMBERED_COLUMN)?.exists([])? {
            return refuse(SAME_NAME);
        }
        if ambiguous()? != before {
            return refuse(AMBIGUOUS);
        }
        // SQLite checks an added column less strictly than a new table.
        if let Some(row) = altered {
            let sql: String = db.query_row(
                "SELECT sql FROM sqlite_schema WHERE rowid = ?",
                [row],
                |row| row.get(0),
            )?;
            Self::empty()?.db.prepare(&sql)?;
        }
        Ok(())
    }
}
