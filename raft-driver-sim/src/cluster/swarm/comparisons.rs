//! Plants a divergence, which every healthy member must report until it is repaired, and which must
//! not stay in the leadership.

use std::collections::BTreeSet;

use raft_core::NodeId;
use raft_replica::member::{Admin, Compared, Comparison, Reply};

use super::run::Run;
use super::step::Load;
use crate::cluster::divergence::check_report;
use crate::cluster::exemptions::Exemption;
use crate::cluster::{Failure, Promise, Write};

/// Time limits in election timeouts. A comparison may wait behind another one, and each waits for a
/// slow member, in several attempts.
const WRITE_TIMEOUTS: u32 = 40;
const COMPARISON_TIMEOUTS: u32 = 400;

impl Run<'_> {
    /// A status is expensive, so this looks at one in each election timeout.
    pub(super) fn check_reports(&mut self) -> Result<(), Failure> {
        let now = self.cluster.now();
        if now.since(self.reports_checked) < self.plan.timeout() {
            return Ok(());
        }
        self.reports_checked = now;
        for node in self.machines() {
            let log = self
                .cluster
                .member(node)
                .and_then(|running| running.member().stats().log);
            let checked = log.map_or(Ok(()), |log| check_report(node, &log));
            checked.map_err(|text| self.cluster.broken(Promise::ReportsDivergence, text))?;
        }
        Ok(())
    }

    /// Whether a member is reported as differing, or a comparison could find one.
    pub(super) fn may_differ(&self) -> bool {
        let members = self
            .machines()
            .into_iter()
            .filter_map(|id| self.cluster.member(id));
        let mut values = BTreeSet::new();
        let mut is_reported = false;
        for member in members {
            values.insert(member.machine().replica().state().ledger().divergence());
            is_reported |= member
                .member()
                .stats()
                .log
                .is_some_and(|log| !log.differing.is_empty());
        }
        is_reported || values.len() > 1
    }

    pub(super) fn expect_report_of_divergence(&mut self, node: NodeId) -> Result<(), Failure> {
        self.set_load(Load::Light(4));
        self.apply_everywhere(node, &Write::diverge(node), true)?;
        let comparison = self.compare_healthy(node)?;
        let value = |id| {
            Some(
                self.cluster
                    .member(id)?
                    .machine()
                    .replica()
                    .state()
                    .ledger()
                    .divergence(),
            )
        };
        let values: BTreeSet<_> = self.healthy().into_iter().filter_map(value).collect();
        // A snapshot may have spread one value to all.
        if values.len() > 1 {
            let differing = comparison.differing();
            if differing.is_empty() {
                let text = format!("the planted divergence is missed: {comparison:?}");
                return Err(self.cluster.broken(Promise::ReportsDivergence, text));
            }
            self.expect_reports(&|reported| differing.iter().all(|id| reported.contains(id)))?;
            self.expect_equal_leader(&comparison)?;
        }
        self.repair_differences(node)?;
        let healthy = self.healthy();
        let is_suspect = |id: &NodeId| {
            let log = self.log_status(*id);
            let voters = log.members.iter().filter(|status| status.votes);
            let faulty = &self.minority.faulty;
            let (absent, present): (Vec<_>, Vec<_>) = voters
                .map(|status| status.id)
                .partition(|id| faulty.contains(id));
            !absent.is_empty() && present.iter().all(|id| log.differing.contains(id))
        };
        if self
            .cluster
            .exempts(Exemption::NoTrustedVoter, healthy.iter().any(is_suspect))
        {
            return Ok(());
        }
        self.expect_reports(&|reported| healthy.iter().all(|id| !reported.contains(id)))
    }

    /// An outvoted state can spread to all healthy members, which then serve nobody. The operator
    /// does what their status says: it brings the other voters back, and if that is not enough, it
    /// compares. Returns whether it had to.
    pub(super) fn restore_service(&mut self) -> Result<bool, Failure> {
        let is_down = self.do_all_refuse_clients();
        if !self.cluster.exempts(Exemption::NoTrustedVoter, is_down) {
            return Ok(false);
        }
        let load = self.load;
        self.repair_all();
        self.elect()?;
        self.catch_up(Load::Light(4))?;
        if self.do_all_refuse_clients() {
            self.compare_healthy(self.healthy()[0])?;
        }
        self.set_load(load);
        Ok(true)
    }

    /// The operator accepts the state of an outvoted member from which it has recovered the
    /// cluster.
    pub(super) fn accept_state(&mut self, survivor: NodeId) {
        let view = self.cluster.view(survivor);
        let refuses = view.is_some_and(|view| view.has_wrong_state);
        if self.cluster.exempts(Exemption::NoTrustedVoter, refuses) {
            self.cluster.admin(survivor, Admin::Compare);
        }
    }

    fn do_all_refuse_clients(&self) -> bool {
        self.healthy().into_iter().all(|id| {
            let view = self.cluster.view(id);
            view.is_some_and(|view| view.has_wrong_state)
        })
    }

    /// Makes the states of the healthy members equal, and lets a comparison find that.
    pub(super) fn repair_differences(&mut self, node: NodeId) -> Result<(), Failure> {
        self.apply_everywhere(node, &Write::converge(), false)?;
        self.compare_healthy(node).map(drop)
    }

    /// If a majority of the voters is equal and not reported, one of them becomes the leader, and
    /// the members that differ from them refuse their clients.
    fn expect_equal_leader(&mut self, comparison: &Comparison) -> Result<(), Failure> {
        self.wait(Promise::ReportsDivergence, WRITE_TIMEOUTS, &mut |run| {
            let Some(leader) = run.leader() else {
                return Some("there is no healthy leader".to_owned());
            };
            let log = run.log_status(leader);
            let healthy = run.healthy();
            let voters = log
                .members
                .iter()
                .filter(|status| status.votes)
                .map(|status| status.id);
            let is_equal = |id: &NodeId| {
                let mut members = comparison.members.iter();
                let is_equal =
                    members.any(|member| member.id == *id && member.result == Compared::Equal);
                is_equal && healthy.contains(id) && !log.differing.contains(id)
            };
            let has_majority = 2 * voters.clone().filter(is_equal).count() > voters.count();
            let serves = |id: &NodeId| {
                let is_reported = healthy.contains(id) && log.differing.contains(id);
                is_reported
                    && run
                        .cluster
                        .view(*id)
                        .is_some_and(|view| !view.has_wrong_state)
            };
            let server = comparison.differing().into_iter().find(serves);
            let wrong = server.or(log.differing.contains(&leader).then_some(leader));
            wrong
                .filter(|_| has_majority)
                .map(|id| format!("node {id} leads or serves after {comparison:?}"))
        })
    }

    fn apply_everywhere(
        &mut self,
        node: NodeId,
        write: &Write,
        diverges: bool,
    ) -> Result<(), Failure> {
        self.finish_commands()?;
        self.wait(Promise::Answers, WRITE_TIMEOUTS, &mut |run| {
            let is_pending = |id: &NodeId| {
                let state = run
                    .cluster
                    .member(*id)
                    .map(|running| running.machine().replica().state());
                state.is_none_or(|ledger| ledger.ledger().divergence().is_some() != diverges)
            };
            let pending = run.healthy().into_iter().find(is_pending);
            // A deletion that has waited on a faulty member may have undone the write.
            if is_pending(&node) {
                let server = run.server_for(node);
                run.clients.have_responded.remove(&server);
            }
            if run.has_responded(node, write) {
                pending.map(|id| format!("node {id} has not applied {write:?}"))
            } else {
                Some(format!("node {node} does not complete {write:?}"))
            }
        })
    }

    /// Asks until a comparison includes all healthy members. One of them may be busy with snapshots
    /// in all attempts.
    fn compare_healthy(&mut self, node: NodeId) -> Result<Comparison, Failure> {
        let mut token = self.cluster.admin(node, Admin::Compare);
        let mut latest = None;
        self.wait(
            Promise::ReportsDivergence,
            COMPARISON_TIMEOUTS,
            &mut |run| {
                if let Some(Reply::Compared(result)) = run.cluster.reply(token) {
                    let is_compared = |id: &NodeId| {
                        let mut members = result.iter().flat_map(|comparison| &comparison.members);
                        members.any(|member| {
                            member.id == *id
                                && matches!(member.result, Compared::Equal | Compared::Differs)
                        })
                    };
                    let is_complete = run.healthy().iter().all(is_compared);
                    latest = Some(result);
                    if is_complete {
                        return None;
                    }
                    token = run.cluster.admin(node, Admin::Compare);
                }
                Some(format!(
                    "node {node} gets no comparison of all healthy members, but {latest:?}"
                ))
            },
        )?;
        Ok(latest
            .and_then(Result::ok)
            .expect("the wait ends only with a comparison"))
    }

    fn expect_reports(&mut self, is_right: &dyn Fn(&[NodeId]) -> bool) -> Result<(), Failure> {
        self.wait(Promise::ReportsDivergence, WRITE_TIMEOUTS, &mut |run| {
            run.healthy().into_iter().find_map(|id| {
                let log = run.cluster.member(id)?.member().stats().log?;
                (!is_right(&log.differing))
                    .then(|| format!("node {id} reports {:?} as differing", log.differing))
            })
        })
    }
}
