//! Sums up a [`Survey`] in one line, such as `healthy, tolerates 1 failure`. A tool for operators
//! can show that line.
//!
//! An operator stops a node on the strength of this line. So it never promises more than the
//! reports show: a voter counts only if it has responded, follows the leader, responds to its
//! heartbeats, accepts entries, has caught up, and hears the other voters. The simulator checks
//! that by stopping as many voters as a verdict allows.
//!
//! A voter does not count if it is stopping, takes two election timeouts (`QUORUM_TIMEOUTS`) to
//! respond to the leader's heartbeats, accepts no entries, has not stored and applied the recent
//! commits, cannot replace a file as a vote requires, or does not hear another voter. A round trip
//! of 1.5 election timeouts (`ELECTION_ROUND_TRIP_PERCENT`) counts as not hearing, and so does one
//! that is not measured yet. The leader's heartbeats say on which voters it counts, so any member
//! can give the verdict. A fault shows within 16 election timeouts.
//!
//! The leader promotes a replacement disk or an extra node as soon as it has caught up. Until then,
//! nobody knows whether that node hears the other voters. So the verdict already uses the majority
//! that will be needed afterwards.

mod problem;
mod survey;

use std::collections::BTreeMap;

use raft_core::NodeId;

use crate::member::wire::assessment::Impairment;
use crate::member::wire::cause::Cause;
use crate::member::wire::condition::{Condition, Scope, describe_waiting_copy};
pub use problem::HealthProblem;
pub use survey::{Report, Survey};

/// The state of a cluster, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The line for the operator.
    pub text: String,
    /// How many voters may stop according to that line.
    pub tolerates: usize,
}

impl Verdict {
    fn without_tolerance(text: impl Into<String>) -> Verdict {
        let text = text.into();
        Verdict { text, tolerates: 0 }
    }
}

/// A sentence with the remedy for links that are too slow for the lease, given an election timeout
/// that would work.
pub fn describe_slow_links(seconds: f64) -> String {
    format!(
        "the links are too slow for the leader's lease (stop all nodes, and start them with Options::election_timeout {seconds}s)"
    )
}

/// A sentence that names the members whose states differ.
pub fn describe_differing(ids: &[NodeId]) -> String {
    let ids: Vec<_> = ids.iter().map(NodeId::to_string).collect();
    match &ids[..] {
        [id] => format!("the state of node {id} differs"),
        ids => format!("the states of nodes {} differ", ids.join(", ")),
    }
}

impl Survey<'_> {
    /// Sums up this survey.
    pub fn verdict(&self) -> Verdict {
        match self.log {
            Some(log) if log.removed => {
                Verdict::without_tolerance("unknown: this node was removed from the cluster")
            }
            Some(log) if log.members.is_empty() => {
                Verdict::without_tolerance("unknown: this node has not joined a cluster yet")
            }
            _ => Voters {
                survey: self,
                voters: self.voters().collect(),
            }
            .verdict(),
        }
    }
}

struct Voters<'a> {
    survey: &'a Survey<'a>,
    voters: Vec<NodeId>,
}

impl Voters<'_> {
    fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    fn majority_after_promotions(&self) -> usize {
        (self.voters.len() + self.survey.pending_promotions()) / 2 + 1
    }

    fn count(&self, counts: impl Fn(Option<HealthProblem>) -> bool) -> usize {
        let problems = self.voters.iter().map(|id| self.survey.problem(*id));
        problems.filter(|problem| counts(*problem)).count()
    }

    fn slow_links(&self) -> Option<String> {
        self.survey.needed_timeout_seconds.map(describe_slow_links)
    }

    /// A voter that responds, but does not help to elect a leader.
    fn waiting_copy(&self) -> Option<String> {
        self.survey.log?.waiting_copy().map(describe_waiting_copy)
    }

    /// The end of a verdict that lacks a majority because of full disks. It does not advise
    /// deletes, because they need the same majority.
    fn space_remedy(&self) -> String {
        let full = Some(HealthProblem::Trouble(Some(Cause::DiskFull)));
        let voters = self.voters.iter();
        let full_voters = voters.filter(|id| self.survey.problem(**id) == full);
        let nodes = Vec::from_iter(full_voters.map(|id| format!("node {id}")));
        if nodes.is_empty() {
            return String::new();
        }
        format!(
            "; free disk space on {}: even reads and deletes wait while the majority needs a full \
             node that has fallen behind",
            nodes.join(" and ")
        )
    }

    /// A sentence for each member with a problem, including those that do not vote, and for what
    /// the list of members does not show.
    fn problems(&self) -> Vec<String> {
        let describe = |id| Some(format!("node {id} {}", self.survey.problem(id)?));
        let mut problems: Vec<_> = self.survey.ids().filter_map(describe).collect();
        problems.extend(self.slow_links());
        let Some(log) = self.survey.log else {
            return problems;
        };
        for &id in &log.missing {
            match self.survey.member(id) {
                None => problems.push(format!(
                    "node {id} is missing (start it, or use Handle::remove_member)"
                )),
                Some(_) if self.survey.problem(id).is_none() => {
                    problems.push(format!("node {id} has not regained its vote"))
                }
                Some(_) => {}
            }
        }
        problems.extend(self.conditions(Scope::Announced));
        problems.extend(self.reasons_for_no_program());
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
                "{} (see Replicated::compare)",
                describe_differing(&log.differing)
            ));
        }
        // The sentences above are more precise, but no condition may depend on having one.
        if problems.is_empty() {
            return self.conditions(Scope::Observed);
        }
        problems
    }

    fn is_witness(&self, id: NodeId) -> bool {
        self.survey.report(id).is_some_and(|report| report.witness)
    }

    /// A witness or a paused node leads if no other voter can, but starts no program. A forgotten
    /// pause makes that last.
    fn reasons_for_no_program(&self) -> Vec<String> {
        let Some((leader, report)) = self.survey.leader() else {
            return Vec::new();
        };
        let member = self.survey.member(leader);
        let has = |condition| member.is_some_and(|status| status.conditions.contains(&condition));
        let lacks_program = has(Condition::NoProgram);
        if !(lacks_program || report.paused && has(Condition::ProgramDown)) {
            return Vec::new();
        }
        let witness = report
            .witness
            .then(|| format!("the program runs nowhere while node {leader}, a witness, leads"));
        let is_paused = |id: &&NodeId| self.survey.report(**id).is_some_and(|report| report.paused);
        let paused = self
            .voters
            .iter()
            .filter(is_paused)
            .filter(|id| !self.is_witness(**id) && (**id != leader || !lacks_program))
            .map(|id| format!("node {id} is paused (use Handle::unpause there)"));
        witness.into_iter().chain(paused).collect()
    }

    /// A sentence for each such condition. A member with a [`HealthProblem`] is left out, because
    /// that may be the cause.
    fn conditions(&self, scope: Scope) -> Vec<String> {
        let mut nodes = BTreeMap::<_, Vec<_>>::new();
        for member in self.survey.log.iter().flat_map(|log| &log.members) {
            let mut conditions = member.conditions.clone();
            conditions.retain(|_| self.survey.problem(member.id).is_none());
            conditions.retain(|condition| {
                *condition != Condition::NoProgram || !self.is_witness(member.id)
            });
            for condition in conditions
                .into_iter()
                .filter(|condition| condition.scope() == scope)
            {
                nodes
                    .entry(condition)
                    .or_default()
                    .push(member.id.to_string());
            }
        }
        let describe = |(condition, ids): (Condition, Vec<String>)| match &ids[..] {
            [id] => format!("node {id} {condition}"),
            ids => format!("each of nodes {} {condition}", ids.join(", ")),
        };
        nodes.into_iter().map(describe).collect()
    }

    fn verdict(&self) -> Verdict {
        let node = self.survey.node;
        let all = self.voters.len();
        let majority = self.majority();
        let silent = self.count(|problem| problem == Some(HealthProblem::Silent));
        let excluded = self.count(|problem| problem == Some(HealthProblem::Excluded));
        let responding = all - silent - excluded;
        let mut no_majority = format!(
            "unavailable, no majority: this node reaches {responding} of {all} voters, and needs {majority}"
        );
        // The operator can see that these nodes run, and needs to know why they do not count.
        if excluded > 0 {
            no_majority += &format!(": {}", self.problems().join("; "));
        }
        let Some((leader, report)) = self.survey.leader() else {
            return Verdict::without_tolerance(match self.silent_leader() {
                _ if responding < majority => no_majority,
                Some(id) => format!("unknown: the leader, node {id}, does not respond"),
                None => {
                    let cause = self.waiting_copy().or_else(|| self.slow_links());
                    let cause = cause.map(|cause| format!(", but {cause}"));
                    let cause = cause.unwrap_or_default();
                    format!("unavailable, no leader: {responding} of {all} voters respond{cause}")
                }
            });
        };
        let problems = self.problems().join("; ");
        let storing = self.count(|problem| {
            matches!(
                problem,
                None | Some(
                    HealthProblem::Behind
                        | HealthProblem::MissesVoters
                        | HealthProblem::CannotVote
                        | HealthProblem::Stopping
                )
            )
        });
        // The fault may be between this node and the silent ones.
        let may_commit =
            leader != node && report.voters_reachable >= majority && storing + silent >= majority;
        let remedy = self.space_remedy();
        Verdict::without_tolerance(match self.obstacle(leader) {
            _ if storing < majority && may_commit => {
                format!("unknown: the leader reaches a majority, but {problems}{remedy}")
            }
            _ if responding < majority => no_majority,
            _ if storing < majority => format!("unavailable for writes: {problems}{remedy}"),
            Some(cause) if leader == node => format!("unavailable for writes: {cause}"),
            Some(cause) => format!("unavailable for writes through this node: {cause}"),
            None => return self.tolerance(leader),
        })
    }

    /// A node that does not respond, but that others follow.
    fn silent_leader(&self) -> Option<NodeId> {
        let reports = self.survey.ids().filter_map(|id| self.survey.report(id));
        let mut leaders = reports.filter_map(|report| report.leader);
        leaders.find(|id| self.survey.report(*id).is_none())
    }

    /// Why writes do not commit although a majority seems to work. A follower's own trouble does
    /// not stop the others.
    fn obstacle(&self, leader: NodeId) -> Option<Cause> {
        let trouble = |id| self.survey.member(id).and_then(|member| member.trouble);
        let diagnosis = self.survey.log.and_then(|log| log.cannot_commit);
        let is_general =
            |cause: &Cause| *cause != Cause::NoLeader && Some(*cause) != trouble(self.survey.node);
        trouble(leader).or(diagnosis.filter(is_general))
    }

    /// The verdict for a cluster that commits. It survives a failure only if a majority remains,
    /// and someone in it may become the leader.
    fn tolerance(&self, leader: NodeId) -> Verdict {
        let is_successor = |id: &&NodeId| {
            **id != leader
                && self.survey.problem(**id).is_none()
                && self
                    .survey
                    .report(**id)
                    .is_some_and(|report| report.may_lead)
                && self
                    .survey
                    .member(**id)
                    .is_none_or(|status| !status.conditions.contains(&Condition::NoProgram))
        };
        let successors = self.voters.iter().filter(is_successor).count();
        let spare = self
            .count(|problem| problem.is_none())
            .saturating_sub(self.majority());
        // The leader also counts the voters that it does not name, and knows the latest membership.
        let assessed = self.survey.log.and_then(|log| log.spare_voters);
        let spare = assessed.map_or(spare, |assessed| assessed.min(spare));
        let mut problems = self.problems();
        if spare > 0 && self.misses_heartbeats() {
            return Verdict::without_tolerance(format!(
                "unknown: this node is out of touch with the leader, node {leader}: {}",
                problems.join("; ")
            ));
        }
        // A promotion can take effect before the operator acts on this verdict, and nobody knows
        // yet whether the new voter hears the others.
        let growth = self.majority_after_promotions() - self.majority();
        if spare > 0 && growth > 0 {
            problems.push("a joining node is about to enlarge the majority".to_owned());
        }
        let spare = spare.saturating_sub(growth);
        if successors < spare {
            problems.push("too few of the other voters may become the leader".to_owned());
        }
        let tolerates = spare.min(successors);
        let failures = match tolerates {
            0 => "no failure".to_owned(),
            1 => "1 failure".to_owned(),
            count => format!("{count} failures"),
        };
        let text = if problems.is_empty() {
            format!("healthy, tolerates {failures}")
        } else {
            format!("degraded, tolerates {failures}: {}", problems.join("; "))
        };
        Verdict { text, tolerates }
    }

    /// Without heartbeats, the node that was asked does not learn what the leader holds against the
    /// other voters.
    fn misses_heartbeats(&self) -> bool {
        let survey = self.survey;
        let node = self.survey.node;
        let impairment = survey.member(node).and_then(|status| status.doubt);
        survey.is_cut_off(node) || impairment == Some(Impairment::Unresponsive)
    }
}
