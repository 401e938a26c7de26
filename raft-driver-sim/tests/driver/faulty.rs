//! A driver on one file, into which a test can plant a mistake. It writes in its loop, and syncs
//! and encodes snapshots on other threads.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use raft_core::state::State;
use raft_core::{Failure, Next, Node, NodeId, Packet, Record};
use raft_driver_sim::driver::{
    Dir, Driver, Error, File, Job, Operation, Output, Reply, Request, SimDir, Start,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mistake {
    SyncedWithoutSync,
    SyncedBeforeSync,
    OnlyVotesSynced,
    SyncErrorIgnored,
    LoadIgnoredAtRestart,
    RewriteIgnoredAtInstallation,
    VoteNotStored,
    SnapshotIgnored,
    NoDirectorySync,
    RewriteInPlace,
    RenameBeforeSync,
    LateCapture,
    UnknownTreatedAsLost,
    FailureIgnored,
    RepliesTwice,
    ReadsLocally,
    Panics,
}

thread_local! {
    /// A type for each mistake would compile the node and the checker once for each.
    pub(super) static PLANTED: Cell<Option<Mistake>> = const { Cell::new(None) };
    /// How many received packets held only a part of a snapshot.
    pub(super) static CHUNKS: Cell<u64> = const { Cell::new(0) };
    /// The highest term in which a node has received a packet.
    pub(super) static HIGHEST_TERM: Cell<u64> = const { Cell::new(0) };
}

fn makes(mistake: Mistake) -> bool {
    PLANTED.get() == Some(mistake)
}

pub(super) struct Faulty {
    /// A ticket is the id of the request, and whether it is a read.
    node: Node<(u64, bool)>,
    list: Vec<u64>,
    disk: SimDir,
    /// `None` until the first `Rewrite`.
    log: Option<Rc<dyn File>>,
    ignores_load: bool,
    /// Whether the driver has passed a snapshot to the node since the last `Rewrite`.
    has_captured: bool,
    /// Whether the next sync is omitted, because the latest record holds only entries.
    skips_sync: bool,
    extra_replies: Vec<(u64, Reply)>,
}

fn frame(record: &Record) -> Vec<u8> {
    let body = record.encode();
    [
        &(body.len() as u64).to_le_bytes()[..],
        &checksum(&body),
        &body,
    ]
    .concat()
}

/// FNV-1a.
fn checksum(bytes: &[u8]) -> [u8; 8] {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step).to_le_bytes()
}

fn load(disk: &SimDir) -> Result<Vec<Record>, Error> {
    let file = disk.open("log")?;
    let mut bytes = vec![0; file.length()? as usize];
    file.read_at(0, &mut bytes)?;
    let mut rest = &bytes[..];
    let mut records = Vec::new();
    while let Some((length, tail)) = rest.split_first_chunk()
        && let Some((sum, tail)) = tail.split_first_chunk()
        && let Some((body, tail)) = tail.split_at_checked(u64::from_le_bytes(*length) as usize)
        && checksum(body) == *sum
    {
        records.push(Record::decode(body)?);
        rest = tail;
    }
    Ok(records)
}

fn encode(list: &[u64]) -> Vec<u8> {
    list.iter()
        .flat_map(|number| number.to_le_bytes())
        .collect()
}

fn decode(bytes: &[u8]) -> impl Iterator<Item = u64> {
    bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes)
}

impl Faulty {
    fn log(&self) -> Result<Rc<dyn File>, Error> {
        Ok(self
            .log
            .clone()
            .ok_or("the node did not begin with a rewrite")?)
    }

    fn write(&mut self, record: &Record) -> Result<(), Error> {
        // A record is opaque, so only its debug output shows that it holds a vote.
        if makes(Mistake::VoteNotStored) && format!("{record:?}").contains("voted_for: Some") {
            return Ok(());
        }
        self.skips_sync =
            makes(Mistake::OnlyVotesSynced) && format!("{record:?}").contains("Entries");
        let log = self.log()?;
        Ok(log.write_at(log.length()?, &frame(record))?)
    }

    fn rewrite(&mut self, record: &Record) -> Result<(), Error> {
        let is_installation = !std::mem::take(&mut self.has_captured) && self.log.is_some();
        if is_installation && makes(Mistake::RewriteIgnoredAtInstallation) {
            return Ok(());
        }
        if let Some(log) = self.log.as_ref().filter(|_| makes(Mistake::RewriteInPlace)) {
            log.truncate(0)?;
            log.write_at(0, &frame(record))?;
            return Ok(log.sync()?);
        }
        let file = self.disk.create("new")?;
        file.write_at(0, &frame(record))?;
        if !makes(Mistake::RenameBeforeSync) {
            file.sync()?;
        }
        self.disk.rename("new", "log")?;
        if !makes(Mistake::NoDirectorySync) {
            self.disk.sync("")?;
        }
        self.log = Some(file.into());
        Ok(())
    }

    fn sync(&mut self) -> Result<Job<Self>, Error> {
        let log = self.log()?;
        let skips = makes(Mistake::SyncedWithoutSync) || self.skips_sync;
        let sync = move || {
            if !skips {
                let result = log.sync();
                if !makes(Mistake::SyncErrorIgnored) {
                    result?;
                }
            }
            Ok(())
        };
        if makes(Mistake::SyncedBeforeSync) {
            self.node.synced();
            return Ok(Job::new(sync, |_, ()| {}));
        }
        Ok(Job::new(sync, |driver: &mut Self, ()| driver.node.synced()))
    }

    fn reply(&mut self, id: u64, reply: Reply) -> Option<Output<Self>> {
        if makes(Mistake::RepliesTwice) {
            self.extra_replies.push((id, reply.clone()));
        }
        Some(Output::Reply(id, reply))
    }
}

impl Driver for Faulty {
    fn initial_state() -> Vec<u8> {
        Vec::new()
    }

    fn start(start: Start) -> Result<Self, Error> {
        let ignores_load = start.first.is_none() && makes(Mistake::LoadIgnoredAtRestart);
        let records = start
            .first
            .map_or_else(|| load(&start.disk), |first| Ok(vec![first]))?;
        Ok(Faulty {
            node: Node::restore(start.config, start.limits, start.seed, records)?,
            list: Vec::new(),
            disk: start.disk,
            log: None,
            ignores_load,
            has_captured: false,
            skips_sync: false,
            extra_replies: Vec::new(),
        })
    }

    fn receive(&mut self, from: NodeId, packet: Packet) {
        assert!(!makes(Mistake::Panics), "the planted panic");
        let is_chunk = packet.is_bulk() && packet.message().is_none() && packet.state().is_none();
        CHUNKS.set(CHUNKS.get() + u64::from(is_chunk));
        HIGHEST_TERM.set(HIGHEST_TERM.get().max(self.state().current_term().0));
        self.node.receive(from, packet);
    }

    fn request(&mut self, id: u64, request: Request) {
        match request {
            Request::Append(number) => self.node.propose(&encode(&[number]), (id, false)),
            Request::Read if makes(Mistake::ReadsLocally) => self
                .extra_replies
                .push((id, Reply::List(self.list.clone()))),
            Request::Read => self.node.read((id, true)),
            Request::AddVoter(node, address) => self.node.add_voter(node, &address, (id, false)),
            Request::Remove(node) => self.node.remove(node, (id, false)),
        }
    }

    fn operate(&mut self, id: u64, operation: Operation) -> bool {
        let Operation::AppendLarge { number, bytes } = operation else {
            return operation.apply_to(&mut self.node, (id, false));
        };
        let mut command = encode(&[number]);
        command.resize(bytes.max(command.len()), 0);
        self.node.propose(&command, (id, false));
        true
    }

    fn poll(&mut self, now: Duration) -> Result<Option<Output<Self>>, Error> {
        if let Some((id, reply)) = self.extra_replies.pop() {
            return Ok(Some(Output::Reply(id, reply)));
        }
        match self.node.next(|| now) {
            Next::Write(record) => self.write(&record)?,
            Next::Rewrite(record) => self.rewrite(&record)?,
            Next::Sync => return Ok(Some(Output::Spawn(self.sync()?))),
            Next::Send { to, packet } => {
                return Ok(self
                    .node
                    .address(to)
                    .map(|address| Output::Send(address.into(), packet)));
            }
            Next::Apply {
                command, ticket, ..
            } => {
                self.list.extend(decode(&command).next());
                return Ok(ticket.and_then(|(id, _)| self.reply(id, Reply::Done)));
            }
            Next::Load(_) if std::mem::take(&mut self.ignores_load) => {}
            Next::Load(state) => self.list = decode(&state).collect(),
            Next::Snapshot(_) if makes(Mistake::SnapshotIgnored) => {}
            Next::Snapshot(point) => {
                let list = self.list.clone();
                let finish = move |driver: &mut Self, state| {
                    let state = if makes(Mistake::LateCapture) {
                        encode(&driver.list)
                    } else {
                        state
                    };
                    driver.node.snapshot(point, state);
                    driver.has_captured = true;
                };
                return Ok(Some(Output::Spawn(Job::new(
                    move || Ok(encode(&list)),
                    finish,
                ))));
            }
            Next::Ready((id, true)) => return Ok(self.reply(id, Reply::List(self.list.clone()))),
            Next::Ready((id, false)) => return Ok(self.reply(id, Reply::Done)),
            Next::Failed(..) if makes(Mistake::FailureIgnored) => {}
            Next::Failed((id, _), Failure::Unknown) if !makes(Mistake::UnknownTreatedAsLost) => {
                return Ok(self.reply(id, Reply::Unknown));
            }
            Next::Failed((id, _), _) => return Ok(self.reply(id, Reply::NoEffect)),
            Next::Report(_) => {}
            Next::Wait(time) => return Ok(Some(Output::Wait(time))),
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
}
