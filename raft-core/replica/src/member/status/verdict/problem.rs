//! Why the cluster cannot rely on a member.

use std::fmt;

use raft_core::NodeId;

use super::survey::Survey;
use crate::member::wire::assessment::Impairment;
use crate::member::wire::cause::Cause;
use crate::member::wire::condition::Condition;

/// If several apply, the first one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthProblem {
    /// It has sent no report.
    Silent,
    /// A node responds, but its disk is empty, was refused, or belongs to another cluster.
    Excluded,
    /// It waits to be admitted, for example with a new disk.
    Waiting,
    /// It follows another leader, or none.
    CutOff,
    /// It accepts no entries. Only the leader may know the cause.
    Trouble(Option<Cause>),
    /// It still works, but is certain to exit.
    Stopping,
    /// It sends reports, but does not respond to the leader's heartbeats in time, for example
    /// because its disk hangs.
    Unresponsive,
    /// It has not stored or applied what is committed.
    Behind,
    /// It does not hear another voter, so it may be of no help in electing a successor.
    MissesVoters,
    /// It stores entries, but could not store a vote.
    CannotVote,
}

impl fmt::Display for HealthProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HealthProblem::Silent => f.write_str("does not respond"),
            HealthProblem::Excluded => f.write_str("has no usable data of this cluster"),
            HealthProblem::Waiting => f.write_str("is waiting to take part"),
            HealthProblem::Stopping => f.write_str("is stopping"),
            HealthProblem::CutOff => f.write_str("does not follow the leader"),
            HealthProblem::Trouble(Some(cause)) => write!(f, "accepts no entries ({cause})"),
            HealthProblem::Trouble(None) => {
                f.write_str("accepts no entries (the leader's status says why)")
            }
            HealthProblem::Unresponsive => f.write_str(
                "does not respond to heartbeats in time (check its disk and its network)",
            ),
            HealthProblem::Behind => f.write_str("has not caught up"),
            HealthProblem::MissesVoters => f.write_str("does not hear all other voters"),
            HealthProblem::CannotVote => f.write_str(
                "cannot replace files, and could not vote (check its disk and the permissions of its data directory)",
            ),
        }
    }
}

impl Survey<'_> {
    /// Why the cluster cannot rely on this member.
    pub fn problem(&self, id: NodeId) -> Option<HealthProblem> {
        let Some(report) = self.report(id) else {
            return Some(
                self.response(id)
                    .map_or(HealthProblem::Silent, |_| HealthProblem::Excluded),
            );
        };
        let member = self.member(id);
        let leader = self.leader();
        let has_lost = self.log.is_some_and(|log| log.lost.contains(&id));
        let trouble = has_lost
            .then_some(Cause::EntriesLost)
            .or(member.and_then(|status| status.trouble));
        if id == self.node && self.log.is_some_and(|log| log.waits_for.is_some()) {
            return Some(HealthProblem::Waiting);
        } else if self.is_cut_off(id) {
            return Some(HealthProblem::CutOff);
        } else if trouble.is_some() {
            return Some(HealthProblem::Trouble(trouble));
        } else if member.is_some_and(|status| status.conditions.contains(&Condition::Stopping)) {
            return Some(HealthProblem::Stopping);
        }
        // Without a leader, there is nothing to catch up with.
        let (_, leader) = leader?;
        let is_behind =
            self.lags(id) || member.is_some_and(|status| status.caught_up == Some(false));
        match member.and_then(|status| status.doubt) {
            Some(Impairment::DiskFull) => Some(HealthProblem::Trouble(Some(Cause::DiskFull))),
            Some(Impairment::Other) => Some(HealthProblem::Trouble(None)),
            Some(Impairment::Unresponsive) => Some(HealthProblem::Unresponsive),
            Some(Impairment::Behind) => Some(HealthProblem::Behind),
            _ if is_behind => Some(HealthProblem::Behind),
            Some(Impairment::MissesVoters) => Some(HealthProblem::MissesVoters),
            Some(Impairment::CannotVote) => Some(HealthProblem::CannotVote),
            // A count shows a broken link sooner than handshakes do. For a moment, the leader still
            // counts a voter that has stopped.
            None => {
                let responding = self.voters().filter(|id| self.report(*id).is_some());
                let expected = responding.count().min(leader.voters_reachable);
                (self.votes(id) && report.voters_reachable < expected)
                    .then_some(HealthProblem::MissesVoters)
            }
        }
    }

    /// Whether no member has a problem that often ends within a moment, so that repeating the
    /// survey is of no use.
    pub fn is_settled(&self) -> bool {
        let is_doubted = |id| {
            let impairment = self.member(id).and_then(|status| status.doubt);
            self.report(id).is_some()
                && matches!(
                    impairment,
                    Some(Impairment::Unresponsive | Impairment::Behind)
                )
        };
        !self.ids().any(|id| self.lags(id) || is_doubted(id))
    }
}
