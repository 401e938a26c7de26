//! Log compaction and snapshot installation (section 7).
//!
//! The driver creates and transfers snapshots. The core only tracks their positions, and ensures
//! that installing one never discards a committed entry that it does not cover.

use rand_core::Rng;

use crate::action::{Actions, LogAction};
use crate::log::Log;
use crate::membership::Membership;
use crate::raft::Raft;
use crate::report::TransitionReason;
use crate::role::{Part, Role};
use crate::types::{LogIndex, LogPosition};

/// Drops the metadata of entries that the driver is about to delete. Followers that still need them
/// are offered a snapshot.
pub(crate) fn compact(raft: &mut Raft<impl Rng>, through: LogIndex) {
    let Some(log) = &mut raft.state.log else {
        return;
    };
    let Some(position) = log.position(through).filter(|_| through <= log.commit) else {
        return;
    };
    log.compact(position, &raft.state.membership);
    if let Some(replication) = raft.state.role.replication_mut() {
        for progress in &mut replication.progress {
            if progress.next <= through {
                progress.offer_snapshot(log);
            }
        }
    }
}

/// Handles a received snapshot. It is ignored if its last entry is already committed here, only
/// advances the commit index if the log contains that entry, and otherwise replaces the log.
pub(crate) fn snapshot_received(
    raft: &mut Raft<impl Rng>,
    position: LogPosition,
    members: Membership,
    actions: &mut Actions,
) {
    let Some(log) = &mut raft.state.log else {
        return;
    };
    let old = log.has_base && position.index <= log.commit;
    let impossible = position.index == LogIndex(u64::MAX) || members.since() > position.index;
    if old || impossible {
        return;
    }
    // The log must not have a higher term than the hard state, or the node could not be restored.
    if position.term > raft.state.hard.current_term {
        raft.learn_term(position.term, actions);
    }
    match raft.state.role {
        // A leader has all committed entries.
        Role::Leader(_) => return,
        // The snapshot may change the membership, which would invalidate the votes counted so far.
        Role::PreCandidate(_) | Role::Candidate(_) => {
            raft.become_follower(Part::LeaderLost, actions);
            raft.transition(TransitionReason::SnapshotReceived, actions);
        }
        Role::Follower(_) => {}
    }
    let Some(log) = &mut raft.state.log else {
        return;
    };
    if log.has_base && log.holds(position) {
        if let Some(through) = log.commit_to(position.index) {
            actions.log(LogAction::Commit { through });
        }
        return;
    }
    raft.state.membership = members;
    **log = Log::behind(position, true);
    actions.log(LogAction::InstallSnapshot { position });
}
