//! A leader's commit index: how it rises, how followers learn of it, and the end of a leadership that commits nothing.

use rand_core::Rng;

use crate::action::{Actions, LogAction};
use crate::message::{AppendEntries, Message};
use crate::raft::Raft;
use crate::removed;
use crate::report::{LostReason, TransitionReason};
use crate::role::{Part, Role, SendMode};
use crate::types::LogIndex;

/// Figure 2, leaders: "If there exists an N such that N > commitIndex, a majority of matchIndex\[i\] >= N, and
/// log\[N\].term == currentTerm: set commitIndex = N (sections 5.3, 5.4)."
pub(crate) fn advance_commit(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let replication = raft.state.role.replication_mut();
    let (Some(log), Some(replication)) = (raft.state.log.as_deref_mut(), replication) else {
        return;
    };
    let progress = &replication.progress;
    let matched = |slot: usize| progress.get(slot).map_or(LogIndex(0), |it| it.matched);
    let index = raft.state.membership.reached_above(log.commit, matched);
    // All entries from the first of this leadership on are of the current term.
    if index < replication.first {
        return;
    }
    let earlier = log.commit;
    let Some(through) = log.commit_to(index) else {
        return;
    };
    let prev_log = log.last();
    replication.break_silence(raft.state.round);
    // Before any message that tells the commit index: nobody sees an entry before the leader's own readers.
    actions.log(LogAction::Commit { through });
    let notice = AppendEntries {
        prev_log,
        ..raft.append_entries()
    };
    let Role::Leader(leader) = &mut raft.state.role else {
        return;
    };
    let followers = leader.followers(&raft.state.membership);
    let Some(replication) = &mut leader.replication else {
        return;
    };
    for slot in followers.slots() {
        let to = raft.state.membership.in_slot(slot);
        let (Some(to), Some(progress)) = (to, replication.progress.get_mut(slot)) else {
            return;
        };
        progress.knows_commit = false;
        if progress.mode == SendMode::Stream && progress.next > prev_log.index {
            actions.send(to, Message::AppendEntries(notice));
        }
    }
    let changed = raft.state.membership.since();
    if earlier < changed && changed <= through.index {
        removed::removal_committed(raft, actions);
    }
}

/// Whether entries have waited for two election timeouts, and no majority has said anything about its log. Heartbeats
/// alone would keep a leader that can commit nothing, and its followers could not elect another.
///
/// The time doubles with each leadership that ends so, because a large entry on a slow line must arrive some time.
pub(crate) fn log_stalled(raft: &mut Raft<impl Rng>) -> bool {
    let replication = raft.state.role.replication_mut();
    let (Some(log), Some(replication)) = (&raft.state.log, replication) else {
        return false;
    };
    let last = log.last().index;
    let mut heard = replication.heard;
    for (slot, progress) in replication.progress.iter().enumerate() {
        // Whoever has all entries is not asked any more.
        if progress.matched == last {
            heard = heard.with(slot);
        }
    }
    if raft.state.membership.is_majority(heard) {
        replication.break_silence(raft.state.round);
    }
    let silent = raft
        .state
        .round
        .0
        .saturating_sub(replication.silent_since.0);
    let patience = u64::from(raft.config.rounds_in_timeout) << (1 + log.stalls.min(16));
    last > log.commit && silent > patience
}

/// Gives up a leadership that commits nothing.
pub(crate) fn give_up_stalled(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    if let Some(log) = &mut raft.state.log {
        log.stalls = log.stalls.saturating_add(1);
    }
    raft.lose_leadership(LostReason::LogStalled, actions);
    raft.become_follower(Part::LeaderAlive, actions);
    raft.transition(TransitionReason::LogStalled, actions);
}
