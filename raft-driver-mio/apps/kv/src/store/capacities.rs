//! How much data each member can hold. Every member stores all keys, so the smallest capacity
//! limits the cluster.
//!
//! The capacities are announced in the log, so that they also count while their member is down.
//! They only decide which limit a member puts into the entries that it proposes. Applying an entry
//! must never depend on them, because releases before 0.1.2 apply an announcement as an empty
//! batch, and omit the capacities from their snapshots.

use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::limits::Limits;

/// The capacity with which a member withdraws its announcement.
const UNLIMITED: u64 = u64::MAX;

/// Removed members leave their capacity behind. Beyond this many, the oldest is dropped. If its
/// member still runs, it announces it again.
const MAX_CAPACITIES: usize = 256;

/// The latest announcement of each node, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Capacities(Vec<(NodeId, u64)>);

impl Capacities {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records the capacity if `command` is an announcement.
    pub(super) fn record(&mut self, command: &Command) {
        if command.answers() > 0 || command.memory == 0 {
            return;
        }
        let node = NodeId(command.value);
        self.0.retain(|(id, _)| *id != node);
        if command.memory != UNLIMITED {
            self.0.push((node, command.memory));
        }
        if self.0.len() > MAX_CAPACITIES {
            self.0.remove(0);
        }
    }

    /// See [`Store::announcement`](super::Store::announcement). `used` is the memory of the keys.
    pub(super) fn announcement(
        &self,
        node: NodeId,
        capacity: Option<u64>,
        used: u64,
    ) -> Option<Command> {
        let capacity = capacity.unwrap_or(UNLIMITED).max(1);
        let is_due = match self.0.iter().find(|(id, _)| *id == node) {
            Some((_, announced)) => *announced != capacity,
            // A member with ample memory writes nothing to the log until its capacity could matter.
            None => capacity < Limits::default().memory || used > capacity / 4,
        };
        is_due.then(|| Command {
            memory: capacity,
            value: node.0,
            ..Command::default()
        })
    }

    /// The smallest capacity among the nodes that `counts` accepts.
    pub(super) fn smallest(&self, counts: impl Fn(NodeId) -> bool) -> u64 {
        let counted = self.0.iter().filter(|(node, _)| counts(*node));
        counted.fold(UNLIMITED, |least, (_, capacity)| least.min(*capacity))
    }
}
