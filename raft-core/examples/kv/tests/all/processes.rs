//! Runs the example as real processes on real files.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use kv_example::storage::{Directory, Storage};
use raft_driver_sim::driver::{Dir, SimDir};
use raft_driver_sim::{Random, Stream};
use testkit::{Lines, PATIENCE, Ports, Process, wait_for, wait_until};

use crate::checked::Simulated;

/// Small enough that a few dozen writes are compacted several times.
const SNAPSHOT_BYTES: &str = "1000";
const KEYS: u64 = 40;

struct Cluster<'a> {
    nodes: BTreeMap<u64, Process>,
    ports: Ports,
    root: &'a Path,
}

impl Cluster<'_> {
    fn new(root: &Path) -> Cluster<'_> {
        Cluster {
            nodes: BTreeMap::new(),
            ports: Ports::claim(),
            root,
        }
    }

    fn directory(&self, id: u64) -> PathBuf {
        self.root.join(id.to_string())
    }

    fn command(&self, id: u64, options: &[&str]) -> Command {
        std::fs::create_dir_all(self.directory(id)).expect("the directory is created");
        let mut command = Command::new(env!("CARGO_BIN_EXE_kv-example"));
        command
            .args([id.to_string(), self.ports.address(id)])
            .arg(self.directory(id));
        command
            .args(["--snapshot-bytes", SNAPSHOT_BYTES])
            .args(options)
            .stderr(Stdio::null());
        command
    }

    fn start(&mut self, id: u64, options: &[&str]) {
        let child = self.command(id, options).spawn().expect("the node starts");
        self.nodes.insert(id, Process(child));
    }

    /// Starts a node that must exit, and returns its message.
    fn refusal(&self, id: u64, options: &[&str]) -> String {
        let mut node = Process(
            self.command(id, options)
                .stderr(Stdio::piped())
                .spawn()
                .expect("the node starts"),
        );
        let lines = Lines::of(node.0.stderr.take().expect("a pipe"));
        assert_eq!(node.wait(), Some(1));
        lines.find(&["error: "])
    }

    fn ask(&self, id: u64, request: &str) -> Option<String> {
        let mut stream = TcpStream::connect(self.ports.address(id)).ok()?;
        stream.set_read_timeout(Some(PATIENCE)).ok()?;
        stream.write_all(format!("{request}\n").as_bytes()).ok()?;
        BufReader::new(stream).lines().next()?.ok()
    }

    /// Repeats a request on all nodes until one acknowledges it, and returns that node, which is
    /// the leader.
    fn write(&self, request: &str) -> u64 {
        let accepts = |id: &u64| self.ask(*id, request).is_some_and(|reply| reply == "ok");
        wait_for(request, || self.nodes.keys().copied().find(accepts))
    }

    /// Only a failed read is repeated, so a stale value fails the test.
    fn read(&self, id: u64, key: &str) -> String {
        wait_for(key, || {
            self.ask(id, &format!("get {key}"))
                .filter(|reply| !reply.starts_with("failed"))
        })
    }

    /// The state in the first record of a node's log.
    fn stored_snapshot(&self, id: u64) -> Option<Vec<u8>> {
        let log = std::fs::read(self.directory(id).join("log")).ok()?;
        let copy = Simulated(SimDir::new(Random::new(0, Stream::Script)));
        copy.0
            .create("log")
            .and_then(|_| copy.append_durably("log", &log))
            .ok()?;
        let (_, records) = Storage::open(copy, None).ok()?;
        Some(records.first()?.state()?.to_vec())
    }
}

#[test]
fn the_store_survives_the_death_of_its_leader_and_of_all_nodes() {
    let root = testkit::directory();
    let mut cluster = Cluster::new(root.path());
    let voters = [1, 2, 3]
        .map(|id| format!("{id}={}", cluster.ports.address(id)))
        .join(",");
    (1..=3).for_each(|id| cluster.start(id, &["--bootstrap", &voters]));

    let leader = cluster.write("put colour blue");
    cluster
        .nodes
        .remove(&leader)
        .expect("the leader runs")
        .kill();
    (0..KEYS).for_each(|key| _ = cluster.write(&format!("put key{key} {key}")));
    for &id in cluster.nodes.keys() {
        let has_colour = |state: Vec<u8>| String::from_utf8_lossy(&state).contains("blue");
        wait_until("the log is compacted", || {
            cluster.stored_snapshot(id).is_some_and(has_colour)
        });
    }

    // The old leader and the new member both lag behind the compacted logs.
    cluster.start(leader, &[]);
    cluster.start(4, &["--join"]);
    cluster.write(&format!("add 4 {}", cluster.ports.address(4)));
    for id in [leader, 4] {
        assert_eq!(cluster.read(id, "colour"), "value blue");
    }

    // All nodes are killed. Three of the four restart from their files, including the new member.
    cluster.write("delete colour");
    cluster.nodes.clear();
    (2..=4).for_each(|id| cluster.start(id, &[]));
    for id in 2..=4 {
        assert_eq!(cluster.read(id, "colour"), "ok");
        (0..KEYS).for_each(|key| {
            assert_eq!(
                cluster.read(id, &format!("key{key}")),
                format!("value {key}")
            )
        });
    }
}

#[test]
fn a_first_start_is_explicit_and_happens_once() {
    let root = testkit::directory();
    let mut cluster = Cluster::new(root.path());
    assert!(cluster.refusal(1, &[]).contains("there is no log"));
    assert!(
        cluster
            .refusal(1, &["--bootstrap", "1=localhost"])
            .contains("not a loopback address")
    );

    cluster.start(1, &["--join"]);
    wait_until("the log exists", || {
        cluster.directory(1).join("log").exists()
    });
    assert!(cluster.refusal(1, &[]).contains("cannot lock"));
    cluster.nodes.clear();
    assert!(
        cluster
            .refusal(1, &["--join"])
            .contains("this node has a log")
    );
}
