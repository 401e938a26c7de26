//! Runs statements, migrations and procedures so that all members agree.
//!
//! Members end their batches, roll back, restart and import at different points. The invariant is
//! that a command's result depends only on the stored data and on the command, and never on what
//! earlier commands have left on the connection.

mod corruption;
pub(crate) mod counters;
pub(crate) mod foreign_keys;
mod functions;
mod host;
pub(crate) mod migration;
pub(crate) mod orphans;
mod panics;
pub(crate) mod query;
pub(crate) mod rehearsal;
pub(crate) mod returning;
pub(crate) mod rules;
pub(crate) mod schema;
mod state;
mod statements;
pub(crate) mod text;
mod trace;

use std::sync::{Arc, Mutex, MutexGuard};
use std::{io, marker::PhantomData, mem, path::Path};

use rusqlite::config::DbConfig::*;
use rusqlite::{Connection, OpenFlags, Result, ffi, limits::Limit};

use crate::admission::Facts;
use crate::command::{FIRST_REVISION, Inputs, REVISION, Work};
use crate::engine::{self, Engine};
use crate::error::refuse;
use crate::store::errors::{failure, host_cause, reset_cause};
use crate::store::{Pass, Written};
use crate::{At, Command, Error, Procedure, outcome::Output};
use host::Ending;
use schema::Schema;
use state::{Mode, Run, State};

/// Members compare these definitions, so they must not change. `raft_versions` has the highest
/// revision of our rules, and the highest version of the application, that have written to the
/// database.
pub(crate) const TABLES: &str = "BEGIN;
    CREATE TABLE IF NOT EXISTS raft_migrations(number INTEGER PRIMARY KEY, script TEXT);
    CREATE TABLE IF NOT EXISTS raft_engines(node INTEGER PRIMARY KEY, engine TEXT, revision INTEGER);
    CREATE TABLE IF NOT EXISTS raft_versions(revision INTEGER, application INTEGER);
    INSERT INTO raft_versions SELECT 1, 1 WHERE NOT EXISTS (SELECT 1 FROM raft_versions);
    COMMIT";
const TEMP_TABLES: [&str; 2] = [
    foreign_keys::SETUP,
    "CREATE TEMP TABLE raft_reset(k INTEGER PRIMARY KEY)",
];
/// Loads the schema again, which also reconnects the virtual tables.
const RELOAD: &str = "PRAGMA writable_schema = RESET; SELECT 1 FROM sqlite_schema LIMIT 0";
/// Sets `last_insert_rowid()` and `changes()` to zero.
const RESET_COUNTERS: [&str; 2] = [
    "REPLACE INTO raft_reset VALUES(0)",
    "DELETE FROM raft_reset WHERE 0",
];
/// A savepoint makes virtual tables write what they have buffered. Otherwise FTS5's index would
/// depend on where batches end.
const FLUSH: [&str; 2] = ["SAVEPOINT raft_reset", "RELEASE raft_reset"];
/// With `contentless_delete`, FTS5 also counts rows without words, and only a rollback resets that
/// count.
const FLUSH_AND_RESET: [&str; 3] = [FLUSH[0], "ROLLBACK TO raft_reset", FLUSH[1]];
const CACHED_STATEMENTS: usize = 256;
/// Where the clock of a test begins: 2030-01-01, in milliseconds.
const TEST_EPOCH: u64 = 1_893_456_000_000;

/// A connection on which the rules hold.
pub struct Guarded<P> {
    db: Connection,
    state: Arc<Mutex<State>>,
    procedures: PhantomData<fn() -> P>,
}

impl<P: Procedure> Guarded<P> {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn refusal(run: &Run) -> Option<Error> {
        let too_long = || {
            format!(
                "the SQL takes more than {} steps: add an index, or work in parts",
                P::MAX_STEPS
            )
        };
        run.refusal
            .clone()
            .or_else(|| run.is_out_of_steps().then(too_long))
            .map(Error::Refused)
    }

    /// Makes the connection like that of a member which has just started. A schema that was changed
    /// in memory can differ from a loaded one, for example in its statistics and in the order of
    /// its indexes.
    fn reload(&self) -> Result<()> {
        self.db.flush_prepared_statement_cache();
        self.db.execute_batch(RELOAD)?;
        let schema = Schema::load(&self.db)?;
        schema.load_search_options(&self.db)?;
        self.state().schema = schema;
        Ok(())
    }

    fn run_cached(&self, statements: &[&str]) -> Result<()> {
        statements
            .iter()
            .try_for_each(|sql| self.db.prepare_cached(sql)?.raw_execute().map(drop))
    }

    /// Removes the traces of earlier commands, turns the rules on, and returns those that need a
    /// trace.
    ///
    /// The number of steps depends a little on what is cached, and so differs between members. A
    /// first pass therefore gets only half of the limit. A command that needs more runs again on a
    /// reloaded connection, where all members count the same.
    fn begin(&self, command: &Command<P>, at: &At, pass: Pass) -> Result<trace::Checks> {
        let is_migration = matches!(command.work, Work::Migrate(..));
        let is_new_version = at.version > self.state().schema.version;
        let changes_caches =
            is_migration || command.revision > FIRST_REVISION && command.any_sql(text::analyzes);
        self.state().has_changed_caches |= changes_caches || is_new_version;
        if command.revision > FIRST_REVISION {
            let raise = "UPDATE raft_versions SET revision = max(revision, ?)";
            self.db.execute(raise, [command.revision])?;
        }
        if is_new_version {
            self.db
                .execute("UPDATE raft_versions SET application = ?", [at.version])?;
        }
        if pass == Pass::Reindex {
            tracing::warn!(
                event = "sqlite_reindex",
                index = at.index.0,
                remedy = "check the disk, unless all members log this"
            );
            self.state().has_changed_caches = true;
            self.db.execute_batch("REINDEX")?;
        }
        if changes_caches || is_new_version || matches!(pass, Pass::Recount | Pass::Reindex) {
            self.reload()?;
        }
        let reads_counters = self.state().schema.reads_counters
            || matches!(command.work, Work::Call(_))
            || command.any_sql(|sql| text::find(sql, text::COUNTERS).is_some());
        if reads_counters {
            self.run_cached(&RESET_COUNTERS)?;
        }
        let simulated = || {
            Inputs(
                TEST_EPOCH + at.time.as_millis() as u64,
                u128::from(at.seed).to_le_bytes(),
            )
        };
        self.state().run = Run {
            mode: if is_migration {
                Mode::Migrate
            } else {
                Mode::Write
            },
            revision: command.revision,
            inputs: Some(command.inputs.unwrap_or_else(simulated)),
            max_steps: match pass {
                Pass::First if !is_migration => Some(P::MAX_STEPS / 2),
                Pass::First | Pass::Recount | Pass::Reindex => Some(P::MAX_STEPS),
                Pass::Replay => None,
            },
            changes_caches,
            ..Run::default()
        };
        let may_write_internally = is_migration || !self.state().schema.virtual_tables.is_empty();
        host::begin();
        Ok(trace::Checks {
            text: matches!(command.work, Work::Call(_)),
            returning: command.checks_returning(),
            counters: reads_counters && may_write_internally && command.checks_changes(),
        })
    }

    fn work(&self, command: &Command<P>, at: &At) -> Result<Output<P::Output>, Error> {
        let db = &self.db;
        match &command.work {
            Work::Sql(all) => self.run_statements(all, command.revision).map(Output::Sql),
            Work::Migrate(number, script) => {
                self.migrate(*number, script).map(|()| Output::Migrated)
            }
            Work::Call(procedure) => {
                // A cluster that starts from a backup begins at version 1, but its data does not.
                let at = At {
                    version: self.state().schema.version,
                    ..*at
                };
                self.catch_panic(|| procedure.run(db, &at))
                    .map(Output::Call)
            }
            Work::Announce {
                node,
                engine,
                revision,
            } => {
                engine::warn_if_different(&Engine::of::<P>()?.description, *node, engine);
                // A log that cannot be written is no failure of the database.
                reset_cause();
                Ok(Output::Announced(engine::record(
                    db, *node, engine, *revision,
                )?))
            }
        }
    }

    /// Does now what SQLite would leave to the commit of the batch, where an error would stop every
    /// member.
    fn complete(&self, run: &Run) -> Result<(), Error> {
        let resets = self.state().schema.counts_empty_rows;
        if run.changes_caches || !self.state().schema.virtual_tables.is_empty() {
            self.run_cached(if resets { &FLUSH_AND_RESET } else { &FLUSH })?;
        }
        // That rollback discards the loaded schema, if the transaction has changed it.
        if run.changes_caches || (resets && self.state().has_changed_caches) {
            self.db.set_db_config(SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
            self.reload()?;
        }
        if run.mode == Mode::Migrate {
            migration::check_virtual_tables(&self.db)?;
        }
        if run.changes_caches || self.state().schema.may_defer_keys {
            foreign_keys::check_deferred(&self.db)?;
        }
        Ok(())
    }

    fn clean_up(&self, run: &Run, error: &Error) -> Result<()> {
        // A virtual table may remember an error.
        let is_usual = error
            .code()
            .is_none_or(|code| code & 0xff == ffi::SQLITE_CONSTRAINT);
        let is_remembered = !is_usual && !self.state().schema.virtual_tables.is_empty();
        self.state().has_changed_caches |= is_remembered || run.is_out_of_steps();
        // Some flags, such as `defer_foreign_keys`, last until the end of the transaction.
        if (run.mode == Mode::Migrate || run.has_ended_transaction) && !self.db.is_autocommit() {
            self.db.execute_batch("ROLLBACK")?;
        }
        Ok(())
    }

    /// Checks a file that is found at the start, before anything changes it.
    pub(crate) fn admit(path: &Path) -> io::Result<()> {
        let is_ours = "SELECT total(name != 'raft_progress') = 0 OR total(name IN ('raft_progress', 'raft_versions')) = 2 FROM sqlite_schema";
        let is_ours =
            Connection::open(path).and_then(|db| db.query_row(is_ours, [], |row| row.get(0)));
        let name = path.file_name().unwrap_or_default().display();
        match is_ours.map_err(failure) {
            Ok(true) => Ok(()),
            Ok(false) => Err(io::Error::other(format!(
                "{name} is not the database of a member: move it away, and pass it to `open_from`"
            ))),
            Err(error) => Err(io::Error::new(
                error.kind(),
                format!("{name}: {error}: if it is damaged, move this directory away"),
            )),
        }
    }

    pub(crate) fn open(path: &Path, writes: bool) -> Result<Self> {
        let read_only = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let mut db = Connection::open_with_flags(
            path,
            if writes {
                OpenFlags::default()
            } else {
                read_only
            },
        )?;
        let state = Arc::new(Mutex::new(State {
            writes,
            ..State::default()
        }));
        db.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
        if writes {
            functions::replace(&db, &state)?;
        } else {
            functions::refuse_counters(&db, &state)?;
        }
        P::connect(&db)?;
        if writes {
            TEMP_TABLES
                .iter()
                .try_for_each(|sql| db.execute_batch(sql))?;
            db.set_limit(Limit::SQLITE_LIMIT_LENGTH, state::MAX_VALUE as i32)?;
            db.set_db_config(SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
            // Only a virtual table itself can write to the tables that store it.
            db.set_db_config(SQLITE_DBCONFIG_DEFENSIVE, true)?;
            // The plan of a cached statement does not depend on the parameters of its earlier runs.
            db.set_db_config(SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
            // A "string" in an index would change its meaning if a column of that name were added.
            db.set_db_config(SQLITE_DBCONFIG_DQS_DDL, false)?;
        }
        state::watch(&mut db, &state)?;
        Ok(Guarded {
            db,
            state,
            procedures: PhantomData,
        })
    }

    /// Completes the writer, once the file has its settings.
    pub(crate) fn set_up(&mut self) -> io::Result<()> {
        self.db.execute_batch(TABLES).map_err(failure)?;
        check_versions::<P>(&self.db).map_err(io::Error::other)?;
        self.reload().map_err(failure)
    }

    pub(crate) fn db(&self) -> &Connection {
        &self.db
    }

    /// Runs a command in the open transaction, which an error may end.
    pub(crate) fn write(
        &mut self,
        command: &Command<P>,
        at: &At,
        pass: Pass,
    ) -> io::Result<Written<P>> {
        check_revision(command.revision).map_err(io::Error::other)?;
        let checks = self.begin(command, at, pass).map_err(failure)?;
        let result = self
            .traced(checks, |session| session.work(command, at))
            .map_err(failure)?;
        host::note();
        reset_cause();
        let mut run = mem::take(&mut self.state().run);
        let mut result = run.traced.refusal.take().map_or(result, Err);
        self.state().has_changed_caches |= run.changes_caches;
        let has_lost_batch =
            run.has_ended_transaction && (result.is_ok() || matches!(command.work, Work::Call(_)));
        let refusal = if has_lost_batch && !run.is_out_of_steps() {
            self.explain_ending(&run, &result)
        } else {
            Self::refusal(&run)
        };
        if let Work::Call(_) = command.work {
            result = self.reveal_corruption().map_err(Error::from).and(result);
        }
        if refusal.is_none() {
            result = result.and_then(|output| self.complete(&run).map(|()| output));
        }
        // No code of the application has run since the reset. SQLite ignores some errors while it
        // loads statistics.
        host_cause().map_or(Ok(()), Err)?;
        host::note();
        let result = match self.separate(result, &command.work)? {
            Ending::Shared(result) => result,
            Ending::Doubtful => return self.restart_in_memory(),
            Ending::Corrupt(report) => return self.examine(report, pass, &command.work, &run),
        };
        let error = match (result, refusal) {
            (Ok(output), None) => return Ok(Written::Done(output)),
            (_, Some(error)) | (Err(error), None) => error,
        };
        self.clean_up(&run, &error).map_err(failure)?;
        let error = rules::explain(error);
        Ok(match &command.work {
            // Some expressions make SQLite miss an entry on every member, but so does damage on
            // one. Rebuilding is right for both.
            _ if error.code() == Some(ffi::SQLITE_CORRUPT_INDEX) && pass != Pass::Reindex => {
                Written::Undecided(Pass::Reindex)
            }
            Work::Migrate(number, _) => {
                Written::Failed(error.within(format_args!("migration {number}")).into())
            }
            _ if run.is_out_of_steps() && pass == Pass::First => Written::Undecided(Pass::Recount),
            _ => Written::Failed(error.into()),
        })
    }

    /// What a member must know of this database before it proposes a write.
    pub(crate) fn facts(&self) -> Result<Facts> {
        let engines = engine::announced(&self.db)?;
        let has_rtree = self.db.prepare(schema::RTREES)?.exists([])?;
        let schema = &self.state().schema;
        Ok(Facts {
            engines,
            has_rtree,
            virtual_tables: schema.virtual_tables.clone(),
            calls_changes: !schema.changes_readers.is_empty(),
        })
    }

    pub(crate) fn committed(&mut self) -> Result<()> {
        self.state().has_changed_caches = false;
        self.return_to_files()?;
        if mem::take(&mut self.state().has_used_temp) {
            self.close_temp_files()?;
        }
        Ok(())
    }

    /// Whether a reader may serve another query. A virtual table may remember that it was
    /// interrupted.
    pub(crate) fn is_reusable(&self) -> bool {
        !self.state().was_cancelled
    }

    /// Forgets what the connection has cached about changes that were rolled back.
    pub(crate) fn rolled_back(&mut self, is_after_host_error: bool) -> Result<()> {
        self.db.set_db_config(SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
        if is_after_host_error {
            self.return_to_files()?;
        }
        if is_after_host_error || self.state().has_changed_caches {
            self.reload()
        } else {
            Ok(())
        }
    }
}

impl<P> Drop for Guarded<P> {
    fn drop(&mut self) {
        state::unwatch(&mut self.db);
    }
}

fn check_revision(revision: u32) -> Result<(), Error> {
    match revision {
        0..=REVISION => Ok(()),
        _ => refuse(format!(
            "the data follows revision {revision} of the rules for SQL, and this binary knows only {REVISION}: upgrade it"
        )),
    }
}

/// Refuses a database that a newer binary has written by rules which this one does not know.
pub(crate) fn check_versions<P: Procedure>(db: &Connection) -> Result<(), Error> {
    let (revision, version): (u32, u32) = db.query_row(
        "SELECT revision, application FROM raft_versions",
        [],
        |row| row.try_into(),
    )?;
    if version > P::VERSION {
        return refuse(format!(
            "the data has version {version} of the procedures, and this binary knows only {}: upgrade it",
            P::VERSION
        ));
    }
    check_revision(revision)
}
