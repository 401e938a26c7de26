//! Runs a list of statements, and collects their rows.

use rusqlite::Connection;

use super::{Guarded, migration::TOUCH_SCHEMA, state::Mode, text};
use crate::{Error, Outcome, Procedure, Statement, command::ANALYZE_REVISION, error::refuse};

const MAX_SQL: usize = 64 << 10;
/// Every member keeps a result in memory and in its progress, until the caller has received it.
const MAX_RESULT: usize = 1 << 20;
/// What a value counts towards that limit, in addition to the length of a string or a blob.
const VALUE_SIZE: usize = 8;
/// SQLite numbers columns of the same name up to 4, and then at random.
pub(super) const SAME_NAME: &str = "five columns have the same name: rename them with AS";

impl<P: Procedure> Guarded<P> {
    pub(super) fn run_statements(
        &self,
        statements: &[Statement],
        revision: u32,
    ) -> Result<Vec<Outcome>, Error> {
        let mut size = 0;
        let mut count = |bytes: usize| {
            size += VALUE_SIZE + bytes;
            match size {
                0..=MAX_RESULT => Ok(()),
                _ => refuse(
                    "the rows that a write returns exceed 1 MiB: return only their keys, and use `query` for the rest",
                ),
            }
        };
        let run = |(index, statement): (usize, &Statement)| {
            let result = if revision >= ANALYZE_REVISION && text::analyzes(&statement.0) {
                self.analyze(statement)
            } else {
                run_one(&self.db, statement, &mut count)
            };
            result.inspect_err(|_| self.state().run.failed_statement = Some(index))
        };
        statements.iter().enumerate().map(run).collect()
    }

    /// This bypasses the cache of statements, in which a procedure could find it already
    /// authorized.
    fn analyze(&self, Statement(sql, values): &Statement) -> Result<Outcome, Error> {
        text::check(sql, MAX_SQL)?;
        self.state().run.mode = Mode::Analyze;
        let mut statement = self.db.prepare(sql)?;
        values.bind(&mut statement)?;
        statement.raw_execute()?;
        self.db.execute_batch(TOUCH_SCHEMA)?;
        self.state().run.mode = Mode::Write;
        Ok(Outcome::default())
    }
}

fn run_one(
    db: &Connection,
    Statement(sql, values): &Statement,
    count: &mut impl FnMut(usize) -> Result<(), Error>,
) -> Result<Outcome, Error> {
    text::check(sql, MAX_SQL)?;
    let mut outcome = Outcome::default();
    let mut statement = match db.prepare_cached(sql) {
        // A statement may be only a comment.
        Err(rusqlite::Error::Empty) => return Ok(outcome),
        statement => statement?,
    };
    let is_read_only = statement.readonly();
    // A pragma that the rules ignore, for example.
    if is_read_only && statement.column_count() == 0 {
        return Ok(outcome);
    }
    for name in statement.column_names() {
        if name.ends_with(":4") {
            return refuse(SAME_NAME);
        }
        count(name.len())?;
        outcome.columns.push(name.into());
    }
    values.bind(&mut statement)?;
    let before = db.total_changes();
    let mut rows = statement.raw_query();
    while let Some(row) = rows.next()? {
        let copy = |column| {
            let value = row.get_ref(column)?;
            count(value.as_bytes().map_or(0, <[u8]>::len)).map(|()| value.into())
        };
        outcome.rows.push(
            (0..outcome.columns.len())
                .map(copy)
                .collect::<Result<_, Error>>()?,
        );
    }
    // Other statements than INSERT, UPDATE and DELETE leave the count of an earlier one.
    if !is_read_only && db.total_changes() != before {
        outcome.changes = db.changes();
    }
    Ok(outcome)
}
