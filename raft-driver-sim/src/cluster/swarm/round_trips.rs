//! The checks with long round trips: a leader that alone is distant is replaced, and a cluster
//! whose links are all slow says so.

use core::time::Duration;

use raft_core::NodeId;

use super::run::{Phase, Run};
use super::step::Load;
use crate::cluster::{Failure, Promise};

/// In percent of the election timeout: with this round trip, a leader is far more distant than the
/// others in every plan.
pub(super) const DISTANT_PERCENT: u32 = 50;
/// From this one on, no plan has a working lease.
pub(super) const LEASELESS_PERCENT: u32 = 70;
/// Up to this one, the sudden delay of the heartbeats causes no election.
pub(super) const MAX_ROUND_TRIP_PERCENT: u32 = 120;
/// The status follows a change of the links within this many election timeouts.
const STATUS_TIMEOUTS: u32 = 20;

impl Run<'_> {
    /// Adds this percentage of the election timeout to the round trips of these nodes.
    pub(super) fn lengthen_round_trips(&mut self, nodes: &[NodeId], percent: u32) {
        for &node in nodes {
            let delay = self.plan.timeout() * percent / 200;
            self.cluster.set_link_delay(node, delay);
        }
    }

    pub(super) fn expect_report_of_slow_links(&mut self, percent: u32) -> Result<(), Failure> {
        self.settle()?;
        if self.operator.voters.len() < 2 {
            return Ok(());
        }
        let machines = self.machines();
        let tenure = self.tenure();
        self.set_load(Load::Light(4));
        self.lengthen_round_trips(&machines, percent);
        let timeout = self.plan.timeout();
        self.expect_needed_timeout(|needed| needed > Some(timeout))?;
        self.expect_no_election(&tenure, 0, "among equally distant nodes")?;
        self.lengthen_round_trips(&machines, 0);
        self.expect_needed_timeout(|needed| needed.is_none())?;
        self.phase = Phase::Recovering;
        Ok(())
    }

    fn expect_needed_timeout(
        &mut self,
        is_right: impl Fn(Option<Duration>) -> bool,
    ) -> Result<(), Failure> {
        self.pass(self.plan.timeout() * STATUS_TIMEOUTS)?;
        for node in self.healthy() {
            let stats = self
                .cluster
                .member(node)
                .map(|running| running.member().stats());
            if let Some(needed) = stats.map(|stats| stats.needed_election_timeout)
                && !is_right(needed)
            {
                let text = format!("node {node} says that its links need a timeout of {needed:?}");
                return Err(self.cluster.broken(Promise::ReportsHealth, text));
            }
        }
        Ok(())
    }
}
