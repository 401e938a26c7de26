//! Counts page visits on three members, each with its own on-disk database. Start them in three
//! terminals:
//!
//! ```sh
//! cargo run -p raft-driver-mio --example database -- 1
//! cargo run -p raft-driver-mio --example database -- 2
//! cargo run -p raft-driver-mio --example database -- 3
//! ```
//!
//! Then type page names. The counts survive `kill -9` of all members.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::hash::Hasher;
use std::io::{self, Read};
use std::path::Path;

use raft_driver_mio::{At, Database, Fingerprinter, WriteImage};
use redb::{Durability, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use serde::Deserializer;
use serde::de::{self, SeqAccess, Visitor};

const VISITS: TableDefinition<&str, u64> = TableDefinition::new("visits");
/// The member's progress.
const RECORDS: TableDefinition<u64, &[u8]> = TableDefinition::new("records");
/// The progress of an earlier version of this program, which implemented `Storage`. Omit it in a
/// new program.
const SAVED: TableDefinition<(), &[u8]> = TableDefinition::new("progress");

pub(crate) struct Visits {
    batch: Option<WriteTransaction>,
    database: redb::Database,
}

/// redb must be reopened after an I/O error, so even a full disk is reported as an error that stops
/// the member.
fn attempt<T>(work: impl FnOnce() -> Result<T, Box<dyn Error + Send + Sync>>) -> io::Result<T> {
    work().map_err(io::Error::other)
}

impl Visits {
    pub(crate) fn open(path: &Path) -> Result<Visits, redb::Error> {
        let database = redb::Database::create(path)?;
        let setup = database.begin_write()?;
        setup.open_table(VISITS)?;
        let mut records = setup.open_table(RECORDS)?;
        if let Some(saved) = setup.open_table(SAVED)?.remove(())? {
            records.insert(0, saved.value())?;
        }
        drop(records);
        setup.commit()?;
        Ok(Visits {
            batch: None,
            database,
        })
    }

    /// Takes the transaction of the current batch, or begins one.
    fn take_batch(&mut self) -> Result<WriteTransaction, redb::TransactionError> {
        self.batch
            .take()
            .map_or_else(|| self.database.begin_write(), Ok)
    }
}

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) enum Command {
    /// An earlier version of this program stored only the page. Omit the attribute in a new
    /// program.
    #[serde(untagged)]
    Visit(String),
}

impl Database for Visits {
    type Command = Command;
    type Answer = u64;

    fn apply(&mut self, Command::Visit(page): Command, _: &At) -> io::Result<u64> {
        attempt(|| {
            let batch = self.take_batch()?;
            let mut visits = self.batch.insert(batch).open_table(VISITS)?;
            let count = visits.get(&*page)?.map_or(0, |count| count.value()) + 1;
            visits.insert(&*page, count)?;
            Ok(count)
        })
    }

    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        attempt(|| {
            let mut batch = self.take_batch()?;
            let mut records = batch.open_table(RECORDS)?;
            for (key, record) in progress {
                match record {
                    Some(record) => records.insert(key, &record[..])?,
                    None => records.remove(key)?,
                };
            }
            drop(records);
            // The log is durable, and a restart replays it.
            batch.set_durability(Durability::None)?;
            Ok(batch.commit()?)
        })
    }

    fn rollback(&mut self) -> io::Result<()> {
        attempt(|| Ok(self.batch.take().map_or(Ok(()), WriteTransaction::abort)?))
    }

    /// A durable commit includes all earlier ones.
    fn sync(&mut self) -> io::Result<()> {
        attempt(|| Ok(self.database.begin_write()?.commit()?))
    }

    fn progress(&self) -> io::Result<BTreeMap<u64, Vec<u8>>> {
        attempt(|| {
            let records = self.database.begin_read()?.open_table(RECORDS)?;
            let records = records
                .iter()?
                .map(|result| result.map(|(key, record)| (key.value(), record.value().to_vec())));
            Ok(records.collect::<Result<_, _>>()?)
        })
    }

    /// Writes a JSON array of pages and their counts. The read transaction pins them.
    fn export(&self) -> io::Result<WriteImage> {
        let visits = attempt(|| Ok(self.database.begin_read()?.open_table(VISITS)?))?;
        Ok(Box::new(move |to| {
            to.write_all(b"[")?;
            for (index, row) in visits.iter().map_err(io::Error::other)?.enumerate() {
                let (page, count) = row.map_err(io::Error::other)?;
                to.write_all(if index == 0 { b"" } else { b"," })?;
                serde_json::to_writer(&mut *to, &(page.value(), count.value()))?;
            }
            to.write_all(b"]")
        }))
    }

    fn import(
        &mut self,
        export: &mut dyn Read,
        progress: &BTreeMap<u64, Vec<u8>>,
    ) -> io::Result<()> {
        attempt(|| {
            let import = self.database.begin_write()?;
            import.delete_table(VISITS)?;
            import.delete_table(RECORDS)?;
            let mut rows = serde_json::Deserializer::from_reader(export);
            rows.deserialize_seq(InsertInto(import.open_table(VISITS)?))?;
            let mut records = import.open_table(RECORDS)?;
            for (key, record) in progress {
                records.insert(key, &record[..])?;
            }
            drop(records);
            Ok(import.commit()?)
        })
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        attempt(|| {
            let visits = self.database.begin_read()?.open_table(VISITS)?;
            Ok(Some(visits.first()?.is_some()))
        })
    }

    fn pin_fingerprint(&self) -> io::Result<Option<Fingerprinter>> {
        let visits = attempt(|| Ok(self.database.begin_read()?.open_table(VISITS)?))?;
        Ok(Some(Box::new(move || {
            let mut hasher = siphasher::sip::SipHasher13::new();
            for row in visits.iter().map_err(io::Error::other)? {
                let (page, count) = row.map_err(io::Error::other)?;
                hasher.write(page.value().as_bytes());
                // This byte ends the name, because it never occurs in UTF-8.
                hasher.write(&[0xff]);
                hasher.write(&count.value().to_le_bytes());
            }
            Ok(hasher.finish())
        })))
    }
}

/// Inserts the rows of an export one by one, so that they need not fit in memory.
struct InsertInto<'a>(redb::Table<'a, &'static str, u64>);

impl<'de> Visitor<'de> for InsertInto<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("pages and their counts")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut rows: A) -> Result<(), A::Error> {
        while let Some((page, count)) = rows.next_element::<(String, u64)>()? {
            self.0.insert(&*page, count).map_err(de::Error::custom)?;
        }
        Ok(())
    }
}

#[allow(dead_code, reason = "the test starts members by itself")]
fn main() -> Result<(), Box<dyn Error>> {
    let id = std::env::args()
        .nth(1)
        .ok_or("usage: database ID, where ID is 1, 2 or 3")?;
    run(id.parse()?, 7400, Default::default())
}

/// Runs member `id` on the port `base_port + id`. Its files are in the directory `database-ID`.
pub(crate) fn run(
    id: u64,
    base_port: u16,
    options: raft_driver_mio::raft_core::Options,
) -> Result<(), Box<dyn Error>> {
    use raft_driver_mio::{CommandError, NodeId, OnDisk, Refusal, Settings, Start, replicate};
    use std::{net::SocketAddr, path::PathBuf};

    let address = |id: u64| SocketAddr::from(([127, 0, 0, 1], base_port + id as u16));
    let dir = PathBuf::from(format!("database-{id}"));
    // The members bootstrap when all three are new, and one that has lost its files heals.
    let mut settings = Settings::new("database", NodeId(id), address(id), dir.join("raft"))
        .with_start(Start::Auto);
    settings.options = options;
    let peers = (1..=3).filter(|peer| *peer != id);
    settings.peers = peers.map(|id| (NodeId(id), address(id).into())).collect();
    std::fs::create_dir_all(&dir)?;
    let database = Visits::open(&dir.join("visits.redb"))?;
    let visits = replicate(settings, OnDisk::new(database))?;
    println!("type the name of a page");
    for page in std::io::stdin().lines() {
        let page = page?;
        match visits.propose(Command::Visit(page.clone())) {
            // This says why, for example that the database belongs to another cluster.
            Err(CommandError::Refused(Refusal::Stopped)) => return Ok(visits.join()?),
            count => println!("{page} has {} visits", count?),
        }
    }
    Ok(())
}
