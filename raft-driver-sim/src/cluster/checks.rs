//! The invariants that the simulated driver checks while it performs the outputs of members.

use raft_core::{LogIndex, NodeId};
use raft_replica::files::Dir;
use raft_replica::member::{Member, Output, View};

use super::failure::Promise;
use super::hosts::Hosts;
use super::placement::Placement;

impl Hosts<'_> {
    /// Records that a member failed to start or exited by itself. This is a failure unless a fault explains it.
    pub(super) fn exited(&mut self, node: NodeId, error: String) {
        // A node that starts without a log needs space for its first files.
        let is_full = ["no storage space", "quota exceeded"].map(|it| error.contains(it));
        let segments = self.disk(node).list("log").unwrap_or_default();
        let has_log = segments.iter().any(|name| name.parse::<u64>().is_ok());
        let cannot_begin = self.view(node).is_none() && is_full.contains(&true) && !has_log;
        if !self.disk(node).take_injected_error()
            && !cannot_begin
            && !self.disk(node).is_damaged()
            && !self.host(node).may_stop
        {
            self.fail(Promise::Runs, format!("node {node} has stopped: {error}"));
        }
        self.host_mut(node).error = Some(error);
    }

    pub(super) fn compare(
        &mut self,
        node: NodeId,
        index: LogIndex,
        digest: Result<u64, String>,
        has_restarted: bool,
    ) {
        let explanation = match digest {
            _ if self.host(node).placement == Placement::FormerSite => return,
            Ok(digest) if self.safety.agrees(index, digest) => return,
            Ok(_) if has_restarted => format!(
                "after a crash the state differs from the one that was saved after entry {index}"
            ),
            Ok(_) => format!("after entry {index} the state differs between two nodes"),
            Err(explanation) => explanation,
        };
        self.fail(Promise::EqualStates, explanation);
    }

    pub(super) fn check_agreement(&mut self, node: NodeId, member: &Member, output: &Output) {
        if let Err(explanation) = self.agreement.check_commit(node, member) {
            self.fail(Promise::Durable, explanation);
        }
        // While a snapshot is half installed, the core is ahead of the records.
        if matches!(output, Output::Wait(_))
            && let Err(explanation) = self.agreement.compare(node, member)
        {
            self.fail(Promise::EqualStates, explanation);
        }
    }

    /// A run that waives an invariant may have two histories, and a node id that has a twin or a replaced host has two states.
    pub(super) fn check_health(&mut self, node: NodeId, member: &Member) {
        let (now, commit) = (self.now(), self.agreement.commit());
        if self.waived.is_empty()
            && self.wires.names.twins.is_empty()
            && self.host(node).placement == Placement::Configured
            && (self.hosts.iter()).all(|it| it.placement != Placement::Replaced)
            && let Err(explanation) = self.health.check(now, node, member, commit)
        {
            self.fail(Promise::ReportsHealth, explanation);
        }
    }

    pub(super) fn publish(&mut self, node: NodeId, view: View) {
        self.host_mut(node).view = Some(view);
        if self.host(node).placement.may_count()
            && let Err(explanation) = self.safety.published(node, self.host(node).disk, &view)
        {
            self.fail(Promise::OneLeader, explanation);
        }
        let has_lease =
            |id: &NodeId| self.host(*id).placement != Placement::FormerSite && self.has_lease(*id);
        let mut with_lease = self.node_ids().filter(has_lease);
        if let (Some(a), Some(b)) = (with_lease.next(), with_lease.next()) {
            self.fail(
                Promise::OneLeader,
                format!("nodes {a} and {b} both hold a lease"),
            );
        }
    }

    pub(super) fn has_lease(&self, node: NodeId) -> bool {
        self.view(node)
            .is_some_and(|it| it.lease.is_some() && it.lease_at(self.local_time(node)).is_some())
    }
}
