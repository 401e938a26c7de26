//! Decides which requests make up a membership change, and when it has ended.
//!
//! A leader takes one step for each request, and remembers nothing in between. So somebody has to repeat each request until it is done,
//! and then continue with the next one. A plan makes those decisions for a driver and for the `raft` binary, which only wait between the
//! steps. Every request is idempotent, so a new plan on any member resumes one that was interrupted.

use std::collections::VecDeque;

use raft_core::NodeId;

use super::admin::{Admin, MemberChange};
use super::change_error::ChangeError;
use super::report::stats::LogStatus;
use super::wire::goal::Step;

/// The remaining parts of a membership change. This is public for `raft-driver-mio` only, and may change in any release.
///
/// Until it [is done](ChangePlan::is_done), periodically pass the [next](ChangePlan::next) request to a member, and its reply to
/// [`replied`](ChangePlan::replied).
#[derive(Debug)]
pub struct ChangePlan {
    parts: VecDeque<Part>,
    waits_for: String,
}

#[derive(Debug)]
enum Part {
    Request(Admin),
    /// Adds `new` in the role that `old` has.
    Successor {
        old: NodeId,
        new: NodeId,
        address: String,
    },
}

fn change(change: MemberChange) -> Part {
    Part::Request(Admin::ChangeMembers(change))
}

impl ChangePlan {
    fn of<const N: usize>(parts: [Part; N]) -> ChangePlan {
        ChangePlan {
            parts: parts.into(),
            waits_for: "this member is busy, for example with an earlier change".to_owned(),
        }
    }

    /// Makes a node a voter.
    pub fn add_voter(id: NodeId, address: String) -> ChangePlan {
        ChangePlan::of([change(MemberChange::Add(id, address))])
    }

    /// Makes a node a read replica.
    pub fn add_read_replica(id: NodeId, address: String) -> ChangePlan {
        ChangePlan::of([Part::Request(Admin::AddLearner(id, address))])
    }

    /// Makes a member a permanent voter.
    pub fn promote(id: NodeId) -> ChangePlan {
        ChangePlan::of([Part::Request(Admin::Promote(id))])
    }

    /// Removes a member. It checks the id first, because the removal of a mistyped one would succeed.
    pub fn remove(id: NodeId) -> ChangePlan {
        ChangePlan::of([MemberChange::Known(id), MemberChange::Remove(id)].map(change))
    }

    /// Adds `new`, and then removes `old`. In this order, the cluster never has fewer working voters than before.
    pub fn replace(old: NodeId, new: NodeId, address: String) -> ChangePlan {
        ChangePlan::of([
            change(MemberChange::Known(old)),
            Part::Successor { old, new, address },
            change(MemberChange::Remove(old)),
        ])
    }

    /// Whether the change is complete.
    pub fn is_done(&self) -> bool {
        self.parts.is_empty()
    }

    /// Why it is not, as a sentence.
    pub fn waits_for(&self) -> &str {
        &self.waits_for
    }

    /// The request for the member `own`, which has the status `log`. `None` if the plan is done or has to wait. `responds` tells whether
    /// another node responds to that member now.
    ///
    /// # Errors
    ///
    /// The change cannot be finished on this member.
    pub fn next(
        &mut self,
        own: NodeId,
        log: Option<&LogStatus>,
        responds: impl FnOnce(NodeId) -> bool,
    ) -> Result<Option<Admin>, ChangeError> {
        let log = log.ok_or(ChangeError::NoLog)?;
        if log.removed {
            // The leader no longer responds to this member. But it learns of its removal only when that is committed.
            self.parts.retain(|part| !part.only_removes(own));
            return self.is_done().then_some(None).ok_or(ChangeError::Removed);
        }
        if log.members.is_empty() {
            self.waits_for =
                "this node has not joined its cluster yet: ask a member, or see Handle::status"
                    .to_owned();
            return Ok(None);
        }
        let request = match self.parts.front() {
            None => return Ok(None),
            Some(Part::Request(request)) => request.clone(),
            Some(Part::Successor { old, new, address }) => {
                let requests = succession(log, *old, *new, address.clone())?;
                self.parts.pop_front();
                for request in requests.into_iter().rev() {
                    self.parts.push_front(Part::Request(request));
                }
                return self.next(own, Some(log), responds);
            }
        };
        // For a while after a replica has stopped, the leader still takes it for caught up. As a voter, it would use up a tolerated failure.
        if let Admin::Promote(id) = request
            && log.members.iter().any(|it| it.id == id && !it.votes)
            && id != own
            && !responds(id)
        {
            self.waits_for = format!("node {id} does not respond to this member: start it");
            return Ok(None);
        }
        Ok(Some(request))
    }

    /// Takes the reply to the latest request.
    ///
    /// # Errors
    ///
    /// The change was refused.
    pub fn replied(&mut self, step: Step) -> Result<(), ChangeError> {
        match step {
            Step::Done => {
                self.parts.pop_front();
                self.waits_for = "its next step has not been taken".to_owned();
            }
            Step::Waiting(reason) => self.waits_for = reason,
            Step::Refused(reason) => return Err(ChangeError::of_refusal(reason)),
        }
        Ok(())
    }
}

impl Part {
    fn only_removes(&self, id: NodeId) -> bool {
        matches!(self, Part::Request(Admin::ChangeMembers(MemberChange::Known(it) | MemberChange::Remove(it))) if *it == id)
    }
}

/// The requests that give `new` the role of `old`.
fn succession(
    log: &LogStatus,
    old: NodeId,
    new: NodeId,
    address: String,
) -> Result<Vec<Admin>, ChangeError> {
    // The addition would find the id in place, and the removal would leave the cluster without the node.
    if new == old {
        let highest = log.members.iter().map(|it| it.id).fold(old, NodeId::max);
        return Err(ChangeError::ReplacesItself(NodeId(
            highest.0.saturating_add(1),
        )));
    }
    let find = |id| log.members.iter().find(|it| it.id == id);
    // When a change is repeated, the old node may be gone already.
    if find(old).or(find(new)).is_some_and(|it| it.learner) {
        return Ok(vec![Admin::AddLearner(new, address)]);
    }
    let mut requests = vec![Admin::ChangeMembers(MemberChange::Add(new, address))];
    // With automatic scaling, the successor of a permanent voter would otherwise be an extra node.
    if find(old).map_or(log.missing.contains(&old), |it| !it.extra) {
        requests.push(Admin::Promote(new));
    }
    Ok(requests)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::report::stats::MemberStatus;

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
    fn replacement(log: &LogStatus) -> Vec<Admin> {
        let mut plan = ChangePlan::replace(OLD, NEW, "a".to_owned());
        let mut requests = Vec::new();
        while !plan.is_done() {
            let request = plan.next(OWN, Some(log), |_| true);
            assert_eq!(plan.replied(Step::Waiting("a reason".to_owned())), Ok(()));
            assert_eq!(plan.waits_for(), "a reason");
            assert_eq!(plan.next(OWN, Some(log), |_| true), request);
            assert_eq!(plan.replied(Step::Done), Ok(()));
            requests.extend(request.expect("no error"));
        }
        requests
    }

    #[test]
    fn a_replacement_gets_the_role_of_the_old_node_before_that_is_removed() {
        let add = Admin::ChangeMembers(MemberChange::Add(NEW, "a".to_owned()));
        let as_permanent = vec![add.clone(), Admin::Promote(NEW)];
        let as_replica = vec![Admin::AddLearner(NEW, "a".to_owned())];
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
            expected.insert(0, Admin::ChangeMembers(MemberChange::Known(OLD)));
            expected.push(Admin::ChangeMembers(MemberChange::Remove(OLD)));
            assert_eq!(replacement(&log), expected);
        }
    }

    #[test]
    fn a_read_replica_is_promoted_only_while_it_responds() {
        let (mut plan, log) = (ChangePlan::promote(NEW), log(read_replica(NEW)));
        assert_eq!(plan.next(OWN, Some(&log), |_| false), Ok(None));
        assert!(plan.waits_for().contains("node 3 does not respond"));
        let promote = Ok(Some(Admin::Promote(NEW)));
        assert_eq!(plan.next(OWN, Some(&log), |id| id == NEW), promote);
        assert_eq!(plan.next(NEW, Some(&log), |_| false), promote);
    }

    #[test]
    fn a_node_that_has_not_joined_waits_and_a_removed_one_finishes_only_its_own_removal() {
        let mut plan = ChangePlan::remove(OWN);
        assert_eq!(
            plan.next(OWN, Some(&LogStatus::default()), |_| true),
            Ok(None)
        );
        assert!(!plan.is_done() && plan.waits_for().contains("has not joined"));

        let removed = LogStatus {
            removed: true,
            ..log(voter(OLD))
        };
        assert_eq!(plan.next(OWN, Some(&removed), |_| true), Ok(None));
        assert!(plan.is_done());
        for mut plan in [
            ChangePlan::remove(OLD),
            ChangePlan::replace(OWN, NEW, "a".to_owned()),
        ] {
            assert_eq!(
                plan.next(OWN, Some(&removed), |_| true),
                Err(ChangeError::Removed)
            );
        }
    }
}
