//! Sums up a [`Survey`] in one line, such as `healthy, tolerates 1 failure`.
//!
//! An operator stops a node on the strength of this line. So it never promises more than the reports show: a voter counts only if it has
//! responded, follows the leader, accepts entries, has caught up, and hears the other voters.

use std::fmt;

use raft_core::NodeId;
use raft_driver_mio::{Cause, Status};

use super::survey::Survey;

/// Why the cluster cannot rely on a member. If several apply, the first one counts.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Problem {
    Silent,
    /// A node responds, but its disk is empty, was refused, or belongs to another cluster.
    Excluded,
    /// It waits to be admitted, for example with a new disk.
    Waiting,
    CutOff,
    Trouble(Cause),
    Behind,
    /// It hears fewer voters than the leader, so it may be of no help in electing a successor.
    MissesVoters,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::Silent => f.write_str("does not respond"),
            Problem::Excluded => f.write_str("has no usable data of this cluster"),
            Problem::Waiting => f.write_str("is waiting to take part"),
            Problem::CutOff => f.write_str("does not follow the leader"),
            Problem::Trouble(cause) => write!(f, "accepts no entries ({cause})"),
            Problem::Behind => f.write_str("has not caught up"),
            Problem::MissesVoters => f.write_str("does not hear all other voters"),
        }
    }
}

pub(super) fn problem(survey: &Survey, id: NodeId) -> Option<Problem> {
    let Some(report) = survey.report(id) else {
        return Some(
            survey
                .response(id)
                .map_or(Problem::Silent, |_| Problem::Excluded),
        );
    };
    let (log, member, leader) = (&survey.status.log, survey.member(id), survey.leader());
    let has_lost = log.as_ref().is_some_and(|log| log.lost.contains(&id));
    let trouble = (has_lost.then_some(Cause::EntriesLost)).or(member.and_then(|it| it.trouble));
    let is_behind = survey.lags(id) || member.is_some_and(|it| it.caught_up == Some(false));
    if report.log.as_ref().is_some_and(|it| it.waits_for.is_some()) {
        Some(Problem::Waiting)
    } else if leader.is_some_and(|(id, its)| (report.leader, report.term) != (Some(id), its.term)) {
        Some(Problem::CutOff)
    } else if let Some(cause) = trouble {
        Some(Problem::Trouble(cause))
    } else if is_behind {
        // Without a leader, there is nothing to catch up with.
        leader.map(|_| Problem::Behind)
    } else {
        // For a moment, the leader still counts a voter that has stopped.
        let responding = survey.voters().filter(|id| survey.report(*id).is_some());
        let expected = responding.count().min(leader?.1.voters_reachable);
        (survey.votes(id) && report.voters_reachable < expected).then_some(Problem::MissesVoters)
    }
}

/// A sentence with the remedy, if the links are too slow for the lease.
pub(super) fn slow_links(status: &Status) -> Option<String> {
    let seconds = status.needed_election_timeout_seconds?;
    Some(format!(
        "the links are too slow for the leader's lease (stop all nodes, and start them with --election-timeout {seconds}s)"
    ))
}

pub(super) fn describe_differing(ids: &[NodeId]) -> String {
    let ids: Vec<_> = ids.iter().map(NodeId::to_string).collect();
    match &ids[..] {
        [id] => format!("the state of node {id} differs"),
        ids => format!("the states of nodes {} differ", ids.join(", ")),
    }
}

pub(super) fn of(survey: &Survey) -> String {
    match &survey.status.log {
        Some(log) if log.removed => "unknown: this node was removed from the cluster".to_owned(),
        Some(log) if log.members.is_empty() => {
            "unknown: this node has not joined a cluster yet".to_owned()
        }
        _ => {
            let voters = survey.voters().collect();
            Voters { survey, voters }.verdict()
        }
    }
}

struct Voters<'a> {
    survey: &'a Survey,
    voters: Vec<NodeId>,
}

impl Voters<'_> {
    fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    fn count(&self, counts: impl Fn(Option<Problem>) -> bool) -> usize {
        let problems = self.voters.iter().map(|id| problem(self.survey, *id));
        problems.filter(|problem| counts(*problem)).count()
    }

    /// A sentence for each member with a problem, including those that do not vote, and for what the list of members does not show.
    fn problems(&self) -> Vec<String> {
        let describe = |id| Some(format!("node {id} {}", problem(self.survey, id)?));
        let mut problems: Vec<_> = self.survey.ids().filter_map(describe).collect();
        problems.extend(slow_links(&self.survey.status));
        let Some(log) = &self.survey.status.log else {
            return problems;
        };
        for &id in &log.missing {
            match self.survey.member(id) {
                None => problems.push(format!(
                    "node {id} is missing (start it, or use raft remove)"
                )),
                Some(_) if problem(self.survey, id).is_none() => {
                    problems.push(format!("node {id} has not regained its vote"))
                }
                Some(_) => {}
            }
        }
        for id in log
            .members
            .iter()
            .filter(|it| it.cannot_export)
            .map(|it| it.id)
        {
            problems.push(format!(
                "node {id} cannot export its database (its own status says why)"
            ));
        }
        let second = |id| {
            format!(
                "a node with the id {id} belongs to a second cluster (stop one of the two clusters, and keep its files)"
            )
        };
        problems.extend(log.other_cluster.map(second));
        if log.cannot_commit == Some(Cause::MajorityLost) {
            problems.push(Cause::MajorityLost.remedy().to_owned());
        }
        if !log.differing.is_empty() {
            problems.push(format!(
                "{} (see raft compare)",
                describe_differing(&log.differing)
            ));
        }
        problems
    }

    fn verdict(&self) -> String {
        let (status, all, majority) = (&self.survey.status, self.voters.len(), self.majority());
        let silent = self.count(|it| it == Some(Problem::Silent));
        let excluded = self.count(|it| it == Some(Problem::Excluded));
        let responding = all - silent - excluded;
        let mut no_majority = format!(
            "unavailable, no majority: this node reaches {responding} of {all} voters, and needs {majority}"
        );
        // The operator can see that these nodes run, and needs to know why they do not count.
        if excluded > 0 {
            no_majority += &format!(": {}", self.problems().join("; "));
        }
        let Some((leader, report)) = self.survey.leader() else {
            return match self.silent_leader() {
                _ if responding < majority => no_majority,
                Some(id) => format!("unknown: the leader, node {id}, does not respond"),
                None => {
                    let cause = slow_links(status).map(|it| format!(", but {it}"));
                    let cause = cause.unwrap_or_default();
                    format!("unavailable, no leader: {responding} of {all} voters respond{cause}")
                }
            };
        };
        let problems = self.problems().join("; ");
        let storing =
            self.count(|it| matches!(it, None | Some(Problem::Behind | Problem::MissesVoters)));
        // The fault may be between this node and the silent ones.
        let may_commit = leader != status.node_id
            && report.voters_reachable >= majority
            && storing + silent >= majority;
        match self.obstacle(leader) {
            _ if storing < majority && may_commit => {
                format!("unknown: the leader reaches a majority, but {problems}")
            }
            _ if responding < majority => no_majority,
            _ if storing < majority => format!("unavailable for writes: {problems}"),
            Some(cause) if leader == status.node_id => format!("unavailable for writes: {cause}"),
            Some(cause) => format!("unavailable for writes through this node: {cause}"),
            None => self.tolerance(leader),
        }
    }

    /// A node that does not respond, but that others follow.
    fn silent_leader(&self) -> Option<NodeId> {
        let reports = self.survey.ids().filter_map(|id| self.survey.report(id));
        let mut leaders = reports.filter_map(|report| report.leader);
        leaders.find(|id| self.survey.report(*id).is_none())
    }

    /// Why writes do not commit although a majority seems to work. A follower's own trouble does not stop the others.
    fn obstacle(&self, leader: NodeId) -> Option<Cause> {
        let status = &self.survey.status;
        let trouble = |id| self.survey.member(id).and_then(|member| member.trouble);
        let diagnosis = status.log.as_ref().and_then(|log| log.cannot_commit);
        let is_general =
            |it: &Cause| *it != Cause::NoLeader && Some(*it) != trouble(status.node_id);
        trouble(leader).or(diagnosis.filter(is_general))
    }

    /// The verdict for a cluster that commits. It survives a failure only if a majority remains, and someone in it may become the leader.
    fn tolerance(&self, leader: NodeId) -> String {
        let may_lead = |report: &Status| !report.paused && report.fit && !report.witness;
        let is_successor = |id: &&NodeId| {
            **id != leader
                && problem(self.survey, **id).is_none()
                && self.survey.report(**id).is_some_and(may_lead)
        };
        let successors = self.voters.iter().filter(is_successor).count();
        let spare = (self.count(|it| it.is_none())).saturating_sub(self.majority());
        let mut problems = self.problems();
        if successors < spare {
            problems.push("too few of the other voters may become the leader".to_owned());
        }
        let tolerates = match spare.min(successors) {
            0 => "tolerates no failure".to_owned(),
            1 => "tolerates 1 failure".to_owned(),
            count => format!("tolerates {count} failures"),
        };
        match problems.is_empty() {
            true => format!("healthy, {tolerates}"),
            false => format!("degraded, {tolerates}: {}", problems.join("; ")),
        }
    }
}
