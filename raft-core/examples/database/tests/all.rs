//! Runs the example's program, and its loop and database in simulated clusters. The list of the
//! checker is the value of one key.

use std::io::{self, Cursor};
use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use database_example::service::{self, INITIAL_STATE, Service};
use database_example::store::{Import, Store};
use raft_core::state::State;
use raft_core::{Failure, LogIndex, NodeId, Packet};
use raft_driver_sim::check_driver;
use raft_driver_sim::driver::{Dir, Driver, Error, File, Operation, Output, Reply, Request, Start};

const KEY: &[u8] = b"list";

#[derive(Debug)]
struct Backend(Box<dyn File>);

impl redb::StorageBackend for Backend {
    fn len(&self) -> Result<u64, redb::BackendError> {
        Ok(self.0.length()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), redb::BackendError> {
        if self.0.read_at(offset, out)? < out.len() {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), redb::BackendError> {
        Ok(self.0.write_at(offset, data)?)
    }

    fn set_len(&self, length: u64) -> Result<(), redb::BackendError> {
        Ok(self.0.truncate(length)?)
    }

    fn sync_data(&self) -> Result<(), redb::BackendError> {
        Ok(self.0.sync()?)
    }
}

/// A client is the id of its request.
struct Checked(Service<u64>);

impl Driver for Checked {
    fn initial_state() -> Vec<u8> {
        INITIAL_STATE.into()
    }

    fn start(start: Start) -> Result<Self, Error> {
        if start.first.is_some() {
            start.disk.create("db")?;
            start.disk.sync("")?;
        }
        let file = start.disk.open("db")?;
        file.drop_cache()?;
        let database = redb::Database::builder().create_with_backend(Backend(file))?;
        // A tiny budget makes followers need exports.
        let budget = start.limits.snapshot_bytes;
        let store = Store::open(database)?;
        Service::start(
            start.config,
            start.limits,
            start.seed,
            start.first,
            store,
            budget,
        )
        .map(Checked)
    }

    fn receive(&mut self, from: NodeId, packet: Packet) {
        self.0.node.receive(from, packet);
    }

    fn request(&mut self, id: u64, request: Request) {
        let service = &mut self.0;
        match request {
            Request::Append(number) => service
                .append(id, KEY, &number.to_le_bytes())
                .expect("a command can be encoded"),
            Request::Read => service.get(id, KEY),
            Request::AddVoter(node, address) => service.node.add_voter(node, &address, (id, None)),
            Request::Remove(node) => service.node.remove(node, (id, None)),
        }
    }

    fn operate(&mut self, id: u64, operation: Operation) -> bool {
        let Operation::AppendLarge { number, bytes } = operation else {
            return operation.apply_to(&mut self.0.node, (id, None));
        };
        // The decoder ignores the padding.
        let mut command =
            postcard::to_vec(&(KEY, &number.to_le_bytes()[..])).expect("a command can be encoded");
        command.resize(bytes.max(command.len()), 0);
        self.0.node.propose(&command, (id, None));
        true
    }

    fn poll(&mut self, now: Duration) -> Result<Option<Output<Self>>, Error> {
        Ok(self.0.poll(|| now)?.map(|output| match output {
            service::Output::Send(address, packet) => Output::Send(address, packet),
            service::Output::Reply(id, reply) => Output::Reply(id, translate(reply)),
            service::Output::Wait(time) => Output::Wait(time),
        }))
    }

    fn state(&self) -> &State {
        self.0.node.state()
    }

    fn applied(&self) -> Option<LogIndex> {
        Some(self.0.store.applied())
    }

    fn export(&mut self, _: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let mut bytes = Vec::new();
        self.0.store.export()?.write_to(&mut bytes)?;
        Ok(Some(bytes))
    }

    fn receive_export(
        &mut self,
        from: NodeId,
        packet: Packet,
        export: Vec<u8>,
    ) -> Result<(), Error> {
        self.0
            .receive_export(from, packet, Import::open(Cursor::new(export))?)
    }
}

fn translate(reply: Result<Option<Vec<u8>>, Failure>) -> Reply {
    match reply {
        Ok(None) => Reply::Done,
        Ok(Some(list)) => Reply::List(
            list.as_chunks()
                .0
                .iter()
                .copied()
                .map(u64::from_le_bytes)
                .collect(),
        ),
        Err(Failure::Unknown) => Reply::Unknown,
        Err(_) => Reply::NoEffect,
    }
}

fn check(seeds: Range<u64>) {
    let totals =
        check_driver::<Checked>(seeds.clone()).unwrap_or_else(|failure| panic!("{failure}"));
    println!("seeds {seeds:?}: {totals:?}");
    assert!(
        totals.crashes > 0 && totals.writes > 0 && totals.changes > 0,
        "{totals:?}"
    );
}

/// `SEEDS=17..18` selects other seeds. There are few by default, because redb is slow without
/// optimization.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_example_survives_many_seeds_in_ci() {
    check(testkit::seeded::seeds_or(0..20));
}

#[test]
fn a_node_joins_by_an_export_and_restarts_with_its_data() {
    let directory = tempfile::tempdir().unwrap();
    let run = || {
        Command::new(env!("CARGO_BIN_EXE_database-example"))
            .arg(directory.path())
            .output()
            .unwrap()
    };
    assert_eq!(
        String::from_utf8_lossy(&run().stdout),
        "the new node has 1000000 bytes of data\n"
    );
    assert!(String::from_utf8_lossy(&run().stderr).contains("not a first start"));
}
