//! The commands in the log. Later releases must read them, so their encoding must not change.

use std::{cell::Cell, io, time::UNIX_EPOCH};

use chacha20::ChaCha20Rng;
use rand_core::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};

use crate::params::Values;
use crate::{Error, Params, session::text};

/// The revision of this crate's rules: what it refuses, and how it computes dates and random
/// numbers. Each command names the revision by which it runs, and each member announces the highest
/// that it knows. So a later release can add one without the application's `VERSION`.
pub(crate) const REVISION: u32 = 4;
/// The previous release knows this revision, so every member does. Only a later one has to wait for
/// their announcements.
pub(crate) const COMMON_REVISION: u32 = 3;
/// A command names the lowest revision that can run it, so that a program which needs no other can
/// go back to an earlier release.
pub(crate) const FIRST_REVISION: u32 = 1;
/// From this revision on, a list of statements can contain `ANALYZE`.
pub(crate) const ANALYZE_REVISION: u32 = 2;
/// From this revision on, a migration can use a TEMP table.
pub(crate) const TEMP_REVISION: u32 = 3;
/// From this revision on, a counter is refused where a virtual table's own statements [have set
/// it](crate::session::counters).
pub(crate) const CHANGES_REVISION: u32 = 3;
/// The first revision with only that rule added, for a command whose SQL is hidden in a procedure
/// or a trigger.
pub(crate) const HIDDEN_CHANGES_REVISION: u32 = 0;
/// Members that have announced this revision refuse [`RETURNING` on a virtual
/// table](crate::session::returning) in a procedure.
pub(crate) const RETURNING_REVISION: u32 = 4;
/// What a procedure names to get that rule. Its SQL is hidden, and few procedures break the rule,
/// so they must not all end the way back. Release 0.2.0 accepts this number, but gives it to no
/// procedure.
pub(crate) const HIDDEN_RETURNING_REVISION: u32 = 3;
/// From this revision on, a migration may keep [the rows that already lack their
/// parent](crate::session::orphans).
pub(crate) const ORPHANS_REVISION: u32 = 4;

/// A statement with its parameters, for [`Db::transaction`](crate::Db::transaction).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Statement(pub(crate) String, pub(crate) Values);

impl Statement {
    /// Copies the SQL and the parameters. This fails only if a parameter cannot be converted.
    pub fn new(sql: &str, params: impl Params) -> Result<Statement, Error> {
        Ok(Statement(sql.into(), params.values()?))
    }
}

/// A write, for tests with [`Sqlite`](crate::Sqlite). Its date and its random numbers come from the
/// simulator, so a seed reproduces them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command<P = ()> {
    pub(crate) revision: u32,
    pub(crate) inputs: Option<Inputs>,
    pub(crate) work: Work<P>,
}

/// The proposer's clock in milliseconds since 1970, and its seed for `random()`. `At::time` is no
/// date, and `At::seed` can be guessed, whereas schemas often make tokens with `randomblob()`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Inputs(
    pub(crate) u64,
    #[serde(with = "serde_bytes")] pub(crate) [u8; 16],
);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Work<P> {
    Sql(Vec<Statement>),
    Call(P),
    /// It carries its text, so a member with an older binary can apply it.
    Migrate(u32, String),
    /// A member has started with this engine, and knows the rules up to this revision.
    Announce {
        node: u64,
        engine: String,
        revision: u32,
    },
}

impl<P> Command<P> {
    /// What [`Db::call`](crate::Db::call) proposes.
    pub fn call(procedure: P) -> Self {
        Command::new(Work::Call(procedure)).with_all_rules()
    }

    /// What [`Db::transaction`](crate::Db::transaction) proposes.
    pub fn transaction(statements: impl IntoIterator<Item = Statement>) -> Self {
        Command::new(Work::Sql(Vec::from_iter(statements))).with_all_rules()
    }

    /// What [`Db::migrate`](crate::Db::migrate) proposes for the script with this number, which
    /// starts at 1.
    pub fn migration(number: u32, script: &str) -> Self {
        Command::new(Work::Migrate(number, script.into())).with_all_rules()
    }

    /// A member knows its schema and its peers, and so it [chooses](crate::admission) fewer.
    fn with_all_rules(mut self) -> Self {
        if self.calls_changes() {
            self.revision = CHANGES_REVISION;
        }
        if let Work::Migrate(_, script) = &self.work
            && text::find(script, &["temp", "temporary"]).is_some()
        {
            self.revision = TEMP_REVISION;
        }
        if let Work::Call(_) = self.work {
            self.revision = HIDDEN_RETURNING_REVISION;
        }
        self
    }

    pub(crate) fn calls_changes(&self) -> bool {
        self.any_sql(|sql| text::calls_counter(sql, "changes"))
    }

    pub(crate) fn checks_changes(&self) -> bool {
        self.revision >= CHANGES_REVISION || self.revision == HIDDEN_CHANGES_REVISION
    }

    pub(crate) fn checks_returning(&self) -> bool {
        matches!(self.work, Work::Call(_)) && self.revision >= HIDDEN_RETURNING_REVISION
    }

    pub(crate) fn new(work: Work<P>) -> Self {
        let revision = match &work {
            Work::Sql(all) if all.iter().any(|statement| text::analyzes(&statement.0)) => {
                ANALYZE_REVISION
            }
            _ => FIRST_REVISION,
        };
        Command {
            revision,
            inputs: None,
            work,
        }
    }

    pub(crate) fn with_real_inputs(mut self) -> io::Result<Self> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        self.inputs = Some(Inputs(now.as_millis() as u64, secret_seed()?));
        Ok(self)
    }

    /// Whether this holds for the text of any of its statements or its script.
    pub(crate) fn any_sql(&self, test: impl Fn(&str) -> bool) -> bool {
        match &self.work {
            Work::Sql(all) => all.iter().any(|statement| test(&statement.0)),
            Work::Migrate(_, script) => test(script),
            Work::Call(_) | Work::Announce { .. } => false,
        }
    }
}

/// Each thread has a generator, which saves a system call for each write.
fn secret_seed() -> io::Result<[u8; 16]> {
    thread_local! {
        static GENERATOR: Cell<Option<ChaCha20Rng>> = const { Cell::new(None) };
    }
    let from_system = || {
        let mut key = [0; 32];
        getrandom::fill(&mut key).map(|()| ChaCha20Rng::from_seed(key))
    };
    let mut generator = GENERATOR.take().map_or_else(from_system, Ok)?;
    let mut seed = [0; 16];
    generator.fill_bytes(&mut seed);
    GENERATOR.set(Some(generator));
    Ok(seed)
}
