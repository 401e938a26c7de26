//! A state that does not fit into memory travels as a file: `cargo run -p raft-core --example files NEW_DIRECTORY`.
//!
//! Each node appends its commands to a file. A snapshot is a copy of that file, and the node sees only the copy's name. The transport
//! copies the file before it delivers the packet that names it. Two nodes run in simulated time, and their records stay in memory; the
//! example `kv` stores records on disk.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a driver performs I/O"
)]

use std::collections::VecDeque;
use std::error::Error;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_core::{Config, Limits, Next, Node, NodeId, Options, Packet, Record};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

const COMMAND: [u8; 10_000] = [b'x'; 10_000];
const COMMANDS: usize = 100;

struct Host {
    node: Node<()>,
    directory: PathBuf,
    records: Vec<Record>,
    /// How many requests have succeeded.
    done: usize,
}

/// The name of a snapshot is the index of its last entry. It may come from another node, so it is parsed rather than used as a path.
fn snapshot_path(directory: &Path, name: &[u8]) -> Result<PathBuf> {
    Ok(directory.join(format!(
        "snapshot-{:020}",
        u64::from_be_bytes(name.try_into()?)
    )))
}

/// The copy appears under its name only when it is complete and durable.
fn copy_durably(from: &Path, directory: &Path, name: &[u8]) -> Result {
    let partial = directory.join("partial");
    fs::copy(from, &partial)?;
    File::options().write(true).open(&partial)?.sync_all()?;
    fs::rename(partial, snapshot_path(directory, name)?)?;
    #[cfg(unix)]
    File::open(directory)?.sync_all()?;
    Ok(())
}

impl Host {
    fn start(id: NodeId, directory: PathBuf, records: Vec<Record>) -> Result<Host> {
        let limits = Limits {
            packet_bytes: COMMAND.len(),
            snapshot_bytes: 20 * COMMAND.len(),
            ..Limits::default()
        };
        let node = Node::restore(
            Config::new(id, Options::default())?,
            limits,
            0,
            records.clone(),
        )?;
        Ok(Host {
            node,
            directory,
            records,
            done: 0,
        })
    }

    fn poll(&mut self, now: Duration, mut send: impl FnMut(Packet)) -> Result {
        let state = self.directory.join("state");
        loop {
            match self.node.next(|| now) {
                Next::Write(record) => self.records.push(record),
                Next::Rewrite(record) => self.records = vec![record],
                Next::Sync => {
                    self.delete_older_snapshots()?;
                    self.node.synced();
                }
                Next::Send { packet, .. } => send(packet),
                Next::Apply {
                    command, ticket, ..
                } => {
                    File::options()
                        .append(true)
                        .open(&state)?
                        .write_all(&command)?;
                    self.done += usize::from(ticket.is_some());
                }
                Next::Load(name) => _ = fs::copy(snapshot_path(&self.directory, &name)?, &state)?,
                Next::Snapshot(point) => {
                    let name = point.index().0.to_be_bytes();
                    copy_durably(&state, &self.directory, &name)?;
                    self.node.snapshot(point, name.into());
                }
                Next::Ready(()) => self.done += 1,
                Next::Failed((), failure) => return Err(failure.into()),
                Next::Report(_) => {}
                Next::Wait(_) => return Ok(()),
            }
        }
    }

    /// Once a record with a snapshot is durable, the node needs no snapshot with a lower index.
    fn delete_older_snapshots(&self) -> Result {
        let Some(name) = self.records.first().and_then(Record::state) else {
            return Ok(());
        };
        let older = self.directory.join("snapshot-")..snapshot_path(&self.directory, name)?;
        for file in fs::read_dir(&self.directory)? {
            let path = file?.path();
            if older.contains(&path) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

/// Runs the nodes 0 and 1 until a condition holds.
fn run(hosts: &mut [Host; 2], now: &mut Duration, is_done: impl Fn(&[Host; 2]) -> bool) -> Result {
    let (mut network, deadline) = (VecDeque::new(), *now + Duration::from_secs(60));
    while !is_done(hosts) {
        *now = Some(*now + Duration::from_millis(10))
            .filter(|it| *it < deadline)
            .ok_or("the cluster makes no progress")?;
        for (from, host) in hosts.iter_mut().enumerate() {
            host.poll(*now, |packet| network.push_back((from, packet)))?;
        }
        while let Some((from, packet)) = network.pop_front() {
            let to = 1 - from;
            if let Some(name) = packet.state() {
                // A real transport downloads the file in the background, and drops the packet if that fails.
                copy_durably(
                    &snapshot_path(&hosts[from].directory, name)?,
                    &hosts[to].directory,
                    name,
                )?;
            }
            hosts[to].node.receive(NodeId(from as u64), packet);
        }
    }
    Ok(())
}

/// Fills the first node, adds the second one and restarts it. Returns the length of its state.
pub(crate) fn replicate(root: &Path) -> Result<u64> {
    let (ids, directories) = ([0, 1].map(NodeId), ["0", "1"].map(|it| root.join(it)));
    fs::create_dir_all(root)?;
    directories.iter().try_for_each(fs::create_dir)?;
    let empty = 0_u64.to_be_bytes();
    File::create(snapshot_path(&directories[0], &empty)?)?;
    let [first, second] = directories;
    let mut hosts = [
        Host::start(
            ids[0],
            first,
            vec![Record::bootstrap(
                ids[0],
                &[(ids[0], "first")],
                empty.into(),
            )?],
        )?,
        Host::start(ids[1], second.clone(), vec![Record::joining(ids[1])])?,
    ];
    let mut now = Duration::ZERO;
    run(&mut hosts, &mut now, |[it, _]| {
        it.node.state().leader().is_some()
    })?;
    for done in 0..=COMMANDS {
        if done == COMMANDS / 2 {
            hosts[0].node.add_voter(ids[1], "second", ());
        } else {
            hosts[0].node.propose(&COMMAND, ());
        }
        run(&mut hosts, &mut now, |[it, _]| it.done > done)?;
    }
    hosts[1] = Host::start(ids[1], second.clone(), hosts[1].records.clone())?;
    hosts[1].node.read(());
    run(&mut hosts, &mut now, |[_, it]| it.done > 0)?;
    Ok(fs::metadata(second.join("state"))?.len())
}

#[cfg_attr(test, allow(dead_code))]
fn main() -> Result {
    let root = std::env::args_os()
        .nth(1)
        .ok_or("usage: files NEW_DIRECTORY")?;
    println!(
        "the new node has {} bytes of state",
        replicate(root.as_ref())?
    );
    Ok(())
}
