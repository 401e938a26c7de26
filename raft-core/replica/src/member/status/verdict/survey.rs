//! The status of one node, with the reports that its peers have sent on request.

use std::collections::BTreeMap;

use raft_core::state::RoleKind;
use raft_core::{LogIndex, NodeId, Term};

use crate::member::status::report::stats::{LogStatus, MemberStatus};

/// What a node says about itself. Every release reports these fields.
#[derive(Clone, Copy, Debug)]
pub struct Report {
    /// Its role.
    pub role: RoleKind,
    /// Its term.
    pub term: Term,
    /// The leader that it follows.
    pub leader: Option<NodeId>,
    /// Whether it campaigns, because it is neither paused, unfit nor a witness.
    pub may_lead: bool,
    /// Whether the operator has paused it.
    pub paused: bool,
    /// Whether it is a witness.
    pub witness: bool,
    /// How many voters it hears, including itself.
    pub voters_reachable: usize,
    /// Its [commit index](LogStatus::commit), if it has a log.
    pub commit: Option<LogIndex>,
}

/// Everything that a verdict is based on.
#[derive(Clone, Debug)]
pub struct Survey<'a> {
    /// The node that was asked.
    pub node: NodeId,
    /// The status of its log.
    pub log: Option<&'a LogStatus>,
    /// An election timeout that would work, while the links are too slow for the lease.
    pub needed_timeout_seconds: Option<f64>,
    /// That node and its peers, each with its report unless it has not responded.
    pub responses: BTreeMap<NodeId, Option<Report>>,
    /// The commit index in the leader's first report. The reports are taken at different moments,
    /// so under load their commit indexes always differ. A member is behind only if it does not
    /// reach this one while the survey is repeated.
    pub goal: Option<LogIndex>,
}

impl<'a> Survey<'a> {
    fn members(&self) -> impl Iterator<Item = &'a MemberStatus> + use<'a> {
        self.log.into_iter().flat_map(|log| &log.members)
    }

    /// What the node that was asked knows about a member.
    pub fn member(&self, id: NodeId) -> Option<&'a MemberStatus> {
        self.members().find(|member| member.id == id)
    }

    /// The members in order. Until the node knows them, and if it has no log, these are the
    /// configured nodes.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        let mut ids: Vec<NodeId> = self.members().map(|member| member.id).collect();
        if ids.is_empty() {
            ids.extend(self.responses.keys());
        }
        ids.sort_unstable();
        ids.into_iter()
    }

    pub(super) fn votes(&self, id: NodeId) -> bool {
        self.member(id).is_none_or(|member| member.votes)
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.ids().filter(|id| self.votes(*id))
    }

    /// How many members the leader will promote by itself once they have caught up: replacement
    /// disks and extra nodes.
    pub(super) fn pending_promotions(&self) -> usize {
        let is_healing = |id| self.log.is_some_and(|log| log.missing.contains(&id));
        let learners = self.members().filter(|status| !status.votes);
        learners
            .filter(|status| status.extra || is_healing(status.id))
            .count()
    }

    /// What a member says about itself, if it has responded. An excluded disk does not speak for
    /// the member: it may even lead another cluster.
    pub fn report(&self, id: NodeId) -> Option<Report> {
        let is_excluded = self.log.is_some_and(|log| log.excluded.contains(&id));
        self.response(id).filter(|_| !is_excluded)
    }

    /// The response of whichever node is at the member's address.
    pub(super) fn response(&self, id: NodeId) -> Option<Report> {
        *self.responses.get(&id)?
    }

    /// The responding member that leads in the highest term.
    pub fn leader(&self) -> Option<(NodeId, Report)> {
        let reports = self.ids().filter_map(|id| Some((id, self.report(id)?)));
        let leaders = reports.filter(|(_, report)| report.role == RoleKind::Leader);
        leaders.max_by_key(|(_, report)| report.term)
    }

    /// The goal for the next repetition of this survey.
    pub fn next_goal(&self) -> Option<LogIndex> {
        self.goal.or_else(|| self.leader()?.1.commit)
    }

    /// Whether a member responds, but has not reached the goal.
    pub(super) fn lags(&self, id: NodeId) -> bool {
        let reached = self.report(id).and_then(|report| report.commit);
        reached.is_some() && reached < self.goal
    }

    /// Whether a member responds, but follows another leader than the survey has found, or none.
    pub(super) fn is_cut_off(&self, id: NodeId) -> bool {
        let both = self.report(id).zip(self.leader());
        both.is_some_and(|(own, (id, its))| (own.leader, own.term) != (Some(id), its.term))
    }

    /// The number of entries by which a member that responds lags behind the most advanced one.
    pub fn lag(&self, id: NodeId) -> Option<u64> {
        let member = self.member(id)?;
        let commit_of = |id| self.report(id)?.commit;
        let newest = self.ids().filter_map(commit_of).max()?;
        let uncommitted = newest.0 - commit_of(id)?.0;
        // The reports do not show a state machine that lags.
        Some(uncommitted).max(member.lacks.filter(|_| member.caught_up == Some(false)))
    }
}
