//! What a session needs to know about the schema, and the fingerprint of the data.

use std::hash::Hasher;

use rusqlite::{Connection, Result, Row, ffi, types::ValueRef};
use twox_hash::XxHash64;

use super::{foreign_keys, text};
use crate::store::select;

/// The kind, the name and the definition of what an application has created. SQLite creates its own
/// tables and those of a virtual table by itself. Tables come first, because the rest depends on
/// them.
pub(crate) const OBJECTS: &str = r"SELECT type, name, sql FROM sqlite_schema WHERE sql NOTNULL AND name NOT LIKE 'sqlite\_%' ESCAPE '\'
    AND NOT (type = 'table' AND name IN (SELECT name FROM pragma_table_list WHERE type = 'shadow'))
    ORDER BY type != 'table', type = 'trigger', rowid";
pub(super) const VIRTUAL_TABLES: &str =
    "SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage = 0";
/// An R-tree is stored in a table `NAME_node`, and a search index is not.
pub(super) const RTREES: &str =
    "SELECT 1 FROM sqlite_schema v JOIN sqlite_schema n ON n.name = v.name || '_node'
    WHERE v.type = 'table' AND v.rootpage = 0 AND v.sql LIKE '%rtree%'";
const ROWID_NAMES: [&str; 3] = ["rowid", "oid", "_rowid_"];

/// These facts spare most commands the work for features that their database does not use.
#[derive(Default)]
pub(super) struct Schema {
    pub(super) virtual_tables: Vec<String>,
    pub(super) views: Vec<String>,
    pub(super) may_defer_keys: bool,
    pub(super) counts_empty_rows: bool,
    pub(super) reads_counters: bool,
    /// The tables, views and triggers whose definitions call `changes()`.
    pub(super) changes_readers: Vec<String>,
    pub(super) may_roll_back: bool,
    /// The highest version of the application that has written to the database.
    pub(super) version: u32,
}

impl Schema {
    pub(super) fn load(db: &Connection) -> Result<Schema> {
        let texts = |sql| select::<String>(db, sql, |row| row.get(0));
        let definitions = texts("SELECT sql FROM sqlite_schema WHERE sql NOTNULL")?;
        let candidates = "SELECT name, sql FROM sqlite_schema WHERE sql LIKE '%changes%'";
        let candidates = select::<(String, String)>(db, candidates, |row| row.try_into())?;
        let changes_readers = candidates
            .into_iter()
            .filter(|candidate| text::calls_counter(&candidate.1, "changes"));
        Ok(Schema {
            virtual_tables: texts(VIRTUAL_TABLES)?,
            views: texts("SELECT name FROM sqlite_schema WHERE type = 'view'")?,
            may_defer_keys: db.prepare(foreign_keys::MAY_DEFER)?.exists([])?,
            // FTS5 accepts abbreviations of `contentless_delete`.
            counts_empty_rows: definitions.iter().any(|sql| {
                sql.starts_with("CREATE VIRTUAL") && sql.to_ascii_lowercase().contains("contentl")
            }),
            reads_counters: definitions
                .iter()
                .any(|sql| text::find(sql, text::COUNTERS).is_some()),
            changes_readers: Vec::from_iter(changes_readers.map(|reader| reader.0)),
            may_roll_back: definitions.iter().any(|sql| text::may_roll_back(sql)),
            version: db.query_row("SELECT application FROM raft_versions", [], |row| {
                row.get(0)
            })?,
        })
    }

    /// FTS5 reads its options at the first search, and before that, 'rebuild' stores a wrong count
    /// of their changes.
    pub(super) fn load_search_options(&self, db: &Connection) -> Result<()> {
        for table in &self.virtual_tables {
            let result = db.execute_batch(&format!(r#"SELECT 1 FROM {}('""')"#, quote(table)));
            // Other modules, and a search index that cannot be used, fail on every member.
            let code = result
                .as_ref()
                .err()
                .and_then(|error| error.sqlite_extended_error_code());
            if !matches!(
                code,
                None | Some(ffi::SQLITE_ERROR | ffi::SQLITE_CORRUPT_VTAB)
            ) {
                return result;
            }
        }
        Ok(())
    }
}

pub(crate) fn quote(name: &str) -> String {
    format!(r#""{}""#, name.replace('"', r#""""#))
}

/// A table with rows of its own. The names are quoted.
pub(crate) struct Table {
    pub(crate) name: String,
    /// A name of the rowid that no column hides.
    pub(crate) rowid: Option<&'static str>,
    stored_columns: Vec<String>,
    /// The index of the primary key, if that stores the rows and the table has further indexes.
    key: Option<String>,
}

pub(crate) fn stored_tables(db: &Connection) -> Result<Vec<Table>> {
    // Only a table without rowid is also an index.
    let tables =
        "SELECT name, NOT EXISTS (SELECT 1 FROM pragma_index_info(t.name)) FROM sqlite_schema t
        WHERE type = 'table' AND rootpage > 0 AND name != 'raft_progress' ORDER BY name";
    let mut columns = db.prepare("SELECT name, hidden != 2 FROM pragma_table_xinfo(?)")?;
    let mut indexes = db.prepare("SELECT name, origin = 'pk' FROM pragma_index_list(?)")?;
    let describe = |(name, has_rowid): (String, bool)| {
        let columns: Vec<(String, bool)> = columns
            .query_map([&name], |row| row.try_into())?
            .collect::<Result<_>>()?;
        let indexes: Vec<(String, bool)> = indexes
            .query_map([&name], |row| row.try_into())?
            .collect::<Result<_>>()?;
        let key = indexes
            .iter()
            .find(|index| index.1 && !has_rowid && indexes.len() > 1);
        let is_free = |name: &&str| {
            !columns
                .iter()
                .any(|column| column.0.eq_ignore_ascii_case(name))
        };
        Ok(Table {
            name: quote(&name),
            key: key.map(|key| quote(&key.0)),
            rowid: ROWID_NAMES.into_iter().find(is_free).filter(|_| has_rowid),
            stored_columns: columns
                .iter()
                .filter(|column| column.1)
                .map(|column| quote(&column.0))
                .collect(),
        })
    };
    select(db, tables, |row| row.try_into())?
        .into_iter()
        .map(describe)
        .collect()
}

/// Hashes whatever can affect a later result, which includes rowids, statistics and the order of
/// the schema. Members of different releases compare this hash, so it must not change: XXH64 over
/// each value's type, its length and its bytes, with numbers in little-endian order.
pub(crate) fn fingerprint(db: &Connection) -> Result<u64> {
    let mut hasher = XxHash64::with_seed(0);
    // With `sums`, this also returns a hash that does not depend on the order of the rows.
    let scan = |hasher: &mut XxHash64, sql: &str, sums: bool| {
        let mut statement = db.prepare(sql)?;
        let mut sum = 0u64;
        let columns = statement.column_count();
        let mut rows = statement.raw_query();
        while let Some(row) = rows.next()? {
            add_row(hasher, row, columns)?;
            if sums {
                let mut alone = XxHash64::with_seed(0);
                add_row(&mut alone, row, columns)?;
                sum = sum.wrapping_add(alone.finish());
            }
        }
        add(hasher, b';', &[]);
        Result::<u64>::Ok(sum)
    };
    for sql in [
        "SELECT * FROM pragma_user_version, pragma_application_id, pragma_encoding, pragma_page_size",
        "SELECT name, sql FROM sqlite_schema ORDER BY rowid",
    ] {
        scan(&mut hasher, sql, false)?;
    }
    for table in stored_tables(db)? {
        let select = |columns: &str| format!("SELECT {columns} FROM {}", table.name);
        let rows = select(&table.stored_columns.join(","));
        let Some(key) = &table.key else {
            // Two queries, because a table may already have the largest number of columns.
            for sql in table.rowid.map(select).into_iter().chain([rows]) {
                scan(&mut hasher, &format!("{sql} NOT INDEXED"), false)?;
            }
            continue;
        };
        // Only some versions of SQLite obey `NOT INDEXED` here, and the released hash is that of
        // the index which the planner prefers. So the table itself counts only if its rows differ
        // from those.
        let planned = scan(&mut hasher, &rows, true)?;
        let stored = format!("{rows} INDEXED BY {key}");
        let stored = scan(&mut XxHash64::with_seed(0), &stored, true)?;
        if stored != planned {
            add(&mut hasher, b'!', &stored.to_le_bytes());
        }
    }
    Ok(hasher.finish())
}

fn add_row(hasher: &mut XxHash64, row: &Row, columns: usize) -> Result<()> {
    for column in 0..columns {
        match row.get_ref(column)? {
            ValueRef::Null => add(hasher, b'n', &[]),
            ValueRef::Integer(number) => add(hasher, b'i', &number.to_le_bytes()),
            ValueRef::Real(number) => add(hasher, b'r', &number.to_le_bytes()),
            ValueRef::Text(bytes) => add(hasher, b't', bytes),
            ValueRef::Blob(bytes) => add(hasher, b'b', bytes),
        }
    }
    Ok(())
}

fn add(hasher: &mut XxHash64, kind: u8, bytes: &[u8]) {
    let [a, b, c, d] = (bytes.len() as u32).to_le_bytes();
    hasher.write(&[kind, a, b, c, d]);
    hasher.write(bytes);
}
