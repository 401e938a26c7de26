//! A busy leader lets messages gather for a [pause](super::batch_delay), if no client waits for them.
//!
//! A new commit index waits for the next entries. Entries wait if quicker followers make a majority, so that the others sync
//! less often. If a quick follower fails, commits wait for one pause, after which another follower is further.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{AppendEntries, LogIndex, NodeId, SendMode};

use super::batch_delay::BatchDelay;
use crate::member::context::Context;

#[derive(Default)]
pub(crate) struct Batching {
    followers: BTreeMap<NodeId, Follower>,
    answers: u64,
}

#[derive(Default)]
struct Follower {
    batch_delay: BatchDelay,
    /// The commit index in the latest message that has left.
    told: LogIndex,
    held: Option<AppendEntries>,
    /// Its last acknowledged entry, and the number of that answer among all. The greater rank is the quicker follower.
    rank: (LogIndex, Reverse<u64>),
}

/// One message that says the same as both.
fn join(first: &AppendEntries, next: &AppendEntries) -> Option<AppendEntries> {
    let follows = first.prev_log.index.0 + u64::from(first.entries.count) == next.prev_log.index.0;
    let mut entries = if first.entries.count == 0 {
        next.entries
    } else {
        first.entries
    };
    entries.count = first.entries.count.checked_add(next.entries.count)?;
    let has_one_term = next.entries.count == 0 || next.entries.term == entries.term;
    // A change of members travels alone: in a longer message it would become an empty entry.
    let is_plain =
        |it: &AppendEntries| it.change.is_none() && !it.compacted && it.term == next.term;
    (follows && has_one_term && is_plain(first) && is_plain(next)).then_some(AppendEntries {
        prev_log: first.prev_log,
        entries,
        ..*next
    })
}

impl Batching {
    /// Takes a message, and returns the messages that leave now.
    pub(crate) fn pass(
        &mut self,
        cx: &Context,
        to: NodeId,
        next: AppendEntries,
    ) -> [Option<AppendEntries>; 2] {
        let is_spare = self.is_spare(cx, to);
        let follower = self.followers.entry(to).or_default();
        let held = follower.held.take();
        let (earlier, message) = match held.and_then(|held| join(&held, &next)) {
            Some(both) => (None, both),
            None => (held, next),
        };
        if earlier.is_none()
            && is_spare
            && follower.batch_delay.waits_until(cx.now).is_some()
            && cx.state().membership().since() <= follower.told
            && cx
                .progress(to)
                .is_some_and(|it| it.mode == SendMode::Stream)
        {
            follower.held = Some(message);
            return [None, None];
        }
        if message.leader_commit > follower.told {
            follower.told = message.leader_commit;
            follower.batch_delay.pause(cx);
        }
        [earlier, Some(message)]
    }

    /// Whether a voter is not among the quickest majority.
    fn is_spare(&self, cx: &Context, id: NodeId) -> bool {
        let (members, rank) = (cx.state().membership(), |id| {
            self.followers.get(&id).map(|it| it.rank)
        });
        let quicker = members
            .voters()
            .filter(|other| *other == cx.id || rank(*other) > rank(id));
        quicker.count() >= members.majority() && members.voters().any(|voter| voter == id)
    }

    /// The core has taken an answer about the log.
    pub(crate) fn answered(&mut self, cx: &Context, from: NodeId) {
        self.answers += 1;
        if let (Some(follower), Some(progress)) = (self.followers.get_mut(&from), cx.progress(from))
        {
            follower.rank = follower.rank.max((progress.matched, Reverse(self.answers)));
        }
    }

    /// A follower has sent a request or begun a read.
    pub(crate) fn hurry(&mut self, cx: &Context, follower: NodeId) {
        if let Some(follower) = self.followers.get_mut(&follower) {
            follower.batch_delay.hurry(cx);
        }
    }

    /// Lets the core tell its commit index, and returns the messages that have waited for long enough.
    pub(crate) fn serve(&mut self, cx: &mut Context) -> Vec<(NodeId, AppendEntries)> {
        let (commit, mut due) = (cx.state().commit(), Vec::new());
        self.followers.retain(|id, follower| {
            let is_follower = cx.progress(*id).is_some();
            if is_follower && follower.batch_delay.waits_until(cx.now).is_none() {
                let held = follower.held.take();
                due.extend(held.map(|message| (*id, message)));
                if follower.told < commit {
                    cx.node.tell_commit(*id, commit);
                }
            }
            is_follower
        });
        due
    }

    /// Also while nothing waits: a deadline that comes and goes would wake a host with each commit.
    pub(crate) fn deadline(&self, now: Duration) -> Option<Duration> {
        self.followers
            .values()
            .filter_map(|it| it.batch_delay.waits_until(now))
            .min()
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{Change, Entries, LogPosition, Round, Term};

    use super::*;

    #[test]
    fn a_change_of_members_joins_no_other_message() {
        let term = Term(1);
        let after = |index, change| AppendEntries {
            term,
            round: Round(1),
            lease: Duration::ZERO,
            prev_log: LogPosition {
                term,
                index: LogIndex(index),
            },
            entries: Entries { term, count: 1 },
            change,
            leader_commit: LogIndex(0),
            compacted: false,
        };
        let change = Some(Change::AddLearner(NodeId(4)));
        for (first, next, count) in [
            (None, None, Some(2)),
            (change, None, None),
            (None, change, None),
        ] {
            assert_eq!(
                join(&after(1, first), &after(2, next)).map(|it| it.entries.count),
                count
            );
        }
    }
}
