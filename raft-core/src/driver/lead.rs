//! The requests of a leader's driver: new entries, and commit notices.

use core::ops::Add;
use core::time::Duration;

use rand_core::Rng;

use crate::action::{Action, LogAction};
use crate::driver::merge::sent_entries;
use crate::driver::{Node, Payload};
use crate::message::Message;
use crate::report::ProposalRefusal;
use crate::types::{LogIndex, LogPosition, NodeId};
use crate::{commit, replication};

impl<R: Rng, I: Copy + Ord + Add<Duration, Output = I>, E: Payload> Node<R, I, E> {
    /// Appends new entries to the log of a leader, and returns the position of the last one. They are committed when a
    /// [`Commit`](crate::LogAction::Commit) reaches this position. If the log has another term at this index by then, the entries are lost.
    /// If a snapshot has replaced the log up to this index, only the state machine can tell.
    ///
    /// Proposals in a row share one message for each follower. If the payload can [`absorb`](Payload::absorb), they also share
    /// one write and count as one [step](Node::latest_step), up to [`Options::window`](crate::Options::window) entries.
    ///
    /// # Errors
    ///
    /// The reason for a refusal, and the entries.
    pub fn propose(&mut self, mut entries: E) -> Result<LogPosition, (ProposalRefusal, E)> {
        if self.extends_proposal(&mut entries) {
            return Ok(self.raft.state().last_log());
        }
        self.begin_step();
        if let Err(reason) = replication::propose(&mut self.raft, entries.len(), &mut self.actions)
        {
            return Err((reason, entries));
        }
        if !entries.is_empty() {
            self.queue_entries(entries);
        }
        Ok(self.raft.state().last_log())
    }

    /// Adds the entries to the latest step, if that is a proposal and none of its actions was taken. Returns whether it did.
    #[inline]
    fn extends_proposal(&mut self, entries: &mut E) -> bool {
        let step = self.actions.before_step();
        if self.carried_out > step {
            return false;
        }
        let [Action::Log(LogAction::Append(append)), sends @ ..] = self.actions.tail_mut(step)
        else {
            return false;
        };
        let (count, last) = (entries.len(), self.raft.state().last_log().index);
        let reaches_end = |action| sent_entries(action).is_some_and(|(_, it)| it.end() == last);
        let earlier = self.writes.as_mut().and_then(|it| it.entries.back_mut());
        let absorb = || earlier.is_some_and(|it| it.absorb(entries));
        let extends = append.change.is_none()
            && (1..=self.raft.config.window.saturating_sub(append.entries.count)).contains(&count)
            && sends.iter().all(reaches_end)
            && replication::extend_proposal(&mut self.raft, count, absorb);
        if extends {
            append.entries.count += count;
            for action in sends {
                if let Action::Send {
                    message: Message::AppendEntries(request),
                    ..
                } = action
                {
                    request.entries.count += count;
                }
            }
        }
        extends
    }

    /// Saves the message that tells each follower when the whole log is committed. A follower then learns of a commit with
    /// the next entries or the next round of heartbeats, unless [`tell_commit`](Node::tell_commit) names it. The first commit
    /// of a term and that of a change of members are still told at once.
    pub fn tell_commits_on_request(&mut self) {
        if let Some(notices) = &mut self.actions.notices {
            notices.on_request = true;
        }
    }

    /// A follower waits for the commit of the entry `through`, for example to answer a client. This leader tells it each new
    /// commit index at once, until it has told one that reaches the entry. On a node that does not lead, this has no effect.
    ///
    /// This is a step: take the next actions after it.
    pub fn tell_commit(&mut self, follower: NodeId, through: LogIndex) {
        self.begin_step();
        commit::tell_commit(&mut self.raft, follower, through, &mut self.actions);
    }
}
