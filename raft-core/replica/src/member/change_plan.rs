//! Decides which goals make up a membership change, and when it has ended.
//!
//! A leader takes one step for each request, and remembers nothing in between. So the progress is a
//! value: a member takes one step of a plan, and returns the rest to its driver, which only
//! supplies the time. Every goal is idempotent, so a new plan on any member resumes one that was
//! interrupted.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use super::change_error::ChangeError;
use super::status::report::stats::LogStatus;
use super::wire::goal::{MemberChange, Step};

/// The remaining parts of a membership change.
///
/// Until it [is done](ChangePlan::is_done), periodically pass it to a member as
/// [`Admin::Change`](super::Admin::Change).
///
/// A client of the control socket sends it to a node that may run another release. A node rejects a
/// plan that it cannot read completely.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangePlan {
    goals: VecDeque<MemberChange>,
    /// A node and its replacement, until that has been given the same role.
    succession: Option<(NodeId, NodeId)>,
    /// The goal that the latest step has reached.
    reached: Option<MemberChange>,
    /// A request omits this, because its length is limited.
    #[serde(skip_serializing, default = "next_step")]
    waits_for: String,
    /// The member that took the latest step, and the time on its clock.
    pub(super) stepped: Option<(NodeId, Duration)>,
}

fn next_step() -> String {
    "its next step has not been taken".to_owned()
}

impl ChangePlan {
    fn of<const N: usize>(goals: [MemberChange; N]) -> ChangePlan {
        ChangePlan {
            goals: goals.into(),
            succession: None,
            reached: None,
            waits_for: "this member is busy, for example with an earlier change".to_owned(),
            stepped: None,
        }
    }

    /// Makes a node a voter.
    pub fn add_voter(id: NodeId, address: String) -> ChangePlan {
        ChangePlan::of([MemberChange::Add(id, address)])
    }

    /// Makes a node a read replica.
    pub fn add_read_replica(id: NodeId, address: String) -> ChangePlan {
        ChangePlan::of([MemberChange::AddLearner(id, address)])
    }

    /// Makes a member a permanent voter.
    pub fn promote(id: NodeId) -> ChangePlan {
        ChangePlan::of([MemberChange::Promote(id)])
    }

    /// Removes a member. It checks the id first, because the removal of a mistyped one would
    /// succeed.
    pub fn remove(id: NodeId) -> ChangePlan {
        ChangePlan::of([MemberChange::Known(id), MemberChange::Remove(id)])
    }

    /// Adds `new`, and then removes `old`. In this order, the cluster never has fewer working
    /// voters than before.
    pub fn replace(old: NodeId, new: NodeId, address: String) -> ChangePlan {
        ChangePlan {
            succession: Some((old, new)),
            ..ChangePlan::of([
                MemberChange::Known(old),
                MemberChange::Add(new, address),
                MemberChange::Remove(old),
            ])
        }
    }

    /// Whether the change is complete.
    pub fn is_done(&self) -> bool {
        self.goals.is_empty()
    }

    /// The part of the plan that the latest step has completed.
    pub fn completed(&self) -> Option<&MemberChange> {
        self.reached.as_ref()
    }

    /// Whether nothing but a removal is left.
    pub fn only_removes(&self) -> bool {
        self.succession.is_none() && matches!(self.goals.front(), Some(MemberChange::Remove(_)))
    }

    /// Why the change is not complete yet, as a sentence.
    pub fn waits_for(&self) -> &str {
        &self.waits_for
    }

    /// The goal for the member `own`, which has the status `log`. `None` if the plan is done or has
    /// to wait. `responds` tells whether another node responds to that member now.
    pub(super) fn goal(
        &mut self,
        own: NodeId,
        log: Option<&LogStatus>,
        responds: impl FnOnce(NodeId) -> bool,
    ) -> Result<Option<MemberChange>, ChangeError> {
        self.reached = None;
        let goal = self.first_goal(own, log)?;
        // For a while after a read replica has stopped, the leader still takes it for caught up. As
        // a voter, it would use up a tolerated failure.
        if let (Some(MemberChange::Promote(id)), Some(log)) = (&goal, log)
            && log
                .members
                .iter()
                .any(|status| status.id == *id && !status.votes)
            && *id != own
            && !responds(*id)
        {
            self.waits_for = format!("node {id} does not respond to this member: start it");
            return Ok(None);
        }
        Ok(goal)
    }

    fn first_goal(
        &mut self,
        own: NodeId,
        log: Option<&LogStatus>,
    ) -> Result<Option<MemberChange>, ChangeError> {
        let log = log.ok_or(ChangeError::NoLog)?;
        if log.removed {
            // The leader no longer responds to this member. But it learns of its removal only when
            // that is committed.
            self.goals.retain(|change| {
                ![MemberChange::Known(own), MemberChange::Remove(own)].contains(change)
            });
            return self.is_done().then_some(None).ok_or(ChangeError::Removed);
        }
        if log.members.is_empty() {
            self.waits_for =
                "this node has not joined its cluster yet: ask a member, or see Handle::status"
                    .to_owned();
            return Ok(None);
        }
        let Some((old, new)) = self.succession else {
            return Ok(self.goals.front().cloned());
        };
        let find = |id| log.members.iter().find(|status| status.id == id);
        match self.goals.front() {
            // The addition would find the id in place, and the removal would leave the cluster
            // without the node.
            Some(MemberChange::Add(..)) if new == old => {
                let highest = log
                    .members
                    .iter()
                    .map(|status| status.id)
                    .fold(old, NodeId::max);
                return Err(ChangeError::ReplacesItself(NodeId(
                    highest.0.saturating_add(1),
                )));
            }
            // When a change is repeated, the old node may be gone already.
            Some(MemberChange::Add(_, address))
                if find(old).or(find(new)).is_some_and(|status| status.learner) =>
            {
                self.goals[0] = MemberChange::AddLearner(new, address.clone());
            }
            // A member that lagged has caught up with the addition by now, so it knows the role of
            // the old node. With automatic scaling, the successor of a permanent voter would
            // otherwise be an extra node.
            Some(MemberChange::Remove(_)) => {
                self.succession = None;
                if find(old).map_or(log.missing.contains(&old), |status| {
                    !status.extra && !status.learner
                }) {
                    self.goals.push_front(MemberChange::Promote(new));
                }
                return Ok(None);
            }
            _ => {}
        }
        Ok(self.goals.front().cloned())
    }

    /// Takes the state of the latest [`goal`](Self::goal).
    pub(super) fn on_state(&mut self, state: Step) -> Result<(), ChangeError> {
        match state {
            Step::Done => {
                self.reached = self.goals.pop_front();
                self.waits_for = next_step();
            }
            Step::Waiting(reason) => self.waits_for = reason,
            // The remedy for an addition would have the operator empty a healthy voter.
            Step::Refused(ChangeError::IsVoter(id)) if self.succession.is_some() => {
                let text =
                    format!("node {id} is a voter already: give the new read replica an unused id");
                return Err(ChangeError::Refused(text));
            }
            Step::Refused(error) => return Err(error),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::member::status::report::stats::MemberStatus;

    const OWN: NodeId = NodeId(1);
    const OLD: NodeId = NodeId(2);
    const NEW: NodeId = NodeId(3);

    fn voter(id: NodeId) -> MemberStatus {
        MemberStatus {
            id,
            votes: true,
            learner: false,
            extra: false,
            address: None,
            lacks: None,
            caught_up: None,
            doubt: None,
            conditions: Default::default(),
            trouble: None,
            cannot_export: false,
        }
    }

    fn read_replica(id: NodeId) -> MemberStatus {
        MemberStatus {
            votes: false,
            learner: true,
            ..voter(id)
        }
    }

    fn log(other: MemberStatus) -> LogStatus {
        LogStatus {
            members: vec![voter(OWN), other],
            ..LogStatus::default()
        }
    }

    /// The requests of a replacement, each of which has to wait once.
    fn replacement(log: &LogStatus) -> Vec<MemberChange> {
        let mut plan = ChangePlan::replace(OLD, NEW, "a".to_owned());
        let mut requests = Vec::new();
        while !plan.is_done() {
            let request = plan.first_goal(OWN, Some(log));
            if request == Ok(None) {
                continue;
            }
            assert_eq!(plan.on_state(Step::Waiting("a reason".to_owned())), Ok(()));
            assert_eq!(plan.waits_for(), "a reason");
            assert_eq!(plan.first_goal(OWN, Some(log)), request);
            assert_eq!(plan.on_state(Step::Done), Ok(()));
            requests.extend(request.expect("no error"));
        }
        requests
    }

    #[test]
    fn a_replacement_gets_the_role_of_the_old_node_before_that_is_removed() {
        let add = MemberChange::Add(NEW, "a".to_owned());
        let as_permanent = vec![add.clone(), MemberChange::Promote(NEW)];
        let as_replica = vec![MemberChange::AddLearner(NEW, "a".to_owned())];
        let extra = MemberStatus {
            extra: true,
            ..voter(OLD)
        };
        let missing = LogStatus {
            missing: vec![OLD],
            ..log(voter(NodeId(9)))
        };
        for (log, mut expected) in [
            (log(voter(OLD)), as_permanent.clone()),
            (missing, as_permanent),
            (log(extra), vec![add]),
            (log(read_replica(OLD)), as_replica.clone()),
            (log(read_replica(NEW)), as_replica),
        ] {
            expected.insert(0, MemberChange::Known(OLD));
            expected.push(MemberChange::Remove(OLD));
            assert_eq!(replacement(&log), expected);
        }
    }

    #[test]
    fn a_member_that_had_missed_a_promotion_still_makes_the_replacement_a_voter() {
        let mut plan = ChangePlan::replace(OLD, NEW, "a".to_owned());
        for _ in 0..2 {
            assert_matches!(
                plan.first_goal(OWN, Some(&log(read_replica(OLD)))),
                Ok(Some(_))
            );
            assert_eq!(plan.on_state(Step::Done), Ok(()));
        }
        let goals = [(); 2].map(|()| plan.first_goal(OWN, Some(&log(voter(OLD)))));
        assert_eq!(goals, [Ok(None), Ok(Some(MemberChange::Promote(NEW)))]);
    }

    #[test]
    fn a_voter_that_is_named_as_a_replacement_is_not_to_be_emptied() {
        let refusal = Step::Refused(ChangeError::IsVoter(NEW));
        let error = ChangePlan::replace(OLD, NEW, "a".to_owned()).on_state(refusal);
        assert!(error.is_err_and(|error| error.to_string().ends_with("an unused id")));
    }

    #[test]
    fn a_node_that_has_not_joined_waits_and_a_removed_one_finishes_only_its_own_removal() {
        let mut plan = ChangePlan::remove(OWN);
        assert_eq!(plan.first_goal(OWN, Some(&LogStatus::default())), Ok(None));
        assert!(!plan.is_done() && plan.waits_for().contains("has not joined"));

        let removed = LogStatus {
            removed: true,
            ..log(voter(OLD))
        };
        assert_eq!(plan.first_goal(OWN, Some(&removed)), Ok(None));
        assert!(plan.is_done());
        for mut plan in [
            ChangePlan::remove(OLD),
            ChangePlan::replace(OWN, NEW, "a".to_owned()),
        ] {
            assert_eq!(
                plan.first_goal(OWN, Some(&removed)),
                Err(ChangeError::Removed)
            );
        }
    }
}
