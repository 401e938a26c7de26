//! Messages that wait for one follower become one message.
//!
//! The earlier message moves to the place of the later one. That is always safe, because a network may delay it, too.

use crate::action::{Action, LogAction};
use crate::log::Entries;
use crate::message::{AppendEntries, Message};
use crate::types::{LogIndex, NodeId};

/// The receiver and the message, if the action sends a part of a leader's log.
#[inline]
pub(super) fn sent_entries(action: &Action) -> Option<(NodeId, &AppendEntries)> {
    let Action::Send {
        to,
        message: Message::AppendEntries(request),
    } = action
    else {
        return None;
    };
    Some((*to, request))
}

/// Adds a message to the next one for its follower, unless that one waits for a sync. Returns whether it did.
///
/// `later` are the following actions, each with whether all writes before it are on stable storage. `committed` is the commit
/// index that was carried out.
pub(super) fn into_later<'a>(
    action: &Action,
    later: impl Iterator<Item = (bool, &'a mut Action)>,
    mut committed: LogIndex,
) -> bool {
    let Some((follower, first)) = sent_entries(action) else {
        return false;
    };
    for (is_synced, action) in later {
        if let Action::Send {
            to,
            message: Message::AppendEntries(second),
        } = action
        {
            if *to == follower {
                return second.leader_commit <= committed && prepend(first, second);
            }
        } else if let (Action::Log(LogAction::Commit { through }), true) = (&action, is_synced) {
            committed = through.index;
        } else if action.rests_on_log() && !matches!(action, Action::Log(LogAction::Append(_))) {
            return false;
        }
    }
    false
}

/// Lets `second` say all that `first` says, if one message can.
fn prepend(first: &AppendEntries, second: &mut AppendEntries) -> bool {
    let follows = first.term == second.term && first.end() == second.prev_log.index;
    if !follows || first.compacted || second.compacted {
        return false;
    }
    let Entries { term, count } = first.entries;
    if count == 0 {
        return true;
    }
    // The entries of a message are of one term, and a change of members travels alone.
    let alike = term == second.entries.term && first.change.or(second.change).is_none();
    let sum = count.checked_add(second.entries.count);
    let Some(count) = sum.filter(|_| alike || second.entries.count == 0) else {
        return false;
    };
    second.prev_log = first.prev_log;
    second.entries = Entries { term, count };
    second.change = first.change;
    true
}
