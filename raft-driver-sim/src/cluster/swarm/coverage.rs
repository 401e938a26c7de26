//! Measures for how much of a run each invariant is really checked.
//!
//! The report gives the share of the simulated time for which each invariant was checked. An
//! invariant of the recovery phase counts only while its deadline runs. If an invariant has checks
//! in both phases, the report gives a single share for all of them.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::NodeId;

use super::run::{Phase, Run};
use crate::cluster::Promise::{self, *};
use crate::time::Time;

/// The invariants that hold at all times.
const CONTINUOUS: [Promise; 16] = [
    OneLeader,
    Durable,
    EqualStates,
    ExactlyOnce,
    Linearizable,
    Ordered,
    Runs,
    ReportsHealth,
    ReportsDivergence,
    StaysLearner,
    StaysOut,
    SurvivesMistakes,
    HoldsVersion,
    KeepsTime,
    BoundedMemory,
    BoundedDisk,
];

/// These count while one of their deadlines runs.
const WITH_DEADLINE: [Promise; 14] = [
    Elects,
    Answers,
    CatchesUp,
    ChangesMembers,
    LearnsRemoval,
    KeepsLeader,
    KeepsLease,
    FewSnapshots,
    FreesSpace,
    Heals,
    Latency,
    StopsPredecessor,
    ReleasesResults,
    ToleratesFailures,
];

/// No time for each invariant, so that a report also shows those that were never checked.
pub(super) fn unchecked() -> BTreeMap<Promise, Duration> {
    let all = CONTINUOUS.into_iter().chain(WITH_DEADLINE);
    all.map(|promise| (promise, Duration::ZERO)).collect()
}

impl Run<'_> {
    /// Counts the time since `began` for an invariant of the recovery phase.
    pub(super) fn was_checked(&mut self, invariant: Promise, began: Time) {
        if !CONTINUOUS.contains(&invariant) {
            *self.checked.entry(invariant).or_default() += self.cluster.now().since(began);
        }
    }

    /// Counts the time since the last call for the others, weighted by the share of the members
    /// that have no exemption now.
    pub(super) fn sample_coverage(&mut self) {
        let began = std::mem::replace(&mut self.sampled, self.cluster.now());
        let time = self.sampled.since(began);
        let members = self.operator.members();
        for invariant in CONTINUOUS {
            let checked = members.iter().filter(|id| self.is_checked(invariant, **id));
            let share: Duration = time * checked.count() as u32 / members.len().max(1) as u32;
            *self.checked.entry(invariant).or_default() += share;
        }
        if self.phase != Phase::Faults {
            self.was_checked(FewSnapshots, began);
        }
    }

    fn is_checked(&self, invariant: Promise, node: NodeId) -> bool {
        let cluster = &self.cluster;
        !cluster.waived.contains(&invariant)
            && match invariant {
                BoundedMemory | BoundedDisk => !self.databases.cannot_compact.contains(&node),
                ReportsHealth => cluster.member(node).is_none_or(|running| {
                    !cluster.shares_node_id(node)
                        && cluster.doubt_of_readiness(running.member()).is_none()
                }),
                _ => true,
            }
    }
}
