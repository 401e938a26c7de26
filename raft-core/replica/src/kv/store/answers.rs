//! The stored replies of `RAFT ONCE`, which make it safe for a client to retry a command.

use serde::ser::SerializeSeq;
use serde::{Serialize, Serializer};

use crate::kv::bytes::Key;
use crate::kv::map::Map;
use crate::kv::reply::Reply;

use super::keys::{ENTRY, REMOVED_AT_ONCE};

/// How long a reply is kept, in microseconds of cluster time.
const KEPT: u64 = 10 * 60 * 1_000_000;

/// The stored replies by request id. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct Answers {
    kept: Map<Key, (u64, Reply)>,
    by_time: Map<(u64, Key), ()>,
    memory: u64,
}

impl Answers {
    pub(super) fn memory(&self) -> u64 {
        self.memory
    }

    pub(super) fn get(&self, id: &Key) -> Option<&Reply> {
        self.kept.get(id).map(|(_, answer)| answer)
    }

    pub(super) fn keep(&mut self, id: Key, answer: Reply, now: u64) {
        self.insert(id, now + KEPT, answer);
    }

    pub(super) fn insert(&mut self, id: Key, due: u64, answer: Reply) {
        self.memory += memory(&id, &answer);
        self.by_time.insert((due, id.clone()), ());
        self.kept.insert(id, (due, answer));
    }

    /// When to propose an entry that expires replies. They must also expire in an idle cluster, because they may fill its disks. The time
    /// is rounded up to a whole second, so that one entry expires many replies.
    pub(super) fn next_expiry(&self) -> Option<u64> {
        let ((due, _), ()) = self.by_time.iter().next()?;
        Some(due.next_multiple_of(1_000_000))
    }

    pub(super) fn expire(&mut self, now: u64) {
        for _ in 0..REMOVED_AT_ONCE {
            match self.by_time.iter().next() {
                Some((first, ())) if first.0 <= now => {
                    let first = first.clone();
                    self.by_time.remove(&first);
                    if let Some((_, answer)) = self.kept.remove(&first.1) {
                        self.memory -= memory(&first.1, &answer);
                    }
                }
                _ => return,
            }
        }
    }
}

fn memory(id: &Key, answer: &Reply) -> u64 {
    ENTRY + (id.name().len() + answer.size()) as u64
}

impl Serialize for Answers {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.kept.len()))?;
        for (id, (due, answer)) in self.kept.iter() {
            list.serialize_element(&(id, due, answer))?;
        }
        list.end()
    }
}
