//! The actions that a node asks its driver to carry out.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Deref;
use core::time::Duration;

use crate::event::Timer;
use crate::log::Entries;
use crate::membership::Change;
use crate::message::{AppendEntries, Message, MessageKind};
use crate::notices::Notices;
use crate::report::{DropReason, LostReason, Report};
use crate::types::{HardState, LogIndex, LogPosition, NodeId, Round, Term};

/// Something to do. Exhaustive on purpose: a driver that overlooks a group of actions must fail
/// to compile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Action {
    /// Put this on stable storage, in place of the previous state, before any later action is carried
    /// out. If that fails, drop the node and restore it from the disk.
    Persist(HardState),
    /// Send a message. The network may lose, repeat, reorder and delay it.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// Set or clear a timer.
    Timer(TimerAction),
    /// The leadership of this node changed.
    Leadership(Leadership),
    /// Write to the log, or use what is committed. A node without a [`Log`](crate::Log) never asks for it.
    Log(LogAction),
    /// Nothing to carry out: an event worth a log line or a counter.
    Report(Report),
}

impl Action {
    /// Whether the action rests on the log: it waits for a slow disk, while others may pass it.
    #[inline]
    pub const fn rests_on_log(&self) -> bool {
        matches!(
            self,
            Action::Log(_)
                | Action::Send {
                    message: Message::AppendEntries(_) | Message::AppendEntriesResponse(_),
                    ..
                }
        )
    }
}

/// What to do with the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum LogAction {
    /// Delete all entries behind `after`, then add new ones. They are on stable storage before any later action is carried
    /// out. If that fails, drop the node and restore it from the disk.
    Append(Append),
    /// All entries up to this one are committed: apply them to the state machine, if it does not have them from a snapshot.
    Commit {
        /// The last committed entry.
        through: LogPosition,
    },
    /// Fetch a snapshot that contains at least this entry from another node, then step
    /// [`Event::SnapshotReceived`](crate::Event::SnapshotReceived). The core repeats this until it has the snapshot, so
    /// continue a transfer under way. Drop a snapshot that is older than the node's own state: if it
    /// replaced a newer one, a restart would lose entries.
    FetchSnapshot {
        /// The leader, which has the snapshot.
        from: NodeId,
        /// The last entry that the leader has deleted. At index 0 it has deleted none, and may have no snapshot yet.
        /// Then it makes one, or sends the empty state and the founding members, at [`LogPosition::default`].
        at_least: LogPosition,
    },
    /// Replace the whole log and the state machine by the snapshot that was received with this position. The log begins
    /// behind it. This is on stable storage before any later action is carried out.
    InstallSnapshot {
        /// The last entry in the snapshot.
        position: LogPosition,
    },
}

/// Entries to write. Their bytes came with the event of this step. The core itself makes two kinds of entries, without
/// bytes: a change of members, and a leader's first entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Append {
    /// The entry before the new ones. All entries behind it are deleted.
    pub after: LogIndex,
    /// The new entries. Store their term.
    pub entries: Entries,
    /// The change of members, if the only entry is one. Store it, too.
    pub change: Option<Change>,
}

/// What to do with a timer. [`Deadlines`](crate::Deadlines) does it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum TimerAction {
    /// Set a timer and replace its previous deadline. The duration counts from a clock reading made
    /// after the event of this step was received.
    Set {
        /// The timer.
        timer: Timer,
        /// The number that [`Event::TimerFired`](crate::Event::TimerFired) must return.
        number: u64,
        /// How long the timer runs.
        after: Duration,
    },
    /// Clear a timer.
    Cancel(Timer),
}

/// A change in the leadership of this node. [`Lease`](crate::Lease) follows these changes and does the arithmetic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Leadership {
    /// This node won an election. It leads, but has no lease before a majority confirms a round.
    Gained {
        /// The term: a fencing token, greater than the token of every earlier leader.
        term: Term,
        /// Whether the previous leader handed over after all of its work had stopped.
        predecessor_stopped: bool,
    },
    /// The leader starts a round of heartbeats. Read the clock now, before any later action.
    RoundStarted {
        /// The leader's term.
        term: Term,
        /// The round.
        round: Round,
    },
    /// A majority followed this leader at `round`. Its lease ends L after the clock reading of that
    /// round's [`RoundStarted`](Leadership::RoundStarted). The lease may be over already if the answers
    /// came late. Plain Raft never confirms a round.
    Confirmed {
        /// The leader's term.
        term: Term,
        /// The newest round that a majority has answered.
        round: Round,
    },
    /// The leadership and the lease are over. Each [`Gained`](Leadership::Gained) is followed by exactly one of
    /// these, before any Persist or TimeoutNow of its step.
    ///
    /// Do not wait for this action to stop work. A partitioned leader steps down about 2T after its last
    /// confirmed round, when another node may lead already. Work must stop when the
    /// [`Lease`](crate::Lease) ends, which no action announces.
    Lost {
        /// The term that was led.
        term: Term,
        /// Why it ended.
        reason: LostReason,
    },
}

/// The actions of a step, in the order in which a driver carries them out. The list derefs to a slice and iterates by
/// value.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
#[must_use = "carry out every action, in order"]
pub struct Actions {
    list: Vec<Action>,
    /// Where the actions of the current step begin.
    step: usize,
    /// The entry behind which the current step writes, if it does. A step writes at most once.
    writes_after: Option<LogIndex>,
    /// Only the list of a [`Node`](crate::Node) with a log has them. Otherwise each commit is told to all followers.
    pub(crate) notices: Option<Box<Notices>>,
}

impl Actions {
    /// Whether a leader's write comes before the messages with its entries. By itself, the leader sends first, so that the
    /// followers write while it writes. A [`Node`](crate::Node) lets messages pass an unfinished write, but its driver must be
    /// able to read their entries.
    #[inline]
    pub(crate) fn writes_first(&self) -> bool {
        self.notices.is_some()
    }

    #[inline]
    pub(crate) fn clear(&mut self) {
        self.list.clear();
        self.step = 0;
        self.writes_after = None;
    }

    /// Begins a step whose actions follow the ones in the list.
    #[inline]
    pub(crate) fn begin_step(&mut self) {
        self.step = self.list.len();
        self.writes_after = None;
    }

    /// The entry behind which the current step writes, if it does.
    #[inline]
    pub(crate) fn writes_after(&self) -> Option<LogIndex> {
        self.writes_after
    }

    /// The actions of the current step.
    #[inline]
    pub(crate) fn latest_step(&self) -> &[Action] {
        self.list.get(self.step..).unwrap_or_default()
    }

    /// The number of actions before those of the current step.
    #[inline]
    pub(crate) fn before_step(&self) -> usize {
        self.step
    }

    /// The actions from this place on.
    #[inline]
    pub(crate) fn tail_mut(&mut self, first: usize) -> &mut [Action] {
        self.list.get_mut(first..).unwrap_or_default()
    }

    /// Removes the first `count` actions.
    pub(crate) fn remove_first(&mut self, count: usize) {
        self.list.drain(..count.min(self.list.len()));
        self.step = self.step.saturating_sub(count);
    }

    #[inline]
    pub(crate) fn push(&mut self, action: Action) {
        self.list.push(action);
    }

    #[inline]
    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        self.push(Action::Send { to, message });
    }

    /// Sends a part of the log to the follower in this slot.
    #[inline]
    pub(crate) fn send_entries(&mut self, slot: usize, to: NodeId, message: AppendEntries) {
        if let Some(notices) = &mut self.notices {
            notices.note_sent(slot, message.leader_commit);
        }
        self.send(to, Message::AppendEntries(message));
    }

    #[inline]
    pub(crate) fn send_to(&mut self, receivers: impl Iterator<Item = NodeId>, message: Message) {
        for to in receivers {
            self.send(to, message);
        }
    }

    /// Persists this state. A second state within a step replaces the first one in its place, because
    /// every message of the step follows it.
    pub(crate) fn persist(&mut self, state: HardState) {
        for action in self.list.iter_mut().skip(self.step) {
            if let Action::Persist(earlier) = action {
                *earlier = state;
                return;
            }
        }
        self.push(Action::Persist(state));
    }

    #[inline]
    pub(crate) fn log(&mut self, action: LogAction) {
        if let LogAction::Append(append) = &action {
            self.writes_after = Some(append.after);
        }
        self.push(Action::Log(action));
    }

    #[inline]
    pub(crate) fn report(&mut self, report: Report) {
        self.push(Action::Report(report));
    }

    #[cold]
    pub(crate) fn drop_message(&mut self, from: NodeId, kind: MessageKind, reason: DropReason) {
        self.report(Report::Dropped { from, kind, reason });
    }
}

impl fmt::Debug for Actions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Deref for Actions {
    type Target = [Action];

    #[inline]
    fn deref(&self) -> &[Action] {
        &self.list
    }
}

impl IntoIterator for Actions {
    type Item = Action;
    type IntoIter = alloc::vec::IntoIter<Action>;

    #[inline]
    fn into_iter(self) -> Self::IntoIter {
        self.list.into_iter()
    }
}

impl<'a> IntoIterator for &'a Actions {
    type Item = &'a Action;
    type IntoIter = core::slice::Iter<'a, Action>;

    #[inline]
    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}
