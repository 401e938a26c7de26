//! Which followers get a commit notice: a message that tells the commit index and nothing else.

use alloc::vec::Vec;

use crate::types::LogIndex;

/// The choices of a [`Node`](crate::Node). They are no part of the state: to the protocol, a notice that is left out is a lost
/// message, and the next round repeats it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Notices {
    /// Whether a follower that waits for nothing gets no notice, even when the whole log is committed.
    pub(crate) on_request: bool,
    /// By slot.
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
    /// The slot has a new follower, or the follower a new leader.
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

    /// Whether the follower waits for news, and this commit index is news.
    #[inline]
    pub(crate) fn is_awaited(&self, slot: usize, commit: LogIndex) -> bool {
        let follower = self.followers.get(slot);
        follower.is_some_and(|it| it.sent_commit < it.awaited.min(commit))
    }
}
