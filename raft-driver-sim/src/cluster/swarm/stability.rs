//! The checks that a leader and its lease last while nothing is wrong with it.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::Admin;

use super::majority::MAX_SNAPSHOTS_PER_LEADER;
use super::plan::Disks;
use super::run::Run;
use super::step::Load;
use crate::cluster::exemptions::Exemption;
use crate::cluster::setup::Carriers;
use crate::cluster::transport::Restart;
use crate::cluster::{Failure, Promise, Write};
use crate::time::Time;

/// The leadership goes to the preferred voter, and back if that cannot keep it.
const PREFERRED_ELECTIONS: usize = 2;

/// The leadership at the start of a check.
pub(super) struct Tenure {
    leader: Option<NodeId>,
    since: Time,
    elections: usize,
    may_pass_to_node_0: bool,
    may_differ: bool,
}

impl Run<'_> {
    pub(super) fn tenure(&self) -> Tenure {
        Tenure {
            leader: self.leader(),
            since: self.cluster.now(),
            elections: self.cluster.leaders().len(),
            may_pass_to_node_0: self.plan.prefers_node_0 && self.leader() != Some(NodeId(0)),
            may_differ: self.may_differ(),
        }
    }

    pub(super) fn elections_since(&self, tenure: &Tenure) -> usize {
        self.cluster.leaders().len() - tenure.elections
    }

    /// The caller expects, or has an exemption for, `excused` elections.
    pub(super) fn expect_no_election(
        &mut self,
        tenure: &Tenure,
        excused: usize,
        circumstances: &str,
    ) -> Result<(), Failure> {
        self.was_checked(Promise::KeepsLeader, tenure.since);
        let elections = self.elections_since(tenure).saturating_sub(excused);
        let is_preferred = tenure.may_pass_to_node_0 && elections <= PREFERRED_ELECTIONS;
        if elections == 0
            || self
                .cluster
                .exempts(Exemption::PreferredLeader, is_preferred)
            || self.cluster.exempts(
                Exemption::DifferingLeader,
                tenure.may_differ && elections <= PREFERRED_ELECTIONS,
            )
        {
            return Ok(());
        }
        let text = format!("{elections} elections {circumstances}");
        Err(self.cluster.broken(Promise::KeepsLeader, text))
    }

    pub(super) fn check_lease(&self) -> Result<(), Failure> {
        match self.lease_holder {
            Some(node) if !self.cluster.has_lease(node) => {
                let text = format!("node {node} has lost its lease without a fault");
                Err(self.cluster.broken(Promise::KeepsLease, text))
            }
            _ => Ok(()),
        }
    }

    /// Neither load, nor a large write, nor idleness, nor a slow follower causes an election. On
    /// the real transport, which has the queues of a real network, they do not interrupt the lease
    /// either.
    pub(super) fn expect_stable_leader(
        &mut self,
        load: Load,
        periods: u32,
        percent: u32,
        idle: Duration,
    ) -> Result<(), Failure> {
        self.settle()?;
        let tenure = self.tenure();
        self.lease_holder = tenure.leader.filter(|_| {
            let plan = &self.plan;
            let cluster = &self.cluster;
            plan.real_transport
                && !cluster.exempts(Exemption::ShortQueue, plan.overflows_a_queue())
                && !cluster.exempts(Exemption::PreferredLeader, tenure.may_pass_to_node_0)
                && !cluster.exempts(Exemption::DifferingLeader, tenure.may_differ)
        });
        if let Some(leader) = self
            .lease_holder
            .filter(|_| self.plan.carriers != Carriers::Udp)
        {
            self.restart_proxies(leader)?;
        }
        // A small disk may refuse a large write.
        if self.plan.large_write() > 0 && self.plan.disks == Disks::Ample {
            self.call(
                &Write::pad(self.plan.large_write() as usize),
                "a large write",
            )?;
        }
        self.run_under_load(load, periods, percent)?;
        if !idle.is_zero() {
            self.set_load(Load::Light(50));
            self.pass(idle)?;
        }
        if self.lease_holder.take().is_some() {
            self.was_checked(Promise::KeepsLease, tenure.since);
        }
        self.expect_no_election(&tenure, 0, "without a fault")?;
        // The deadlines after a later change of leader assume a healthy one.
        for &node in &self.minority.slow {
            self.cluster.admin(node, Admin::SetPaused(true));
        }
        self.expect_responses()
    }

    /// The proxy of the leader, or those of all machines, are down for up to a quarter of the
    /// lease.
    fn restart_proxies(&mut self, leader: NodeId) -> Result<(), Failure> {
        let lease = self.cluster.host(leader).settings.config.lease();
        let time = self.dice.up_to(lease.unwrap_or_default() / 4);
        let how = self
            .dice
            .pick(&[Restart::Refuses, Restart::AcceptsAndCloses]);
        let nodes = if self.dice.one_in(2) {
            vec![leader]
        } else {
            self.machines()
        };
        self.note(format!(
            "the proxies of {nodes:?} restart for {time:?}: {how:?}"
        ));
        *self.faults.entry("RestartProxy".to_owned()).or_default() += 1;
        for node in nodes {
            self.cluster.restart_proxy(node, how, time);
        }
        self.pass(2 * self.plan.timeout())
    }

    /// Lets the clients write, while the slow members return over links that carry this percentage
    /// of the load.
    fn run_under_load(&mut self, load: Load, periods: u32, percent: u32) -> Result<(), Failure> {
        self.set_load(load);
        let slow = self.minority.slow.clone();
        let timeout = self.plan.timeout();
        self.avoided.clone_from(&slow);
        let received = |run: &Self| {
            slow.first()
                .map_or(0, |id| run.cluster.counts(*id).snapshots)
        };
        let before = received(self);
        for period in 0..periods {
            if period == periods / 4 && !self.plan.prefers_node_0 {
                let bytes =
                    self.plan.rate() * u64::from(percent) / 100 + self.plan.transport_overhead();
                let bandwidth = bytes * 1_000 / timeout.as_millis() as u64;
                for &node in &slow {
                    let bandwidth = bandwidth + self.traffic_caused_by_strays(node);
                    self.cluster.set_bandwidth(node, bandwidth.max(1));
                    self.start(node);
                }
            }
            self.pass(4 * timeout)?;
            self.supervise()?;
        }
        self.avoided.clear();
        let count = received(self) - before;
        // A leader keeps no entries for a node that was removed.
        let is_member = slow.iter().all(|id| self.operator.members().contains(id));
        if count > MAX_SNAPSHOTS_PER_LEADER
            && percent > 100
            && is_member
            && !self
                .cluster
                .exempts(Exemption::UnevenLoad, !self.plan.has_even_load())
        {
            let text = format!(
                "node {} has received {count} snapshots over a link that carries the load",
                slow[0]
            );
            return Err(self.cluster.broken(Promise::FewSnapshots, text));
        }
        Ok(())
    }
}
