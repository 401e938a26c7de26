//! A driver whose state is a database beside its records. Each is one file, which every sync
//! replaces.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::state::State;
use raft_core::{Failure, LogIndex, Next, Node, NodeId, Packet, Record};
use raft_driver_sim::driver::{
    Dir, Driver, Error, Job, Operation, Output, Reply, Request, SimDir, Start,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mistake {
    RecordsSyncedFirst,
    SnapshotIndexNotStored,
    AppliedIndexIgnored,
    ImportedIndexIgnored,
}

thread_local! {
    pub(super) static PLANTED: Cell<Option<Mistake>> = const { Cell::new(None) };
}

fn makes(mistake: Mistake) -> bool {
    PLANTED.get() == Some(mistake)
}

/// The applied index, and the list.
type Database = (u64, Vec<u64>);

pub(super) struct InPlace {
    /// A ticket is the id of the request, and whether it is a read.
    node: Node<(u64, bool)>,
    database: Database,
    records: Vec<Vec<u8>>,
    /// Whether the next sync stores a `Rewrite`. Only that needs a durable database.
    has_rewritten: bool,
    /// The downloaded exports, by the state that asked for each.
    exports: BTreeMap<Vec<u8>, Database>,
    budget: usize,
    disk: SimDir,
}

pub(super) fn read(disk: &SimDir, name: &str) -> Result<Vec<u8>, Error> {
    let file = disk.open(name)?;
    let mut bytes = vec![0; file.length()? as usize];
    file.read_at(0, &mut bytes)?;
    Ok(bytes)
}

pub(super) fn replace(disk: &SimDir, name: &str, bytes: &[u8]) -> Result<(), Error> {
    let file = disk.create("new")?;
    file.write_at(0, bytes)?;
    file.sync()?;
    disk.rename("new", name)?;
    Ok(disk.sync("")?)
}

impl InPlace {
    fn sync(&mut self) -> Result<Job<Self>, Error> {
        let mut files = vec![("records", rmp_serde::to_vec(&self.records)?)];
        if std::mem::take(&mut self.has_rewritten) {
            let place = usize::from(makes(Mistake::RecordsSyncedFirst));
            files.insert(place, ("database", rmp_serde::to_vec(&self.database)?));
        }
        let disk = self.disk.clone();
        let store = move || {
            files
                .iter()
                .try_for_each(|(name, bytes)| replace(&disk, name, bytes))
        };
        Ok(Job::new(store, |driver: &mut Self, ()| {
            driver.node.synced()
        }))
    }

    fn load(&mut self, state: &[u8]) -> Result<(), Error> {
        if state != Self::initial_state() && !makes(Mistake::AppliedIndexIgnored) {
            self.database = self
                .exports
                .remove(state)
                .ok_or("a `Load` without an export")?;
            if !makes(Mistake::ImportedIndexIgnored) {
                self.node.already_applied(LogIndex(self.database.0));
            }
        }
        Ok(())
    }
}

impl Driver for InPlace {
    fn initial_state() -> Vec<u8> {
        0_u64.to_le_bytes().into()
    }

    fn start(start: Start) -> Result<Self, Error> {
        let mut database = Database::default();
        let mut records = Vec::new();
        if start.first.is_none() {
            database = rmp_serde::from_slice(&read(&start.disk, "database")?)?;
            records = rmp_serde::from_slice::<Vec<Vec<u8>>>(&read(&start.disk, "records")?)?;
        }
        let stored = records.iter().map(|bytes| Record::decode(bytes));
        let all = start
            .first
            .map(Ok)
            .into_iter()
            .chain(stored)
            .collect::<Result<Vec<_>, _>>()?;
        let mut node = Node::restore(start.config, start.limits, start.seed, all)?;
        node.keep_records();
        if !makes(Mistake::AppliedIndexIgnored) {
            node.already_applied(LogIndex(database.0));
        }
        Ok(InPlace {
            node,
            database,
            records,
            has_rewritten: false,
            exports: BTreeMap::new(),
            budget: start.limits.snapshot_bytes,
            disk: start.disk,
        })
    }

    fn receive(&mut self, from: NodeId, packet: Packet) {
        self.node.receive(from, packet);
    }

    fn request(&mut self, id: u64, request: Request) {
        match request {
            Request::Append(number) => self.node.propose(&number.to_le_bytes(), (id, false)),
            Request::Read => self.node.read((id, true)),
            Request::AddVoter(node, address) => self.node.add_voter(node, &address, (id, false)),
            Request::Remove(node) => self.node.remove(node, (id, false)),
        }
    }

    fn operate(&mut self, id: u64, operation: Operation) -> bool {
        operation.apply_to(&mut self.node, (id, false))
    }

    fn poll(&mut self, now: Duration) -> Result<Option<Output<Self>>, Error> {
        let reply = |id, reply| Ok(Some(Output::Reply(id, reply)));
        match self.node.next(|| now) {
            Next::Write(record) => self.records.push(record.encode()),
            Next::Rewrite(record) => {
                self.records = vec![record.encode()];
                self.has_rewritten = true;
            }
            Next::Sync => return Ok(Some(Output::Spawn(self.sync()?))),
            Next::Send { to, packet } => {
                let address = self.node.address(to);
                return Ok(address.map(|address| Output::Send(address.into(), packet)));
            }
            Next::Apply {
                index,
                command,
                ticket,
            } => {
                self.database.0 = index.0;
                self.database
                    .1
                    .push(u64::from_le_bytes(command[..].try_into()?));
                return Ok(ticket.map(|(id, _)| Output::Reply(id, Reply::Done)));
            }
            Next::Load(state) => self.load(&state)?,
            Next::Snapshot(point) => {
                let index = point.index().0;
                if !makes(Mistake::SnapshotIndexNotStored) {
                    self.database.0 = self.database.0.max(index);
                }
                self.node.snapshot(point, index.to_le_bytes().into());
            }
            Next::Ready((id, true)) => return reply(id, Reply::List(self.database.1.clone())),
            Next::Ready((id, false)) => return reply(id, Reply::Done),
            Next::Failed((id, _), Failure::Unknown) => return reply(id, Reply::Unknown),
            Next::Failed((id, _), _) => return reply(id, Reply::NoEffect),
            Next::Report(_) => {}
            Next::Wait(time) => {
                self.node.trim_log(self.budget);
                return Ok(Some(Output::Wait(time)));
            }
        }
        Ok(None)
    }

    fn state(&self) -> &State {
        self.node.state()
    }

    /// A mistake must be found without the specification, as in a user's driver.
    fn take_journal(&mut self) -> Vec<raft_core::engine::journal::Entry> {
        if PLANTED.get().is_some() {
            return Vec::new();
        }
        self.node.take_journal()
    }

    fn applied(&self) -> Option<LogIndex> {
        Some(LogIndex(self.database.0))
    }

    fn export(&mut self, _: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        Ok(Some(rmp_serde::to_vec(&self.database)?))
    }

    fn receive_export(
        &mut self,
        from: NodeId,
        packet: Packet,
        export: Vec<u8>,
    ) -> Result<(), Error> {
        let state = packet.state().ok_or("an export without a state")?;
        let database: Database = rmp_serde::from_slice(&export)?;
        if database.0 >= u64::from_le_bytes(state.try_into()?) {
            self.exports.insert(state.to_vec(), database);
            self.node.receive(from, packet);
        }
        Ok(())
    }
}
