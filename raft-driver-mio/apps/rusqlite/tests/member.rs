//! The application of the tests, and one of its databases without a cluster.

use std::assert_matches;
use std::{collections::BTreeMap, io, time::Duration};

use errno::{Errno, set_errno};
use raft_driver_mio::Database;
use raft_rusqlite::internal::Output;
use raft_rusqlite::{At, Command, Connection, Error, Procedure, Row, Sqlite, Statement};
use rusqlite::{functions::FunctionFlags, types::ValueRef};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum App {
    /// Returns the rows of each statement, and the counters of the connection.
    Run(Vec<String>),
    /// Ignores all errors.
    Careless(Vec<String>),
    Version,
    /// Passes on an error only as its text, inside an `io::Error`.
    Wrap(String),
    /// Runs a statement, and leaves this `errno` before it, after each row and after it.
    Log(String, i32),
    /// Deletes all rows of `t`, and returns an `io::Error` with this code.
    Fail(Option<i32>),
    /// Inserts this text into `t`, and then panics, aborts or hangs if the text says so.
    Buggy(String),
    /// Deletes all rows of `t`, and unwraps the rows of this statement.
    Unwrap(String),
    /// Deletes all rows of `t`, and unwraps the content of this file.
    Read(String),
    /// Deletes all rows of `t`, leaves this `errno`, and panics with this text.
    Panic(String, i32),
}

impl Procedure for App {
    type Output = String;

    const VERSION: u32 = 2;
    const MAX_STEPS: u64 = 400_000;

    fn run(&self, db: &Connection, at: &At) -> Result<String, Error> {
        Ok(match self {
            App::Run(all) => {
                let rows = all
                    .iter()
                    .map(|sql| rows(db, sql))
                    .collect::<Result<Vec<_>, _>>()?;
                format!("{rows:?} {}", db.last_insert_rowid())
            }
            App::Careless(all) => format!(
                "{:?}",
                Vec::from_iter(all.iter().map(|sql| rows(db, sql).is_ok()))
            ),
            App::Version => at.version.to_string(),
            App::Wrap(sql) => rows(db, sql).map_err(|error| io::Error::other(error.to_string()))?,
            App::Log(sql, code) => {
                let log = || set_errno(Errno(*code));
                log();
                let rows: rusqlite::Result<Vec<_>> = db
                    .prepare(sql)?
                    .query_map([], show)?
                    .inspect(|_| log())
                    .collect();
                log();
                rows?.join(" ")
            }
            App::Buggy(text) => {
                db.execute("INSERT INTO t VALUES(?)", [text])?;
                crate::replay::fail_on(text);
                String::new()
            }
            App::Unwrap(sql) => {
                db.execute("DELETE FROM t", [])?;
                db.query_row(sql, [], show).unwrap()
            }
            App::Read(path) => {
                db.execute("DELETE FROM t", [])?;
                std::fs::read_to_string(path).map_err(Error::from).unwrap()
            }
            App::Panic(text, code) => {
                db.execute("DELETE FROM t", [])?;
                set_errno(Errno(*code));
                // The panic hook could change `errno`.
                std::panic::resume_unwind(Box::new(text.clone()))
            }
            App::Fail(code) => {
                db.execute("DELETE FROM t", [])?;
                Err(code.map_or(
                    io::ErrorKind::UnexpectedEof.into(),
                    io::Error::from_raw_os_error,
                ))?
            }
        })
    }

    fn connect(db: &Connection) -> rusqlite::Result<()> {
        db.create_collation("backwards", |a, b| b.cmp(a))?;
        db.create_scalar_function("leave_errno", 1, FunctionFlags::SQLITE_UTF8, |context| {
            context.get(0).inspect(|code| set_errno(Errno(*code)))
        })?;
        db.create_scalar_function("twice", 1, FunctionFlags::SQLITE_DETERMINISTIC, |context| {
            context.get::<i64>(0).map(|number| number.wrapping_mul(2))
        })
    }
}

pub(crate) fn show(row: &Row) -> rusqlite::Result<String> {
    let value = |column| match row.get_ref_unwrap(column) {
        ValueRef::Null => "NULL".into(),
        ValueRef::Integer(number) => number.to_string(),
        ValueRef::Real(number) => format!("{number:?}"),
        ValueRef::Text(bytes) => bytes.escape_ascii().to_string(),
        ValueRef::Blob(bytes) => format!("{bytes:x?}"),
    };
    Ok(Vec::from_iter((0..row.as_ref().column_count()).map(value)).join("|"))
}

pub(crate) fn rows(db: &Connection, sql: &str) -> rusqlite::Result<String> {
    let rows: rusqlite::Result<Vec<_>> = db.prepare_cached(sql)?.query_map([], show)?.collect();
    Ok(rows?.join(" "))
}

pub(crate) fn statements(all: &[impl AsRef<str>]) -> Command<App> {
    Command::transaction(
        all.iter()
            .map(|sql| Statement::new(sql.as_ref(), ()).unwrap()),
    )
}

pub(crate) fn with_revision(revision: u32, command: Command<App>) -> Command<App> {
    let mut fields = serde_json::to_value(command).unwrap();
    fields["revision"] = revision.into();
    serde_json::from_value(fields).unwrap()
}

pub(crate) fn owned(all: &[&str]) -> Vec<String> {
    all.iter().map(|sql| sql.to_string()).collect()
}

/// A table `s` with the numbers from 1 in its column `i`.
pub(crate) fn series(length: u64) -> String {
    format!("WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < {length})")
}

pub(crate) fn at(index: u64) -> At {
    At::new(index, Duration::from_secs(index))
}

pub(crate) struct Member {
    pub(crate) db: Sqlite<App>,
    pub(crate) dir: TempDir,
    index: u64,
}

impl Member {
    pub(crate) fn new(schema: &str) -> Member {
        let dir = TempDir::new().unwrap();
        Member {
            db: Sqlite::for_test(&dir, &[schema]).unwrap(),
            dir,
            index: 1,
        }
    }

    #[track_caller]
    pub(crate) fn apply_at(&mut self, command: Command<App>, at: &At) -> Result<String, Error> {
        let result = self.db.apply(command.clone(), at);
        Ok(
            match result.unwrap_or_else(|error| panic!("{command:?} stops the member: {error}"))? {
                Output::Sql(all) => Vec::from_iter(all.iter().map(|outcome| {
                    format!(
                        "{}:{}",
                        outcome.changes(),
                        outcome.rows(show).unwrap().join(" ")
                    )
                }))
                .join(";"),
                Output::Call(output) => output,
                Output::Migrated | Output::Announced(_) => String::new(),
            },
        )
    }

    pub(crate) fn apply(&mut self, command: Command<App>) -> Result<String, Error> {
        self.index += 1;
        self.apply_at(command, &at(self.index))
    }

    pub(crate) fn execute(&mut self, sql: &str) -> Result<String, Error> {
        self.apply(statements(&[sql]))
    }

    pub(crate) fn migrate(&mut self, script: &str) -> Result<String, Error> {
        self.apply(Command::migration(self.index as u32 + 1, script))
    }

    pub(crate) fn commit(&mut self) {
        self.db
            .commit(&BTreeMap::from([(1, Some(vec![1]))]))
            .unwrap();
    }

    pub(crate) fn query(&mut self, sql: &str) -> Result<String, Error> {
        self.commit();
        self.db.read(|db| rows(db, sql))
    }

    pub(crate) fn fingerprint(&mut self) -> u64 {
        self.commit();
        self.db.fingerprint().unwrap().unwrap()
    }

    pub(crate) fn restart(self) -> Member {
        drop(self.db);
        Member {
            db: Sqlite::open(self.dir.path()).unwrap(),
            ..self
        }
    }

    pub(crate) fn import_own_export(&mut self) {
        let mut export = Vec::new();
        self.db.export().unwrap()(&mut export).unwrap();
        self.db.import(&mut &export[..], &BTreeMap::new()).unwrap();
    }
}

#[track_caller]
pub(crate) fn assert_refused<T: std::fmt::Debug>(result: Result<T, Error>, reason: &str) {
    assert_matches!(
        &result,
        Err(Error::Refused(message)) if message.contains(reason),
        "{result:?} is no refusal with {reason:?}"
    );
}
