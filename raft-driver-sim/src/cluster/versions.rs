//! Runs two versions of the ledger in one cluster, and checks that the newer one never becomes
//! active past a committed limit.
//!
//! A second type of state machine would double the build time. To the log, an old binary is the
//! same as a new one that is limited to the old version. So the two differ only in that, and in
//! their results, which neither can decode if the other has stored them.

use core::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use raft_core::NodeId;
use raft_replica::member::{Member, Settings};

use super::failure::Promise;
use super::hosts::Hosts;

pub(super) const OLD_VERSION: u32 = 1;
pub(super) const NEW_VERSION: u32 = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Binary {
    #[default]
    Old,
    /// The new binary, with the old version as its limit.
    Limited,
    New,
}

thread_local! {
    /// The binary of the process that has its turn. A run stays on one thread.
    static CURRENT: Cell<Binary> = Cell::default();
}

pub(super) fn is_old_binary() -> bool {
    CURRENT.get() == Binary::Old
}

/// Runs a check whose result must not depend on the binary that has had its turn.
pub(super) fn as_old_binary<T>(check: impl FnOnce() -> T) -> T {
    let current = CURRENT.replace(Binary::Old);
    let result = check();
    CURRENT.set(current);
    result
}

#[derive(Default)]
pub(super) struct Versions {
    /// The binary with which each node id starts.
    pub(super) installed: BTreeMap<NodeId, Binary>,
    /// The binary of each machine's latest process.
    started: BTreeMap<NodeId, Binary>,
    /// The node ids whose status has shown a committed limit, each with the id of its cluster.
    limits: BTreeMap<NodeId, Option<u64>>,
    /// The clusters that have activated the new version. A member that lags may still show a limit.
    activated: BTreeSet<Option<u64>>,
}

impl Versions {
    /// A recovery releases all limits, and may lose the activation.
    pub(super) fn forget_history(&mut self) {
        self.limits.clear();
        self.activated.clear();
    }

    /// Records that a member runs the new version, and returns a node whose limit should have
    /// prevented that.
    fn activate(&mut self, cluster: Option<u64>) -> Option<NodeId> {
        let is_first = self.activated.insert(cluster);
        let (holder, _) = self.limits.iter().find(|(_, limit)| **limit == cluster)?;
        is_first.then_some(*holder)
    }
}

impl Hosts<'_> {
    pub(super) fn binary(&self, machine: NodeId) -> Binary {
        self.versions
            .started
            .get(&machine)
            .copied()
            .unwrap_or_default()
    }

    /// Call this before any code of a machine's process runs.
    pub(super) fn enter(&self, machine: NodeId) {
        CURRENT.set(self.binary(machine));
    }

    /// Chooses the binary of a process that is starting.
    pub(super) fn load_binary(&mut self, machine: NodeId, settings: &mut Settings) {
        let id = settings.config.id();
        let binary = self
            .versions
            .installed
            .get(&id)
            .copied()
            .unwrap_or_default();
        self.versions.started.insert(machine, binary);
        self.enter(machine);
        match binary {
            Binary::New => _ = self.versions.limits.remove(&id),
            _ if self.setup.has_two_binaries => settings.max_version = Some(OLD_VERSION),
            Binary::Old | Binary::Limited => {}
        }
    }

    /// Call this when a member has applied entries, with its active version.
    pub(super) fn check_version(&mut self, machine: NodeId, member: &Member, version: u32) {
        if self.versions.installed.is_empty() || !self.host(machine).placement.may_count() {
            return;
        }
        let id = member.settings().config.id();
        let cluster = member.identity();
        let is_unlimited = |other: NodeId| {
            let host = self.host(other);
            host.view.is_some()
                && host.settings.config.id() == id
                && self.binary(other) == Binary::New
        };
        if version == OLD_VERSION
            && self.versions.limits.get(&id) != Some(&cluster)
            && !self.node_ids().any(is_unlimited)
            && member
                .stats()
                .log
                .is_some_and(|log| log.max_version.is_some())
        {
            self.versions.limits.insert(id, cluster);
        }
        let limits = &mut self.versions.limits;
        limits.retain(|id, _| !member.is_former_member(*id));
        if version > OLD_VERSION
            && let Some(holder) = self.versions.activate(cluster)
        {
            let text = format!(
                "node {machine} has activated version {version} past the committed limit of node {holder}"
            );
            self.fail(Promise::HoldsVersion, text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_limit_from_before_the_activation_in_its_cluster_counts() {
        let mut versions = Versions::default();
        let node = NodeId(5);
        assert_eq!(versions.activate(Some(1)), None);
        versions.limits.insert(node, Some(1));
        // A member that has set its files aside has no cluster id, but still has its state.
        assert_eq!(versions.activate(None), None);
        assert_eq!(versions.activate(Some(1)), None);
        versions.limits.insert(node, Some(2));
        assert_eq!(versions.activate(Some(2)), Some(node));
    }
}
