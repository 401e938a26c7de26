//! Data directories that are restored from an old copy.
//!
//! An old copy is detected only if a *witness*, a peer that has stored a later counter of that disk, exchanges a handshake with it within
//! two election timeouts. So the swarm restores a copy only if there is a witness, and repairs just these two machines in time.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::NodeId;
use raft_replica::files::has_seen_later_disk;

use super::run::Run;
use crate::cluster::{Failure, Promise, SimDir};

/// How many election timeouts an old copy may run after its witness is back.
const DETECTION_TIMEOUTS: u32 = 4;
/// The member's marker for discarding its disk as an old copy.
const REFUSED: &str = "OldCopyRefused";
/// A part of the error of a member that finds its committed entries replaced.
const DIVERGED: &str = "has lost writes that it had acknowledged";

#[derive(Default)]
pub(super) struct OldCopies {
    saved: BTreeMap<NodeId, Saved>,
    /// For each node, the number of the last process that ran on an old copy.
    restored: BTreeMap<NodeId, u32>,
}

struct Saved {
    dir: SimDir,
    disk: u64,
    /// The copy waits only for the handshakes of these nodes.
    voters: Vec<NodeId>,
}

impl OldCopies {
    /// After a recovery, the copies belong to another cluster.
    pub(super) fn discard(&mut self) {
        self.saved.clear();
    }
}

impl Run<'_> {
    pub(super) fn may_copy(&self, node: NodeId) -> bool {
        self.disks.contains_key(&node) && self.cluster.member(node).is_some()
    }

    pub(super) fn copy_directory(&mut self, node: NodeId) {
        if let Some(member) = self.cluster.member(node).map(|it| it.member()) {
            let saved = Saved {
                dir: self.cluster.disk(node).copy(),
                disk: self.cluster.host(node).disk,
                voters: member.state().membership().voters().collect(),
            };
            self.old_copies.saved.insert(node, saved);
        }
    }

    /// A voter with an intact disk that would recognize the copy of this node as old.
    pub(super) fn witness(&self, node: NodeId) -> Option<NodeId> {
        let saved = self.old_copies.saved.get(&node)?;
        if saved.disk != self.cluster.host(node).disk || self.twin_of(node).is_some() {
            return None;
        }
        saved.voters.iter().copied().find(|id| {
            self.operator.voters.contains(id)
                && !self.victims.contains(id)
                && !self.is_extra(*id)
                && has_seen_later_disk(&self.cluster.disk(*id).copy(), node, &saved.dir)
        })
    }

    /// Restarts a node from its copy. The witness is cut off for at most half an election timeout, and all other faults continue.
    pub(super) fn restore_copy(&mut self, node: NodeId, delay: Duration) -> Result<(), Failure> {
        let (Some(witness), Some(saved)) =
            (self.witness(node), self.old_copies.saved.remove(&node))
        else {
            return Ok(());
        };
        let timeout = self.plan.timeout();
        self.add_victim(node);
        self.old_copies.restored.insert(node, u32::MAX);
        self.cluster.swap_disk(node, saved.dir);
        self.cluster.safety.forget(saved.disk);
        let network = self.plan.network();
        self.cluster.set_conditions(network, network);
        self.repair(node);
        for peer in self.cluster.node_ids() {
            self.cluster.set_cut(witness, peer, true);
            self.cluster.set_cut(peer, witness, true);
        }
        self.pass(delay.min(timeout / 2))?;
        self.repair(witness);
        for _ in 0..4 * DETECTION_TIMEOUTS {
            // The pause also lets the node store its refusal before the next fault.
            let is_refused = self.cluster.host(node).disk != saved.disk;
            self.pass(timeout / 4)?;
            if is_refused {
                let starts = self.cluster.counts(node).starts;
                self.old_copies.restored.insert(node, starts);
                return Ok(());
            }
            // An earlier fault may have stopped the witness late.
            self.revive(witness);
        }
        let text = format!(
            "node {node} runs on an old copy, although node {witness} has seen a later one"
        );
        Err(self.cluster.broken(Promise::Heals, text))
    }

    /// No other fault may look like an old copy, and no fault of the swarm may look like a replaced entry.
    pub(super) fn check_no_false_alarm(&self, node: NodeId) -> Result<(), Failure> {
        if let Some(error) = self.cluster.error(node).filter(|it| it.contains(DIVERGED)) {
            let text = format!("node {node} has stopped: {error}");
            return Err(self.cluster.broken(Promise::Durable, text));
        }
        let is_refused = self.has_marker(node, REFUSED);
        let last = self.old_copies.restored.get(&node);
        if is_refused && last.is_none_or(|last| *last < self.cluster.counts(node).starts) {
            let text = format!("node {node} mistakes its own disk for an old copy");
            return Err(self.cluster.broken(Promise::Durable, text));
        }
        Ok(())
    }
}
