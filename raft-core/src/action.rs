//! The output of the state machine: actions for the driver to execute.
//!
//! The order of the actions in a step is part of the contract. For example, a vote is persisted
//! before the response that grants it is sent, so a crash between the two cannot lead to a second
//! vote in the same term.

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
use crate::shrink::Shrink;
use crate::types::{HardState, LogIndex, LogPosition, NodeId, Round, Term};

/// An instruction for the driver. The enum is deliberately exhaustive, so that a driver that
/// overlooks a group of actions fails to compile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Action {
    /// Replace the stored state with this one, and make it durable before you execute any later
    /// action. If the write fails, drop the node and restore it from disk. A driver that overlaps
    /// its log writes must observe the exception in [`Action::rests_on_log`].
    Persist(HardState),
    /// Send a message. The network may lose, duplicate, reorder and delay it.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// Set or clear a timer.
    Timer(TimerAction),
    /// This node's leadership or lease changed.
    Leadership(Leadership),
    /// Write to the log, or apply committed entries. A node without a [`Log`](crate::log::Log)
    /// never returns this action.
    Log(LogAction),
    /// An event to log or count. The driver may ignore it.
    Report(Report),
}

impl Action {
    /// Whether the action depends on the log. Such an action may have to wait for a log write to
    /// become durable, while other actions can overtake it.
    ///
    /// There is one exception. A [`Persist`](Action::Persist) of this node's vote for itself in a
    /// new term must not overtake a [`Commit`](LogAction::Commit) of a term that this node has led,
    /// and all later actions wait with it.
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

/// An operation on the log or on the replicated state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum LogAction {
    /// Delete all entries after the index `after`, then append new ones. Make them durable before
    /// you execute any later action. If the write fails, drop the node and restore it from disk.
    Append(Append),
    /// All entries up to and including `through` are committed. Apply those that the state machine
    /// has not already received in a snapshot.
    Commit {
        /// The last committed entry.
        through: LogPosition,
    },
    /// Obtain a snapshot that includes the entry `at_least` from another node, then step
    /// [`Event::SnapshotReceived`](crate::Event::SnapshotReceived).
    ///
    /// The core repeats this action until it has the snapshot, so do not restart a transfer that is
    /// in progress. Discard a snapshot that is older than the node's own state: if it replaced a
    /// newer one, a restart would lose entries.
    FetchSnapshot {
        /// The leader, which has the snapshot.
        from: NodeId,
        /// The last entry that the leader has compacted. Index 0 means that it has compacted
        /// nothing and may have no snapshot yet. It must then take one, or send the empty state and
        /// the initial members with the position [`LogPosition::default`].
        at_least: LogPosition,
    },
    /// Replace the whole log and the state machine with the received snapshot that has this
    /// position. The log continues after the snapshot. Make the change durable before you execute
    /// any later action.
    InstallSnapshot {
        /// The last entry in the snapshot.
        position: LogPosition,
    },
}

/// Entries to write to the log. Their content arrived with the event that caused this step. The
/// core itself creates two kinds of entries, which have no content: membership changes, and the
/// no-op entry that starts a leader's term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Append {
    /// The index of the entry that precedes the new ones. All existing entries after it are
    /// deleted.
    pub after: LogIndex,
    /// The new entries. Store their term.
    pub entries: Entries,
    /// The membership change, if this append consists of one. Store it with the entry.
    pub change: Option<Change>,
}

/// An operation on a timer. [`Deadlines`](crate::Deadlines) implements it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum TimerAction {
    /// Set a timer, replacing its previous deadline. Measure the duration from a clock reading
    /// taken after this step's event was received, so that the timer cannot fire early.
    Set {
        /// The timer.
        timer: Timer,
        /// Identifies this deadline. Pass it back in
        /// [`Event::TimerFired`](crate::Event::TimerFired).
        number: u64,
        /// How long the timer runs.
        after: Duration,
    },
    /// Clear a timer.
    Cancel(Timer),
}

/// A change in this node's leadership. Pass each one to a [`Lease`](crate::Lease), which computes
/// when the lease expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Leadership {
    /// This node won an election. It is the leader, but it has no lease until a majority
    /// acknowledges a round of heartbeats.
    Gained {
        /// The term. It is greater than the term of every earlier leader, so it can serve as a
        /// fencing token.
        term: Term,
        /// Whether the previous leader transferred leadership after all of its work had stopped.
        predecessor_stopped: bool,
    },
    /// The leader starts a round of heartbeats. Read the clock now, before any later action.
    RoundStarted {
        /// The leader's term.
        term: Term,
        /// The round.
        round: Round,
    },
    /// A majority has acknowledged `round`. The lease now lasts until L
    /// ([`Config::lease`](crate::Config::lease)) after the clock reading taken at that round's
    /// [`RoundStarted`](Leadership::RoundStarted). If the responses were slow, that time may
    /// already have passed. Plain Raft never confirms a round.
    Confirmed {
        /// The leader's term.
        term: Term,
        /// The newest round that a majority has acknowledged.
        round: Round,
    },
    /// This node has lost its leadership and its lease. Each [`Gained`](Leadership::Gained) is
    /// followed by exactly one `Lost`, which precedes any `Persist` or `TimeoutNow` in the same
    /// step.
    ///
    /// Do not wait for this action to stop work. A partitioned leader steps down about two election
    /// timeouts after its last confirmed round, and another node may be the leader by then. Work
    /// must stop when the [`Lease`](crate::Lease) expires, and no action announces that moment.
    Lost {
        /// The term in which this node was the leader.
        term: Term,
        /// Why it ended.
        reason: LostReason,
    },
}

/// The actions of a step, in the order in which the driver must execute them. The list dereferences
/// to a slice, iterates by value, and converts into a `Vec<Action>`.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
#[must_use = "execute every action, in order"]
pub struct Actions {
    list: Vec<Action>,
    /// Where the actions of the current step begin.
    step: usize,
    /// The index after which the current step appends entries, if it does. A step writes to the log
    /// at most once.
    writes_after: Option<LogIndex>,
    /// Set only by an `Engine` with a log. Without it, the leader notifies all followers of every
    /// commit.
    pub(crate) notices: Option<Box<Notices>>,
}

impl Actions {
    /// Whether a leader's write precedes the messages that carry its entries. A bare `Raft` sends
    /// first, so that the followers write in parallel with the leader. An `Engine` writes first,
    /// because its driver reads the entries from the log to send them. It stays parallel by letting
    /// the messages overtake the sync.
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

    /// Begins a new step, keeping the actions that are already in the list.
    #[inline]
    pub(crate) fn begin_step(&mut self) {
        self.step = self.list.len();
        self.writes_after = None;
    }

    /// The index after which the current step appends entries, if it does.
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

    /// The actions from position `first` to the end.
    #[inline]
    pub(crate) fn tail_mut(&mut self, first: usize) -> &mut [Action] {
        self.list.get_mut(first..).unwrap_or_default()
    }

    pub(crate) fn shrink(&mut self) {
        self.list.shrink();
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

    /// Sends `AppendEntries` to the follower in this slot, and records which commit index it
    /// carries.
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

    /// Adds a `Persist`. If the step already has one, this updates it in place, which is safe
    /// because all messages of the step come after it.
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

impl From<Actions> for Vec<Action> {
    /// Returns the actions in their order, without copying or allocating.
    ///
    /// ```
    /// use raft_core::{Action, Event, Raft};
    ///
    /// fn step(raft: &mut Raft<impl rand_core::Rng>, event: Event) -> Vec<Action> {
    ///     raft.step(event).into()
    /// }
    /// ```
    #[inline]
    fn from(actions: Actions) -> Self {
        actions.list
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
