//! The results of commands. The progress stores them, so their encoding must not change.

use rusqlite::{Result, Row, params_from_iter};
use serde::{Deserialize, Serialize};

use crate::params::{Value, with_empty_database};
use crate::session::schema::quote;

/// The result of each kind of command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Output<T> {
    /// One outcome for each statement.
    Sql(Vec<Outcome>),
    /// What the procedure has returned.
    Call(T),
    /// The migration has run, now or earlier.
    Migrated,
    /// Whether any member, including this one before its restart, had announced another engine.
    Announced(bool),
}

/// What a statement has changed and returned. **The write has committed**, even if one of these
/// methods fails.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    pub(crate) changes: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) columns: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) rows: Vec<Vec<Value>>,
}

impl Outcome {
    /// How many rows the statement has inserted, updated or deleted, without triggers and cascades.
    pub fn changes(&self) -> usize {
        self.changes as usize
    }

    /// Converts the rows of a `RETURNING` clause or a `SELECT`.
    pub fn rows<T>(&self, mut map: impl FnMut(&Row) -> Result<T>) -> Result<Vec<T>> {
        let sql = self.select();
        self.rows
            .iter()
            .map(|row| convert(&sql, row, &mut map))
            .collect()
    }

    /// Converts the first row, or returns
    /// [`QueryReturnedNoRows`](rusqlite::Error::QueryReturnedNoRows).
    pub fn row<T>(&self, map: impl FnOnce(&Row) -> Result<T>) -> Result<T> {
        let first = self
            .rows
            .first()
            .ok_or(rusqlite::Error::QueryReturnedNoRows)?;
        convert(&self.select(), first, map)
    }

    fn select(&self) -> String {
        let column = |name: &String| format!("? AS {}", quote(name));
        format!(
            "SELECT {}",
            Vec::from_iter(self.columns.iter().map(column)).join(",")
        )
    }
}

fn convert<T>(sql: &str, values: &[Value], map: impl FnOnce(&Row) -> Result<T>) -> Result<T> {
    with_empty_database(|db| {
        db.prepare_cached(sql)?
            .query_row(params_from_iter(values), map)
    })
}
