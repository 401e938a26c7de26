//! Finds structural damage: pages or records that SQLite cannot read.
//!
//! Only a host or a bug of SQLite can cause that. But SQLite also reports corruption for an index
//! that does not match its table, which SQL can cause on all members alike, and for some valid
//! writes. So an error is only a suspicion until a check has confirmed it.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{io, time::Duration, time::Instant};

use rusqlite::{Connection, Error, ErrorCode::*, Result};

use super::{errors::sqlite_error, select};

pub(crate) const REMEDY: &str = "if another member is intact, stop this one, check its disk, move its directory `db` away, and start it \
    again; otherwise keep its files, and start a new cluster from a backup or from the rows that can be recovered";
/// The check of the schema includes the list of free pages. A virtual table has no pages of its
/// own.
const TABLES: &str = r#"SELECT 'sqlite_schema'
    UNION ALL SELECT format('"%w"', name) FROM sqlite_schema WHERE type = 'table' AND rootpage > 0"#;
/// Reading the last stored column decodes the header of each record. SQLite may ignore
/// `NOT INDEXED` for a table without rowid.
const SCAN: &str = r#"SELECT format('SELECT count(typeof("%w")) FROM %s %s', c.name, ?1, coalesce(
        (SELECT format('INDEXED BY "%w"', i.name) FROM pragma_index_list(t.name) i, pragma_index_info(t.name) WHERE origin = 'pk'),
        'NOT INDEXED'))
    FROM sqlite_schema t, pragma_table_xinfo(t.name) c
    WHERE format('"%w"', t.name) = ?1 AND hidden != 2 ORDER BY pk > 0, cid DESC LIMIT 1"#;
/// SQLite's check decodes no record of an index. These queries need nothing from the table, so a
/// mismatch cannot fail them: SQLite tracks that only for the first 63 columns. No query can be
/// made to scan a partial index.
const INDEX_SCANS: &str = r#"SELECT format('SELECT count(typeof(%s)) FROM %s INDEXED BY "%w"', coalesce(
        (SELECT format('"%w"', k.name) FROM pragma_index_xinfo(i.name) k JOIN pragma_table_xinfo(t.name) USING (cid)
        WHERE hidden = 0 AND cid < 63 ORDER BY seqno DESC), 0), ?1, i.name)
    FROM sqlite_schema t, pragma_index_list(t.name) i WHERE format('"%w"', t.name) = ?1 AND NOT partial"#;
/// SQLite reports pages first, under this heading, and then constraints and the contents of
/// indexes.
const PAGES: &str = "*** in database main ***\n";
/// SQLite forgets an interrupt that comes between two statements, so ending a check takes several.
pub(super) const INTERRUPT_INTERVAL: Duration = Duration::from_millis(1);

/// What is known about one file.
#[derive(Default)]
pub(super) struct Damage {
    pub(super) is_suspected: AtomicBool,
    /// The latest damage, and when it was found.
    finding: Mutex<Option<(String, Instant)>>,
}

impl Damage {
    pub(super) fn note(&self, error: &Error) {
        self.is_suspected.fetch_or(is_corruption(error), Relaxed);
    }

    pub(super) fn finding(&self) -> Option<String> {
        self.finding.lock().unwrap().clone().map(|found| found.0)
    }

    /// Takes the result of a complete check. One that began before a finding may have passed that
    /// page while it was still intact.
    pub(super) fn checked(&self, began: Instant, result: Option<String>) {
        let mut finding = self.finding.lock().unwrap();
        if result.is_some() || finding.as_ref().is_some_and(|found| found.1 < began) {
            *finding = result.map(|report| (report, Instant::now()));
        }
    }
}

pub(crate) fn error(finding: &str) -> io::Error {
    let text = format!("the database of this member is damaged ({finding}): {REMEDY}");
    io::Error::new(io::ErrorKind::InvalidData, text)
}

pub(super) fn add_remedy(failure: io::Error) -> io::Error {
    match sqlite_error(&failure).filter(|error| is_corruption(error)) {
        Some(cause) => error(&cause.to_string()),
        None => failure,
    }
}

pub(crate) fn is_corruption(error: &Error) -> bool {
    matches!(
        error.sqlite_error_code(),
        Some(DatabaseCorrupt | NotADatabase)
    )
}

/// Corruption that keeps a check from running is its finding.
pub(crate) fn or_corruption(result: Result<Option<String>>) -> Result<Option<String>> {
    match result {
        Err(error) if is_corruption(&error) => Ok(Some(error.to_string())),
        result => result,
    }
}

/// Reads all tables and indexes, and describes the first damage. It takes one table at a time,
/// because SQLite's check of the whole database would also compute every search index again, and
/// would end at the first expression that fails.
pub fn find(db: &Connection) -> Result<Option<String>> {
    // The cache may still have a page that the file has lost.
    db.release_memory()?;
    let first = |tables: Option<Vec<String>>| match tables {
        Some(all) => all
            .iter()
            .find_map(|table| in_table(db, table).transpose())
            .transpose(),
        None => Ok(Some("its schema cannot be read".into())),
    };
    or_corruption(unless_sql_fails(select(db, TABLES, |row| row.get(0))).and_then(first))
}

/// Checks a table with its indexes. Its name is quoted.
pub(crate) fn in_table(db: &Connection, table: &str) -> Result<Option<String>> {
    let check = || {
        let sql = format!("PRAGMA main.quick_check({table})");
        let report = unless_sql_fails(db.query_row(&sql, [], |row| row.get::<_, String>(0)))?;
        if let Some(pages) = report
            .as_ref()
            .and_then(|report| report.strip_prefix(PAGES))
        {
            return Ok(pages.lines().next().map(str::to_owned));
        }
        // A harmless finding has ended the check before it had read all records.
        if report.as_deref() != Some("ok") {
            scan(db, SCAN, table)?;
        }
        scan(db, INDEX_SCANS, table)?;
        Ok(None)
    };
    Ok(or_corruption(check())?
        .map(|report| format!("the table {table} or one of its indexes: {report}")))
}

/// Runs the queries that `generator` returns for a table.
fn scan(db: &Connection, generator: &str, table: &str) -> Result<()> {
    let queries: Result<Vec<String>> = db
        .prepare(generator)
        .and_then(|mut statement| statement.query_map([table], |row| row.get(0))?.collect());
    for sql in unless_sql_fails(queries)?.unwrap_or_default() {
        unless_sql_fails(db.query_row(&sql, [], |_| Ok(())))?;
    }
    Ok(())
}

/// A generated column may fail for some row, or a migration may just have dropped the table.
pub(crate) fn unless_sql_fails<T>(result: Result<T>) -> Result<Option<T>> {
    match result.as_ref().map_err(Error::sqlite_error_code) {
        Err(None | Some(Unknown | ConstraintViolation | TypeMismatch | TooBig)) => Ok(None),
        _ => result.map(Some),
    }
}
