//! Changes of members, one server at a time (thesis chapter 4).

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

/// Whether a change is safe now, and leaves a majority that can commit.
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
    // Otherwise two leaders could change the members by one server each, and their majorities need not overlap.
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
    if change == Change::Remove(raft.config.id) {
        return Err(ChangeRefusal::Leader);
    }
    let mut changed = members.clone();
    let slot = changed.apply(change, log.last());
    let recent = raft.recent_round();
    if let Change::Promote(_) = change {
        if !leader.has_caught_up(slot, recent) {
            return Err(ChangeRefusal::Behind);
        }
    }
    let alive = |slot| leader.answered.get(slot).is_some_and(|it| *it >= recent);
    let keeps_up =
        |members: &Membership| members.reached(|slot| leader.has_caught_up(Some(slot), recent));
    // A majority of dead voters could never be repaired. A majority that needs a snapshot would stop all commits.
    if !changed.reached(alive) || (keeps_up(members) && !keeps_up(&changed)) {
        return Err(ChangeRefusal::NoMajority);
    }
    Ok(())
}
