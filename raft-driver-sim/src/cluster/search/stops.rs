//! The steps that stop nodes in order.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::Storage;
use raft_replica::member::{Admin, Work};

use super::outages::Outage;
use super::run::Run;
use super::scenario::T;
use super::script::Missing;

/// How long a program takes to stop. That outlasts the lease.
const STOP_TIME: Duration = T.saturating_mul(2);

impl<S: Storage> Run<'_, S> {
    pub(super) fn stop(&mut self, node: NodeId, is_first_attempt: bool) -> Missing {
        if self.cluster.view(node).is_none() {
            self.begin(Outage::Down(node));
            return None;
        }
        if is_first_attempt {
            self.cluster.admin(node, Admin::ShutDown(Work::Ended));
        }
        Some(format!("node {node} has not stopped"))
    }

    pub(super) fn run_programs(&mut self) {
        for node in &self.members {
            self.cluster.run_program(*node, STOP_TIME);
        }
    }

    pub(super) fn await_exits(&self) -> Missing {
        let node = self
            .members
            .iter()
            .find(|id| self.cluster.is_terminating(**id))?;
        Some(format!("node {node} has not stopped"))
    }
}
