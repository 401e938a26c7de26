//! Refuses `RETURNING` in an `INSERT` into a virtual table.
//!
//! SQLite evaluates that clause before the table has stored the row. So the id is -1 for FTS5, and
//! NULL for an R-tree. SQLite itself refuses the clause in an `UPDATE` or a `DELETE` of such a
//! table.

use super::text;
use crate::{Error, error::refuse};

/// Members store these words, so they must not change.
const TOO_EARLY: &str = "RETURNING cannot see the id of a new row in an FTS5 or R-tree table: leave \
    it out, and run `SELECT last_insert_rowid()` as the next statement of the same `transaction` or \
    procedure";

pub(crate) fn check(sql: &str, virtual_tables: &[String]) -> Result<(), Error> {
    if virtual_tables.is_empty() || text::find(sql, &["returning"]).is_none() {
        return Ok(());
    }
    let is_virtual = |table: String| {
        virtual_tables
            .iter()
            .any(|name| name.eq_ignore_ascii_case(&table))
    };
    if text::after_keyword(sql, "returning").is_some()
        && text::inserted_table(sql).is_some_and(is_virtual)
    {
        return refuse(TOO_EARLY);
    }
    Ok(())
}
