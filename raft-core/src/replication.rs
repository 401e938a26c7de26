//! The leader's side of log replication: sections 5.3 and 5.4. The core decides which ranges of the
//! log to send, and the driver transports their content.
//!
//! Entries are pipelined, with at most `Options::window` of them unacknowledged per follower. There
//! are no retransmission timers: each round of heartbeats probes the followers that lag.

use alloc::boxed::Box;

use rand_core::Rng;

use crate::action::{Actions, Append, LogAction};
use crate::log::Entries;
use crate::membership::{Change, MemberSet};
use crate::message::{AppendEntries, AppendEntriesResponse, AppendResult};
use crate::raft::Raft;
use crate::report::{DropReason, ProposalRefusal};
use crate::role::{Progress, Replication, Role, SendMode};
use crate::types::{LogIndex, NodeId, Round};
use crate::{commit, transfer};

/// A message holds entries of only one term, so catching up over many short terms takes many
/// messages. This bounds the output of one step, and later responses trigger the rest.
const MAX_MESSAGES_PER_STEP: usize = 8;

/// A new leader appends an entry at once. Section 8: "Raft handles this by having each leader
/// commit a blank no-op entry into the log at the start of its term."
///
/// This entry also serves as the first probe of each follower's log.
pub(crate) fn begin_replication(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let (Some(log), Role::Leader(leader)) = (&raft.state.log, &mut raft.state.role) else {
        return;
    };
    let first = log.last().index.next();
    let slots = 0..raft.state.membership.slots();
    if let Some(notices) = &mut actions.notices {
        slots.clone().for_each(|slot| notices.reset(slot));
    }
    leader.replication = Some(Box::new(Replication {
        // "Initialized to leader last log index + 1."
        progress: slots.map(|_| Progress::new(first)).collect(),
        first,
        silent_since: raft.state.round,
        heard: MemberSet::default(),
        went_back: MemberSet::default(),
        marks: [first; 2],
        marked_at: raft.state.round,
        pending_transfer: None,
    }));
    // This fails only if the log has run out of indexes, in which case the leader can commit
    // nothing anyway.
    let _ = lead_entries(raft, 1, None, actions);
}

/// Figure 2, leaders: "If command received from client: append entry to local log".
#[inline]
pub(crate) fn propose(
    raft: &mut Raft<impl Rng>,
    count: u32,
    actions: &mut Actions,
) -> Result<(), ProposalRefusal> {
    let result = match proposal_refusal(raft) {
        Some(reason) => Err(reason),
        None => lead_entries(raft, count, None, actions),
    };
    debug_assert_eq!(raft.state.check(&raft.config), Ok(()));
    result
}

/// The reason why a proposal would be refused now, if there is one.
pub(crate) fn proposal_refusal(raft: &Raft<impl Rng>) -> Option<ProposalRefusal> {
    let (Role::Leader(leader), Some(log)) = (&raft.state.role, &raft.state.log) else {
        return Some(ProposalRefusal::NotLeader);
    };
    let waiting = log.last().index.0.saturating_sub(log.commit.0);
    if leader.is_transferring() {
        Some(ProposalRefusal::Transferring)
    } else if waiting >= u64::from(raft.config.uncommitted) {
        Some(ProposalRefusal::TooManyUncommitted)
    } else {
        None
    }
}

/// Appends entries to the leader's log and sends them, so that the leader and its followers write
/// in parallel.
pub(crate) fn lead_entries(
    raft: &mut Raft<impl Rng>,
    count: u32,
    change: Option<Change>,
    actions: &mut Actions,
) -> Result<(), ProposalRefusal> {
    let term = raft.state.hard.current_term;
    let members = &mut raft.state.membership;
    let log = raft.state.log.as_deref_mut();
    let (Some(log), Role::Leader(leader)) = (log, &mut raft.state.role) else {
        return Err(ProposalRefusal::NotLeader);
    };
    let Some(replication) = leader.replication.as_deref_mut() else {
        return Err(ProposalRefusal::NotLeader);
    };
    if count == 0 {
        return Ok(());
    }
    let entries = Entries { term, count };
    let prev_log = log.last();
    if log.append(entries, change, members).is_err() {
        return Err(ProposalRefusal::LogFull);
    }
    if prev_log.index == log.commit {
        replication.reset_stall_timeout(raft.state.round);
    }
    if let Some(own) = replication.progress.get_mut(usize::from(leader.own)) {
        own.matched = log.last().index;
        own.next = own.matched.next();
    }
    let begins = replication.first == prev_log.index.next();
    if let Some(change) = change {
        change_followers(raft, change, actions);
    }
    let append = LogAction::Append(Append {
        after: prev_log.index,
        entries,
        change,
    });
    if actions.writes_first() {
        actions.log(append);
    }
    let message = AppendEntries {
        prev_log,
        entries,
        change,
        ..raft.append_entries()
    };
    for slot in send_new(raft, &message, actions).slots() {
        if begins {
            probe(raft, slot, true, actions);
        } else {
            replicate(raft, slot, actions);
        }
    }
    if !actions.writes_first() {
        actions.log(append);
    }
    // No follower has the new entries yet. So the commit index can advance only if the leader alone
    // is a majority, or if the membership has just changed.
    if change.is_some() || raft.state.membership.majority() == 1 {
        commit::advance_commit(raft, actions);
    }
    Ok(())
}

/// Tries to add `count` entries to the proposal of the latest step, which succeeds if they fit into
/// the followers' windows and `agrees` returns true. The resulting state is the same as after a
/// second proposal. The caller must extend that step's write and messages to match.
#[inline]
pub(crate) fn extend_proposal(
    raft: &mut Raft<impl Rng>,
    count: u32,
    agrees: impl FnOnce() -> bool,
) -> bool {
    if proposal_refusal(raft).is_some() {
        return false;
    }
    let (Some(log), Role::Leader(leader)) = (&mut raft.state.log, &mut raft.state.role) else {
        return false;
    };
    let Some(replication) = &mut leader.replication else {
        return false;
    };
    let progress = replication.progress.as_mut_slice();
    let next = log.last().index.next();
    let last = LogIndex(log.last().index.0.saturating_add(count.into()));
    let window = u64::from(raft.config.window);
    let fits = |progress: &Progress| progress.next != next || last.0 - progress.matched.0 <= window;
    if last.0 == u64::MAX || !progress.iter().all(fits) || !agrees() {
        return false;
    }
    log.extend_to(last);
    for progress in progress.iter_mut().filter(|progress| progress.next == next) {
        progress.next = last.next();
    }
    if let Some(own) = progress.get_mut(usize::from(leader.own)) {
        own.matched = last;
    }
    debug_assert_eq!(raft.state.check(&raft.config), Ok(()));
    true
}

/// Sends new entries to the followers that have been sent all earlier ones and whose window allows
/// it. Returns the remaining followers.
#[inline]
fn send_new(
    raft: &mut Raft<impl Rng>,
    message: &AppendEntries,
    actions: &mut Actions,
) -> MemberSet {
    let prev = message.prev_log.index;
    let last = LogIndex(prev.0 + u64::from(message.entries.count));
    let window = u64::from(raft.config.window);
    let Role::Leader(leader) = &mut raft.state.role else {
        return MemberSet::default();
    };
    let mut others = leader.followers(&raft.state.membership);
    let Some(replication) = &mut leader.replication else {
        return others;
    };
    for slot in others.slots() {
        let to = raft.state.membership.in_slot(slot);
        let (Some(to), Some(progress)) = (to, replication.progress.get_mut(slot)) else {
            continue;
        };
        let fits = last.0.saturating_sub(progress.matched.0) <= window;
        if progress.mode == SendMode::Stream && progress.next.previous() == prev && fits {
            progress.next = last.next();
            actions.send_entries(slot, to, *message);
            others = others.without(slot);
        }
    }
    others
}

/// Whether a learner must wait for entries, because this leader has not committed one of its own
/// term yet, or because its demotion is not committed. Otherwise the learner could end up with the
/// newest surviving log. It would then refuse its vote to a voter that still counts it as a voter,
/// and as a learner it would not campaign itself.
fn is_held_back(raft: &Raft<impl Rng>, slot: usize) -> bool {
    let state = &raft.state;
    let (Role::Leader(leader), false) = (&state.role, state.membership.is_voter(slot)) else {
        return false;
    };
    let is_early = |replication: &Replication| state.commit() < replication.first;
    let committed = state.members_at(state.commit());
    leader.replication.as_deref().is_some_and(is_early)
        || committed.is_some_and(|members| members.is_voter(slot))
}

/// Sends the learners what was [held back](is_held_back) until the first commit of this term.
#[cold]
pub(crate) fn release_learners(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    for slot in 0..raft.state.membership.slots() {
        if !raft.state.membership.is_voter(slot) {
            replicate(raft, slot, actions);
        }
    }
}

/// Sends the entries that the follower has not been sent yet, as far as its window allows. Figure
/// 2: "If last log index >= nextIndex for a follower: send AppendEntries RPC with log entries
/// starting at nextIndex."
#[inline(never)]
fn replicate(raft: &mut Raft<impl Rng>, slot: usize, actions: &mut Actions) {
    if is_held_back(raft, slot) {
        return;
    }
    let message = raft.append_entries();
    let (Some(to), Some(log)) = (raft.state.membership.in_slot(slot), &raft.state.log) else {
        return;
    };
    let replication = raft.state.role.replication_mut();
    let Some(progress) = replication.and_then(|replication| replication.progress.get_mut(slot))
    else {
        return;
    };
    for _ in 0..MAX_MESSAGES_PER_STEP {
        let prev = progress.next.previous();
        let sent = prev.0.saturating_sub(progress.matched.0);
        let window_left = u64::from(raft.config.window).saturating_sub(sent);
        let idle = progress.next > log.last().index || window_left == 0;
        if idle || progress.mode != SendMode::Stream {
            return;
        }
        let Some(prev_log) = log.position(prev) else {
            return;
        };
        let window_left = u32::try_from(window_left).unwrap_or(u32::MAX);
        let members = &raft.state.membership;
        let (entries, change) = log.entries_from(progress.next, window_left, members);
        progress.next = LogIndex(prev.0 + u64::from(entries.count)).next();
        let message = AppendEntries {
            prev_log,
            entries,
            change,
            ..message
        };
        actions.send_entries(slot, to, message);
    }
}

/// Asks a follower whether it has the entry before `next`. If `with_entries` is set, the probe also
/// carries the entries that follow.
fn probe(raft: &mut Raft<impl Rng>, slot: usize, with_entries: bool, actions: &mut Actions) {
    let with_entries = with_entries && !is_held_back(raft, slot);
    let mut message = raft.append_entries();
    let (Some(to), Some(log)) = (raft.state.membership.in_slot(slot), &raft.state.log) else {
        return;
    };
    let replication = raft.state.role.replication_mut();
    let Some(progress) = replication.and_then(|replication| replication.progress.get(slot)) else {
        return;
    };
    let Some(prev_log) = log.position(progress.next.previous()) else {
        return;
    };
    message.prev_log = prev_log;
    message.compacted = progress.mode == SendMode::Snapshot;
    if with_entries && progress.next <= log.last().index {
        let members = &raft.state.membership;
        let window = raft.config.window;
        let (entries, change) = log.entries_from(progress.next, window, members);
        message.entries = entries;
        message.change = change;
    }
    actions.send_entries(slot, to, message);
}

/// Probes each follower that has not acknowledged the whole log or does not know the commit index.
/// This runs in every round, so a lost message delays replication by one heartbeat interval.
pub(crate) fn repair(raft: &mut Raft<impl Rng>, actions: &mut Actions) {
    let Some(log) = &raft.state.log else {
        return;
    };
    let last = log.last().index;
    let Role::Leader(leader) = &mut raft.state.role else {
        return;
    };
    let followers = leader.followers(&raft.state.membership);
    if let Some(replication) = &mut leader.replication {
        replication.went_back = MemberSet::default();
    }
    for slot in followers.slots() {
        let replication = raft.state.role.replication_mut();
        let progress = replication.and_then(|replication| replication.progress.get(slot));
        if progress.is_some_and(|progress| progress.matched < last || !progress.knows_commit) {
            probe(raft, slot, false, actions);
        }
    }
}

/// Figure 2, leaders: "If successful: update nextIndex and matchIndex for follower. If
/// AppendEntries fails because of log inconsistency: decrement nextIndex and retry."
pub(crate) fn on_append_entries_response(
    raft: &mut Raft<impl Rng>,
    from: NodeId,
    slot: usize,
    response: &AppendEntriesResponse,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    let current_term = raft.state.hard.current_term;
    let round = raft.state.round;
    if response.term > current_term {
        raft.learn_term(response.term, actions);
        return Ok(());
    }
    let replication = raft.state.role.replication_mut();
    let (Some(log), Some(replication)) = (&raft.state.log, replication) else {
        return Err(DropReason::Stale);
    };
    if response.term < current_term {
        return Err(DropReason::Stale);
    }
    if response.round > round {
        return Err(DropReason::Impossible);
    }
    replication.heard = replication.heard.with(slot);
    let went_back = replication.went_back.contains(slot);
    let Some(progress) = replication.progress.get_mut(slot) else {
        return Err(DropReason::Stale);
    };
    let newer = response.round > progress.matched_at;
    match response.result {
        AppendResult::Matched { through } if through > log.last().index => {
            return Err(DropReason::Impossible);
        }
        AppendResult::Matched { through } => {
            let rose = through > progress.matched;
            if rose {
                progress.matched = through;
                progress.matched_at = round;
            }
            if through >= progress.next.previous() {
                progress.mode = SendMode::Stream;
            }
            progress.next = progress.next.max(progress.matched.next());
            let lags = progress.next <= log.last().index;
            let transfers = replication.pending_transfer.is_some();
            if rose && through > log.commit {
                commit::advance_commit(raft, actions);
            }
            if lags {
                replicate(raft, slot, actions);
            }
            if transfers {
                transfer::continue_transfer(raft, actions);
            }
        }
        AppendResult::Refused { prev, .. } if prev <= progress.matched && newer => {
            progress.report_loss(from, actions);
        }
        AppendResult::Refused { prev, hint } => {
            if progress.mode == SendMode::Snapshot {
                return Ok(());
            }
            let with_entries = progress.go_back(log, prev, hint, went_back)?;
            replication.went_back = replication.went_back.with(slot);
            probe(raft, slot, with_entries, actions);
        }
        AppendResult::NoBase if progress.matched == LogIndex(0) => progress.offer_snapshot(log),
        AppendResult::NoBase if newer => progress.report_loss(from, actions),
        AppendResult::NoBase => return Err(DropReason::Stale),
    }
    Ok(())
}

/// Resets a follower's progress to what it is at the start of a term.
#[cold]
pub(crate) fn forget_progress(raft: &mut Raft<impl Rng>, follower: NodeId) {
    let next = raft.state.last_log().index.next();
    if let Some(slot) = raft.slot_of_peer(follower)
        && let Some(replication) = raft.state.role.replication_mut()
    {
        replication.add_follower(slot, next);
    }
}

/// Initializes the leader's state for a newly added learner, and stops streaming to a demoted
/// voter, which is [held back](is_held_back).
#[cold]
fn change_followers(raft: &mut Raft<impl Rng>, change: Change, actions: &mut Actions) {
    let members = &raft.state.membership;
    let log = &raft.state.log;
    let (Role::Leader(leader), Some(log)) = (&mut raft.state.role, log) else {
        return;
    };
    let Some(slot) = members.slot_of(change.id()) else {
        return;
    };
    if let (Change::Demote(_), Some(replication)) = (change, &mut leader.replication)
        && let Some(progress) = replication.progress.get_mut(slot)
        && progress.mode == SendMode::Stream
    {
        progress.mode = SendMode::Probe;
    }
    let Change::AddLearner(_) = change else {
        return;
    };
    // The slot may have belonged to a removed member, whose acknowledgements must not count for the
    // new one.
    if let Some(notices) = &mut actions.notices {
        notices.reset(slot);
    }
    let mut answered = core::mem::take(&mut leader.answered).into_vec();
    answered.resize(members.slots(), Round(0));
    if let Some(answered) = answered.get_mut(slot) {
        *answered = Round(0);
    }
    leader.answered = answered.into_boxed_slice();
    if let Some(replication) = &mut leader.replication {
        replication.add_follower(slot, log.last().index);
    }
}
