//! Replication among three nodes through `Node` and `MemoryLog`.
//!
//! Each entry is a shared buffer of its own, and each message a new list of them, as in crate `raft`. A cheaper payload
//! would make the comparison measure the payload.

use std::time::Duration;

use bytes::Bytes;
use raft_core::engine::{Engine, MemoryLog, Next};
use raft_core::log::{LogAction, StoredLog};
use raft_core::{
    Action, Config, Event, HardState, LogIndex, Membership, Message, NodeId, Options, Timer,
};

use super::SplitMix64;

const NODES: u64 = 3;

/// The length of an entry in bytes.
const ENTRY: usize = 16;

/// Nodes compact their logs after so many entries, and keep the last ones.
pub(crate) const COMPACT_AFTER: u64 = 1_024;
pub(crate) const KEEP: u64 = 128;

/// The payload of both sides of the comparison.
pub(crate) fn payload(number: u64) -> Bytes {
    vec![number as u8; ENTRY].into()
}

/// The baseline that no implementation can avoid: three logs share each entry until they are compacted.
pub(crate) fn only_payload(count: u64) {
    let mut logs = Vec::new();
    for entry in (0..count).map(payload) {
        logs.push([entry.clone(), entry.clone(), entry]);
        if logs.len() as u64 == COMPACT_AFTER + KEEP {
            std::hint::black_box(&mut logs).drain(..COMPACT_AFTER as usize);
        }
    }
}

/// The entries of a proposal or of a message.
type Entries = Vec<Option<Bytes>>;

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
    node: Engine<SplitMix64, Duration, Entries>,
    log: MemoryLog<Bytes>,
    last_applied: LogIndex,
    applied: Applied,
}

struct Cluster {
    replicas: Vec<Replica>,
    /// The messages in flight, in order: sender, receiver, message and entries.
    queue: Vec<(usize, NodeId, Message, Entries)>,
}

/// Makes `proposals` proposals of `batch` entries in a row, then commits them on all nodes. It does so `count` times.
pub(crate) fn replicate(proposals: u64, batch: u64, count: u64) {
    let mut cluster = Cluster::led();
    let mut proposed = 0;
    for _ in 0..count {
        for _ in 0..proposals {
            let entries = (proposed..proposed + batch).map(payload).map(Some);
            let taken = cluster.replicas[0].node.propose(entries.collect());
            assert!(taken.is_ok(), "a leader takes entries");
            proposed += batch;
        }
        cluster.run(0);
        if proposed % COMPACT_AFTER < proposals * batch {
            cluster.compact();
        }
    }
    for replica in &cluster.replicas {
        assert_eq!(replica.applied.count, proposed);
        assert_eq!(replica.applied, cluster.replicas[0].applied);
    }
}

impl Cluster {
    /// Node 1 leads, and its first entry is committed.
    fn led() -> Self {
        let voters: Vec<NodeId> = (1..=NODES).map(NodeId).collect();
        let members = Membership::new(&voters).expect("three voters");
        let restore = |id: &NodeId| {
            let config = Config::new(*id, Options::default()).expect("the defaults are valid");
            let log = StoredLog::new(members.clone());
            let rng = SplitMix64(id.0);
            let node = Engine::restore_with_log(config, HardState::first_boot(), log, rng);
            Replica {
                node: node.expect("an empty disk"),
                log: MemoryLog::new(members.clone()),
                last_applied: LogIndex(0),
                applied: Applied::default(),
            }
        };
        let mut cluster = Cluster {
            replicas: voters.iter().map(restore).collect(),
            queue: Vec::new(),
        };
        for index in [0, 1, 2, 0] {
            let node = &mut cluster.replicas[index].node;
            let timer = Timer::Election;
            let number = node.raft().armed(timer).expect("a set timer");
            node.step(Event::TimerFired { timer, number });
            cluster.run(index);
        }
        cluster
    }

    /// Executes the actions of a node, then delivers messages until none is left.
    #[inline(never)]
    fn run(&mut self, mut index: usize) {
        let mut delivered = 0;
        loop {
            let replica = &mut self.replicas[index];
            let Replica { node, log, .. } = replica;
            while let Some(next) = node.next_action(|| Duration::ZERO) {
                match next {
                    Next::CarryOut(Action::Send { to, message }) => {
                        let entries = log.read(&message).expect("recent entries");
                        self.queue.push((index, to, message, entries));
                    }
                    Next::Write(append, entries) => log.write(&append, entries),
                    Next::Sync => node.synced(),
                    Next::CarryOut(Action::Log(LogAction::Commit { through })) => {
                        for entry in log.commands(replica.last_applied, through.index) {
                            replica.applied.add(entry);
                        }
                        replica.last_applied = through.index;
                    }
                    Next::CarryOut(_) | Next::Wait(_) => {}
                }
            }
            let Some((from, to, message, entries)) = self.queue.get_mut(delivered) else {
                break;
            };
            let from = NodeId(*from as u64 + 1);
            index = to.0 as usize - 1;
            let entries = std::mem::take(entries);
            self.replicas[index].node.receive(from, *message, entries);
            delivered += 1;
        }
        self.queue.clear();
    }

    fn compact(&mut self) {
        for replica in &mut self.replicas {
            let Replica { node, log, .. } = replica;
            let through = LogIndex(replica.last_applied.0 - KEEP);
            node.step(Event::Compacted { through });
            let position = log.position(through).expect("an applied entry");
            log.delete(position, node.raft().state().membership().clone());
        }
    }
}
