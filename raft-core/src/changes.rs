//! Membership changes, one server at a time (thesis chapter 4).
//!
//! The leader accepts a change only if the majorities of all configurations that can be in use at
//! once overlap, and if the new configuration can still commit entries.

use rand_core::Rng;

use crate::action::Actions;
use crate::membership::{Change, ChangeRefusal, Membership};
use crate::raft::Raft;
use crate::replication;
use crate::report::Report;
use crate::role::Role;
use crate::types::LogPosition;

pub(crate) fn change_members(
    raft: &mut Raft<impl Rng>,
    change: Change,
    since: Option<LogPosition>,
    actions: &mut Actions,
) {
    let checked = check_change(raft, change, since);
    let result = checked.and_then(|()| {
        let appended = replication::lead_entries(raft, 1, Some(change), actions);
        appended.map_err(|_| ChangeRefusal::LogFull)
    });
    if let Err(reason) = result {
        actions.report(Report::ChangeRefused { reason });
    }
}

/// Checks that a change is safe now, and that it leaves a majority that can commit.
pub(crate) fn check_change(
    raft: &Raft<impl Rng>,
    change: Change,
    since: Option<LogPosition>,
) -> Result<(), ChangeRefusal> {
    let (Role::Leader(leader), Some(log)) = (&raft.state.role, &raft.state.log) else {
        return Err(ChangeRefusal::NotLeader);
    };
    let Some(replication) = &leader.replication else {
        return Err(ChangeRefusal::NotLeader);
    };
    let members = &raft.state.membership;
    if leader.is_transferring() {
        return Err(ChangeRefusal::Transferring);
    }
    // A new leader must first commit an entry of its own term. Otherwise it and an earlier leader
    // could each change the membership by one server, and the majorities of the two results need
    // not overlap.
    if log.commit < replication.first {
        return Err(ChangeRefusal::TooEarly);
    }
    if members.since() > log.commit {
        return Err(ChangeRefusal::Pending);
    }
    if since.is_some_and(|since| since != members.entry()) {
        return Err(ChangeRefusal::Outdated);
    }
    members.check(change)?;
    if change.id() == raft.config.id {
        return Err(ChangeRefusal::Leader);
    }
    let mut changed = members.clone();
    let slot = changed.apply(change, log.last());
    let recent = raft.recent_round();
    if let Change::Promote(_) = change
        && !leader.has_caught_up(slot, recent)
    {
        return Err(ChangeRefusal::Behind);
    }
    let alive = |slot| {
        leader
            .answered
            .get(slot)
            .is_some_and(|round| *round >= recent)
    };
    let keeps_up =
        |members: &Membership| members.reached(|slot| leader.has_caught_up(Some(slot), recent));
    // Without a majority of live voters, the cluster could not even undo the change. If the new
    // majority depended on a voter that still has to catch up, all commits would stall until it
    // has.
    if !changed.reached(alive) || (keeps_up(members) && !keeps_up(&changed)) {
        return Err(ChangeRefusal::NoMajority);
    }
    Ok(())
}
