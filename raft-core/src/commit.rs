//! Advances the leader's commit index and announces it to the followers. Also makes a leader step
//! down when it can send heartbeats but cannot commit.

use rand_core::Rng;

use crate::action::{Actions, LogAction};
use crate::message::AppendEntries;
use crate::raft::Raft;
use crate::report::{LostReason, TransitionReason};
use crate::role::{Part, Role};
use crate::types::{LogIndex, LogPosition, NodeId};
use crate::{removed, replication};

/// Figure 2, leaders: "If there exists an N such that N > commitIndex, a majority of
/// matchIndex\[i\] >= N, and log\[N\].term == currentTerm: set commitIndex = N (sections 5.3,
/// 5.4)."
pub(crate) fn advance_commit(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let replication = raft.state.role.replication_mut();
    let (Some(log), Some(replication)) = (raft.state.log.as_deref_mut(), replication) else {
        return;
    };
    let progress = &replication.progress;
    let matched = |slot: usize| {
        progress
            .get(slot)
            .map_or(LogIndex(0), |progress| progress.matched)
    };
    let index = raft.state.membership.reached_above(log.commit, matched);
    // Only entries of the current term are committed by counting replicas (Figure 8). They start at
    // `first`.
    if index < replication.first {
        return;
    }
    let earlier = log.commit;
    let Some(through) = log.commit_to(index) else {
        return;
    };
    let prev_log = log.last();
    replication.reset_stall_timeout(raft.state.round);
    // The commit precedes every message that announces it, so that no follower exposes an entry
    // before the leader's own readers can see it.
    actions.log(LogAction::Commit { through });
    let changed = raft.state.membership.since();
    let commits_change = earlier < changed && changed <= through.index;
    let is_first = earlier < replication.first;
    // While later entries are uncommitted, another commit will follow soon, so this one usually
    // needs no message of its own.
    let notifies_all = commits_change
        || is_first
        || actions
            .notices
            .as_ref()
            .is_none_or(|notices| !notices.on_request && through == prev_log);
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
        let notices = actions.notices.as_ref();
        let notifies =
            notifies_all || notices.is_some_and(|notices| notices.is_awaited(slot, through.index));
        if notifies && progress.was_sent(prev_log.index) {
            actions.send_entries(slot, to, notice);
        }
    }
    if is_first {
        replication::release_learners(raft, actions);
    }
    if commits_change {
        removed::removal_committed(raft, actions);
    }
}

/// Commits an entry that the driver knows to be committed, for example from before a restart. If
/// the log contains this entry, it matches the committed log up to that entry (the Log Matching
/// Property, section 5.3).
pub(crate) fn restore(raft: &mut Raft<impl Rng>, position: LogPosition, actions: &mut Actions) {
    let log = raft.state.log.as_mut().filter(|log| log.holds(position));
    if let Some(through) = log.and_then(|log| log.commit_to(position.index)) {
        actions.log(LogAction::Commit { through });
    }
}

/// Sends a follower the commit index, if it has been sent the whole log.
pub(crate) fn notify(raft: &mut Raft<impl Rng>, to: NodeId, actions: &mut Actions) {
    let notice = AppendEntries {
        prev_log: raft.state.last_log(),
        ..raft.append_entries()
    };
    let (Some(slot), Some(replication)) =
        (raft.slot_of_peer(to), raft.state.role.replication_mut())
    else {
        return;
    };
    let progress = replication.progress.get(slot);
    if progress.is_some_and(|progress| progress.was_sent(notice.end())) {
        actions.send_entries(slot, to, notice);
    }
}

/// Whether uncommitted entries have waited for two election timeouts without `AppendEntries`
/// responses from a majority. Without this check, heartbeats would keep a leader in office that
/// cannot commit, and its followers could not elect another.
///
/// The timeout doubles each time this node steps down for this reason, so that a large entry on a
/// slow link eventually gets through.
pub(crate) fn log_stalled(raft: &mut Raft<impl Rng>) -> bool {
    let replication = raft.state.role.replication_mut();
    let (Some(log), Some(replication)) = (&raft.state.log, replication) else {
        return false;
    };
    let last = log.last().index;
    let mut heard = replication.heard;
    for (slot, progress) in replication.progress.iter().enumerate() {
        // A follower that has all entries receives no requests, so its silence is not a sign of a
        // stall.
        if progress.matched == last {
            heard = heard.with(slot);
        }
    }
    if raft.state.membership.is_majority(heard) {
        replication.reset_stall_timeout(raft.state.round);
    }
    let silent = raft
        .state
        .round
        .0
        .saturating_sub(replication.silent_since.0);
    let stall_timeout = u64::from(raft.config.rounds_in_timeout) << (1 + log.stalls.min(16));
    last > log.commit && silent > stall_timeout + u64::from(raft.sync_rounds)
}

/// Steps down because this leader cannot commit.
pub(crate) fn step_down_stalled(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    if let Some(log) = &mut raft.state.log {
        log.stalls = log.stalls.saturating_add(1);
    }
    raft.lose_leadership(LostReason::LogStalled, actions);
    raft.become_follower(Part::LeaderAlive, actions);
    raft.transition(TransitionReason::LogStalled, actions);
}
