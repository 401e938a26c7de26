//! Checks foreign keys at the end of each command. SQLite would check deferred ones only when the
//! whole batch commits, where an error stops every member.

use rusqlite::{Connection, OptionalExtension, Result, StatementStatus::FullscanStep, ffi};

use crate::error::sql_error;

/// A table for [`check_deferred`]. Its name hides it from clients.
pub(crate) const SETUP: &str = "CREATE TEMP TABLE raft_progress_probe(
        k INTEGER PRIMARY KEY, parent REFERENCES raft_progress_probe DEFERRABLE INITIALLY DEFERRED);
    INSERT INTO raft_progress_probe(k) VALUES(1), (2), (3)";
/// Has a row if the schema may have a deferred key.
pub(crate) const MAY_DEFER: &str = "SELECT 1 FROM sqlite_schema WHERE sql LIKE '%deferred%'";
/// Has a row if a key refers to the given table.
pub(crate) const IS_PARENT: &str =
    "SELECT 1 FROM sqlite_schema t, pragma_foreign_key_list(t.name, 'main') k
    WHERE t.type = 'table' AND k.[table] = ?1 COLLATE NOCASE";
const ORPHANS: &str = "SELECT 'FOREIGN KEY constraint failed: rows of ' || t.name || ' refer to '
    || k.parent || ': rebuild that table in the same request, or delete those rows first'
    FROM sqlite_schema t, pragma_foreign_key_check(t.name) k WHERE t.type = 'table'";
const DEFERRED: &str = "FOREIGN KEY constraint failed: satisfy a deferred key in the same request";

/// SQLite counts the violations of deferred keys, but only unsafe code can read the counter. When a
/// key changes, SQLite scans for children of the old value, and unless the counter is zero, also
/// for those of the new one. So this counts the scans, which takes constant time.
pub(crate) fn check_deferred(db: &Connection) -> Result<()> {
    let mut probe = db.prepare_cached("UPDATE raft_progress_probe SET k = 1 WHERE k = 1")?;
    probe.execute([])?;
    // One scan of three rows takes two steps.
    let is_zero = probe.reset_status(FullscanStep) == 2;
    if is_zero { Ok(()) } else { violation(DEFERRED) }
}

/// Reads every row that has a foreign key, which is needed after a statement has run without them.
pub(crate) fn check_all(db: &Connection) -> Result<()> {
    match db
        .query_row(ORPHANS, [], |row| row.get::<_, String>(0))
        .optional()?
    {
        Some(reason) => violation(&reason),
        None => forget_violations(db),
    }
}

/// Resets SQLite's counter of violations, after a check of all rows has made it obsolete.
pub(super) fn forget_violations(db: &Connection) -> Result<()> {
    db.execute_batch("PRAGMA defer_foreign_keys = OFF")
}

pub(super) fn violation(reason: &str) -> Result<()> {
    Err(sql_error(ffi::SQLITE_CONSTRAINT_FOREIGNKEY, reason))
}
