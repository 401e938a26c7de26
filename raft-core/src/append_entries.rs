//! The follower's side of log replication: section 5.3, and Figure 2's "AppendEntries RPC, receiver
//! implementation".
//!
//! Messages may be late or duplicated. So a follower deletes entries only on a real conflict, and
//! it acknowledges and commits only the prefix of its log that it has verified against the current
//! leader's log.

use rand_core::Rng;

use crate::action::{Actions, Append, LogAction};
use crate::log::{Entries, Log};
use crate::membership::Membership;
use crate::message::{AppendEntries, AppendEntriesResponse, AppendResult, Message};
use crate::raft::Raft;
use crate::report::{DropReason, Report};
use crate::role::RoleKind;
use crate::rounds;
use crate::types::{LogIndex, LogPosition, NodeId, Round, Term};

/// Figure 2, AppendEntries, receiver.
pub(crate) fn on_append_entries(
    raft: &mut Raft<impl Rng>,
    from: NodeId,
    request: &AppendEntries,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    if raft.state.log.is_none() {
        return Err(DropReason::NoLog);
    }
    if request.term < raft.state.hard.current_term {
        // "1. Reply false if term < currentTerm."
        let prev = request.prev_log.index;
        let hint = LogPosition::default();
        let result = AppendResult::Refused { prev, hint };
        // Do not echo the round. The sender may also be the leader of the current term. It would
        // mistake a round of its earlier term for a recent one, and conclude from the rejection
        // that this node has lost entries.
        refuse_entries(raft, from, Round(0), result, actions);
        return Ok(());
    }
    // Most messages belong to a round that this node has already seen, and skip these checks.
    if request.round > raft.state.round || !raft.follows(from, request.term) {
        let campaigned = raft.state.role.kind() != RoleKind::Follower;
        let new_round = rounds::accept_leader(raft, from, request.term, request.round, actions)?;
        if campaigned {
            // A candidate only steps down here. The leader retries the entries after its next
            // round.
            return if new_round {
                Ok(())
            } else {
                Err(DropReason::Stale)
            };
        }
    }
    // The leader counts this response towards its majority, as it does a heartbeat response. So a
    // node that cannot honour the leader's lease must not respond.
    if !raft.promise(request.lease) {
        actions.report(Report::LeaseTooLong { leader: from });
        return Ok(());
    }
    take_entries(raft, from, request, actions)
}

/// A separate cold function, so that only the successful response is inlined into the hot path.
#[cold]
fn refuse_entries(
    raft: &Raft<impl Rng>,
    to: NodeId,
    round: Round,
    result: AppendResult,
    actions: &mut Actions,
) {
    respond_to_append(raft, to, round, result, actions);
}

#[inline(always)]
fn respond_to_append(
    raft: &Raft<impl Rng>,
    to: NodeId,
    round: Round,
    result: AppendResult,
    actions: &mut Actions,
) {
    let response = AppendEntriesResponse {
        term: raft.state.hard.current_term,
        round,
        result,
    };
    actions.send(to, Message::AppendEntriesResponse(response));
}

fn take_entries(
    raft: &mut Raft<impl Rng>,
    from: NodeId,
    request: &AppendEntries,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    let Some(log) = raft.state.log.as_deref_mut() else {
        return Err(DropReason::NoLog);
    };
    let prev = request.prev_log;
    if !log.has_base() {
        if request.compacted {
            fetch_snapshot(from, prev, actions);
        }
        refuse_entries(raft, from, request.round, AppendResult::NoBase, actions);
        return Ok(());
    }
    let through = check_entries(request)?;
    check_verified(log, request, through)?;
    if prev.index > log.verified && !log.holds(prev) {
        // "2. Reply false if log doesn't contain an entry at prevLogIndex whose term matches
        // prevLogTerm."
        if request.compacted {
            fetch_snapshot(from, prev, actions);
        }
        let hint = log.last_possible_match(prev);
        let prev = prev.index;
        let result = AppendResult::Refused { prev, hint };
        refuse_entries(raft, from, request.round, result, actions);
        return Ok(());
    }
    let known = log.verified.max(prev.index);
    if through > known {
        let members = &mut raft.state.membership;
        write(log, members, known, through, request, actions)?;
    }
    let verified_more = through > log.verified;
    log.verified = log.verified.max(through);
    // "5. If leaderCommit > commitIndex, set commitIndex = min(leaderCommit, index of last new
    // entry)." Entries that have not been verified against this leader's log must not be committed,
    // because the leader may have different ones.
    log.leader_commit = log.leader_commit.max(request.leader_commit);
    if let Some(through) = log.commit_to(log.leader_commit.min(log.verified)) {
        actions.log(LogAction::Commit { through });
        // A message that only advances the commit index needs no response, because the next
        // heartbeat response reports that index. If an earlier acknowledgement was lost, the leader
        // probes again in its next round.
        if !verified_more {
            return Ok(());
        }
    }
    let through = log.verified;
    let result = AppendResult::Matched { through };
    respond_to_append(raft, from, request.round, result, actions);
    Ok(())
}

/// Validates the terms and indexes in a message, and returns the index of its last entry.
fn check_entries(request: &AppendEntries) -> Result<LogIndex, DropReason> {
    let AppendEntries {
        prev_log,
        entries,
        change,
        ..
    } = request;
    let Entries { term, count } = *entries;
    let Some(through) = prev_log.index.0.checked_add(count.into()) else {
        return Err(DropReason::Impossible);
    };
    // In an empty message, `prev_log` is the last entry.
    let last = if count == 0 { prev_log.term } else { term };
    let ordered = prev_log.term <= last && last <= request.term && (count == 0 || term > Term(0));
    let alone = change.is_none() || count == 1;
    if ordered && alone && through < u64::MAX {
        Ok(LogIndex(through))
    } else {
        Err(DropReason::Impossible)
    }
}

/// Checks that the message agrees with the verified prefix of the log. Every leader has all
/// committed entries and never overwrites its own log, so a correct leader cannot contradict that
/// prefix. An entry that is missing from it was compacted. Terms never fall along a log, so it had
/// at most the term of the base.
#[inline]
fn check_verified(log: &Log, request: &AppendEntries, through: LogIndex) -> Result<(), DropReason> {
    let prev = request.prev_log;
    if prev.index > log.verified {
        return Ok(());
    }
    let differs = |index, term| match log.term_at(index) {
        Some(own) => own != term,
        None => term > log.base().term,
    };
    let last = through.min(log.verified);
    let conflict = if differs(prev.index, prev.term) {
        prev.index
    } else if last > prev.index && differs(last, request.entries.term) {
        last
    } else {
        return Ok(());
    };
    Err(if conflict <= log.commit {
        DropReason::CommittedConflict
    } else {
        DropReason::Impossible
    })
}

/// "3. If an existing entry conflicts with a new one (same index but different terms), delete the
/// existing entry and all that follow it. 4. Append any new entries not already in the log."
///
/// The entries up to `known` are known to match. Matching entries after it are kept, and if nothing
/// conflicts, so is the rest of the log. Otherwise a delayed message would delete entries that this
/// node has already acknowledged.
#[inline(always)]
fn write(
    log: &mut Log,
    members: &mut Membership,
    known: LogIndex,
    through: LogIndex,
    request: &AppendEntries,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    let term = request.entries.term;
    let index = through;
    let continues = known == log.last().index;
    let equal = if !continues && log.term_at(known.next()) == Some(term) {
        log.last_possible_match(LogPosition { term, index }).index
    } else {
        known
    };
    let count = u32::try_from(through.0.saturating_sub(equal.0)).unwrap_or(0);
    let Some(after) = log.position(equal).filter(|_| count > 0) else {
        return Ok(());
    };
    let entries = Entries { term, count };
    let change = request.change;
    let possible = |change| {
        log.members_at(equal, members)
            .is_some_and(|membership| membership.check(change).is_ok())
    };
    if !change.is_none_or(possible) {
        return Err(DropReason::Impossible);
    }
    if !continues {
        log.truncate(after, members);
    }
    if log.append(entries, change, members).is_err() {
        return Err(DropReason::Impossible);
    }
    actions.log(LogAction::Append(Append {
        after: equal,
        entries,
        change,
    }));
    Ok(())
}

fn fetch_snapshot(from: NodeId, at_least: LogPosition, actions: &mut Actions) {
    actions.log(LogAction::FetchSnapshot { from, at_least });
}
