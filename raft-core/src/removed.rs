//! Notifies a removed member of its removal.
//!
//! A leader stops replicating to a member as soon as it appends the entry that removes it. Without
//! a notification, that member would never see the entry and would request votes forever.

use rand_core::Rng;

use crate::action::Actions;
use crate::membership::Change;
use crate::message::{AppendResult, Message};
use crate::raft::Raft;
use crate::report::DropReason;
use crate::role::Role;
use crate::types::{LogIndex, NodeId};

/// Sends a removed member the entry that removes it, once that entry is committed. If it were sent
/// earlier, the removed member could hold the only surviving copy. Its longer log would then make
/// it refuse its vote to a candidate that needs it.
pub(crate) fn removal_committed(raft: &Raft<impl Rng>, actions: &mut Actions) {
    let Some(log) = &raft.state.log else {
        return;
    };
    let index = raft.state.membership.since();
    if let Some((_, Change::Remove(id))) = log.change_from(index, &raft.state.membership) {
        notify_removed(raft, id, index.previous(), actions);
    }
}

/// Handles a response from a node that is not a member. A member that missed its removal keeps
/// requesting pre-votes, and the leader sends it a heartbeat in return. The response shows how much
/// of the log it has, so the leader needs no state for removed members.
pub(crate) fn on_response_from_non_member(
    raft: &Raft<impl Rng>,
    from: NodeId,
    message: &Message,
    actions: &mut Actions,
) -> Result<(), DropReason> {
    let known = if let Message::HeartbeatResponse(response) = message {
        response.success.then_some(response.commit)
    } else if let Message::AppendEntriesResponse(response) = message {
        match response.result {
            AppendResult::Matched { through } => Some(through),
            AppendResult::Refused { .. } | AppendResult::NoBase => None,
        }
    } else {
        None
    };
    let current = message.term() == raft.state.hard.current_term;
    let may_be_removed = from != raft.config.id && raft.state.log.is_some();
    let Some(known) = known.filter(|_| current && may_be_removed) else {
        return Err(DropReason::UnknownSender);
    };
    notify_removed(raft, from, known, actions);
    Ok(())
}

/// Sends a removed member the committed entries after `known`, or offers it a snapshot if they have
/// been compacted. Does nothing if its log already contains its removal.
fn notify_removed(raft: &Raft<impl Rng>, to: NodeId, known: LogIndex, actions: &mut Actions) {
    let (Some(log), Role::Leader(_)) = (&raft.state.log, &raft.state.role) else {
        return;
    };
    let members = &raft.state.membership;
    let mut message = raft.append_entries();
    if known < log.base().index {
        message.prev_log = log.base();
        message.compacted = true;
    } else {
        // After a restart, its commit index may even precede the entry that added it.
        let unaware = log.had_member_since(known, to, members);
        let Some(prev_log) = log.position(known).filter(|_| unaware) else {
            return;
        };
        let committed = log.commit.0.saturating_sub(known.0);
        let most = u32::try_from(committed).unwrap_or(u32::MAX);
        let most = most.min(raft.config.window);
        if most == 0 {
            return;
        }
        message.prev_log = prev_log;
        let (entries, change) = log.entries_from(known.next(), most, members);
        message.entries = entries;
        message.change = change;
    }
    actions.send(to, Message::AppendEntries(message));
}
