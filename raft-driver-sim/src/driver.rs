//! Tests your own loop and storage around a [`Node`](raft_core::Node).
//!
//! An ordinary test cannot see a missing sync, because a killed process loses nothing that it has
//! written. So the checker runs three or five copies of your [`Driver`] on simulated disks, which
//! keep, lose or tear each unsynced write when the power fails. It also kills and pauses processes,
//! fails writes and syncs, partitions the network, loses, duplicates and delays packets, and
//! changes the members. Inputs and crashes fall between any two outputs, and crashes also between
//! any two calls to the disk. One `Driver` serves all four ways to choose what happens:
//!
//! | function | chooses |
//! |---|---|
//! | [`check_driver`] | a long random run for each seed |
//! | [`fuzz_driver`] | a short run from a fuzzer's bytes |
//! | [`search_driver`] | every run that departs from a calm schedule in a few places |
//! | [`replay_driver`] | the steps that a failure has printed |
//!
//! Each run verifies that
//!
//! - the reads and writes are linearizable;
//! - each request gets exactly one reply, unless its node crashes, and a write that had
//!   [no effect](Reply::NoEffect) is never applied;
//! - a node restarts without an error, and remembers each term, vote and entry that it has
//!   confirmed;
//! - a [database](Driver::applied) that stores its applied index never restarts behind its
//!   snapshot;
//! - after the faults, all nodes become voters, a write succeeds, and every node can read it;
//! - all nodes then restart once more, after a power cut.
//!
//! After a failed write or sync, your driver should return the error or panic, and is then
//! restarted. If it keeps running, the checker soon cuts its power, which reveals what it has lost.
//!
//! The run of a seed ends with one of these drills, after which the cluster must recover again:
//!
//! - A follower returns with an older copy of its disk, or with the disk of an earlier cluster.
//! - Each job that syncs takes almost four election timeouts, or all jobs of the leader hang.
//! - A removed node must fall quiet, and then rejoins with an empty disk.
//! - The leader gets a flood of large commands, or another command before each poll.
//! - A voter is demoted, or moves to another address while others are down.
//!
//! # Example
//!
//! This driver is complete, except that its storage has no checksums: it writes all records to a
//! new file at each sync.
//!
//! ```
//! use std::time::Duration;
//!
//! use raft_core::state::State;
//! use raft_core::{Failure, Next, Node, NodeId, Packet, Record};
//! use raft_driver_sim::check_driver;
//! use raft_driver_sim::driver::{Dir, Driver, Error, Job, Output, Reply, Request, SimDir, Start};
//!
//! struct Service {
//!     /// A ticket is the id of the request, and whether it is a read.
//!     node: Node<(u64, bool)>,
//!     list: Vec<u64>,
//!     records: Vec<Vec<u8>>,
//!     disk: SimDir,
//! }
//!
//! impl Driver for Service {
//!     fn initial_state() -> Vec<u8> {
//!         b"[]".to_vec()
//!     }
//!
//!     fn start(start: Start) -> Result<Self, Error> {
//!         let disk = start.disk;
//!         let mut records = Vec::from_iter(start.first);
//!         if records.is_empty() {
//!             let file = disk.open("records")?;
//!             let mut bytes = vec![0; file.length()? as usize];
//!             file.read_at(0, &mut bytes)?;
//!             for record in rmp_serde::from_slice::<Vec<Vec<u8>>>(&bytes)? {
//!                 records.push(Record::decode(&record)?);
//!             }
//!         }
//!         Ok(Service {
//!             node: Node::restore(start.config, start.limits, start.seed, records)?,
//!             list: Vec::new(),
//!             records: Vec::new(),
//!             disk,
//!         })
//!     }
//!
//!     fn receive(&mut self, from: NodeId, packet: Packet) {
//!         self.node.receive(from, packet);
//!     }
//!
//!     fn request(&mut self, id: u64, request: Request) {
//!         match request {
//!             Request::Append(number) => self.node.propose(&number.to_le_bytes(), (id, false)),
//!             Request::Read => self.node.read((id, true)),
//!             Request::AddVoter(node, address) => {
//!                 self.node.add_voter(node, &address, (id, false))
//!             }
//!             Request::Remove(node) => self.node.remove(node, (id, false)),
//!         }
//!     }
//!
//!     fn poll(&mut self, now: Duration) -> Result<Option<Output<Self>>, Error> {
//!         match self.node.next(|| now) {
//!             Next::Write(record) => self.records.push(record.encode()),
//!             Next::Rewrite(record) => self.records = vec![record.encode()],
//!             Next::Sync => {
//!                 let disk = self.disk.clone();
//!                 let bytes = rmp_serde::to_vec(&self.records)?;
//!                 let store = move || {
//!                     let file = disk.create("new")?;
//!                     file.write_at(0, &bytes)?;
//!                     file.sync()?;
//!                     disk.rename("new", "records")?;
//!                     Ok(disk.sync("")?)
//!                 };
//!                 let report = |service: &mut Self, ()| service.node.synced();
//!                 return Ok(Some(Output::Spawn(Job::new(store, report))));
//!             }
//!             Next::Send { to, packet } => {
//!                 let address = self.node.address(to);
//!                 return Ok(address.map(|address| Output::Send(address.into(), packet)));
//!             }
//!             Next::Apply {
//!                 command, ticket, ..
//!             } => {
//!                 self.list.push(u64::from_le_bytes(command[..].try_into()?));
//!                 return Ok(ticket.map(|(id, _)| Output::Reply(id, Reply::Done)));
//!             }
//!             Next::Load(state) => self.list = serde_json::from_slice(&state)?,
//!             Next::Snapshot(point) => self.node.snapshot(point, serde_json::to_vec(&self.list)?),
//!             Next::Ready((id, true)) => {
//!                 return Ok(Some(Output::Reply(id, Reply::List(self.list.clone()))));
//!             }
//!             Next::Ready((id, false)) => return Ok(Some(Output::Reply(id, Reply::Done))),
//!             Next::Failed((id, _), Failure::Unknown) => {
//!                 return Ok(Some(Output::Reply(id, Reply::Unknown)));
//!             }
//!             Next::Failed((id, _), _) => return Ok(Some(Output::Reply(id, Reply::NoEffect))),
//!             Next::Report(_) => {}
//!             Next::Wait(time) => return Ok(Some(Output::Wait(time))),
//!         }
//!         Ok(None)
//!     }
//!
//!     fn state(&self) -> &State {
//!         self.node.state()
//!     }
//! }
//!
//! // A real test passes `DEFAULT_SEEDS`.
//! let totals = check_driver::<Service>(0..1).unwrap();
//! assert!(totals.writes > 0 && totals.crashes > 0);
//! ```
//!
//! # Storage
//!
//! [`SimDir`] has the methods of [`Dir`], and its files have those of [`File`]. `sync("")` makes
//! the names in the directory durable, and until then a power cut can undo a creation or a rename.
//!
//! A storage library can run on it if it lets you replace its file, as redb does with
//! `StorageBackend`. [`File::read_at`] fills the whole buffer unless the file ends, and
//! [`File::truncate`] also extends a file with zeros, like `set_len`. Open the file with
//! [`Dir::open`]. At the [first start](Start::first), use [`Dir::create`] instead, and sync the
//! directory.
//!
//! # What it cannot see
//!
//! - Storage that bypasses the simulated disk, such as RocksDB, and the few lines that call the
//!   real file system.
//! - Your real transport and its authentication, your real threads, and a cached or drifting clock.
//! - Commands of your state machine other than the one that appends a number.
//! - The [operations](Operation) that your driver does not offer.
//! - Errors of reads, a full disk, and damage to synced data, which a loader can mistake for a torn
//!   write.
//! - A `Rewrite` that leaves the old records behind, which only wastes space.
//! - A crash during the first start, and a program that bootstraps again after it has lost its
//!   files.

mod bytes;
mod checks;
mod drills;
mod durability;
mod failure;
mod faults;
mod history;
mod links;
mod load;
mod operations;
mod packets;
mod panics;
mod process;
mod recovery;
mod run;
mod script;
mod search;
mod seeded;
mod shrink;
mod steps;
mod totals;

use core::fmt;
use core::ops::Range;
use core::time::Duration;

use raft_core::state::State;
use raft_core::{Config, Limits, LogIndex, NodeId, Packet, Record};

#[doc(no_inline)]
pub use crate::cluster::SimDir;
pub use checks::{check_driver, fuzz_driver, replay_driver};
pub use operations::Operation;
pub use raft_replica::files::{Dir, File};
pub use search::{Bounds, Searched, search_driver};
pub use totals::Totals;

/// The seeds for an ordinary test. They find each of the common mistakes many times over.
pub const DEFAULT_SEEDS: Range<u64> = 0..100;

/// Any error of a driver. It fails the check, unless a simulated crash or a failed write or sync
/// has caused it.
pub type Error = Box<dyn std::error::Error>;

/// Your loop and storage, as the checker runs them. One value is one process, and a crash drops it.
///
/// The replicated state must be able to hold a list of numbers, for example as the value of one
/// key. A seed replays only if the driver reads no real clock, draws no random numbers of its own,
/// and starts no threads.
pub trait Driver: Sized + 'static {
    /// The encoded state of a new cluster, in which the list is empty.
    fn initial_state() -> Vec<u8>;

    /// Opens the storage, and restores the node.
    fn start(start: Start) -> Result<Self, Error>;

    /// Handles a packet from another node.
    fn receive(&mut self, from: NodeId, packet: Packet);

    /// Handles a request of a client. A later [`Output::Reply`] must have the same `id`.
    fn request(&mut self, id: u64, request: Request);

    /// Executes one [`Next`](raft_core::Next), and returns its output if it has one. `now` is the
    /// time since the process started.
    fn poll(&mut self, now: Duration) -> Result<Option<Output<Self>>, Error>;

    /// Returns [`Node::state`](raft_core::Node::state).
    fn state(&self) -> &State;

    /// Handles an operation, and returns whether this driver offers it. [`Operation::apply_to`]
    /// does most of the work. The [report](Totals::not_offered) names the operations that were
    /// declined.
    fn operate(&mut self, id: u64, operation: Operation) -> bool {
        let _ = (id, operation);
        false
    }

    /// For a database that stores its [applied index](raft_core::Node::already_applied), returns
    /// that index.
    fn applied(&self) -> Option<LogIndex> {
        None
    }

    /// Whether a [state](Packet::state) only stands for a file or a database. Each packet with a
    /// state then travels through the next two methods.
    fn exports(&self) -> bool {
        self.applied().is_some()
    }

    /// Returns the file that this state names, or an export of the database. The checker calls this
    /// when another node gets the packet, which may be much later than the `Snapshot`, and even
    /// after a restart. If the file is gone by then, return `None`, and the packet is lost.
    fn export(&mut self, state: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let _ = state;
        Err("a driver that `exports` must implement `export`".into())
    }

    /// Handles a packet with a state, once the sender's export has been downloaded.
    fn receive_export(
        &mut self,
        from: NodeId,
        packet: Packet,
        export: Vec<u8>,
    ) -> Result<(), Error> {
        let _ = (from, packet, export);
        Err("a driver that `exports` must implement `receive_export`".into())
    }

    /// For this project's own tests: returns `Node::take_journal`, so that the node is checked
    /// against the proved specification.
    #[doc(hidden)]
    fn take_journal(&mut self) -> Vec<raft_core::engine::journal::Entry> {
        Vec::new()
    }
}

/// What a process starts with. Pass `config`, `limits` and `seed` to
/// [`Node::restore`](raft_core::Node::restore).
#[derive(Debug)]
#[non_exhaustive]
pub struct Start {
    /// The id of the node, with the default options. In some runs its lease is zero.
    pub config: Config,
    /// The limits of this run. They are mostly tiny, so that messages are split, snapshots travel
    /// in chunks, and logs are compacted.
    pub limits: Limits,
    /// A random seed.
    pub seed: u64,
    /// At the first start, the record that bootstraps or joins. At a restart it is `None`, and the
    /// records come from the disk.
    pub first: Option<Record>,
    /// The data directory. It is empty at the first start.
    pub disk: SimDir,
}

/// A request of a client. It may arrive at any node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Propose a command that appends this number to the list.
    Append(u64),
    /// Read the whole list.
    Read,
    /// Add a voter with this address.
    AddVoter(NodeId, String),
    /// Remove a member.
    Remove(NodeId),
}

/// What the driver tells a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The write or the membership change has succeeded.
    Done,
    /// The result of a read.
    List(Vec<u64>),
    /// The request has failed and will never take effect, so the client may repeat it.
    NoEffect,
    /// The request may have taken effect, or may do so later.
    Unknown,
}

/// What the driver asks of its runtime.
#[derive(Debug)]
pub enum Output<D> {
    /// Send a packet to this [address](raft_core::Node::address).
    Send(String, Packet),
    /// Reply to the request with this id.
    Reply(u64, Reply),
    /// Run a job on another thread.
    Spawn(Job<D>),
    /// Poll again after this time, or after the next input.
    Wait(Duration),
}

/// Work for another thread, such as a sync or the encoding of a snapshot. Jobs run in any order,
/// and a crash cancels them.
pub struct Job<D>(Box<dyn FnOnce() -> Result<Completion<D>, Error>>);

type Completion<D> = Box<dyn FnOnce(&mut D)>;

impl<D> Job<D> {
    /// The checker calls `work` after a random delay, and `finish` with its result after another.
    /// It polls the driver meanwhile.
    pub fn new<R: 'static>(
        work: impl FnOnce() -> Result<R, Error> + 'static,
        finish: impl FnOnce(&mut D, R) + 'static,
    ) -> Self {
        Job(Box::new(|| {
            let result = work()?;
            Ok(Box::new(|driver: &mut D| finish(driver, result)))
        }))
    }
}

impl<D> fmt::Debug for Job<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job").finish_non_exhaustive()
    }
}
