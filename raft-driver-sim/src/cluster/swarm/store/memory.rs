//! Members with different amounts of memory. No member may have to hold more than it has announced,
//! whichever member accepts the writes.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::NodeId;
use raft_kv::{MemoryGuard, Store};
use raft_replica::StateMachine;

use super::super::dice::Dice;
use crate::cluster::{Cluster, Failure, Promise};

/// How long a cluster without faults may take to commit an announcement.
const ANNOUNCE_TIME: Duration = Duration::from_secs(10);

/// The capacities of the members that have a memory limit.
pub(super) struct Capacities(BTreeMap<NodeId, u64>);

impl Capacities {
    /// Gives limits to a third of the clusters. A few keys fill the smallest.
    pub(super) fn draw(seed: u64, nodes: impl Iterator<Item = NodeId>) -> Capacities {
        // The rest of a seed's run does not depend on these choices.
        let mut dice = Dice::new(!seed, None);
        let has_limits = dice.one_in(3);
        let limited = nodes.filter(|_| has_limits).filter_map(|node| {
            let capacity = dice.pick(&[None, Some(1_500), Some(4_000), Some(20_000)]);
            Some((node, capacity?))
        });
        Capacities(limited.collect())
    }

    pub(super) fn describe(&self) -> String {
        format!("capacities: {:?}", self.0)
    }

    /// Lets each member announce its capacity, and waits until all have applied that.
    pub(super) fn announce(&self, cluster: &mut Cluster<'_, Store>) -> Result<(), Failure> {
        if self.0.is_empty() {
            return Ok(());
        }
        for (&node, &capacity) in &self.0 {
            let store = cluster.read(node, ANNOUNCE_TIME)?;
            if let Some(command) = store.announcement(node, Some(capacity))
                && let Err(error) = cluster.call(node, &command, ANNOUNCE_TIME)?
            {
                let text = format!("node {node} cannot announce its capacity: {error}");
                return Err(cluster.broken(Promise::Answers, text));
            }
        }
        let mut nodes = cluster.node_ids();
        nodes.try_for_each(|node| cluster.read(node, ANNOUNCE_TIME).map(drop))
    }

    /// `allowance` is by how much the store may exceed its limit.
    pub(super) fn check(
        &self,
        cluster: &Cluster<'_, Store>,
        allowance: u64,
    ) -> Result<(), Failure> {
        for (&node, &capacity) in &self.0 {
            let store = cluster
                .member(node)
                .and_then(|running| running.machine().state().ok());
            let size = store.and_then(Store::size_hint).unwrap_or(0);
            // The replies of `RAFT ONCE` may use a quarter in addition.
            if size > (capacity + allowance) * 5 / 4 {
                let text = format!("node {node} holds {size} bytes, with a capacity of {capacity}");
                return Err(cluster.broken(Promise::BoundedMemory, text));
            }
        }
        Ok(())
    }
}

/// Members that run short of memory. Their reports make all members refuse some writes of a
/// pipeline, which must then have no effect.
pub(super) struct Shortages(Dice);

impl Shortages {
    /// A quarter of the clusters have shortages.
    pub(super) fn draw(seed: u64) -> Option<Shortages> {
        // The rest of a seed's run does not depend on these choices.
        let mut dice = Dice::new(!seed.rotate_left(32), None);
        dice.one_in(4).then_some(Shortages(dice))
    }

    /// Lets a random member propose a report. Returns whether it did.
    pub(super) fn report(&mut self, cluster: &mut Cluster<'_, Store>) -> bool {
        let node = NodeId(self.0.below(cluster.setup.founders as u64));
        let mut guard = MemoryGuard::new(node);
        for resident in [900, self.0.pick(&[900, 990])] {
            guard.check(resident, 1_000, || true);
        }
        let report = guard.report(Duration::ZERO);
        report.is_some_and(|command| cluster.propose(node, &command).is_ok())
    }
}
