//! Decides which followers get a commit notice: an empty `AppendEntries` that only carries the
//! commit index. Omitting the notices that no follower is waiting for saves messages.

use alloc::vec::Vec;

use crate::types::LogIndex;

/// The commit notice policy of an `Engine`. It is not part of the Raft state: to the protocol, an
/// omitted notice is just a lost message, which the next round repairs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Notices {
    /// Whether notices go only to followers that are waiting for a commit, even when the whole log
    /// is committed.
    pub(crate) on_request: bool,
    /// Indexed by slot.
    followers: Vec<Follower>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Follower {
    /// The commit index in the latest message.
    sent_commit: LogIndex,
    /// The last entry whose commit the follower waits for.
    awaited: LogIndex,
}

impl Notices {
    /// Resets a slot when it is assigned to a new member, or when this node becomes the leader.
    pub(crate) fn reset(&mut self, slot: usize) {
        match self.followers.get_mut(slot) {
            Some(follower) => *follower = Follower::default(),
            None => self.followers.resize(slot + 1, Follower::default()),
        }
    }

    #[inline]
    pub(crate) fn note_sent(&mut self, slot: usize, commit: LogIndex) {
        if let Some(follower) = self.followers.get_mut(slot) {
            follower.sent_commit = commit;
        }
    }

    pub(crate) fn note_awaited(&mut self, slot: usize, through: LogIndex) {
        if let Some(follower) = self.followers.get_mut(slot) {
            follower.awaited = follower.awaited.max(through);
        }
    }

    /// Whether the follower is still waiting for a commit, and `commit` is higher than the last
    /// index that was sent to it.
    #[inline]
    pub(crate) fn is_awaited(&self, slot: usize, commit: LogIndex) -> bool {
        let follower = self.followers.get(slot);
        follower.is_some_and(|follower| follower.sent_commit < follower.awaited.min(commit))
    }
}
