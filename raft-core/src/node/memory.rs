//! Decides which applied entries stay in memory for followers that lag. The stored records do not
//! depend on this.
//!
//! By default those since the previous snapshot stay. A driver with many nodes can give each a
//! budget instead. The entries that all members have acknowledged then go first, because only the
//! others can spare a follower a snapshot.

use alloc::vec::Vec;

use super::packet::Body;
use super::{Node, Time};
use crate::event::Event;
use crate::role::SendMode;
use crate::shrink::Shrink;
use crate::types::{LogIndex, NodeId};

/// The entries after an offered snapshot may take the memory of this many intervals between
/// snapshots. Otherwise, under steady writes, a slow transfer would start over forever.
const TRANSFER_INTERVALS: usize = 9;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Memory {
    /// The argument of the latest `trim_log`.
    budget: Option<usize>,
    /// The latest entry of which this node or a leader has announced that all members have it. A
    /// follower keeps the later ones, in case it becomes the leader.
    acknowledged: LogIndex,
}

impl<T, I: Time> Node<T, I> {
    /// The memory of the entries that this node holds, in bytes.
    pub fn log_bytes(&self) -> usize {
        self.log.memory()
    }

    /// Frees the entries that all members have acknowledged, and then the oldest others until
    /// [`log_bytes`](Node::log_bytes) is at most `budget`. A follower that lags by such an entry
    /// needs a snapshot. Entries that this node has not applied always stay.
    ///
    /// From now on, each snapshot repeats this with the latest budget, instead of freeing the
    /// entries before the previous snapshot.
    ///
    /// To share a budget among many nodes, regularly pass the whole budget to each. Then trim the
    /// largest logs until the sum fits.
    pub fn trim_log(&mut self, budget: usize) {
        self.memory.budget = Some(budget);
        self.free_log(self.acknowledged().max(self.log.base_for(budget)));
        self.log.shrink();
    }

    /// Frees entries after a snapshot has been taken. `previous` is the last entry of the snapshot
    /// before it.
    pub(super) fn free_log_after_snapshot(&mut self, previous: LogIndex) {
        if let Some(budget) = self.memory.budget {
            return self.trim_log(budget);
        }
        let most = self.snapshots.threshold.saturating_mul(TRANSFER_INTERVALS);
        let offered = self.offers.oldest();
        let kept_after = offered.map_or(previous, |offered| offered.max(self.log.base_for(most)));
        self.free_log(kept_after.min(previous));
    }

    fn free_log(&mut self, through: LogIndex) {
        // The record of a snapshot includes the entries after it.
        let limit = self.snapshots.capturing.unwrap_or(self.applied.index);
        let through = through.min(limit);
        if through > self.log.base() {
            self.engine.step(Event::Compacted { through });
            self.log.free(through);
        }
    }

    /// The last entry that no member can use any more.
    fn acknowledged(&self) -> LogIndex {
        let members = self.state().membership().iter();
        let used_after = members.filter_map(|id| {
            let progress = self.progress(id)?;
            // Zero means that this leader does not know the follower's log yet.
            let has_gap = (LogIndex(1)..self.log.base()).contains(&progress.matched);
            if has_gap || progress.mode == SendMode::Snapshot {
                self.offers.oldest()
            } else {
                Some(progress.matched)
            }
        });
        used_after.min().unwrap_or(self.memory.acknowledged)
    }

    /// Called with each round of heartbeats.
    pub(super) fn announce_acknowledged(&mut self) {
        if self.memory.budget.is_none() {
            return;
        }
        // A snapshot that is being captured may be for a follower.
        let applied = self.snapshots.capturing.unwrap_or(self.applied.index);
        let index = self.acknowledged().min(applied);
        if index > self.memory.acknowledged {
            self.memory.acknowledged = index;
            let peers: Vec<NodeId> = self
                .state()
                .membership()
                .peers_of(self.config().id())
                .collect();
            for peer in peers {
                self.send(peer, Body::Acknowledged(index));
            }
        }
    }

    pub(super) fn on_acknowledged(&mut self, index: LogIndex) {
        self.memory.acknowledged = index;
    }

    /// Frees the capacity that a burst has left in the queues.
    pub(super) fn shrink_queues(&mut self) {
        self.out.shrink();
        self.log.shrink();
        self.inputs.shrink();
        self.requests.shrink();
        self.reads.shrink();
        self.engine.shrink_queues();
    }
}
