//! The `database` example as it was in 0.1.1, which implements `Storage`.

use std::error::Error;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use raft_driver_mio::raft_core::NodeId;
use raft_driver_mio::raft_replica::{At, StateMachine, Storage, WriteImage};
use raft_driver_mio::{Settings, Start, replicate};
use redb::{Database, ReadableTable, TableDefinition, WriteTransaction};

const VISITS: TableDefinition<&str, u64> = TableDefinition::new("visits");
/// How far the log was applied.
const PROGRESS: TableDefinition<(), &[u8]> = TableDefinition::new("progress");

/// All commands since the last `save` share one transaction, so a crash rolls them back together.
/// They are then replayed from the log.
struct Visits {
    database: Database,
    transaction: Mutex<Option<WriteTransaction>>,
}

impl Visits {
    fn open(path: &Path) -> Result<Visits, redb::Error> {
        let database = Database::create(path)?;
        let transaction = Mutex::new(Some(database.begin_write()?));
        Ok(Visits {
            database,
            transaction,
        })
    }

    fn lock(&self) -> MutexGuard<'_, Option<WriteTransaction>> {
        let transaction = self.transaction.lock();
        transaction.unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `work` in the open transaction.
    fn within<T>(
        &self,
        work: impl FnOnce(&WriteTransaction) -> Result<T, redb::Error>,
    ) -> io::Result<T> {
        let transaction = self.lock();
        let transaction = transaction.as_ref();
        let transaction = transaction.ok_or_else(|| io::Error::other("the last save failed"))?;
        work(transaction).map_err(io::Error::other)
    }

    fn all(&self) -> io::Result<Vec<(String, u64)>> {
        self.within(|transaction| {
            let mut all = Vec::new();
            for entry in transaction.open_table(VISITS)?.iter()? {
                let (page, count) = entry?;
                all.push((page.value().to_owned(), count.value()));
            }
            Ok(all)
        })
    }
}

impl StateMachine for Visits {
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, page: String, _: &At) -> u64 {
        let count = self.within(|transaction| {
            let mut visits = transaction.open_table(VISITS)?;
            let count = visits.get(&*page)?.map_or(0, |count| count.value()) + 1;
            visits.insert(&*page, count)?;
            Ok(count)
        });
        // A panic stops the member. The command stays in the log, and is applied after a restart.
        count.expect("a working disk")
    }
}

impl Storage for Visits {
    fn image(&self) -> io::Result<WriteImage> {
        let all = self.all()?;
        Ok(Box::new(move |to| Ok(serde_json::to_writer(to, &all)?)))
    }

    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()> {
        let all: Vec<(String, u64)> = serde_json::from_reader(image)?;
        self.within(|transaction| {
            transaction.delete_table(VISITS)?;
            let mut visits = transaction.open_table(VISITS)?;
            for (page, count) in &all {
                visits.insert(&**page, count)?;
            }
            Ok(())
        })
    }

    fn save(&mut self, progress: &[u8]) -> io::Result<bool> {
        self.within(|transaction| {
            transaction.open_table(PROGRESS)?.insert((), progress)?;
            Ok(())
        })?;
        if let Some(transaction) = self.lock().take() {
            transaction.commit().map_err(io::Error::other)?;
        }
        let next = self.database.begin_write().map_err(io::Error::other)?;
        *self.lock() = Some(next);
        Ok(true)
    }

    fn saved(&self) -> io::Result<Option<Vec<u8>>> {
        self.within(|transaction| {
            let progress = transaction.open_table(PROGRESS)?;
            Ok(progress.get(())?.map(|saved| saved.value().to_vec()))
        })
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok(Some(!self.all()?.is_empty()))
    }
}

/// Runs member `id` on the port `base_port + id`. Its files are in the directory `database-ID`.
pub(crate) fn run(id: u64, base_port: u16) -> Result<(), Box<dyn Error>> {
    let address = |id: u64| SocketAddr::from(([127, 0, 0, 1], base_port + id as u16));
    let dir = PathBuf::from(format!("database-{id}"));
    let mut settings = Settings::new("database", NodeId(id), address(id), dir.join("raft"));
    settings.options = crate::common::options();
    let peers = (1..=3).filter(|peer| *peer != id);
    settings.peers = peers.map(|id| (NodeId(id), address(id).into())).collect();
    // A real application should take this from the operator: a member that lost its files must not
    // bootstrap again.
    if !dir.exists() {
        settings = settings.with_start(Start::Found);
    }
    std::fs::create_dir_all(&dir)?;
    let visits = replicate(settings, Visits::open(&dir.join("visits.redb"))?)?;
    println!("type the name of a page");
    for page in std::io::stdin().lines() {
        let page = page?;
        println!("{page} has {} visits", visits.propose(page.clone())?);
    }
    Ok(())
}
