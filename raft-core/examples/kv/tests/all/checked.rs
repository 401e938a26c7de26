//! The example's loop and storage as a `Driver`, for `checker.rs` and for the fuzz target `driver`.
//! The list of the checker is the value of one key.

use std::io;
use std::time::Duration;

use kv_example::service::{self, Input, Service};
use kv_example::storage::{Directory, Storage};
use kv_example::store::{self, Command, Store};
use raft_core::state::State;
use raft_core::{Failure, Node, NodeId, Packet};
use raft_driver_sim::driver::{
    Dir, Driver, Error, Job, Operation, Output, Reply, Request, SimDir, Start,
};

const KEY: &str = "list";

#[derive(Clone)]
pub(crate) struct Simulated(pub(crate) SimDir);

impl Directory for Simulated {
    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let file = self.0.open(name)?;
        let mut bytes = vec![0; file.length()? as usize];
        file.read_at(0, &mut bytes).map(|_| bytes)
    }

    fn create(&self, name: &str) -> io::Result<()> {
        self.0.create(name).map(drop)
    }

    fn append_durably(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let file = self.0.open(name)?;
        file.write_at(file.length()?, bytes)?;
        file.sync()
    }

    fn rename_durably(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)?;
        self.0.sync("")
    }
}

/// One node. A client is the id of its request.
#[allow(unreachable_pub, reason = "the fuzz package exports it")]
pub struct Checked(Service<u64, Simulated>);

impl Checked {
    fn handle(&mut self, input: Input<u64>) {
        self.0.handle(input).expect("a command can be encoded");
    }
}

/// The example's errors are also `Send` and `Sync`.
fn plain<T>(result: kv_example::Result<T>) -> Result<T, Error> {
    result.map_err(|error| error as Error)
}

impl Driver for Checked {
    fn initial_state() -> Vec<u8> {
        let mut store = Store::default();
        store.apply(Command::Put(KEY.into(), String::new()));
        store::encode(&store).expect("a state can be encoded")
    }

    fn start(start: Start) -> Result<Self, Error> {
        let (storage, records) = plain(Storage::open(Simulated(start.disk), start.first))?;
        let node = Node::restore(start.config, start.limits, start.seed, records)?;
        Ok(Checked(Service::new(node, storage)))
    }

    fn receive(&mut self, from: NodeId, packet: Packet) {
        self.handle(Input::Packet(from, packet));
    }

    fn request(&mut self, id: u64, request: Request) {
        let request = match request {
            Request::Append(number) => store::Request::Write(append(number)),
            Request::Read => store::Request::Get(KEY.into()),
            Request::AddVoter(node, address) => store::Request::Add(node, address),
            Request::Remove(node) => store::Request::Remove(node),
        };
        self.handle(Input::Request(id, request));
    }

    fn operate(&mut self, id: u64, operation: Operation) -> bool {
        let Operation::AppendLarge { number, bytes } = operation else {
            return operation.apply_to(&mut self.0.node, (id, None));
        };
        // The decoder ignores the padding.
        let mut command = store::encode(&append(number)).expect("a command can be encoded");
        command.resize(bytes.max(command.len()), 0);
        self.0.node.propose(&command, (id, None));
        true
    }

    fn poll(&mut self, now: Duration) -> Result<Option<Output<Self>>, Error> {
        Ok(Some(match plain(self.0.poll(|| now))? {
            Some(service::Output::Send(address, packet)) => Output::Send(address, packet),
            Some(service::Output::Reply(id, reply)) => Output::Reply(id, translate(reply)?),
            Some(service::Output::Spawn(job)) => {
                Output::Spawn(Job::new(|| plain(job()), Self::handle))
            }
            Some(service::Output::Wait(time)) => Output::Wait(time),
            Some(service::Output::Report(_)) | None => return Ok(None),
        }))
    }

    fn state(&self) -> &State {
        self.0.node.state()
    }

    /// Only this project checks the node itself. Your driver omits this method.
    fn take_journal(&mut self) -> Vec<raft_core::engine::journal::Entry> {
        self.0.node.take_journal()
    }
}

fn append(number: u64) -> Command {
    Command::Append(KEY.into(), format!("{number} "))
}

fn translate(reply: store::Reply) -> Result<Reply, Error> {
    Ok(match reply {
        Ok(None) => Reply::Done,
        Ok(Some(list)) => Reply::List(
            list.split_terminator(' ')
                .map(str::parse)
                .collect::<Result<_, _>>()?,
        ),
        Err(Failure::Unknown) => Reply::Unknown,
        Err(_) => Reply::NoEffect,
    })
}
