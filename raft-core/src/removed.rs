//! A leader tells a removed member of its removal.

use rand_core::Rng;

use crate::action::Actions;
use crate::membership::{Change, Membership};
use crate::message::{AppendResult, Message};
use crate::raft::Raft;
use crate::report::DropReason;
use crate::role::Role;
use crate::types::{LogIndex, NodeId};

/// Sends the member that the latest change removes the entry that does it, once this is committed. Before, the entry could
/// be the only one of its kind, and its receiver would refuse its vote to a member that needs it.
pub(crate) fn removal_committed(raft: &Raft<impl Rng>, actions: &mut Actions) {
    let Some(log) = &raft.state.log else {
        return;
    };
    let index = raft.state.membership.since();
    if let Some((_, Change::Remove(id))) = log.change_from(index, &raft.state.membership) {
        notify_removed(raft, id, index.previous(), actions);
    }
}

/// A removed member that has missed its removal asks for votes. Its answers tell how much of the log it knows, so that the
/// leader need not remember it.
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

/// Sends a removed member the committed entries behind `known`, or offers it a snapshot, unless it knows of its removal.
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
        let was_member = |members: &Membership| members.slot_of(to).is_some();
        let unaware = log.members_at(known, members).is_some_and(was_member);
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
