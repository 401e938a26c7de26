//! The invariants that the simulated driver checks while it performs the outputs of members.

use raft_core::{LogIndex, NodeId};
use raft_replica::member::{Member, Output, View};

use super::exemptions::Exemption;
use super::failure::Promise;
use super::health::Untruth;
use super::hosts::Hosts;

impl Hosts<'_> {
    pub(super) fn compare(
        &mut self,
        node: NodeId,
        index: LogIndex,
        digest: Result<u64, String>,
        has_restarted: bool,
    ) {
        let explanation = match digest {
            _ if self.host(node).placement.has_own_history() => return,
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

    /// Whether a twin or a replaced host is running under the node id of this machine.
    pub(super) fn shares_node_id(&self, machine: NodeId) -> bool {
        let id = self.host(machine).settings.config.id();
        let others = self
            .hosts
            .iter()
            .skip(self.setup.founders + self.setup.spares);
        others
            .filter(|host| host.view.is_some() && host.placement.may_count())
            .any(|host| host.settings.config.id() == id)
    }

    /// Why a member cannot know whether it is ready.
    pub(super) fn doubt_of_readiness(&self, member: &Member) -> Option<Exemption> {
        self.health
            .has_just_resumed(self.now(), member)
            .then_some(Exemption::Suspension)
    }

    pub(super) fn check_health(&mut self, node: NodeId, member: &Member) {
        let now = self.now();
        let commit = self.agreement.commit();
        if !self.host(node).placement.may_count() {
            return;
        }
        if self.exempts(Exemption::SharedNodeId, self.shares_node_id(node)) {
            return self.health.started(member.settings().config.id());
        }
        let explanation = match self.health.check(now, node, member, commit) {
            Ok(()) => return,
            Err(Untruth::Lag(explanation)) => explanation,
            Err(Untruth::Readiness(explanation)) => match self.doubt_of_readiness(member) {
                Some(cause) if self.exempts(cause, true) => return,
                _ => explanation,
            },
        };
        self.fail(Promise::ReportsHealth, explanation);
    }

    pub(super) fn publish(&mut self, node: NodeId, view: View) {
        self.host_mut(node).view = Some(view);
        if self.host(node).placement.may_count()
            && let Err(explanation) = self.safety.published(node, self.host(node).disk, &view)
        {
            self.fail(Promise::OneLeader, explanation);
        }
        let has_lease =
            |id: &NodeId| !self.host(*id).placement.has_own_history() && self.has_lease(*id);
        let mut with_lease = self.node_ids().filter(has_lease);
        if let (Some(a), Some(b)) = (with_lease.next(), with_lease.next()) {
            self.fail(
                Promise::OneLeader,
                format!("nodes {a} and {b} both hold a lease"),
            );
        }
    }

    pub(super) fn has_lease(&self, node: NodeId) -> bool {
        self.view(node).is_some_and(|view| {
            view.lease.is_some() && view.lease_at(self.local_time(node)).is_some()
        })
    }
}
