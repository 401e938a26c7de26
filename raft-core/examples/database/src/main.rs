//! Fills a database, adds a second node and restarts it:
//! `cargo run -p database-example NEW_DIRECTORY`.
//!
//! Both nodes run in this process, in simulated time, on real files. Read `service.rs` and
//! `store.rs` first. The example `kv` has a real transport.

use std::fs::{self, File};
use std::io::{BufReader, BufWriter};
use std::path::PathBuf;
use std::time::Duration;

use database_example::Result;
use database_example::service::{INITIAL_STATE, Output, Service};
use database_example::store::{Import, Store};
use raft_core::{Config, Limits, NodeId, Options, Packet, Record};

/// A snapshot costs almost nothing, and a restart reads the records since the last one.
const SNAPSHOT_BYTES: usize = 64 << 10;
const LOG_BUDGET: usize = 32 << 20;
const CACHE_BYTES: usize = 16 << 20;

const TICK: Duration = Duration::from_millis(10);
const PATIENCE: Duration = Duration::from_secs(60);
const KEYS: u32 = 100;
const VALUE: [u8; 10_000] = [b'x'; 10_000];

/// After a failed sync, Linux keeps bytes in its page cache that the disk lacks. A restarted node
/// would take them for durable, so they are dropped.
#[cfg(target_os = "linux")]
fn drop_cache(file: &File) -> Result {
    Ok(rustix::fs::fadvise(
        file,
        0,
        None,
        rustix::fs::Advice::DontNeed,
    )?)
}

/// The id of a node is its place.
struct Cluster {
    directory: PathBuf,
    services: Vec<Service<()>>,
    now: Duration,
}

impl Cluster {
    fn start(&mut self, id: NodeId, first: Option<Record>) -> Result {
        let config = Config::new(id, Options::default())?;
        let limits = Limits {
            snapshot_bytes: SNAPSHOT_BYTES,
            ..Limits::default()
        };
        let path = self.directory.join(format!("{id}.redb"));
        #[cfg(target_os = "linux")]
        if first.is_none() {
            drop_cache(&File::open(&path)?)?;
        }
        let database = redb::Builder::new()
            .set_cache_size(CACHE_BYTES)
            .create(path)?;
        let store = Store::open(database)?;
        let service = Service::start(config, limits, getrandom::u64()?, first, store, LOG_BUDGET)?;
        self.services.push(service);
        Ok(())
    }

    /// Runs the nodes until one replies, and returns the value that was read.
    fn reply(&mut self) -> Result<Option<Vec<u8>>> {
        let deadline = self.now + PATIENCE;
        while self.now < deadline {
            for from in 0..self.services.len() {
                loop {
                    match self.services[from].poll(|| self.now)? {
                        Some(Output::Send(address, packet)) => {
                            self.deliver(from, address.parse()?, packet)?
                        }
                        Some(Output::Reply((), reply)) => return Ok(reply?),
                        Some(Output::Wait(_)) => break,
                        None => {}
                    }
                }
            }
            self.now += TICK;
        }
        Err("the cluster makes no progress".into())
    }

    fn deliver(&mut self, from: usize, to: usize, packet: Packet) -> Result {
        let sender = NodeId(from as u64);
        if packet.state().is_none() {
            self.services[to].node.receive(sender, packet);
            return Ok(());
        }
        // A real transport downloads the export on another thread, and drops further such packets
        // meanwhile.
        let path = self.directory.join(format!("{to}.download"));
        let export = self.services[from].store.export()?;
        export.write_to(BufWriter::new(File::create(&path)?))?;
        let import = Import::open(BufReader::new(File::open(&path)?))?;
        self.services[to].receive_export(sender, packet, import)
    }
}

fn main() -> Result {
    let directory = std::env::args_os()
        .nth(1)
        .ok_or("usage: database-example NEW_DIRECTORY")?;
    fs::create_dir_all(&directory)?;
    let mut cluster = Cluster {
        directory: directory.into(),
        services: Vec::new(),
        now: Duration::ZERO,
    };
    let [first, second] = [0, 1].map(NodeId);
    cluster.start(
        first,
        Some(Record::bootstrap(
            first,
            &[(first, "0")],
            INITIAL_STATE.into(),
        )?),
    )?;
    // A read waits for the election.
    cluster.services[0].get((), b"");
    cluster.reply()?;
    for key in 0..KEYS {
        cluster.services[0].append((), &key.to_be_bytes(), &VALUE)?;
        cluster.reply()?;
    }

    cluster.start(second, Some(Record::joining(second)))?;
    cluster.services[0].node.add_voter(second, "1", ((), None));
    cluster.reply()?;

    cluster.services.pop();
    cluster.start(second, None)?;
    let mut bytes = 0;
    for key in 0..KEYS {
        cluster.services[1].get((), &key.to_be_bytes());
        bytes += cluster.reply()?.map_or(0, |value| value.len());
    }
    println!("the new node has {bytes} bytes of data");
    Ok(())
}
