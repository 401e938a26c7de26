//! On a busy leader, holds back messages for a short [delay](super::batch_delay) if no client is
//! waiting for them.
//!
//! A new commit index is sent with the next entries. Entries for a follower are held back if it
//! does not vote or if faster followers form a majority, so that it syncs less often. If a fast
//! follower fails, commits wait for one delay, after which another follower ranks first.

use std::cmp::Reverse;
use std::time::Duration;

use raft_core::message::AppendEntries;
use raft_core::state::SendMode;
use raft_core::{LogIndex, NodeId};

use super::batch_delay::BatchDelay;
use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::node_map::NodeMap;

#[derive(Default)]
pub(crate) struct Batching {
    followers: NodeMap<Follower>,
    responses: u64,
}

#[derive(Default)]
struct Follower {
    batch_delay: BatchDelay,
    /// The commit index in the latest message that was sent.
    sent_commit: LogIndex,
    held: Option<AppendEntries>,
    /// Its last acknowledged entry, and how early that response came. A faster follower has a
    /// greater rank.
    rank: (LogIndex, Reverse<u64>),
}

impl Batching {
    pub(crate) fn check(&self, served_at: Duration) -> Result<(), Violation> {
        ensure(
            self.followers.values().all(|follower| {
                follower.held.is_none() || follower.batch_delay.waits_until(served_at).is_some()
            }),
            "entries are held back only until the end of a batch delay",
        )
    }

    /// Accepts a message, and returns the messages to send now.
    pub(crate) fn pass(
        &mut self,
        cx: &Context,
        to: NodeId,
        next: AppendEntries,
    ) -> [Option<AppendEntries>; 2] {
        let is_spare = self.is_spare(cx, to);
        let follower = self.followers.get_or_default(to);
        let held = follower.held.take();
        let (earlier, message) = match held.and_then(|held| held.merged_with(&next)) {
            Some(both) => (None, both),
            None => (held, next),
        };
        if earlier.is_none()
            && is_spare
            && follower.batch_delay.waits_until(cx.now).is_some()
            && cx.state().membership().since() <= follower.sent_commit
            && cx
                .peer(to)
                .progress()
                .is_some_and(|progress| progress.mode == SendMode::Stream)
        {
            follower.held = Some(message);
            return [None, None];
        }
        if message.leader_commit > follower.sent_commit {
            follower.sent_commit = message.leader_commit;
            follower.batch_delay.start(cx);
        }
        [earlier, Some(message)]
    }

    /// Whether no commit waits for a follower, because it does not vote or is not among the fastest
    /// majority.
    fn is_spare(&self, cx: &Context, id: NodeId) -> bool {
        let members = cx.state().membership();
        let rank = |id| self.followers.get(&id).map(|follower| follower.rank);
        let faster = members
            .voters()
            .filter(|other| *other == cx.id || rank(*other) > rank(id));
        faster.count() >= members.majority() || members.voters().all(|voter| voter != id)
    }

    pub(crate) fn follower_responded(&mut self, cx: &Context, from: NodeId) {
        self.responses += 1;
        if let (Some(follower), Some(progress)) =
            (self.followers.get_mut(&from), cx.peer(from).progress())
        {
            follower.rank = follower
                .rank
                .max((progress.matched, Reverse(self.responses)));
        }
    }

    /// A follower has sent a request or begun a read.
    pub(crate) fn hurry(&mut self, cx: &Context, follower: NodeId) {
        if let Some(follower) = self.followers.get_mut(&follower) {
            follower.batch_delay.hurry(cx);
        }
    }

    /// Returns the followers that are due to hear the commit index, and the messages that have
    /// waited for long enough.
    pub(crate) fn poll(&mut self, cx: &Context) -> (Vec<NodeId>, Vec<(NodeId, AppendEntries)>) {
        let commit = cx.state().commit();
        let mut uninformed = Vec::new();
        let mut due = Vec::new();
        self.followers.retain(|id, follower| {
            let is_follower = cx.peer(*id).progress().is_some();
            if is_follower && follower.batch_delay.waits_until(cx.now).is_none() {
                let held = follower.held.take();
                due.extend(held.map(|message| (*id, message)));
                if follower.sent_commit < commit {
                    uninformed.push(*id);
                }
            }
            is_follower
        });
        (uninformed, due)
    }

    /// This is set even if nothing is held back, because a deadline that comes and goes would wake
    /// the driver with each commit.
    pub(crate) fn deadline(&self, now: Duration) -> Option<Duration> {
        self.followers
            .values()
            .filter_map(|follower| follower.batch_delay.waits_until(now))
            .min()
    }
}
