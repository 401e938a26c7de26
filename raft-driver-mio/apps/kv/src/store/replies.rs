//! The stored replies of `RAFT ONCE`, which make it safe for a client to retry a command.

use serde::ser::SerializeSeq;
use serde::{Serialize, Serializer};

use crate::bytes::Key;
use crate::map::Map;
use crate::reply::Reply;

use super::keys::{KEY_OVERHEAD, MAX_REMOVALS_PER_ENTRY};

/// How long a reply is kept, in microseconds of cluster time.
const RETENTION_MICROS: u64 = 10 * 60 * 1_000_000;

/// The stored replies by request id. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct StoredReplies {
    kept: Map<Key, (u64, Reply)>,
    by_time: Map<(u64, Key), ()>,
    memory: u64,
}

impl StoredReplies {
    pub(super) fn memory(&self) -> u64 {
        self.memory
    }

    pub(super) fn get(&self, id: &Key) -> Option<&Reply> {
        self.kept.get(id).map(|(_, reply)| reply)
    }

    pub(super) fn keep(&mut self, id: Key, reply: Reply, now: u64) {
        self.insert(id, now + RETENTION_MICROS, reply);
    }

    pub(super) fn insert(&mut self, id: Key, due: u64, reply: Reply) {
        self.memory += memory(&id, &reply);
        self.by_time.insert((due, id.clone()), ());
        self.kept.insert(id, (due, reply));
    }

    /// When to propose an entry that expires replies. They must also expire in an idle cluster,
    /// because they may fill its disks. The time is rounded up to a whole second, so that one entry
    /// expires many replies.
    pub(super) fn next_expiry(&self) -> Option<u64> {
        let (due, ..) = self.by_time.iter().next()?;
        Some(due.next_multiple_of(1_000_000))
    }

    pub(super) fn expire(&mut self, now: u64) {
        for _ in 0..MAX_REMOVALS_PER_ENTRY {
            match self.by_time.iter().next() {
                Some((due, id, ())) if due <= now => {
                    let first = (due, id.clone());
                    self.by_time.remove(&first);
                    if let Some((_, reply)) = self.kept.remove(&first.1) {
                        self.memory -= memory(&first.1, &reply);
                    }
                }
                _ => return,
            }
        }
    }
}

fn memory(id: &Key, reply: &Reply) -> u64 {
    KEY_OVERHEAD + (id.name().len() + reply.size()) as u64
}

impl Serialize for StoredReplies {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.kept.len()))?;
        for (_, id, (due, reply)) in self.kept.iter() {
            list.serialize_element(&(id, due, reply))?;
        }
        list.end()
    }
}
