//! The handle that an application uses.

use std::{collections::BTreeMap, fmt, path::Path, path::PathBuf, sync::Arc, time::Duration};

use async_lock::Semaphore;
use futures_lite::future::block_on;
use raft_driver_mio::{CompareSchedule, OnDisk, Refusal, Replicated, replicate};

use crate::admission::Published;
use crate::command::Work;
use crate::culprits::Culprits;
use crate::engine::{self, Engine};
use crate::outcome::Output;
use crate::session::query::CancelOnDrop;
use crate::store::{MAX_IDLE_READERS, Readers, files};
use crate::{
    Command, Connection, Error, NodeId, Outcome, Params, Procedure, Row, Settings, Sqlite,
    Statement, adoption, backup, temporary::Cleanup,
};

/// A comparison reads all the data, but nothing else finds a member that differs.
const COMPARE_INTERVAL: Duration = Duration::from_hours(24);

/// One member of a replicated SQLite. Clone it to use it from several threads or tasks.
///
/// A write returns once a majority has it on disk, and runs exactly once on each member. Writes and
/// queries wait up to 30 seconds for a majority. The methods that end in `_async` work in any
/// runtime, and never block it. Dropping the future of a write abandons that write, although one
/// that was already sent may still run.
///
/// The member stops when all clones have been dropped. For an orderly stop, call `shutdown` and
/// `join` on [`member`](Db::member).
pub struct Db<P: Procedure = ()>(
    pub(crate) Arc<Shared<P>>,
    /// Our own threads do not share this, because the process could exit while one of them is
    /// deleting the directory.
    pub(crate) Option<Arc<Cleanup>>,
);

/// Where SQLite keeps the temporary files of the whole process.
#[derive(PartialEq)]
pub(crate) enum TemporaryFiles {
    BesideDatabase,
    /// For a directory that is deleted while other databases are still in use.
    Unchanged,
}

pub(crate) struct Shared<P: Procedure> {
    member: Replicated<OnDisk<Sqlite<P>>>,
    readers: Readers<P>,
    /// Limits the asynchronous queries that run at once, since each takes a thread and a
    /// connection.
    permits: Arc<Semaphore>,
    pub(crate) engine: Engine,
    pub(crate) facts: Published,
    pub(crate) culprits: Culprits,
}

impl Db {
    /// Starts a member, without waiting for the others. It keeps its log in `raft`, and its
    /// database in `db`, both inside [`Settings::state_dir`].
    pub fn open(settings: Settings) -> Result<Db, Error> {
        Db::with_procedures(settings, None)
    }

    /// Like [`open`](Db::open), but a new cluster begins with a copy of an existing SQLite file or
    /// of a [backup](Db::backup). Give the same file to every initial member. It stays untouched,
    /// and a member that has applied an entry ignores it. A file of [`Replicated::backup`] or of
    /// [`Replay::backup`](raft_driver_mio::recovery::Replay::backup) works too.
    ///
    /// The copy is checked first. [`Error::Refused`] names whatever could later stop the members or
    /// make them differ.
    pub fn open_from(settings: Settings, file: impl AsRef<Path>) -> Result<Db, Error> {
        Db::with_procedures(settings, Some(file.as_ref()))
    }
}

impl<P: Procedure> Db<P> {
    /// [`open`](Db::open) for an application with procedures, functions or collations. With a file,
    /// it is [`open_from`](Db::open_from).
    pub fn with_procedures(settings: Settings, file: Option<&Path>) -> Result<Self, Error> {
        Db::start(settings, file, TemporaryFiles::BesideDatabase)
    }

    pub(crate) fn start(
        mut settings: Settings,
        file: Option<&Path>,
        temporary_files: TemporaryFiles,
    ) -> Result<Self, Error> {
        let dir = settings.state_dir.join("db");
        let in_dir = |error| Error::Io(error).within(dir.display());
        settings.state_dir.push("raft");
        let lock = files::lock(&dir).map_err(in_dir)?;
        if temporary_files == TemporaryFiles::BesideDatabase {
            files::keep_temporary_files_in(&dir).map_err(in_dir)?;
        }
        // A member that has lost only its database imports another, so it does not need the file.
        if let Some(file) = file.filter(|path| path.exists() || !settings.state_dir.exists()) {
            adoption::adopt::<P>(file, &dir).map_err(|error| error.within(file.display()))?;
        }
        let database = Sqlite::open_locked(&dir, Some(lock)).map_err(in_dir)?;
        if settings.compare == CompareSchedule::Default {
            settings.compare = CompareSchedule::Every(COMPARE_INTERVAL);
        }
        let shared = Shared {
            engine: Engine::of::<P>()?,
            permits: Arc::new(Semaphore::new(MAX_IDLE_READERS)),
            readers: database.readers(),
            facts: database.facts(),
            culprits: database.culprits(),
            member: replicate(settings, OnDisk::new(database))
                .map_err(|error| Error::Start(error.into()))?,
        };
        let db = Db(Arc::new(shared), None);
        db.0.readers
            .report_to(Box::new(db.member().condition_setter()));
        engine::announce_and_watch(&db)?;
        Ok(db)
    }

    /// Runs one statement. To get the id of a new row, use `RETURNING` and [`Outcome::row`]. For an
    /// FTS5 or R-tree table, put `SELECT last_insert_rowid()` after the insert in a
    /// [`transaction`](Db::transaction) instead.
    ///
    /// `ANALYZE` refreshes the statistics of all members.
    pub fn execute(&self, sql: &str, params: impl Params) -> Result<Outcome, Error> {
        block_on(self.execute_async(sql, params))
    }

    /// The asynchronous version of [`execute`](Db::execute).
    pub fn execute_async(&self, sql: &str, params: impl Params) -> Pending<'_, Outcome> {
        let statement = Statement::new(sql, params);
        Box::pin(async {
            self.transaction_async([statement?])
                .await?
                .pop()
                .ok_or(Error::MayHaveRun)
        })
    }

    /// Runs statements as one transaction, and returns an outcome for each. If one fails, none has
    /// any effect.
    pub fn transaction(
        &self,
        statements: impl IntoIterator<Item = Statement>,
    ) -> Result<Vec<Outcome>, Error> {
        block_on(self.transaction_async(statements))
    }

    /// The asynchronous version of [`transaction`](Db::transaction).
    pub async fn transaction_async(
        &self,
        statements: impl IntoIterator<Item = Statement>,
    ) -> Result<Vec<Outcome>, Error> {
        match self.propose(Work::Sql(Vec::from_iter(statements))).await? {
            Output::Sql(outcomes) => Ok(outcomes),
            _ => unreachable!("each kind of command has its kind of result"),
        }
    }

    /// Runs a procedure as one transaction.
    pub fn call(&self, procedure: P) -> Result<P::Output, Error> {
        block_on(self.call_async(procedure))
    }

    /// The asynchronous version of [`call`](Db::call).
    pub async fn call_async(&self, procedure: P) -> Result<P::Output, Error> {
        match self.propose(Work::Call(procedure)).await? {
            Output::Call(output) => Ok(output),
            _ => unreachable!("each kind of command has its kind of result"),
        }
    }

    async fn propose(&self, work: Work<P>) -> Result<Output<P::Output>, Error> {
        let command = self.admit(Command::new(work), false).await?;
        Ok(self.member().propose_async(command).await??)
    }

    /// Runs a linearizable query, and converts its rows. `|row| row.try_into()` converts them to
    /// tuples.
    pub fn query<T>(
        &self,
        sql: &str,
        params: impl Params,
        map: impl FnMut(&Row) -> rusqlite::Result<T>,
    ) -> Result<Vec<T>, Error> {
        let statement = Statement::new(sql, params)?;
        self.read(|db| rows(db, &statement, map))
    }

    /// The asynchronous version of [`query`](Db::query). Dropping the future interrupts the query.
    pub fn query_async<T: Send + 'static>(
        &self,
        sql: &str,
        params: impl Params,
        map: impl FnMut(&Row) -> rusqlite::Result<T> + Send + 'static,
    ) -> Pending<'_, Vec<T>> {
        let statement = Statement::new(sql, params);
        Box::pin(async {
            let statement = statement?;
            self.read_async(move |db| rows(db, &statement, map)).await
        })
    }

    /// Passes a read-only connection to `look`. It sees one state, which has every write that
    /// completed on any member before this call.
    ///
    /// Writes continue meanwhile, but if `look` takes longer than a second, SQLite's write-ahead
    /// log can grow until it returns. This call may then wait for a checkpoint afterwards.
    pub fn read<T>(
        &self,
        look: impl FnOnce(&Connection) -> rusqlite::Result<T>,
    ) -> Result<T, Error> {
        self.member().read(|_| ())?;
        self.0.readers.take()?.read(None, look)
    }

    /// The asynchronous version of [`read`](Db::read). `look` runs on another thread. Up to 16 run
    /// at once, and further ones wait.
    ///
    /// Dropping the future interrupts the SQL of `look`, which should then return that error.
    pub async fn read_async<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        self.member().read_async(|_| ()).await?;
        self.read_on_thread(look).await
    }

    /// Like [`read`](Db::read), but sees what this member has applied so far, which **may be
    /// arbitrarily stale**. In return it works during a long write, on a full disk and without a
    /// majority.
    ///
    /// It returns [`Error::NotRun`] on a member that is still waiting for its data, because that
    /// member is new or has lost its files.
    pub fn peek<T>(
        &self,
        look: impl FnOnce(&Connection) -> rusqlite::Result<T>,
    ) -> Result<T, Error> {
        self.check_data()?;
        self.0.readers.take()?.read(None, look)
    }

    /// The asynchronous version of [`peek`](Db::peek). It runs and is interrupted like
    /// [`read_async`](Db::read_async).
    pub async fn peek_async<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        self.check_data()?;
        self.read_on_thread(look).await
    }

    fn check_data(&self) -> Result<(), Refusal> {
        self.member()
            .has_state()
            .then_some(())
            .ok_or(Refusal::NoData)
    }

    pub(crate) async fn read_on_thread<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let guard = CancelOnDrop::default();
        let cancellation = Some(guard.0.clone());
        self.on_thread(|readers| readers.take()?.read(cancellation, look))
            .await
    }

    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Readers<P>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let permit = self.0.permits.acquire_arc().await;
        let readers = self.0.readers.clone();
        let task = blocking::unblock(move || {
            let _permit = permit;
            work(&readers)
        });
        task.await
    }

    /// Writes an ordinary SQLite file with every write that completed before this call, while
    /// writes continue. A new cluster can [start from it](Db::open_from).
    ///
    /// The file appears only when it is complete, checked and durable, so a member with a damaged
    /// database returns an error. Only its owner can read it. An existing file is never replaced.
    pub fn backup(&self, file: impl Into<PathBuf>) -> Result<(), Error> {
        block_on(self.backup_async(file))
    }

    /// The asynchronous version of [`backup`](Db::backup).
    pub async fn backup_async(&self, file: impl Into<PathBuf>) -> Result<(), Error> {
        self.member().read_async(|_| ()).await?;
        self.write_backup(file.into()).await
    }

    /// Like [`backup`](Db::backup), but also on a member that refuses its clients with
    /// [`Refusal::WrongState`]. The majority is not always right. A damaged copy is still an error.
    pub fn force_backup(&self, file: impl Into<PathBuf>) -> Result<(), Error> {
        match self.member().read(|_| ()) {
            Ok(()) | Err(Refusal::WrongState) => block_on(self.write_backup(file.into())),
            Err(refusal) => Err(refusal.into()),
        }
    }

    async fn write_backup(&self, file: PathBuf) -> Result<(), Error> {
        let member = self.member();
        if member
            .latest()
            .log
            .is_some_and(|log| log.differing.contains(&member.id()))
        {
            let remedy = "take the backup from another member, unless this one has the state that you want to keep";
            tracing::warn!(
                event = "backup_differs",
                node = member.id().0,
                path = %file.display(),
                remedy
            );
        }
        self.on_thread(move |readers| {
            backup::write(readers, &file).map_err(|error| error.within(file.display()))
        })
        .await
    }

    /// Describes the engine that each member has announced at its latest start: the version of
    /// SQLite, its compile options, and the names of [your functions and
    /// collations](Procedure::connect). Members with different engines can compute different rows.
    pub fn engines(&self) -> Result<BTreeMap<NodeId, String>, Error> {
        block_on(self.engines_async())
    }

    /// The asynchronous version of [`engines`](Db::engines).
    pub async fn engines_async(&self) -> Result<BTreeMap<NodeId, String>, Error> {
        let mut engines = self.read_async(engine::announced).await?;
        if let Some(log) = self.member().latest().log {
            engines.retain(|id, _| log.members.iter().any(|status| status.id == *id));
        }
        Ok(engines
            .into_iter()
            .map(|(id, announcement)| (id, announcement.engine))
            .collect())
    }

    /// The member, for the membership, the status, metrics, comparisons and an orderly stop.
    pub fn member(&self) -> &Replicated<OnDisk<Sqlite<P>>> {
        &self.0.member
    }
}

/// Unlike `impl Future`, this does not borrow the parameters, which are often temporary values.
type Pending<'a, T> = std::pin::Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

fn rows<T>(
    db: &Connection,
    Statement(sql, values): &Statement,
    map: impl FnMut(&Row) -> rusqlite::Result<T>,
) -> rusqlite::Result<Vec<T>> {
    let mut statement = db.prepare_cached(sql)?;
    values.bind(&mut statement)?;
    let rows = statement.raw_query().mapped(map).collect();
    // SQLite does not compile it again after a new index or new statistics, so it would keep
    // showing the old plan.
    if statement.is_explain() != 0 {
        statement.discard();
    }
    rows
}

impl<P: Procedure> Clone for Db<P> {
    fn clone(&self) -> Self {
        Db(Arc::clone(&self.0), self.1.clone())
    }
}

impl<P: Procedure> fmt::Debug for Db<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Db").field(self.member()).finish()
    }
}
