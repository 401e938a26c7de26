//! The loader must drop a torn tail, and refuse a log that has lost a synced record. The checker
//! never damages synced data.

use std::time::Duration;

use kv_example::service::{Input, Output, Service};
use kv_example::storage::{Directory, Storage};
use kv_example::store::{Command, Request, Store, encode};
use raft_core::{Config, Limits, Node, NodeId, Options, Record};
use raft_driver_sim::driver::{Dir, SimDir};
use raft_driver_sim::{Random, Stream};

use crate::checked::Simulated;

/// Enough steps for a single voter to elect itself, and to sync several writes one after another.
const STEPS: usize = 100;

fn empty_directory() -> Simulated {
    Simulated(SimDir::new(Random::new(0, Stream::Script)))
}

/// Returns the log of a single voter, and the offset at which its last sync began to write.
fn log_of_several_syncs() -> kv_example::Result<(Vec<u8>, usize)> {
    let directory = empty_directory();
    let id = NodeId(1);
    let first = Record::bootstrap(id, &[(id, "address")], encode(&Store::default())?)?;
    let (storage, records) = Storage::open(directory.clone(), Some(first))?;
    let node = Node::restore(
        Config::new(id, Options::default())?,
        Limits::default(),
        0,
        records,
    )?;
    let mut service = Service::new(node, storage);
    let mut now = Duration::ZERO;
    let mut last_sync = 0;
    for _ in 0..STEPS {
        match service.poll(|| now)? {
            Some(Output::Spawn(job)) => {
                last_sync = directory.read("log").map_or(0, |log| log.len());
                service.handle(job()?)?;
            }
            Some(Output::Wait(time)) => {
                now += time;
                service.handle(Input::Request(
                    (),
                    Request::Write(Command::Delete("key".into())),
                ))?;
            }
            _ => {}
        }
    }
    Ok((directory.read("log")?, last_sync))
}

fn load(log: &[u8]) -> Result<usize, String> {
    let directory = empty_directory();
    directory
        .0
        .create("log")
        .and_then(|file| file.write_at(0, log))
        .expect("the log is written");
    let loaded = Storage::open(directory, None);
    loaded
        .map(|(_, records)| records.len())
        .map_err(|error| error.to_string())
}

#[test]
fn damage_is_an_error_unless_a_crash_can_have_caused_it() {
    let (log, last_sync) = log_of_several_syncs().expect("the node runs");
    let all = load(&log).unwrap();
    let synced = load(&log[..last_sync]).unwrap();
    assert!(3 < synced && synced < all, "{synced} of {all} records");
    for offset in 0..log.len() {
        let mut damaged = log.clone();
        damaged[offset] ^= 1;
        match load(&damaged) {
            Ok(count) => assert!(
                offset >= last_sync && (synced..all).contains(&count),
                "byte {offset}: {count} records"
            ),
            Err(error) => assert!(
                offset < last_sync && error.contains("is damaged"),
                "byte {offset}: {error}"
            ),
        }
    }
}
