//! Merges the `AppendEntries` messages that wait for one follower.
//!
//! The earlier message moves to the place of the later one. That is always safe, because the
//! network could delay it too.

use crate::action::{Action, LogAction};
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

/// Adds a message to the next one for its follower, unless that one waits for a sync. Returns
/// whether it did.
///
/// `later` yields the following actions, each with whether all writes before it are durable.
/// `committed` is the commit index that was carried out.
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
                let both = first
                    .merged_with(second)
                    .filter(|append| append.leader_commit <= committed);
                return both.map(|both| *second = both).is_some();
            }
        } else if let (Action::Log(LogAction::Commit { through }), true) = (&action, is_synced) {
            committed = through.index;
        } else if action.rests_on_log() && !matches!(action, Action::Log(LogAction::Append(_))) {
            return false;
        }
    }
    false
}
