//! Finds the statements in which `changes()` or `last_insert_rowid()` would be wrong.
//!
//! FTS5 and R-tree store their rows with statements of their own on the same connection, and those
//! set both counters.

use super::text;
use crate::{Error, error::refuse};

pub(super) const WRONG_COUNT: &str = "changes() would count the internal rows of an FTS5 or R-tree table that this call has written: \
    use RETURNING, or the count that the statement itself returns";
pub(super) const WRONG_ROWID: &str = "last_insert_rowid() would return an internal rowid after an UPDATE or a DELETE of an FTS5 or R-tree table: \
    use RETURNING, or change the order of the statements";
/// How FTS5 and R-tree name their tables in their own statements.
const INTERNAL: &str = "'main'.'";

/// What the earlier statements of a call have left.
#[derive(Default)]
pub(crate) struct Counters {
    has_internal_count: bool,
    has_internal_rowid: bool,
}

impl Counters {
    /// Call this for each step of a trigger, and at the end of each statement. FTS5 writes what it
    /// has buffered when the next statement begins, so the count can change even after its own
    /// statement has ended.
    ///
    /// `readers` names the tables, views and triggers whose definitions call `changes()`.
    pub(super) fn check_count(&self, sql: &str, readers: &[String]) -> Result<(), Error> {
        let uses_reader = || {
            readers
                .iter()
                .any(|reader| text::find(sql, &[reader]).is_some())
        };
        if self.has_internal_count && (reads_changes(sql) || uses_reader()) {
            refuse(WRONG_COUNT)
        } else {
            Ok(())
        }
    }

    /// Call this at the end of each statement, including those of the virtual tables.
    pub(super) fn note_count(&mut self, sql: &str) {
        if text::begins_with(sql, &["insert", "replace", "update", "delete", "with"]) {
            self.has_internal_count = sql.contains(INTERNAL);
        }
    }

    /// Call this for each statement. SQLite restores the rowid after a trigger, and sets it after
    /// an `INSERT`, so the text suffices.
    pub(crate) fn check_rowid(
        &mut self,
        sql: &str,
        virtual_tables: &[String],
    ) -> Result<(), Error> {
        if self.has_internal_rowid && text::calls_counter(sql, "last_insert_rowid") {
            return refuse(WRONG_ROWID);
        }
        if text::begins_with(sql, &["insert", "replace"]) {
            self.has_internal_rowid &= sql.contains(INTERNAL);
        } else if let Some(table) = text::changed_table(sql) {
            self.has_internal_rowid |= virtual_tables
                .iter()
                .any(|name| name.eq_ignore_ascii_case(table));
        }
        Ok(())
    }
}

/// A definition only stores the call, except for `CREATE TABLE ... AS SELECT`.
pub(super) fn reads_changes(statement: &str) -> bool {
    let has = |word: &str, count| {
        text::tokens(statement)
            .take(count)
            .any(|token| token.eq_ignore_ascii_case(word))
    };
    text::calls_counter(statement, "changes")
        && (!text::begins_with(statement, &["create"])
            || has("table", 3) && has("select", usize::MAX))
}
