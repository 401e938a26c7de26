//! Lets a migration keep the rows that already lacked their parent, and add none.
//!
//! A cluster can start from a file whose program has never enforced foreign keys. A script may
//! rebuild and rename tables, which changes rowids and the numbers of keys. So an orphan is
//! identified by its table, its parent table and the value of its key.

use std::collections::{BTreeMap, BTreeSet};

use rusqlite::{Connection, Result};

use super::{foreign_keys, schema::quote};
use crate::store::{damage, select};

const TABLES: &str = "SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name";
/// The keys of a table that some row violates.
const VIOLATED: &str =
    "SELECT DISTINCT fkid, parent FROM pragma_foreign_key_check(?1, 'main') ORDER BY fkid";
/// Each column of a key, with that of the parent unless its table is missing.
const COLUMNS: &str = "SELECT k.[from], p.name FROM pragma_foreign_key_list(?1, 'main') k
    LEFT JOIN pragma_table_xinfo(k.[table], 'main') p
    ON iif(k.[to] ISNULL, p.pk = k.seq + 1, p.name = k.[to] COLLATE NOCASE)
    WHERE k.id = ?2 ORDER BY k.seq";

/// The rows that lack their parent before a script runs.
pub(crate) struct Orphans {
    /// The names of all tables, in lower case.
    tables: BTreeSet<String>,
    keys: Vec<ViolatedKey>,
}

struct ViolatedKey {
    child: String,
    parent: String,
    /// How many rows have each value that the parent lacks.
    counts: BTreeMap<String, u64>,
}

impl Orphans {
    pub(crate) fn find(db: &Connection) -> Result<Orphans> {
        let mut tables = BTreeSet::new();
        let mut keys = Vec::new();
        for table in select::<String>(db, TABLES, |row| row.get(0))? {
            // SQLite cannot check a key that matches no unique index, but the script may remove it.
            keys.extend(damage::unless_sql_fails(violated_keys(db, &table))?.unwrap_or_default());
            tables.insert(table.to_ascii_lowercase());
        }
        Ok(Orphans { tables, keys })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Fails if the database now has any other orphan.
    pub(super) fn check_none_added(mut self, db: &Connection) -> Result<()> {
        let mut keys = Vec::new();
        for table in select::<String>(db, TABLES, |row| row.get(0))? {
            keys.extend(violated_keys(db, &table)?);
        }
        // A table with a new name may take only what the others have left.
        keys.sort_by_key(|key| (self.is_new(&key.child), self.is_new(&key.parent)));
        for mut key in keys {
            self.excuse(&mut key);
            if key.counts.values().any(|count| *count > 0) {
                return foreign_keys::violation(&format!(
                    "FOREIGN KEY constraint failed: the script leaves further rows of {} without \
                    their parent in {}: keep or insert those parents, or delete those rows",
                    key.child, key.parent
                ));
            }
        }
        foreign_keys::forget_violations(db)
    }

    fn is_new(&self, table: &str) -> bool {
        !self.tables.contains(&table.to_ascii_lowercase())
    }

    /// Subtracts the old orphans from those of this key. Each excuses only one row.
    fn excuse(&mut self, key: &mut ViolatedKey) {
        let is_new_child = self.is_new(&key.child);
        let is_new_parent = self.is_new(&key.parent);
        let may_be_same = |old: &&mut ViolatedKey| {
            (is_new_child || old.child.eq_ignore_ascii_case(&key.child))
                && (is_new_parent || old.parent.eq_ignore_ascii_case(&key.parent))
        };
        for old in self.keys.iter_mut().filter(may_be_same) {
            for (value, count) in &mut key.counts {
                if let Some(left) = old.counts.get_mut(value) {
                    let excused = (*count).min(*left);
                    *count -= excused;
                    *left -= excused;
                }
            }
        }
    }
}

fn violated_keys(db: &Connection, child: &str) -> Result<Vec<ViolatedKey>> {
    let keys: Vec<(u32, String)> = db
        .prepare(VIOLATED)?
        .query_map([child], |row| row.try_into())?
        .collect::<Result<_>>()?;
    let describe = |(id, parent): (u32, String)| {
        let mut counts = BTreeMap::new();
        let mut query = db.prepare(&missing_values(db, child, id, &parent)?)?;
        for value in query.query_map([], |row| row.get(0))? {
            *counts.entry(value?).or_default() += 1;
        }
        let child = child.into();
        Ok(ViolatedKey {
            child,
            parent,
            counts,
        })
    };
    keys.into_iter().map(describe).collect()
}

/// A query for the key of each orphan. SQLite's check returns only rowids, which some tables lack.
fn missing_values(db: &Connection, child: &str, id: u32, parent: &str) -> Result<String> {
    let mut values = Vec::new();
    let mut conditions = Vec::new();
    let mut comparisons = Vec::new();
    let mut columns = db.prepare(COLUMNS)?;
    for pair in columns.query_map((child, id), |row| row.try_into())? {
        let (from, to): (String, Option<String>) = pair?;
        let from = quote(&from);
        // This is the same for 7 and '7', because a rebuild may change the column's type.
        values.push(format!("hex(c.{from})"));
        conditions.push(format!("c.{from} NOTNULL"));
        // As in a foreign key, the parent's affinity and collation apply.
        comparisons.extend(to.map(|to| format!("p.{} = +c.{from}", quote(&to))));
    }
    if !comparisons.is_empty() {
        conditions.push(format!(
            "NOT EXISTS (SELECT 1 FROM main.{} p WHERE {})",
            quote(parent),
            comparisons.join(" AND ")
        ));
    }
    Ok(format!(
        "SELECT {} FROM main.{} c WHERE {}",
        values.join(" || ',' || "),
        quote(child),
        conditions.join(" AND ")
    ))
}
