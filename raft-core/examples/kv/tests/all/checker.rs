//! Runs the example's loop and storage in simulated clusters. The list of the checker is the value of one key.

use std::io;
use std::ops::Range;
use std::time::Duration;

use kv_example::service::{self, Input, Service};
use kv_example::storage::{Directory, Storage};
use kv_example::store::{self, Command, Store};
use raft_core::state::State;
use raft_core::{Failure, Node, NodeId, Packet};
use raft_driver_sim::check_driver;
use raft_driver_sim::driver::{
    DEFAULT_SEEDS, Dir, Driver, Error, Job, Output, Reply, Request, SimDir, Start,
};
use raft_driver_sim::timeline::Timeline;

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

/// A client is the id of its request.
struct Checked(Service<u64, Simulated>);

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
            Request::Append(number) => {
                store::Request::Write(Command::Append(KEY.into(), format!("{number} ")))
            }
            Request::Read => store::Request::Get(KEY.into()),
            Request::AddVoter(node, address) => store::Request::Add(node, address),
            Request::Remove(node) => store::Request::Remove(node),
        };
        self.handle(Input::Request(id, request));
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

fn check(seeds: Range<u64>) {
    let totals = check_driver::<Checked>(seeds.clone()).unwrap_or_else(|failure| {
        let page = format!(
            "{}/kv-example-{}.html",
            env!("CARGO_TARGET_TMPDIR"),
            failure.seed
        );
        std::fs::write(&page, Timeline::new(&failure.recording).page())
            .expect("the page is written");
        panic!("{failure}\nThe run is drawn in {page}");
    });
    println!("seeds {seeds:?}: {totals:?}");
    assert!(
        totals.crashes > 0 && totals.writes > 0 && totals.changes > 0 && totals.jobs > 0,
        "{totals:?}"
    );
}

#[test]
fn the_example_survives_a_few_seeds() {
    check(0..4);
}

/// `SEEDS=17..18` selects other seeds, to replay one or for a long run.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_example_survives_many_seeds_in_ci() {
    check(testkit::seeded::seeds_or(DEFAULT_SEEDS));
}
