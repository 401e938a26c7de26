//! Replication among three nodes through `raft_core::Node`. Logs are in memory.
//!
//! Each entry is a shared buffer of its own, and each message a new list of them, as in crate `raft`. A cheaper payload
//! would make the comparison measure the payload.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{
    Action, Append, Config, Event, HardState, LogAction, LogIndex, Membership, Message, Next, Node,
    NodeId, Options, Payload, StoredLog, Timer,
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

/// The entries of a proposal or of a message.
struct Entries(Vec<Bytes>);

impl Payload for Entries {
    fn blank() -> Self {
        Entries(vec![Bytes::new()])
    }

    fn len(&self) -> u32 {
        self.0.len() as u32
    }

    fn skip(&mut self, count: u32) {
        self.0.drain(..count as usize);
    }
}

/// The log of a driver, after a compacted entry.
#[derive(Default)]
struct Log {
    base: u64,
    entries: Vec<Bytes>,
}

impl Log {
    fn place(&self, index: u64) -> usize {
        (index - self.base) as usize
    }

    fn append(&mut self, append: &Append, new: Entries) {
        self.entries.truncate(self.place(append.after.0));
        self.entries.extend(new.0);
    }

    /// The entries that travel beside a message.
    fn entries_of(&self, message: &Message) -> Entries {
        match message {
            Message::AppendEntries(request) if request.entries.count > 0 => {
                let first = self.place(request.prev_log.index.0);
                let count = request.entries.count as usize;
                Entries(self.entries[first..][..count].to_vec())
            }
            _ => Entries(Vec::new()),
        }
    }

    fn compact(&mut self, through: u64) {
        self.entries.drain(..self.place(through));
        self.base = through;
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
    node: Node<SplitMix64, Duration, Entries>,
    log: Log,
    /// The last applied entry. The leader's first entry is blank, and nobody applies it.
    last_applied: u64,
    applied: Applied,
}

struct Cluster {
    replicas: Vec<Replica>,
    /// The messages on their way, in order: sender, receiver, message and entries.
    queue: Vec<(usize, NodeId, Message, Entries)>,
}

/// Commits `count` proposals of `batch` entries on all nodes.
pub(crate) fn replicate(batch: u64, count: u64) {
    let mut cluster = Cluster::led();
    let mut proposed = 0;
    for _ in 0..count {
        let entries = (proposed..proposed + batch).map(payload);
        let entries = Entries(entries.collect());
        let leader = &mut cluster.replicas[0];
        assert!(
            leader.node.propose(entries).is_ok(),
            "a leader takes entries"
        );
        cluster.run(0);
        proposed += batch;
        if proposed % COMPACT_AFTER < batch {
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
            let node = Node::restore_with_log(config, HardState::first_boot(), log, rng);
            Replica {
                node: node.expect("an empty disk"),
                log: Log::default(),
                last_applied: 1,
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

    /// Carries out the actions of a node, then delivers messages until none is left.
    #[inline(never)]
    fn run(&mut self, mut index: usize) {
        let mut delivered = 0;
        loop {
            let replica = &mut self.replicas[index];
            let Replica { node, log, .. } = replica;
            while let Some(next) = node.next_action(|| Duration::ZERO) {
                match next {
                    Next::CarryOut(Action::Send { to, message }) => {
                        let entries = log.entries_of(&message);
                        self.queue.push((index, to, message, entries));
                    }
                    Next::Write(append, entries) => log.append(&append, entries),
                    Next::Sync => node.synced(),
                    Next::CarryOut(Action::Log(LogAction::Commit { through })) => {
                        let through = through.index.0;
                        let new = log.place(replica.last_applied)..log.place(through);
                        for entry in &log.entries[new] {
                            replica.applied.add(entry);
                        }
                        replica.last_applied = through;
                    }
                    Next::CarryOut(_) | Next::Wait(_) => {}
                }
            }
            let Some((from, to, message, entries)) = self.queue.get_mut(delivered) else {
                break;
            };
            let from = NodeId(*from as u64 + 1);
            index = to.0 as usize - 1;
            let entries = Entries(std::mem::take(&mut entries.0));
            self.replicas[index].node.receive(from, *message, entries);
            delivered += 1;
        }
        self.queue.clear();
    }

    fn compact(&mut self) {
        for replica in &mut self.replicas {
            let through = replica.last_applied - KEEP;
            replica.node.step(Event::Compacted {
                through: LogIndex(through),
            });
            replica.log.compact(through);
        }
    }
}
