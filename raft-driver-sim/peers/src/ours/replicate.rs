//! Replication among three nodes through `Node`.
//!
//! Each command starts as a shared buffer of its own, as in crate `raft`, although `Node` only
//! borrows it. A cheaper payload would make the comparison measure the payload.

use std::collections::VecDeque;
use std::hint::black_box;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Config, Limits, Next, Node, NodeId, Options, Packet, Record};

const NODES: u64 = 3;
const LEADER: NodeId = NodeId(1);

/// The length of an entry in bytes.
const ENTRY: usize = 16;

/// Nodes compact their logs after so many entries. Crate `raft` keeps the last ones, and `Node`
/// those since its previous snapshot.
pub(crate) const COMPACT_AFTER: u64 = 1_024;
pub(crate) const KEEP: u64 = 128;

/// The payload of both sides of the comparison.
pub(crate) fn payload(number: u64) -> Bytes {
    vec![number as u8; ENTRY].into()
}

/// The baseline that no implementation can avoid: three logs share each entry until they are
/// compacted.
pub(crate) fn only_payload(count: u64) {
    let mut logs = Vec::new();
    for entry in (0..count).map(payload) {
        logs.push([entry.clone(), entry.clone(), entry]);
        if logs.len() as u64 == COMPACT_AFTER + KEEP {
            black_box(&mut logs).drain(..COMPACT_AFTER as usize);
        }
    }
}

/// The state machine: the number of entries, and a checksum of their lengths and first bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Applied {
    pub(crate) count: u64,
    pub(crate) checksum: u64,
}

impl Applied {
    /// A leader's first entry has no bytes, and does not count.
    pub(crate) fn add(&mut self, entry: &[u8]) {
        if let Some(first) = entry.first() {
            self.count += 1;
            self.checksum += entry.len() as u64 + u64::from(*first);
        }
    }
}

struct Replica {
    node: Node<()>,
    applied: Applied,
}

struct Cluster {
    replicas: Vec<Replica>,
    /// The packets in flight, in order, each with its sender and its receiver.
    queue: VecDeque<(NodeId, NodeId, Packet)>,
    now: Duration,
}

/// Proposes `batch` commands in a row, then commits them on all nodes. It does so `count` times.
pub(crate) fn replicate(batch: u64, count: u64) {
    let mut cluster = Cluster::led();
    let mut proposed = 0;
    for _ in 0..count {
        for command in (proposed..proposed + batch).map(payload) {
            cluster.replicas[0].node.propose(&command, ());
        }
        proposed += batch;
        if proposed % COMPACT_AFTER < batch {
            cluster
                .replicas
                .iter_mut()
                .for_each(|replica| replica.node.compact());
        }
        cluster.run(LEADER);
    }
    for replica in &cluster.replicas {
        assert_eq!(replica.applied.count, proposed);
        assert_eq!(replica.applied, cluster.replicas[0].applied);
    }
}

impl Cluster {
    /// Node 1 leads, and its first entry is committed.
    fn led() -> Self {
        let voters: Vec<_> = (1..=NODES).map(|id| (NodeId(id), id.to_string())).collect();
        let restore = |id: NodeId| {
            let config = Config::new(id, Options::default()).expect("the defaults are valid");
            let record = Record::bootstrap(id, &voters, Vec::new()).expect("three voters");
            let mut node =
                Node::restore(config, Limits::default(), 0, [record]).expect("a first record");
            if id != LEADER {
                node.pause();
            }
            Replica {
                node,
                applied: Applied::default(),
            }
        };
        let mut cluster = Cluster {
            replicas: voters.iter().map(|id| restore(id.0)).collect(),
            queue: VecDeque::new(),
            now: Duration::ZERO,
        };
        while cluster.replicas[0].node.state().leader().is_none() {
            cluster.now += Options::default().heartbeat_interval;
            voters.iter().rev().for_each(|id| cluster.run(id.0));
        }
        cluster
    }

    /// Polls a node, then delivers packets until none is left.
    #[inline(never)]
    fn run(&mut self, mut id: NodeId) {
        loop {
            let Replica { node, applied } = &mut self.replicas[id.0 as usize - 1];
            loop {
                match node.next(|| self.now) {
                    // The node's own log is its storage in memory, as `MemStorage` is for crate
                    // `raft`.
                    Next::Write(record) | Next::Rewrite(record) => drop(black_box(record)),
                    Next::Sync => node.synced(),
                    Next::Send { to, packet } => self.queue.push_back((id, to, packet)),
                    Next::Apply { command, .. } => applied.add(&command),
                    Next::Snapshot(point) => node.snapshot(point, Vec::new()),
                    Next::Failed((), failure) => panic!("{failure}"),
                    Next::Load(_) | Next::Ready(()) | Next::Report(_) => {}
                    Next::Wait(_) => break,
                }
            }
            let Some((from, to, packet)) = self.queue.pop_front() else {
                return;
            };
            self.replicas[to.0 as usize - 1].node.receive(from, packet);
            id = to;
        }
    }
}
