//! The methods that a driver calls on the leader: proposing entries, and controlling when followers
//! are notified of commits.

use core::ops::Add;
use core::time::Duration;

use rand_core::Rng;

use crate::action::{Action, LogAction};
use crate::engine::merge::sent_entries;
use crate::engine::{Engine, Payload};
use crate::event::Event;
use crate::membership::{Change, ChangeRefusal};
use crate::message::{AppendEntries, Message};
use crate::replication;
use crate::report::ProposalRefusal;
use crate::role::RoleKind;
use crate::types::{LogIndex, LogPosition, NodeId};

impl<R: Rng, I: Copy + Ord + Add<Duration, Output = I>, E: Payload> Engine<R, I, E> {
    /// Appends new entries to the leader's log, and returns the position of the last one.
    ///
    /// The entries are committed when a [`Commit`](crate::log::LogAction::Commit) reaches this
    /// index and the entry there still has the returned term. If it has another term, the proposal
    /// was overwritten. If a snapshot has replaced the log up to this index, only the state machine
    /// can show whether the proposal was applied.
    ///
    /// Consecutive proposals are batched into one message per follower. If the payload implements
    /// [`absorb`](Payload::absorb), they also share one write and one [step](Engine::latest_step),
    /// up to [`Options::window`](crate::Options::window) entries.
    ///
    /// # Errors
    ///
    /// Returns the reason for the refusal, together with the entries.
    pub fn propose(&mut self, mut entries: E) -> Result<LogPosition, (ProposalRefusal, E)> {
        if self.extends_proposal(&mut entries) {
            return Ok(self.raft.state().last_log());
        }
        if let Some(reason) = self.raft.proposal_refusal() {
            self.begin_step();
            return Err((reason, entries));
        }
        let count = entries.len();
        self.handle(Event::Propose { count });
        if self.actions.writes_after().is_some() {
            self.queue_entries(entries);
        } else if count > 0 {
            return Err((ProposalRefusal::LogFull, entries));
        }
        Ok(self.raft.state().last_log())
    }

    /// Appends a membership change whose entry has this content, and returns its position.
    pub(crate) fn change(
        &mut self,
        change: Change,
        content: impl FnOnce() -> E,
    ) -> Result<LogPosition, ChangeRefusal> {
        self.raft.check_change(change, None)?;
        self.handle(Event::ChangeMembers {
            change,
            since: None,
        });
        if self.actions.writes_after().is_none() {
            return Err(ChangeRefusal::LogFull);
        }
        self.queue_entries(content());
        Ok(self.raft.state().last_log())
    }

    /// Adds the entries to the latest step, if that was a proposal and the driver has not taken any
    /// of its actions yet. Returns whether it did.
    ///
    /// This changes the core without an event. With a step for each proposal, batches of 64 would
    /// take almost three times as many instructions.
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
        let count = entries.len();
        let last = self.raft.state().last_log().index;
        let reaches_end =
            |action| sent_entries(action).is_some_and(|(_, append)| append.end() == last);
        let earlier = self
            .writes
            .as_mut()
            .and_then(|writes| writes.entries.back_mut());
        let absorb = || earlier.is_some_and(|earlier| earlier.absorb(entries));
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

    /// Whether these entries are for a removed member, and were sent to it within the last election
    /// timeout. Drop the message in that case.
    ///
    /// The core answers each response of such a member with more entries. So every message that was
    /// in flight at the removal would otherwise start a copy of the whole remaining exchange.
    #[inline]
    pub fn repeats_to_removed(&mut self, to: NodeId, request: &AppendEntries) -> bool {
        if request.entries.count == 0 || self.raft.state().membership().slot_of(to).is_some() {
            return false;
        }
        let Some(writes) = &mut self.writes else {
            return false;
        };
        let message = (to, request.term, request.prev_log.index);
        let repeats = writes
            .sent_to_removed
            .is_some_and(|(last, round)| last == message && round >= self.raft.recent_round());
        if !repeats {
            writes.sent_to_removed = Some((message, request.round));
        }
        repeats
    }

    /// Omits the message that notifies each follower when the whole log is committed. A follower
    /// then learns of a commit with the next entries or the next round of heartbeats, unless you
    /// call [`tell_commit`](Engine::tell_commit) for it. The first commit of a term and the commit
    /// of a membership change are still announced immediately.
    pub fn tell_commits_on_request(&mut self) {
        if let Some(notices) = &mut self.actions.notices {
            notices.on_request = true;
        }
    }

    /// Records that a follower is waiting for the commit of the entry `through`, for example to
    /// respond to a client. The leader sends it each new commit index immediately, until one of
    /// them covers that entry. This has no effect on a node that is not the leader.
    ///
    /// This call is a step, so execute the resulting actions afterwards.
    pub fn tell_commit(&mut self, follower: NodeId, through: LogIndex) {
        if self.awaits_commit(follower, through) {
            self.handle(Event::NotifyCommit { follower });
        } else {
            self.begin_step();
        }
    }

    /// Records the wait. Returns whether the follower should be sent the commit index now.
    fn awaits_commit(&mut self, follower: NodeId, through: LogIndex) -> bool {
        let state = self.raft.state();
        if state.role().kind() == RoleKind::Leader
            && let Some(slot) = self.raft.slot_of_peer(follower)
            && let Some(notices) = &mut self.actions.notices
        {
            notices.note_awaited(slot, through);
            return notices.is_awaited(slot, state.commit());
        }
        false
    }
}
